//! The level of `chronik.version` in the metadata, and when it rises (rules V3 and V7).

use chronik_model::config::{UpdateScope, check_dynamic_update};
use chronik_model::{ErrorCode, Form, Level, NodeId};

use crate::controller::{Context, Outcome};
use crate::features::TransactionVersion;
use crate::image::{ConfigMap, MetadataImage};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord};
use crate::request::{ConfigResource, ControllerReply, RequestError};

/// Asks for a level. One that the cluster has reached is granted, and changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaiseLevel {
    /// The level.
    pub level: Level,
    /// Is set too, unless the level is refused.
    pub transaction_version: Option<TransactionVersion>,
    /// Answer only.
    pub validate_only: bool,
}

/// A stored setting that has no effect at the cluster's level, and has one at a later level. An earlier version took its key
/// for that of a plug-in, and did not check the value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DormantSetting<'a> {
    /// Whose it is.
    pub resource: ConfigResource,
    /// Its key.
    pub key: &'a str,
    /// Its value.
    pub value: &'a str,
}

impl std::fmt::Display for DormantSetting<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of ", self.key)?;
        match &self.resource {
            ConfigResource::Topic(name) => write!(f, "topic {name}"),
            ConfigResource::Broker(Some(node_id)) => write!(f, "broker {}", node_id.0),
            ConfigResource::Broker(None) => f.write_str("all brokers"),
            ConfigResource::Group(group_id) => write!(f, "group {group_id}"),
            ConfigResource::Subscription(name) => write!(f, "subscription {name}"),
            ConfigResource::Team(name) => write!(f, "team {name}"),
            ConfigResource::Quota(entity) => f.write_str(entity),
        }
    }
}

impl MetadataImage {
    /// The level of `chronik.version`.
    #[must_use]
    pub const fn level(&self) -> Level {
        self.level
    }

    /// The settings that begin to act with a raise to `level`.
    #[must_use]
    pub fn dormant_settings(&self, level: Level) -> Vec<DormantSetting<'_>> {
        if level <= self.level {
            return Vec::new();
        }
        let brokers = self.broker_configs.iter();
        let brokers = brokers.map(|(node_id, configs)| (ConfigResource::Broker(*node_id), configs));
        let groups = self.group_configs.iter();
        let groups = groups.map(|(id, configs)| (ConfigResource::Group(id.clone()), configs));
        let topics = self
            .topics()
            .map(|it| (ConfigResource::Topic(it.name.to_string()), &it.configs));
        let mut found = Vec::new();
        for (resource, configs) in brokers.chain(groups).chain(topics) {
            let wakes = |key: &str| {
                let needed = Form::Key(key).level();
                !self.level.covers(needed) && needed <= level
            };
            let waking = configs.iter().filter(|(key, _)| wakes(key));
            found.extend(waking.map(|(key, value)| DormantSetting {
                resource: resource.clone(),
                key,
                value,
            }));
        }
        found
    }

    /// Refuses a key of a later level than the cluster's.
    pub(crate) fn allows_key(&self, key: &str) -> Result<(), RequestError> {
        let allowed = self.level.allows(key, Form::Key(key).level());
        allowed.map_err(|message| RequestError::new(ErrorCode::InvalidConfig, message))
    }
}

/// Why these members stand in the way of `level`, if any does. Each comes with the highest level that it knows, or with
/// `None` if it is not connected.
pub(crate) fn refusal(
    level: Level,
    members: impl Iterator<Item = (NodeId, Option<Level>)>,
) -> Option<RequestError> {
    let behind = members.filter(|(_, known)| *known < Some(level));
    let reasons = behind.map(|(NodeId(id), known)| match known {
        Some(known) => format!("node {id} runs a release that knows only feature version {known}"),
        None => format!("node {id} is not connected"),
    });
    let reasons = reasons.collect::<Vec<_>>().join(", ");
    (!reasons.is_empty()).then(|| {
        refused(level, &format!("{reasons}. Run the new version on every node, or take nodes out with `cluster remove`"))
    })
}

/// The records that bring metadata of an earlier release to [`Level::OLDEST`], each with a warning. The raise is the last.
///
/// Nobody can correct a setting before the cluster serves, so an invalid one is deleted. Only settings of brokers can be
/// invalid: no release has taken an unknown key for a topic or a group.
pub(crate) fn raise_to_oldest(image: &MetadataImage) -> Vec<(MetadataRecord, String)> {
    let (level, oldest, mut records) = (image.level, Level::OLDEST, Vec::new());
    for (node_id, configs) in &image.broker_configs {
        let scope = node_id.map_or(UpdateScope::ClusterDefault, |_| UpdateScope::Broker);
        for (key, value) in configs.iter() {
            let Err(why) = check_dynamic_update(key, value, scope) else {
                continue;
            };
            let (resource, target) = (
                ConfigResource::Broker(*node_id),
                ConfigTarget::Broker(*node_id),
            );
            let setting = DormantSetting {
                resource,
                key,
                value,
            };
            let (key, value) = (key.clone(), None);
            let warning = format!("the stored setting {setting} is deleted: {why}");
            records.push((
                MetadataRecord::ConfigSet(ConfigSet { target, key, value }),
                warning,
            ));
        }
    }
    let warning = format!(
        "chronik.version is raised from {level} to {oldest}: older versions refuse the data directories from now on"
    );
    records.push((MetadataRecord::LevelRaised(oldest), warning));
    records
}

/// The members have no objection.
pub(crate) fn raise(context: &Context<'_>, request: RaiseLevel) -> Outcome {
    let dormant = context.image.dormant_settings(request.level);
    let result = dormant.iter().try_for_each(|setting| {
        check(context, setting).map_err(|why| {
            let reason = format!("the stored setting {setting} would be refused ({why}). Remove it with `config delete`");
            refused(request.level, &reason)
        })
    });
    let mut records = Vec::new();
    if result.is_ok() && !request.validate_only {
        let rises = request.level > context.image.level();
        records.extend(rises.then_some(MetadataRecord::LevelRaised(request.level)));
        records.extend(
            request
                .transaction_version
                .map(MetadataRecord::TransactionVersion),
        );
    }
    let reply = ControllerReply::Partitions(vec![result]);
    Outcome { records, reply }
}

fn check(context: &Context<'_>, setting: &DormantSetting<'_>) -> Result<(), String> {
    let DormantSetting {
        resource,
        key,
        value,
    } = setting;
    match resource {
        ConfigResource::Topic(_) => context.validator.topic(key, value),
        ConfigResource::Broker(node_id) => context.validator.broker(*node_id, key, value),
        ConfigResource::Group(_) => {
            let alone = ConfigMap::from([((*key).to_owned(), (*value).to_owned())]);
            context.validator.group(&alone)
        }
        // No release has taken an unknown key for one.
        ConfigResource::Subscription(_) | ConfigResource::Team(_) | ConfigResource::Quota(_) => {
            Ok(())
        }
    }
}

fn refused(level: Level, reason: &str) -> RequestError {
    let message = format!("{} can not be raised to {level}: {reason}.", Level::FEATURE);
    RequestError::new(ErrorCode::InvalidUpdateVersion, message)
}
