//! `mirror verify`: reads both clusters as a consumer, and has [`chronik_mirror::verify`] compare each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use chronik_client::calls::PartitionName;
use chronik_client::{
    Aborted, BrokerAddress, EARLIEST, LATEST, LogMark, Retry, Topic, parse_duration, parse_rate,
    system,
};
use chronik_mirror::document::Document;
use chronik_mirror::quarantine;
use chronik_mirror::verify::{Batch, Extent, Logs, Outcome, Side, Wish, compare};
use chronik_model::batch::batches;
use chronik_model::{IntoBTree, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::own::mirror::{DescribedTopic, Mirrored, Phase};
use clap::Args;
use serde_json::json;

use super::admin::Admin;
use super::source_failure;
use crate::args::GlobalArgs;
use crate::error::CommandError::{self, Usage};
use crate::error::CommandResult;
use crate::output::Output;
use crate::report::{Report, count, size};
use crate::transfer::cluster::{Cluster, Owner, Read, SharedReads};
use crate::transfer::selection::Selection;
use crate::transfer::work::Work;

/// Arguments of `mirror verify`.
#[derive(Debug, Clone, Args)]
pub struct VerifyArgs {
    /// The mirror.
    name: String,
    /// Brokers of the source, as this command reaches them [default: those of the mirror].
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    from: Vec<BrokerAddress>,
    /// Kafka's client properties for the source.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    #[command(flatten)]
    topics: Selection,
    /// Bytes per second that are read from both clusters together at most (500K, 50M, 1G).
    #[arg(long, value_parser = parse_rate, value_name = "BYTES")]
    rate: Option<u64>,
    /// Go on, and compare the new records at this interval (30s, 10m). The command ends at the first difference.
    #[arg(long, value_parser = parse_duration, value_name = "DURATION")]
    every: Option<Duration>,
}

/// One partition that both clusters have.
#[derive(Debug)]
struct Job {
    topic: TopicName,
    /// The topic's id here, and the index.
    partition: (TopicId, i32),
    wish: Wish,
}

/// What one pass is to compare, and what it can not.
#[derive(Debug, Default)]
struct Plan {
    jobs: Vec<Job>,
    /// What the mirror should have, and lacks.
    missing: Vec<String>,
    notes: Vec<String>,
}

/// By partition, the offset up to which an earlier pass has compared it.
type Verified = BTreeMap<(TopicId, i32), i64>;

pub(super) fn run(args: &VerifyArgs, globals: &GlobalArgs) -> CommandResult {
    let mut verified = Verified::new();
    loop {
        let began = system::now();
        let result = pass(args, globals, &mut verified).map(Output::from);
        let Some(every) = args.every else {
            return result;
        };
        match result.and_then(|it| it.print(globals.output)) {
            Err(error) if error.exit_status() == 1 && !matches!(error, CommandError::Output(_)) => {
                crate::tell(&error)
            }
            printed => printed?,
        }
        system::sleep(every.saturating_sub(system::since(began)));
    }
}

fn pass(
    args: &VerifyArgs,
    globals: &GlobalArgs,
    verified: &mut Verified,
) -> Result<Report, CommandError> {
    let mut admin = Admin::new(globals)?;
    let (_, document) = admin.read(&args.name)?;
    let mut clusters = connect(args, &document, globals)?;
    let mut retry = Retry::within(NEW_TOPICS_FOLLOW);
    let mut plan = loop {
        let plan = plan(args, &document, admin.describe()?.topics, &mut clusters)?;
        if plan.missing.is_empty() || document.is_paused || !retry.again() {
            break plan;
        }
    };
    for job in &mut plan.jobs {
        job.wish.from = verified.get(&job.partition).copied().unwrap_or(0);
    }
    let work = Work::new(("read", "partitions"), args.rate);
    let [there, here] = &mut clusters;
    let names = Vec::from_iter(plan.jobs.iter().map(Job::name));
    // In this order the source is never behind its copy.
    let (ours, theirs) = (
        here.known_marks(&names, MARKS),
        there.known_marks(&names, MARKS),
    );
    let marks = |it: &Job| Some([*theirs.get(&it.name())?, *ours.get(&it.name())?]);
    let planned = plan.jobs.iter().filter_map(|job| {
        let [[start, end, _], [own_start, own_end, _]] = marks(job)?;
        let end = end.min(own_end).min(job.wish.cutover.unwrap_or(end));
        Some((
            job.name(),
            Offset(start.max(own_start).max(job.wish.from))..Offset(end),
        ))
    });
    let planned = Vec::from_iter(planned);
    let (there, here) = (there.others().map_err(source_failure)?, here.others()?);
    let reads = [there(), here()].map(|it| SharedReads::new(it, planned.clone(), &work));
    let outcomes = work.run(
        &plan.jobs,
        || [there(), here()],
        |clusters, job| {
            let mut partition = Partition {
                clusters,
                reads: &reads,
                first_marks: marks(job).map_or([None; 2], |it| it.map(Some)),
                job,
                work: &work,
            };
            let outcome = compare(&mut partition, job.wish);
            partition.end_reads_ahead();
            outcome
        },
    )?;
    let ends = outcomes.iter().map(|it| it.offsets.end);
    verified.extend(plan.jobs.iter().map(|it| it.partition).zip(ends));
    Ok(report(plan, &outcomes, work.bytes()))
}

/// The source, and this cluster.
fn connect(
    args: &VerifyArgs,
    document: &Document,
    globals: &GlobalArgs,
) -> Result<[Cluster; 2], CommandError> {
    let source = &document.source;
    if let (Some(file), None) = (&source.config, &args.from_config) {
        return Err(Usage(format!(
            "the mirror authenticates to the source with {file}, which only the nodes can read. Give such a file with --from-config"
        )));
    }
    let own = source.bootstrap.iter().filter_map(|it| it.parse().ok());
    let from = if args.from.is_empty() {
        own.collect()
    } else {
        args.from.clone()
    };
    let (there, here, cluster_id, _) = super::both(&from, args.from_config.as_deref(), globals)?;
    if cluster_id != source.cluster_id {
        return Err(Usage(format!(
            "the source's address leads to cluster {cluster_id}, and the mirror copies {}. Give its brokers with --from",
            source.cluster_id
        )));
    }
    Ok([there, here])
}

fn plan(
    args: &VerifyArgs,
    document: &Document,
    described: Vec<DescribedTopic>,
    clusters: &mut [Cluster; 2],
) -> Result<Plan, CommandError> {
    let own = described.into_iter().filter_map(|mut it| {
        let mirrored = it.mirrored.take().filter(|it| it.mirror == args.name)?;
        Some((it.name.clone(), (it, mirrored)))
    });
    let mut copies: BTreeMap<_, _> = own.into_btree();
    let mut sources = clusters[0].topics().map_err(source_failure)?;
    let is_due = |it: &Topic| {
        let (name, is_internal) = (it.name.as_str(), it.internal || it.name.is_internal());
        document.topics.has_topic(name)
            && !is_internal
            && !name.ends_with(quarantine::SUFFIX)
            && !document.state.is_finished()
    };
    sources.retain(|it| copies.contains_key(it.name.as_str()) || is_due(it));
    let names =
        (sources.iter().map(|it| it.name.as_str())).chain(copies.keys().map(String::as_str));
    if let Some(pattern) = args.topics.unmatched(names) {
        return Err(Usage(format!(
            "mirror {0} has no topic {pattern}. See its topics with: mirror status {0}",
            args.name
        )));
    }
    let mut plan = Plan::default();
    sources.retain(|it| args.topics.has(it.name.as_str()));
    let copied = sources
        .iter()
        .filter(|it| copies.contains_key(it.name.as_str()));
    let compacted = compacted(clusters, &Vec::from_iter(copied.map(|it| &it.name)))?;
    for source in &sources {
        let Some((copy, mirrored)) = copies.remove(source.name.as_str()) else {
            plan.missing
                .push(format!("topic {} is not copied", source.name));
            continue;
        };
        let wish = Wish {
            is_compacted: compacted.contains(&source.name),
            may_start_later: document.since_ms.is_some(),
            ..Wish::default()
        };
        plan.add(source, (&copy, &mirrored), wish);
    }
    for (name, (_, mirrored)) in copies.iter().filter(|it| args.topics.has(it.0)) {
        let lines = if mirrored.phase == Phase::Following {
            &mut plan.missing
        } else {
            &mut plan.notes
        };
        lines.push(format!(
            "topic {name} is not compared: the source does not show it"
        ));
    }
    Ok(plan)
}

/// Those of these topics that either side compacts.
fn compacted(
    clusters: &mut [Cluster; 2],
    topics: &[&TopicName],
) -> Result<BTreeSet<TopicName>, CommandError> {
    let owners = Vec::from_iter(topics.iter().map(|it| Owner::Topic(it)));
    let mut found = BTreeSet::new();
    for cluster in clusters {
        for (&topic, settings) in topics.iter().zip(cluster.settings_of_each(&owners)) {
            let (own, inherited) = settings?;
            let policy = own.get(POLICY).or_else(|| inherited.get(POLICY));
            found.extend(
                policy
                    .filter(|it| it.contains("compact"))
                    .map(|_| topic.clone()),
            );
        }
    }
    Ok(found)
}

impl Job {
    fn name(&self) -> PartitionName {
        (self.topic.clone(), PartitionIndex(self.partition.1))
    }
}

impl Plan {
    fn add(&mut self, source: &Topic, (copy, mirrored): (&DescribedTopic, &Mirrored), wish: Wish) {
        let name = &source.name;
        if mirrored.phase == Phase::Orphaned {
            return self
                .notes
                .push(format!("topic {name} is not compared: it is orphaned"));
        }
        let (theirs, is_open) = (source.partitions.len(), mirrored.phase == Phase::Open);
        let ours = if is_open {
            mirrored.cutovers.len()
        } else {
            copy.leaders.len()
        };
        if ours < theirs && !is_open {
            self.missing.push(format!(
                "topic {name} has {ours} of its {theirs} partitions here"
            ));
        }
        let mut cutovers = mirrored.cutovers.iter().map(|it| it.end.0);
        self.jobs
            .extend((0..).take(ours.min(theirs)).map(|index| Job {
                topic: name.clone(),
                partition: (copy.id, index),
                wish: Wish {
                    cutover: cutovers.next(),
                    ..wish
                },
            }));
    }
}

fn report(plan: Plan, outcomes: &[Outcome], bytes: u64) -> Report {
    let (mut faults, mut rows) = (plan.missing, Vec::new());
    for (
        Job {
            topic, partition, ..
        },
        outcome,
    ) in plan.jobs.iter().zip(outcomes)
    {
        let difference = outcome.difference.as_ref().map(ToString::to_string);
        faults.extend(
            difference
                .iter()
                .map(|it| format!("{topic} [{}]: {it}", partition.1)),
        );
        rows.push(json!({
            "topic": topic.as_str(),
            "partition": partition.1,
            "start": outcome.offsets.start,
            "end": outcome.offsets.end,
            "records": outcome.records,
            "offsets_left": outcome.left,
            "difference": difference,
        }));
    }
    let records: u64 = outcomes.iter().map(|it| it.records).sum();
    let left: u64 = outcomes.iter().map(|it| it.left).sum();
    let (partitions, read) = (count(outcomes.len(), "partition"), size(bytes));
    let verdict = if faults.is_empty() {
        "the copy equals the source"
    } else {
        "the copy differs"
    };
    let left = (left > 0).then(|| {
        format!("offsets that are not compared, as they are not copied yet or lie behind an open transaction: {left}")
    });
    Report {
        summary: format!("{verdict}: {partitions}, {records} equal records, {read} read"),
        figures: json!({"equal": faults.is_empty(), "records": records, "bytes": bytes, "partitions": rows}),
        fault: (!faults.is_empty()).then(|| format!("differences found: {}", faults.len())),
        notes: faults.into_iter().chain(plan.notes).chain(left).collect(),
    }
}

/// One partition in both clusters.
struct Partition<'a> {
    /// By side.
    clusters: &'a mut [Cluster; 2],
    reads: &'a [SharedReads; 2],
    /// The [`MARKS`] that were asked for all partitions together, until the comparison has taken them.
    first_marks: [Option<[i64; 3]>; 2],
    job: &'a Job,
    work: &'a Work,
}

