//! `backup create`: group offsets and transactional ids first, then the ends of the partitions, then their records, and the snapshot last.
//!
//! In that order every committed offset and transaction lies within the records, and a run that is interrupted leaves no snapshot.

mod copy;
mod groups;
mod holes;
mod reuse;

use std::collections::BTreeMap;
use std::time::Instant;

use chronik_cli::CommandError;
use chronik_cli::report::{Report, count, size};
use chronik_cli::transfer::cluster::{Cluster, Owner};
use chronik_cli::transfer::work::Work;
use chronik_client::{ClientResult, EARLIEST, LATEST, LogMark, now_ms};
use chronik_mirror::coordinator::INHERITED_KEYS;
use chronik_model::{IntoBTree, TopicId, calendar};
use chronik_protocol::own::handover::ProducerCopy;
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use serde_json::json;

use crate::args::CreateArgs;
use crate::backup::Backup;
use crate::snapshot::{Partition, Snapshot, Topic};
use crate::transactional_ids;
use copy::{Copier, Job};
use groups::Groups;

pub(crate) fn run(
    args: &CreateArgs,
    backup: &Backup,
    cluster: &mut Cluster,
) -> Result<Report, CommandError> {
    let began = Instant::now();
    let (cluster_id, _) = cluster.introduce()?;
    let mut notes = Vec::new();
    let (number, previous) = newest(backup, &cluster_id, &mut notes)?;
    let groups = Groups::read(cluster, args.allow_missing, &mut notes)?;
    let registry_topic = cluster.registry_topic();
    let (found, unselected) = select(args, cluster, &registry_topic, &mut notes)?;
    let ids = cluster.transactional_ids();
    let time_ms = now_ms();
    // Asked first, so that only an open transaction makes a high watermark lie behind a stable end.
    let high_watermarks = cluster.offsets(&found, LogMark::uncommitted(LATEST), false);
    let extents = extents(cluster, &found, &registry_topic);
    let topics = found.iter().map(|topic| describe(cluster, topic));
    let mut snapshot = Snapshot {
        number,
        time_ms,
        cluster_id,
        topics: topics.collect::<Result<_, _>>()?,
        cluster_settings: cluster.settings(Owner::AllBrokers)?.0,
        unselected,
        registry_topic: Some(registry_topic).filter(|it| it != DEFAULT_TOPIC),
        ..Snapshot::default()
    };
    read_rules(&mut snapshot, cluster)?;

    let earlier = previous.iter().flat_map(|it| &it.topics);
    let earlier: BTreeMap<_, _> = earlier.map(|it| ((&it.name, &it.id), it)).into_btree();
    let mut jobs = Vec::new();
    for ((topic, found), extents) in snapshot.topics.iter().zip(&found).zip(extents) {
        // Without an id nothing tells a topic from an earlier one of its name.
        let earlier = earlier
            .get(&(&topic.name, &topic.id))
            .filter(|_| found.id != TopicId::ZERO);
        let partitions = found.partitions.iter().zip(extents).enumerate();
        jobs.extend(partitions.map(|(at, (partition, extent))| Job {
            topic,
            index: partition.index.0,
            leader_epoch: partition.leader_epoch.0,
            extent,
            previous: earlier.and_then(|it| it.partitions.get(at)),
        }));
    }
    let work = Work::new(("copied", "partitions"), args.rate);
    let copier = Copier {
        args,
        backup,
        work: &work,
        stored: backup.data_files()?,
        snapshot: (number, time_ms),
        keeps_last_batch: cluster.can_restore()?,
    };
    let copied = work.run(&jobs, cluster.others()?, |cluster, job| {
        copier.copy(cluster, job)
    })?;
    check_same_topics(cluster, &found)?;
    add_ids(&mut snapshot, ids, previous.as_ref(), &copier)?;

    let partitions = snapshot.topics.iter_mut().flat_map(|it| &mut it.partitions);
    for (place, copied) in partitions.zip(copied) {
        *place = copied.partition;
        notes.extend(copied.notes);
    }
    snapshot.format = snapshot.needed_format();
    note_held_back(&mut snapshot, high_watermarks);
    groups.add_to(&mut snapshot);
    backup.publish(&snapshot)?;
    Ok(report(&snapshot, notes, began))
}

