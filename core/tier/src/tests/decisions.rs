//! What a replica decides by the heads alone.

use chronik_model::tier::{Head, Heads, Piece};
use chronik_model::{LeaderEpoch, Offset};

use crate::replica::{Eviction, Log, Source, Space, Takeover, source, takeover, yield_ms};
use crate::round::Retention;

/// The bucket has the offsets from 10 to 100, and the last of them is of epoch 3.
fn head() -> Head {
    let mut head = Head::first(Offset(10), LeaderEpoch(3), 0);
    (head.all.end, head.last_epoch) = (Offset(100), LeaderEpoch(3));
    head
}

fn log(start: i64, end: i64, epoch: Option<i32>) -> Log<impl Fn(Offset) -> Option<LeaderEpoch>> {
    Log {
        local_start: Offset(start),
        end: Offset(end),
        epoch_of: move |_| epoch.map(LeaderEpoch),
    }
}

#[test]
fn a_leader_begins_anew_only_if_it_is_known_to_lack_what_the_bucket_has() {
    let check = |start, end, epoch, expected| {
        assert_eq!(takeover(&head(), &log(start, end, epoch)), expected)
    };
    check(0, 100, Some(3), Takeover::Keep);
    check(100, 150, None, Takeover::Keep);
    check(0, 99, Some(3), Takeover::BeginAnew(Offset(100)));
    check(0, 150, Some(2), Takeover::BeginAnew(Offset(100)));
    check(120, 150, None, Takeover::Gap(Offset(100)));
}

chronik_model::killed_by!(
    DivergedLeaderKeepsLog,
    a_leader_begins_anew_only_if_it_is_known_to_lack_what_the_bucket_has
);

#[test]
fn below_the_exclusive_end_only_the_bucket_is_read() {
    let head = Head {
        exclusive_end: Offset(50),
        ..head()
    };
    let check = |local, offset, expected| {
        assert_eq!(source(&head, Offset(local), Offset(offset)), expected)
    };
    check(0, 9, Source::Deleted);
    check(0, 49, Source::Bucket);
    check(0, 50, Source::Local);
    check(80, 79, Source::Bucket);
}

#[test]
fn local_retention_and_a_short_disk_evict_only_what_is_published() {
    let heads = Heads {
        committed: head(),
        committed_at: Offset::ZERO,
        published: Some(head()),
    };
    let segments = [10, 40, 70, 100, 130].map(|end| Piece {
        end: Offset(end),
        bytes: 10,
        newest_ms: end,
    });
    let check = |change: fn(&mut Eviction), epoch, expected| {
        let mut eviction = Eviction {
            is_admitted: true,
            retention: Retention::default(),
            local_bytes: 55,
            space: Space::of(10, 100),
            yield_ms: None,
            wall_ms: 1000,
        };
        change(&mut eviction);
        assert_eq!(
            eviction.local_start(&heads, &log(0, 140, epoch), segments),
            Offset(expected)
        );
    };
    check(|_| {}, Some(3), 10);
    check(|it| it.retention.ms = Some(950), Some(3), 40);
    check(|it| it.retention.bytes = Some(25), Some(3), 70);
    check(|it| it.space = Space::of(9, 100), Some(3), 10);
    check(|it| it.yield_ms = Some(70), Some(3), 70);
    check(|it| it.yield_ms = Some(i64::MAX), Some(3), 100);
    check(|it| it.space = Space::Full, Some(3), 100);
    check(|it| it.space = Space::Full, Some(2), 10);
    check(|it| it.space = Space::Full, None, 10);
    check(
        |it| (it.space, it.is_admitted) = (Space::Full, false),
        Some(3),
        10,
    );
    assert_eq!(Space::of(4, 100), Space::Full);
}

#[test]
fn a_short_disk_yields_the_oldest_quarter() {
    let segments = |count, mib: u64| (1..=count).rev().map(|ms| (ms, mib << 20)).collect();
    assert_eq!(yield_ms(segments(100, 1024)), 25);
    assert_eq!(yield_ms(segments(20, 1)), 16);
    assert_eq!(yield_ms(segments(15, 1)), i64::MAX);
}
