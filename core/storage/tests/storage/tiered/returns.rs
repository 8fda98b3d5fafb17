//! Records come back before the first segment.

use bytes::Bytes;
use chronik_model::Offset;
use chronik_sim_disk::{Action, Failure, Fault};
use chronik_storage::disk::DiskErrorKind;
use chronik_storage::journal::Operation;
use chronik_storage::log::LogConfig;
use chronik_storage::store::{StoreError, Transfer, TransferError};

use super::super::model::COMPACTION;
use super::truth::{TRUTH, headers};
use super::{DURABLE, LAZY, Replica, TICKET, tiered};

const ZERO: Offset = Offset::ZERO;

/// One that began at a base behind `count` batches, and has some more.
fn replica(count: usize) -> Replica {
    let mut replica = Replica::with(ZERO, DURABLE);
    replica.begin_at(TRUTH.end_of(count));
    replica.copy_to(TRUTH.end_of(count + 20));
    replica
}

fn returning() -> (Replica, Vec<String>, Offset) {
    let mut replica = replica(40);
    replica.shell.store.flush_all();
    replica.drain().unwrap();
    replica.shell.store.end_flush();
    let files = replica.files();
    replica
        .shell
        .store
        .begin_return(replica.slot, ZERO)
        .unwrap();
    let at = replica.give(ZERO, 15);
    assert_eq!(replica.awaited(), Ok(Transfer::Written));
    assert!(replica.files().len() > files.len() + 2);
    (replica, files, at)
}

#[test]
fn a_return_is_taken_whole_or_not_at_all() {
    let end = TRUTH.end_of(14);
    for flush_messages in [DURABLE, LAZY] {
        let found = Replica::with(ZERO, flush_messages).dies_everywhere(|replica| {
            replica.begin_at(end);
            replica.drain()?;
            replica.return_from(ZERO)?;
            replica.copy();
            replica.drain()
        });
        assert_eq!(found, [(ZERO, ZERO), (ZERO, end)]);
    }
}

#[test]
fn a_long_log_comes_back_in_parts_and_its_start_may_lie_in_a_batch() {
    let mut replica = replica(80);
    replica.set_log_start(Offset(1));
    for from in [TRUTH.end_of(50), Offset(1)] {
        replica.return_from(from).unwrap();
        assert_eq!(replica.starts(), (Offset(1), from));
        assert_eq!(replica.crashed().starts(), (Offset(1), from));
        replica.comes_back_by_scan(replica.shell.disk.clone());
    }
    replica.restarted().check_records();
}

#[test]
fn a_checkpoint_behind_a_return_counts_even_if_the_journal_has_the_return_later() {
    let mut replica = replica(14);
    replica
        .shell
        .store
        .begin_return(replica.slot, ZERO)
        .unwrap();
    replica.copy();
    let (term, vote, commit) = (1, 1, 1);
    // The journal moves on to another file.
    for _ in 0..9 {
        let (store, filler) = (
            &mut replica.shell.store,
            Operation::Vote { term, vote, commit },
        );
        store.journal_directory_control(&filler, None);
        replica.shell.commit().unwrap();
        replica.shell.deliver();
    }
    replica.give(ZERO, 14);
    replica.shell.work(100).unwrap();
    assert_eq!((replica.starts(), replica.answer()), ((ZERO, ZERO), None));
    // This trim drops appends that the state in RETURNED still needs.
    let (synced_end, generation) = (
        replica.log().synced_end(),
        replica.shell.checkpoint.generation,
    );
    for _ in 0..3 {
        replica.shell.trim().unwrap();
        replica.shell.work(100).unwrap();
    }
    assert!(replica.log().synced_end() > synced_end);
    assert!(replica.shell.checkpoint.generation > generation);
    replica.note();
    assert_eq!(replica.crashed().starts(), (ZERO, ZERO));
    assert_eq!(replica.awaited(), Ok(Transfer::Returned));
    assert_eq!(replica.crashed().starts(), (ZERO, ZERO));
}

#[test]
fn an_evicted_segment_that_was_not_written_yet_comes_back_from_the_other_tier() {
    let mut replica = Replica::with(ZERO, DURABLE);
    while replica.log().segments.len() < 2 {
        replica.copy();
        replica.shell.commit().unwrap();
        replica.shell.deliver();
    }
    replica.evict(replica.log().log_end);
    let log = replica.log();
    assert!(log.segments[0].base_offset < log.local_start);
    let begun = replica.shell.store.begin_return(replica.slot, ZERO);
    assert_eq!(begun, Err(TransferError::Changed));
    replica.drain().unwrap();
    let mut replica = replica.crashed();
    replica.return_from(ZERO).unwrap();
    replica.restarted().check_records();
}

#[test]
fn evicted_batches_that_a_start_has_put_into_the_first_segment_come_back_with_their_aborts() {
    let mut straddled = 0;
    for count in 1..30 {
        let mut replica = Replica::with(ZERO, DURABLE);
        replica.copy_to(TRUTH.end_of(count));
        replica.shell.store.roll(replica.slot);
        replica.evict(TRUTH.end_of(count));
        replica.copy();
        replica.shell.commit().unwrap();
        let mut replica = replica.crashed();
        let log = replica.log();
        straddled += usize::from(log.segments[0].base_offset < log.local_start);
        if log.local_start > ZERO {
            replica.return_from(ZERO).unwrap();
            replica.check_records();
        }
    }
    assert!(straddled > 0);
}