/// Stores the transactional ids. A cluster that does not tell them still gets a backup of its records.
fn add_ids(
    snapshot: &mut Snapshot,
    ids: ClientResult<Vec<ProducerCopy>>,
    previous: Option<&Snapshot>,
    copier: &Copier<'_>,
) -> Result<(), CommandError> {
    let previous = previous.filter(|_| !copier.args.full).into_iter();
    let reusable = (previous.flat_map(|it| &it.transactional_ids))
        .filter(|it| copier.stored.get(&it.key_of_ids()) == Some(&it.bytes));
    match ids {
        Ok(ids) => {
            snapshot.transactional_ids =
                transactional_ids::write(copier.backup, ids, snapshot.number, reusable)?
        }
        Err(why) => snapshot
            .rules_missing
            .push(format!("the snapshot has no transactional ids: {why}")),
    }
    Ok(())
}

fn note_held_back(snapshot: &mut Snapshot, high_watermarks: Vec<Vec<Result<i64, String>>>) {
    for (topic, marks) in snapshot.topics.iter_mut().zip(high_watermarks) {
        for (partition, mark) in topic.partitions.iter_mut().zip(marks) {
            let behind = mark.ok().filter(|_| partition.missing.is_none());
            partition.held_back = behind.map_or(0, |it| it - partition.end).max(0);
        }
    }
}

/// Adds ACLs and quotas. A user who may read records but not these still gets a backup.
fn read_rules(snapshot: &mut Snapshot, cluster: &mut Cluster) -> Result<(), CommandError> {
    let missing = &mut snapshot.rules_missing;
    match cluster.acls()? {
        Ok(acls) => snapshot.acls = acls,
        Err(why) => missing.push(format!("the snapshot has no ACLs: {why}")),
    }
    match cluster.quotas()? {
        Ok(quotas) => snapshot.quotas = quotas,
        Err(why) => missing.push(format!("the snapshot has no quotas: {why}")),
    }
    Ok(())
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

/// The topics that are copied, and the names of the others. The cluster's own are neither.
fn select(
    args: &CreateArgs,
    cluster: &mut Cluster,
    registry_topic: &str,
    notes: &mut Vec<String>,
) -> Result<(Vec<chronik_client::Topic>, Vec<String>), CommandError> {
    let mut topics = cluster.topics()?;
    let names = topics.iter().map(|it| it.name.as_str());
    notes.extend(args.topics.idle_exclusions(names));
    topics.retain(|it| !it.internal && !it.name.is_internal());
    if let Some(pattern) = args
        .topics
        .unmatched(topics.iter().map(|it| it.name.as_str()))
    {
        let advice =
            format!("the cluster has no topic {pattern}. See what is there with: topic list");
        return Err(CommandError::Usage(advice));
    }
    let others = topics.extract_if(.., |it| !args.topics.has(it.name.as_str()));
    let others: Vec<_> = others.map(|it| it.name.to_string()).collect();
    if others.iter().any(|it| it == registry_topic) {
        notes.push(format!(
            "the snapshot leaves out {registry_topic}, which holds the schema registry. Records that name a schema can not be read without it"
        ));
    }
    Ok((topics, others))
}

/// Start and stable end of each partition of each topic.
fn extents(
    cluster: &mut Cluster,
    topics: &[chronik_client::Topic],
    registry_topic: &str,
) -> Vec<Vec<Result<(i64, i64), String>>> {
    let mut ends = cluster.offsets(topics, LogMark::committed(LATEST), true);
    // A schema is registered before its first record. With the latest end of all, the registry has those of all records.
    if let Some(at) = topics
        .iter()
        .position(|it| it.name.as_str() == registry_topic)
        && ends[at].iter().all(Result::is_ok)
    {
        let again = cluster.offsets(&topics[at..=at], LogMark::committed(LATEST), true);
        ends.splice(at..=at, again);
    }
    // Patience has run out once already if an end is missing.
    let starts = cluster.offsets(
        topics,
        LogMark::committed(EARLIEST),
        ends.iter().flatten().all(Result::is_ok),
    );
    let extent = |(start, end): (Result<i64, _>, Result<i64, _>)| {
        let (end, start) = (end?, start?);
        Ok((start, end.max(start)))
    };
    let of_topic =
        |(starts, ends): (Vec<_>, Vec<_>)| starts.into_iter().zip(ends).map(extent).collect();
    starts.into_iter().zip(ends).map(of_topic).collect()
}

/// A topic with its settings, and with partitions that are empty as yet.
fn describe(cluster: &mut Cluster, topic: &chronik_client::Topic) -> Result<Topic, CommandError> {
    let (settings, mut inherited) = cluster.settings(Owner::Topic(&topic.name))?;
    inherited.retain(|key, _| INHERITED_KEYS.contains(&key.as_str()));
    // A partition has more replicas while it is moved.
    let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
    Ok(Topic {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        replicas: replicas.and_then(|it| it.try_into().ok()).unwrap_or(1),
        settings,
        inherited,
        partitions: vec![Partition::default(); topic.partitions.len()],
    })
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
