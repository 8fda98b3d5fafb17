//! What every machine reads of the cluster: the metadata image and the settings resolved from it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use chronik_controller::{Endpoint, IncarnationId, MetadataDelta, MetadataImage, TopicImage};
use chronik_coordinator::{TopicInfo, Topics};
use chronik_model::config::{
    BrokerConfig, Layers, ShareConfig, TopicConfig, TopicTiering, max_request_bytes,
};
use chronik_model::mirror::Phase;
use chronik_model::rights::Operation::Describe;
use chronik_model::{
    BrokerEpoch, IntoBTree, NodeId, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition,
};
use chronik_security::authorizer::{Authorizer, Resource};
use imbl::{OrdMap, OrdSet};

use crate::Permissions;

/// Who this broker is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Broker id.
    pub node_id: NodeId,
    /// Cluster id.
    pub cluster_id: String,
    /// What clients are told, listener by listener; [`crate::Client::listener`] counts in this order.
    pub listeners: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// 1 for a standalone server, and more for a node of a cluster. [`ClusterView::nodes`] has the number of now.
    pub nodes: usize,
}

impl Identity {
    /// The address for clients of one listener.
    #[must_use]
    #[inline]
    pub fn listener(&self, index: usize) -> Option<&Endpoint> {
        self.listeners.get(index)
    }
}

/// The cluster at one offset of the metadata log, with typed settings beside it. Immutable and
/// shared by all machines.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// The metadata.
    pub image: Arc<MetadataImage>,
    /// This broker's effective settings.
    pub broker: BrokerConfig,
    /// What was given at start, for DescribeConfigs.
    pub static_broker: Arc<BTreeMap<String, String>>,
    /// `None` without `authorizer.class.name`: everybody may do everything. The ACLs are in the image.
    pub authorizer: Option<Arc<Authorizer>>,
    /// Effective settings by topic; see [`ClusterView::topic_config`].
    pub topics: OrdMap<TopicId, Arc<TopicConfig>>,
    /// The topics with `chronik.staging.enable`.
    pub staged: OrdSet<TopicId>,
    /// This broker.
    pub node_id: NodeId,
    /// Offset of the last change to a topic, to its partitions, or to who may see it.
    pub topics_version: i64,
    /// [`MetadataImage::unopened_mirror_version`] by mirror. That looks at all topics, and coordinators ask for each group and id.
    pub mirror_versions: BTreeMap<String, i64>,
    /// Whether this life of the broker is registered. Until then the view may be older than what the
    /// broker did in its last life, so that nothing follows from what is missing in it.
    pub is_current: bool,
    /// The nodes that vote on the metadata.
    pub voters: Arc<[NodeId]>,
    /// Raft's leader in the term of the image, if this node knew it.
    pub controller: Option<NodeId>,
    /// The partitions that this node leads in the image, and has resigned for. Only the views of frontends have any.
    pub successors: Arc<Successors>,
    /// The node's disk does not take new metadata, so no later view is to be expected (rule L1). Only frontends are told.
    pub is_stalled: bool,
    /// The node has no lease, so it may have left any ISR (rule Z11). Only the frontends of a cluster that stages are told.
    pub is_cut_off: bool,
}

/// Partitions for which a leader without a lease has resigned, each with the replica that may lead it by now.
pub type Successors = BTreeMap<TopicPartition, NodeId>;

/// What [`Layers`] borrow where nothing was set.
static NO_OVERRIDES: BTreeMap<String, String> = BTreeMap::new();
/// Settings of a topic that is not known.
static DEFAULT_SETTINGS: LazyLock<TopicConfig> = LazyLock::new(TopicConfig::default);

impl ClusterView {
    /// Effective settings of a topic; those of a topic without overrides when it is unknown.
    #[must_use]
    #[inline]
    pub fn topic_config(&self, topic_id: TopicId) -> &TopicConfig {
        let known = self.topics.get(&topic_id);
        known.map_or(&*DEFAULT_SETTINGS, Arc::as_ref)
    }

    /// How many brokers the cluster has, those included that it was founded with and that have not come yet.
    #[must_use]
    pub fn nodes(&self, identity: &Identity) -> usize {
        self.listed_brokers().unwrap_or(identity.nodes)
    }

