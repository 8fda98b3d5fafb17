//! Brokers, topics and coordinators.

use chronik_model::{IntoBTree, LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicName};
use chronik_protocol::api::Versions;
use chronik_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::metadata_response::MetadataResponseTopic;
use chronik_protocol::messages::{
    self, BrokerId, CreatePartitionsRequest, CreateTopicsRequest, FindCoordinatorRequest,
    MetadataRequest,
};

use super::{text, wire_name};
use crate::error::check;
use crate::{Answer, BrokerAddress, Brokers, TypedCall};

/// A cluster as one broker knows it.
#[derive(Debug)]
pub struct Metadata {
    /// Empty if the broker tells none.
    pub cluster_id: String,
    /// The live brokers.
    pub brokers: Brokers,
    /// The broker that takes administrative requests.
    pub controller: Option<NodeId>,
    /// In the broker's order.
    pub topics: Vec<Topic>,
    /// The topics that are left out because Kafka allows no such name, each with the reason.
    pub misnamed: Vec<(String, String)>,
}

/// A topic of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: TopicName,
    /// Kafka's code; 0 for none. A topic with an error has no partitions.
    pub error_code: i16,
    /// Zero when the broker is too old for topic ids.
    pub id: TopicId,
    /// Whether the cluster keeps it for itself.
    pub internal: bool,
    /// In the order of their index.
    pub partitions: Vec<Partition>,
}

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    /// Its number in the topic.
    pub index: PartitionIndex,
    /// Who leads it; nobody during an election.
    pub leader: Option<NodeId>,
    /// [`LeaderEpoch::NONE`] if the broker is too old to tell.
    pub leader_epoch: LeaderEpoch,
    /// Who holds it, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Who is in sync.
    pub isr: Vec<NodeId>,
    /// Whose copies can not be reached.
    pub offline: Vec<NodeId>,
}

/// A topic that is to be created. The broker chooses a number that is `None` (KIP-464).
#[derive(Debug)]
pub struct TopicLayout<'a> {
    pub name: &'a TopicName,
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub configs: Vec<(&'a str, &'a str)>,
}

/// What happens to a topic that is not there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    /// Brokers may create it (`auto.create.topics.enable`).
    Create,
    /// It is an error.
    Fail,
}

/// Kafka's key types of FindCoordinator.
#[derive(Debug, Clone, Copy)]
pub enum CoordinatorKind {
    /// The key is a group.
    Group = 0,
    /// The key is a transactional id.
    Transaction = 1,
}

impl Topic {
    /// The partition with this index.
    #[must_use]
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        let at = self.partitions.binary_search_by_key(&index, |it| it.index);
        self.partitions.get(at.ok()?)
    }
}

/// Metadata of these topics, or of all.
pub fn metadata(
    topics: Option<&[TopicName]>,
    if_missing: IfMissing,
) -> TypedCall<MetadataRequest, Metadata> {
    let named = |name| MetadataRequestTopic::default().with_name(Some(wire_name(name)));
    let request = MetadataRequest::default()
        .with_topics(topics.map(|names| names.iter().map(named).collect()))
        .with_allow_auto_topic_creation(if_missing == IfMissing::Create);
    TypedCall::new(request, |response| {
        let (mut topics, mut misnamed) = (Vec::new(), Vec::new());
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |it| it.as_str());
            match TopicName::new(name) {
                Ok(name) => topics.push(topic_of(name, topic)),
                Err(why) => misnamed.push((name.to_owned(), why.to_string())),
            }
        }
        let brokers =
            (response.brokers.iter()).map(|it| (NodeId(it.node_id.0), address(&it.host, it.port)));
        Metadata {
            cluster_id: response.cluster_id.unwrap_or_default().to_string(),
            brokers: brokers.into_btree(),
            controller: node_of(response.controller_id),
            topics,
            misnamed,
        }
    })
}

