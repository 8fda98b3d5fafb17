//! Everything the cluster knows at one offset of the metadata log.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::config::Teams;
use chronik_model::mirror::Mirrored;
use chronik_model::table::TableState;
use chronik_model::{
    BrokerEpoch, LeaderEpoch, Level, NodeId, Offset, PartitionIndex, ProducerId, TopicId,
    TopicName, TopicPartition,
};
use chronik_security::acl::Acls;
use chronik_security::quotas::Quotas;
use imbl::OrdMap;

use crate::cause::Cause;
use crate::config_history::ConfigHistory;
use crate::demotion::Demotion;
use crate::features::TransactionVersion;
use crate::handover::Successor;
use crate::history::History;
use crate::logins::Logins;
use crate::members::Members;
use crate::mirrors::{LogCuts, Mirrors};
use crate::moves::{Left, Move};
use crate::record::{DirectoryId, Endpoint, IncarnationId};
use crate::restart_lock::RestartLock;
use crate::restore::Restore;
use crate::tiers::Tiers;

/// In a cluster the metadata always sets this key for all brokers, so that leaders and controller agree on it.
pub(crate) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// Config overrides by key.
pub type ConfigMap = BTreeMap<String, String>;

/// Cluster metadata at one offset. Immutable once published; a clone shares structure, so that it
/// costs a few reference counts and the next change copies only its own path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataImage {
    pub(crate) offset: Offset,
    pub(crate) term: u64,
    pub(crate) cluster_id: Option<Arc<str>>,
    pub(crate) level: Level,
    pub(crate) acls: Acls,
    pub(crate) members: Option<Arc<Members>>,
    pub(crate) brokers: OrdMap<NodeId, Arc<BrokerImage>>,
    /// Only of live brokers.
    pub(crate) demotions: OrdMap<NodeId, Demotion>,
    pub(crate) topics: OrdMap<TopicId, Arc<TopicImage>>,
    /// Ids only: a topic's record would otherwise be shared and copied by each of its changes.
    pub(crate) topic_ids: OrdMap<TopicName, TopicId>,
    /// Names with '.' or '_' by their form with '_' alone, which metrics can not tell apart.
    pub(crate) collisions: OrdMap<String, TopicName>,
    pub(crate) broker_configs: OrdMap<Option<NodeId>, ConfigMap>,
    /// By group id; only groups that have any.
    pub(crate) group_configs: OrdMap<String, ConfigMap>,
    pub(crate) subscriptions: OrdMap<String, ConfigMap>,
    pub(crate) teams: Arc<Teams>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) history: Arc<History>,
    pub(crate) config_history: ConfigHistory,
    pub(crate) logins: Logins,
    pub(crate) next_producer_id: ProducerId,
    /// The highest leader epoch that a deleted topic had, or that a restored one began with.
    pub(crate) retired_epoch: LeaderEpoch,
    pub(crate) transaction_version: TransactionVersion,
    /// The last one, also if it is over.
    pub(crate) restart_lock: Option<RestartLock>,
    pub(crate) mirrors: Mirrors,
    pub(crate) tiers: Tiers,
}

/// A registered broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerImage {
    /// The broker.
    pub node_id: NodeId,
    /// This life of it.
    pub epoch: BrokerEpoch,
    /// The process.
    pub incarnation: IncarnationId,
    /// Its advertised addresses.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Where it has its data, if that is known.
    pub directory: Option<DirectoryId>,
    /// Why the broker is fenced, if it is. A fenced broker leads nothing and is in no ISR.
    pub fenced: Option<Cause>,
}

impl BrokerImage {
    /// Whether it registered with this directory. A standalone server names none, and has the metadata in its own.
    pub(crate) fn had_directory(&self, directory: Option<DirectoryId>) -> bool {
        self.directory.is_none() || self.directory == directory
    }

    /// Whether the broker serves, as far as the controller knows.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        self.fenced.is_none()
    }
}

/// A topic with its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    /// The name.
    pub name: TopicName,
    /// The identity.
    pub id: TopicId,
    /// All partitions, by index.
    pub partitions: Vec<PartitionImage>,
    /// The topic's own overrides.
    pub configs: ConfigMap,
    /// Set if the topic came from a backup.
    pub restore: Option<Restore>,
    /// Set if the topic has or had a mirror.
    pub mirrored: Option<Mirrored>,
    /// Whether it takes no records of producers, as its copy in another cluster is being promoted.
    pub is_fenced: bool,
    /// What its replicas have had to give up for a mirror.
    pub cuts: LogCuts,
    /// What is kept of its table.
    pub table: TableState,
}

