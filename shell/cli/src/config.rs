//! `config get|set|delete|history|revert`: KIP-133 and KIP-339, and the questions of [`chronik_status::config`].

mod args;
mod dry_run;
mod history;
mod words;

use std::collections::BTreeMap;
use std::io::Write;

use chronik_client::{CliError, Client, Retry, Target, plain};
use chronik_model::ErrorCode;
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest, StrBytes,
};
use chronik_status::config::{Answer, CONFIG_TAG, Question};
use serde_json::json;

use crate::args::{ConfigCommand, ConfigResource, OutputFormat};
use crate::output::Table;
use crate::terminal;
pub use args::{ChangeArgs, RevertArgs};
use dry_run::Forecast;

/// A change of one resource.
#[derive(Debug)]
struct Alteration {
    resource: ConfigResource,
    /// Keys with their new overrides; `None` returns a key to its default.
    values: Vec<(String, Option<String>)>,
    /// The change of the history that it takes back, on the condition that its keys have not changed since.
    reverts: Option<u64>,
}

/// One key of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfigEntry {
    pub(crate) name: String,
    /// `None` for sensitive and for unset values.
    pub(crate) value: Option<String>,
    source: i8,
    sensitive: bool,
    read_only: bool,
    /// When a change counts; `None` where the broker does not say.
    counts: Option<String>,
}

impl ConfigEntry {
    /// Whether the value is other than the built-in default, whoever set it.
    const fn is_changed(&self) -> bool {
        self.source != SOURCE_DEFAULT
    }

    /// Whether the topic has a value of its own.
    pub(crate) const fn is_set_on_topic(&self) -> bool {
        self.source == SOURCE_TOPIC
    }

    /// Whether the broker was given a value of its own at run time.
    pub(crate) const fn is_set_on_broker(&self) -> bool {
        self.source == SOURCE_BROKER
    }

    /// `key=value` for people.
    pub(crate) fn assignment(&self) -> String {
        format!("{}={}", self.name, plain(self.shown().unwrap_or("")))
    }

    fn shown(&self) -> Option<&str> {
        if self.sensitive {
            Some("(hidden)")
        } else {
            self.value.as_deref()
        }
    }
}

/// Runs a `config` command.
pub(crate) fn run(
    command: &ConfigCommand,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    match command {
        ConfigCommand::Get {
            resource,
            keys,
            changed,
        } => {
            let mut entries = entries(&resource.resource(), keys, client)?;
            entries.retain(|entry| !changed || entry.is_changed());
            Ok(entry_table(&entries).write(format, out)?)
        }
        ConfigCommand::Set {
            resource,
            entries,
            manner,
        } => {
            let values = entries
                .iter()
                .map(|entry| (entry.key.clone(), Some(entry.value.clone())));
            let alteration = Alteration {
                resource: resource.resource(),
                values: values.collect(),
                reverts: None,
            };
            alter(&alteration, *manner, client, format, out)
        }
        ConfigCommand::Delete {
            resource,
            keys,
            manner,
        } => {
            let values = keys.iter().map(|key| (key.clone(), None));
            let alteration = Alteration {
                resource: resource.resource(),
                values: values.collect(),
                reverts: None,
            };
            alter(&alteration, *manner, client, format, out)
        }
        ConfigCommand::History { resource } => {
            let resource = resource.as_ref().map(|it| it.resource());
            history::show(resource.as_ref(), client, format, out)
        }
        ConfigCommand::Revert(args) => history::revert(args, client, format, out),
    }
}

