//! AlterConfigs and IncrementalAlterConfigs (KIP-339) of topics, brokers, groups, client metrics and teams.

use std::sync::Arc;

use chronik_model::config::{Subscription, Team, Teams, UNSET_DEFAULTS};
use chronik_model::schema_ids::FLOOR_KEY;
use chronik_model::table::TableState;
use chronik_model::{ErrorCode, Principal};

use crate::config_history::{ChangedKey, KEYS_PER_CHANGE, topic_id_of};
use crate::controller::{Context, Outcome};
use crate::image::{ConfigMap, MIN_INSYNC_REPLICAS};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord};
use crate::replication_defaults::ReplicationDefaults;
use crate::request::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ConfigScope,
    ControllerReply, RequestError, ResourceChanges,
};
use crate::topics_create::{once_each, repeated};

/// Changes what can be changed; each resource succeeds or fails on its own.
pub(crate) fn alter_configs(context: &Context<'_>, request: &AlterConfigs) -> Outcome {
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(request.resources.len());
    let mut last_change = context.image.config_history().last_change();
    let mut teams = Arc::clone(context.image.teams());
    for (changes, is_repeated) in once_each(&request.resources, |changes| &changes.resource) {
        let altered = if is_repeated {
            let message = "the resource is named more than once";
            Err(RequestError::new(ErrorCode::InvalidRequest, message))
        } else {
            alter(context, request, changes, &mut last_change, &mut teams)
        };
        let result = altered.map(|altered| records.extend(altered));
        results.push((changes.resource.clone(), result));
    }
    let records = if request.validate_only {
        Vec::new()
    } else {
        records
    };
    Outcome {
        records,
        reply: ControllerReply::AlterConfigs(results),
    }
}

