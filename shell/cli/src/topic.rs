//! `topic create|list|describe|delete`.

use std::io::Write;

use chronik_client::admin::configs::{self, ConfigEntry, ConfigResource};
use chronik_client::admin::own_topics;
use chronik_client::admin::topics::{self, Log};
use chronik_client::{Client, ClientResult, IfMissing, Topic, plain};
use chronik_model::{ErrorCode, NodeId, TopicName};
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use serde_json::{Value, json};

use crate::args::{OutputFormat, TopicCommand};
use crate::output::{Table, object, write_json, write_outcomes};

/// Runs a `topic` command.
pub(crate) fn run(
    command: &TopicCommand,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    match command {
        TopicCommand::Create(args) => {
            let outcomes = topics::create(client, &args.topics, &args.new)?;
            let excuse = (ErrorCode::TopicAlreadyExists, "exists already");
            write_outcomes(
                ("topic", "created"),
                outcomes,
                args.if_not_exists.then_some(excuse),
                format,
                out,
            )
        }
        TopicCommand::List { internal } => list(*internal, client, format, out),
        TopicCommand::Describe { topics } => describe(topics, client, format, out),
        TopicCommand::Delete(args) => {
            if !args.internal {
                args.topics
                    .iter()
                    .try_for_each(own_topics::check_deletion)?;
            }
            let outcomes = topics::delete(client, &args.topics)?;
            let excuse = (ErrorCode::UnknownTopicOrPartition, "was not there");
            write_outcomes(
                ("topic", "deleted"),
                outcomes,
                args.if_exists.then_some(excuse),
                format,
                out,
            )
        }
    }
}

fn list(
    internal: bool,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let mut table = Table::new(["topic", "partitions", "replicas"]);
    for topic in client.all_topics()? {
        if internal || !is_internal(&topic) {
            let partitions = topic.partitions.len();
            table.push(vec![
                json!(topic.name.as_str()),
                json!(partitions),
                replicas(&topic),
            ]);
        }
    }
    Ok(table.write(format, out)?)
}

/// Brokers do not call the registry's topic internal, as mirrors and backups would leave it out. To ask them for another name of
/// it would need a right on the cluster.
fn is_internal(topic: &Topic) -> bool {
    topic.internal || topic.name.as_str() == DEFAULT_TOPIC
}

fn describe(
    names: &[TopicName],
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let mut described = Vec::with_capacity(names.len());
    for name in names {
        let topic = client.topic(name, IfMissing::Fail)?;
        let mut logs = topics::logs(client, &topic)?;
        let resource = ConfigResource::Topic(name.clone());
        let mut entries = configs::entries(client, &resource, &[])?;
        entries.retain(ConfigEntry::is_set_on_topic);
        if entries.iter().any(|it| it.key == "remote.storage.enable") {
            let sizes = topics::bucket_bytes(client, &topic).unwrap_or_default();
            for (log, bytes) in logs.iter_mut().zip(sizes) {
                log.bucket_bytes = Some(bytes);
            }
        }
        described.push((topic, entries, logs));
    }
    match format {
        OutputFormat::Json => {
            let topics = described
                .iter()
                .map(|(topic, entries, logs)| topic_json(topic, entries, logs));
            write_json(&Value::Array(topics.collect()), out)?;
        }
        OutputFormat::Table => {
            for (number, (topic, entries, logs)) in described.iter().enumerate() {
                if number > 0 {
                    writeln!(out)?;
                }
                write_topic(topic, entries, logs, out)?;
            }
        }
    }
    Ok(())
}

fn write_topic(
    topic: &Topic,
    entries: &[ConfigEntry],
    logs: &[Log],
    out: &mut dyn Write,
) -> ClientResult<()> {
    writeln!(out, "topic       {}", topic.name)?;
    writeln!(out, "id          {}", topic.id)?;
    writeln!(out, "partitions  {}", topic.partitions.len())?;
    writeln!(out, "replicas    {}", replicas(topic))?;
    for entry in entries {
        let value = plain(entry.value.as_deref().unwrap_or_default());
        writeln!(out, "config      {}={value}", entry.key)?;
    }
    writeln!(out)?;
    Ok(partition_table(topic, logs).write_text(out)?)
}

fn topic_json(topic: &Topic, entries: &[ConfigEntry], logs: &[Log]) -> Value {
    let config = entries
        .iter()
        .map(|entry| {
            (
                entry.key.clone(),
                json!(entry.value.as_ref().filter(|_| !entry.sensitive)),
            )
        })
        .collect();
    object([
        ("topic", json!(topic.name.as_str())),
        ("id", json!(topic.id.to_string())),
        ("internal", json!(is_internal(topic))),
        ("replicas", replicas(topic)),
        ("config", Value::Object(config)),
        ("partitions", partition_table(topic, logs).to_json()),
    ])
}

fn partition_table(topic: &Topic, logs: &[Log]) -> Table {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let mut columns = vec![
        "partition",
        "leader",
        "leader_epoch",
        "replicas",
        "isr",
        "offline",
        "start",
        "end",
        "bytes",
    ];
    let is_tiered = logs.iter().any(|it| it.bucket_bytes.is_some());
    columns.extend(is_tiered.then_some("bucket_bytes"));
    let mut table = Table::new(columns);
    for (partition, log) in topic.partitions.iter().zip(logs) {
        let mut row = vec![
            json!(partition.index.0),
            json!(partition.leader.map(|node| node.0)),
            json!(partition.leader_epoch.0),
            json!(ids(&partition.replicas)),
            json!(ids(&partition.isr)),
            json!(ids(&partition.offline)),
            json!(log.start),
            json!(log.end),
            json!(log.bytes),
        ];
        row.extend(is_tiered.then(|| json!(log.bucket_bytes)));
        table.push(row);
    }
    table
}

/// Replicas of the first partition, which has as many as the others but during reassignments.
fn replicas(topic: &Topic) -> Value {
    json!(
        topic
            .partitions
            .first()
            .map_or(0, |partition| partition.replicas.len())
    )
}
