//! `table run`, `continue`, `adopt` and `drop`. They work on the table itself, with the caller's keys for its bucket.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use chronik_cli::report::count;
use chronik_cli::{GlobalArgs, Output, Prompt, tell};
use chronik_client::calls::{self, ConfigResource};
use chronik_client::{
    Client, ClientError, ClientResult, IfMissing, Target, described, now_ms, plain,
};
use chronik_model::IntoBTree;
use chronik_runtime::java::read_properties;
use chronik_status::TableStatus;
use chronik_table::{
    Cause, Change, FileName, Offsets, Position, Progress, Rollback, Storage, Table, TableError,
    Version,
};
use chronik_table_client::{Host, Remembered, Source, Warehouse, Writer};
use serde::Serialize;

use crate::args::{AdoptArgs, ContinueArgs, DropArgs, Resume, RunArgs, TableArgs};
use crate::export::PROGRESS_EVERY;
use crate::status::{TableRow, lines};

described! {
    /// Where `table continue` has one partition read next.
    #[derive(Debug, Serialize)]
    pub struct Moved {
        /// Its index.
        pub partition: i32,
        /// The offset that the table had.
        pub old_offset: i64,
        /// The one that it gets.
        pub new_offset: i64,
    }
}

described! {
    /// What `table drop` deletes.
    #[derive(Debug, Serialize)]
    pub struct Dropped {
        /// The table's folder.
        pub location: String,
        /// Its files.
        pub files: u64,
    }
}

described! {
    /// What `table adopt` takes over.
    #[derive(Debug, Serialize)]
    pub struct Adopted {
        /// The table's folder.
        pub location: String,
        /// The folder that it was copied or moved from.
        pub moved_from: Option<String>,
    }
}

/// The host of `table run`.
struct Terminal {
    status: TableStatus,
    told_at: Instant,
    /// The offsets that it told of then.
    told_offsets: Vec<i64>,
    /// When the writer last had no trouble.
    well_at: Instant,
    /// With `--once`: when it began, in ms since 1970, and how long trouble may last.
    once: Option<(i64, Duration)>,
}

pub(crate) fn run(
    args: &RunArgs,
    client: &mut Client,
    globals: &GlobalArgs,
) -> ClientResult<Output> {
    let (warehouse, topic) = (&args.table.warehouse(client)?, args.table.topic.clone());
    client.topic(&topic, IfMissing::Fail)?;
    let mut settings = args.values.settings_of(client, &topic)?;
    settings.lag_ms = args.lag.as_millis().try_into().unwrap_or(u64::MAX);
    settings.is_upsert |= args.upsert;
    let mut terminal = Terminal {
        status: TableStatus::default(),
        told_at: Instant::now(),
        told_offsets: Vec::new(),
        well_at: Instant::now(),
        once: args.once.then(|| (now_ms(), globals.request_timeout())),
    };
    Writer {
        warehouse,
        registry: args.values.registry.open(globals)?,
        topic,
        settings,
        is_of_cluster: false,
    }
    .run(client, &mut terminal);
    let failure = terminal
        .status
        .trouble
        .as_ref()
        .map(|it| ClientError::cannot("write the table", &it.reason));
    let rows = [TableRow::new(terminal.status, None, now_ms())];
    Ok(Output::new(&rows[0], lines(&rows, true)).failing(failure))
}

/// `table continue`. It is a commit like any other, so it also ends the writer of an earlier cluster.
pub(crate) fn resume(
    args: &ContinueArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    let (warehouse, topic) = (args.table.warehouse(client)?, args.table.topic.as_str());
    let failed =
        |why: TableError| ClientError::cannot(format!("continue the table of {topic}"), why);
    let catalog = warehouse.catalog(topic);
    let mut table = Table::open(&warehouse, &*catalog)
        .map_err(failed)?
        .ok_or_else(|| missing(&warehouse, topic))?;
    let old = table.progress().clone();
    old.check_name(topic).map_err(failed)?;
    let mut source = Source::open(client, &args.table.topic).map_err(failed)?;
    let new = continued(args, &table, &mut source, &failed)?;
    let moved = |&partition| Moved {
        partition,
        old_offset: old.position(partition).offset,
        new_offset: new.position(partition).offset,
    };
    let rows = Vec::from_iter(new.partitions.keys().map(moved));
    let plan = chronik_cli::Table::new(&rows).fields(&["partition", "old_offset", "new_offset"]);
    args.confirmation.run(
        prompt,
        plan.into(),
        "The table keeps its rows, and gets this topic's records from the new offsets on.",
        || {
            table
                .commit(&Change {
                    progress: Some(&new),
                    ..Change::default()
                })
                .map_err(failed)
        },
    )
}

