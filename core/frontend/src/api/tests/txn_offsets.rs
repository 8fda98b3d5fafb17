//! TxnOffsetCommit: what reaches the coordinator, and the codes of each version.

use chronik_coordinator::GroupRequest;
use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use chronik_protocol::messages::{
    ProducerId, TransactionalId, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use chronik_protocol::offsets::TXN_BY_ID_VERSION;

use super::groups::{INVALID_GROUP_ID, NOT_COORDINATOR, group, string, with_groups};
use super::{Cluster, NONE, UNKNOWN_TOPIC, name, versions};

const KEY: ApiKey = ApiKey::TxnOffsetCommit;

fn request() -> TxnOffsetCommitRequest {
    let topics = ["absent", "orders"].map(|topic| {
        TxnOffsetCommitRequestTopic::default()
            .with_name(name(topic))
            .with_partitions(vec![TxnOffsetCommitRequestPartition::default()])
    });
    TxnOffsetCommitRequest::default()
        .with_transactional_id(TransactionalId(string("id")))
        .with_group_id(group("g"))
        .with_producer_id(ProducerId(7))
        .with_topics(topics.into())
}

#[test]
fn each_version_commits_what_exists() {
    // The differential suite has the later ones.
    for version in versions(KEY).take_while(|it| *it < TXN_BY_ID_VERSION) {
        let check = |cluster: &mut Cluster, request, expected| {
            let response: TxnOffsetCommitResponse = cluster.call(KEY, version, &request);
            let topics = response.topics.iter();
            let codes: Vec<i16> = topics.map(|it| it.partitions[0].error_code).collect();
            assert_eq!(codes, [UNKNOWN_TOPIC, expected], "v{version}");
        };
        let cluster = &mut with_groups(&[1]);
        check(cluster, request(), NONE);
        check(
            cluster,
            request().with_group_id(group("")),
            INVALID_GROUP_ID,
        );
        let unmapped = ErrorCode::InvalidProducerIdMapping.code();
        check(
            cluster,
            request().with_producer_id(ProducerId(-1)),
            unmapped,
        );
        check(&mut with_groups(&[2]), request(), NOT_COORDINATOR);
        let asked = cluster.asked(KEY, version, &request());
        let GroupRequest::CommitTransactional(commit) = &asked[0].1 else {
            panic!("{asked:?}")
        };
        assert_eq!((commit.producer_id.0, commit.joins), (7, version >= 5));
        assert_eq!(commit.offsets.fence.generation_or_epoch, -1);
    }
}