/// The records for one resource, and those of the history behind them. `last_change` counts the changes, and
/// `teams` are as the request has left them so far.
fn alter(
    context: &Context<'_>,
    AlterConfigs {
        incremental,
        origin,
        ..
    }: &AlterConfigs,
    request: &ResourceChanges,
    last_change: &mut u64,
    teams: &mut Arc<Teams>,
) -> Result<Vec<MetadataRecord>, RequestError> {
    let (target, current) = find(context, request)?;
    let current = &current;
    if let Some(change) = origin.reverts {
        check_unchanged(context, change, &request.resource, &target, current).map_err(|why| {
            let message = format!("{why}; --force sets the old values all the same");
            RequestError::new(ErrorCode::InvalidRequest, message)
        })?;
    }
    if let Some(key) = repeated(request.changes.iter().map(|change| &change.key)).first() {
        let message = format!("{key} is changed more than once");
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let mut altered = current.clone();
    // A tool that replaces all settings does not know of the floor, without which ids of lost schemas are given out again.
    altered.retain(|key, _| *incremental || key == FLOOR_KEY || key == UNSET_DEFAULTS);
    for change in &request.changes {
        apply(context, &target, change, current, &mut altered)?;
    }
    if target == ConfigTarget::Broker(None) {
        let defaults = ReplicationDefaults::of(context.settings, context.image);
        let named = Vec::from_iter(request.changes.iter().map(|it| it.key.as_str()));
        defaults.alter(current, &named, &mut altered);
    }
    let of_tiering = check_as_a_whole(context, origin, &target, &altered, teams)?;
    let sets = difference(&target, current, &altered);
    let anonymous = || Principal::ANONYMOUS.to_string();
    let mut history = Vec::with_capacity(sets.len());
    let chosen = Vec::from_iter(sets.iter().filter(|it| is_chosen(&it.key)));
    for keys in chosen.chunks(KEYS_PER_CHANGE) {
        *last_change = last_change.saturating_add(1);
        history.extend(keys.iter().map(|set| {
            let changed = ChangedKey {
                change: *last_change,
                at_ms: context.now.wall_ms,
                user: origin.user.clone().unwrap_or_else(anonymous),
                resource: request.resource.clone(),
                topic_id: topic_id_of(&target),
                key: set.key.clone(),
                values: Some((current.get(&set.key).cloned(), set.value.clone())),
            };
            MetadataRecord::ConfigChanged(changed.discreet())
        }));
    }
    Ok(sets
        .into_iter()
        .map(MetadataRecord::ConfigSet)
        .chain(of_tiering)
        .chain(history)
        .collect())
}

/// Whether the overrides go together. Returns the records that tiered storage needs for them.
fn check_as_a_whole(
    context: &Context<'_>,
    origin: &ChangeOrigin,
    target: &ConfigTarget,
    altered: &ConfigMap,
    teams: &mut Arc<Teams>,
) -> Result<Vec<MetadataRecord>, RequestError> {
    let invalid = |message| RequestError::new(ErrorCode::InvalidConfig, message);
    let validator = &context.validator;
    match target {
        ConfigTarget::Topic(topic_id) => {
            validator.topic_as_a_whole(altered).map_err(invalid)?;
            let topic = context.image.topic(*topic_id).expect("it was found");
            crate::teams::check_change(context, origin, topic, altered)?;
            return crate::tiers::switch::alter(context.image, topic, altered);
        }
        ConfigTarget::Broker(node_id) => {
            if node_id.is_some() {
                check_min_isr_is_shared(context, altered).map_err(invalid)?;
            }
            validator.broker_as_a_whole(context.image, *node_id, altered)?;
        }
        ConfigTarget::Group(_) => validator.group(altered).map_err(invalid)?,
        ConfigTarget::Subscription(_) => {
            Subscription::parse(altered).map_err(|(code, why)| RequestError::new(code, why))?;
        }
        ConfigTarget::Team(name) => {
            let (name, settings) = (name.clone(), altered.clone());
            let put = Arc::make_mut(teams).put(Team { name, settings });
            put.map_err(invalid)?;
        }
    }
    Ok(Vec::new())
}

/// Whether a key has the choice of an operator, which belongs in the history.
fn is_chosen(key: &str) -> bool {
    key != UNSET_DEFAULTS && !TableState::KEYS.contains(&key)
}

/// Whether the keys of a change of the history still are as it left them.
fn check_unchanged(
    context: &Context<'_>,
    change: u64,
    resource: &ConfigResource,
    target: &ConfigTarget,
    current: &ConfigMap,
) -> Result<(), String> {
    let history = context.image.config_history();
    let of_resource = || history.keys().filter(|it| it.resource == *resource);
    let mut reverted = of_resource().filter(|it| it.change == change).peekable();
    if reverted.peek().is_none() {
        return Err(format!(
            "the history has no change {change} of this resource"
        ));
    }
    for ChangedKey {
        key,
        values,
        topic_id,
        ..
    } in reverted
    {
        if *topic_id != topic_id_of(target) {
            return Err(format!(
                "change {change} was made to an earlier topic of this name"
            ));
        }
        if let Some(later) = of_resource().rfind(|it| it.change > change && it.key == *key) {
            return Err(format!(
                "{key} has changed since, by change {}",
                later.change
            ));
        }
        // A controller of an earlier version writes no history.
        if values
            .as_ref()
            .is_some_and(|(_, new)| new.as_ref() != current.get(key))
        {
            return Err(format!("{key} has changed since"));
        }
    }
    Ok(())
}

/// In a cluster `min.insync.replicas` is one value for all brokers.
fn check_min_isr_is_shared(context: &Context<'_>, of_broker: &ConfigMap) -> Result<(), String> {
    if context.settings.failover.is_some() && of_broker.contains_key(MIN_INSYNC_REPLICAS) {
        return Err(format!(
            "{MIN_INSYNC_REPLICAS} can not be set for one broker: set it for all brokers, or for a topic"
        ));
    }
    Ok(())
}

/// Whose overrides, and what they are.
fn find(
    context: &Context<'_>,
    request: &ResourceChanges,
) -> Result<(ConfigTarget, ConfigMap), RequestError> {
    match &request.resource {
        ConfigResource::Topic(name) => {
            let topic = context.image.topic_by_name(name).ok_or_else(|| {
                let message = format!("topic {name} does not exist");
                RequestError::new(ErrorCode::UnknownTopicOrPartition, message)
            })?;
            let is_named = |key: &str| request.changes.iter().any(|it| it.key == key);
            Ok((ConfigTarget::Topic(topic.id), topic.configs_for(is_named)))
        }
        ConfigResource::Broker(node_id) => {
            if let Some(unknown) = node_id.filter(|node| context.image.broker(*node).is_none()) {
                let message = format!("broker {} is not registered", unknown.0);
                return Err(RequestError::new(ErrorCode::BrokerIdNotRegistered, message));
            }
            let configs = context.image.broker_configs(*node_id).unwrap_or(NO_CONFIGS);
            Ok((ConfigTarget::Broker(*node_id), configs.clone()))
        }
        ConfigResource::Group(group_id) => {
            let configs = context.image.group_configs(group_id).unwrap_or(NO_CONFIGS);
            Ok((ConfigTarget::Group(group_id.clone()), configs.clone()))
        }
        ConfigResource::Subscription(name) => {
            let configs = context.image.subscription(name).unwrap_or(NO_CONFIGS);
            Ok((ConfigTarget::Subscription(name.clone()), configs.clone()))
        }
        ConfigResource::Team(name) => {
            crate::teams::check_level(context.image)?;
            let team = context.image.teams().get(name);
            let configs = team.map_or(NO_CONFIGS, |it| &it.settings);
            Ok((ConfigTarget::Team(name.clone()), configs.clone()))
        }
        ConfigResource::Quota(_) => {
            let message = "quotas have a request of their own";
            Err(RequestError::new(ErrorCode::InvalidRequest, message))
        }
    }
}

fn apply(
    context: &Context<'_>,
    target: &ConfigTarget,
    change: &ConfigChange,
    current: &ConfigMap,
    altered: &mut ConfigMap,
) -> Result<(), RequestError> {
    let (key, scope) = (&change.key, scope_of(target));
    let operand = || {
        change.value.as_deref().ok_or_else(|| {
            RequestError::new(ErrorCode::InvalidRequest, format!("{key} has no value"))
        })
    };
    let list = || {
        let current = current.get(key).cloned();
        elements(
            &current
                .or_else(|| context.validator.default_value(scope, key))
                .unwrap_or_default(),
        )
    };
    let value = match change.op {
        ConfigOp::Delete => {
            altered.remove(key);
            return Ok(());
        }
        ConfigOp::Set => operand()?.to_owned(),
        ConfigOp::Append | ConfigOp::Subtract if !context.validator.is_list(scope, key) => {
            let message = format!("{key} is not a list, whose elements could be changed");
            return Err(RequestError::new(ErrorCode::InvalidConfig, message));
        }
        ConfigOp::Append => append(list(), elements(operand()?)),
        ConfigOp::Subtract => subtract(list(), &elements(operand()?)),
    };
    if current.get(key) != Some(&value) {
        context.image.allows_key(key)?;
    }
    // Kafka has another code for brokers, which its clients have come to expect.
    let (valid, code) = match target {
        ConfigTarget::Topic(_) => (
            context.validator.topic(key, &value),
            ErrorCode::InvalidConfig,
        ),
        ConfigTarget::Broker(node) => (
            context.validator.broker(*node, key, &value),
            ErrorCode::InvalidRequest,
        ),
        // Checked with the others.
        ConfigTarget::Group(_) | ConfigTarget::Subscription(_) | ConfigTarget::Team(_) => {
            (Ok(()), ErrorCode::InvalidConfig)
        }
    };
    valid.map_err(|message| RequestError::new(code, message))?;
    altered.insert(key.clone(), value);
    Ok(())
}

fn elements(list: &str) -> Vec<String> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .map(str::to_owned)
        .collect()
}