/// The progress with which `table continue` lets a table go on.
fn continued(
    args: &ContinueArgs,
    table: &Table<'_>,
    source: &mut Source<'_>,
    failed: &dyn Fn(TableError) -> ClientError,
) -> ClientResult<Progress> {
    let mut new = table.progress().clone();
    new.is_rolled_back = false;
    if new.doubt.as_ref().is_some_and(|it| it.cause == Cause::Keys) {
        new.accept(Offsets::new());
    }
    new.forget_records();
    let refuse = |why: &str| Err(ClientError::Usage(why.to_owned()));
    let is_same_topic = new.origin == *source.origin();
    let partitions = match (args.from, table.rollback()) {
        (Resume::Snapshot, Some(Rollback::To(offsets, complete_at_ms))) if is_same_topic => {
            let positions = offsets
                .into_iter()
                .map(|(index, it)| (index, Position::at(it)));
            (new.partitions, new.complete_at_ms) = (positions.into_btree(), complete_at_ms);
            return Ok(new);
        }
        (Resume::Snapshot, Some(_)) => {
            return refuse(
                "the current snapshot has no offsets of this topic: use --from table, or table drop",
            );
        }
        (Resume::Snapshot, None) => {
            return refuse("the table was not rolled back: use --from table");
        }
        (Resume::Start, _) if is_same_topic => {
            return refuse(
                "the table has records of this very topic, so --from start would double them: use --from table",
            );
        }
        (Resume::Start, _) => source.starts().map(Some),
        (Resume::Table, _) => {
            source.surviving(&new, args.diverged_at.as_ref().map(|it| *it.start()))
        }
    };
    let Some(partitions) = partitions.map_err(failed)? else {
        return refuse(
            "the topic lacks the table's last records, and new ones may have their offsets: say when the new ones begin, with --diverged-at TIME",
        );
    };
    if let Some(Rollback::To(offsets, _)) = table.rollback() {
        new.miss_from(&offsets, now_ms());
    }
    new.accepted_ends = source.ends().map_err(failed)?;
    if !is_same_topic {
        new.first_ends.clone_from(&new.accepted_ends);
    }
    (new.origin, new.partitions, new.is_stale) = (source.origin().clone(), partitions, false);
    Ok(new)
}

/// `table adopt`.
pub(crate) fn adopt(
    args: &AdoptArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    let (warehouse, topic) = (args.table.warehouse(client)?, args.table.topic.as_str());
    let failed = |why: TableError| ClientError::cannot(format!("adopt the table of {topic}"), why);
    let moved_from = match warehouse.catalog(topic).load() {
        Ok(found) => found
            .map(|_| None)
            .ok_or_else(|| missing(&warehouse, topic))?,
        Err(TableError::Moved(from)) => Some(from),
        Err(error) => return Err(failed(error)),
    };
    let (location, is_moved) = (warehouse.location(topic), moved_from.is_some());
    let remembered = Remembered::read(client, &args.table.topic, false).map_err(failed)?;
    let is_of_cluster = is_where_nodes_write(client, &location, topic)?;
    let mut lines = vec![format!("The table of {topic} is in {}.", plain(&location))];
    lines.extend(
        moved_from
            .iter()
            .map(|it| format!("It names files in {}.", plain(it))),
    );
    let warning = match is_moved {
        true => "It gets its own files in their place, and loses its earlier snapshots.",
        false => "The cluster forgets the table that it has written so far.",
    };
    let plan = Output::new(
        Adopted {
            location,
            moved_from,
        },
        lines,
    );
    args.confirmation.run(prompt, plan, warning, || {
        if is_moved {
            warehouse.adopt(topic).map_err(failed)?;
        }
        match is_of_cluster {
            true => remembered.forget(client, false).map_err(failed),
            false => Ok(()),
        }
    })
}

