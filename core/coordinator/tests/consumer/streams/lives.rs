//! How members and groups come and go, and what they may do with offsets.

use chronik_coordinator::{
    CommitOffsets, CommittedPartition, Coordinator, FetchOffsets, GroupRequest, GroupResponse,
    OffsetsFence, Record, TransactionalCommit,
};
use chronik_model::streams::{Heartbeat, Status, Topology};
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId};

use super::{Thread, describe, error, fail_over, ok, settle, statuses, topology, world};
use crate::classic_client;
use crate::harness::{self, World, topic_id};

#[test]
fn bad_heartbeats_make_no_group() {
    type Change = fn(&mut Heartbeat);
    const INVALID: ErrorCode = ErrorCode::InvalidRequest;
    fn part(said: &mut Heartbeat) -> &mut chronik_model::streams::Subtopology {
        &mut said.topology.as_mut().unwrap().subtopologies[0]
    }
    let world = &mut world(1, 0);
    let cases: [(Change, ErrorCode); 15] = [
        (|it| it.member_id.clear(), INVALID),
        (|it| it.group_id.clear(), INVALID),
        (|it| it.instance_id = Some(String::new()), INVALID),
        (|it| it.rebalance_timeout_ms = -1, INVALID),
        (|it| it.topology = None, INVALID),
        (|it| it.standby = None, INVALID),
        (
            |it| it.active = Some(vec![("0".to_owned(), vec![0])]),
            INVALID,
        ),
        (|it| it.member_epoch = 1, INVALID),
        (|it| (it.member_epoch, it.topology) = (-2, None), INVALID),
        (|it| (it.member_epoch, it.topology) = (-3, None), INVALID),
        (
            |it| part(it).source_patterns.push("a.*".to_owned()),
            INVALID,
        ),
        (
            |it| part(it).changelogs[0].partitions = 1,
            ErrorCode::StreamsInvalidTopology,
        ),
        (
            |it| it.client_tags = Some(vec![("k".repeat(30_000), String::new()); 40]),
            ErrorCode::UnknownServerError,
        ),
        (
            |it| (it.member_epoch, it.topology) = (1, None),
            ErrorCode::UnknownMemberId,
        ),
        (
            |it| (it.member_epoch, it.topology) = (-1, None),
            ErrorCode::GroupIdNotFound,
        ),
    ];
    for (index, (change, expected)) in cases.into_iter().enumerate() {
        let mut said = Thread::new("a", "p").says();
        change(&mut said);
        assert_eq!(error(world, said), expected, "case {index}");
    }
    assert_eq!(world.list(), []);
}

#[test]
fn a_fenced_member_joins_again_also_when_the_group_is_full() {
    let world = &mut world(2, 0);
    world.config.streams_max_size = 1;
    world.restart();
    let a = Thread::joined(world, "a", "p");
    assert_eq!(
        error(world, Thread::new("b", "q").says()),
        ErrorCode::GroupMaxSizeReached
    );
    for member_epoch in [1, 3] {
        assert_eq!(
            error(
                world,
                Heartbeat {
                    member_epoch,
                    ..a.says()
                }
            ),
            ErrorCode::FencedMemberEpoch
        );
    }
    let again = Thread::joined(world, "a", "p");
    assert_eq!((again.epoch, again.runs()), (a.epoch, a.runs()));
}

#[test]
fn a_static_member_gets_its_tasks_back_without_a_rebalance() {
    let world = &mut world(2, 0);
    let of_instance = |id: &str| Thread {
        instance: Some("one".to_owned()),
        ..Thread::new(id, "p")
    };
    let (mut a, mut b, mut next) = (of_instance("a"), Thread::new("b", "q"), of_instance("next"));
    settle(world, &mut [&mut a, &mut b]);
    assert_eq!(error(world, next.says()), ErrorCode::UnreleasedInstanceId);
    assert_eq!(ok(world, a.leaves(-2)).member_epoch, -2);
    fail_over(world);
    assert_eq!(b.beat(world).tasks, None);
    next.beat(world);
    assert_eq!((next.epoch, next.runs()), (a.epoch, a.runs()));
    assert_eq!(error(world, a.says()), ErrorCode::FencedInstanceId);
    assert_eq!(describe(world).state, "Stable");

    ok(world, next.leaves(-2));
    for _ in 0..2 {
        world.advance(25_000);
        b.beat(world);
    }
    assert_eq!(b.runs().0, [0, 1]);
}

