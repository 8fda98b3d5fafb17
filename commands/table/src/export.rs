//! `table export`: the records that a search finds, as Parquet files with the columns of a table.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chronik_cli::report::{count, size};
use chronik_cli::{GlobalArgs, Output, tell};
use chronik_client::calls::{self, ConfigResource};
use chronik_client::{Client, ClientError, ClientResult, IfMissing, described, now_ms, plain};
use chronik_model::batch::RecordView;
use chronik_model::config::{Layers, TopicConfig, TopicTable};
use chronik_model::{IntoBTree, TopicName};
use chronik_objects::{Settings, Store};
use chronik_registry_client::{Decode, Registry};
use chronik_search::{Cursor, Operator, Order, Query, QueryError, Step, Syntax, Walk};
use chronik_search_client::{ClusterLogs, Route};
use chronik_table::{Accepted, Consent, Partitioner, Shredded, Shredder, TableError, TableResult};
use chronik_table_client::{Converter, Finished, ParquetFile, Schemas, Upserts};
use serde::Serialize;

use crate::args::{Selection, ValueArgs};

/// How often long work says how far it is.
pub(crate) const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// The most partitions that the text names. `-o json` has all.
const NAMED_PARTITIONS: usize = 12;
/// The position delete file of an export that [follows the mode](Export::follows_mode).
pub(crate) const REPLACED: &str = "replaced";

described! {
    /// What an export has written.
    #[derive(Debug, Default, Serialize)]
    pub struct Exported {
        /// The topic.
        pub topic: String,
        /// How many it has.
        pub rows: u64,
        /// Rows that have an error and the raw value.
        pub rejected_records: u64,
        /// The names of the files.
        pub files: Vec<String>,
        /// Their size.
        pub bytes: u64,
        /// The offsets that the files cover.
        pub partitions: Vec<Covered>,
        /// What may have kept a record out, and what can make a query wrong.
        pub notes: Vec<String>,
    }
}

described! {
    /// The offsets of one partition that an export covers.
    #[derive(Debug, Serialize)]
    pub struct Covered {
        /// Its index.
        pub partition: i32,
        /// The first offset.
        pub start: i64,
        /// The offset behind the last.
        pub end: i64,
    }
}

/// How topics are exported.
pub(crate) struct Export<'a> {
    pub selection: &'a Selection,
    pub globals: &'a GlobalArgs,
    /// Ends it with an error.
    pub is_interrupted: &'a AtomicBool,
    /// Whether an upsert topic gives a row for each key.
    pub follows_mode: bool,
}

/// One reading of the topic.
struct Pass<'a> {
    converter: &'a mut Converter,
    upserts: Option<Upserts<'a>>,
    store: &'a dyn Store,
    /// Of the topic.
    partitions: usize,
}

pub(crate) fn run(
    topic: &TopicName,
    to: &str,
    selection: &Selection,
    client: &mut Client,
    globals: &GlobalArgs,
) -> ClientResult<Output> {
    let export = Export {
        selection,
        globals,
        is_interrupted: &AtomicBool::new(false),
        follows_mode: false,
    };
    let exported = export.write(client, topic, to)?;
    let mut lines = exported.lines();
    lines.push(format!(
        "Wrote {} with {} to {to}.",
        count(exported.files.len(), "file"),
        size(exported.bytes)
    ));
    Ok(Output::new(exported, lines))
}

