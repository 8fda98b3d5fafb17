use std::collections::BTreeMap;

use bytes::{BufMut, BytesMut};
use chronik_model::batch::{ControlKind, Marker};
use chronik_model::rng::Rng;

use super::*;
use crate::codec::{Reader, put_count};

pub(super) fn batch(epoch: i16, first: i32, last: i32) -> Sequenced {
    Sequenced {
        producer_id: ProducerId(7),
        epoch: ProducerEpoch(epoch),
        first_sequence: first,
        last_sequence: last,
        is_transactional: false,
        timestamp_ms: 0,
    }
}

/// A producer that wrote six batches of ten in epoch 1, at offsets equal to its sequences.
fn table() -> ProducerTable {
    let mut table = ProducerTable::default();
    for first in (0..60).step_by(10) {
        let offset = Offset(i64::from(first));
        table.record(
            &batch(1, first, first + 9),
            (offset, offset + 9),
            offset + 10,
        );
    }
    table
}

#[test]
fn the_window_decides_between_new_duplicate_and_gap() {
    let check = |epoch, first, last, expected: &str| {
        let outcome = match table().check(&batch(epoch, first, last)) {
            Ok(SequenceCheck::New) => "new".to_owned(),
            Ok(SequenceCheck::Duplicate(known)) => {
                format!("duplicate at {}", known.base_offset)
            }
            Err(error) => error.to_string(),
        };
        assert_eq!(outcome, expected, "epoch {epoch}, {first}..={last}");
    };
    check(1, 60, 69, "new");
    check(1, 50, 59, "duplicate at 50");
    check(1, 10, 19, "duplicate at 10");
    check(1, 0, 9, "sequence 0 does not follow 60");
    check(1, 61, 61, "sequence 61 does not follow 60");
    check(1, 50, 58, "sequence 50 does not follow 60");
    check(0, 60, 60, "producer epoch 0 is older than 1");
    check(2, 0, 0, "new");
    check(2, 60, 60, "sequence 60 does not follow 0");
}

#[test]
fn a_backlog_leaves_no_memory_behind() {
    let mut table = ProducerTable::default();
    for sequence in 0..100 {
        let offset = Offset(i64::from(sequence));
        table.record(&batch(0, sequence, sequence), (offset, offset), Offset(0));
    }
    table.settle(Offset(100));
    let batches = &table.active[&7].batches;
    assert_eq!(batches.len(), BATCHES_REMEMBERED);
    assert!(batches.capacity() < 2 * BATCHES_REMEMBERED);
}

#[test]
fn sequences_wrap_behind_the_largest() {
    let mut table = ProducerTable::default();
    table.record(
        &batch(0, i32::MAX - 1, 1),
        (Offset(0), Offset(3)),
        Offset(0),
    );
    assert_eq!(table.check(&batch(0, 2, 2)), Ok(SequenceCheck::New));
}

#[test]
fn a_checkpoint_gives_the_table_back_and_replay_changes_nothing() {
    let mut bytes = BytesMut::new();
    table().encode(&mut bytes);
    let mut restored = ProducerTable::decode(&mut Reader::new(&bytes), 4).unwrap();
    assert_eq!(restored, table());
    restored.record(&batch(1, 50, 59), (Offset(50), Offset(59)), Offset(0));
    assert_eq!(restored, table());
    for length in 0..bytes.len() {
        assert!(ProducerTable::decode(&mut Reader::new(&bytes[..length]), 4).is_err());
    }
}

#[test]
fn the_first_format_is_still_read() {
    let mut bytes = BytesMut::new();
    put_count(&mut bytes, 1);
    bytes.put_i64_le(7);
    put_count(&mut bytes, 1);
    bytes.put_i16_le(1);
    bytes.put_i32_le(50);
    bytes.put_i32_le(59);
    for field in [50, 59, 0] {
        bytes.put_i64_le(field);
    }
    let restored = ProducerTable::decode(&mut Reader::new(&bytes), 1).unwrap();
    let known = restored.check(&batch(1, 50, 59));
    assert!(matches!(known, Ok(SequenceCheck::Duplicate(_))));
}