/// Whether the nodes have the table of a topic in this folder, or do not say where they have it.
fn is_where_nodes_write(client: &mut Client, location: &str, topic: &str) -> ClientResult<bool> {
    let settings = settings_of_cluster(client)?;
    let of_nodes = Warehouse::open(&settings, &std::env::temp_dir()).ok();
    Ok(
        of_nodes
            .is_none_or(|it| it.leaves_locations_to_catalog() || it.location(topic) == location),
    )
}

/// `table drop`. It also takes a table that is damaged, and what an interrupted run has left.
pub(crate) fn remove(
    args: &DropArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    let (warehouse, topic) = (args.table.warehouse(client)?, args.table.topic.as_str());
    let failed = |why: TableError| ClientError::cannot(format!("drop the table of {topic}"), why);
    let catalog = warehouse.catalog(topic);
    let (found, location) = (catalog.load(), warehouse.location(topic));
    // A writer may begin a new table in this folder at once. So only the files that are there now are deleted.
    let remembered = Remembered::read(client, &args.table.topic, false).map_err(failed)?;
    let is_of_cluster = found.is_ok_and(|it| it.is_some_and(|it| remembered.is(&it.metadata)))
        || is_where_nodes_write(client, &location, topic)?;
    let may_be_lost = is_of_cluster && remembered.table().is_some();
    let paths = files_to_drop(args, &warehouse, client, may_be_lost)?;
    let line = format!(
        "The table in {} has {}.",
        plain(&location),
        count(paths.len(), "file")
    );
    let plan = Output::new(
        Dropped {
            location: location.clone(),
            files: paths.len() as u64,
        },
        vec![line],
    );
    args.confirmation.run(
        prompt,
        plan,
        "Rows whose records the topic no longer has are lost for good.",
        || {
            catalog.remove().map_err(failed)?;
            if is_of_cluster {
                remembered.forget(client, true).map_err(failed)?;
            }
            // The numbered versions went with the entry, and a new table has the same names.
            let (mut paths, mut told_at) = (
                Vec::from_iter(paths.iter().filter(|it| !it.starts_with("metadata/v"))),
                Instant::now(),
            );
            paths.sort_by_key(|it| !it.starts_with("metadata/"));
            for (done, path) in paths.iter().enumerate() {
                warehouse
                    .remove(&format!("{location}/{path}"))
                    .map_err(failed)?;
                if told_at.elapsed() >= PROGRESS_EVERY {
                    tell(&format!("deleted {done} of {} files", paths.len()));
                    told_at = Instant::now();
                }
            }
            Ok(())
        },
    )
}

/// The paths of the table's files. It refuses what may be somebody else's.
fn files_to_drop(
    args: &DropArgs,
    warehouse: &Warehouse,
    client: &mut Client,
    may_be_lost: bool,
) -> ClientResult<Vec<String>> {
    let topic = args.table.topic.as_str();
    let location = warehouse.location(topic);
    let failed = |why: TableError| ClientError::cannot(format!("drop the table of {topic}"), why);
    let mut paths = warehouse.list(&location).map_err(failed)?;
    let refuse = |why: &str| Err(ClientError::Usage(format!("{location} {why}")));
    match warehouse.catalog(topic).load() {
        Ok(Some(Version { metadata, .. })) => {
            let progress = Progress::of(&metadata).map_err(failed)?;
            progress.check_name(topic).map_err(failed)?;
            let owner = progress.origin.cluster_id;
            if args.of_cluster.as_ref() != Some(&owner)
                && client
                    .ask_any(&calls::metadata(Some(&[]), IfMissing::Fail))?
                    .cluster_id
                    != owner
            {
                return refuse(&format!(
                    "is the table of another cluster: if you mean it, add --of-cluster {}",
                    plain(&owner)
                ));
            }
            if !metadata.allows_cleanup() {
                return refuse("has gc.enabled=false, so other tables may need its files");
            }
            // A table that was renamed in its catalog stays in this folder.
            let is_own = |path: &String| {
                FileName::of(path).map(|it| it.table == FileName::table_of(&metadata))
            };
            if paths.iter().any(|it| is_own(it) == Some(false)) {
                paths.retain(|it| is_own(it) == Some(true));
            }
        }
        Ok(None) if paths.is_empty() && may_be_lost => {}
        Ok(None) if paths.is_empty() => return Err(missing(warehouse, topic)),
        Ok(None) if paths.iter().any(|it| it.ends_with(".metadata.json")) => {
            return refuse("has a table of another catalog: name that catalog with --table-config");
        }
        Ok(None) | Err(TableError::Unusable(_) | TableError::Moved(_))
            if paths.iter().any(|it| FileName::of(it).is_some()) => {}
        Ok(None) | Err(TableError::Unusable(_) | TableError::Moved(_)) => {
            return refuse("has no file of Chronik: delete it yourself, if you mean it");
        }
        Err(error) => return Err(failed(error)),
    }
    Ok(paths)
}

