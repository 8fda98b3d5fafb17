//! `remote status`: the heads of the metadata beside what the leaders have on their disks, and the nodes' reports. It does not ask the bucket.

use chronik_admin::topics::Log;
use chronik_client::{LogMark, Topic};
use chronik_model::calendar;
use chronik_model::tier::Heads;
use chronik_protocol::own::remote::{RemoteResponse, TieredTopic};
use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};

use super::returning::Progress;
use super::{LOCAL_START, attach};
use crate::args::GlobalArgs;
use crate::error::{CommandError, CommandResult};
use crate::output::Output;
use crate::report::{count, size};
use crate::table::Table;
use crate::transfer::cluster::Cluster;
use crate::transfer::selection::Selection;

/// Arguments of `remote status`.
#[derive(Debug, Clone, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    topics: Selection,
    /// Show each partition, with its offsets.
    #[arg(long)]
    partitions: bool,
}

/// What a partition has, or a topic in all. What no leader has told is `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct Amounts {
    bucket_bytes: u64,
    local_bytes: Option<u64>,
    /// Offsets that no catalog has yet: a cluster that came back from its bucket would lack them.
    waiting: Option<u64>,
    /// The last upload in ms since the Unix epoch; of a topic, that of the partition that has waited longest.
    uploaded_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
struct PartitionStatus {
    partition: usize,
    start: Option<i64>,
    local_start: Option<i64>,
    bucket_end: Option<i64>,
    end: Option<i64>,
    #[serde(flatten)]
    amounts: Amounts,
}

#[derive(Debug, Serialize)]
struct TopicStatus {
    topic: String,
    id: String,
    #[serde(flatten)]
    amounts: Amounts,
    partitions: Vec<PartitionStatus>,
}

pub(super) fn run(args: &StatusArgs, globals: &GlobalArgs) -> CommandResult {
    let mut cluster = crate::transfer::connect(globals)?;
    cluster.introduce()?;
    let (tiers, known) = (cluster.tiers()?, cluster.topics()?);
    let names = tiers.topics.iter().map(|it| it.name.as_str());
    let names = names.chain(tiers.attached.iter().map(|it| it.name.as_str()));
    let attached = || tiers.attached.iter().filter(|it| args.topics.has(&it.name));
    if let Some(pattern) = args.topics.unmatched(names) {
        return Err(CommandError::Usage(format!(
            "no tiered topic is called {pattern}. See them with: remote status"
        )));
    }
    let selected = tiers.topics.iter().filter(|it| args.topics.has(&it.name));
    let topics = selected.map(|tiered| {
        let topic = known.iter().find(|it| it.id == tiered.id);
        TopicStatus::of(tiered, topic, &mut cluster)
    });
    let (topics, notes): (Vec<_>, _) = (topics.collect(), notes(&tiers, &known));
    let nodes = cluster.remote_nodes()?;
    let is_stopped = tiers.catalogs.is_stopped || nodes.reports().any(|it| it.1.needs_operator());
    let mut result = json!({
        "catalog": tiers.catalogs.published.map(|it| it.0),
        "stopped": tiers.catalogs.is_stopped,
        "deleted_topics": tiers.deleted.len(),
        "topics": topics,
        "attached": Vec::from_iter(attached().map(attach::figures)),
        "notes": notes,
    });
    if let (Some(all), Value::Object(nodes)) = (result.as_object_mut(), json!(nodes)) {
        all.extend(nodes);
    }
    let mut lines = Vec::new();
    if !topics.is_empty() {
        lines.extend(table(&topics, args.partitions));
    }
    lines.extend(attached().map(attach::line).chain(notes));
    if !tiers.topics.is_empty() || is_stopped {
        lines.extend(nodes.lines());
    }
    let stopped = "uploads are stopped: the findings say why, and what to do";
    let failure = is_stopped.then(|| CommandError::Faulty(stopped.to_owned()));
    Ok(Output::new(result, lines).failing(failure))
}

