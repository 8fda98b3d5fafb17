//! Configuration: KIP-133 and KIP-339, and the questions of [`chronik_status::config`].

mod dry_run;
mod history;
mod words;

use std::collections::BTreeMap;

use chronik_model::{ErrorCode, NodeId, TopicName};
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest, StrBytes,
};
use chronik_status::config::{Answer, CONFIG_TAG, Question};
use serde::Serialize;

use crate::client::{Client, Target};
use crate::described;
use crate::error::{ClientError, ClientResult, check};
use crate::retry::Retry;

pub use dry_run::Forecast;
pub use history::{HistoryEntry, history, reversal};

/// Something that has configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigResource {
    /// A topic.
    Topic(TopicName),
    /// One broker.
    Broker(NodeId),
    /// A group of the consumer protocol (KIP-848).
    Group(String),
    /// A subscription to client metrics (KIP-714).
    Subscription(String),
    /// What brokers without a value of their own use (KIP-226).
    BrokerDefault,
}

/// A change of one resource.
#[derive(Debug)]
pub struct Alteration {
    /// What is changed.
    pub resource: ConfigResource,
    /// Keys with their new overrides; `None` returns a key to its default.
    pub values: Vec<(String, Option<String>)>,
    /// The change of the history that it takes back, on the condition that its keys have not changed since.
    pub reverts: Option<u64>,
}

described! {
    /// What was done to one key.
    #[derive(Debug, Serialize)]
    pub struct Altered {
        /// Its name.
        pub key: String,
        /// What was done.
        pub result: &'static str,
    }
}

described! {
    /// One key of a resource.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize)]
    pub struct ConfigEntry {
        /// Its name.
        pub key: String,
        // `(hidden)` for a sensitive value, and `None` for an unset one.
        /// What is in effect now.
        pub value: Option<String>,
        /// Where that is set.
        pub source: &'static str,
        /// Whether the broker keeps the value to itself.
        #[serde(skip)]
        pub sensitive: bool,
        /// Whether it can not be changed.
        pub read_only: bool,
        /// When a change takes effect.
        pub counts: Option<String>,
    }
}

impl ConfigEntry {
    /// Whether the value is other than the built-in default, whoever set it.
    pub fn is_changed(&self) -> bool {
        self.source != source_name(SOURCE_DEFAULT)
    }

    /// Whether the topic has a value of its own.
    pub fn is_set_on_topic(&self) -> bool {
        self.source == source_name(SOURCE_TOPIC)
    }

    /// Whether the broker was given a value of its own at run time.
    pub fn is_set_on_broker(&self) -> bool {
        self.source == source_name(SOURCE_BROKER)
    }
}

/// The configuration of a resource in the order of the keys; all keys when none are given.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] for a resource or a key that is not there.
pub fn entries(
    client: &mut Client,
    resource: &ConfigResource,
    keys: &[String],
) -> ClientResult<Vec<ConfigEntry>> {
    let request = question_about(resource, keys, &Question::Counts);
    let what = &format!("read the configuration of {}", title(resource));
    let answer = client.call(target(resource), &request)?;
    let left_out = || ClientError::refused(what, ErrorCode::UnknownServerError.code(), None);
    let result = answer.results.first().ok_or_else(left_out)?;
    check(result.error_code, result.error_message.as_deref(), what)?;
    let counts = match answer_in(&answer) {
        Some(Answer::Counts(counts)) => counts,
        Some(Answer::History(_) | Answer::DryRun(_)) | None => BTreeMap::new(),
    };
    let mut entries: Vec<_> = result
        .configs
        .iter()
        .map(|config| entry_of(config, &counts))
        .collect();
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    if let Some(missing) = keys
        .iter()
        .find(|key| !entries.iter().any(|it| it.key == **key))
    {
        let error = ClientError::cannot(what, format!("there is no key {missing}"));
        return Err(error.advising(". See the keys with: config get"));
    }
    Ok(entries)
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

impl Alteration {
    /// Makes the change.
    ///
    /// # Errors
    /// Those of [`Client::call`], and [`ClientError::Refused`].
    pub fn apply(&self, client: &mut Client) -> ClientResult<Vec<Altered>> {
        send_alteration(&self.resource, &self.request(), client)?;
        let altered = self.values.iter().map(|(key, value)| Altered {
            key: key.clone(),
            result: if value.is_some() { "set" } else { "at default" },
        });
        Ok(altered.collect())
    }

    /// Says what the change would do.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn dry_run(&self, client: &mut Client) -> ClientResult<Forecast> {
        let request = self.request().with_validate_only(true);
        send_alteration(&self.resource, &request, client)?;
        Forecast::gather(self, client)
    }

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
) -> ClientResult<()> {
    let what = format!("change the configuration of {}", title(resource));
    let has_moved = |error: &ClientError| error.code() == Some(ErrorCode::NotController);
    Retry::within(client.timeout()).run(has_moved, |is_repeat| {
        if is_repeat {
            client.forget_controller();
        }
        match client.call(target(resource), request)?.responses.first() {
            Some(it) => check(it.error_code, it.error_message.as_deref(), &what),
            None => check(ErrorCode::UnknownServerError.code(), None, &what),
        }
    })
}