impl Host for Terminal {
    fn rest(&mut self, status: &TableStatus, pause: Duration) -> bool {
        let before = std::mem::replace(&mut self.status, status.clone());
        let ends = match (&status.trouble, self.once) {
            (Some(trouble), once) => {
                trouble.is_stopped || once.is_some_and(|it| self.well_at.elapsed() >= it.1)
            }
            (None, once) => {
                once.is_some_and(|it| status.complete_at_ms >= it.0 && status.lag_offsets == 0)
            }
        };
        if ends {
            return false;
        }
        match &status.trouble {
            Some(trouble) if before.trouble.is_none() => {
                tell(&format!("waiting: {}", trouble.reason))
            }
            Some(_) => {}
            None => self.well_at = Instant::now(),
        }
        if self.told_offsets != status.offsets && self.told_at.elapsed() >= PROGRESS_EVERY {
            tell(&format!(
                "{} has {} rows, and lacks {} offsets",
                status.location, status.rows, status.lag_offsets
            ));
            (self.told_at, self.told_offsets) = (Instant::now(), status.offsets.clone());
        }
        std::thread::sleep(pause);
        true
    }
}

impl TableArgs {
    pub(crate) fn warehouse(&self, client: &mut Client) -> ClientResult<Warehouse> {
        let mut settings = match &self.table_config {
            Some(path) => settings_in(path).map_err(|why| {
                ClientError::Usage(format!("--table-config {}: {why}", path.display()))
            })?,
            None => settings_of_cluster(client)?,
        };
        settings.extend(self.url.clone().map(|it| (Warehouse::URL.to_owned(), it)));
        if !settings.contains_key(Warehouse::URL) {
            return Err(ClientError::Usage(
                "say where the tables are, with --url. The cluster has no chronik.table.url, or you lack DescribeConfigs on it".to_owned(),
            ));
        }
        Warehouse::open(&settings, &std::env::temp_dir()).map_err(ClientError::Usage)
    }
}

fn settings_in(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let bytes = std::fs::read(path).map_err(|it| it.to_string())?;
    let properties =
        read_properties(&bytes).map_err(|it| format!("line {} is no property", it.0))?;
    Ok(properties
        .into_iter()
        .map(|it| (it.key, it.value))
        .into_btree())
}

/// Those of one node, without its secrets.
fn settings_of_cluster(client: &mut Client) -> ClientResult<BTreeMap<String, String>> {
    let Some(&node) = client.nodes()?.first() else {
        return Ok(BTreeMap::new());
    };
    let answer = client.call(
        Target::Broker(node),
        &calls::describe_configs(&[ConfigResource::Broker(node)], &[]),
    )?;
    let settings = answer.into_values().flatten().flat_map(|it| it.inherited);
    // A relative path means another directory here, and the file of the node's keys is not the command's.
    let is_of_node = |it: &(String, String)| {
        let is_relative = it.0 == Warehouse::URL && !it.1.starts_with('/') && !it.1.contains("://");
        is_relative || it.0 == "chronik.table.storage.aws.credentials.file"
    };
    Ok(settings
        .filter(|it| it.0.starts_with("chronik.table.") && !is_of_node(it))
        .into_btree())
}

pub(crate) fn missing(warehouse: &Warehouse, topic: &str) -> ClientError {
    ClientError::cannot(
        format!("find the table of {topic}"),
        format!("there is none at {}", warehouse.location(topic)),
    )
    .advising(". Say where the tables are with --url or --table-config")
}