#[test]
fn only_an_empty_group_takes_another_topology() {
    let world = &mut world(1, 0);
    world.topics.set("more", 1);
    let mut changed = Topology {
        epoch: 1,
        ..topology()
    };
    changed.subtopologies[0].sources.push("more".to_owned());
    let new = Heartbeat {
        topology: Some(changed),
        ..Thread::new("new", "p").says()
    };
    let a = Thread::joined(world, "a", "p");
    assert_eq!(commit(world, &a, 0), ErrorCode::None);
    assert_eq!(error(world, new.clone()), ErrorCode::InvalidRequest);
    ok(world, a.leaves(-1));
    let told = ok(world, new);
    assert_eq!(told.endpoints.unwrap()[0].active.len(), 2);
    fail_over(world);
    assert_eq!(committed(world), 1);
    assert_eq!(
        statuses(&Thread::new("old", "q").beat(world)),
        [Status::STALE_TOPOLOGY]
    );
}

#[test]
fn a_shutdown_reaches_all_members_and_ends_with_the_last() {
    let world = &mut world(2, 0);
    let a = Thread::joined(world, "a", "p");
    let mut b = Thread {
        instance: Some("one".to_owned()),
        ..Thread::new("b", "q")
    };
    b.beat(world);
    ok(
        world,
        Heartbeat {
            shutdown: true,
            ..a.leaves(-1)
        },
    );
    assert_eq!(statuses(&b.beat(world)), [Status::SHUTDOWN_APPLICATION]);
    ok(world, b.leaves(-2));
    assert_eq!(statuses(&Thread::new("c", "p").beat(world)), []);
}

fn offsets(member: &str, epoch: i32, partition: i32) -> CommitOffsets {
    CommitOffsets {
        group_id: "g".to_owned(),
        fence: OffsetsFence {
            member_id: member.to_owned(),
            group_instance_id: None,
            generation_or_epoch: epoch,
        },
        retention_ms: None,
        partitions: vec![CommittedPartition {
            topic: "in".to_owned(),
            topic_id: topic_id("in", 0),
            partition,
            offset: Offset(5),
            leader_epoch: -1,
            metadata: String::new(),
        }],
        api_version: 9,
    }
}

fn code(world: &mut World, request: GroupRequest) -> ErrorCode {
    match world.ask(request) {
        GroupResponse::CommitOffsets(codes) => codes[0],
        GroupResponse::Delete(code) => code,
        other => panic!("{other:?}"),
    }
}

fn commit(world: &mut World, thread: &Thread, partition: i32) -> ErrorCode {
    code(
        world,
        GroupRequest::CommitOffsets(offsets(&thread.id, thread.epoch, partition)),
    )
}

