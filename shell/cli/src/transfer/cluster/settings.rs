//! Settings of topics and of groups, and those for all brokers.

use chronik_client::admin::own_topics;
use chronik_client::{ClientError, ClientResult, Target, check};
use chronik_model::TopicName;
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest, StrBytes,
};

use super::Cluster;
use crate::transfer::state::Settings;

/// Whose settings.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    /// A topic.
    Topic(&'a TopicName),
    /// A group of any type.
    Group(&'a str),
    /// The defaults of all brokers.
    AllBrokers,
}

impl Owner<'_> {
    /// Kafka's type and name of the resource, and its number for values that are set on it.
    fn on_wire(self) -> (i8, StrBytes, i8) {
        match self {
            Self::Topic(name) => (2, StrBytes::from_string(name.to_string()), 1),
            Self::Group(name) => (32, StrBytes::from_string(name.to_owned()), 8),
            Self::AllBrokers => (4, StrBytes::default(), 3),
        }
    }

    fn title(self) -> String {
        match self {
            Self::Topic(name) => format!("topic {name}"),
            Self::Group(name) => format!("group {name}"),
            Self::AllBrokers => "the cluster".to_owned(),
        }
    }
}

impl Cluster {
    /// The values that are set on the owner, and those that it has from elsewhere. Brokers tell no secrets.
    pub fn settings(&mut self, owner: Owner<'_>) -> ClientResult<(Settings, Settings)> {
        let what = &format!("read the settings of {}", owner.title());
        let (kind, name, own_source) = owner.on_wire();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        self.patiently(None, |it| {
            let result = it.client.call(Target::Any, &request)?.results.pop();
            let result =
                result.ok_or_else(|| ClientError::cannot(what, "the broker leaves them out"))?;
            check(result.error_code, result.error_message.as_deref(), what)?;
            let (mut own, mut others) = (Settings::new(), Settings::new());
            for config in result.configs {
                let to = if config.config_source == own_source {
                    &mut own
                } else {
                    &mut others
                };
                to.extend(
                    config
                        .value
                        .map(|value| (config.name.to_string(), value.to_string())),
                );
            }
            Ok((own, others))
        })
    }

    /// The groups that have settings of their own, whether they exist or not. `None` if the cluster does not tell.
    pub fn groups_with_settings(&mut self) -> ClientResult<Option<Vec<String>>> {
        let types = vec![Owner::Group("").on_wire().0];
        let request = ListConfigResourcesRequest::default().with_resource_types(types);
        let answer = match self.patiently(None, |it| it.client.call(Target::Any, &request)) {
            Err(ClientError::Unsupported { .. }) => return Ok(None),
            answer => answer?,
        };
        let names = answer.config_resources.iter();
        let names = names.map(|it| it.resource_name.to_string());
        Ok((answer.error_code == 0).then(|| names.collect()))
    }

    /// The topic of the schema registry. It has the usual name if no broker tells another.
    pub fn registry_topic(&mut self) -> String {
        own_topics::registry_topic(&mut self.client)
    }

    /// Sets all of the values, or none.
    pub fn set(&mut self, owner: Owner<'_>, settings: &Settings) -> ClientResult<()> {
        let what = &format!("change the settings of {}", owner.title());
        let (kind, name, _) = owner.on_wire();
        let configs = settings.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_string(key.clone()))
                .with_value(Some(StrBytes::from_string(value.clone())))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.patiently(None, |it| {
            let result = it.client.call(Target::Any, &request)?.responses.pop();
            let result =
                result.ok_or_else(|| ClientError::cannot(what, "the broker does not say"))?;
            check(result.error_code, result.error_message.as_deref(), what)
        })
    }
}