impl Export<'_> {
    /// Writes at least one file to `to`. After an error it removes those that it wrote.
    pub(crate) fn write(
        &self,
        client: &mut Client,
        topic: &TopicName,
        to: &str,
    ) -> ClientResult<Exported> {
        let store = chronik_objects::of_table(&Settings::at(to)).map_err(ClientError::Usage)?;
        let first = store.get_range(&file_name(0), 0..1);
        if first
            .map_err(|why| ClientError::cannot(format!("use {to}"), why))?
            .is_some()
        {
            return Err(ClientError::Usage(format!(
                "{to} has an export already: delete it, or choose another place"
            )));
        }
        let mut exported = Exported {
            topic: topic.to_string(),
            ..Exported::default()
        };
        let written = self.convert_all(client, topic, &*store, &mut exported);
        if written.is_err()
            && exported
                .files
                .iter()
                .rev()
                .any(|it| store.remove(it).is_err())
        {
            tell(&format!("{to} keeps a part of the export"));
        }
        written.map(|()| exported)
    }

    /// Readers match the columns of files by name, so it begins again when a column has been renamed.
    fn convert_all(
        &self,
        client: &mut Client,
        topic: &TopicName,
        store: &dyn Store,
        exported: &mut Exported,
    ) -> ClientResult<()> {
        let values = &self.selection.values;
        self.query().map_err(usage)?;
        let partitions = client.topic(topic, IfMissing::Fail)?.partitions.len();
        let (registry, settings) = (
            values.registry.open(self.globals)?,
            values.settings_of(client, topic)?,
        );
        let (is_upsert, spool) = (
            settings.is_upsert && self.follows_mode,
            std::env::temp_dir(),
        );
        if is_upsert && self.selection.search.is_some() {
            return Err(ClientError::Usage(format!(
                "--where would hide updates from the upsert topic {topic}: put the condition into the query"
            )));
        }
        let schemas = Schemas::new(&registry, topic, settings.format);
        let shredder = Shredder::empty(is_upsert);
        let mut converter = Converter::new(schemas, shredder, Partitioner::default(), &spool);
        loop {
            let (shredder, seed) = (converter.shredder(), now_ms().cast_unsigned());
            let pass = Pass {
                upserts: is_upsert.then(|| Upserts::new(&registry, topic, shredder, &spool, seed)),
                converter: &mut converter,
                store,
                partitions,
            };
            self.convert(client, (topic, &registry), pass, exported)?;
            if !converter.take_renamed() {
                break;
            }
            while let Some(name) = exported.files.pop() {
                store
                    .remove(&name)
                    .map_err(|why| ClientError::cannot(format!("remove {name}"), why))?;
            }
            *exported = Exported {
                topic: topic.to_string(),
                ..Exported::default()
            };
        }
        let changes = converter.shredder().changes();
        exported
            .notes
            .extend(changes.iter().map(|it| format!("Note: {}.", plain(it))));
        exported.notes.extend((settings.is_upsert && !is_upsert).then(|| {
            "This has a row for each record, as it was written. The topic's table has one for each key.".to_owned()
        }));
        Ok(())
    }

    fn convert(
        &self,
        client: &mut Client,
        (topic, registry): (&TopicName, &Registry),
        mut pass: Pass<'_>,
        exported: &mut Exported,
    ) -> ClientResult<()> {
        let cannot = |why: &str| ClientError::cannot(format!("export {topic}"), why);
        let failed = |error: TableError| refusal(topic, &error);
        let query = self.query().map_err(usage)?;
        let mut reader = Client::for_brokers(self.globals.brokers.clone(), client.timeout())
            .with_login(client.login().clone());
        let mut logs = ClusterLogs::new(&mut reader, Route::Leader)
            .for_command(true)
            .decoding(registry.clone(), Decode::Auto);
        let topics = chronik_search::select(logs.learn_topics()?, topic.as_str(), false)
            .map_err(|_name| cannot("it is gone"))?;
        let mut walk = Walk::open(Cursor::new(query, Order::OldestFirst, &topics), &mut logs)
            .map_err(usage)?;
        let accepted = self
            .selection
            .accept
            .then(Accepted::all)
            .unwrap_or_default();
        let (mut told_at, mut files, mut rejected) = (Instant::now(), Vec::new(), 0);
        let store = pass.store;
        let mut sink = |it: Finished| {
            files.push((file_name(files.len()), it.file.rows));
            exported.add(store, it)
        };
        loop {
            match walk.step(&mut logs) {
                Step::Hit(hit) => {
                    let record = hit.record.view();
                    let consent = accepted.at(hit.partition.0, record.offset.0);
                    let shredded = pass.push(client, &record, consent, &mut sink);
                    rejected += u64::from(shredded.map_err(failed)? == Shredded::Rejected);
                }
                Step::Read if self.is_interrupted.load(Ordering::Relaxed) => {
                    return Err(cannot("it was interrupted"));
                }
                Step::Read if told_at.elapsed() >= PROGRESS_EVERY => {
                    tell(&format!(
                        "{topic}: {} read, {} rows",
                        size(walk.read_bytes()),
                        walk.found()
                    ));
                    told_at = Instant::now();
                }
                Step::Read => {}
                Step::Ended => break,
            }
        }
        let coverage = walk.coverage();
        if let Some((partition, why)) = coverage.failures().next() {
            return Err(ClientError::cannot(
                format!("export {}", partition.name()),
                why,
            ));
        }
        pass.converter.finish(&mut sink).map_err(failed)?;
        pass.finish(&files, exported).map_err(failed)?;
        exported.rejected_records = rejected;
        for it in coverage.partitions {
            let covered = it.searched.map(|range| Covered {
                partition: it.partition.0,
                start: range.start.0,
                end: range.end.0,
            });
            exported.partitions.extend(covered);
        }
        exported.notes = walk.notes();
        Ok(())
    }

    fn query(&self) -> Result<Query, QueryError> {
        let Selection {
            since,
            until,
            search,
            ..
        } = self.selection;
        let first = since.as_ref().map_or(i64::MIN, |it| *it.start());
        let mut all = vec![Query::during(
            first..=until.as_ref().map_or(i64::MAX, |it| *it.end()),
        )];
        if let Some(search) = search {
            let syntax = Syntax {
                operator: Operator::And,
                fields: &["*"],
                now_ms: now_ms(),
            };
            all.push(syntax.parse(search)?.0);
        }
        Ok(Query::All(all))
    }
}