/// The number of topics of which the group has offsets.
fn committed(world: &mut World) -> usize {
    let group_id = "g".to_owned();
    let fetch = FetchOffsets {
        group_id,
        fence: None,
        topics: None,
        require_stable: false,
        api_version: 9,
    };
    match world.ask(GroupRequest::FetchOffsets(fetch)) {
        GroupResponse::FetchOffsets(ErrorCode::None, topics) => topics.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_older_epoch_commits_for_the_tasks_that_were_active_since_then() {
    use ErrorCode::{StaleMemberEpoch, UnknownMemberId};
    let world = &mut world(2, 1);
    let (mut a, mut b) = (Thread::new("a", "p"), Thread::new("b", "q"));
    settle(world, &mut [&mut a, &mut b]);
    fail_over(world);
    for (member, epoch, partition, expected) in [
        ("a", 3, 0, ErrorCode::None),
        ("a", 2, 0, ErrorCode::None),
        ("a", 1, 0, StaleMemberEpoch),
        ("a", 4, 0, StaleMemberEpoch),
        ("a", 2, 1, StaleMemberEpoch),
        ("b", 2, 1, StaleMemberEpoch),
        ("c", 3, 0, UnknownMemberId),
    ] {
        let offsets = offsets(member, epoch, partition);
        assert_eq!(
            code(world, GroupRequest::CommitOffsets(offsets.clone())),
            expected,
            "{offsets:?}"
        );
        let commit = TransactionalCommit {
            transactional_id: "t".into(),
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(0),
            joins: false,
            offsets,
        };
        assert_eq!(
            code(world, GroupRequest::CommitTransactional(commit)),
            expected
        );
    }
    assert_eq!(
        code(world, GroupRequest::CommitOffsets(offsets("", -1, 0))),
        UnknownMemberId
    );
}

#[test]
fn an_empty_classic_group_becomes_a_streams_group_and_back_with_its_offsets() {
    let world = &mut world(1, 0);
    let kind = |world: &mut World| world.list()[0].group_type;
    let classic = || {
        let mut join = classic_client::join("g", "", classic_client::subscription(&["in"], &[]));
        join.requires_known_member_id = false;
        GroupRequest::Join(join)
    };
    assert_eq!(
        code(world, GroupRequest::CommitOffsets(offsets("", -1, 0))),
        ErrorCode::None
    );
    for _ in 0..2 {
        let a = Thread::joined(world, "a", "p");
        fail_over(world);
        let GroupResponse::Join(refused) = world.ask(classic()) else {
            panic!("it is no answer to a join")
        };
        assert_eq!(refused.error, ErrorCode::InconsistentGroupProtocol);
        assert_eq!(
            world.error(harness::join("g", "c", &["in"])),
            ErrorCode::GroupIdNotFound
        );
        assert_eq!((kind(world), committed(world)), ("streams", 1));

        ok(world, a.leaves(-1));
        world.send(classic());
        assert_eq!(
            error(world, Thread::new("a", "p").says()),
            ErrorCode::GroupIdNotFound
        );
        world.advance(1_000_000);
        world.restart();
        assert_eq!((kind(world), committed(world)), ("classic", 1));
    }
}

#[test]
fn a_group_goes_with_all_its_records_when_it_is_deleted_or_has_expired() {
    for expires in [false, true] {
        let world = &mut world(1, 0);
        world.config.offsets_retention_ms = 1_000_000;
        world.restart();
        let mut a = Thread::joined(world, "a", "p");
        commit(world, &a, 0);
        let delete = || GroupRequest::Delete {
            group_id: "g".to_owned(),
        };
        assert_eq!(code(world, delete()), ErrorCode::NonEmptyGroup);
        for _ in 0..50 {
            world.advance(40_000);
            a.beat(world);
        }
        // The session ends, and the retention begins.
        world.advance(900_000);
        assert_eq!(
            (describe(world).state, committed(world)),
            ("Empty".to_owned(), 1)
        );
        if expires {
            world.advance(900_000);
        } else {
            assert_eq!(code(world, delete()), ErrorCode::None);
        }
        assert_eq!(world.list(), []);
        let compacted: std::collections::BTreeMap<_, _> =
            world.log.iter().map(|it| (&it.key, &it.value)).collect();
        assert!(compacted.values().all(|value| value.is_none()));
    }
}

/// Keys and values that the classes of Kafka 4.3.1 have written. The hash of the topics is all ones.
const OF_KAFKA: &str = "
    0017000167 0000000000000202300203696e0102046c6f6700000000000302026b027600000101020200000101000000
    0013000167000161 0000000007636c69656e740b2f3132372e302e302e31000075300000000002700102709c40000100
    0011000167 000000000002111111111111111102000400000000011902156e756d2e7374616e6462792e7265706c69636173023000
    0015000167000161 000002023003000000000000000100010100
    0014000167 0000000000020100080000018bcfe56800
    0016000167000161 0000000000020000000001020230030000000000000001010009030000000200000002010101010100";

#[test]
fn records_are_those_of_kafka_and_a_cut_one_is_an_error() {
    let world = &mut world(2, 0);
    Thread::joined(world, "a", "p");
    let hex = |bytes: &[u8]| {
        bytes
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .concat()
    };
    let written = world
        .log
        .iter()
        .flat_map(|it| [hex(&it.key), hex(it.value.as_ref().unwrap())]);
    let mut written: Vec<String> = written.collect();
    // Kafka writes the member before the group epoch.
    written[2..6].rotate_left(2);
    written[5].replace_range(12..28, &"1".repeat(16));
    assert_eq!(written, OF_KAFKA.split_whitespace().collect::<Vec<_>>());
    for Record { key, value } in world.log.clone() {
        let value = value.unwrap();
        for length in 0..value.len() {
            let cut = Record {
                key: key.clone(),
                value: Some(value.slice(..length)),
            };
            assert!(world.coordinator.replay(&cut, 0).is_err());
        }
    }
}
