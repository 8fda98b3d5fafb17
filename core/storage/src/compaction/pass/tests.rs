use chronik_model::batch::{self, BatchBuilder, BatchSpec, ProducerState};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ProducerEpoch, ProducerId};

use super::*;
use crate::compaction::offset_map::ENTRY_BYTES;

const RETENTION_MS: i64 = 100;

/// Batches from offset `first` on. A record is `key=value`, or a key alone as a tombstone. `!` puts a batch in a transaction.
fn object(first: i64, batches: &[&str]) -> Bytes {
    let (mut bytes, mut offset) = (Vec::new(), first);
    for records in batches {
        let producer = records.starts_with('!').then_some(ProducerState {
            id: ProducerId(7),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        });
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(offset),
            producer,
            transactional: producer.is_some(),
            ..BatchSpec::default()
        });
        for record in records.trim_start_matches('!').split(' ') {
            let mut parts = record.split('=').map(str::as_bytes);
            builder.append(1, parts.next(), parts.next(), &[]).unwrap();
            offset += 1;
        }
        bytes.extend(builder.finish().unwrap());
    }
    bytes.into()
}

/// The offsets of the records, and where the last batch ends.
fn offsets(bytes: &[u8]) -> (Vec<i64>, i64) {
    let limits = DecompressLimits {
        max_bytes: 1 << 20,
        max_ratio: 100,
    };
    let (mut found, mut end) = (Vec::new(), 0);
    for view in batch::batches(bytes).map(Result::unwrap) {
        let mut scratch = Decompressor::new();
        let records = batch::records(&view, &mut scratch, limits).unwrap();
        found.extend(records.map(|record| record.unwrap().offset.0));
        end = view.header().next_offset().0;
    }
    (found, end)
}

fn pass(dirty: Range<i64>, map_bytes: usize, now_ms: i64) -> Pass {
    let dirty = Offset(dirty.start)..Offset(dirty.end);
    Pass::new(dirty, map_bytes, 1, now_ms, RETENTION_MS)
}

#[test]
fn the_newest_record_of_a_key_stays_and_each_object_keeps_its_end() {
    let objects = [object(10, &["a=1 b=1", "c=1"]), object(20, &["c=2 a=2"])];
    let mut pass = pass(10..22, 1 << 10, 0);
    for object in &objects {
        assert_eq!(pass.learn(object, Vec::new()), Ok(None));
    }
    let kept = objects.each_ref();
    let kept = kept.map(|it| pass.filter(it, Vec::new()).unwrap());
    assert_eq!(offsets(&kept[0]), (vec![11], 13));
    assert_eq!(kept[1], objects[1]);
    assert!(pass.learn(&objects[1], Vec::new()).is_err());
}

#[test]
fn a_full_map_says_how_far_it_knows_and_drops_nothing_behind_that() {
    let object = object(0, &["x=0 a=1 a=2", "b=1 c=1 a=3"]);
    // It has room for two keys, and the first record is not dirty.
    let mut pass = pass(1..6, 3 * ENTRY_BYTES, 0);
    assert_eq!(pass.learn(&object, Vec::new()), Ok(Some(Offset(4))));
    let kept = pass.filter(&object, Vec::new()).unwrap();
    assert_eq!(offsets(&kept), (vec![0, 2, 3, 4, 5], 6));
}

#[test]
fn a_tombstone_goes_in_a_later_pass_once_its_time_is_over() {
    let compact = |object: &Bytes, now_ms| {
        let mut pass = pass(0..3, 1 << 10, now_ms);
        pass.learn(object, Vec::new()).unwrap();
        pass.filter(object, Vec::new()).unwrap()
    };
    let first = compact(&object(0, &["a=1", "a", "b=1"]), 500);
    assert_eq!(offsets(&first).0, [1, 2]);
    assert_eq!(offsets(&compact(&first, 499 + RETENTION_MS)).0, [1, 2]);
    assert_eq!(offsets(&compact(&first, 500 + RETENTION_MS)).0, [2]);
}

#[test]
fn an_aborted_record_goes_and_outdates_nothing() {
    let objects = [object(0, &["a=1", "!a=2"]), object(5, &["!b=1"])];
    let aborted = AbortedTransaction {
        producer_id: ProducerId(7),
        first_offset: Offset(1),
        marker_offset: Offset(4),
    };
    let mut pass = pass(0..6, 1 << 10, 0);
    pass.learn(&objects[0], vec![aborted]).unwrap();
    pass.learn(&objects[1], Vec::new()).unwrap();
    let first = pass.filter(&objects[0], vec![aborted]).unwrap();
    assert_eq!(offsets(&first), (vec![0], 2));
    assert_eq!(pass.filter(&objects[1], Vec::new()).unwrap(), objects[1]);
}

#[test]
fn a_damaged_object_is_refused_and_not_shortened() {
    let object = object(0, &["a=1", "b=1"]);
    let mut flipped = object.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let twice = [&object[..], &object[..]].concat();
    for damaged in [
        flipped.into(),
        twice.into(),
        object.slice(..object.len() - 1),
    ] {
        assert!(pass(0..2, 1 << 10, 0).learn(&damaged, Vec::new()).is_err());
        assert!(pass(0..2, 1 << 10, 0).filter(&damaged, Vec::new()).is_err());
    }
}
