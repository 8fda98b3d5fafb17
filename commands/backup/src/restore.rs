//! `backup restore`: checks everything, creates the topics closed, fills their logs, and opens them.
//!
//! Group offsets, transactional ids and the gaps come beside the records, and are in place before the topics open. The offsets are
//! committed as soon as the topics exist, so a consumer that connects meanwhile finds its place and waits there.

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
use chronik_cli::transfer::work::{Work, both};
use chronik_model::gap::Gap;
use chronik_model::{Offset, PartitionIndex, TopicPartition, calendar};
use serde_json::json;

use crate::args::RestoreOptions;
use crate::backup::Backup;
use crate::elsewhere::Elsewhere;
use crate::snapshot::{Group, Snapshot};
use crate::transactional_ids;
use fill::Filling;
use plan::{Plan, Planned};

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
    let work = Work::new(("restored", "partitions"), options.rate);
    let ids = carry_out(&plan, backup, cluster, &work, &mut notes).map_err(|cause| {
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

/// Returns how many transactional ids the cluster has taken.
fn carry_out(
    plan: &Plan<'_>,
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
    notes: &mut Vec<String>,
) -> Result<usize, CommandError> {
    let (others, has_topics) = (cluster.others()?, !plan.topics.is_empty());
    if has_topics {
        notes.extend(settings::restore_defaults(plan, cluster)?);
    }
    let of_schemas = || {
        let cluster = &mut others();
        let note = schemas::note(plan, backup, cluster);
        let gap = has_topics.then(|| schemas::leave_gap(plan, backup, cluster));
        let gap = gap.transpose().inspect_err(|_| work.abandon());
        gap.map(|gap| [note, gap.flatten()])
    };
    let (beside, filled) = both(
        || both(|| restore_ids(plan, backup, &others), of_schemas),
        || fill_topics(plan, backup, cluster, work),
    )?;
    let (ids, of_schemas) = beside?;
    notes.extend(of_schemas?.into_iter().flatten());
    // The records matter more, so they come back in any case.
    let ids = ids.unwrap_or_else(|why| {
        notes.push(format!("Flink jobs can not resume, as transactional ids are missing: {why}. Repair that, and run the restore again"));
        0
    });
    let (fillings, of_topics) = filled?;
    notes.extend(of_topics);
    // The second pass checks every end, and mends a log that has lost records while the others were filled.
    fill::check(&fillings, backup, cluster, work)?;
    // A restore that is finished leaves the rules as they are by now, unless it is asked for them.
    if has_topics || plan.snapshot.topics.is_empty() || plan.options.rules.is_some() {
        notes.extend(rules::restore(plan, cluster)?);
    }
    if has_topics {
        let mut topics = Vec::from_iter(fillings.iter().map(|it| it.partition.topic_id));
        topics.dedup();
        cluster.finish(topics)?;
    }
    Ok(ids)
}

/// Returns how many ids the cluster has taken. A copy under another name needs none, nor does a cluster that has lost only some topics.
fn restore_ids(
    plan: &Plan<'_>,
    backup: &Backup,
    others: &(impl Fn() -> Cluster + Sync),
) -> Result<usize, CommandError> {
    let (snapshot, files) = (plan.snapshot, &plan.snapshot.transactional_ids);
    if plan.options.rename.is_some()
        || (plan.overview.cluster_id == snapshot.cluster_id
            && !plan.topics.is_empty()
            && !plan.was_alone())
    {
        return Ok(0);
    }
    let work = Work::new(("restored", "files of transactional ids"), None);
    let taken = work.run(files, others, |cluster, file| {
        Ok(cluster.restore_transactional_ids(&transactional_ids::read(backup, file)?)?)
    })?;
    Ok(taken.into_iter().sum())
}

/// Creates the topics, and gives them their records, gaps and groups. Returns their partitions, and notes.
fn fill_topics<'a>(
    plan: &'a Plan<'_>,
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
) -> Result<(Vec<Filling<'a>>, Vec<String>), CommandError> {
    let (mut fillings, mut notes) = (Vec::new(), Vec::new());
    if plan.topics.is_empty() {
        return Ok((fillings, notes));
    }
    let begin = |cluster: &mut Cluster, topic: &Planned<'_>| {
        let gone = || CommandError::Failed(format!("topic {} was deleted", topic.name));
        let closed = cluster.begin(&topic.begin)?.ok_or_else(gone)?;
        Ok((closed, settings::settle(plan, topic, cluster)?))
    };
    let begun = each(("created", "topics"), &plan.topics, cluster, begin)?;
    for (topic, (closed, of_settings)) in plan.topics.iter().zip(begun) {
        notes.extend(of_settings);
        fillings.extend(topic.source.indexed().map(|(index, source)| Filling {
            name: &topic.name,
            partition: TopicPartition {
                topic_id: closed.id,
                partition: PartitionIndex(index),
            },
            directory: topic.source.directory(index),
            source,
            end: source.end,
            is_new: topic.is_new,
        }));
        cluster.note_closed(closed);
    }
    let age_ms = chronik_client::now_ms().saturating_sub(plan.snapshot.time_ms);
    let gaps = gaps(&mut fillings, plan.options.skipped_offsets(age_ms), cluster)?;
    let others = cluster.others()?;
    let (of_groups, filled) = both(
        || restore_positions(plan, &gaps, cluster).inspect_err(|_| work.abandon()),
        || {
            let bytes_of = |it: &Filling<'_>| it.source.bytes();
            work.run_in_groups(&fillings, bytes_of, others, |cluster, some| {
                fill::fill(some, backup, cluster, work)
            })
        },
    )?;
    notes.extend(of_groups?);
    filled.map(|()| (fillings, notes))
}

