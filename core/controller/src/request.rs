//! Requests to the controller and its replies, in the model's words.

use std::fmt;

use chronik_model::config::RegistrySettings;
use chronik_model::load::{AllRates, LoadReport};
use chronik_model::{BrokerEpoch, ErrorCode, Level, NodeId, PartitionIndex, ProducerId, TopicId};
use chronik_security::acl::Acl;

use crate::acls::AlterAcls;
use crate::consensus::LogPosition;
use crate::controller_io::SnapshotPolicy;
use crate::failover::FailoverSettings;
use crate::features::TransactionVersion;
use crate::image::{ConfigMap, MetadataImage};
use crate::level::RaiseLevel;
use crate::logins::requests::LoginRequest;
use crate::moves::requests::{ElectLeaders, Reassign};
use crate::record::{DirectoryId, Endpoint, IncarnationId};
use crate::restart_lock::RestartLockRequest;
use crate::restore::Restore;

/// What the controller decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerRequest {
    /// A broker process begins its life (KIP-631).
    RegisterBroker(RegisterBroker),
    /// A node leaves its cluster for good.
    UnregisterBroker(NodeId),
    /// DescribeQuorum.
    DescribeQuorum,
    /// CreateAcls and DeleteAcls.
    Acls(AlterAcls),
    /// CreateTopics.
    CreateTopics(CreateTopics),
    /// Creates topics for a restore; the reply is that of `CreateTopics`.
    BeginRestore(CreateTopics, Restore),
    /// Opens restored topics; the reply is `Partitions`, with one result per topic.
    FinishRestore(Vec<TopicId>),
    /// DeleteTopics.
    DeleteTopics(DeleteTopics),
    /// CreatePartitions.
    CreatePartitions(CreatePartitions),
    /// AlterClientQuotas, with at most one change for each entity and key, and from level 4 on with [`ChangeOrigin::user`]; the
    /// reply is `Partitions`, with one result.
    AlterQuotas(Vec<chronik_security::quotas::Change>, Option<String>),
    /// UpdateFeatures; the reply is `Partitions`, with one result.
    SetTransactionVersion(TransactionVersion),
    /// UpdateFeatures of `chronik.version`; the reply is `Partitions`, with one result.
    RaiseLevel(RaiseLevel),
    /// Takes the restart lock, or gives it back; the reply is `Partitions`, with one result.
    Turn(RestartLockRequest),
    /// Changes a mirror and its topics; the reply is `Partitions`, with a result for the mirror and one per change.
    Mirror(chronik_model::mirror::MirrorChange),
    /// Changes a head or the catalogs of tiered storage; the reply is `Partitions`, with one result.
    Tier(crate::tiers::TierRequest),
    /// Changes what is kept of the table of a topic; the reply is `Partitions`, with one result. Level 4.
    Table(TopicId, chronik_model::table::TableChange),
    /// Waits until the tables of these topics have their records; the reply is `Partitions`, with one result for each. Level 4.
    FlushTables(Vec<TopicId>),
    /// AlterPartitionReassignments.
    Reassign(Reassign),
    /// A broker tells of its disk and its partitions; the reply is `Partitions`, without results. Level 4.
    Load(LoadReport),
    /// Asks for the traffic of all partitions. Level 4.
    Rates,
    /// ElectLeaders.
    ElectLeaders(ElectLeaders),
    /// A change of users or delegation tokens.
    Login(LoginRequest),
    /// AlterConfigs and IncrementalAlterConfigs.
    AlterConfigs(AlterConfigs),
    /// AllocateProducerIds (KIP-730).
    AllocateProducerIds(AllocateProducerIds),
}

/// The controller's answers, each to the request of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerReply {
    /// The epoch of this life of the broker.
    RegisterBroker(Result<BrokerEpoch, RequestError>),
    /// The broker is gone. Its vote goes a moment later.
    UnregisterBroker(Result<(), RequestError>),
    /// The lists that [`AlterAcls`] names.
    Acls(Vec<Vec<Acl>>),
    /// How far each member has copied the metadata log.
    DescribeQuorum(Vec<LogPosition>),
    /// One result per name, in the order in which the request first names it.
    CreateTopics(Vec<(String, Result<CreatedTopic, RequestError>)>),
    /// One result per topic, in the order in which the request first names it.
    DeleteTopics(Vec<(TopicRef, Result<DeletedTopic, RequestError>)>),
    /// One result per name, in the order in which the request first names it.
    CreatePartitions(Vec<(String, Result<(), RequestError>)>),
    /// To `Reassign` and `ElectLeaders`: one result per partition of the request, in its order.
    Partitions(Vec<Result<(), RequestError>>),
    /// `None` from a controller that is too new to tell.
    Rates(Option<AllRates>),
    /// One result per resource, in the order in which the request first names it.
    AlterConfigs(Vec<(ConfigResource, Result<(), RequestError>)>),
    /// The block, which no one else gets.
    AllocateProducerIds(Result<ProducerIdBlock, RequestError>),
    /// Only the controller decides. A change that was under way may or may not happen.
    NotController {
        /// Whom to ask, when it is known.
        leader: Option<NodeId>,
    },
    /// Nothing was tried: too many requests wait already.
    Overloaded,
    /// Nothing was tried: what the request changes is more than one entry of the log takes.
    TooLarge,
}