/// The configuration of a resource in the order of the keys; all keys when none are given.
pub(crate) fn entries(
    resource: &ConfigResource,
    keys: &[String],
    client: &mut Client,
) -> Result<Vec<ConfigEntry>, CliError> {
    let request = question_about(resource, keys, &Question::Counts);
    let what = || format!("read the configuration of {}", title(resource));
    let answer = client.call(target(resource), &request)?;
    let Some(result) = answer.results.first() else {
        return Err(CliError::refused(
            what(),
            ErrorCode::UnknownServerError.code(),
            None,
        ));
    };
    if result.error_code != ErrorCode::None.code() {
        let message = result.error_message.as_deref();
        return Err(CliError::refused(what(), result.error_code, message));
    }
    let counts = match answer_in(&answer) {
        Some(Answer::Counts(counts)) => counts,
        Some(Answer::History(_) | Answer::DryRun(_)) | None => BTreeMap::new(),
    };
    let mut entries: Vec<_> = result
        .configs
        .iter()
        .map(|config| entry_of(config, &counts))
        .collect();
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    match keys
        .iter()
        .find(|key| !entries.iter().any(|entry| entry.name == **key))
    {
        Some(missing) => Err(CliError::Refused {
            what: what(),
            why: format!("there is no key {missing}"),
            next: ". See the keys with: config get".into(),
        }),
        None => Ok(entries),
    }
}

/// A request for these keys of a resource, or for all, with a question that only Chronik answers.
fn question_about(
    resource: &ConfigResource,
    keys: &[String],
    question: &Question,
) -> DescribeConfigsRequest {
    let mut wanted = DescribeConfigsResource::default();
    wanted.resource_type = resource_type(resource);
    wanted.resource_name = resource_name(resource);
    let names = keys.iter().map(|key| StrBytes::from_string(key.clone()));
    wanted.configuration_keys = (!keys.is_empty()).then(|| names.collect());
    asking(question).with_resources(vec![wanted])
}

fn asking(question: &Question) -> DescribeConfigsRequest {
    DescribeConfigsRequest::default()
        .with_unknown_tagged_field(CONFIG_TAG, question.encode().into())
}

/// `None` from a broker that does not know the question.
fn answer_in(response: &DescribeConfigsResponse) -> Option<Answer> {
    serde_json::from_slice(response.unknown_tagged_fields.get(&CONFIG_TAG)?).ok()
}

/// Sets the keys with a value, returns those without one to their default, and says so.
fn alter(
    alteration: &Alteration,
    manner: ChangeArgs,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let asks = !manner.yes && format == OutputFormat::Table && terminal::is_typed();
    if manner.dry_run || asks {
        send_alteration(
            &alteration.resource,
            &alteration.request().with_validate_only(true),
            client,
        )?;
        let forecast = Forecast::gather(alteration, client)?;
        if manner.dry_run {
            return Ok(forecast.write(format, out)?);
        }
        if forecast.may_lose_records() {
            writeln!(out, "{}", forecast.lines().join("\n"))?;
            terminal::ask("Deleted records do not come back.", out)?;
        }
    }
    send_alteration(&alteration.resource, &alteration.request(), client)?;
    let mut table = Table::new(["key", "result"]);
    for (key, value) in &alteration.values {
        let result = if value.is_some() { "set" } else { "at default" };
        table.push(vec![json!(key), json!(result)]);
    }
    Ok(table.write(format, out)?)
}

impl Alteration {
    fn request(&self) -> IncrementalAlterConfigsRequest {
        let mut altered = AlterConfigsResource::default();
        altered.resource_type = resource_type(&self.resource);
        altered.resource_name = resource_name(&self.resource);
        for (key, value) in &self.values {
            let mut config = AlterableConfig::default();
            config.name = StrBytes::from_string(key.clone());
            config.config_operation = if value.is_some() {
                OPERATION_SET
            } else {
                OPERATION_DELETE
            };
            config.value = value.clone().map(StrBytes::from_string);
            altered.configs.push(config);
        }
        let mut request = IncrementalAlterConfigsRequest::default();
        request.resources = vec![altered];
        let condition = self
            .reverts
            .map(|change| (CONFIG_TAG, change.to_be_bytes().to_vec().into()));
        request.unknown_tagged_fields.extend(condition);
        request
    }
}

