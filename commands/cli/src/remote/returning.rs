//! `remote return`: brings the records of a topic back to the disks of all its replicas, and then ends its tiering.
//!
//! The cluster does the work, and the command only watches. So a run that is broken off is simply run again.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{LogMark, Topic, plain, system};
use chronik_model::NodeId;
use chronik_model::tier::{Head, Keep, ReturnStep};
use chronik_protocol::own::remote::TieredTopic;
use chronik_tier::ObjectError;
use clap::Args;
use serde_json::json;

use super::LOCAL_START;
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Failed, Faulty, Usage};
use crate::error::CommandResult;
use crate::report::{Report, count, size};
use crate::transfer::cluster::Cluster;

const LOOK_EVERY: Duration = Duration::from_millis(250);
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// A node downloads nothing into the last of so many parts of its disk.
const SPARED_PARTS: u64 = 10;

/// Arguments of `remote return`.
#[derive(Debug, Clone, Args)]
pub struct ReturnArgs {
    /// The tiered topic.
    topic: String,
    /// Stop a return that is under way. The topic stays tiered.
    #[arg(long, conflicts_with = "accept_data_loss")]
    cancel: bool,
    /// For a bucket that is lost: download nothing, and wait for no replica. Each partition then starts where its leader's disk does. If a standby has the records, promote it first.
    #[arg(long)]
    accept_data_loss: bool,
}

/// How far a topic is with leaving its bucket.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    replicas: usize,
    whole: usize,
    /// An estimate of what all replicas still have to download.
    missing_bytes: u64,
    /// Why a replica does not get on, one line each.
    obstacles: Vec<String>,
}

pub(super) fn run(args: &ReturnArgs, globals: &GlobalArgs) -> CommandResult {
    let (name, mut cluster) = (&args.topic, crate::transfer::connect(globals)?);
    cluster.introduce()?;
    let (topic, tiered) = look(&mut cluster, name)?;
    let (state, summary) = match tiered {
        None if args.cancel => return Err(Usage(format!("topic {name} is not tiered"))),
        None => ("untiered", format!("Topic {name} is not tiered")),
        Some(_) if args.cancel => {
            cluster.take_return_step((topic.id, &topic.name), ReturnStep::Cancel)?;
            ("cancelled", format!("Topic {name} stays tiered"))
        }
        Some(tiered) if args.accept_data_loss => {
            let loss = only_in_bucket(&mut cluster, &topic, &tiered);
            crate::tell(&format_args!("topic {name} gives up {loss}"));
            cluster.take_return_step((topic.id, &topic.name), ReturnStep::Abandon)?;
            let line = "is tiered no more. Each partition starts where its leader's disk does";
            ("abandoned", format!("Topic {name} {line}"))
        }
        Some(tiered) => {
            if !matches!(tiered.leaving, Some((Keep::All, _))) {
                check_disks(&mut cluster, &topic, &tiered)?;
            }
            cluster.take_return_step((topic.id, &topic.name), ReturnStep::Begin)?;
            watch(&mut cluster, name, 3 * globals.request_timeout())?;
            let line = "is tiered no more. Every replica has all its records";
            ("returned", format!("Topic {name} {line}"))
        }
    };
    let report = Report {
        summary,
        figures: json!({ "topic": name, "state": state }),
        notes: Vec::new(),
        fault: None,
    };
    Ok(report.into())
}

/// How much of a topic its leaders do not have on their disks, in words. One that does not answer counts as having nothing.
pub(super) fn only_in_bucket(cluster: &mut Cluster, topic: &Topic, tiered: &TieredTopic) -> String {
    let mark = LogMark::uncommitted(LOCAL_START);
    let starts = cluster.offsets(std::slice::from_ref(topic), mark, false);
    let (mut offsets, mut bytes) = (0_i64, 0_u64);
    for (heads, start) in tiered.partitions.iter().zip(starts.into_iter().flatten()) {
        if let Some(head) = heads.map(|it| it.committed).filter(Head::has_records) {
            let lost = start
                .unwrap_or(head.all.end.0)
                .saturating_sub(head.start.0)
                .max(0);
            offsets = offsets.saturating_add(lost);
            bytes = bytes.saturating_add(bytes_below(&head, lost));
        }
    }
    format!("{offsets} offsets (about {})", size(bytes))
}

/// The topic, and its heads while it is tiered.
fn look(cluster: &mut Cluster, name: &str) -> Result<(Topic, Option<TieredTopic>), CommandError> {
    let mut topics = cluster.topics()?.into_iter();
    let topic = topics.find(|it| it.name.as_str() == name);
    let topic = topic.ok_or_else(|| Usage(format!("topic {} does not exist", plain(name))))?;
    let mut all = cluster.tiers()?.topics.into_iter();
    let tiered = all.find(|it| it.id == topic.id && it.is_tiered);
    Ok((topic, tiered))
}

