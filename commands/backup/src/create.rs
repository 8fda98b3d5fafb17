//! `backup create`: transactional ids first, then the ends of a consistent cut, then the records below them, and the snapshot last.
//!
//! In that order every committed transaction lies within the records, and a run that is interrupted leaves no snapshot.

mod copy;
mod cut;
mod groups;
mod holes;
mod omissions;
mod reuse;
mod rules;
mod uncommitted;

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Instant;

use chronik_cli::CommandError;
use chronik_cli::report::{Report, count, size};
use chronik_cli::transfer::cluster::{Cluster, Overview};
use chronik_cli::transfer::state::Settings;
use chronik_cli::transfer::work::{Work, both};
use chronik_client::calls::PartitionName;
use chronik_client::{ClientError, ClientResult};
use chronik_mirror::coordinator::INHERITED_KEYS;
use chronik_model::{IntoBTree, TopicId, calendar};
use chronik_protocol::own::handover::ProducerCopy;
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use serde_json::json;

use crate::args::CreateArgs;
use crate::backup::Backup;
use crate::data_file::DataFile;
use crate::snapshot::{Partition, Snapshot, Topic};
use crate::transactional_ids;
use copy::{Copier, Job};
use cut::Cut;
use omissions::Omissions;

/// The most cuts of one run. Each copy takes only what has come since the one before, so it is soon ahead of compaction.
const MAX_CUTS: usize = 10;

pub(crate) fn run(
    args: &CreateArgs,
    backup: &Backup,
    cluster: &mut Cluster,
) -> Result<Report, CommandError> {
    let began = Instant::now();
    let overview = cluster.overview()?;
    let (mut notes, mut omissions) = (Vec::new(), Omissions::new(args));
    let (number, previous) = newest(backup, &overview.cluster_id, &mut notes)?;
    let others = cluster.others()?;
    let (registry, ids, spare) = (OnceLock::new(), OnceLock::new(), &mut others());
    let registry_topic = || registry.get_or_init(|| others().registry_topic()).clone();
    let read_ids = || ids.get_or_init(|| read_ids(&overview, &mut others()));
    // It waits for the threads that read the two.
    let before_ends = || {
        read_ids();
        registry_topic()
    };
    let (beside, cut) = both(
        || {
            both(
                || both(read_ids, registry_topic),
                || rules::read(args, &others),
            )
            .map(|it| it.1)
        },
        || Cut::take(args, (cluster, spare), &before_ends, Some(&overview)),
    )?;
    let (rules, mut cut) = (beside??, cut?);
    let ids = ids.into_inner().expect("a cut has waited for them");
    let ids = ids.or_else(|error| without_ids(&error, &mut omissions))?;
    let mut snapshot = Snapshot {
        number,
        cluster_id: overview.cluster_id,
        registry_topic: Some(registry_topic()).filter(|it| it != DEFAULT_TOPIC),
        ..rules
    };
    let work = Work::new(("copied", "partitions"), args.rate);
    let mut copier = Copier {
        args,
        backup,
        work: &work,
        stored: backup.readable_files()?,
        number,
        is_repeat: false,
        keeps_last_batch: cluster.can_restore()?,
    };
    let mut earlier = (previous.as_ref()).map_or_else(Vec::new, |it| it.topics.clone());
    for cuts in 1.. {
        let overtaken;
        (earlier, overtaken) =
            copy_topics(&mut cut, &earlier, &copier, (cluster, spare), &mut notes)?;
        let Some(partition) = overtaken else {
            break;
        };
        if cuts == MAX_CUTS {
            omissions.missing(format!(
                "{partition} may lack keys: compaction removes its records faster than they are copied. Raise its min.compaction.lag.ms, or --rate"
            ))?;
            break;
        }
        (copier.stored, copier.is_repeat) = (backup.readable_files()?, true);
        cut = Cut::take(args, (cluster, spare), &registry_topic, None)?;
    }
    snapshot.transactional_ids = write_ids(ids, previous.as_ref(), &copier)?;
    (snapshot.time_ms, snapshot.topics, snapshot.unselected) =
        (cut.time_ms, earlier, cut.unselected);
    snapshot
        .rules_missing
        .extend([omissions.lines, cut.omissions.lines].concat());
    snapshot.format = snapshot.needed_format();
    cut.groups.add_to(&mut snapshot);
    notes.extend(cut.notes);
    backup.publish(&snapshot)?;
    Ok(report(&snapshot, notes, began))
}

