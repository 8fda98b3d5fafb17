use chronik_coordinator::{
    CommitOffsets, CommittedPartition, DeleteOffsets, FetchOffsets, FetchedTopic, GroupConfig,
    GroupRequest, GroupResponse, OffsetsFence, TransactionalCommit,
};
use chronik_model::batch::ControlKind;
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId, TopicId};

use crate::harness::{PAUSE_MS, World, join, owning, stay, topic_id};

fn fence(member: &str, epoch: i32) -> OffsetsFence {
    OffsetsFence {
        member_id: member.to_owned(),
        group_instance_id: None,
        generation_or_epoch: epoch,
    }
}

fn commit(world: &mut World, fence: OffsetsFence, version: i16, partition: i32) -> ErrorCode {
    committed_as(world, fence, version, (topic_id("a", 0), partition))
}

fn committed_as(
    world: &mut World,
    fence: OffsetsFence,
    version: i16,
    partition: (TopicId, i32),
) -> ErrorCode {
    code(
        world,
        GroupRequest::CommitOffsets(request(fence, version, partition)),
    )
}

fn request(
    fence: OffsetsFence,
    version: i16,
    (topic_id, partition): (TopicId, i32),
) -> CommitOffsets {
    CommitOffsets {
        group_id: "g".to_owned(),
        fence,
        retention_ms: None,
        partitions: vec![CommittedPartition {
            topic: "a".to_owned(),
            topic_id,
            partition,
            offset: Offset(5),
            leader_epoch: -1,
            metadata: String::new(),
        }],
        api_version: version,
    }
}

fn code(world: &mut World, request: GroupRequest) -> ErrorCode {
    match world.ask(request) {
        GroupResponse::CommitOffsets(codes) => codes[0],
        other => panic!("{other:?}"),
    }
}

/// Commits for the topic as it was made for the `life`th time, counted from 0.
fn commit_of(world: &mut World, life: u8, fence: OffsetsFence) -> ErrorCode {
    committed_as(world, fence, 9, (topic_id("a", life), 0))
}

fn fetch(world: &mut World, fence: Option<OffsetsFence>) -> ErrorCode {
    fetch_all(world, fence).0
}

/// Topics of which the group has offsets.
fn committed(world: &mut World) -> Vec<String> {
    let fetched = fetch_all(world, None).1;
    fetched.into_iter().map(|topic| topic.topic).collect()
}

fn fetch_all(world: &mut World, fence: Option<OffsetsFence>) -> (ErrorCode, Vec<FetchedTopic>) {
    let request = FetchOffsets {
        group_id: "g".to_owned(),
        fence,
        topics: None,
        require_stable: false,
        api_version: 9,
    };
    match world.ask(GroupRequest::FetchOffsets(request)) {
        GroupResponse::FetchOffsets(code, fetched) => (code, fetched),
        other => panic!("{other:?}"),
    }
}

#[test]
fn members_commit_and_fetch_at_their_epoch() {
    let mut world = World::new(&[("a", 2)]);
    world.ok(join("g", "m", &["a"]));
    let mut check = |fence: OffsetsFence, version: i16, expected: ErrorCode| {
        assert_eq!(
            commit(&mut world, fence.clone(), version, 0),
            expected,
            "{fence:?}"
        );
    };
    check(fence("m", 1), 9, ErrorCode::None);
    check(fence("m", 1), 8, ErrorCode::UnsupportedVersion);
    check(fence("m", 2), 9, ErrorCode::StaleMemberEpoch);
    check(fence("m", 0), 9, ErrorCode::StaleMemberEpoch);
    check(fence("other", 1), 9, ErrorCode::UnknownMemberId);
    check(fence("", -1), 9, ErrorCode::UnknownMemberId);
    let mut check = |fence: Option<OffsetsFence>, expected: ErrorCode| {
        assert_eq!(fetch(&mut world, fence.clone()), expected, "{fence:?}");
    };
    check(None, ErrorCode::None);
    check(Some(fence("m", 1)), ErrorCode::None);
    check(Some(fence("m", 2)), ErrorCode::StaleMemberEpoch);
    check(Some(fence("m", 0)), ErrorCode::StaleMemberEpoch);
    check(Some(fence("other", 1)), ErrorCode::UnknownMemberId);

    world.ok(stay("g", "m", -1));
    assert_eq!(commit(&mut world, fence("", -1), 9, 0), ErrorCode::None);
}