/// The coordinator of a key, and its address.
pub fn find_coordinator(
    kind: CoordinatorKind,
    key: &str,
) -> TypedCall<FindCoordinatorRequest, Answer<(NodeId, BrokerAddress)>> {
    let request = FindCoordinatorRequest::default()
        .with_key(text(key))
        .with_key_type(kind as i8);
    TypedCall::new(request, |it| {
        check(it.error_code, it.error_message.as_deref())?;
        Ok((NodeId(it.node_id.0), address(&it.host, it.port)))
    })
}

/// Those of these groups that have a coordinator, with it. Brokers know that from Kafka 3.0 on.
pub fn find_coordinators(
    groups: &[&String],
) -> TypedCall<FindCoordinatorRequest, Vec<(String, NodeId)>> {
    let keys = groups.iter().map(|it| text(it)).collect();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let mut call = TypedCall::new(request, |response| {
        let found = response.coordinators.iter().filter(|it| it.error_code == 0);
        Vec::from_iter(found.map(|it| (it.key.to_string(), NodeId(it.node_id.0))))
    });
    call.versions = Versions { min: 4, max: 4 };
    call
}

/// Creates topics, and answers for each by name.
pub fn create_topics(
    topics: &[TopicLayout<'_>],
    timeout_ms: i32,
) -> TypedCall<CreateTopicsRequest, Vec<(String, Answer)>> {
    let topics = topics.iter().map(|topic| {
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(text(key))
                .with_value(Some(text(value)))
        });
        CreatableTopic::default()
            .with_name(wire_name(topic.name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.replicas.unwrap_or(-1))
            .with_configs(configs.collect())
    });
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(timeout_ms)
        .with_topics(topics.collect());
    TypedCall::new(request, |response| {
        let answers = response.topics.iter().map(|it| {
            let answer = check(it.error_code, it.error_message.as_deref());
            (it.name.to_string(), answer)
        });
        answers.collect()
    })
}

/// Gives each topic so many partitions in all, and answers for each by name. With `validate_only` it changes nothing.
pub fn create_partitions(
    totals: &[&(TopicName, i32)],
    validate_only: bool,
    timeout_ms: i32,
) -> TypedCall<CreatePartitionsRequest, Vec<(String, Answer)>> {
    let topics = totals.iter().map(|(name, total)| {
        CreatePartitionsTopic::default()
            .with_name(wire_name(name))
            .with_count(*total)
            .with_assignments(None)
    });
    let request = CreatePartitionsRequest::default()
        .with_topics(topics.collect())
        .with_validate_only(validate_only)
        .with_timeout_ms(timeout_ms);
    TypedCall::new(request, |response| {
        let answers = response.results.iter().map(|it| {
            let answer = check(it.error_code, it.error_message.as_deref());
            (it.name.to_string(), answer)
        });
        answers.collect()
    })
}

fn topic_of(name: TopicName, topic: &MetadataResponseTopic) -> Topic {
    let partitions = topic.partitions.iter().map(|it| Partition {
        index: PartitionIndex(it.partition_index),
        leader: node_of(it.leader_id),
        leader_epoch: LeaderEpoch(it.leader_epoch),
        replicas: nodes_of(&it.replica_nodes),
        isr: nodes_of(&it.isr_nodes),
        offline: nodes_of(&it.offline_replicas),
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort_by_key(|it| it.index);
    partitions.dedup_by_key(|it| it.index);
    Topic {
        name,
        error_code: topic.error_code,
        id: messages::topic_id(topic.topic_id),
        internal: topic.is_internal,
        partitions,
    }
}

/// A number that is no port becomes 0, to which no connection succeeds. Without the broker, a list of groups would look complete.
fn address(host: &str, port: i32) -> BrokerAddress {
    let (host, port) = (host.to_owned(), port.try_into().unwrap_or(0));
    BrokerAddress { host, port }
}

/// Negative ids mean "none".
fn node_of(id: BrokerId) -> Option<NodeId> {
    (id.0 >= 0).then_some(NodeId(id.0))
}

pub(super) fn nodes_of(ids: &[BrokerId]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId(id.0)).collect()
}
