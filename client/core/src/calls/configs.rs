//! Settings (KIP-133, KIP-339).

use std::collections::BTreeMap;

use chronik_model::config::Teams;
use chronik_model::{IntoBTree, NodeId, TopicName};
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use super::text;
use crate::error::check;
use crate::{Answer, TypedCall};

/// Something that has configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigResource {
    /// A topic.
    Topic(TopicName),
    /// One broker.
    Broker(NodeId),
    /// The log levels of one broker, until it restarts (KIP-412).
    BrokerLogger(NodeId),
    /// A group of the consumer protocol (KIP-848).
    Group(String),
    /// A subscription to client metrics (KIP-714).
    Subscription(String),
    /// A team. Only Chronik has them.
    Team(String),
    /// What brokers without a value of their own use (KIP-226).
    BrokerDefault,
}

/// The values of one resource, by key. Brokers tell no secrets.
#[derive(Debug, Clone, Default)]
pub struct ConfigValues {
    /// Those that are set on it.
    pub own: BTreeMap<String, String>,
    /// Those that it has from elsewhere.
    pub inherited: BTreeMap<String, String>,
}

/// Keys with their new values; `None` returns a key to its default.
pub type ConfigEdits = Vec<(String, Option<String>)>;

impl ConfigResource {
    /// Kafka's number of its type, its name, and Kafka's number for the source of a value that is set on it.
    fn on_wire(&self) -> (i8, String, i8) {
        match self {
            Self::Topic(name) => (2, name.to_string(), 1),
            Self::Broker(node) => (4, node.0.to_string(), 2),
            Self::BrokerDefault => (4, String::new(), 3),
            Self::BrokerLogger(node) => (8, node.0.to_string(), 6),
            Self::Subscription(name) => (16, name.clone(), 7),
            Self::Group(name) => (32, name.clone(), 8),
            Self::Team(name) => (Teams::RESOURCE_TYPE, name.clone(), 3),
        }
    }
}

/// These keys, or without any all, of resources of one kind. It answers for each by name.
pub fn describe_configs(
    resources: &[ConfigResource],
    keys: &[String],
) -> TypedCall<DescribeConfigsRequest, BTreeMap<String, Answer<ConfigValues>>> {
    let keys = (!keys.is_empty()).then(|| keys.iter().map(|it| text(it)).collect());
    let own_source = resources.first().map(|it| it.on_wire().2);
    let resources = resources.iter().map(|resource| {
        let (kind, name, source) = resource.on_wire();
        assert_eq!(Some(source), own_source, "resources of several kinds");
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
            .with_configuration_keys(keys.clone())
    });
    let request = DescribeConfigsRequest::default().with_resources(resources.collect());
    TypedCall::new(request, move |response| {
        let answers = response.results.into_iter().map(|result| {
            let mut values = ConfigValues::default();
            for config in result.configs {
                let entry = (config.value).map(|it| (config.name.to_string(), it.to_string()));
                match Some(config.config_source) == own_source {
                    true => values.own.extend(entry),
                    false => values.inherited.extend(entry),
                }
            }
            let checked = check(result.error_code, result.error_message.as_deref());
            (result.resource_name.to_string(), checked.map(|()| values))
        });
        answers.into_btree()
    })
}

/// Makes all edits of a resource or none, and answers for each resource by name. With `validate_only` it changes nothing.
pub fn alter_configs(
    changes: &[(ConfigResource, ConfigEdits)],
    validate_only: bool,
) -> TypedCall<IncrementalAlterConfigsRequest, BTreeMap<String, Answer>> {
    let resources = changes.iter().map(|(resource, edits)| {
        let configs = edits.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(text(key))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.as_deref().map(text))
        });
        let (kind, name, _) = resource.on_wire();
        AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
            .with_configs(configs.collect())
    });
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(resources.collect())
        .with_validate_only(validate_only);
    TypedCall::new(request, |response| {
        let answers = response.responses.iter().map(|it| {
            let answer = check(it.error_code, it.error_message.as_deref());
            (it.resource_name.to_string(), answer)
        });
        answers.into_btree()
    })
}

/// The names of the groups, subscriptions or teams that have settings of their own. `kind` is that variant.
pub fn list_config_resources(
    kind: fn(String) -> ConfigResource,
) -> TypedCall<ListConfigResourcesRequest, Answer<Vec<String>>> {
    let types = vec![kind(String::new()).on_wire().0];
    let request = ListConfigResourcesRequest::default().with_resource_types(types);
    TypedCall::new(request, |response| {
        check(response.error_code, None)?;
        let resources = response.config_resources.iter();
        Ok(resources.map(|it| it.resource_name.to_string()).collect())
    })
}

/// Kafka's operations.
const SET: i8 = 0;
const DELETE: i8 = 1;