    /// The brokers in the list of members, if the metadata has one.
    pub fn listed_brokers(&self) -> Option<usize> {
        let members = self.image.members()?;
        Some(members.nodes.iter().filter(|it| it.is_broker()).count())
    }

    /// The level of `transaction.version`.
    #[must_use]
    pub fn transaction_version(&self) -> chronik_controller::TransactionVersion {
        self.image.transaction_version()
    }

    /// Broker settings by source.
    #[must_use]
    #[inline]
    pub fn layers(&self) -> Layers<'_> {
        Layers {
            dynamic_broker: self
                .image
                .broker_configs(Some(self.node_id))
                .unwrap_or(&NO_OVERRIDES),
            dynamic_default: self.image.broker_configs(None).unwrap_or(&NO_OVERRIDES),
            static_broker: &self.static_broker,
        }
    }

    /// The largest request that this broker takes, in bytes.
    #[must_use]
    pub fn max_request_bytes(&self) -> usize {
        max_request_bytes(&self.broker, &self.layers())
    }

    /// The epoch that this process is registered with, if it is.
    #[must_use]
    #[inline]
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        let own = self.image.broker(self.node_id).filter(|_| self.is_current);
        own.map(|broker| broker.epoch)
    }

    /// Whether this process is registered and not fenced.
    #[must_use]
    #[inline]
    pub fn is_live(&self) -> bool {
        self.is_current && self.image.live_epoch(self.node_id).is_some()
    }

    /// Whether a supplement may have its extension.
    #[must_use]
    pub fn has_share_extensions(&self) -> bool {
        self.image.level() >= chronik_model::Form::Field("share extension").level()
    }

    /// The groups that have a delay, whether they exist or not, each with that delay in ms.
    pub fn delayed_groups(&self) -> impl Iterator<Item = (&str, i64)> {
        self.image.groups_with_configs().filter_map(|(group, own)| {
            let delay_ms: i64 = own.get("chronik.share.delay.ms")?.trim().parse().ok()?;
            (delay_ms >= 0).then_some((group.as_str(), delay_ms))
        })
    }

    /// The effective settings of a share group. Those of a group with overrides are resolved anew with each call.
    #[must_use]
    pub fn share_config(&self, group_id: &str) -> Cow<'_, ShareConfig> {
        match self.image.group_configs(group_id) {
            Some(overrides) => Cow::Owned(ShareConfig::resolve(overrides, &self.layers())),
            None => Cow::Borrowed(&self.broker.shares.defaults),
        }
    }

    /// The topic of this name if it takes dead letters; `None` if it has to be created for them.
    ///
    /// # Errors
    /// Why it takes none. Nodes write with their own permissions, so the topic has to agree.
    pub fn dead_letter_topic(&self, name: &str) -> Result<Option<&TopicImage>, String> {
        let prefix = &*self.broker.shares.dead_letter_prefix;
        if !name.starts_with(prefix) {
            return Err(format!(
                "its name must begin with {prefix:?} (errors.deadletterqueue.topic.name.prefix)"
            ));
        }
        let Some(topic) = self.image.topic_by_name(name) else {
            let creates = self.broker.shares.creates_dead_letter_topics;
            return creates
                .then_some(None)
                .ok_or_else(|| "it does not exist".to_owned());
        };
        let config = self.topic_config(topic.id);
        let reason = if !config.takes_dead_letters {
            "it needs errors.deadletterqueue.group.enable=true"
        } else if config.cleanup_compact {
            "it is compacted, and a dead letter may have no key"
        } else if config.schema_validation.is_on() {
            "it validates schemas, and a dead letter may have no value"
        } else if topic.is_mirrored()
            || topic.is_fenced
            || self.image.attachment(topic.id).is_some()
        {
            "it takes no records from producers"
        } else {
            return Ok(Some(topic));
        };
        Err(reason.to_owned())
    }

    /// Why a share group with these settings could write no dead letter, if the metadata shows it.
    #[must_use]
    pub fn dead_letter_refusal(&self, config: &ShareConfig) -> Option<String> {
        let letters = config.dead_letters.as_ref()?;
        let why = self.dead_letter_topic(letters.topic.as_str()).err()?;
        Some(letters.refusal(&why))
    }

    /// Whether sick nodes are demoted.
    #[must_use]
    #[inline]
    pub fn demotes_nodes(&self) -> bool {
        self.broker.cluster.demotes_nodes
    }

    /// Whether this broker leads the partition.
    #[must_use]
    #[inline]
    pub fn leads(&self, topic: &TopicImage, partition: PartitionIndex) -> bool {
        topic
            .partition(partition)
            .is_some_and(|partition| partition.leader == Some(self.node_id))
    }

    /// All partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&Arc<TopicImage>, TopicPartition)> {
        let topics = self.image.topics();
        topics.flat_map(|topic| topic.identities().map(move |partition| (topic, partition)))
    }
}