fn entry_of(
    config: &DescribeConfigsResourceResult,
    counts: &BTreeMap<String, String>,
) -> ConfigEntry {
    ConfigEntry {
        key: config.name.to_string(),
        value: match config.is_sensitive {
            true => Some(HIDDEN.to_owned()),
            false => config.value.as_ref().map(ToString::to_string),
        },
        source: source_name(config.config_source),
        sensitive: config.is_sensitive,
        read_only: config.read_only,
        counts: counts.get(config.name.as_str()).cloned(),
    }
}

/// One broker answers for itself; everything else is the controller's.
const fn target(resource: &ConfigResource) -> Target {
    match resource {
        ConfigResource::Broker(node) => Target::Broker(*node),
        ConfigResource::Topic(_)
        | ConfigResource::Group(_)
        | ConfigResource::Subscription(_)
        | ConfigResource::BrokerDefault => Target::Controller,
    }
}

/// Kafka's number of its type.
pub const fn resource_type(resource: &ConfigResource) -> i8 {
    match resource {
        ConfigResource::Topic(_) => 2,
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => 4,
        ConfigResource::Subscription(_) => 16,
        ConfigResource::Group(_) => 32,
    }
}

fn resource_name(resource: &ConfigResource) -> StrBytes {
    match resource {
        ConfigResource::Topic(name) => StrBytes::from_string(name.to_string()),
        ConfigResource::Broker(node) => StrBytes::from_string(node.0.to_string()),
        ConfigResource::Group(name) | ConfigResource::Subscription(name) => {
            StrBytes::from_string(name.clone())
        }
        ConfigResource::BrokerDefault => StrBytes::new(),
    }
}

fn title(resource: &ConfigResource) -> String {
    match resource {
        ConfigResource::Topic(name) => format!("topic {name}"),
        ConfigResource::Broker(node) => format!("broker {}", node.0),
        ConfigResource::Group(group) => format!("group {group}"),
        ConfigResource::Subscription(name) => format!("subscription {name}"),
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
        SOURCE_SUBSCRIPTION => "subscription",
        SOURCE_GROUP => "group",
        _ => "other",
    }
}

const HIDDEN: &str = "(hidden)";
const SOURCE_TOPIC: i8 = 1;
const SOURCE_BROKER: i8 = 2;
const SOURCE_BROKER_DEFAULT: i8 = 3;
const SOURCE_FILE: i8 = 4;
const SOURCE_DEFAULT: i8 = 5;
const SOURCE_SUBSCRIPTION: i8 = 7;
const SOURCE_GROUP: i8 = 8;
/// In IncrementalAlterConfigs: a key gets a value.
pub const OPERATION_SET: i8 = 0;
/// In IncrementalAlterConfigs: a key returns to its default.
pub const OPERATION_DELETE: i8 = 1;
