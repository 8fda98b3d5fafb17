//! The APIs of the transaction coordinator, in front of one that fences everybody.

use chronik_coordinator::TxnResponse;
use chronik_messages::{OFFSETS_TOPIC, PartitionAnswer, TRANSACTIONS_TOPIC};
use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use chronik_protocol::messages::*;

use super::{Cluster, INVALID_REQUEST, NONE, UNKNOWN_TOPIC, name, versions};

const ID: TransactionalId = TransactionalId(StrBytes::from_static_str("payments"));
const FENCED: i16 = ErrorCode::ProducerFenced.code();
const OLD_EPOCH: i16 = ErrorCode::InvalidProducerEpoch.code();

pub(super) fn answer() -> PartitionAnswer {
    TxnResponse::Refused(ErrorCode::ProducerFenced).into()
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(&[]);
    cluster.create(TRANSACTIONS_TOPIC, &[1], &[]);
    cluster.create("orders", &[1], &[]);
    cluster
}

fn topic(topic: &'static str, partitions: &[i32]) -> AddPartitionsToTxnTopic {
    AddPartitionsToTxnTopic::default()
        .with_name(name(topic))
        .with_partitions(partitions.to_vec())
}

/// The codes of all partitions.
fn add(cluster: &mut Cluster, version: i16, topics: Vec<AddPartitionsToTxnTopic>) -> Vec<i16> {
    let request = AddPartitionsToTxnRequest::default();
    let request = if version < 4 {
        request
            .with_v3_and_below_transactional_id(ID)
            .with_v3_and_below_topics(topics)
    } else {
        let one = AddPartitionsToTxnTransaction::default().with_transactional_id(ID);
        request.with_transactions(vec![one.with_topics(topics)])
    };
    let response: AddPartitionsToTxnResponse =
        cluster.call(ApiKey::AddPartitionsToTxn, version, &request);
    let of_brokers = response.results_by_transaction.into_iter();
    let topics = of_brokers.flat_map(|it| it.topic_results);
    let topics = topics.chain(response.results_by_topic_v3_and_below);
    let partitions = topics.flat_map(|topic| topic.results_by_partition);
    partitions.map(|it| it.partition_error_code).collect()
}

fn init(cluster: &mut Cluster, version: i16, timeout_ms: i32) -> i16 {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(ID))
        .with_transaction_timeout_ms(timeout_ms);
    let response: InitProducerIdResponse = cluster.call(ApiKey::InitProducerId, version, &request);
    response.error_code
}

fn add_offsets(cluster: &mut Cluster, version: i16) -> i16 {
    let request = AddOffsetsToTxnRequest::default().with_transactional_id(ID);
    let response: AddOffsetsToTxnResponse =
        cluster.call(ApiKey::AddOffsetsToTxn, version, &request);
    response.error_code
}

#[test]
fn only_versions_that_know_producer_fenced_are_told_it() {
    let mut cluster = cluster();
    cluster.create(OFFSETS_TOPIC, &[1], &[]);
    let expected = |version, since| if version >= since { FENCED } else { OLD_EPOCH };
    for version in versions(ApiKey::InitProducerId) {
        assert_eq!(init(&mut cluster, version, 1), expected(version, 4));
    }
    for version in versions(ApiKey::AddPartitionsToTxn) {
        let codes = add(&mut cluster, version, vec![topic("orders", &[0])]);
        assert_eq!(codes, [expected(version, 2)]);
    }
    for version in versions(ApiKey::AddOffsetsToTxn) {
        assert_eq!(add_offsets(&mut cluster, version), expected(version, 2));
    }
    for version in versions(ApiKey::EndTxn) {
        let request = EndTxnRequest::default().with_transactional_id(ID);
        let response: EndTxnResponse = cluster.call(ApiKey::EndTxn, version, &request);
        assert_eq!(response.error_code, expected(version, 2));
    }
}

#[test]
fn a_timeout_is_positive_and_at_most_the_brokers_limit() {
    let invalid = ErrorCode::InvalidTransactionTimeout.code();
    let codes = [-1, 0, 900_000, 900_001, i32::MAX].map(|ms| init(&mut cluster(), 5, ms));
    assert_eq!(codes, [invalid, invalid, FENCED, invalid, invalid]);
}

#[test]
fn all_partitions_join_or_none_and_no_producer_adds_an_internal_one() {
    let topics = || {
        let internal = topic(TRANSACTIONS_TOPIC, &[0]);
        vec![topic("orders", &[0, 1]), topic("nothing", &[0]), internal]
    };
    let skipped = ErrorCode::OperationNotAttempted.code();
    let forbidden = ErrorCode::TopicAuthorizationFailed.code();
    for (version, of_internal) in [(3, forbidden), (5, skipped)] {
        let expected = [skipped, UNKNOWN_TOPIC, UNKNOWN_TOPIC, of_internal];
        assert_eq!(add(&mut cluster(), version, topics()), expected);
    }
}

#[test]
fn offsets_join_only_once_their_topic_is_there() {
    let mut cluster = cluster();
    let again = ErrorCode::CoordinatorLoadInProgress.code();
    assert_eq!(add_offsets(&mut cluster, 4), again);
    assert_eq!(add_offsets(&mut cluster, 4), FENCED);
}

#[test]
fn the_first_search_for_a_coordinator_creates_its_topic() {
    for version in versions(ApiKey::FindCoordinator).skip(1) {
        let mut cluster = Cluster::new(&[("transaction.state.log.num.partitions", "3")]);
        assert_eq!(init(&mut cluster, 5, 1), ErrorCode::NotCoordinator.code());
        let request = FindCoordinatorRequest::default().with_key_type(1);
        let request = match version {
            ..=3 => request.with_key(ID.0),
            _ => request.with_coordinator_keys(vec![ID.0]),
        };
        let response: FindCoordinatorResponse =
            cluster.call(ApiKey::FindCoordinator, version, &request);
        let found = response.coordinators.first();
        assert_eq!(found.map_or(response.error_code, |it| it.error_code), NONE);
        let topic = cluster.view.image.topic_by_name(TRANSACTIONS_TOPIC);
        assert_eq!(topic.unwrap().partitions.len(), 3);
    }
}

#[test]
fn each_id_is_described_once() {
    let ids = vec![ID, TransactionalId::default(), ID];
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    let response: DescribeTransactionsResponse =
        cluster().call(ApiKey::DescribeTransactions, 0, &request);
    let codes = response.transaction_states.iter().map(|it| it.error_code);
    assert_eq!(codes.collect::<Vec<_>>(), [FENCED, INVALID_REQUEST]);
}

#[test]
fn a_list_tells_of_states_and_patterns_that_are_none() {
    for version in versions(ApiKey::ListTransactions) {
        let states = ["Ongoing", "Asleep", "Dead"].map(StrBytes::from_static_str);
        let request = ListTransactionsRequest::default().with_state_filters(states.to_vec());
        let response: ListTransactionsResponse =
            Cluster::new(&[]).call(ApiKey::ListTransactions, version, &request);
        assert_eq!(response.error_code, NONE, "v{version}");
        assert_eq!(response.unknown_state_filters, states[1..2]);
    }
    let request =
        ListTransactionsRequest::default().with_transactional_id_pattern(Some("(".into()));
    let response: ListTransactionsResponse = cluster().call(ApiKey::ListTransactions, 2, &request);
    let invalid = ErrorCode::InvalidRegularExpression.code();
    assert_eq!(response.error_code, invalid);
}