#[test]
fn the_last_batches_of_each_producer_below_an_end_are_told() {
    let check = |end, expected: &[i64]| {
        let expected: Vec<Offset> = expected.iter().map(|offset| Offset(*offset)).collect();
        assert_eq!(table().last_offsets(Offset(end)), expected);
    };
    check(100, &[19, 29, 39, 49, 59]);
    check(39, &[19, 29]);
    check(5, &[]);
}

#[test]
fn a_crash_that_loses_the_newest_batches_still_knows_the_older_ones() {
    let mut table = ProducerTable::default();
    for first in 0..8 {
        let offset = Offset(i64::from(first));
        let epoch = if first < 6 { 1 } else { 2 };
        table.record(&batch(epoch, first, first), (offset, offset), Offset(1));
    }
    table.truncate_end(Offset(2));
    for first in 0..2 {
        let known = table.check(&batch(1, first, first));
        assert!(matches!(known, Ok(SequenceCheck::Duplicate(_))), "{first}");
    }
    assert_eq!(table.check(&batch(1, 2, 2)), Ok(SequenceCheck::New));
}

/// A marker for each of these producers, at the offset that is its id.
fn end_transactions_of(table: &mut ProducerTable, ids: impl Iterator<Item = i64>) {
    for id in ids {
        let marker = Entry::Unsequenced(Unsequenced {
            epoch: ProducerEpoch(1),
            is_marker: true,
            coordinator_epoch: 0,
            last_offset: Offset(id),
            timestamp_ms: 0,
        });
        table.remember(ProducerId(id), marker, Offset(0));
    }
}

#[test]
fn a_full_table_lets_go_only_of_producers_whose_transaction_has_ended() {
    let mut table = ProducerTable::default();
    let most = i64::try_from(MAX_ENDED).unwrap();
    let by = |id| Sequenced {
        producer_id: ProducerId(id),
        ..batch(1, 0, 0)
    };
    for id in 0..=most {
        table.record(&by(id), (Offset(id), Offset(id)), Offset(0));
    }
    end_transactions_of(&mut table, most + 1..=3 * most);
    assert!((MAX_ENDED * 7 / 4..=MAX_ENDED * 2 + 1).contains(&table.len()));
    let is_known = |id| table.epoch(ProducerId(id)).is_some();
    assert_eq!([most + 1, 3 * most - most / 2].map(is_known), [false, true]);
    for id in 0..=most {
        let again = table.check(&by(id));
        assert!(matches!(again, Ok(SequenceCheck::Duplicate(_))), "{id}");
    }
}

#[test]
fn only_producers_whose_transaction_has_ended_expire_early() {
    let mut table = ProducerTable::default();
    table.record(&batch(1, 0, 0), (Offset(0), Offset(0)), Offset(0));
    end_transactions_of(&mut table, 10..20);
    for now_ms in [1_000, i64::MAX] {
        table.expire(now_ms, (Expiring::Ended, now_ms), |_| false);
    }
    assert!(table.len() == 1 && table.has_batches(ProducerId(7)));
}

#[test]
fn truncated_records_are_forgotten() {
    let mut cut = table();
    cut.truncate_end(Offset(40));
    assert_eq!(cut.check(&batch(1, 40, 49)), Ok(SequenceCheck::New));
    cut.truncate_end(Offset(0));
    assert!(cut.is_empty());
}

fn transactional(epoch: i16, first: i32, last: i32) -> Sequenced {
    Sequenced {
        is_transactional: true,
        ..batch(epoch, first, last)
    }
}

fn end_transaction(table: &mut ProducerTable, epoch: i16, coordinator_epoch: i32, offset: i64) {
    let marker = Unsequenced {
        epoch: ProducerEpoch(epoch),
        is_marker: true,
        coordinator_epoch,
        last_offset: Offset(offset),
        timestamp_ms: 0,
    };
    table.remember(ProducerId(7), Entry::Unsequenced(marker), Offset(0));
}

