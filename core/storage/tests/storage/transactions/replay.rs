//! What a list of batches says of its transactions, found in the plainest way.

use std::collections::BTreeMap;

use chronik_model::batch::{ControlKind, EndTxnMarker, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) base: i64,
    pub(super) last: i64,
    /// Of a transactional batch.
    pub(super) producer: Option<i64>,
    pub(super) epoch: i16,
    pub(super) last_sequence: i32,
    pub(super) marker: Option<EndTxnMarker>,
    /// Offsets and keys of data.
    pub(super) records: Vec<(i64, String)>,
    /// As it was read.
    pub(super) bytes: Vec<u8>,
}

impl Batch {
    /// A batch that was built at offset 0, once it is appended.
    pub(super) fn at(mut self, base: i64) -> Self {
        (self.base, self.last) = (base, self.last + base);
        self.records.iter_mut().for_each(|it| it.0 += base);
        self
    }
}

pub(super) fn batches_in(bytes: &[u8]) -> Vec<Batch> {
    let mut scratch = Decompressor::new();
    let mut found = Vec::new();
    for batch in batches(bytes).map(Result::unwrap) {
        let header = batch.header();
        let all = records(&batch, &mut scratch, DecompressLimits::default()).unwrap();
        let data = all.map(Result::unwrap).filter(|_| !header.is_control());
        let data = data.map(|it| (it.offset.0, String::from_utf8_lossy(it.key.unwrap()).into()));
        found.push(Batch {
            base: header.base_offset().0,
            last: header.last_offset().0,
            producer: header.is_transactional().then(|| header.producer_id().0),
            epoch: header.producer_epoch().0,
            last_sequence: header.last_sequence(),
            marker: EndTxnMarker::of_batch(&batch),
            records: data.collect(),
            bytes: batch.bytes().to_vec(),
        });
    }
    found
}

#[derive(Debug, Default)]
pub(super) struct Replay {
    /// First offsets of open transactions, by producer.
    pub(super) open: BTreeMap<i64, i64>,
    /// First offset and marker of each ended transaction.
    ended: Vec<(i64, i64)>,
    /// Keys of committed records, by offset.
    pub(super) committed: BTreeMap<i64, String>,
    /// Epoch, last sequence and coordinator epoch, by producer.
    pub(super) producers: BTreeMap<i64, (i16, i32, i32)>,
}

impl Replay {
    pub(super) fn of(batches: &[Batch]) -> Self {
        let mut replay = Self::default();
        let mut pending: BTreeMap<i64, Vec<(i64, String)>> = BTreeMap::new();
        for batch in batches {
            let Some(producer) = batch.producer else {
                replay.committed.extend(batch.records.iter().cloned());
                continue;
            };
            let known = replay.producers.entry(producer).or_insert((-1, -1, -1));
            if known.0 != batch.epoch {
                (known.0, known.1) = (batch.epoch, -1);
            }
            let Some(marker) = batch.marker else {
                known.1 = batch.last_sequence;
                replay.open.entry(producer).or_insert(batch.base);
                let records = pending.entry(producer).or_default();
                records.extend(batch.records.iter().cloned());
                continue;
            };
            known.2 = marker.coordinator_epoch;
            let first = replay.open.remove(&producer);
            replay.ended.extend(first.map(|first| (first, batch.base)));
            let records = pending.remove(&producer).unwrap_or_default();
            if marker.kind == ControlKind::Commit {
                replay.committed.extend(records);
            }
        }
        replay
    }

    pub(super) fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        let uncommitted = self.ended.iter().filter(|it| it.1 >= high_watermark);
        let firsts = self.open.values().chain(uncommitted.map(|it| &it.0));
        firsts.copied().fold(high_watermark, i64::min)
    }
}