impl TopicImage {
    /// Whether a restore is filling the topic. Clients can not use it meanwhile.
    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.restore.is_some_and(|restore| !restore.is_finished)
    }

    /// Its overrides for a request that names these keys. Only such a request sees the state of its table as settings.
    #[must_use]
    pub fn configs_for(&self, is_named: impl Fn(&str) -> bool) -> ConfigMap {
        let mut configs = self.configs.clone();
        configs.extend(self.table.settings().filter(|it| is_named(&it.0)));
        configs
    }

    /// The identity of each partition, by index.
    pub fn identities(&self) -> impl Iterator<Item = TopicPartition> + use<> {
        let topic_id = self.id;
        let indexes = (0..).map(PartitionIndex).take(self.partitions.len());
        indexes.map(move |partition| TopicPartition {
            topic_id,
            partition,
        })
    }

    /// One partition; `None` when the topic has fewer.
    #[must_use]
    #[inline]
    pub fn partition(&self, partition: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(partition.0).ok()?)
    }
}

/// A partition's replicas and leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionImage {
    /// All replicas; the first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The replicas in sync.
    pub isr: Vec<NodeId>,
    /// The leader, when there is one.
    pub leader: Option<NodeId>,
    /// Counts leaders.
    pub leader_epoch: LeaderEpoch,
    /// Counts changes.
    pub partition_epoch: PartitionEpoch,
    /// Eligible leader replicas (KIP-966): not in sync, but no record was committed without them.
    pub elr: Vec<NodeId>,
    /// The members of the ELR that have crashed since they were in sync, or that a stopping leader has left behind.
    pub crashed: Vec<NodeId>,
    /// Why the leader last changed.
    pub cause: Cause,
    /// The reassignment under way. `replicas` has its target first, as far as that has begun to copy, then the replicas that go.
    pub moving: Option<Arc<Move>>,
    /// There were too few brokers for its replication factor. The controller adds replicas when there are more.
    pub is_short: bool,
    /// Set while the leader hands over (rule O1).
    pub successor: Option<Successor>,
    /// Set once the controller has moved it by itself.
    pub left: Option<Arc<Left>>,
}

impl PartitionImage {
    /// A new partition. All replicas are in sync, and the first one leads.
    #[must_use]
    pub fn new(replicas: Vec<NodeId>, leader_epoch: LeaderEpoch) -> Self {
        Self {
            isr: replicas.clone(),
            leader: replicas.first().copied(),
            replicas,
            leader_epoch,
            partition_epoch: PartitionEpoch(0),
            elr: Vec::new(),
            crashed: Vec::new(),
            cause: Cause::Created,
            moving: None,
            is_short: false,
            successor: None,
            left: None,
        }
    }

    /// [`MetadataImage::min_isr`] where `min.insync.replicas` is `wanted`.
    #[must_use]
    pub fn min_isr(&self, wanted: usize) -> usize {
        self.original().len().min(wanted).max(1)
    }

    /// Whether the replica counts as having every committed record.
    #[must_use]
    pub fn is_eligible(&self, node_id: NodeId) -> bool {
        self.isr.contains(&node_id) || self.elr.contains(&node_id)
    }
}

/// Counts the changes of one partition's replicas, ISR and leader (KIP-497).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionEpoch(pub i32);

impl PartitionEpoch {
    pub(crate) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Default for MetadataImage {
    /// Before the first entry of the log.
    fn default() -> Self {
        Self {
            offset: Offset::ZERO,
            term: 0,
            cluster_id: None,
            level: Level::ZERO,
            transaction_version: TransactionVersion::default(),
            acls: Acls::default(),
            members: None,
            brokers: OrdMap::new(),
            demotions: OrdMap::new(),
            topics: OrdMap::new(),
            topic_ids: OrdMap::new(),
            collisions: OrdMap::new(),
            broker_configs: OrdMap::new(),
            group_configs: OrdMap::new(),
            subscriptions: OrdMap::new(),
            teams: Arc::default(),
            quotas: Arc::default(),
            history: Arc::default(),
            config_history: ConfigHistory::default(),
            logins: Logins::default(),
            next_producer_id: ProducerId(0),
            retired_epoch: LeaderEpoch(0),
            restart_lock: None,
            mirrors: Mirrors::default(),
            tiers: Tiers::default(),
        }
    }
}

impl MetadataImage {
    /// Offset of the last entry applied; entries count from 1, so 0 means none.
    #[must_use]
    pub const fn offset(&self) -> Offset {
        self.offset
    }

    /// Consensus term of the last entry applied.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// The cluster's id, once the log says it.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The nodes of the cluster; `None` for a server that has always been alone.
    #[must_use]
    pub fn members(&self) -> Option<&Members> {
        self.members.as_deref()
    }

    /// All access control entries.
    #[must_use]
    pub const fn acls(&self) -> &Acls {
        &self.acls
    }