/// A producer in epoch 1 whose second transaction is open. Coordinator 3 has ended its first one.
fn in_transaction() -> ProducerTable {
    let mut table = ProducerTable::default();
    table.record(&transactional(1, 0, 0), (Offset(0), Offset(0)), Offset(0));
    end_transaction(&mut table, 1, 3, 1);
    table.record(&transactional(1, 1, 1), (Offset(2), Offset(2)), Offset(0));
    table
}

#[test]
fn no_batch_counts_as_a_repetition_of_one_before_a_marker() {
    let mut table = ProducerTable::default();
    table.record(&transactional(1, 0, 2), (Offset(0), Offset(2)), Offset(0));
    end_transaction(&mut table, 1, 0, 3);
    for (first, last) in [(0, 2), (0, 0), (0, 5), (2, 3), (i32::MAX, 0)] {
        let check = table.check(&transactional(1, first, last));
        assert_eq!(check, Err(SequenceError::Reused(first)));
    }
    assert_eq!(table.check(&transactional(2, 0, 2)), Ok(SequenceCheck::New));

    // Later batches of the client may follow by chance, and push the aborted one out of the window.
    for sequence in 3..20 {
        let (next, at) = (
            transactional(1, sequence, sequence),
            Offset(i64::from(sequence) + 1),
        );
        assert_eq!(table.check(&next), Ok(SequenceCheck::New));
        table.record(&next, (at, at), at);
        assert!(matches!(
            table.check(&next),
            Ok(SequenceCheck::Duplicate(_))
        ));
        assert!(table.check(&transactional(1, 0, 2)).is_err());
    }
    assert!(!table.has_written(&transactional(1, 0, 2), Offset(99)));
    assert!(table.has_written(&transactional(1, 3, 3), Offset(99)));
}

#[test]
fn a_marker_needs_the_epochs_of_its_protocol() {
    let check = |table: &ProducerTable, (version, epoch, coordinator_epoch), expected: &str| {
        let marker = Marker {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(epoch),
            kind: ControlKind::Commit,
            coordinator_epoch,
            transaction_version: version,
        };
        let outcome = table.check_marker(&marker).map_err(|it| it.to_string());
        assert_eq!(outcome.err().unwrap_or_default(), expected, "{marker:?}");
    };
    let mut table = in_transaction();
    check(&table, (1, 1, 3), "");
    check(&table, (1, 0, 3), "producer epoch 0 is fenced by 1");
    check(&table, (1, 1, 2), "coordinator epoch 2 is older than 3");
    check(&table, (2, 1, 3), "producer epoch 1 is fenced by 1");
    check(&table, (2, 2, 3), "");
    end_transaction(&mut table, 2, 3, 3);
    check(&table, (2, 2, 4), "");
    let last = transactional(i16::MAX, 0, 0);
    table.record(&last, (Offset(4), Offset(4)), Offset(0));
    check(&table, (2, i16::MAX, 3), "");
    check(&ProducerTable::default(), (2, 0, 0), "");
}

#[test]
fn a_marker_with_a_higher_epoch_begins_the_sequences_anew() {
    let mut table = in_transaction();
    assert_eq!(
        table.check(&batch(1, 2, 2)),
        Err(SequenceError::OpenTransaction)
    );
    end_transaction(&mut table, 1, 3, 3);
    assert_eq!(table.check(&transactional(1, 2, 2)), Ok(SequenceCheck::New));
    end_transaction(&mut table, 2, 4, 4);
    assert_eq!(table.check(&transactional(2, 0, 0)), Ok(SequenceCheck::New));
    assert!(table.check(&transactional(2, 2, 2)).is_err());
    assert!(table.check(&transactional(1, 2, 2)).is_err());
    table.truncate_end(Offset(3));
    assert_eq!(table, in_transaction());
}

#[test]
fn entries_of_transactions_come_back_as_they_were_written() {
    let mut bytes = BytesMut::new();
    in_transaction().encode(&mut bytes);
    let restored = ProducerTable::decode(&mut Reader::new(&bytes), 4);
    assert_eq!(restored, Ok(in_transaction()));
}

