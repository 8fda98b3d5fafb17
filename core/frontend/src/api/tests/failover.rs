//! What clients are told while brokers or the controller are away.

use std::sync::Arc;

use chronik_controller::{BrokerWish, ControllerReply};
use chronik_messages::OFFSETS_TOPIC;
use chronik_messages::error_code::refusal;
use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeClusterResponse, DescribeQuorumRequest,
    DescribeQuorumResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    ElectLeadersRequest, ElectLeadersResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    MetadataRequest, MetadataResponse,
};

use super::{Cluster, name};

/// Broker 2 has stopped. It led "t", and had the only replica of the second partition of offsets.
fn after_a_stop() -> Cluster {
    let mut cluster = Cluster::with_failover();
    cluster.create_on("t", &[&[2, 1]], &[]);
    cluster.create(OFFSETS_TOPIC, &[1, 2], &[]);
    cluster.stop_broker_2();
    cluster
}

fn metadata(cluster: &mut Cluster, version: i16) -> MetadataResponse {
    let topics = ["t", OFFSETS_TOPIC]
        .map(|topic| MetadataRequestTopic::default().with_name(Some(name(topic))));
    let request = MetadataRequest::default().with_topics(Some(topics.into()));
    cluster.call(ApiKey::Metadata, version, &request)
}

#[test]
fn a_topic_that_can_be_created_later_is_asked_for_again() {
    let check = |replicas, reply: &ControllerReply, expected: ErrorCode| {
        let mut cluster = Cluster::new(&[("default.replication.factor", replicas)]);
        cluster.canned = Some(reply.clone());
        assert_eq!(
            metadata(&mut cluster, 12).topics[0].error_code,
            expected.code()
        );
    };
    let too_few = refusal(ErrorCode::InvalidReplicationFactor, "one broker is live");
    let too_few = ControllerReply::CreateTopics(vec![("t".to_owned(), Err(too_few))]);
    check("2", &too_few, ErrorCode::LeaderNotAvailable);
    check("3", &too_few, ErrorCode::InvalidReplicationFactor);
    check(
        "2",
        &ControllerReply::NotController { leader: None },
        ErrorCode::LeaderNotAvailable,
    );
}

#[test]
fn metadata_sends_no_client_to_a_fenced_broker() {
    for version in super::versions(ApiKey::Metadata) {
        let response = metadata(&mut after_a_stop(), version);
        assert_eq!(response.brokers.len(), 1);
        let partitions = [
            &response.topics[0].partitions[0],
            &response.topics[1].partitions[1],
        ];
        let leaders: Vec<_> = partitions
            .iter()
            .map(|it| (it.error_code, it.leader_id.0))
            .collect();
        assert_eq!(
            leaders,
            [(0, 1), (ErrorCode::LeaderNotAvailable.code(), -1)]
        );
        assert_eq!(
            partitions[0].offline_replicas == [BrokerId(2)],
            version >= 5
        );
    }
}

#[test]
fn fenced_brokers_are_described_on_request() {
    for (asked, expected) in [(false, &[(1, false)][..]), (true, &[(1, false), (2, true)])] {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(asked);
        let response: DescribeClusterResponse =
            after_a_stop().call(ApiKey::DescribeCluster, 2, &request);
        let brokers: Vec<_> = response
            .brokers
            .iter()
            .map(|it| (it.broker_id.0, it.is_fenced))
            .collect();
        assert_eq!(brokers, expected);
    }
}

#[test]
fn a_replica_that_left_a_small_isr_is_offline_and_eligible() {
    let request = DescribeTopicPartitionsRequest::default();
    let response: DescribeTopicPartitionsResponse =
        after_a_stop().call(ApiKey::DescribeTopicPartitions, 0, &request);
    let partition = &response.topics[1].partitions[0];
    assert_eq!(partition.isr_nodes, [BrokerId(1)]);
    assert_eq!(partition.offline_replicas, [BrokerId(2)]);
    assert_eq!(partition.eligible_leader_replicas, Some(vec![BrokerId(2)]));
}

#[test]
fn a_coordinator_is_the_live_leader_of_its_partition() {
    let request =
        FindCoordinatorRequest::default().with_coordinator_keys(vec![name("0").0, name("1").0]);
    let response: FindCoordinatorResponse =
        after_a_stop().call(ApiKey::FindCoordinator, 4, &request);
    let found: Vec<_> = response
        .coordinators
        .iter()
        .map(|it| (it.error_code, it.node_id.0))
        .collect();
    assert_eq!(
        found,
        [(0, 1), (ErrorCode::CoordinatorNotAvailable.code(), -1)]
    );
}

#[test]
fn an_unclean_election_needs_a_replica_that_has_reported_its_log() {
    let check = |cluster: &mut Cluster, expected: ErrorCode| {
        let unclean = ElectLeadersRequest::default()
            .with_election_type(1)
            .with_topic_partitions(None);
        let response: ElectLeadersResponse = cluster.call(ApiKey::ElectLeaders, 2, &unclean);
        assert_eq!(
            response.replica_election_results[0].partition_result[0].error_code,
            expected.code()
        );
    };
    let mut cluster = after_a_stop();
    check(&mut cluster, ErrorCode::EligibleLeadersNotAvailable);
    cluster.wish(2, BrokerWish::Unfence);
    check(&mut cluster, ErrorCode::EligibleLeadersNotAvailable);
}

#[test]
fn a_follower_of_the_quorum_names_the_leader_and_all_voters() {
    let mut cluster = Cluster::new(&[]);
    cluster.create("t", &[1], &[]);
    let view = Arc::make_mut(&mut cluster.view);
    view.voters = [1, 2, 3].map(NodeId).into();
    view.controller = Some(NodeId(2));
    let topic = TopicData::default()
        .with_topic_name(name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response: DescribeQuorumResponse = cluster.call(ApiKey::DescribeQuorum, 2, &request);
    let quorum = &response.topics[0].partitions[0];
    assert_eq!(quorum.leader_id, BrokerId(2));
    let ends: Vec<_> = quorum
        .current_voters
        .iter()
        .map(|it| it.log_end_offset)
        .collect();
    assert_eq!(ends, [quorum.high_watermark, -1, -1]);
}