/// Copies what lies below a cut, and is not among the `earlier` topics. Also names a partition that has
/// [changed meanwhile](copy::Copied::is_overtaken), if one has.
fn copy_topics(
    cut: &mut Cut<'_>,
    earlier: &[Topic],
    copier: &Copier<'_>,
    (cluster, spare): (&mut Cluster, &mut Cluster),
    notes: &mut Vec<String>,
) -> Result<(Vec<Topic>, Option<String>), CommandError> {
    let settings = cut.take_settings(cluster)?;
    let topics = cut.topics.iter().zip(settings);
    let mut topics = Vec::from_iter(topics.map(|(topic, settings)| describe(topic, settings)));
    let earlier: BTreeMap<_, _> = (earlier.iter().map(|it| ((&it.name, &it.id), it))).into_btree();
    let mut jobs = Vec::new();
    for ((topic, found), extents) in topics.iter().zip(&cut.topics).zip(&cut.extents) {
        // Without an id nothing tells a topic from an earlier one of its name.
        let earlier = earlier
            .get(&(&topic.name, &topic.id))
            .filter(|_| found.id != TopicId::ZERO || copier.is_repeat);
        let partitions = found.partitions.iter().zip(extents).enumerate();
        jobs.extend(partitions.map(|(at, (partition, extent))| Job {
            topic,
            index: partition.index.0,
            leader_epoch: partition.leader_epoch.0,
            time_ms: cut.time_ms,
            extent: extent.clone(),
            previous: earlier.and_then(|it| it.partitions.get(at)),
        }));
    }
    let mut copied = copier.copy_all((cluster, spare), &jobs)?;
    copy::note_overtaken(cluster, &jobs, &mut copied);
    let found = &cut.topics;
    let (is_same, gap_ends) = both(
        || check_same_topics(spare, found),
        || cluster.gap_ends(found),
    )?;
    is_same?;
    let overtaken = jobs.iter().zip(&copied).find(|it| it.1.is_overtaken);
    let overtaken = overtaken.map(|(job, _)| format!("{} [{}]", job.topic.name, job.index));
    let partitions = topics.iter_mut().flat_map(|it| &mut it.partitions);
    for (place, copied) in partitions.zip(copied) {
        *place = copied.partition;
        notes.extend(copied.notes);
    }
    note_gaps(&mut topics, found, &gap_ends);
    Ok((topics, overtaken))
}

/// The next records of such a partition are far behind its end, and a restore must not give out their offsets again.
fn note_gaps(
    topics: &mut [Topic],
    found: &[chronik_client::Topic],
    gap_ends: &BTreeMap<PartitionName, i64>,
) {
    for (topic, found) in topics.iter_mut().zip(found) {
        for (partition, it) in topic.partitions.iter_mut().zip(&found.partitions) {
            let told = gap_ends.get(&(found.name.clone(), it.index)).copied();
            let gap_end = told.max(partition.gap_end);
            partition.gap_end = gap_end.filter(|end| *end > partition.end);
        }
    }
}

fn read_ids(overview: &Overview, cluster: &mut Cluster) -> ClientResult<Vec<ProducerCopy>> {
    if overview.lacks_transactions {
        return Ok(Vec::new());
    }
    cluster.connect_all();
    cluster.transactional_ids()
}

fn without_ids(
    error: &ClientError,
    omissions: &mut Omissions<'_>,
) -> Result<Vec<ProducerCopy>, CommandError> {
    let allowed = omissions.failed("the snapshot has no transactional ids", error);
    allowed.map(|()| Vec::new())
}