impl Pass<'_> {
    fn push(
        &mut self,
        client: &mut Client,
        record: &RecordView<'_>,
        consent: Consent<'_>,
        sink: &mut dyn FnMut(Finished) -> TableResult<()>,
    ) -> TableResult<Shredded> {
        match &mut self.upserts {
            Some(it) => it.push(
                client,
                self.converter,
                (record, consent),
                self.partitions,
                sink,
            ),
            None => self.converter.push(client, record, consent, sink),
        }
    }

    /// `files` have all rows, each with its name and count.
    fn finish(&mut self, files: &[(String, u64)], exported: &mut Exported) -> TableResult<()> {
        if files.is_empty() {
            exported.add(self.store, self.converter.empty_file()?)?;
        }
        let replaced = self.upserts.as_mut().map(|it| it.replaced_in(files));
        let Some(file) = replaced.transpose()?.flatten() else {
            return Ok(());
        };
        exported.rows -= file.rows;
        exported.put(self.store, REPLACED, file)
    }
}

impl Exported {
    /// What it covers, for people.
    pub(crate) fn lines(&self) -> Vec<String> {
        let named = self.partitions.iter().take(NAMED_PARTITIONS);
        let mut offsets =
            Vec::from_iter(named.map(|it| format!("[{}] {}..{}", it.partition, it.start, it.end)));
        let others = self.partitions.len() - offsets.len();
        offsets.extend((others > 0).then(|| format!("and {others} more")));
        let rows = count(self.rows, "row");
        let mut lines = vec![format!(
            "{}: {rows} from the offsets {}",
            self.topic,
            offsets.join(", ")
        )];
        if self.rejected_records > 0 {
            lines.push(format!(
                "  Records that could not be decoded: {}. See _kafka.error.",
                self.rejected_records
            ));
        }
        lines.extend(self.notes.iter().map(|it| format!("  {it}")));
        lines
    }

    fn add(&mut self, store: &dyn Store, Finished { file, .. }: Finished) -> TableResult<()> {
        self.rows += file.rows;
        self.put(store, &file_name(self.files.len()), file)
    }

    fn put(&mut self, store: &dyn Store, name: &str, file: ParquetFile) -> TableResult<()> {
        self.bytes += file.bytes.len() as u64;
        self.files.push(name.to_owned());
        store
            .put_shared(name, file.bytes)
            .map_err(|why| TableError::Storage(format!("{name}: {why}")))
    }
}

impl ValueArgs {
    /// Those of the topic, with these arguments. Who may not see them gets the defaults.
    pub(crate) fn settings_of(
        &self,
        client: &mut Client,
        topic: &TopicName,
    ) -> ClientResult<TopicTable> {
        let answer = client.ask_any(&calls::describe_configs(
            &[ConfigResource::Topic(topic.clone())],
            &[],
        ))?;
        let own = answer
            .into_values()
            .flatten()
            .flat_map(|it| it.own)
            .into_btree();
        let table = TopicConfig::resolve(&own, &Layers::of_static(&BTreeMap::new())).table;
        Ok(TopicTable {
            format: self.format.unwrap_or(table.format),
            ..table
        })
    }
}

fn refusal(topic: &TopicName, error: &TableError) -> ClientError {
    let refusal = ClientError::cannot(format!("export {topic}"), plain(&error.to_string()));
    let TableError::Doubt(doubt) = error else {
        return refusal;
    };
    let (change, result) = doubt.cause.advice();
    refusal.advising(format!(". {change} To go on, add --accept: then {result}"))
}

fn file_name(number: usize) -> String {
    format!("part-{number:05}.parquet")
}

fn usage(error: QueryError) -> ClientError {
    ClientError::Usage(plain(&error.0).into_owned())
}