/// Why a request, or one part of it, was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct RequestError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What a person should know.
    pub message: String,
}

impl RequestError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

/// A broker process introduces itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterBroker {
    /// The broker.
    pub node_id: NodeId,
    /// The cluster that its data directories belong to.
    pub cluster_id: String,
    /// The process.
    pub incarnation: IncarnationId,
    /// Where clients and peers reach it.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Where it has its data; a broker that is alone does not say it.
    pub directory: Option<DirectoryId>,
    /// The epoch of the process before this one, if that stopped cleanly (KIP-966).
    pub stopped_epoch: Option<BrokerEpoch>,
}

/// Topics to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopics {
    /// The topics.
    pub topics: Vec<NewTopic>,
    /// Answer only.
    pub validate_only: bool,
}

/// One topic to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    /// The name, not yet checked.
    pub name: String,
    /// Number of partitions; -1 for the cluster's default, and with `assignments`.
    pub partitions: i32,
    /// Replicas per partition; -1 for the cluster's default, and with `assignments`.
    pub replication_factor: i16,
    /// The replicas of each partition, or nothing to leave the choice to the controller.
    pub assignments: Vec<(PartitionIndex, Vec<NodeId>)>,
    /// Overrides.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic that was created, or could be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its identity; [`TopicId::ZERO`] when the request only validates.
    pub topic_id: TopicId,
    /// Number of partitions.
    pub partitions: i32,
    /// Replicas per partition.
    pub replication_factor: i16,
}

/// Topics to delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopics {
    /// The topics.
    pub topics: Vec<TopicRef>,
}

/// A topic as a request names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By identity.
    Id(TopicId),
}

/// A topic that is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Its name.
    pub name: String,
    /// Its identity.
    pub topic_id: TopicId,
}

/// Partitions to add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatePartitions {
    /// The topics.
    pub topics: Vec<NewPartitions>,
    /// Answer only.
    pub validate_only: bool,
}

/// Partitions to add to one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewPartitions {
    /// The topic.
    pub name: String,
    /// How many it should have.
    pub new_total: i32,
    /// The replicas of each new partition, or `None` to leave the choice to the controller.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// Config overrides to change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The resources, each changed as a whole or not at all.
    pub resources: Vec<ResourceChanges>,
    /// `false`: the changes are the complete new set of overrides (AlterConfigs before KIP-339).
    pub incremental: bool,
    /// Answer only.
    pub validate_only: bool,
    /// Who asks, and on what condition.
    pub origin: ChangeOrigin,
}

/// Where a change of configuration comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeOrigin {
    /// The principal, as `User:name`; `None` for the anonymous one.
    pub user: Option<String>,
    /// The change of the history that this one takes back. It is refused if one of its keys has changed since.
    pub reverts: Option<u64>,
}

/// Changes of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceChanges {
    /// The resource.
    pub resource: ConfigResource,
    /// The changes.
    pub changes: Vec<ConfigChange>,
}

/// Whose config, as a request names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    /// A topic by name.
    Topic(String),
    /// One broker, or with `None` all of them.
    Broker(Option<NodeId>),
    /// A group by id, whether it exists or not.
    Group(String),
    /// A subscription to client metrics by name.
    Subscription(String),
    /// A team by name.
    Team(String),
    /// The entity of a quota, as `user=ann`. Only the history has it.
    Quota(String),
}

/// One change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    /// The key.
    pub key: String,
    /// The change.
    pub op: ConfigOp,
    /// The operand; not used by [`ConfigOp::Delete`].
    pub value: Option<String>,
}

/// Kafka's `AlterConfigOp` (KIP-339).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOp {
    /// Override with the value.
    Set,
    /// Remove the override.
    Delete,
    /// Add elements to a list.
    Append,
    /// Remove elements from a list.
    Subtract,
}

/// A broker wants producer ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AllocateProducerIds {
    /// The broker.
    pub node_id: NodeId,
    /// How many.
    pub count: i32,
}