impl Partition<'_> {
    fn end_reads_ahead(&self) {
        for reads in self.reads {
            reads.finish((&self.job.topic, self.job.partition.1));
        }
    }
}

impl Logs for Partition<'_> {
    type Error = CommandError;

    fn extent(&mut self, side: Side) -> Result<Extent, CommandError> {
        let named = (&self.job.topic, self.job.partition.1);
        let [start, stable_end, end] = match self.first_marks[side as usize].take() {
            Some(marks) => marks,
            None => {
                // The comparison looks again, so it needs the logs as they are now.
                self.end_reads_ahead();
                let marks = self.clusters[side as usize].marks(named, MARKS);
                marks.map_err(|it| failure(side, it))?
            }
        };
        Ok(Extent {
            start,
            stable_end,
            end,
        })
    }

    fn read(&mut self, side: Side, from: i64) -> Result<Vec<Batch>, CommandError> {
        let named = (&self.job.topic, self.job.partition.1);
        let (reads, cluster) = (
            &self.reads[side as usize],
            &mut self.clusters[side as usize],
        );
        let read = reads.fetch(cluster, named, from, self.job.wish.is_compacted);
        let Read::Batches(log, mut aborted) = read.map_err(|it| failure(side, it))? else {
            return Ok(Vec::new());
        };
        self.work.spend(log.len())?;
        let whole = batches(&log).map_while(Result::ok).map(|it| Batch {
            bytes: log.slice_ref(it.bytes()),
            is_aborted: Aborted::covers(&mut aborted, it.header()),
        });
        let mut found: Vec<_> = whole.collect();
        if found.is_empty() {
            // The comparison says what is wrong with it.
            let is_aborted = false;
            found.push(Batch {
                bytes: log,
                is_aborted,
            });
        }
        Ok(found)
    }
}

fn failure(side: Side, error: chronik_client::ClientError) -> CommandError {
    match side {
        Side::Source => source_failure(error),
        Side::Here => error.into(),
    }
}

/// Those of an [`Extent`].
const MARKS: [LogMark; 3] = [
    LogMark::committed(EARLIEST),
    LogMark::committed(LATEST),
    LogMark::uncommitted(LATEST),
];
const POLICY: &str = "cleanup.policy";
/// A topic or a partition that the source has just created is no difference.
const NEW_TOPICS_FOLLOW: Duration = Duration::from_secs(5);
