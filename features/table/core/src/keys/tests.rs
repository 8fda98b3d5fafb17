//! Which record of a key wins, also after a spill, and which types of keys stop a table.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::rng::Rng;
use chronik_schema::framing::Body;
use chronik_schema::{Format, Rules, Schema};

use super::{KeyChange, KeyType, Keys, Run};
use crate::TableResult;

fn in_memory(records: &mut dyn Iterator<Item = [u8; 40]>) -> TableResult<Run> {
    Ok(Box::new(Vec::from_iter(records.flatten())))
}

#[test]
fn each_key_keeps_its_last_row_however_often_keys_spill() {
    for (seed, room) in [(0, 0), (1, 7), (2, 300), (3, usize::MAX)] {
        let (mut rng, mut keys, mut live) = (Rng::new(seed), Keys::new(seed), BTreeMap::new());
        let mut rows = 0;
        for _ in 0..5_000 {
            let key = rng.next_u64() % 1_000;
            let found = keys.find(keys.key(&key.to_le_bytes(), 0, 0));
            if rng.next_u64().is_multiple_of(3) {
                keys.delete(found);
                live.remove(&key);
            } else {
                keys.upsert(Some(found));
                live.insert(key, rows);
                rows += 1;
            }
            keys.spill_above(room, &in_memory).unwrap();
        }
        keys.add_file("a", 100);
        keys.add_file("b", rows - 100);
        keys.committed();
        keys.remove_file("a");
        let live = BTreeSet::from_iter(live.into_values());
        let expected = (100..rows).filter(|it| !live.contains(it));
        assert!(keys.deleted().eq(expected.map(|it| ("b", it - 100))));
    }
}

#[test]
fn timestamps_order_two_partitions_until_both_were_read_to_their_ends() {
    let mut keys = Keys::new(0);
    keys.upsert(Some(keys.find(keys.key(b"k", 2, 50))));
    let verdict = |keys: &Keys, partition, timestamp_ms| {
        let found = keys.find(keys.key(b"k", partition, timestamp_ms));
        (found.has_moved, found.is_superseded)
    };
    assert_eq!(verdict(&keys, 2, 40), (false, false));
    assert_eq!(verdict(&keys, 0, 50), (true, false));
    for _ in 0..2 {
        assert_eq!(verdict(&keys, 0, 40), (true, true));
        keys.end_round();
    }
    assert_eq!(verdict(&keys, 0, 40), (true, false));
}

#[test]
fn a_restored_row_is_in_order_unless_it_is_recalled_and_a_merge_keeps_that() {
    let mut keys = Keys::new(0);
    for key in [b"a", b"b"] {
        keys.restore(Some(keys.key(key, 0, 50)), false);
    }
    keys.recall(keys.find(keys.key(b"b", 0, 50)));
    for (key, is_unordered) in [(b"a", false), (b"b", true)] {
        keys.restore_moved(keys.key(key, 0, 50));
        assert_eq!(keys.find(keys.key(key, 1, 60)).is_unordered, is_unordered);
    }
}

#[test]
fn a_spill_keeps_the_timestamp_of_a_tombstone_while_it_counts() {
    let mut keys = Keys::new(0);
    keys.delete(keys.find(keys.key(b"k", 2, 50)));
    for is_kept in [true, true, false] {
        keys.upsert(Some(keys.find(keys.key(b"other", 2, 50))));
        keys.spill_above(0, &in_memory).unwrap();
        let found = keys.find(keys.key(b"k", 0, 40));
        assert_eq!((found.has_moved, found.is_superseded), (is_kept, is_kept));
        keys.end_round();
    }
}

#[test]
fn offsets_choose_among_the_doubled_rows_of_a_partition() {
    // The partition, the offset and the timestamp.
    let rows = [(0, 7, 30), (1, 9, 20), (0, 3, 50)];
    let mut keys = Keys::new(0);
    for (partition, offset, _) in rows {
        keys.restore_by_offset(b"k", partition, offset);
    }
    keys.rewind();
    for (partition, _, timestamp_ms) in rows {
        keys.restore_newest(keys.key(b"k", partition, timestamp_ms));
    }
    keys.add_file("a", 3);
    assert!(keys.replaced().eq([("a", 1), ("a", 2)]));
}

#[test]
fn another_record_or_field_is_a_change_unless_an_alias_tells_of_a_rename() {
    let key = |record: &str, field: &str, aliases: &str| {
        let field = format!(r#"{{"name": "{field}", "type": "int", "aliases": [{aliases}]}}"#);
        let text = format!(r#"{{"type": "record", "name": "{record}", "fields": [{field}]}}"#);
        let schema = Schema::parse(Format::Avro, &text, &[], Rules::Stored).unwrap();
        let body = Body {
            message: Vec::new().into(),
            payload: &[2],
        };
        KeyType::of(&schema, 0, &body)
    };
    let old = key("a.Key", "id", "");
    let records = KeyChange::Records("a.Key".into(), "b.Key".into());
    let fields = KeyChange::Fields("code".into(), "id".into());
    for (new, change) in [
        (key("b.Key", "id", ""), Some(records)),
        (key("a.Key", "code", ""), Some(fields)),
        (key("a.Key", "code", r#""id""#), None),
    ] {
        let reason = change.map(|it| it.describe());
        assert_eq!(new.doubt_after(&old), reason);
        assert_eq!(old.doubt_after(&new), reason);
    }
}
