//! Reads for uploads.

use chronik_model::Offset;
use chronik_model::batch::BatchHeader;
use chronik_storage::store::{Transfer, TransferError};

use super::truth::{TRUTH, headers, is_aborted};
use super::{DURABLE, Replica, TICKET};

/// One with segments that have lists of aborted transactions, and with batches in memory.
fn replica() -> Replica {
    let mut replica = Replica::with(TRUTH.end_of(10), DURABLE);
    let (store, end) = (&mut replica.shell.store, TRUTH.end_of(100));
    store.set_high_watermark(replica.slot, end);
    replica.copy_to(end);
    assert!(replica.log().segments[1].aborted_count + replica.log().segments[2].aborted_count > 0);
    assert!(replica.log().tail_start() < end);
    replica
}

#[test]
fn objects_follow_each_other_across_segments_up_to_the_last_stable_offset() {
    for max_bytes in [0, 700, 5_000] {
        let mut replica = replica();
        let stable_end = replica.log().last_stable_offset(replica.log().log_end);
        assert!(stable_end < replica.log().log_end);
        let mut from = Offset::ZERO;
        while from < stable_end {
            let (bytes, aborted) = replica.upload(from, max_bytes);
            let headers = headers(&bytes);
            let end = headers.last().unwrap().next_offset();
            assert_eq!(bytes, TRUTH.bytes(from..end));
            assert!(bytes.len() as u64 <= max_bytes || headers.len() == 1);
            let with_next = bytes.len() + TRUTH.from(end).next().unwrap().len();
            assert!(with_next as u64 > max_bytes || end == stable_end);
            let differs = |it| is_aborted(it, &aborted) != is_aborted(it, &TRUTH.aborted);
            assert!(!headers.iter().any(differs));
            from = end;
        }
        assert_eq!(replica.upload(from, max_bytes), (Vec::new(), Vec::new()));
        assert!(replica.shell.completions.is_empty());
    }
}

#[test]
fn an_upload_fails_if_its_offsets_go_before_they_are_read() {
    let check = |change: &dyn Fn(&mut Replica), expected: fn(&TransferError) -> bool| {
        // With -1 the change comes first.
        for steps in -1..5 {
            let mut replica = replica();
            if let Ok(steps) = u64::try_from(steps) {
                replica.ask_upload(Offset::ZERO, u64::MAX);
                replica.shell.work(steps).unwrap();
                change(&mut replica);
            } else {
                change(&mut replica);
                replica.ask_upload(Offset::ZERO, u64::MAX);
            }
            let answer = replica.awaited();
            assert!(answer.as_ref().is_err_and(expected), "{steps}: {answer:?}");
        }
    };
    let far = TRUTH.end_of(70);
    let is_gone = |it: &TransferError| matches!(it, TransferError::Gone(_));
    let has_changed = |it: &TransferError| *it == TransferError::Changed;
    check(&|it| it.evict(far), is_gone);
    check(&|it| it.set_log_start(far), is_gone);
    check(&|it| it.begin_at(far), has_changed);
    check(
        &|it| it.shell.store.truncate(it.slot, far, None),
        has_changed,
    );
}

#[test]
fn an_upload_of_a_deleted_log_gets_its_answer() {
    let mut replica = replica();
    replica.ask_upload(Offset::ZERO, u64::MAX);
    replica.shell.store.delete(replica.slot);
    replica.shell.drain().unwrap();
    let answers = replica.shell.store.take_transfers();
    assert_eq!(answers, [(TICKET, Err(TransferError::Changed))]);
}

#[test]
fn an_upload_does_not_pass_over_a_damaged_segment() {
    let check = |damage: &dyn Fn(&mut Vec<u8>)| {
        let mut replica = replica();
        let path = replica.files()[1].clone();
        let mut bytes = replica.shell.disk.content(&path).unwrap().to_vec();
        damage(&mut bytes);
        replica.shell.disk.plant(&path, &bytes);
        replica.ask_upload(Offset::ZERO, u64::MAX);
        let answer = replica.awaited();
        let is_damage = matches!(
            answer,
            Err(TransferError::Disk(_) | TransferError::Unfit(_))
        );
        assert!(is_damage, "{answer:?}");
    };
    check(&|bytes| *bytes.last_mut().unwrap() ^= 1);
    check(&|bytes| bytes.truncate(headers(bytes)[0].size_bytes()));
    check(&Vec::clear);
}

#[test]
fn an_upload_crosses_the_gaps_of_a_copy() {
    let mut replica = Replica::with(Offset::ZERO, DURABLE);
    let is_plain = |it: &&[u8]| !BatchHeader::parse(it).unwrap().is_transactional();
    let plain: Vec<&[u8]> = TRUTH.from(Offset(9)).filter(is_plain).collect();
    for batch in &plain {
        let header = BatchHeader::parse(batch).unwrap();
        replica
            .shell
            .store
            .append_copy(replica.slot, &header, batch);
        replica.shell.store.end_run();
        replica.drain().unwrap();
    }
    replica.ask_upload(Offset::ZERO, u64::MAX);
    let Ok(Transfer::Read { pieces, .. }) = replica.awaited() else {
        panic!("a gap is no damage");
    };
    assert_eq!(pieces.concat(), plain.concat());
    assert!(replica.log().was_compacted());
}