/// Consecutive producer ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first.
    pub first: ProducerId,
    /// How many.
    pub count: i32,
}

/// However large the files of a server's journal are.
const MAX_ENTRY_BYTES: usize = 4 << 20;

/// Defaults of the cluster that decide requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerSettings {
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// The settings of the start do not have that key.
    pub omits_replication_factor: bool,
    /// They do not have `min.insync.replicas`.
    pub omits_min_isr: bool,
    /// `offsets.topic.replication.factor`.
    pub offsets_replication_factor: i16,
    /// `transaction.state.log.replication.factor`.
    pub transactions_replication_factor: i16,
    /// `share.coordinator.state.topic.replication.factor`.
    pub shares_replication_factor: i16,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// `registry.topic`.
    pub registry_topic: String,
    /// `chronik.registry.topic.delete.enable`.
    pub is_registry_deletable: bool,
    /// `chronik.version.initial`.
    pub initial_level: Level,
    /// Below this level producer ids count from 0, as in Kafka. Only tests and the simulator set one that a cluster can be below.
    pub producer_ids_jump_at: Level,
    /// Bytes of an entry, at most: it has to fit in one frame of the journal.
    pub max_entry_bytes: usize,
    /// Replicas that the brokers may have on average, by `chronik.memory.state.bytes`.
    pub max_replicas_per_broker: Option<usize>,
    /// `None` for a broker that is alone: it has no sessions and no elections.
    pub failover: Option<FailoverSettings>,
}

impl Default for ControllerSettings {
    fn default() -> Self {
        Self {
            num_partitions: 1,
            default_replication_factor: 1,
            omits_replication_factor: false,
            omits_min_isr: false,
            offsets_replication_factor: 3,
            transactions_replication_factor: 3,
            shares_replication_factor: 3,
            delete_topic_enable: true,
            registry_topic: RegistrySettings::DEFAULT_TOPIC.to_owned(),
            is_registry_deletable: false,
            initial_level: Level::NEWEST,
            producer_ids_jump_at: Level::OLDEST,
            max_entry_bytes: MAX_ENTRY_BYTES,
            max_replicas_per_broker: None,
            failover: None,
        }
    }
}

/// What config keys belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigScope {
    /// Topics.
    Topic,
    /// Brokers.
    Broker,
    /// Groups.
    Group,
    /// Subscriptions to client metrics.
    Subscription,
    /// Teams.
    Team,
}

/// Knows the config keys. Messages name the key and what is wrong.
pub trait ConfigValidator: fmt::Debug + Send {
    /// Whether a topic may have this override.
    ///
    /// # Errors
    /// What is wrong with the key or the value.
    fn topic(&self, key: &str, value: &str) -> Result<(), String>;

    /// Whether the overrides of one topic go together, each of them valid by itself.
    ///
    /// # Errors
    /// Which contradict each other.
    fn topic_as_a_whole(&self, configs: &ConfigMap) -> Result<(), String>;

    /// The value that counts for a topic with these overrides; `None` if it is not known.
    fn topic_value(&self, configs: &ConfigMap, key: &str) -> Option<String> {
        configs.get(key).cloned()
    }

    /// Whether a broker may have this dynamic override, or with `None` all of them.
    ///
    /// # Errors
    /// What is wrong with the key or the value.
    fn broker(&self, node: Option<NodeId>, key: &str, value: &str) -> Result<(), String>;

    /// Whether a broker, or with `None` all of them, can work with `altered` in place of the overrides in `image`.
    ///
    /// # Errors
    /// Which values contradict each other.
    fn broker_as_a_whole(
        &self,
        _image: &MetadataImage,
        _node: Option<NodeId>,
        _altered: &ConfigMap,
    ) -> Result<(), RequestError> {
        Ok(())
    }

    /// Takes the overrides of this node and of all brokers, for later verdicts. `settings` and `snapshots` are those of the
    /// start; what the overrides change is written into them.
    fn follow(
        &mut self,
        _overrides: (&ConfigMap, &ConfigMap),
        _settings: &mut ControllerSettings,
        _snapshots: &mut SnapshotPolicy,
    ) {
    }

    /// Whether a group may have these overrides.
    ///
    /// # Errors
    /// What is wrong with a key or a value, or which contradict each other.
    fn group(&self, configs: &ConfigMap) -> Result<(), String>;

    /// Whether the key holds a list, to which elements can be added.
    fn is_list(&self, scope: ConfigScope, key: &str) -> bool;

    /// The value without an override, to which elements are added first.
    fn default_value(&self, scope: ConfigScope, key: &str) -> Option<String>;
}