/// Refuses a return that does not fit a disk. A replica needs at least the bytes by which the bucket is larger than it.
fn check_disks(
    cluster: &mut Cluster,
    topic: &Topic,
    tiered: &TieredTopic,
) -> Result<(), CommandError> {
    let mut in_bucket = BTreeMap::<NodeId, Vec<(i32, u64)>>::new();
    for (partition, heads) in topic.partitions.iter().zip(&tiered.partitions) {
        let head = heads.map(|it| it.committed).filter(Head::has_records);
        // The oldest object may lie below the log start in part.
        let bytes = head.map_or(0, |it| it.all.bytes.saturating_sub(it.oldest.bytes));
        for node in &partition.replicas {
            let partitions = in_bucket.entry(*node).or_default();
            partitions.push((partition.index.0, bytes));
        }
    }
    for (node, partitions) in in_bucket {
        // A node that does not tell says so later, if its disk gets short.
        let Some(disk) = cluster.disk(node, topic) else {
            continue;
        };
        let lacks = |(index, bytes): &(i32, u64)| {
            bytes.saturating_sub(disk.sizes.get(index).copied().unwrap_or(0))
        };
        let needed: u64 = partitions.iter().map(lacks).sum();
        let room = (disk.free_bytes).saturating_sub(disk.total_bytes / SPARED_PARTS);
        if needed > room {
            return Err(Usage(format!(
                "node {} needs at least {} for topic {}, and has room for {} before the last 10 % of its disk. Free space, move replicas or lower the retention first",
                node.0,
                size(needed),
                topic.name,
                size(room)
            )));
        }
    }
    Ok(())
}

/// Waits until the topic is tiered no more, unless an obstacle lets nothing move for `patience`.
fn watch(cluster: &mut Cluster, name: &str, patience: Duration) -> Result<(), CommandError> {
    let (mut last, mut moved_at, mut tell_at) = (None, system::now(), system::now());
    loop {
        system::sleep(LOOK_EVERY);
        let (topic, Some(tiered)) = look(cluster, name)? else {
            return Ok(());
        };
        let (progress, now) = (Progress::of(&topic, &tiered), system::now());
        let moves = progress.as_ref().is_some_and(|it| {
            let before = last.replace((it.whole, it.missing_bytes));
            it.obstacles.is_empty() || before != last
        });
        moved_at = if moves { now } else { moved_at };
        let is_stuck = now.duration_since(moved_at) >= patience;
        match progress {
            _ if matches!(tiered.leaving, Some((Keep::OnDisks, _))) => {
                let why =
                    "somebody has switched its tiering off, which keeps only what the disks have";
                return Err(Failed(format!(
                    "topic {name} does not come back whole: {why}"
                )));
            }
            Some(progress) if is_stuck && progress.lacks_object() => {
                let loss = only_in_bucket(cluster, &topic, &tiered);
                return Err(Faulty(format!(
                    "the return of topic {name} stands still: {progress}. Restore that object from the store's old versions. Otherwise `chronik remote return {name} --accept-data-loss` gives up {loss}, and more if a replica with fewer records leads later"
                )));
            }
            Some(progress) if is_stuck => {
                return Err(Faulty(format!(
                    "the return of topic {name} stands still: {progress}. It goes on by itself once that is repaired. Give it up with --cancel, or with --accept-data-loss if the bucket is lost"
                )));
            }
            Some(progress) if now >= tell_at => {
                crate::tell(&progress);
                tell_at = now + PROGRESS_EVERY;
            }
            // Until then the broker may only lag.
            None if is_stuck => {
                let line = format!("somebody has cancelled the return: topic {name} stays tiered");
                return Err(Failed(line));
            }
            Some(_) | None => {}
        }
    }
}

impl Progress {
    /// `None` unless the topic leaves its bucket.
    pub(super) fn of(topic: &Topic, tiered: &TieredTopic) -> Option<Self> {
        let (_, holdings) = tiered.leaving.as_ref()?;
        let mut progress = Self::default();
        let heads = tiered.partitions.iter().zip(holdings);
        for (partition, (heads, holdings)) in topic.partitions.iter().zip(heads) {
            progress.replicas += partition.replicas.len();
            let Some(head) = heads.map(|it| it.committed).filter(|it| it.root.is_some()) else {
                progress.whole += partition.replicas.len();
                continue;
            };
            for node in &partition.replicas {
                let holding = holdings.of(*node);
                let local_start = holding.map_or(head.all.end, |it| it.local_start);
                progress.missing_bytes += bytes_below(&head, local_start.since(head.start));
                let is_in_sync = partition.isr.contains(node);
                let has_all = holding.is_some() && local_start <= head.start;
                progress.whole += usize::from(has_all && is_in_sync);
                let trouble = holding.and_then(|it| it.trouble.as_deref());
                let why = match is_in_sync {
                    true => trouble,
                    false => Some("it is not in sync: start the node, or move the replica"),
                };
                let named =
                    |why| format!("partition {} on node {}: {why}", partition.index.0, node.0);
                progress.obstacles.extend(why.map(plain).map(named));
            }
        }
        Some(progress)
    }

    /// Whether a replica waits for an object that the bucket does not have.
    pub(super) fn lacks_object(&self) -> bool {
        let absent = ObjectError::Absent.to_string();
        self.obstacles.iter().any(|it| it.ends_with(&absent))
    }
}

impl std::fmt::Display for Progress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (replicas, missing) = (count(self.replicas, "replica"), size(self.missing_bytes));
        write!(
            f,
            "{} of {replicas} done, about {missing} to download",
            self.whole
        )?;
        match self.obstacles.split_first() {
            None => Ok(()),
            Some((only, [])) => write!(f, "; {only}"),
            Some((first, more)) => write!(f, "; {first} (and {} more)", more.len()),
        }
    }
}

/// The bytes of the first `offsets` from the log start on, if all offsets of the bucket have the same size.
fn bytes_below(head: &Head, offsets: i64) -> u64 {
    let all = head.all.end.since(head.start).max(1);
    let part = u128::from(offsets.clamp(0, all).unsigned_abs());
    let bytes = u128::from(head.all.bytes) * part / u128::from(all.unsigned_abs());
    u64::try_from(bytes).expect("a part is not more than the whole")
}
