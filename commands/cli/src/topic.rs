//! `topic create|list|describe|alter|delete|delete-records`.

use std::collections::BTreeMap;

use chronik_admin::configs::{self, ConfigEntry};
use chronik_admin::guard::Losses;
use chronik_admin::own_topics;
use chronik_admin::partitions::PartitionSummary;
use chronik_admin::records::{self, Deletion};
use chronik_admin::tables::EnabledTable;
use chronik_admin::topics::{self, Log};
use chronik_client::{Client, ClientResult, IfMissing, Topic, plain};
use chronik_model::{ErrorCode, TopicName};
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use serde_json::json;

use crate::args::{DeleteRecordsArgs, TopicAlterArgs, TopicCommand, TopicDeleteArgs};
use crate::cluster::set_replication_factor;
use crate::output::{Output, of_outcomes, unless_dry, warn};
use crate::table::Table;
use crate::terminal::Prompt;

/// Runs a `topic` command.
pub(crate) fn run(
    command: &TopicCommand,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    match command {
        TopicCommand::Create(args) => {
            let outcomes = topics::create(client, &args.topics, &args.new)?;
            // The topics of one command have the same settings, so one speaks for all.
            let is_created = |name: &&TopicName| {
                (outcomes.iter()).any(|(it, outcome)| it == name.as_str() && outcome.is_ok())
            };
            if let Some(name) = args.topics.iter().find(is_created) {
                let warnings = args.new.warnings(client, name);
                warnings.iter().for_each(|it| warn(it));
            }
            let excuse = (ErrorCode::TopicAlreadyExists, "exists already");
            of_outcomes(
                "topic",
                "created",
                outcomes,
                args.if_not_exists.then_some(excuse),
            )
        }
        TopicCommand::List(args) => args.run(client),
        TopicCommand::Describe { topics } => describe(topics, client),
        TopicCommand::Delete(args) => delete(args, client),
        TopicCommand::Alter(args) => alter(args, client),
        TopicCommand::DeleteRecords(args) => delete_records(args, client, prompt),
    }
}

fn delete(args: &TopicDeleteArgs, client: &mut Client) -> ClientResult<Output> {
    if !args.internal {
        (args.topics.iter()).try_for_each(own_topics::check_deletion)?;
    }
    let excuse = (args.if_exists).then_some((ErrorCode::UnknownTopicOrPartition, "was not there"));
    if args.dry_run {
        let (outcomes, deletion) = topics::plan_deletion(client, &args.topics)?;
        let output = of_outcomes("topic", "dry run", outcomes, excuse)?;
        let mut summary = deletion.summary();
        for table in EnabledTable::all_of(client, &args.topics)? {
            let (name, lag) = (table.topic(), table.lag(client)?);
            summary.push(match table.stop_reason(client) {
                Some(why) => format!(
                    "The table of {name} is stopped, so the topic would stay unless it is empty: {why}"
                ),
                None => format!(
                    "The table of {name} stays. It would first get the {lag} offsets that it lacks."
                ),
            });
        }
        return Ok(output.noting(summary));
    }
    let outcomes = topics::delete(client, &args.topics)?;
    of_outcomes("topic", "deleted", outcomes, excuse)
}

fn alter(args: &TopicAlterArgs, client: &mut Client) -> ClientResult<Output> {
    if let Some(factor) = args.replicas {
        let output = set_replication_factor(client, &args.topics, factor.into(), args.manner)?;
        let warnings = configs::warnings_of_replicas(client, &args.topics, factor.into());
        warnings.iter().for_each(|it| warn(it));
        return Ok(output);
    }
    let count = args.partitions.expect("one of the two is required");
    if !args.internal {
        args.topics.iter().try_for_each(own_topics::check_change)?;
    }
    let (dry_run, done) = (args.manner.pace.dry_run, format!("{count} partitions"));
    if !args.yes {
        // A dry run says what the command would do, and that is to refuse.
        Losses::of_partitions(client, &args.topics, count)?.check()?;
    }
    let outcomes = topics::add_partitions(client, &args.topics, count, dry_run)?;
    of_outcomes("topic", unless_dry(dry_run, &done), outcomes, None)
}

fn delete_records(
    args: &DeleteRecordsArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    for selected in &args.topics {
        if !args.internal {
            own_topics::check_change(&selected.topic)?;
        }
        records::check_policy(client, &selected.topic)?;
    }
    let deletion = Deletion::plan(client, &args.topics, args.before)?;
    let table =
        Table::new(&deletion.partitions).fields(&["topic", "partition", "start", "new_start"]);
    let plan = Output::new(&deletion, table.lines()).noting(deletion.summary());
    let warning = "Deleted records do not come back.";
    let mut note = None;
    let delete = || deletion.execute_and_measure(client).map(|it| note = it);
    let output = args.confirmation.run(prompt, plan, warning, delete)?;
    Ok(output.noting(Vec::from_iter(note)))
}

/// Brokers do not call the registry's topic internal, as mirrors and backups would leave it out. To ask them for another name of
/// it would need a right on the cluster.
pub(crate) fn is_internal(topic: &Topic) -> bool {
    topic.internal || topic.name.as_str() == DEFAULT_TOPIC
}

fn describe(names: &[TopicName], client: &mut Client) -> ClientResult<Output> {
    client.learn_topics(names)?;
    let all = names.iter().map(|it| client.topic(it, IfMissing::Fail));
    let all = all.collect::<ClientResult<Vec<_>>>()?;
    let (logs, entries) = (
        topics::logs(client, &all)?,
        configs::of_topics(client, names)?,
    );
    let mut described = Vec::with_capacity(names.len());
    for ((topic, mut logs), mut entries) in all.into_iter().zip(logs).zip(entries) {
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
pub(crate) fn replicas(topic: &Topic) -> usize {
    topic.partitions.first().map_or(0, |it| it.replicas.len())
}