impl TopicStatus {
    /// A leader that does not answer leaves its figures out.
    fn of(tiered: &TieredTopic, topic: Option<&Topic>, cluster: &mut Cluster) -> Self {
        let logs = topic
            .and_then(|it| cluster.logs(it).ok())
            .unwrap_or_default();
        let topics = topic.map(std::slice::from_ref).unwrap_or_default();
        let starts = cluster.offsets(topics, LogMark::uncommitted(LOCAL_START), false);
        let starts: Vec<_> = starts.into_iter().flatten().map(Result::ok).collect();
        let partitions = tiered.partitions.iter().enumerate().map(|(index, heads)| {
            let log = logs.get(index).copied().unwrap_or_default();
            PartitionStatus::of(index, *heads, log, starts.get(index).copied().flatten())
        });
        let partitions: Vec<_> = partitions.collect();
        let amounts = || partitions.iter().map(|it| it.amounts);
        Self {
            topic: tiered.name.clone(),
            id: tiered.id.to_string(),
            amounts: Amounts {
                bucket_bytes: amounts().map(|it| it.bucket_bytes).sum(),
                local_bytes: amounts().map(|it| it.local_bytes).sum(),
                waiting: amounts().map(|it| it.waiting).sum(),
                uploaded_ms: amounts().filter_map(|it| it.uploaded_ms).min(),
            },
            partitions,
        }
    }
}

impl PartitionStatus {
    fn of(partition: usize, heads: Option<Heads>, log: Log, local_start: Option<i64>) -> Self {
        let committed = heads.map(|it| it.committed);
        let published = heads.and_then(|it| it.published);
        let bucket_end = published.map(|it| it.end().0);
        let waiting = |end: i64| (end - bucket_end.max(log.start).unwrap_or(0)).try_into();
        Self {
            partition,
            start: log.start.or_else(|| committed.map(|it| it.start.0)),
            local_start,
            bucket_end,
            end: log.end,
            amounts: Amounts {
                bucket_bytes: committed.map_or(0, |it| it.all.bytes),
                local_bytes: log.bytes,
                waiting: log.end.map(|end| waiting(end).unwrap_or(0)),
                uploaded_ms: committed.and_then(|it| it.root.map(|_| it.uploaded_ms)),
            },
        }
    }
}

fn table(topics: &[TopicStatus], has_partitions: bool) -> Vec<String> {
    let (mut names, mut rows) = (Vec::new(), Vec::new());
    for topic in topics {
        match has_partitions {
            true => rows.extend(topic.partitions.iter().map(|it| json!(it))),
            false => rows.push(json!(topic.amounts)),
        }
        names.resize(rows.len(), json!(topic.topic));
    }
    let mut table = Table::new(&rows).cells("topic", names);
    if has_partitions {
        table = table.fields(&["partition", "start", "local_start", "bucket_end", "end"]);
    }
    table
        .column("bucket_bytes", |it| it["bucket_bytes"].as_u64().map(size))
        .column("local_bytes", |it| it["local_bytes"].as_u64().map(size))
        .fields(&["waiting"])
        .column("uploaded", |it| {
            it["uploaded_ms"].as_i64().map(calendar::format)
        })
        .lines()
}

fn notes(tiers: &RemoteResponse, known: &[Topic]) -> Vec<String> {
    let mut notes = Vec::new();
    if tiers.topics.is_empty() && tiers.attached.is_empty() {
        notes.push(
            "No topic is tiered. Give all nodes chronik.remote.url, and a topic remote.storage.enable=true".to_owned(),
        );
    } else if !tiers.topics.is_empty()
        && tiers.catalogs.published.is_none()
        && !tiers.catalogs.is_stopped
    {
        notes.push(
            "The bucket has no catalog yet, so nothing is uploaded. If that lasts, the controller's node names its failure here".to_owned(),
        );
    }
    for tiered in &tiers.topics {
        let topic = known.iter().find(|it| it.id == tiered.id);
        if let Some(progress) = topic.and_then(|it| Progress::of(it, tiered)) {
            let name = &tiered.name;
            notes.push(format!("Topic {name} leaves the bucket: {progress}"));
            notes.extend(progress.lacks_object().then(|| {
                format!("`chronik remote return {name}` says what it costs to go on without it")
            }));
        } else if !tiered.is_tiered {
            let name = &tiered.name;
            notes.push(format!(
                "Topic {name} is tiered no more, and its objects are being removed"
            ));
        }
    }
    if !tiers.deleted.is_empty() {
        let topics = count(tiers.deleted.len(), "deleted topic");
        notes.push(format!("The objects of {topics} are being removed"));
    }
    notes
}