#[test]
fn the_third_format_is_still_read() {
    let mut bytes = BytesMut::new();
    put_count(&mut bytes, 1);
    bytes.put_i64_le(7);
    bytes.put_i16_le(1);
    bytes.put_i64_le(-1);
    bytes.put_i32_le(-1);
    put_count(&mut bytes, 1);
    bytes.put_u8(0);
    bytes.put_i16_le(1);
    bytes.put_i32_le(50);
    bytes.put_i32_le(59);
    for field in [50, 59, 0] {
        bytes.put_i64_le(field);
    }
    let restored = ProducerTable::decode(&mut Reader::new(&bytes), 3).unwrap();
    let known = restored.check(&batch(1, 50, 59));
    assert!(matches!(known, Ok(SequenceCheck::Duplicate(_))));
}

#[test]
fn a_full_table_keeps_producers_with_an_open_transaction() {
    let mut table = in_transaction();
    end_transactions_of(&mut table, (10..).take(MAX_ENDED + 1));
    assert!(table.len() < MAX_ENDED);
    assert!(table.has_batches(ProducerId(7)));
}

/// Whether the producer is remembered after a check in this hour of the tenth day. It expires after a day.
fn outlives(table: &mut ProducerTable, hour: i64) -> bool {
    const HOUR_MS: i64 = 3_600_000;
    let now_ms = (240 + hour) * HOUR_MS;
    table.expire(now_ms, (Expiring::All, now_ms - 24 * HOUR_MS), |_| false);
    !table.is_empty()
}

#[test]
fn a_producer_with_old_timestamps_is_idle_from_its_last_write_on() {
    let mut table = table();
    assert!(outlives(&mut table, 0));
    assert!(outlives(&mut table, 24));
    table.record(&batch(1, 60, 60), (Offset(60), Offset(60)), Offset(61));
    assert!(outlives(&mut table, 25));
    assert!(outlives(&mut table, 49));
    assert!(!outlives(&mut table, 50));
}

#[test]
fn producers_that_have_expired_leave_no_memory_behind() {
    let mut table = ProducerTable::default();
    for id in 0..1_000 {
        let batch = Sequenced {
            producer_id: ProducerId(id),
            ..batch(0, 0, 0)
        };
        table.record(&batch, (Offset(id), Offset(id)), Offset(id));
    }
    assert!(outlives(&mut table, 0));
    assert!(!outlives(&mut table, 25));
    assert_eq!(table.memory_bytes(), 0);
}

#[test]
fn a_start_keeps_a_producer_with_old_timestamps_for_an_hour() {
    let mut bytes = BytesMut::new();
    table().encode(&mut bytes);
    let mut table = ProducerTable::decode(&mut Reader::new(&bytes), 4).unwrap();
    assert!(outlives(&mut table, 0));
    assert!(outlives(&mut table, 1));
    assert!(!outlives(&mut table, 2));
}

#[test]
fn an_idle_producer_with_a_full_window_takes_less_than_the_170_bytes_of_kafka() {
    let (mut table, mut offset) = (ProducerTable::default(), Offset(1 << 40));
    for id in 0..2_000 {
        for first in (1 << 20..).step_by(500).take(8) {
            let batch = Sequenced {
                producer_id: ProducerId(id * 7_919 % 2_003 * 1_000),
                timestamp_ms: offset.0,
                ..batch(0, first, first + 499)
            };
            table.record(&batch, (offset, offset + 499), offset);
            offset = offset + 10_000;
        }
    }
    let each = table.memory_bytes() / table.len();
    assert!(each < 170, "{each}");
}

#[test]
fn an_idle_producer_knows_the_newest_try_of_its_markers() {
    let (mut table, id) = (table(), batch(0, 0, 0).producer_id);
    let sent = |leader_epoch, coordinator_epoch, number| MarkerTry {
        leader_epoch,
        coordinator_epoch,
        number,
    };
    table.note_marker_try(id, sent(2, 3, 9));
    table.pack(|_| true);
    assert!(table.has_later_try(id, sent(2, 3, 8)));
    for other in [sent(2, 3, 9), sent(2, 4, 8), sent(3, 3, 8)] {
        assert!(!table.has_later_try(id, other), "{other:?}");
    }
}