#[test]
fn what_was_given_before_the_newest_epoch_may_be_committed() {
    let mut world = World::new(&[("a", 2)]);
    world.ok(join("g", "1", &["a"]));
    world.advance(PAUSE_MS);
    world.ok(join("g", "2", &["a"]));
    world.ok(stay("g", "1", 1));
    let kept = world.describe("g").members[0].target_assignment[0]
        .partitions
        .partitions[0];
    assert_eq!(
        commit(&mut world, fence("1", 1), 9, 1 - kept),
        ErrorCode::None
    );
    world.ok(owning("g", "1", 1, &[("a", &[kept])]));
    // At epoch 2 now, of which it may not have heard: what it kept is still its own.
    assert_eq!(commit(&mut world, fence("1", 1), 9, kept), ErrorCode::None);
    let stale = ErrorCode::StaleMemberEpoch;
    assert_eq!(commit(&mut world, fence("1", 1), 9, 1 - kept), stale);
    world.ok(stay("g", "2", 2));
    assert_eq!(commit(&mut world, fence("2", 1), 9, 1 - kept), stale);
    assert_eq!(
        commit(&mut world, fence("2", 2), 9, 1 - kept),
        ErrorCode::None
    );
}

#[test]
fn a_transaction_commits_with_a_member_or_without_any() {
    let mut world = World::new(&[("a", 1)]);
    world.ok(join("g", "m", &["a"]));
    for (fence, expected) in [
        (fence("m", 1), ErrorCode::None),
        // KAFKA-18060: old producers name no member, although the group has some.
        (fence("", -1), ErrorCode::None),
        (fence("m", 0), ErrorCode::StaleMemberEpoch),
        (fence("m", 2), ErrorCode::StaleMemberEpoch),
        (fence("other", 1), ErrorCode::UnknownMemberId),
    ] {
        let request = GroupRequest::CommitTransactional(TransactionalCommit {
            transactional_id: "id".into(),
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(0),
            joins: false,
            offsets: request(fence, 3, (topic_id("a", 0), 0)),
        });
        assert_eq!(code(&mut world, request), expected);
    }
    assert!(committed(&mut world).is_empty());
    (world.coordinator).end_transaction(ProducerId(1), ControlKind::Commit);
    assert_eq!(committed(&mut world), ["a"]);
}

#[test]
fn offsets_of_subscribed_topics_are_not_deleted() {
    let mut world = World::new(&[("a", 1), ("b", 1)]);
    world.ok(join("g", "m", &["a"]));
    let request = DeleteOffsets {
        group_id: "g".to_owned(),
        topics: vec![("a".to_owned(), vec![0]), ("b".to_owned(), vec![0])],
    };
    let deleted = world.ask(GroupRequest::DeleteOffsets(request));
    let codes = vec![ErrorCode::GroupSubscribedToTopic, ErrorCode::None];
    assert_eq!(
        deleted,
        GroupResponse::DeleteOffsets(ErrorCode::None, codes)
    );
}

#[test]
fn offsets_of_a_topic_say_nothing_of_the_next_one_of_its_name() {
    let mut world = World::new(&[("a", 2)]);
    world.ok(join("g", "m", &["a"]));
    assert_eq!(commit(&mut world, fence("m", 1), 9, 0), ErrorCode::None);
    assert_eq!(committed(&mut world), ["a"]);
    world.topics.replace("a", 2);
    assert_eq!(committed(&mut world), [""; 0]);
}

#[test]
fn deleted_topics_take_their_offsets_along_though_the_coordinator_was_away() {
    let mut world = World::new(&[("a", 2), ("b", 1)]);
    world.ok(join("g", "m", &["a"]));
    assert_eq!(commit(&mut world, fence("m", 1), 9, 0), ErrorCode::None);
    let records = world.log.len();
    world.restart();
    assert_eq!(world.log.len(), records, "the topic is still there");
    world.topics.replace("a", 2);
    world.restart();
    assert_eq!(world.log.len(), records + 1);
    assert_eq!(world.log[records].value, None);
}

#[test]
fn a_deletion_spares_what_was_committed_for_the_next_topic_of_the_name() {
    let mut world = World::new(&[("a", 2)]);
    world.ok(join("g", "m", &["a"]));
    world.topics.replace("a", 2);
    assert_eq!(commit_of(&mut world, 1, fence("m", 1)), ErrorCode::None);
    world.delete_offsets_of("a");
    assert_eq!(committed(&mut world), ["a"]);
}

/// Who has nothing new to commit does not commit, and may still be replaced.
#[test]
fn offsets_expire_from_when_the_last_member_left() {
    let config = GroupConfig {
        offsets_retention_ms: 100_000,
        offsets_retention_check_interval_ms: 1_000,
        ..GroupConfig::default()
    };
    let mut world = World::with_config(&[("a", 2)], config);
    // Expired offsets are looked for from when all are loaded.
    world.restart();
    world.ok(join("g", "m", &["a"]));
    assert_eq!(commit(&mut world, fence("m", 1), 9, 0), ErrorCode::None);
    for _ in 0..20 {
        world.advance(10_000);
        world.ok(stay("g", "m", 1));
    }
    world.ok(stay("g", "m", -1));
    world.advance(10_000);
    world.restart();
    world.advance(80_000);
    assert_eq!(
        committed(&mut world),
        ["a"],
        "a restart does not forget when it left"
    );
    world.advance(20_000);
    assert_eq!(committed(&mut world), [""; 0]);
}
