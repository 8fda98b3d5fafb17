//! `backup restore`: checks everything, brings the transactional ids, creates the topics closed, commits the group offsets, fills the logs, and opens
//! the topics.
//!
//! The offsets come before the records, so a consumer that connects meanwhile finds its place and waits there.

mod fill;
mod groups;
mod plan;
mod rules;
mod schemas;
mod settings;

use std::time::Instant;

use chronik_cli::CommandError;
use chronik_cli::report::{Report, count, size};
use chronik_cli::transfer::cluster::Cluster;
use chronik_cli::transfer::work::Work;
use chronik_model::gap::Gap;
use chronik_model::{Offset, PartitionIndex, TopicPartition, calendar};
use serde_json::json;

use crate::args::RestoreOptions;
use crate::backup::Backup;
use crate::elsewhere::Elsewhere;
use crate::snapshot::{Group, Snapshot};
use crate::transactional_ids;
use fill::Filling;
use plan::Plan;

pub(crate) fn run(
    options: &RestoreOptions,
    backup: &Backup,
    snapshot: &Snapshot,
    elsewhere: &Elsewhere<'_>,
    cluster: &mut Cluster,
) -> Result<Report, CommandError> {
    let began = Instant::now();
    let plan = Plan::checked(options, backup, snapshot, elsewhere, cluster)?;
    let mut notes = plan.notes.clone();
    notes.extend(snapshot.held_back());
    notes.extend(schemas::note(&plan, backup, cluster));
    // The records matter more, so they come back in any case.
    let ids = restore_ids(&plan, backup, cluster).unwrap_or_else(|why| {
        notes.push(format!("Flink jobs can not resume, as transactional ids are missing: {why}. Repair that, and run the restore again"));
        0
    });
    let work = Work::new(("restored", "partitions"), options.rate);
    carry_out(&plan, backup, cluster, &work, &mut notes).map_err(|cause| {
        CommandError::Unfinished {
            cause: cause.into(),
            snapshot: snapshot.number,
        }
    })?;

    let partitions = || plan.topics.iter().flat_map(|it| &it.source.partitions);
    let bytes = partitions().map(|it| it.bytes()).sum();
    let starts = plan.share_groups.iter().map(|it| it.partitions.len());
    let offsets = (plan.groups.iter().map(|it| it.offsets.len())).chain(starts);
    let offsets: usize = offsets.sum();
    let groups = plan.groups.len() + plan.share_groups.len();
    let (time, seconds) = (
        calendar::format(snapshot.time_ms),
        began.elapsed().as_secs_f64(),
    );
    Ok(Report {
        summary: format!(
            "restored snapshot {} of {time}: {}, {}, {}, {} of {}, {seconds:.1} s",
            snapshot.number,
            count(plan.topics.len(), "topic"),
            count(partitions().count(), "partition"),
            size(bytes),
            count(offsets, "offset"),
            count(groups, "group"),
        ),
        figures: json!({
            "snapshot": snapshot.number, "time": time, "topics": plan.topics.len(), "partitions": partitions().count(),
            "bytes": bytes, "sent_bytes": work.bytes(), "groups": groups, "group_offsets": offsets,
            "transactional_ids": ids, "seconds": seconds,
        }),
        notes,
        fault: None,
    })
}

/// Returns how many ids the cluster has taken. A copy under another name needs none, nor does a cluster that has lost only some topics.
fn restore_ids(
    plan: &Plan<'_>,
    backup: &Backup,
    cluster: &mut Cluster,
) -> Result<usize, CommandError> {
    let (snapshot, files) = (plan.snapshot, &plan.snapshot.transactional_ids);
    if files.is_empty()
        || plan.options.rename.is_some()
        || (cluster.introduce()?.0 == snapshot.cluster_id
            && !plan.topics.is_empty()
            && !plan.is_alone(cluster)?)
    {
        return Ok(0);
    }
    let work = Work::new(("restored", "files of transactional ids"), None);
    let taken = work.run(files, cluster.others()?, |cluster, file| {
        Ok(cluster.restore_transactional_ids(&transactional_ids::read(backup, file)?)?)
    })?;
    Ok(taken.into_iter().sum())
}

