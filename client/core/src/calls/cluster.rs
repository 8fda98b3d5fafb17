//! The nodes of a cluster: their disks, their replicas and their feature version.

use std::collections::BTreeMap;

use chronik_model::codec::field::Field;
use chronik_model::load::AllRates;
use chronik_model::{IntoBTree, Level, NodeId, TopicName};
use chronik_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
pub use chronik_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use chronik_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use chronik_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use chronik_protocol::messages::elect_leaders_request::TopicPartitions;
use chronik_protocol::messages::update_features_request::FeatureUpdateKey;
use chronik_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, BrokerId, DescribeClusterRequest,
    DescribeLogDirsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, RATES_TAG, THROTTLE_TAG, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
};

use super::metadata::nodes_of;
use super::{PartitionName, Topic, by_partition, by_topic, text, wire_name};
use crate::error::check;
use crate::{Answer, BrokerVersions, TypedCall};

/// A data directory of a broker.
#[derive(Debug)]
pub struct LogDir {
    /// Of its disk, if the broker tells.
    pub total_bytes: Option<u64>,
    /// Of its disk, if the broker tells.
    pub free_bytes: Option<u64>,
    /// Of each replica in it, in bytes.
    pub sizes: BTreeMap<PartitionName, u64>,
}

/// A move of a partition that is under way.
#[derive(Debug)]
pub struct Reassignment {
    /// With those that are being added and removed.
    pub replicas: Vec<NodeId>,
    /// Those that come.
    pub adding: Vec<NodeId>,
    /// Those that go.
    pub removing: Vec<NodeId>,
}

/// A feature that a broker supports (KIP-584).
#[derive(Debug)]
pub struct Feature {
    /// Such as `transaction.version`.
    pub name: String,
    /// The version in effect; 0 if none is finalized.
    pub version: i16,
    /// The lowest and the highest version that the broker supports.
    pub supported: (i16, i16),
}

/// Kafka's election types.
#[derive(Debug, Clone, Copy)]
pub enum Election {
    /// Of the first replica, if it is in sync.
    Preferred = 0,
    /// Of any live replica, for a partition without a leader.
    Unclean = 1,
}

/// All registered brokers, also the fenced ones.
pub fn describe_cluster() -> TypedCall<DescribeClusterRequest, Answer<Vec<DescribeClusterBroker>>> {
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    TypedCall::new(request, |it| {
        check(it.error_code, it.error_message.as_deref()).map(|()| it.brokers)
    })
}

/// Whether the client has Describe on the cluster. Without it, a broker names none of its permissions.
pub fn may_describe_cluster() -> TypedCall<DescribeClusterRequest, bool> {
    let request =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    TypedCall::new(request, |it| it.cluster_authorized_operations > 0)
}

/// The nodes that vote on the metadata, or copy it.
pub fn quorum_members() -> TypedCall<DescribeQuorumRequest, Answer<Vec<NodeId>>> {
    let topic = TopicData::default()
        .with_topic_name(text(TopicName::CLUSTER_METADATA).into())
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    TypedCall::new(request, |response| {
        let mut members = Vec::new();
        for quorum in response.topics.iter().flat_map(|it| &it.partitions) {
            check(quorum.error_code, None)?;
            let all = quorum.current_voters.iter().chain(&quorum.observers);
            members.extend(all.map(|it| NodeId(it.replica_id.0)));
        }
        check(response.error_code, None).map(|()| members)
    })
}

/// Removes a node from the cluster.
pub fn unregister_broker(node: NodeId) -> TypedCall<UnregisterBrokerRequest, Answer> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node.0));
    TypedCall::new(request, |it| {
        check(it.error_code, it.error_message.as_deref())
    })
}

/// The directories of one broker, with the replicas of these topics or of all.
pub fn describe_log_dirs(
    topics: Option<&[&Topic]>,
) -> TypedCall<DescribeLogDirsRequest, Answer<Vec<LogDir>>> {
    let wanted = |topic: &&Topic| {
        DescribableLogDirTopic::default()
            .with_topic(wire_name(&topic.name))
            .with_partitions(topic.partitions.iter().map(|it| it.index.0).collect())
    };
    let topics = topics.map(|all| all.iter().map(wanted).collect());
    let request = DescribeLogDirsRequest::default().with_topics(topics);
    TypedCall::new(request, |response| {
        check(response.error_code, None)?;
        let directories = response.results.into_iter().map(|dir| {
            let topics = dir.topics.into_iter().map(|mut it| {
                // Kafka also lists the unfinished copy of a replica that moves between directories.
                it.partitions.retain(|it| !it.is_future_key);
                (it.name, it.partitions)
            });
            LogDir {
                total_bytes: dir.total_bytes.try_into().ok(),
                free_bytes: dir.usable_bytes.try_into().ok(),
                sizes: by_partition(topics, |it| {
                    (it.partition_index, it.partition_size.max(0).unsigned_abs())
                }),
            }
        });
        Ok(directories.collect())
    })
}

