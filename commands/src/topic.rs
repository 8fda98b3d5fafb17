//! `topic create|list|describe|delete`.

use std::collections::BTreeMap;

use chronik_client::admin::configs::{self, ConfigEntry, ConfigResource};
use chronik_client::admin::own_topics;
use chronik_client::admin::partitions::PartitionSummary;
use chronik_client::admin::topics::{self, Log};
use chronik_client::{Client, ClientResult, IfMissing, Topic, plain};
use chronik_model::{ErrorCode, TopicName};
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use serde_json::json;

use crate::args::TopicCommand;
use crate::output::{Output, of_outcomes};
use crate::table::Table;

/// Runs a `topic` command.
pub(crate) fn run(command: &TopicCommand, client: &mut Client) -> ClientResult<Output> {
    match command {
        TopicCommand::Create(args) => {
            let outcomes = topics::create(client, &args.topics, &args.new)?;
            let excuse = (ErrorCode::TopicAlreadyExists, "exists already");
            of_outcomes(
                "topic",
                "created",
                outcomes,
                args.if_not_exists.then_some(excuse),
            )
        }
        TopicCommand::List { internal } => list(*internal, client),
        TopicCommand::Describe { topics } => describe(topics, client),
        TopicCommand::Delete(args) => {
            if !args.internal {
                args.topics
                    .iter()
                    .try_for_each(own_topics::check_deletion)?;
            }
            let outcomes = topics::delete(client, &args.topics)?;
            let excuse = (ErrorCode::UnknownTopicOrPartition, "was not there");
            of_outcomes(
                "topic",
                "deleted",
                outcomes,
                args.if_exists.then_some(excuse),
            )
        }
    }
}

fn list(internal: bool, client: &mut Client) -> ClientResult<Output> {
    let mut topics = client.all_topics()?;
    topics.retain(|it| internal || !is_internal(it));
    let table = Table::new(&topics)
        .column("topic", |it| it.name.as_str())
        .column("partitions", |it| it.partitions.len())
        .column("replicas", replicas);
    Ok(table.into())
}

/// Brokers do not call the registry's topic internal, as mirrors and backups would leave it out. To ask them for another name of
/// it would need a right on the cluster.
fn is_internal(topic: &Topic) -> bool {
    topic.internal || topic.name.as_str() == DEFAULT_TOPIC
}

fn describe(names: &[TopicName], client: &mut Client) -> ClientResult<Output> {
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
        described.push(description(&topic, &entries, &logs));
    }
    Ok(Output::list(described))
}

fn description(topic: &Topic, entries: &[ConfigEntry], logs: &[Log]) -> Output {
    let partitions = topic.partitions.iter().zip(logs);
    let partitions =
        Vec::from_iter(partitions.map(|(it, log)| PartitionSummary::new(it, log.start, log.end)));
    let mut table =
        Table::of(&partitions).cells("bytes", logs.iter().map(|it| json!(it.bytes)).collect());
    if logs.iter().any(|it| it.bucket_bytes.is_some()) {
        table = table.cells(
            "bucket_bytes",
            logs.iter().map(|it| json!(it.bucket_bytes)).collect(),
        );
    }
    let mut lines = vec![
        format!("topic       {}", topic.name),
        format!("id          {}", topic.id),
        format!("partitions  {}", topic.partitions.len()),
        format!("replicas    {}", replicas(topic)),
    ];
    let mut config = BTreeMap::new();
    for entry in entries {
        let value = plain(entry.value.as_deref().unwrap_or_default());
        lines.push(format!("config      {}={value}", entry.key));
        config.insert(
            &entry.key,
            entry.value.as_ref().filter(|_| !entry.sensitive),
        );
    }
    lines.extend(table.paragraph());
    let result = json!({
        "topic": topic.name.as_str(),
        "id": topic.id.to_string(),
        "internal": is_internal(topic),
        "replicas": replicas(topic),
        "config": config,
        "partitions": table.to_json(),
    });
    Output::new(result, lines)
}

/// Replicas of the first partition, which has as many as the others but during reassignments.
fn replicas(topic: &Topic) -> usize {
    topic.partitions.first().map_or(0, |it| it.replicas.len())
}