fn carry_out(
    plan: &Plan<'_>,
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
    notes: &mut Vec<String>,
) -> Result<(), CommandError> {
    if plan.topics.is_empty() {
        // A restore that is finished leaves the rules as they are by now, unless it is asked for them.
        if plan.snapshot.topics.is_empty() || plan.options.rules.is_some() {
            notes.extend(rules::restore(plan, cluster)?);
        }
        return Ok(());
    }
    notes.extend(settings::restore_defaults(plan, cluster)?);
    notes.extend(schemas::leave_gap(plan, backup, cluster)?);
    let others = cluster.others()?;
    let begun = Work::new(("created", "topics"), None).run_by_size(
        &plan.topics,
        |_| 0,
        &others,
        |cluster, topic| {
            let gone = || CommandError::Failed(format!("topic {} was deleted", topic.name));
            let topic_id = cluster.begin(&topic.begin)?.ok_or_else(gone)?.id;
            Ok((topic_id, settings::settle(plan, topic, cluster)?))
        },
    )?;
    let (mut ids, mut fillings) = (Vec::new(), Vec::new());
    for (topic, (topic_id, of_settings)) in plan.topics.iter().zip(begun) {
        notes.extend(of_settings);
        ids.push(topic_id);
        fillings.extend(topic.source.indexed().map(|(index, source)| Filling {
            name: &topic.name,
            partition: TopicPartition {
                topic_id,
                partition: PartitionIndex(index),
            },
            directory: topic.source.directory(index),
            source,
            end: source.end,
        }));
    }
    let age_ms = chronik_client::now_ms().saturating_sub(plan.snapshot.time_ms);
    leave_gaps(&mut fillings, plan.options.skipped_offsets(age_ms), cluster)?;
    notes.extend(groups::restore_settings(plan, cluster)?);
    Work::new(("restored", "groups"), None).run_by_size(
        &plan.groups,
        |_| 0,
        &others,
        |cluster, it| commit(it, cluster),
    )?;
    for group in &plan.share_groups {
        groups::restore(group, cluster)?;
    }
    // The second pass checks every end, and mends a log that has lost records while the others were filled.
    for _pass in 0..2 {
        let bytes_of = |it: &Filling<'_>| it.source.bytes();
        work.run_in_groups(&fillings, bytes_of, &others, |cluster, some| {
            fill::fill(some, backup, cluster, work)
        })?;
    }
    notes.extend(rules::restore(plan, cluster)?);
    Ok(cluster.finish(ids)?)
}

/// Leaders leave the gaps when new records come. Where the feature version does not allow that, the restore writes them itself.
fn leave_gaps(
    fillings: &mut [Filling<'_>],
    length: i64,
    cluster: &mut Cluster,
) -> Result<(), CommandError> {
    if length == 0 {
        return Ok(());
    }
    let behind = |it: &Filling<'_>| it.source.gap_end.unwrap_or(it.end).saturating_add(length);
    if cluster.has_form(Gap::FORM)? {
        let gap = |it: &Filling<'_>| Gap::planned(Offset(it.end), Offset(behind(it)));
        let gaps = Vec::from_iter(fillings.iter().map(|it| (it.partition, gap(it))));
        return Ok(cluster.plan_gaps(&gaps)?);
    }
    for filling in fillings {
        filling.end = behind(filling);
    }
    Ok(())
}

/// Commits the offsets that a group lacks, and reads them back. Members may have joined since an earlier run did so.
fn commit(group: &Group, cluster: &mut Cluster) -> Result<(), CommandError> {
    let lacking = plan::lacking(group, cluster)?;
    if lacking.is_empty() {
        return Ok(());
    }
    cluster.commit(&group.name, &lacking)?;
    match plan::lacking(group, cluster)?.first() {
        Some(it) => Err(CommandError::Failed(format!(
            "group {} has not kept its offset of {} [{}]",
            group.name, it.topic, it.partition
        ))),
        None => Ok(()),
    }
}
