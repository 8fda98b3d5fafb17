//! From topics to tasks, and from one member to another.

use chronik_coordinator::StreamsResponse;
use chronik_model::ErrorCode;
use chronik_model::streams::{Heartbeat, InternalTopic, Status, TaskOffset};

use super::{Thread, describe, error, fail_over, ok, send, settle, statuses, topology, world};
use crate::harness::World;

#[test]
fn a_group_gets_tasks_when_its_topics_are_there() {
    let (world, mut a) = (&mut World::new(&[]), Thread::new("a", "p"));
    let reply = a.beat(world);
    assert_eq!(
        statuses(&reply),
        [Status::ASSIGNMENT_DELAYED, Status::MISSING_SOURCE_TOPICS]
    );
    // Kafka Streams gives up on a missing source after two intervals.
    assert_eq!(
        (reply.member_epoch, reply.heartbeat_interval_ms),
        (1, 5_000)
    );
    assert_eq!(describe(world).state, "NotReady");

    world.topics.set("in", 2);
    let StreamsResponse::Heartbeat(reply, missing) = send(world, a.says()) else {
        panic!("it is refused")
    };
    assert_eq!(statuses(&reply)[1], Status::MISSING_INTERNAL_TOPICS);
    let changelog = topology().subtopologies.remove(0).changelogs.remove(0);
    assert_eq!(
        missing,
        [InternalTopic {
            partitions: 2,
            ..changelog
        }]
    );

    world.topics.set("log", 2);
    world.advance(1_000);
    let reply = a.beat(world);
    assert_eq!(
        (statuses(&reply), reply.heartbeat_interval_ms),
        (vec![Status::ASSIGNMENT_DELAYED], 2_000)
    );
    assert_eq!(describe(world).state, "Assigning");
    world.advance(2_000);
    let reply = a.beat(world);
    assert_eq!(
        (statuses(&reply), reply.heartbeat_interval_ms),
        (vec![], 5_000)
    );
    assert_eq!(a.runs().0, [0, 1]);

    world.advance(300);
    assert_eq!(Thread::new("b", "q").beat(world).heartbeat_interval_ms, 700);

    world.advance(700);
    world.topics.set("in", 3);
    assert_eq!(
        statuses(&a.beat(world)),
        [Status::INCORRECTLY_PARTITIONED_TOPICS]
    );
    assert_eq!(a.runs().0, []);
}

#[test]
fn a_stable_group_is_described_as_stable_right_after_a_failover() {
    let world = &mut world(2, 0);
    let mut a = Thread::joined(world, "a", "p");
    fail_over(world);
    let group = describe(world);
    let parts = group.topology.unwrap().1.unwrap();
    assert_eq!(
        (&*group.state, parts[0].changelogs[0].partitions),
        ("Stable", 2)
    );
    let records = world.log.len();
    assert_eq!(a.beat(world).tasks, None);
    assert_eq!(world.log.len(), records, "a failover starts no rebalance");
}

#[test]
fn a_task_moves_when_its_holder_has_given_it_up() {
    let world = &mut world(2, 0);
    let mut a = Thread::joined(world, "a", "p");
    let mut b = Thread::joined(world, "b", "q");
    let still_running = a.says();
    a.beat(world);
    assert_eq!((a.epoch, a.runs().0), (2, vec![0]));
    ok(world, still_running);
    fail_over(world);
    b.beat(world);
    assert_eq!((b.epoch, b.runs().0), (3, vec![]));
    assert_eq!(describe(world).state, "Reconciling");
    a.beat(world);
    b.beat(world);
    assert_eq!((a.epoch, b.runs().0), (3, vec![1]));
    assert_eq!(describe(world).state, "Stable");
}

#[test]
fn a_standby_takes_over_after_it_was_given_up_as_a_standby() {
    let world = &mut world(2, 1);
    let (mut a, mut b) = (Thread::new("a", "p"), Thread::new("b", "q"));
    settle(world, &mut [&mut a, &mut b]);
    assert_eq!(
        [a.runs(), b.runs()],
        [(vec![0], vec![1]), (vec![1], vec![0])]
    );
    ok(world, a.leaves(-1));
    b.beat(world);
    assert_eq!(b.runs(), (vec![1], vec![]));
    b.beat(world);
    assert_eq!(b.runs(), (vec![0, 1], vec![]));
}

#[test]
fn a_groups_own_number_of_standbys_counts_from_the_next_heartbeat() {
    let world = &mut world(1, 0);
    let (mut a, mut b) = (Thread::new("a", "p"), Thread::new("b", "q"));
    settle(world, &mut [&mut a, &mut b]);
    let mut own = world.config.streams;
    own.standby_replicas = 1;
    world.config.own_streams = std::sync::Arc::new([("g".to_owned(), own)].into());
    world.restart();
    b.beat(world);
    assert_eq!(b.runs(), (vec![], vec![0]));
}

