//! What a change of configuration would do to the partitions that this broker leads.
//!
//! The new settings are resolved as a view resolves them, and each log is asked by the function that retention uses. Whether
//! the change is allowed is the controller's business: a value that is not valid is passed over here.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{ConfigMap, ConfigResource, TopicImage, complete_replication_defaults};
use chronik_messages::{
    ClusterView, PartitionAnswer, PartitionOp, RetentionPreview, log_config, topic_settings,
};
use chronik_model::config::{
    BrokerConfig, DescribedConfig, Layers, ShareConfig, TopicConfig, describe_broker,
    describe_group, describe_subscription, describe_topic,
};
use chronik_model::rights::Operation::DescribeConfigs;
use chronik_model::{IntoBTree, NodeId, TopicPartition};
use chronik_security::authorizer::Resource;
use chronik_status::config::{Answer, DataEffect, DeletedRange, DryRun, KeyChange};

use crate::api::{Context, HandlerError, Outcome};

/// New overrides by key; `None` removes one.
type Values = BTreeMap<String, Option<String>>;

/// A change that is thought about.
struct Proposal<'a> {
    view: &'a ClusterView,
    resource: &'a ConfigResource,
    /// The overrides of the resource before it.
    current: &'a ConfigMap,
    /// Those after it.
    altered: ConfigMap,
}

/// What is known of a partition without its log.
#[derive(Debug, Clone, Copy)]
struct Known {
    partition: TopicPartition,
    changes_retention: bool,
    begins_compaction: bool,
    refuses: bool,
}

/// An answer, and what it has yet to ask the logs of this broker.
pub(super) struct Pending {
    answer: Option<Answer>,
    asked: Vec<(Known, (TopicPartition, PartitionOp))>,
}

impl Pending {
    pub(super) const fn ready(answer: Option<Answer>) -> Self {
        Self {
            answer,
            asked: Vec::new(),
        }
    }
}

/// Asks the logs for all dry runs at once, and then replies.
pub(super) fn await_logs(
    context: &Context<'_>,
    pending: Vec<Pending>,
    reply: impl FnOnce(Vec<Option<Answer>>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    let (mut answers, mut known, mut operations) = (Vec::new(), Vec::new(), Vec::new());
    for (place, Pending { answer, asked }) in pending.into_iter().enumerate() {
        answers.push(answer);
        for (partition, operation) in asked {
            known.push((place, partition));
            operations.push(operation);
        }
    }
    let finish = move |context: &Context<'_>, told: Vec<PartitionAnswer>| {
        for ((place, known), told) in known.into_iter().zip(told) {
            // A partition that has moved meanwhile is missing from the count of those that were examined.
            if let PartitionAnswer::Retention(preview) = told
                && let Some(Some(Answer::DryRun(dry_run))) = answers.get_mut(place)
            {
                dry_run.effect.add(&effect(known, &preview));
                add_details(context, known, &preview, dry_run);
            }
        }
        reply(answers)
    };
    match operations.is_empty() {
        true => finish(context, Vec::new()).map(Outcome::Reply),
        false => Ok(Outcome::Partitions(operations, Box::new(finish))),
    }
}

pub(super) fn start(context: &Context<'_>, resource: &ConfigResource, values: &Values) -> Pending {
    let Some(proposal) = Proposal::new(context.view, resource, values) else {
        return Pending::ready(None);
    };
    let broker = BrokerConfig::resolve(&proposal.layers());
    let mut dry_run = DryRun {
        broker: context.view.node_id.0,
        keys: proposal.keys(values),
        check_interval_ms: broker.log_retention_check_interval_ms,
        warning: proposal.warning(context),
        ..DryRun::default()
    };
    let image = &context.view.image;
    let topics: Vec<&Arc<TopicImage>> = match resource {
        ConfigResource::Topic(name) => Vec::from_iter(image.topic_by_name(name)),
        ConfigResource::Broker(_) => image.topics().collect(),
        ConfigResource::Group(_)
        | ConfigResource::Subscription(_)
        | ConfigResource::Team(_)
        | ConfigResource::Quota(_) => Vec::new(),
    };
    // Another leader has other values of its own, so the change may concern it although it does not concern this one.
    let is_shared = !matches!(resource, ConfigResource::Broker(Some(_)));
    if is_shared && values.keys().any(|key| is_about_data(key)) {
        let states = topics.iter().flat_map(|topic| &topic.partitions);
        let leaders = states.filter_map(|state| state.leader);
        dry_run.leaders = leaders.map(|leader| (leader.0, 0)).into_btree();
    }
    let mut asked = Vec::new();
    for topic in topics {
        proposal.examine(topic, &mut dry_run, &mut asked);
    }
    Pending {
        answer: Some(Answer::DryRun(dry_run)),
        asked,
    }
}

