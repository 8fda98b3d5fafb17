//! Configuration: KIP-133 and KIP-339, and the questions of [`chronik_status::config`].

mod dry_run;
mod history;
mod questions;
mod risks;
pub(super) mod words;

use std::collections::BTreeMap;

use chronik_client::{Client, ClientError, ClientResult, OrRefused, check, described};
pub use chronik_client_core::calls::ConfigResource;
use chronik_client_core::{Call, Target, calls};
use chronik_model::{ErrorCode, NodeId, TopicName};
use chronik_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use chronik_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use chronik_status::config::{Answer, CONFIG_TAG, NODE_TAG, Question};
use serde::Serialize;

use crate::batches::{AT_ONCE, Results, has_moved, in_order, send_all};
use crate::guard::{self, Losses};
pub use dry_run::Forecast;
pub use history::{HistoryEntry, history, reversal};
pub use risks::{cautions, warnings_of_each, warnings_of_replicas};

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

    /// The name of its source in Kafka's `ConfigSource`, for a topic or a broker.
    pub fn kafka_source(&self) -> &'static str {
        let names = [
            (SOURCE_TOPIC, "DYNAMIC_TOPIC_CONFIG"),
            (SOURCE_BROKER, "DYNAMIC_BROKER_CONFIG"),
            (SOURCE_BROKER_DEFAULT, "DYNAMIC_DEFAULT_BROKER_CONFIG"),
            (SOURCE_FILE, "STATIC_BROKER_CONFIG"),
            (SOURCE_DEFAULT, "DEFAULT_CONFIG"),
        ];
        let found = names.iter().find(|it| source_name(it.0) == self.source);
        found.map_or("UNKNOWN", |it| it.1)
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
    entries_in(&client.call(target(resource), &request)?, resource, keys)
}

/// The configuration of each topic, without when a change takes effect.
///
/// # Errors
/// Those of [`entries`].
pub fn of_topics(client: &mut Client, names: &[TopicName]) -> ClientResult<Vec<Vec<ConfigEntry>>> {
    let resources = Vec::from_iter(names.iter().cloned().map(ConfigResource::Topic));
    let mut all = Vec::with_capacity(names.len());
    for (names, resources) in names.chunks(AT_ONCE).zip(resources.chunks(AT_ONCE)) {
        let call = calls::describe_configs(resources, &[]);
        let results = client.call(Target::Controller, call.request())?.results;
        for (name, resource) in names.iter().zip(resources) {
            let result = results
                .iter()
                .find(|it| it.resource_name.as_str() == name.as_str());
            all.push(entries_of(result, resource, &[], &BTreeMap::new())?);
        }
    }
    Ok(all)
}

/// The configuration of a broker, also through a forwarding listener.
///
/// # Errors
/// Those of [`entries`].
pub fn of_broker(client: &mut Client, node: NodeId) -> ClientResult<Vec<ConfigEntry>> {
    let resource = ConfigResource::Broker(node);
    let request = question_about(&resource, &[], &Question::Counts);
    entries_in(&ask_broker(client, node, request)?, &resource, &[])
}

/// A forwarding listener shows no other broker, and hands the request on.
fn ask_broker(
    client: &mut Client,
    node: NodeId,
    request: DescribeConfigsRequest,
) -> ClientResult<DescribeConfigsResponse> {
    let target = match client.nodes()?.contains(&node) {
        true => Target::Broker(node),
        false => Target::Any,
    };
    let id = node.0.to_be_bytes().to_vec();
    client.call(
        target,
        &request.with_unknown_tagged_field(NODE_TAG, id.into()),
    )
}

fn entries_in(
    answer: &DescribeConfigsResponse,
    resource: &ConfigResource,
    keys: &[String],
) -> ClientResult<Vec<ConfigEntry>> {
    let counts = match answer_in(answer) {
        Some(Answer::Counts(counts)) => counts,
        Some(_) | None => BTreeMap::new(),
    };
    entries_of(answer.results.first(), resource, keys, &counts)
}

fn entries_of(
    result: Option<&DescribeConfigsResult>,
    resource: &ConfigResource,
    keys: &[String],
    counts: &BTreeMap<String, String>,
) -> ClientResult<Vec<ConfigEntry>> {
    let what = &format!("read the configuration of {}", title(resource));
    let left_out = || ClientError::refused(what, ErrorCode::UnknownServerError.code(), None);
    let result = result.ok_or_else(left_out)?;
    check(result.error_code, result.error_message.as_deref(), what)?;
    let mut entries: Vec<_> = result
        .configs
        .iter()
        .map(|config| entry_of(config, counts))
        .collect();
    entries.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    if let Some(missing) = keys
        .iter()
        .find(|key| !entries.iter().any(|it| it.key == **key))
    {
        let error = ClientError::cannot(what, format!("there is no key {missing}"));
        return Err(error.advising(". See the keys with: config get"));
    }
    Ok(entries)
}

/// The kinds and names of the resources that have settings, and that no other list need show: groups and subscriptions.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] without DescribeConfigs on the cluster.
pub fn resources(client: &mut Client) -> ClientResult<Vec<(&'static str, String)>> {
    let groups = groups_with_settings(client)?.into_iter();
    let mut all = Vec::from_iter(groups.map(|it| ("group", it)));
    let subscriptions = super::clients::subscriptions(client)?.into_iter();
    all.extend(subscriptions.map(|it| ("client-metrics", it)));
    all.sort_unstable();
    Ok(all)
}