fn append(mut list: Vec<String>, added: Vec<String>) -> String {
    for item in added {
        if !list.contains(&item) {
            list.push(item);
        }
    }
    list.join(",")
}

fn subtract(mut list: Vec<String>, removed: &[String]) -> String {
    list.retain(|item| !removed.contains(item));
    list.join(",")
}

/// The records that turn `current` into `altered`.
pub(crate) fn difference(
    target: &ConfigTarget,
    current: &ConfigMap,
    altered: &ConfigMap,
) -> Vec<ConfigSet> {
    let removed = current
        .keys()
        .filter(|key| !altered.contains_key(*key))
        .map(|key| (key, None));
    let set = altered
        .iter()
        .filter(|(key, value)| current.get(*key) != Some(*value))
        .map(|(key, value)| (key, Some(value.clone())));
    removed
        .chain(set)
        .map(|(key, value)| ConfigSet {
            target: target.clone(),
            key: key.clone(),
            value,
        })
        .collect()
}

const fn scope_of(target: &ConfigTarget) -> ConfigScope {
    match target {
        ConfigTarget::Topic(_) => ConfigScope::Topic,
        ConfigTarget::Broker(_) => ConfigScope::Broker,
        ConfigTarget::Group(_) => ConfigScope::Group,
        ConfigTarget::Subscription(_) => ConfigScope::Subscription,
        ConfigTarget::Team(_) => ConfigScope::Team,
    }
}

pub(crate) static NO_CONFIGS: &ConfigMap = &ConfigMap::new();
