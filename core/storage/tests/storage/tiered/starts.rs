//! Eviction, the log start of the head, and bases.

use chronik_model::batch::{BatchHeader, BatchMut};
use chronik_model::{LeaderEpoch, Mono, Now, Offset};
use chronik_sim_disk::Losses;
use chronik_storage::log::partition_log::sequenced;
use chronik_storage::log::producers::{SequenceCheck, SequenceError};
use chronik_storage::log::{Base, BaseError, LogConfig, MAX_BASE_PRODUCERS};
use chronik_storage::{LogStore, store::StoreLimits};

use super::super::model::{COMPACTION, partition};
use super::truth::{TRUTH, data, headers, producers_of};
use super::{DURABLE, LAZY, Replica, tiered};

const ZERO: Offset = Offset::ZERO;

#[test]
fn an_eviction_takes_whole_segments_and_their_files_go_once_it_is_durable() {
    let mut replica = Replica::with(TRUTH.end_of(40), DURABLE);
    let (third, files) = (replica.log().segments[2].base_offset, replica.files());
    replica.evict(third + 1);
    assert_eq!(replica.starts(), (ZERO, third));
    replica.shell.work(100).unwrap();
    assert_eq!(replica.files(), files);
    assert_eq!(replica.crashed().starts(), (ZERO, ZERO));
    replica.drain().unwrap();
    assert_eq!(replica.files(), files[2..]);
    assert_eq!(replica.crashed().restarted().starts(), (ZERO, third));
}

#[test]
fn an_eviction_keeps_epochs_and_producers_that_no_checkpoint_has() {
    for flush_messages in [DURABLE, LAZY] {
        let found = Replica::with(TRUTH.end_of(3), flush_messages).dies_everywhere(|replica| {
            (0..22).for_each(|_| replica.copy());
            replica.drain()?;
            replica.shell.store.roll(replica.slot);
            replica.evict(TRUTH.end_of(25));
            replica.drain()?;
            replica.evict(TRUTH.end_of(25));
            replica.drain()
        });
        assert_eq!(found, [(ZERO, ZERO), (ZERO, TRUTH.end_of(25))]);
    }
}

#[test]
fn without_checkpoints_the_head_gives_the_log_start_back() {
    let mut replica = Replica::with(TRUTH.end_of(40), DURABLE);
    replica.evict(TRUTH.end_of(30));
    let local_start = replica.log().local_start;
    // Each start begins a journal of its own.
    let mut replica = replica.restarted();
    replica.copy_to(TRUTH.end_of(41));
    let mut replica = replica.comes_back_by_scan(replica.shell.disk.clone());
    assert_eq!(replica.starts(), (local_start, local_start));
    replica.set_log_start(Offset(3));
    assert_eq!(replica.log().epochs.of_offset(local_start - 1), None);
    assert_eq!(replica.restarted().starts(), (Offset(3), local_start));
}

#[test]
fn the_log_start_moves_below_the_local_start_and_past_it() {
    let mut replica = Replica::with(TRUTH.end_of(40), DURABLE);
    replica.evict(TRUTH.end_of(30));
    let (local_start, end) = (replica.log().local_start, replica.log().log_end);
    for (start, expected) in [
        (Offset(25), (Offset(25), local_start)),
        (local_start + 1, (local_start + 1, local_start + 1)),
        (end + 9, (end, end)),
    ] {
        replica.set_log_start(start);
        replica.drain().unwrap();
        replica = replica.crashed();
        assert_eq!(replica.starts(), expected);
        assert_eq!(replica.log().epochs.of_offset(expected.0 - 1), None);
    }
}

#[test]
fn a_base_is_taken_whole_or_not_at_all() {
    let (start, end) = (Offset(5), TRUTH.end_of(70));
    for flush_messages in [DURABLE, LAZY] {
        let found = Replica::with(TRUTH.end_of(12), flush_messages).dies_everywhere(|replica| {
            replica.promises.log_start = start;
            replica.begin_at(end);
            replica.copy();
            replica.drain()
        });
        assert_eq!(found, [(ZERO, ZERO), (start, end)]);
    }
}

#[test]
fn a_checkpoint_that_is_ahead_of_the_journal_has_the_whole_base() {
    let mut replica = Replica::with(TRUTH.end_of(12), DURABLE);
    replica
        .shell
        .store
        .truncate(replica.slot, TRUTH.end_of(5), None);
    replica.begin_at(TRUTH.end_of(90));
    replica.promises.end = ZERO;
    replica.begin_at(TRUTH.end_of(70));
    replica.copy();
    replica.shell.checkpoint_now().unwrap();
    let replica = replica.crashed();
    assert_eq!(replica.starts(), (ZERO, TRUTH.end_of(70)));
    let last = headers(&TRUTH.bytes(TRUTH.end_of(66)..replica.log().log_end));
    assert!(last[..4].iter().any(|it| !it.is_control()));
    for (index, header) in last.iter().enumerate().filter(|it| !it.1.is_control()) {
        let batch = sequenced(header).unwrap();
        let check = replica.log().producers.check(&batch);
        let mut later = last[index..].iter();
        if later.any(|it| it.is_control() && it.producer_id() == batch.producer_id) {
            assert_eq!(check, Err(SequenceError::Reused(batch.first_sequence)));
        } else {
            assert!(matches!(check, Ok(SequenceCheck::Duplicate(_))));
        }
    }
}