/// Sends to the controller, or the broker concerned, and again while the controller is moving.
fn send_alteration(
    resource: &ConfigResource,
    request: &IncrementalAlterConfigsRequest,
    client: &mut Client,
) -> Result<(), CliError> {
    let what = || format!("change the configuration of {}", title(resource));
    let mut retry = Retry::within(client.timeout());
    loop {
        let answer = client.call(target(resource), request)?;
        let Some(result) = answer.responses.first() else {
            return Err(CliError::refused(
                what(),
                ErrorCode::UnknownServerError.code(),
                None,
            ));
        };
        if result.error_code == ErrorCode::None.code() {
            return Ok(());
        }
        let moved = result.error_code == ErrorCode::NotController.code();
        if !moved || !retry.again() {
            let message = result.error_message.as_deref();
            return Err(CliError::refused(what(), result.error_code, message));
        }
        client.forget_controller();
    }
}

fn entry_table(entries: &[ConfigEntry]) -> Table {
    let mut table = Table::new(["key", "value", "source", "read_only", "counts"]);
    for entry in entries {
        table.push(vec![
            json!(entry.name),
            json!(entry.shown()),
            json!(source_name(entry.source)),
            json!(entry.read_only),
            json!(entry.counts),
        ]);
    }
    table
}

fn entry_of(
    config: &DescribeConfigsResourceResult,
    counts: &BTreeMap<String, String>,
) -> ConfigEntry {
    ConfigEntry {
        name: config.name.to_string(),
        value: config.value.as_ref().map(ToString::to_string),
        source: config.config_source,
        sensitive: config.is_sensitive,
        read_only: config.read_only,
        counts: counts.get(config.name.as_str()).cloned(),
    }
}

/// One broker answers for itself; everything else is the controller's.
const fn target(resource: &ConfigResource) -> Target {
    match resource {
        ConfigResource::Broker(node) => Target::Broker(*node),
        ConfigResource::Topic(_) | ConfigResource::Group(_) | ConfigResource::BrokerDefault => {
            Target::Controller
        }
    }
}

pub(crate) const fn resource_type(resource: &ConfigResource) -> i8 {
    match resource {
        ConfigResource::Topic(_) => 2,
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => 4,
        ConfigResource::Group(_) => 32,
    }
}

fn resource_name(resource: &ConfigResource) -> StrBytes {
    match resource {
        ConfigResource::Topic(name) => StrBytes::from_string(name.to_string()),
        ConfigResource::Broker(node) => StrBytes::from_string(node.0.to_string()),
        ConfigResource::Group(group) => StrBytes::from_string(group.clone()),
        ConfigResource::BrokerDefault => StrBytes::new(),
    }
}

fn title(resource: &ConfigResource) -> String {
    match resource {
        ConfigResource::Topic(name) => format!("topic {name}"),
        ConfigResource::Broker(node) => format!("broker {}", node.0),
        ConfigResource::Group(group) => format!("group {group}"),
        ConfigResource::BrokerDefault => "all brokers".to_owned(),
    }
}

const fn source_name(source: i8) -> &'static str {
    match source {
        SOURCE_TOPIC => "topic",
        SOURCE_BROKER => "broker",
        SOURCE_BROKER_DEFAULT => "all brokers",
        SOURCE_FILE => "server file",
        SOURCE_DEFAULT => "default",
        SOURCE_GROUP => "group",
        _ => "other",
    }
}

const SOURCE_TOPIC: i8 = 1;
const SOURCE_BROKER: i8 = 2;
const SOURCE_BROKER_DEFAULT: i8 = 3;
const SOURCE_FILE: i8 = 4;
const SOURCE_DEFAULT: i8 = 5;
const SOURCE_GROUP: i8 = 8;
pub(crate) const OPERATION_SET: i8 = 0;
pub(crate) const OPERATION_DELETE: i8 = 1;