/// Makes views from published images, resolving again only what changed.
#[derive(Debug)]
pub struct ViewBuilder {
    node_id: NodeId,
    incarnation: IncarnationId,
    authorizer: Option<Arc<Authorizer>>,
    static_broker: Arc<BTreeMap<String, String>>,
    /// The settings of the last view. Most changes of the metadata leave them as they are.
    broker: Option<BrokerConfig>,
    topics: OrdMap<TopicId, Arc<TopicConfig>>,
    staged: OrdSet<TopicId>,
    topics_version: i64,
    /// For [`ClusterView::voters`].
    voters: Arc<[NodeId]>,
    /// For [`ClusterView::controller`].
    controller: Option<NodeId>,
}

impl ViewBuilder {
    /// A builder for one broker with the settings it was started with.
    #[must_use]
    pub fn new(
        node_id: NodeId,
        incarnation: IncarnationId,
        static_broker: Arc<BTreeMap<String, String>>,
    ) -> Self {
        Self {
            node_id,
            incarnation,
            authorizer: Authorizer::of(&static_broker).map(Arc::new),
            broker: None,
            static_broker,
            topics: OrdMap::new(),
            staged: OrdSet::new(),
            topics_version: 0,
            voters: Arc::new([node_id]),
            controller: Some(node_id),
        }
    }

    /// Names the [controller](ClusterView::controller) of the next views.
    pub const fn set_controller(&mut self, controller: Option<NodeId>) {
        self.controller = controller;
    }

    /// The view of an image, given what changed since the one before.
    pub fn build(&mut self, image: Arc<MetadataImage>, delta: &MetadataDelta) -> Arc<ClusterView> {
        if delta.topics_changed() || delta.acls_changed {
            self.topics_version = image.offset().0;
        }
        if let Some(members) = image.members() {
            self.voters = members.voters().map(|it| it.node_id).collect();
        }
        let own = image.broker(self.node_id);
        let is_current = own.is_some_and(|broker| broker.incarnation == self.incarnation);
        let everything = delta.changes_settings_of(self.node_id);
        self.broker.take_if(|_| everything);
        let of_static = || BrokerConfig::resolve(&Layers::of_static(&self.static_broker));
        let version_of = |name: &String| Some((name.clone(), image.unopened_mirror_version(name)?));
        let mut view = ClusterView {
            mirror_versions: image
                .mirrors()
                .filter_map(|it| version_of(it.0))
                .into_btree(),
            image,
            is_current,
            voters: Arc::clone(&self.voters),
            controller: self.controller,
            successors: Arc::default(),
            is_stalled: false,
            is_cut_off: false,
            topics_version: self.topics_version,
            broker: self.broker.clone().unwrap_or_else(of_static),
            static_broker: Arc::clone(&self.static_broker),
            authorizer: self.authorizer.clone(),
            topics: OrdMap::new(),
            staged: OrdSet::new(),
            node_id: self.node_id,
        };
        if self.broker.is_none() {
            view.broker = BrokerConfig::resolve(&view.layers());
            self.broker = Some(view.broker.clone());
        }
        self.resolve_topics(&view, delta, everything);
        (view.topics, view.staged) = (self.topics.clone(), self.staged.clone());
        Arc::new(view)
    }

    fn resolve_topics(&mut self, view: &ClusterView, delta: &MetadataDelta, everything: bool) {
        for topic_id in delta.topics_deleted.keys() {
            self.topics.remove(topic_id);
            self.staged.remove(topic_id);
        }
        if everything {
            self.topics.clear();
            self.staged.clear();
            (view.image.topics()).for_each(|topic| self.resolve_topic(topic, view));
        } else {
            let changed = (delta.topics_created.iter()).chain(&delta.topic_configs_changed);
            let changed = changed.filter_map(|id| view.image.topic(*id));
            changed.for_each(|topic| self.resolve_topic(topic, view));
        }
        assert_eq!(
            self.topics.len(),
            view.image.topic_count(),
            "every topic has its settings"
        );
    }