/// All moves that are under way.
pub fn list_reassignments()
-> TypedCall<ListPartitionReassignmentsRequest, Answer<BTreeMap<PartitionName, Reassignment>>> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    TypedCall::new(request, |response| {
        check(response.error_code, response.error_message.as_deref())?;
        let topics = (response.topics.into_iter()).map(|it| (it.name, it.partitions));
        Ok(by_partition(topics, |it| {
            let moving = Reassignment {
                replicas: nodes_of(&it.replicas),
                adding: nodes_of(&it.adding_replicas),
                removing: nodes_of(&it.removing_replicas),
            };
            (it.partition_index, moving)
        }))
    })
}

/// The traffic of the partitions. Only a cluster of Chronik tells any.
pub fn partition_rates() -> TypedCall<ListPartitionReassignmentsRequest, Answer<AllRates>> {
    let request = ListPartitionReassignmentsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(RATES_TAG, Vec::new().into());
    TypedCall::new(request, |response| {
        check(response.error_code, response.error_message.as_deref())?;
        let told = response.unknown_tagged_fields.get(&RATES_TAG);
        Ok((told.and_then(|it| AllRates::decode(it).ok())).unwrap_or_default())
    })
}

/// Begins to move partitions, given by topic and index, to new replicas. An empty list cancels a move. Only Chronik takes a
/// `throttle`, in bytes per second.
pub fn reassign(
    moves: &[(&str, i32, &[NodeId])],
    may_change_factor: bool,
    throttle: Option<u64>,
) -> TypedCall<AlterPartitionReassignmentsRequest, Answer<BTreeMap<PartitionName, Answer>>> {
    let partitions = moves.iter().map(|(topic, index, replicas)| {
        let ids = replicas.iter().map(|it| BrokerId(it.0));
        let replicas = (!replicas.is_empty()).then(|| ids.collect());
        let partition = ReassignablePartition::default().with_partition_index(*index);
        (*topic, partition.with_replicas(replicas))
    });
    let topics = by_topic(partitions, |name, all| {
        ReassignableTopic::default()
            .with_name(name)
            .with_partitions(all)
    });
    let tag = throttle.map(|rate| (THROTTLE_TAG, rate.to_be_bytes().to_vec().into()));
    let request = AlterPartitionReassignmentsRequest::default()
        .with_topics(topics)
        .with_allow_replication_factor_change(may_change_factor)
        .with_unknown_tagged_fields(tag.into_iter().into_btree());
    TypedCall::new(request, |response| {
        check(response.error_code, response.error_message.as_deref())?;
        let topics = (response.responses.into_iter()).map(|it| (it.name, it.partitions));
        Ok(by_partition(topics, |it| {
            let answer = check(it.error_code, it.error_message.as_deref());
            (it.partition_index, answer)
        }))
    })
}

/// Asks for elections, by topic and index. A partition that has no candidate keeps its leader, and is no error.
pub fn elect_leaders(
    election: Election,
    partitions: &[(&str, i32)],
) -> TypedCall<ElectLeadersRequest, Answer> {
    let topics = by_topic(partitions.iter().copied(), |name, indexes| {
        TopicPartitions::default()
            .with_topic(name)
            .with_partitions(indexes)
    });
    let request = ElectLeadersRequest::default()
        .with_election_type(election as i8)
        .with_topic_partitions(Some(topics));
    TypedCall::new(request, |it| check(it.error_code, None))
}

/// The cluster's `chronik.version`, if it has one.
pub fn feature_level() -> TypedCall<ApiVersionsRequest, Option<Level>> {
    TypedCall::new(BrokerVersions::ask().request, |response| {
        let mut features = response.finalized_features.iter();
        let feature = features.find(|it| &*it.name == Level::FEATURE)?;
        feature.max_version_level.try_into().ok().map(Level)
    })
}

/// The features of a broker.
pub fn features() -> TypedCall<ApiVersionsRequest, Vec<Feature>> {
    let mut call = TypedCall::new(BrokerVersions::ask().request, |response| {
        let features = response.supported_features.iter().map(|supported| {
            let mut finalized = response.finalized_features.iter();
            let finalized = finalized.find(|it| it.name == supported.name);
            Feature {
                name: supported.name.to_string(),
                version: finalized.map_or(0, |it| it.max_version_level),
                supported: (supported.min_version, supported.max_version),
            }
        });
        features.collect()
    });
    // Earlier versions leave out the features that can be at 0.
    call.versions.max = 4;
    call
}

/// Sets the version of a feature. A downgrade is of Kafka's safe type. With `validate_only` it changes nothing.
pub fn update_feature(
    name: &str,
    version: i16,
    is_downgrade: bool,
    validate_only: bool,
    timeout_ms: i32,
) -> TypedCall<UpdateFeaturesRequest, Answer> {
    let update = FeatureUpdateKey::default()
        .with_feature(text(name))
        .with_max_version_level(version)
        .with_upgrade_type(if is_downgrade { 2 } else { 1 });
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(vec![update])
        .with_timeout_ms(timeout_ms)
        .with_validate_only(validate_only);
    TypedCall::new(request, |response| {
        check(response.error_code, response.error_message.as_deref())?;
        let mut results = response.results.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_deref()))
    })
}