    /// A registered broker.
    #[must_use]
    pub fn broker(&self, node_id: NodeId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&node_id)
    }

    /// All registered brokers, by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers.values()
    }

    /// The brokers that are not fenced, by id.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers().filter(|broker| broker.is_live())
    }

    /// The epoch of a broker that is not fenced.
    #[must_use]
    pub fn live_epoch(&self, node_id: NodeId) -> Option<BrokerEpoch> {
        let broker = self.broker(node_id)?;
        broker.is_live().then_some(broker.epoch)
    }

    /// A topic by name.
    #[must_use]
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// A topic by identity.
    #[must_use]
    pub fn topic(&self, topic_id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&topic_id)
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topic_ids
            .values()
            .filter_map(|topic_id| self.topics.get(topic_id))
    }

    /// Number of topics.
    #[must_use]
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Number of replicas, if all partitions of a topic have as many as its first.
    pub(crate) fn replica_count(&self) -> usize {
        let factor = |it: &TopicImage| it.partitions.first().map_or(0, |it| it.replicas.len());
        self.topics
            .values()
            .map(|it| it.partitions.len() * factor(it))
            .sum()
    }

    /// One partition by identity.
    #[must_use]
    pub fn partition(&self, partition: TopicPartition) -> Option<&PartitionImage> {
        self.topic(partition.topic_id)?
            .partition(partition.partition)
    }

    /// All partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &PartitionImage)> {
        self.topics
            .values()
            .flat_map(|topic| topic.identities().zip(&topic.partitions))
    }

    /// How many replicas must be in sync for the high watermark to move: `min.insync.replicas`, but no more than there are.
    /// Replicas that a move adds do not raise it (rule P1), and one that is demoted does (rule S3).
    #[must_use]
    pub fn min_isr(&self, topic: &TopicImage, partition: &PartitionImage) -> usize {
        partition.min_isr(self.wanted_isr(topic).max(self.least_min_isr(partition)))
    }

    /// The topic's `min.insync.replicas`.
    pub(crate) fn wanted_isr(&self, topic: &TopicImage) -> usize {
        let set = self.setting(topic, MIN_INSYNC_REPLICAS);
        set.and_then(|value| value.parse().ok()).unwrap_or(1).max(1)
    }

    /// Whether the broker takes no new replicas (KIP-1066). It has one data directory, so any entry of the list means that.
    #[must_use]
    pub fn is_cordoned(&self, node_id: NodeId) -> bool {
        let configs = self.broker_configs(Some(node_id));
        let list = configs.and_then(|configs| configs.get("cordoned.log.dirs"));
        list.is_some_and(|list| !list.trim().is_empty())
    }

    /// The override of a topic, or else that of all brokers, for a key that has one name in both places.
    pub(crate) fn setting<'a>(&'a self, topic: &'a TopicImage, key: &str) -> Option<&'a str> {
        let of_cluster = || self.broker_configs(None)?.get(key);
        topic
            .configs
            .get(key)
            .or_else(of_cluster)
            .map(|value| value.trim())
    }

    /// Dynamic overrides of one broker, or with `None` those of all brokers.
    #[must_use]
    pub fn broker_configs(&self, node_id: Option<NodeId>) -> Option<&ConfigMap> {
        self.broker_configs.get(&node_id)
    }

    /// Overrides of one group.
    #[must_use]
    pub fn group_configs(&self, group_id: &str) -> Option<&ConfigMap> {
        self.group_configs.get(group_id)
    }

    /// All groups that have overrides, by id, whether they exist or not.
    pub fn groups_with_configs(&self) -> impl Iterator<Item = (&String, &ConfigMap)> {
        self.group_configs.iter()
    }

    /// The settings of one subscription to client metrics.
    #[must_use]
    pub fn subscription(&self, name: &str) -> Option<&ConfigMap> {
        self.subscriptions.get(name)
    }

    /// All subscriptions to client metrics, by name.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&String, &ConfigMap)> {
        self.subscriptions.iter()
    }

    /// The users of SCRAM, and the delegation tokens.
    #[must_use]
    pub const fn logins(&self) -> &Logins {
        &self.logins
    }

    /// The last elections.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The newest changes of configuration.
    #[must_use]
    pub const fn config_history(&self) -> &ConfigHistory {
        &self.config_history
    }

    /// The first producer id that no broker was given.
    #[must_use]
    pub const fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// The existing topic that metrics could not tell from one called `name`.
    pub(crate) fn colliding_topic(&self, name: &str) -> Option<&TopicName> {
        self.collisions.get(&collision_key(name)?)
    }
}

/// `name` with '.' replaced by '_'; `None` for names with neither, which collide with nothing.
pub(crate) fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}