/// The ids of those groups. Apache Kafka names all.
///
/// # Errors
/// As [`resources`].
pub fn groups_with_settings(client: &mut Client) -> ClientResult<Vec<String>> {
    let groups = client.ask_any(&calls::list_config_resources(ConfigResource::Group))?;
    Ok(Vec::from_iter(groups.or_refused("list the settings")?))
}

/// A request for these keys of a resource, or for all, with a question that only Chronik answers.
fn question_about(
    resource: &ConfigResource,
    keys: &[String],
    question: &Question,
) -> DescribeConfigsRequest {
    let call = calls::describe_configs(std::slice::from_ref(resource), keys);
    asking(question).with_resources(call.request().resources.clone())
}

/// The caller's principal and then its groups, and whether it is a super user. `None` from Apache Kafka and earlier versions, and after an error.
pub fn own_principal(client: &mut Client) -> Option<(Vec<String>, bool)> {
    let response = client.call(Target::Any, &asking(&Question::Principal));
    let Answer::Principal {
        name,
        is_super_user,
        groups,
    } = answer_in(&response.ok()?)?
    else {
        return None;
    };
    Some(([vec![name], groups].concat(), is_super_user))
}

/// Those for which the brokers would refuse an ACL, each with the reason. Apache Kafka and earlier versions name none.
///
/// # Errors
/// Those of [`Client::call`].
pub fn refused_principals(
    client: &mut Client,
    principals: Vec<String>,
) -> ClientResult<BTreeMap<String, String>> {
    let response = client.call(Target::Any, &asking(&Question::Principals(principals)))?;
    let Some(Answer::Principals(refused)) = answer_in(&response) else {
        return Ok(BTreeMap::new());
    };
    Ok(refused)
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
        self.send(client, false)?;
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
        self.send(client, true)?;
        let forecast = Forecast::of_each(client, &[self])?.pop();
        Ok(forecast.expect("each change has a forecast"))
    }

    /// What the change would destroy, for the [guard](crate::guard). Most changes need no request for that.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn losses(&self, client: &mut Client) -> ClientResult<Losses> {
        match guard::is_guarded(self) {
            true => self.dry_run(client).map(Forecast::into_losses),
            false => Ok(Losses::default()),
        }
    }

    /// The losses of those changes that can have any. See [`Forecast::of_each`].
    pub fn losses_of_each(client: &mut Client, all: &[Self]) -> ClientResult<Vec<Losses>> {
        let guarded = Vec::from_iter(all.iter().filter(|it| guard::is_guarded(it)));
        let forecasts = Forecast::of_each(client, &guarded)?.into_iter();
        Ok(forecasts.map(Forecast::into_losses).collect())
    }

    /// Sends to the controller, or the broker concerned, and again while the controller is moving.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn send(&self, client: &mut Client, validate_only: bool) -> ClientResult<()> {
        let results = Self::send_each(client, std::slice::from_ref(self), validate_only)?;
        results.into_iter().collect()
    }

    /// The same for changes of different topics, or of different groups. A revert travels alone.
    pub fn send_each(client: &mut Client, all: &[Self], validate_only: bool) -> Results {
        let is_alone =
            |it: &Self| it.reverts.is_some() || target(&it.resource) != Target::Controller;
        assert!(
            all.len() == 1 || !all.iter().any(is_alone),
            "they share no request"
        );
        let what = |it: &Self| format!("change the configuration of {}", title(&it.resource));
        send_all(client, all, what, has_moved, |client, some| {
            let changes = some
                .iter()
                .map(|it| (it.resource.clone(), it.values.clone()));
            let mut call = calls::alter_configs(&Vec::from_iter(changes), validate_only);
            let condition =
                (some[0].reverts).map(|it| (CONFIG_TAG, it.to_be_bytes().to_vec().into()));
            call.request_mut().unknown_tagged_fields.extend(condition);
            let told = client.call(target(&some[0].resource), &call)?;
            let names = call.request().resources.iter();
            Ok(in_order(names.map(|it| it.resource_name.as_str()), told))
        })
    }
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
        ConfigResource::Broker(node) | ConfigResource::BrokerLogger(node) => Target::Broker(*node),
        ConfigResource::Topic(_)
        | ConfigResource::Group(_)
        | ConfigResource::Subscription(_)
        | ConfigResource::Team(_)
        | ConfigResource::BrokerDefault => Target::Controller,
    }
}

fn title(resource: &ConfigResource) -> String {
    match resource {
        ConfigResource::Topic(name) => format!("topic {name}"),
        ConfigResource::Broker(node) => format!("broker {}", node.0),
        ConfigResource::BrokerLogger(node) => format!("the loggers of broker {}", node.0),
        ConfigResource::Group(group) => format!("group {group}"),
        ConfigResource::Subscription(name) => format!("subscription {name}"),
        ConfigResource::Team(name) => format!("team {name}"),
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
        SOURCE_LOGGER => "logger",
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
const SOURCE_LOGGER: i8 = 6;
const SOURCE_SUBSCRIPTION: i8 = 7;
const SOURCE_GROUP: i8 = 8;