#[test]
fn a_base_that_is_older_than_the_log_start_names_no_epoch() {
    let mut replica = Replica::with(ZERO, DURABLE);
    let (base, end) = (TRUTH.base(TRUTH.end_of(20)), TRUTH.end_of(70));
    let store = &mut replica.shell.store;
    let begun = store.begin_at_base(replica.slot, end..end, base, Some(9));
    assert_eq!(begun, Ok(()));
    replica.drain().unwrap();
    assert_eq!(replica.shell.tokens, [9]);
    let left = replica.shell.disk.after_exactly(None, Some(Losses::All));
    let replica = Replica::start(left, DURABLE, replica.promises);
    assert_eq!(replica.starts(), (end, end));
    assert_eq!(replica.log().epochs.latest(), None);
    let producers = producers_of(replica.log());
    assert_eq!(producers, TRUTH.producers(TRUTH.end_of(20)));
}

#[test]
fn a_base_that_is_refused_changes_nothing() {
    let mut replica = Replica::with(TRUTH.end_of(12), DURABLE);
    let good = TRUTH.base(TRUTH.end_of(20));
    let damaged = Base {
        producers: good.producers.slice(..30),
        ..good.clone()
    };
    for (start, end, base, expected) in [
        (0, 40, &damaged, BaseError::Damaged),
        (41, 40, good, BaseError::Offsets),
        (-1, 40, good, BaseError::Offsets),
        (0, i64::MAX, good, BaseError::Offsets),
    ] {
        let store = &mut replica.shell.store;
        let begun = store.begin_at_base(replica.slot, Offset(start)..Offset(end), base, None);
        assert_eq!((begun, store.wants_commit()), (Err(expected), false));
    }
    assert_eq!(replica.log().log_end, TRUTH.end_of(12));
}

#[test]
fn a_base_has_the_newest_producers_and_fits_a_frame() {
    let mut leader = LogStore::new(StoreLimits::default(), 1, 1);
    let slot = leader.create(partition(1), "t", tiered(DURABLE));
    for index in 0..10_500 {
        let mut batch = data(index + 3, 0);
        let mut header = BatchMut::new(&mut batch).unwrap();
        header.assign(Offset(2 * index), LeaderEpoch(0));
        leader.append_copy(slot, &BatchHeader::parse(&batch).unwrap(), &batch);
    }
    let log = leader.log(slot).unwrap();
    assert_eq!(log.base_below(log.log_end + 1), None);
    let (end, base) = (Offset(20_400), log.base_below(Offset(20_400)).unwrap());
    leader.begin_at_base(slot, ZERO..end, &base, None).unwrap();
    let known: Vec<i64> = producers_of(leader.log(slot).unwrap())
        .into_keys()
        .collect();
    assert_eq!(known.len(), MAX_BASE_PRODUCERS);
    assert_eq!(known, Vec::from_iter(203..10_203));

    // Its journal has smaller files than this base.
    let mut small = Replica::with(ZERO, DURABLE);
    let store = &mut small.shell.store;
    store
        .begin_at_base(small.slot, ZERO..end, &base, None)
        .unwrap();
    let before = producers_of(small.log());
    let small = small.restarted();
    assert_eq!(producers_of(small.log()), before);
    assert!(before.len() > 50 && before.contains_key(&10_202));
}

#[test]
fn a_cut_to_the_local_start_keeps_what_lies_below() {
    let mut replica = Replica::with(TRUTH.end_of(40), DURABLE);
    replica.evict(TRUTH.end_of(30));
    let local_start = replica.log().local_start;
    let found = replica.restarted().dies_everywhere(|replica| {
        replica
            .shell
            .store
            .truncate(replica.slot, local_start, None);
        assert_eq!(replica.log().log_end, local_start);
        replica.drain()
    });
    assert_eq!(found, [(ZERO, local_start)]);
}

#[test]
fn retention_and_compaction_leave_a_tiered_log_alone() {
    let check = |is_tiered, evicts, expected| {
        let mut replica = Replica::with(TRUTH.end_of(60), DURABLE);
        if evicts {
            replica.evict(TRUTH.end_of(12));
        }
        let config = LogConfig {
            is_tiered,
            compact: Some(COMPACTION),
            retention_bytes: Some(6_000),
            ..tiered(DURABLE)
        };
        let (slot, end) = (replica.slot, replica.log().log_end);
        replica.shell.store.configure(slot, config);
        replica.shell.store.set_high_watermark(slot, end);
        for _ in 0..60 {
            replica.shell.compact(2_000, 1 << 10);
            replica.drain().unwrap();
        }
        let compacts = replica.shell.counts.0.contains_key("compactions");
        let now = Now::new(Mono(1), 2_000);
        replica.shell.store.retain(slot, now, end);
        let deletes = replica.log().log_start > ZERO;
        assert_eq!((compacts, deletes && !compacts), expected);
    };
    check(false, false, (true, false));
    check(true, false, (false, false));
    // The other tier may have the values of its tombstones.
    check(false, true, (false, true));
}