/// The overrides of one broker, or of all, after a change.
pub(super) fn altered_of_broker(
    view: &ClusterView,
    node: Option<NodeId>,
    values: &Values,
) -> ConfigMap {
    let mut after = altered(view.image.broker_configs(node).unwrap_or(NONE), values);
    if node.is_none() {
        let named = Vec::from_iter(values.keys().map(String::as_str));
        complete_replication_defaults((&view.static_broker, &view.image), &named, &mut after);
    }
    after
}

impl<'a> Proposal<'a> {
    /// `None` for a topic that does not exist, and for a team.
    fn new(view: &'a ClusterView, resource: &'a ConfigResource, values: &Values) -> Option<Self> {
        let current = match resource {
            ConfigResource::Topic(name) => Some(&view.image.topic_by_name(name)?.configs),
            ConfigResource::Broker(node_id) => view.image.broker_configs(*node_id),
            ConfigResource::Group(group_id) => view.image.group_configs(group_id),
            ConfigResource::Subscription(name) => view.image.subscription(name),
            ConfigResource::Team(_) | ConfigResource::Quota(_) => return None,
        };
        let current = current.unwrap_or(NONE);
        Some(Self {
            view,
            resource,
            current,
            altered: match resource {
                ConfigResource::Broker(node) => altered_of_broker(view, *node, values),
                ConfigResource::Topic(_)
                | ConfigResource::Group(_)
                | ConfigResource::Subscription(_)
                | ConfigResource::Team(_)
                | ConfigResource::Quota(_) => altered(current, values),
            },
        })
    }

    /// Why a group could write no dead letters after the change, for a client that may read the settings of their topic.
    fn warning(&self, context: &Context<'_>) -> Option<String> {
        let is_group = matches!(self.resource, ConfigResource::Group(_));
        let config = is_group.then(|| ShareConfig::resolve(&self.altered, &self.layers()))?;
        let topic = Resource::topic(config.dead_letters.as_ref()?.topic.as_str());
        let refusal = self.view.dead_letter_refusal(&config)?;
        context.has(DescribeConfigs, topic).then(|| format!("{refusal}. Until it does, rejected records stay unfinished, and can block the group"))
    }

    /// The settings of this broker after the change.
    fn layers(&self) -> Layers<'_> {
        let mut layers = self.view.layers();
        match self.resource {
            ConfigResource::Broker(Some(_)) => layers.dynamic_broker = &self.altered,
            ConfigResource::Broker(None) => layers.dynamic_default = &self.altered,
            ConfigResource::Topic(_)
            | ConfigResource::Group(_)
            | ConfigResource::Subscription(_)
            | ConfigResource::Team(_)
            | ConfigResource::Quota(_) => {}
        }
        layers
    }

    /// All keys of the resource if it has these overrides.
    fn describe(&self, overrides: &ConfigMap) -> BTreeMap<Cow<'static, str>, DescribedConfig> {
        let layers = self.view.layers();
        let described = match self.resource {
            ConfigResource::Topic(_) => describe_topic(overrides, &layers),
            ConfigResource::Group(_) => describe_group(overrides, &layers),
            ConfigResource::Subscription(_) => describe_subscription(overrides),
            ConfigResource::Team(_) | ConfigResource::Quota(_) => Vec::new(),
            ConfigResource::Broker(Some(_)) => describe_broker(&Layers {
                dynamic_broker: overrides,
                ..layers
            }),
            ConfigResource::Broker(None) => describe_broker(&Layers {
                dynamic_broker: NONE,
                dynamic_default: overrides,
                ..layers
            }),
        };
        described
            .into_iter()
            .map(|it| (it.name.clone(), it))
            .into_btree()
    }

    fn keys(&self, values: &Values) -> Vec<KeyChange> {
        let (before, after) = (self.describe(self.current), self.describe(&self.altered));
        let change = |key: &String| {
            let (old, new) = (before.get(key.as_str()), after.get(key.as_str()));
            KeyChange {
                key: key.clone(),
                old: old.and_then(|it| it.value.clone()),
                new: new.and_then(|it| it.value.clone()),
                counts: new.or(old).map(|it| it.key.counts.words().to_owned()),
            }
        };
        values.keys().map(change).collect()
    }

    /// The settings of a topic after the change, if that can touch them.
    fn settings_of(&self, topic: &TopicImage) -> Option<TopicConfig> {
        let overrides = match self.resource {
            ConfigResource::Topic(name) if name == topic.name.as_str() => &self.altered,
            ConfigResource::Broker(_) => &topic.configs,
            ConfigResource::Topic(_)
            | ConfigResource::Group(_)
            | ConfigResource::Subscription(_)
            | ConfigResource::Team(_)
            | ConfigResource::Quota(_) => return None,
        };
        Some(topic_settings(topic, overrides, &self.layers()))
    }

    /// Counts the partitions of a topic whose data the change concerns, and adds a question for each that is led here.
    fn examine(
        &self,
        topic: &TopicImage,
        dry_run: &mut DryRun,
        asked: &mut Vec<(Known, (TopicPartition, PartitionOp))>,
    ) {
        let Some(new) = self.settings_of(topic) else {
            return;
        };
        let old = self.view.topic_config(topic.id);
        let retention = retention_of(&new);
        let changes_retention = retention != retention_of(old);
        let begins_compaction = new.cleanup_compact && !old.cleanup_compact;
        let changes_min_isr = new.min_insync_replicas != old.min_insync_replicas;
        if !(changes_retention || begins_compaction || changes_min_isr) {
            return;
        }
        dry_run.may_delete |= (changes_retention && retention.deletes) || begins_compaction;
        let is_for_this_broker = matches!(self.resource, ConfigResource::Broker(Some(_)));
        for (partition, state) in topic.identities().zip(&topic.partitions) {
            let is_led_here = state.leader == Some(self.view.node_id);
            if is_for_this_broker && !is_led_here {
                // The value counts once this broker leads. Nobody examines that now, so the forecast is not complete.
                dry_run.partitions += u64::from(state.replicas.contains(&self.view.node_id));
                continue;
            }
            dry_run.partitions += 1;
            if let Some(leader) = state.leader {
                *dry_run.leaders.entry(leader.0).or_default() += 1;
            }
            if is_led_here {
                let refuses = state.isr.len() < state.min_isr(new.min_insync_replicas);
                let known = Known {
                    partition,
                    changes_retention,
                    begins_compaction,
                    refuses,
                };
                let question = PartitionOp::PreviewRetention(Box::new(retention));
                asked.push((known, (partition, question)));
            }
        }
    }
}