#[test]
fn a_member_that_has_missed_a_reply_is_told_again() {
    let world = &mut world(2, 0);
    let (mut a, mut b) = (
        Thread::joined(world, "a", "p"),
        Thread::joined(world, "b", "q"),
    );
    for round in 0..2 {
        for thread in [&mut a, &mut b] {
            let lost = ok(world, thread.says());
            assert_eq!(thread.beat(world).tasks, lost.tasks, "{round} {thread:?}");
        }
    }
    assert_eq!([a.runs().0, b.runs().0], [[0], [1]]);
}

#[test]
fn a_member_that_keeps_a_task_for_too_long_is_removed() {
    let world = &mut world(2, 0);
    let (a, mut b) = (
        Thread::joined(world, "a", "p"),
        Thread::joined(world, "b", "q"),
    );
    for _ in 0..3 {
        ok(world, a.says());
        b.beat(world);
        assert_eq!(b.runs().0, []);
        world.advance(10_000);
    }
    assert_eq!(error(world, a.says()), ErrorCode::UnknownMemberId);
    b.beat(world);
    assert_eq!(b.runs().0, [0, 1]);
}

#[test]
fn a_member_may_report_only_tasks_that_there_are_or_that_it_was_given() {
    let world = &mut world(3, 0);
    let mut a = Thread::joined(world, "a", "p");
    for task in [("0", 3), ("0", -1), ("1", 0)] {
        let active = Some(vec![(task.0.to_owned(), vec![task.1])]);
        assert_eq!(
            error(world, Heartbeat { active, ..a.says() }),
            ErrorCode::InvalidRequest
        );
    }
    world.topics.replace("in", 1);
    world.topics.replace("log", 1);
    settle(world, &mut [&mut a]);
    assert_eq!(a.runs().0, [0]);
}

#[test]
fn a_task_goes_to_the_member_that_reports_its_state() {
    let world = &mut world(1, 0);
    let (mut a, mut b, mut c) = (
        Thread::new("a", "p"),
        Thread::new("b", "q"),
        Thread::new("c", "r"),
    );
    settle(world, &mut [&mut a, &mut b, &mut c]);
    let offsets = [0, 7].map(|partition| TaskOffset {
        subtopology: "0".to_owned(),
        partition,
        offset: 9,
    });
    ok(
        world,
        Heartbeat {
            task_offsets: Some(offsets.to_vec()),
            ..c.says()
        },
    );
    assert_eq!(describe(world).members[2].task_offsets, offsets[..1]);
    ok(world, a.leaves(-1));
    settle(world, &mut [&mut b, &mut c]);
    assert_eq!(c.runs().0, [0]);
}

#[test]
fn endpoints_are_told_by_process_whenever_they_differ_from_what_the_member_knows() {
    let world = &mut world(2, 1);
    let (mut a, mut b, mut c) = (
        Thread::new("a", "p"),
        Thread::new("b", "p"),
        Thread::new("c", "q"),
    );
    settle(world, &mut [&mut a, &mut b]);
    let told = a.beat(world);
    let endpoints = told.endpoints.unwrap();
    assert_eq!((endpoints.len(), &*endpoints[0].endpoint.host), (1, "p"));
    assert_eq!(endpoints[0].active, [("in".to_owned(), vec![0, 1])]);
    let knowing = |thread: &Thread| Heartbeat {
        endpoint_epoch: told.endpoint_epoch,
        ..thread.says()
    };
    fail_over(world);
    assert_eq!(ok(world, knowing(&a)).endpoints, None);

    settle(world, &mut [&mut c, &mut a, &mut b]);
    fail_over(world);
    let endpoints = ok(world, knowing(&a)).endpoints.unwrap();
    assert_eq!(endpoints[1].standby, [("in".to_owned(), vec![0, 1])]);
}

#[test]
fn a_member_hears_that_it_has_lost_a_task_that_it_had_not_begun() {
    let world = &mut world(2, 0);
    let mut a = Thread::joined(world, "a", "p");
    assert_eq!(a.runs().0, [0, 1]);
    let mut b = Thread::joined(world, "b", "q");
    // It runs only the first of its tasks so far. The reply that takes the second away is lost.
    a.tasks.active[0].1 = vec![0];
    let lost = ok(world, a.says());
    assert_eq!(lost.tasks.as_ref(), Some(&a.tasks));
    b.beat(world);
    assert_eq!(b.runs().0, [1]);
    assert_eq!(a.beat(world).tasks, lost.tasks);
    assert_eq!(a.beat(world).tasks, None);
}
