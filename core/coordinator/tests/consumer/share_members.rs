//! Members of share groups.

use bytes::Bytes;
use chronik_coordinator::{
    CommitOffsets, CommittedPartition, Coordinator, DeleteOffsets, GroupRequest, GroupResponse,
    OffsetsFence, Record, TransactionalCommit,
};
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId};

use crate::classic_client;
use crate::harness::{self, PAUSE_MS, count, topic_id};
use crate::share_client::{Shares, alter};

const A: Option<&[&str]> = Some(&["a"]);

/// Epoch, heartbeat interval, and the number of partitions if they are told.
fn told(shares: &mut Shares, member: &str, epoch: i32) -> (i32, i32, Option<usize>) {
    let told = shares
        .beat(member, epoch, A.filter(|_| epoch == 0))
        .unwrap();
    let partitions = told.assignment.as_deref().map(count);
    (told.member_epoch, told.heartbeat_interval_ms, partitions)
}

#[test]
fn a_member_asks_quickly_until_its_partitions_have_a_state() {
    let mut shares = Shares::new(&[("a", 3)]);
    assert_eq!(told(&mut shares, "m", 0), (2, 100, Some(0)));
    assert_eq!(told(&mut shares, "m", 2), (2, 100, None));
    // One state coordinator is slow. The others do not wait for it.
    let orders = shares.world.coordinator.take_state_orders();
    shares.carry_out(&orders[0]);
    shares.carry_out(&orders[1]);
    shares.world.advance(100);
    assert_eq!(told(&mut shares, "m", 2), (3, 100, Some(2)));
    shares.carry_out(&orders[2]);
    shares.world.advance(0);
    assert_eq!(told(&mut shares, "m", 3), (4, 5_000, Some(3)));
    let records = shares.world.log.len();
    assert_eq!(told(&mut shares, "m", 4), (4, 5_000, None));
    assert_eq!(shares.world.log.len(), records);
}

#[test]
fn nothing_is_revoked_before_it_is_assigned() {
    let mut shares = Shares::new(&[("a", 3)]);
    let (epoch, partitions) = shares.join("m", &["a"]);
    assert_eq!((partitions, shares.join("n", &["a"]).1), (3, 3));
    assert_eq!(shares.join("o", &["a"]).1, 2);
    assert_eq!(told(&mut shares, "m", epoch).2, Some(2));
    let before = shares.describe();
    shares.world.restart();
    assert_eq!(shares.describe(), before);
}

#[test]
fn members_with_other_topics_get_only_their_own() {
    let mut shares = Shares::new(&[("a", 2), ("b", 3)]);
    let (epoch, _) = shares.join("m", &["a", "b"]);
    assert_eq!(shares.join("n", &["a"]).1, 2);
    // It keeps all five.
    assert_eq!(told(&mut shares, "m", epoch).2, None);
    let epoch = shares.describe().unwrap().assignment_epoch;
    let fewer = shares.beat("m", epoch, A).unwrap();
    assert_eq!(count(&fewer.assignment.unwrap()), 2);
}

#[test]
fn bad_heartbeats_are_refused_and_leave_no_trace() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.world.config.share_max_size = 2;
    (shares.world.coordinator).configure(shares.world.config.clone());
    assert_eq!(shares.beat("m", 1, None), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(shares.beat("m", -1, None), Err(ErrorCode::GroupIdNotFound));
    let (epoch, _) = shares.join("m", &["a"]);
    assert_eq!(shares.beat("x", 1, None), Err(ErrorCode::UnknownMemberId));
    shares.join("n", &["a"]);
    let records = shares.world.log.len();
    for (member, epoch, topics, error) in [
        (" ", 0, A, ErrorCode::InvalidRequest),
        ("m", 0, None, ErrorCode::InvalidRequest),
        ("m", 0, Some(&[][..]), ErrorCode::InvalidRequest),
        ("m", -2, None, ErrorCode::InvalidRequest),
        ("m", epoch + 1, None, ErrorCode::FencedMemberEpoch),
        ("m", epoch - 2, None, ErrorCode::FencedMemberEpoch),
        ("x", -1, None, ErrorCode::UnknownMemberId),
        ("x", 0, A, ErrorCode::GroupMaxSizeReached),
    ] {
        let refused = shares.beat(member, epoch, topics);
        assert_eq!(refused, Err(error), "{member} {epoch}");
    }
    assert_eq!(shares.world.log.len(), records);
    // The reply with the newest epoch may have been lost.
    assert!(shares.beat("m", epoch - 1, None).is_ok());
}

#[test]
fn a_group_with_more_partitions_than_a_record_holds_is_not_made() {
    let mut shares = Shares::new(&[("a", 1_000)]);
    shares.world.config.max_batch_bytes = 16 << 10;
    (shares.world.coordinator).configure(shares.world.config.clone());
    assert_eq!(shares.beat("m", 0, A), Err(ErrorCode::UnknownServerError));
    assert!(shares.world.log.is_empty() && shares.world.list().is_empty());
}

#[test]
fn a_silent_member_is_removed_and_its_group_never_expires() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.join("m", &["a"]);
    shares.world.restart();
    shares.world.advance(44_999);
    assert_eq!(shares.describe().unwrap().state, "Stable");
    shares.world.advance(8 * 24 * 3_600_000);
    let listed = shares.world.list().pop().unwrap();
    let listed = (listed.state, listed.group_type, &*listed.protocol_type);
    assert_eq!(listed, ("Empty", "share", "share"));
}