/// Says where groups go on, and where new records do. Returns notes.
fn restore_positions(
    plan: &Plan<'_>,
    gaps: &[(TopicPartition, Gap)],
    cluster: &mut Cluster,
) -> Result<Vec<String>, CommandError> {
    let (words, others) = (("restored", "groups"), cluster.others()?);
    let commits = || {
        each(words, &plan.groups, &mut others(), |cluster, it| {
            commit(plan, it, cluster)
        })
    };
    let (committed, notes) = both(commits, || -> Result<_, CommandError> {
        cluster.connect_all();
        let notes = groups::restore_settings(plan, cluster)?;
        each(words, &plan.share_groups, cluster, |cluster, it| {
            groups::restore(it, cluster)
        })?;
        cluster.plan_gaps(gaps)?;
        Ok(notes)
    })?;
    committed.and(notes)
}

/// The results for small items, which run side by side. A single one takes no new connection.
fn each<I: Sync, T: Send>(
    words: (&'static str, &'static str),
    items: &[I],
    cluster: &mut Cluster,
    work: impl Fn(&mut Cluster, &I) -> Result<T, CommandError> + Sync,
) -> Result<Vec<T>, CommandError> {
    match items {
        [item] => Ok(vec![work(cluster, item)?]),
        _ => Work::new(words, None).run_by_size(items, |_| 0, cluster.others()?, work),
    }
}

/// The gaps that leaders leave when new records come. Where the feature version does not allow that, the restore writes them itself.
fn gaps(
    fillings: &mut [Filling<'_>],
    length: i64,
    cluster: &mut Cluster,
) -> Result<Vec<(TopicPartition, Gap)>, CommandError> {
    if length == 0 {
        return Ok(Vec::new());
    }
    let behind = |it: &Filling<'_>| it.source.gap_end.unwrap_or(it.end).saturating_add(length);
    if cluster.has_form(Gap::FORM)? {
        let gap = |it: &Filling<'_>| Gap::planned(Offset(it.end), Offset(behind(it)));
        return Ok(fillings.iter().map(|it| (it.partition, gap(it))).collect());
    }
    for filling in fillings {
        filling.end = behind(filling);
    }
    Ok(Vec::new())
}

/// Commits the offsets that a group lacks, and reads them back. Members may have joined since an earlier run did so.
fn commit(plan: &Plan<'_>, group: &Group, cluster: &mut Cluster) -> Result<(), CommandError> {
    let lacking = match plan.existing_groups.contains_key(&group.name) {
        true => plan::lacking(group, cluster)?,
        false => group.offsets.clone(),
    };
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