fn write_ids(
    ids: Vec<ProducerCopy>,
    previous: Option<&Snapshot>,
    copier: &Copier<'_>,
) -> Result<Vec<DataFile>, CommandError> {
    let previous = previous.filter(|_| !copier.args.full).into_iter();
    let reusable = (previous.flat_map(|it| &it.transactional_ids))
        .filter(|it| copier.stored.get(&it.key_of_ids()) == Some(&it.bytes));
    transactional_ids::write(copier.backup, ids, copier.number, reusable)
}

/// The number of the next snapshot, and the newest one that can be read.
fn newest(
    backup: &Backup,
    cluster_id: &str,
    notes: &mut Vec<String>,
) -> Result<(u64, Option<Snapshot>), CommandError> {
    let numbers = backup.numbers()?;
    let next = numbers.last().map_or(1, |last| last + 1);
    for number in numbers.into_iter().rev() {
        match backup.snapshot(number) {
            Ok(snapshot) if snapshot.cluster_id == cluster_id => return Ok((next, Some(snapshot))),
            Ok(snapshot) => {
                return Err(CommandError::Usage(format!(
                    "{} is a backup of cluster {}, and this is cluster {cluster_id}. Give each cluster a place of its own",
                    backup.place, snapshot.cluster_id
                )));
            }
            Err(error @ CommandError::Damaged { .. }) => notes.push(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    Ok((next, None))
}

/// A topic with its settings, and with partitions that are empty as yet.
fn describe(
    topic: &chronik_client::Topic,
    (settings, mut inherited): (Settings, Settings),
) -> Topic {
    inherited.retain(|key, _| INHERITED_KEYS.contains(&key.as_str()));
    // A partition has more replicas while it is moved.
    let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
    Topic {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        replicas: replicas.and_then(|it| it.try_into().ok()).unwrap_or(1),
        settings,
        inherited,
        partitions: vec![Partition::default(); topic.partitions.len()],
    }
}

/// Records are fetched by the name of their topic, which another topic may have taken meanwhile.
fn check_same_topics(
    cluster: &mut Cluster,
    before: &[chronik_client::Topic],
) -> Result<(), CommandError> {
    let now: BTreeMap<_, _> = cluster
        .topics()?
        .into_iter()
        .map(|it| (it.name, it.id))
        .into_btree();
    match before
        .iter()
        .find(|it| now.get(&it.name).is_some_and(|id| *id != it.id))
    {
        Some(topic) => Err(CommandError::Failed(format!(
            "topic {} was created anew during the backup, so no snapshot was written. Run it again",
            topic.name
        ))),
        None => Ok(()),
    }
}

fn report(snapshot: &Snapshot, mut notes: Vec<String>, began: Instant) -> Report {
    notes.extend(snapshot.missing());
    notes.extend(snapshot.held_back());
    let new_bytes = snapshot.new_bytes();
    let (time, partitions) = (
        calendar::format(snapshot.time_ms),
        snapshot.partitions().count(),
    );
    let seconds = began.elapsed().as_secs_f64();
    Report {
        summary: format!(
            "snapshot {} of {time}: {}, {}, {}, {}, of which {} new, {seconds:.1} s",
            snapshot.number,
            count(snapshot.topics.len(), "topic"),
            count(partitions, "partition"),
            count(snapshot.group_count(), "group"),
            size(snapshot.bytes()),
            size(new_bytes),
        ),
        figures: json!({
            "snapshot": snapshot.number, "time": time, "topics": snapshot.topics.len(), "partitions": partitions,
            "groups": snapshot.group_count(), "bytes": snapshot.bytes(), "new_bytes": new_bytes, "seconds": seconds,
            "acls": snapshot.acls.len(), "quotas": snapshot.quotas.iter().map(|it| it.values.len()).sum::<usize>(),
            "transactional_ids": snapshot.transactional_ids.iter().map(|it| it.records).sum::<u64>(),
            "complete": snapshot.missing().is_empty(),
            "held_back_offsets": snapshot.partitions().map(|it| it.held_back).sum::<i64>(),
        }),
        notes,
        fault: None,
    }
}