#[test]
fn a_return_brings_back_epochs_that_were_lost() {
    let mut replica = replica(40).restarted();
    replica.copy_to(TRUTH.end_of(61));
    let mut replica = replica.comes_back_by_scan(replica.shell.disk.clone());
    replica.set_log_start(ZERO);
    assert_eq!(replica.log().epochs.of_offset(ZERO), None);
    replica.return_from(ZERO).unwrap();
    for offset in (0..replica.log().log_end.0).map(Offset) {
        let epoch = replica.log().epochs.of_offset(offset);
        assert_eq!(epoch, TRUTH.epoch_of(offset));
    }
}

#[test]
fn the_gaps_of_a_compacted_tier_come_back_as_gaps() {
    let is_plain = |it: &&[u8]| !headers(it)[0].is_transactional();
    let (middle, end) = (TRUTH.end_of(30), TRUTH.end_of(40));
    let plain: Vec<&[u8]> = TRUTH.from(Offset(9)).take(20).filter(is_plain).collect();
    let mut replica = replica(40);
    for (from, until, bytes) in [(middle, end, Vec::new()), (ZERO, middle, plain.concat())] {
        let store = &mut replica.shell.store;
        store.begin_return(replica.slot, from).unwrap();
        store.return_batches(replica.slot, &bytes.into(), &[], until, TICKET);
        assert_eq!(replica.awaited(), Ok(Transfer::Returned));
    }
    let mut replica = replica.restarted();
    let stable_end = replica.log().last_stable_offset(replica.log().log_end);
    let expected = [plain.concat(), TRUTH.bytes(end..stable_end)].concat();
    assert!(stable_end > end && replica.upload(ZERO, u64::MAX).0 == expected);
}

#[test]
fn what_has_come_back_is_compacted_with_the_rest() {
    let mut replica = replica(40);
    replica.return_from(ZERO).unwrap();
    let config = LogConfig {
        is_tiered: false,
        compact: Some(COMPACTION),
        ..tiered(DURABLE)
    };
    let (slot, end) = (replica.slot, replica.log().log_end);
    replica.shell.store.configure(slot, config);
    replica.shell.store.set_high_watermark(slot, end);
    for _ in 0..80 {
        replica.shell.compact(2_000, 1 << 10);
        replica.drain().unwrap();
    }
    let left = replica.shell.disk.clone();
    let mut replica = Replica::start(left, DURABLE, replica.promises);
    let kept = headers(&replica.upload(ZERO, u64::MAX).0).into_iter();
    let mut returned = kept.filter(|it| it.base_offset() < TRUTH.end_of(40));
    assert!(returned.clone().count() > 0);
    assert!(returned.all(|it| it.is_control() || it.record_count() == 0));
}

#[test]
fn a_return_that_ends_early_leaves_no_file() {
    let check = |end: &dyn Fn(&mut Replica, Offset), expected: fn(&TransferError) -> bool| {
        let (mut replica, files, at) = returning();
        end(&mut replica, at);
        let answer = replica.awaited();
        assert!(answer.as_ref().is_err_and(expected), "{answer:?}");
        assert!(replica.files().iter().all(|path| files.contains(path)));
        replica.return_from(ZERO).unwrap();
        assert_eq!(replica.crashed().starts(), (ZERO, ZERO));
    };
    let has_changed = |it: &TransferError| *it == TransferError::Changed;
    let is_unfit = |it: &TransferError| matches!(it, TransferError::Unfit(_));
    let cancel = |it: &mut Replica, at| {
        it.give(at, 15);
        it.shell.work(1).unwrap();
        it.shell.store.cancel_return(it.slot);
    };
    check(&cancel, has_changed);
    let evict = |it: &mut Replica, at| {
        it.evict(TRUTH.end_of(55));
        it.give(at, 99);
    };
    check(&evict, has_changed);
    check(&|it, at| _ = it.give(at - 1, 5), is_unfit);
    let damage = |it: &mut Replica, at| {
        let mut bytes = TRUTH.bytes(at..TRUTH.end_of(40));
        *bytes.last_mut().unwrap() ^= 1;
        let (store, end) = (&mut it.shell.store, TRUTH.end_of(40));
        store.return_batches(it.slot, &Bytes::from(bytes), &[], end, TICKET);
    };
    check(&damage, is_unfit);
    let fill = |it: &mut Replica, at| {
        let fault = Fault::on_segment(Action::Write, Failure::Nothing(DiskErrorKind::Full));
        it.shell.disk.faults().once.push(fault);
        it.give(at, 5);
    };
    check(&fill, |it| matches!(it, TransferError::Disk(_)));
}

#[test]
fn a_return_gets_its_answer_when_the_directory_goes_offline_or_the_log_is_deleted() {
    let (mut replica, _, at) = returning();
    replica.give(at, 5);
    replica.shell.store.go_offline("broken");
    let offline = StoreError::Offline("broken".to_owned());
    assert_eq!(replica.answer(), Some(Err(offline.into())));

    let (mut replica, _, at) = returning();
    replica.give(at, 5);
    replica.shell.store.delete(replica.slot);
    replica.shell.drain().unwrap();
    assert_eq!(replica.answer(), Some(Err(TransferError::Changed)));
    assert_eq!(replica.files(), [""; 0]);
}

#[test]
fn only_offsets_of_the_other_tier_come_back() {
    let mut replica = replica(40);
    replica.set_log_start(Offset(4));
    for from in [Offset(3), TRUTH.end_of(40)] {
        let begun = replica.shell.store.begin_return(replica.slot, from);
        assert!(matches!(begun, Err(TransferError::Unfit(_))), "{begun:?}");
    }
    replica.give(Offset(4), 5);
    assert_eq!(replica.answer(), Some(Err(TransferError::Changed)));
}