    fn resolve_topic(&mut self, topic: &TopicImage, view: &ClusterView) {
        let config = resolve(topic, view);
        match config.is_staged {
            true => self.staged.insert(topic.id),
            false => self.staged.remove(&topic.id),
        };
        self.topics.insert(topic.id, config);
    }
}

fn resolve(topic: &TopicImage, view: &ClusterView) -> Arc<TopicConfig> {
    let mut config = topic_settings(topic, &topic.configs, &view.layers());
    // A topic is tiered until it has left its bucket, and uploads nothing meanwhile.
    if view.image.leaving(topic.id).is_some() {
        let on = BTreeMap::from([(TopicTiering::KEY.to_owned(), "true".to_owned())]);
        config.tiering = TopicTiering::resolve(&on, &view.layers()).map(|default| TopicTiering {
            copies: false,
            ..config.tiering.unwrap_or(default)
        });
    }
    Arc::new(config)
}

/// The effective settings of a topic with these overrides. Retention and compaction wait for the end of a restore.
/// A mirrored topic has no retention: its log start is the source's.
pub fn topic_settings(
    topic: &TopicImage,
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> TopicConfig {
    let mut config = TopicConfig::resolve(overrides, layers);
    config.hold = config.hold.of_state(&topic.table);
    if topic.is_restoring() {
        (config.cleanup_delete, config.cleanup_compact) = (false, false);
    }
    config.cleanup_delete &= !topic.is_mirrored() || chronik_model::mutant!(MirroredRetention);
    config
}

/// The topics of a view, as group coordinators see them. A regular expression finds only those that its subscriber may
/// describe.
#[derive(Debug, Clone, Copy)]
pub struct ViewTopics<'a>(pub &'a ClusterView, pub &'a Permissions);

impl Topics for ViewTopics<'_> {
    fn by_name(&self, name: &str) -> Option<TopicInfo<'_>> {
        self.0.image.topic_by_name(name).map(|topic| info(topic))
    }

    fn by_id(&self, id: TopicId) -> Option<TopicInfo<'_>> {
        self.0.image.topic(id).map(|topic| info(topic))
    }

    fn for_each(&self, each: &mut dyn FnMut(TopicInfo<'_>)) {
        // The result is kept under the version of this view, and the frontend may have had another one.
        let (topics, rights) = (self.0.image.topics(), self.1.in_view(self.0));
        for topic in topics.filter(|it| rights.has(Describe, Resource::topic(it.name.as_str()))) {
            each(info(topic));
        }
    }

    fn version(&self) -> i64 {
        self.0.topics_version
    }

    fn mirror_version(&self, name: &str) -> Option<i64> {
        self.0.mirror_versions.get(name).copied()
    }

    fn awaits_promotion(&self, name: &str) -> bool {
        let phase = self.0.image.topic_by_name(name).and_then(|it| it.phase());
        matches!(phase, Some(Phase::Following | Phase::Sealed))
    }

    fn comes_with_groups(&self, name: &str) -> bool {
        let topic = self.0.image.topic_by_name(name);
        self.0.image.is_recovering()
            || topic.is_some_and(|it| it.is_mirrored() || it.is_restoring())
    }

    fn behind_gaps(&self, topic: &str, partition: i32, offset: Offset) -> Offset {
        let Some(topic) = self.0.image.topic_by_name(topic) else {
            return offset;
        };
        let gaps = self.0.image.written_gaps(TopicPartition {
            topic_id: topic.id,
            partition: PartitionIndex(partition),
        });
        gaps.iter().fold(offset, |at, gap| match gap.start <= at {
            true => gap.end.max(at),
            false => at,
        })
    }

    fn has_awaited_topics(&self) -> bool {
        self.0.has_share_extensions()
    }

    fn may_be_own_producer(&self, id: ProducerId) -> bool {
        self.0.image.gave_out_before_jump(id)
    }
}

fn info(topic: &TopicImage) -> TopicInfo<'_> {
    TopicInfo {
        name: topic.name.as_str(),
        id: topic.id,
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
    }
}
