//! `remote trim`: moves log starts behind objects that are lost. A log has no holes, so the records before them go too.

use std::collections::BTreeSet;

use chronik_client::LogMark;
use chronik_model::tier::ReturnStep;
use chronik_model::{IntoBTree, Offset};
use clap::Args;
use serde_json::json;

use super::bucket::Bucket;
use super::{LOCAL_START, Tiered, nodes, verify};
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Usage};
use crate::error::CommandResult;
use crate::report::{Report, count};
use crate::transfer::cluster::Cluster;
use crate::transfer::selection::Selection;

/// Arguments of `remote trim`.
#[derive(Debug, Clone, Args)]
pub struct TrimArgs {
    /// The bucket, which the nodes at --brokers have as chronik.remote.url.
    url: String,
    #[command(flatten)]
    topics: Selection,
    /// Delete the records. Without it the command only says which those are.
    #[arg(long, short = 'y', visible_alias = "yes")]
    accept_data_loss: bool,
}

pub(super) fn run(args: &TrimArgs, globals: &GlobalArgs) -> CommandResult {
    let bucket = Bucket::at(&args.url)?;
    let mut cluster = verify::owner(&bucket, &bucket.catalog()?.0, globals)?;
    nodes::check_address(&bucket, &mut cluster)?;
    let partitions = selected(args, &mut cluster)?;
    let holes = verify::read_all(&bucket, &partitions, None, None)?.holes;
    let (mut cuts, mut lines, mut to_return) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (tiered, holes) in partitions
        .iter()
        .filter_map(|it| Some((it, holes.get(&it.partition)?)))
    {
        let on_disk = first_on_disk(&mut cluster, tiered)?;
        let lost = holes.iter().map(|it| it.start..it.end.min(on_disk));
        let lost = Vec::from_iter(lost.filter(|it| !it.is_empty()));
        if let Some(last) = lost.last() {
            let (start, end) = (tiered.head.start, last.end);
            let readable =
                end.since(start) - lost.iter().map(|it| it.end.since(it.start)).sum::<i64>();
            lines.push(format!(
                "{tiered} loses the offsets {start} to {}, of which {readable} are readable",
                end - 1
            ));
            cuts.push((tiered, end));
        }
        if holes.iter().any(|it| it.end > on_disk) {
            to_return.insert(&tiered.topic);
        }
    }
    let topics: BTreeSet<_> = cuts.iter().map(|it| &it.0.topic).into_btree();
    if !cuts.is_empty() && !args.accept_data_loss {
        return Err(Usage(format!(
            "{}. A compacted topic loses each key without a newer record. If a standby has them, promote it instead. A backup with --allow-missing saves the readable ones. To delete them, run `chronik remote trim {} --topic {} --accept-data-loss`",
            lines.join("; "),
            bucket.url,
            Vec::from_iter(topics.iter().map(|it| it.as_str())).join(",")
        )));
    }
    check_registry(&mut cluster, &cuts)?;
    for &(tiered, start) in &cuts {
        let (topic_id, partition) = (tiered.partition.topic_id, tiered.partition.partition);
        cluster.take_return_step(
            (topic_id, &tiered.topic),
            ReturnStep::Trim { partition, start },
        )?;
    }
    lines.extend(to_return.iter().map(|it| {
        format!("the disks have records of {it} that the bucket has lost. Before they are evicted, run `chronik remote return {it}`, and then tier it again")
    }));
    let starts = cuts.iter().map(|(it, end)| {
        json!({ "topic": it.topic.as_str(), "partition": it.named().1, "start": end.0 })
    });
    let report = Report {
        summary: format!("Trimmed {}", count(cuts.len(), "partition")),
        figures: json!({ "trimmed": Vec::from_iter(starts) }),
        notes: lines,
        fault: (!to_return.is_empty()).then(|| format!("{} still lacks objects", bucket.url)),
    };
    Ok(report.into())
}

/// From where on the leader reads its own disk, so that no record is lost with an object.
fn first_on_disk(cluster: &mut Cluster, tiered: &Tiered) -> Result<Offset, CommandError> {
    if !is_unserved(cluster, tiered)? {
        let local_start = Offset(cluster.offset(tiered.named(), LOCAL_START)?);
        return Ok(local_start.max(tiered.head.exclusive_end));
    }
    // A new leader that waits for a lost root serves nothing.
    Ok(tiered.head.all.end)
}

/// Whether its leader waits for the bucket. Nodes name only their first such partitions, so the leader is asked too.
fn is_unserved(cluster: &mut Cluster, tiered: &Tiered) -> Result<bool, CommandError> {
    let nodes = cluster.remote_nodes()?;
    if nodes.reports().all(|it| it.1.unserved.is_empty()) {
        return Ok(false);
    }
    let mut topics = cluster.topics()?;
    topics.retain(|it| it.name == tiered.topic);
    let starts = cluster.offsets(&topics, LogMark::uncommitted(LOCAL_START), false);
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let mut answers = partitions.zip(starts.iter().flatten());
    Ok(answers.any(|(it, start)| {
        it.index == tiered.partition.partition && it.leader.is_some() && start.is_err()
    }))
}

fn selected(args: &TrimArgs, cluster: &mut Cluster) -> Result<Vec<Tiered>, CommandError> {
    let tiers = cluster.tiers()?;
    if tiers.catalogs.is_stopped {
        let why =
            "the cluster does not own the bucket now: `chronik remote status` says what to do";
        return Err(Usage(why.to_owned()));
    }
    if let Some(pattern) = args
        .topics
        .unmatched(tiers.topics.iter().map(|it| it.name.as_str()))
    {
        return Err(Usage(format!("no tiered topic is called {pattern}")));
    }
    let topics = tiers.topics.iter().filter(|it| args.topics.has(&it.name));
    Ok(topics.flat_map(Tiered::committed_of).collect())
}

/// The registry's topic is trimmed only if that keeps more schemas than its leader's disk has.
fn check_registry(cluster: &mut Cluster, cuts: &[(&Tiered, Offset)]) -> Result<(), CommandError> {
    let registry = cluster.registry_topic();
    let Some((tiered, start)) = cuts.iter().find(|it| it.0.topic.as_str() == registry) else {
        return Ok(());
    };
    if is_unserved(cluster, tiered)? {
        return Ok(());
    }
    let on_disk = cluster.offset(tiered.named(), LOCAL_START)?;
    if on_disk < start.0 {
        return Err(Usage(format!(
            "topic {registry} holds the schema registry, and its leader's disk has the offsets from {on_disk} on. To keep those and give up any before them, run `chronik remote return {registry} --accept-data-loss`, and then tier it again"
        )));
    }
    Ok(())
}