#[test]
fn a_leader_that_has_nothing_to_forget_rewrites_no_idle_producer() {
    let mut table = ProducerTable::default();
    for id in 0..1_000 {
        let batch = Sequenced {
            producer_id: ProducerId(id),
            ..batch(0, 0, 0)
        };
        table.record(&batch, (Offset(id), Offset(id)), Offset(0));
    }
    let places = |table: &ProducerTable| {
        Vec::from_iter(table.idle.iter(|_| true).map(|it| it.bytes.as_ptr()))
    };
    for (start, last_id, left) in [(1_000, 299, 700), (500, i64::MAX, 500)] {
        table.forget_before(Offset(start), ProducerId(last_id));
        assert_eq!(table.len(), left);
        let shared = table.clone();
        table.forget_before(Offset(start), ProducerId(last_id));
        assert_eq!(places(&table), places(&shared));
    }
}

fn random_entry(rng: &mut Rng, offset: i64) -> Entry {
    let mut pick = || usize::try_from(rng.below(4)).unwrap();
    let (last_offset, flag) = (Offset(offset), pick() < 2);
    let epoch = ProducerEpoch([0, 0, i16::MIN, i16::MAX][pick()]);
    let timestamp_ms = [offset, offset - 900, i64::MIN, i64::MAX][pick()];
    let [first_sequence, last_sequence] = [pick(), pick()].map(|it| [0, 1, -1, i32::MAX][it]);
    if pick() == 0 {
        let coordinator_epoch = last_sequence;
        return Entry::Unsequenced(Unsequenced {
            epoch,
            is_marker: flag,
            coordinator_epoch,
            last_offset,
            timestamp_ms,
        });
    }
    Entry::Batch(RememberedBatch {
        epoch,
        is_transactional: flag,
        first_sequence,
        last_sequence,
        base_offset: last_offset,
        last_offset,
        timestamp_ms,
    })
}

#[test]
fn packing_changes_nothing_that_is_known_of_a_producer() {
    let (mut table, mut rng) = (ProducerTable::default(), Rng::new(1));
    let mut plain: BTreeMap<i64, Producer> = BTreeMap::new();
    for now in 0..6_000 {
        let among = 1 + rng.below(500);
        let id = (rng.below(among).cast_signed() - 50) << 50;
        let entry = random_entry(&mut rng, now);
        table.remember(ProducerId(id), entry, Offset(now - 500));
        plain.entry(id).or_default().insert(entry);
        plain.entry(id).or_default().forget_old(Offset(now - 500));
        let end = Offset(now - 20);
        match rng.below(300) {
            0 => {
                table.settle(end);
                plain.values_mut().for_each(|it| it.forget_old(end));
            }
            1 => {
                table.truncate_end(end);
                plain.retain(|_, producer| {
                    producer.batches.retain(|it| it.last_offset < end);
                    producer.unsequenced.retain(|it| it.last_offset < end);
                    producer.newest().is_some()
                });
            }
            2 => {
                table.expire(now, (Expiring::All, now - 600), |_| false);
                plain.values_mut().for_each(|it| it.note_check(now, now));
                plain.retain(|_, it| it.active_until_ms() >= now - 600);
            }
            _ => continue,
        }
        let whole = |id, it: &Producer| (id, it.clone(), it.activity, it.forgotten);
        let found = table.by_id().map(|(id, it)| whole(id.0, &it));
        assert!(
            found.eq(plain.iter().map(|(id, it)| whole(*id, it))),
            "{now}"
        );
        assert_eq!(table.len(), plain.len());
        let part = Offset(now - 400)..Offset(now - 300);
        let entries = plain.values().flat_map(Producer::entries);
        let inside = entries
            .filter(|it| part.contains(&it.last_offset()))
            .count();
        assert_eq!(table.entries_in(part).len(), inside);
        let open = plain.values().filter(|it| it.is_in_transaction());
        assert_eq!(table.in_transaction().len(), open.count());
    }
    assert!(table.idle.len() > 100);
}
