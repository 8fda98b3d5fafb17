//! A replica's log, reduced to a list of batches.

use std::ops::Range;

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec, ProducerState, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::tier::Piece;
use chronik_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::ask::Batches;
use crate::manifest::Aborted;
use crate::replica;

/// Batches of a segment.
const SEGMENT_BATCHES: usize = 3;

/// A log keeps what it has evicted, so that the checks can ask for it.
#[derive(Debug, Clone, Default)]
pub(super) struct Log {
    pub(super) batches: Vec<Stored>,
    pub(super) local_start: Offset,
    pub(super) end: Offset,
    pub(super) stable_end: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) header: BatchHeader,
    pub(super) bytes: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: Offset,
    pub(super) timestamp_ms: i64,
    pub(super) key: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

impl Log {
    /// Appends one batch. Each transactional one is an aborted transaction of its own.
    pub(super) fn append(
        &mut self,
        epoch: LeaderEpoch,
        is_aborted: bool,
        records: &[(i64, u8, Option<Vec<u8>>)],
    ) {
        let producer = ProducerState {
            id: ProducerId(self.end.0),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        };
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: self.end,
            leader_epoch: epoch,
            producer: is_aborted.then_some(producer),
            transactional: is_aborted,
            ..BatchSpec::default()
        });
        for (ms, key, value) in records {
            builder
                .append(*ms, Some(&[*key]), value.as_deref(), &[])
                .unwrap();
        }
        self.batches
            .extend(split(&builder.finish().unwrap().into()));
        self.end = self.batches.last().unwrap().header.next_offset();
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        self.batches.retain(|it| it.header.next_offset() <= end);
        self.end = self.end.min(end);
        self.stable_end = self.stable_end.min(end);
        self.local_start = self.local_start.min(end);
    }

    pub(super) fn from(&self, offset: Offset) -> &[Stored] {
        &self.batches[self
            .batches
            .partition_point(|it| it.header.next_offset() <= offset)..]
    }

    pub(super) fn holding(&self, offset: Offset) -> Option<&Stored> {
        (self.from(offset).first()).filter(|it| it.header.base_offset() <= offset)
    }

    pub(super) fn view(&self) -> replica::Log<impl Fn(Offset) -> Option<LeaderEpoch>> {
        replica::Log {
            local_start: self.local_start,
            end: self.end,
            epoch_of: |offset| Some(self.holding(offset)?.header.leader_epoch()),
        }
    }

    pub(super) fn read(&self, offsets: &Range<Offset>, max_bytes: u64) -> Batches {
        let mut bytes = Vec::new();
        for batch in self.from(offsets.start) {
            let is_full = !bytes.is_empty() && (bytes.len() + batch.bytes.len()) as u64 > max_bytes;
            if is_full || batch.header.next_offset() > offsets.end {
                break;
            }
            bytes.extend_from_slice(&batch.bytes);
        }
        Batches {
            bytes: bytes.into(),
            aborted: self
                .from(offsets.start)
                .iter()
                .take(20)
                .filter_map(Stored::aborted)
                .collect(),
        }
    }

    pub(super) fn bytes_from(&self, offset: Offset) -> u64 {
        self.from(offset)
            .iter()
            .map(|it| it.bytes.len() as u64)
            .sum()
    }

    /// The closed segments behind an offset.
    pub(super) fn segments(&self, from: Offset) -> Vec<Piece> {
        let piece = |batches: &[Stored; SEGMENT_BATCHES]| Piece {
            end: batches.last().unwrap().header.next_offset(),
            bytes: batches.iter().map(|it| it.bytes.len() as u64).sum(),
            newest_ms: batches
                .iter()
                .map(|it| it.header.max_timestamp())
                .max()
                .unwrap(),
        };
        self.from(from).as_chunks().0.iter().map(piece).collect()
    }
}

impl Stored {
    pub(super) fn aborted(&self) -> Option<Aborted> {
        self.header.is_transactional().then(|| Aborted {
            producer_id: self.header.producer_id(),
            first_offset: self.header.base_offset(),
            marker_offset: self.header.next_offset(),
        })
    }

    pub(super) fn records(&self) -> Vec<Record> {
        let view = chronik_model::batch::verify(&self.bytes).unwrap();
        let limits = DecompressLimits {
            max_bytes: 1 << 24,
            max_ratio: 1000,
        };
        let mut scratch = Decompressor::new();
        let all = records(&view, &mut scratch, limits)
            .unwrap()
            .map(Result::unwrap);
        all.map(|it| Record {
            offset: it.offset,
            timestamp_ms: it.timestamp,
            key: it.key.unwrap().to_vec(),
            value: it.value.map(<[u8]>::to_vec),
        })
        .collect()
    }
}

pub(super) fn split(bytes: &Bytes) -> Vec<Stored> {
    let stored = batches(bytes).map(Result::unwrap).map(|view| Stored {
        header: *view.header(),
        bytes: bytes.slice_ref(view.bytes()),
    });
    stored.collect()
}
