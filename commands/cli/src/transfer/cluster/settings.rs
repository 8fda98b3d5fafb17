//! Settings of topics and of groups, and those for all brokers.

use std::collections::BTreeMap;

use chronik_admin::{AT_ONCE, own_topics, teams};
use chronik_client::calls::{self, ConfigResource, ConfigValues};
use chronik_client::{Answer, ClientError, ClientResult, OrRefused, Target};
use chronik_model::TopicName;
use chronik_model::config::Teams;

use super::Cluster;
use crate::transfer::state::Settings;

pub(super) const REPLICAS_KEY: &str = "default.replication.factor";

/// Whose settings.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    /// A topic.
    Topic(&'a TopicName),
    /// A group of any type.
    Group(&'a str),
    /// A team.
    Team(&'a str),
    /// The defaults of all brokers.
    AllBrokers,
}

impl Owner<'_> {
    fn resource(self) -> ConfigResource {
        match self {
            Self::Topic(name) => ConfigResource::Topic(name.clone()),
            Self::Group(name) => ConfigResource::Group(name.to_owned()),
            Self::Team(name) => ConfigResource::Team(name.to_owned()),
            Self::AllBrokers => ConfigResource::BrokerDefault,
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Topic(name) => name.as_str(),
            Self::Group(name) | Self::Team(name) => name,
            Self::AllBrokers => "",
        }
    }

    fn title(self) -> String {
        match self {
            Self::Topic(name) => format!("topic {name}"),
            Self::Group(name) => format!("group {name}"),
            Self::Team(name) => format!("team {name}"),
            Self::AllBrokers => "the cluster".to_owned(),
        }
    }
}

impl Cluster {
    /// The values that are set on the owner, and those that it has from elsewhere. Brokers tell no secrets.
    pub fn settings(&mut self, owner: Owner<'_>) -> ClientResult<(Settings, Settings)> {
        let what = &format!("read the settings of {}", owner.title());
        let call = calls::describe_configs(&[owner.resource()], &[]);
        self.with_retries(None, |it| {
            let answer = it.client.call(Target::Any, &call)?.into_values().next();
            let left_out = || ClientError::cannot(what, "the broker leaves them out");
            let values = answer.ok_or_else(left_out)?.or_refused(what)?;
            Ok((values.own, values.inherited))
        })
    }

    /// [`Self::settings`] of many topics, or of many groups, in few requests. One that is refused is asked for again alone.
    pub fn settings_of_each<'a>(
        &'a mut self,
        owners: &'a [Owner<'_>],
    ) -> impl Iterator<Item = ClientResult<(Settings, Settings)>> {
        let mut told = BTreeMap::new();
        owners.iter().enumerate().map(move |(at, owner)| {
            if at % AT_ONCE == 0 {
                let some = owners.iter().skip(at).take(AT_ONCE).map(|it| it.resource());
                let call = calls::describe_configs(&Vec::from_iter(some), &[]);
                told = self.client.call(Target::Any, &call).unwrap_or_default();
            }
            match told.remove(owner.name()) {
                Some(Ok(values)) => Ok((values.own, values.inherited)),
                Some(Err(_)) | None => self.settings(*owner),
            }
        })
    }

    /// Replicas of a new topic. A user who may not read that goes by what a new cluster of this size chooses.
    pub fn default_replicas(&mut self) -> ClientResult<i16> {
        self.with_retries(None, |it| {
            let brokers = it.client.brokers()?;
            let Some(node) = brokers.keys().next().copied() else {
                return Ok(default_replicas(&Settings::new(), 0));
            };
            let call = calls::describe_configs(&[ConfigResource::Broker(node)], &[]);
            let answer = it.client.call(Target::Broker(node), &call)?;
            Ok(default_replicas(&effective(answer), brokers.len()))
        })
    }

    /// The groups that have settings of their own, whether they exist or not. `None` if the cluster does not tell.
    pub fn groups_with_settings(&mut self) -> ClientResult<Option<Vec<String>>> {
        let call = calls::list_config_resources(ConfigResource::Group);
        match self.with_retries(None, |it| it.client.call(Target::Any, &call)) {
            Err(ClientError::Unsupported { .. }) => Ok(None),
            answer => Ok(answer?.ok()),
        }
    }

    /// All teams.
    pub fn teams(&mut self) -> ClientResult<Teams> {
        self.with_retries(None, |it| teams::all(&mut it.client))
    }

    /// The topic of the schema registry. It has the usual name if no broker tells another.
    pub fn registry_topic(&mut self) -> String {
        own_topics::registry_topic(&mut self.client)
    }

    /// Sets all of the values, or none.
    pub fn set(&mut self, owner: Owner<'_>, settings: &Settings) -> ClientResult<()> {
        let what = &format!("change the settings of {}", owner.title());
        let edits = (settings.iter()).map(|(key, value)| (key.clone(), Some(value.clone())));
        let call = calls::alter_configs(&[(owner.resource(), edits.collect())], false);
        self.with_retries(None, |it| {
            let answer = it.client.call(Target::Any, &call)?.into_values().next();
            let left_out = || ClientError::cannot(what, "the broker does not say");
            answer.ok_or_else(left_out)?.or_refused(what)
        })
    }
}

/// The values of the one resource in an answer. There are none if it is refused.
pub(super) fn effective(answer: BTreeMap<String, Answer<ConfigValues>>) -> Settings {
    let values = answer.into_values().next().and_then(Result::ok);
    let ConfigValues { own, mut inherited } = values.unwrap_or_default();
    inherited.extend(own);
    inherited
}

/// See [`Cluster::default_replicas`].
pub(super) fn default_replicas(of_broker: &Settings, brokers: usize) -> i16 {
    let told = of_broker.get(REPLICAS_KEY).and_then(|it| it.parse().ok());
    told.unwrap_or(if brokers >= 3 { 3 } else { 1 })
}
