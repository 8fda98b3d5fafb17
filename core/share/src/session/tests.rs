use chronik_model::ErrorCode::{
    InvalidRequest, InvalidShareSessionEpoch, ShareSessionLimitReached, ShareSessionNotFound,
};
use chronik_model::{PartitionIndex, TopicId};

use super::*;

const LIMIT: usize = 2;

fn partitions(indexes: impl IntoIterator<Item = i32>) -> Vec<TopicPartition> {
    let partition = |index| TopicPartition {
        topic_id: TopicId([1; 16]),
        partition: PartitionIndex(index),
    };
    indexes.into_iter().map(partition).collect()
}

fn open(indexes: &[i32]) -> Step {
    Step::Open(partitions(indexes.to_vec()))
}

fn fetch(epoch: i32, named: &[i32], forgotten: &[i32]) -> Step {
    Step::Fetch {
        epoch,
        named: partitions(named.to_vec()),
        forgotten: partitions(forgotten.to_vec()),
    }
}

/// A member, its connection, its step, and the partitions of its session afterwards.
type Row = (char, u8, Step, Result<&'static [i32], ErrorCode>);

fn check(rows: &[Row]) -> Sessions<char, u8> {
    let mut sessions = Sessions::default();
    for (number, (member, connection, step, expected)) in rows.iter().enumerate() {
        let stepped = sessions.step(member, *connection, step.clone(), LIMIT);
        let expected = expected.map(|it| partitions(it.to_vec()));
        assert_eq!(
            stepped.map(|it| it.partitions.to_vec()),
            expected,
            "{number}"
        );
    }
    sessions
}

#[test]
fn each_request_of_both_apis_takes_the_next_epoch() {
    check(&[
        ('a', 1, fetch(1, &[], &[]), Err(ShareSessionNotFound)),
        ('a', 1, Step::Acknowledge(0), Err(InvalidShareSessionEpoch)),
        ('a', 1, open(&[2, 0, 2]), Ok(&[0, 2])),
        ('a', 2, Step::Acknowledge(1), Ok(&[0, 2])),
        ('a', 1, fetch(1, &[5], &[]), Err(InvalidShareSessionEpoch)),
        ('a', 1, fetch(2, &[1, 2, 3], &[3, 0]), Ok(&[1, 2])),
        ('a', 2, Step::Close, Ok(&[1, 2])),
        ('a', 2, Step::Close, Err(ShareSessionNotFound)),
    ]);
}

#[test]
fn a_full_node_lets_a_member_open_its_session_again() {
    check(&[
        ('a', 1, open(&[0]), Ok(&[0])),
        ('b', 2, open(&[0]), Ok(&[0])),
        ('c', 3, open(&[0]), Err(ShareSessionLimitReached)),
        ('a', 4, open(&[1]), Ok(&[1])),
        ('b', 2, Step::Close, Ok(&[0])),
        ('c', 3, open(&[0]), Ok(&[0])),
    ]);
}

#[test]
fn a_session_ends_with_the_connection_that_opened_it_last() {
    let mut sessions = check(&[
        ('a', 1, open(&[0]), Ok(&[0])),
        ('a', 2, open(&[0]), Ok(&[0])),
        ('b', 2, open(&[0]), Ok(&[0])),
        ('a', 3, fetch(1, &[], &[]), Ok(&[0])),
    ]);
    assert_eq!(sessions.hang_up(1), []);
    assert_eq!(sessions.hang_up(3), []);
    assert_eq!(sessions.hang_up(2), [('a', 3), ('b', 2)]);
    assert!(sessions.open.is_empty() && sessions.owned.is_empty());
}

#[test]
fn a_session_has_a_limit_of_partitions() {
    let many: Vec<i32> = (1..).take(MAX_PARTITIONS).collect();
    check(&[
        ('a', 1, open(&[0]), Ok(&[0])),
        ('a', 1, fetch(1, &many, &[]), Err(InvalidRequest)),
        ('a', 1, fetch(2, &[], &[]), Ok(&[0])),
    ]);
}

#[test]
fn the_sessions_of_a_node_have_a_limit_of_partitions_together() {
    let mut sessions = Sessions::default();
    let all = partitions(0..10_000);
    let most = |count: usize| all[..count].to_vec();
    let take = |sessions: &mut Sessions<u8, u8>, member, step| {
        sessions.step(&member, member, step, 2_000).map(drop)
    };
    let grow = |epoch, count| Step::Fetch {
        epoch,
        named: most(count),
        forgotten: Vec::new(),
    };
    for member in 0..50 {
        assert_eq!(
            take(&mut sessions, member, Step::Open(most(10_000))),
            Ok(())
        );
    }
    let full = Err(ShareSessionLimitReached);
    let rows = [
        (50, Step::Open(most(101)), full),
        // A small session has room, and so has one that does not grow.
        (50, Step::Open(most(100)), Ok(())),
        (50, grow(1, 101), full),
        (0, Step::Open(most(10_000)), Ok(())),
        (0, fetch(1, &[-1], &[0, 1]), Ok(())),
        (0, Step::Close, Ok(())),
        (50, grow(2, 10_000), Ok(())),
        (51, Step::Open(most(101)), full),
    ];
    for (number, (member, step, expected)) in rows.into_iter().enumerate() {
        assert_eq!(take(&mut sessions, member, step), expected, "{number}");
    }
    sessions.hang_up(1);
    assert_eq!(take(&mut sessions, 51, Step::Open(most(10_000))), Ok(()));
}

#[test]
fn the_epoch_wraps_to_one() {
    let mut sessions = check(&[('a', 1, open(&[0]), Ok(&[0]))]);
    sessions.open.get_mut(&'a').unwrap().epoch = i32::MAX;
    for epoch in [i32::MAX, 1] {
        assert!(sessions.step(&'a', 1, Step::Acknowledge(epoch), 1).is_ok());
    }
}
