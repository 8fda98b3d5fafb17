//! The host's side of a compaction, as harsh as it may be: the map holds few keys, and a tombstone goes in its first pass.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::Offset;
use chronik_model::batch::{BatchBuilder, BatchSpec};

use super::log::{Record, split};
use crate::ask::Batches;

const MAX_KEYS: usize = 9;

#[derive(Debug, Default)]
pub(super) struct Compactor {
    from: Offset,
    known_end: Offset,
    newest: BTreeMap<Vec<u8>, Offset>,
}

impl Compactor {
    pub(super) fn new(from: Offset) -> Self {
        Self {
            from,
            ..Self::default()
        }
    }

    pub(super) fn learn(&mut self, object: &Batches) -> Option<Offset> {
        for batch in split(&object.bytes) {
            let is_aborted = batch
                .aborted()
                .is_some_and(|it| object.aborted.contains(&it));
            for record in batch
                .records()
                .into_iter()
                .filter(|it| it.offset >= self.from && !is_aborted)
            {
                if self.newest.len() == MAX_KEYS && !self.newest.contains_key(&record.key) {
                    self.known_end = record.offset;
                    return Some(record.offset);
                }
                self.newest.insert(record.key, record.offset);
            }
            self.known_end = batch.header.next_offset();
        }
        None
    }

    pub(super) fn filter(&self, object: &Batches) -> Bytes {
        let all = split(&object.bytes);
        let mut kept = Vec::new();
        for batch in &all {
            let is_aborted = batch
                .aborted()
                .is_some_and(|it| object.aborted.contains(&it));
            let mut records = batch.records();
            records.retain(|it| !is_aborted && self.stays(it));
            if records.is_empty() && Some(batch) != all.last() {
                continue;
            }
            let mut builder = BatchBuilder::new(BatchSpec::of(&batch.header).unwrap());
            for it in &records {
                let (key, value) = (Some(&*it.key), it.value.as_deref());
                builder
                    .append_at(it.offset, it.timestamp_ms, key, value, [])
                    .unwrap();
            }
            builder.extend_to(batch.header.last_offset()).unwrap();
            kept.extend(builder.finish().unwrap());
        }
        kept.into()
    }

    fn stays(&self, record: &Record) -> bool {
        let is_newest = (self.newest.get(&record.key)).is_none_or(|it| *it <= record.offset);
        record.offset >= self.known_end || is_newest && record.value.is_some()
    }
}