/// The overrides of a resource after a change.
pub(super) fn altered(current: &ConfigMap, values: &Values) -> ConfigMap {
    let mut altered = current.clone();
    for (key, value) in values {
        match value {
            Some(value) => altered.insert(key.clone(), value.clone()),
            None => altered.remove(key),
        };
    }
    altered
}

/// The retention of a topic, in whichever tier it works.
fn retention_of(config: &TopicConfig) -> chronik_storage::log::Retention {
    let mut of_log = log_config(config);
    of_log.is_tiered = false;
    of_log.retention()
}

/// Whether a dry run has figures for a key of a broker or a topic.
fn is_about_data(key: &str) -> bool {
    let key = key.strip_prefix("log.").unwrap_or(key);
    key.starts_with("retention.") || matches!(key, "cleanup.policy" | "min.insync.replicas")
}

/// Adds the offsets that a partition would lose, and when its retention counts from, if the client may know of its topic.
fn add_details(context: &Context<'_>, known: Known, preview: &RetentionPreview, to: &mut DryRun) {
    let topic = context.view.image.topic(known.partition.topic_id);
    let name = topic.map(|it| it.name.as_str());
    let is_shown = |name: &&str| context.has(DescribeConfigs, Resource::topic(name));
    let Some(name) = name.filter(|it| known.changes_retention && is_shown(it)) else {
        return;
    };
    if let Some(time_ms) = preview.counted_from_ms {
        to.count_from(name.to_owned(), time_ms);
    }
    let expired = preview.expired.filter(|it| it.bytes > 0);
    to.deleted.extend(expired.map(|it| DeletedRange {
        topic: name.to_owned(),
        partition: known.partition.partition.0,
        start: it.start.0.saturating_sub_unsigned(it.offsets),
        new_start: it.start.0,
    }));
}

/// The effect on one partition.
fn effect(known: Known, preview: &RetentionPreview) -> DataEffect {
    let expired = preview
        .expired
        .filter(|it| known.changes_retention && it.bytes > 0);
    let deleted_bytes = expired.map_or(0, |it| it.bytes);
    let kept_bytes = preview.log_bytes.saturating_sub(deleted_bytes);
    let compacted_bytes = if known.begins_compaction {
        kept_bytes
    } else {
        0
    };
    DataEffect {
        examined_partitions: 1,
        deleting_partitions: expired.is_some().into(),
        deleted_bytes,
        deleted_records: expired.map_or(0, |it| it.offsets),
        newest_deleted_ms: expired.and_then(|it| it.newest_ms),
        expired_bytes: preview.bytes_expired_now.min(deleted_bytes),
        compacted_partitions: (compacted_bytes > 0).into(),
        compacted_bytes,
        refusing_partitions: known.refuses.into(),
    }
}

static NONE: &ConfigMap = &ConfigMap::new();