#[test]
fn a_partition_that_is_added_starts_at_0() {
    let mut shares = Shares::new(&[("a", 2)]);
    // The second partition was there before, though the reset does not name it.
    shares.change(&alter("a", &[(0, 7)])).unwrap();
    shares.world.topics.set("a", 3);
    shares.world.restart();
    shares.join("m", &["a"]);
    assert_eq!(shares.starts(), [7, -1, 0]);
    shares.world.topics.set("a", 4);
    assert_eq!(shares.join("m", &["a"]).1, 4);
    assert_eq!(shares.starts(), [7, -1, 0, 0]);
}

#[test]
fn a_deleted_topic_is_forgotten_and_its_successor_is_read_whole() {
    let mut shares = Shares::new(&[("a", 2)]);
    let (epoch, _) = shares.join("m", &["a"]);
    shares.world.topics.delete("a");
    shares.world.delete_offsets_of("a");
    shares.world.advance(PAUSE_MS);
    assert_eq!(told(&mut shares, "m", epoch).2, Some(0));
    assert!(shares.starts().is_empty());
    shares.world.topics.replace("a", 3);
    assert_eq!(shares.join("m", &["a"]).1, 3);
    assert_eq!(shares.starts(), [0; 3]);
}

#[test]
fn all_types_of_group_have_one_namespace() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.join("m", &["a"]);
    shares.leave("m");
    let (world, not_found) = (&mut shares.world, ErrorCode::GroupIdNotFound);
    let records = world.log.len();
    assert_eq!(world.error(harness::join("g", "c", &["a"])), not_found);
    let join = classic_client::join("g", "", classic_client::subscription(&["a"], &[]));
    let joined = world.classic_join(join);
    assert_eq!(joined.error, ErrorCode::InconsistentGroupProtocol);
    let in_transaction = GroupRequest::CommitTransactional(TransactionalCommit {
        transactional_id: "t".into(),
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        joins: false,
        offsets: commit(),
    });
    for request in [GroupRequest::CommitOffsets(commit()), in_transaction] {
        let refused = GroupResponse::CommitOffsets(vec![not_found]);
        assert_eq!(world.ask(request), refused);
    }
    let delete = GroupRequest::DeleteOffsets(DeleteOffsets {
        group_id: "g".to_owned(),
        topics: Vec::new(),
    });
    let refused = GroupResponse::DeleteOffsets(not_found, Vec::new());
    assert_eq!((world.ask(delete), world.log.len()), (refused, records));

    let mut shares = Shares::new(&[("a", 1)]);
    shares.world.ask(GroupRequest::CommitOffsets(commit()));
    assert_eq!(shares.beat("m", 0, A), Err(not_found));
    assert_eq!(shares.change(&alter("a", &[(0, 1)])), Err(not_found));
    assert_eq!(shares.describe(), Err(not_found));
}

#[test]
fn records_have_the_fields_of_kafka() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.join("m", &["a"]);
    let newest = |key: &[u8]| {
        let found = shares.world.log.iter().rfind(|it| it.key == key);
        found.unwrap().value.clone().unwrap()
    };
    let topic = |rest: &[u8]| [&[2][..], &topic_id("a", 0).0[..], rest].concat();
    let partitions = topic(b"\x02\0\0\0\0\0\0");
    let member = b"\0\0\0\x07client\x0b/127.0.0.1\x02\x02a\0";
    assert_eq!(newest(b"\0\x0a\0\x01g\0\x01m"), member[..]);
    assert_eq!(newest(b"\0\x0b\0\x01g").len(), 2 + 4 + 8 + 1);
    let target = [b"\0\0", &partitions[..]].concat();
    assert_eq!(newest(b"\0\x0d\0\x01g\0\x01m"), target);
    let current = [b"\0\0\0\0\0\x03\0\0\0\x02\0", &partitions[..]].concat();
    assert_eq!(newest(b"\0\x0e\0\x01g\0\x01m"), current);
    // Kafka's record of one initialized partition has no tagged fields.
    let initialized = [b"\0\0\x01", &topic(b"\x02a\x02\0\0\0\0")[..]].concat();
    assert!(newest(b"\0\x0f\0\x01g").starts_with(&initialized));
    let record = Record {
        key: Bytes::from_static(b"\0\x0f\0\x01g"),
        value: Some([&initialized[..], b"\0\x01\0"].concat().into()),
    };
    let mut other = Shares::new(&[("a", 1)]);
    other.world.coordinator.replay(&record, 0).unwrap();
    assert_eq!(told(&mut other, "m", 0), (2, 5_000, Some(1)));
}

fn commit() -> CommitOffsets {
    CommitOffsets {
        group_id: "g".to_owned(),
        fence: OffsetsFence {
            member_id: String::new(),
            group_instance_id: None,
            generation_or_epoch: -1,
        },
        retention_ms: None,
        partitions: vec![CommittedPartition {
            topic: "a".to_owned(),
            topic_id: topic_id("a", 0),
            partition: 0,
            offset: Offset(1),
            leader_epoch: -1,
            metadata: String::new(),
        }],
        api_version: 9,
    }
}
