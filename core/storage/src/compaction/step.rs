//! One operation of a compaction: read a bounded part of a segment, and learn or copy.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::Offset;
use chronik_model::batch::{BatchView, EndTxnMarker, batches};
use chronik_model::compression::Decompressor;

use super::filter::{Remainder, Rules, learn};
use super::{OffsetMap, SeenTransactions};
use crate::log::placement::stored_timestamp_ms;
use crate::log::segment::AppendedBatch;
use crate::select::{Boundary, ReadAt, ReadFailure, Selection, read_batches};

/// The work of one disk operation of a compaction. It carries the map along, so that only one thread ever has it.
#[derive(Debug, Clone)]
pub struct Step {
    /// The part of the segment that is read.
    pub selection: Selection,
    /// Keys and their newest offsets.
    pub map: OffsetMap,
    /// Which transactions were aborted, and which have batches that stay.
    pub transactions: SeenTransactions,
    /// What is done with the batches.
    pub work: Work,
    /// Where the next step goes on; set by the step.
    pub next: Boundary,
}

/// What a step does with the batches that it reads.
#[derive(Debug, Clone)]
pub enum Work {
    /// Learns the keys.
    Learn {
        /// What lies below was learned before.
        from: Offset,
        /// The map is full; set by the step.
        full: bool,
    },
    /// Picks what stays.
    Copy {
        /// What that is.
        rules: Arc<Rules>,
        /// The offsets of the batch that ends the segment stay, with or without records.
        keep_end: bool,
        /// What stays; set by the step.
        kept: Kept,
    },
}

/// Batches that stay.
#[derive(Debug, Clone, Default)]
pub struct Kept {
    /// Their bytes, back to back.
    pub buffers: Vec<Bytes>,
    /// Where they stand.
    pub batches: Vec<AppendedBatch>,
}

impl Kept {
    /// Bytes of all.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.batches.iter().map(|batch| batch.bytes).sum()
    }

    fn push(&mut self, bytes: Bytes) -> Result<(), String> {
        let view = BatchView::parse(&bytes).map_err(|error| error.to_string())?;
        let header = view.header();
        self.batches.push(AppendedBatch {
            base_offset: header.base_offset(),
            last_offset: header.last_offset(),
            bytes: bytes.len() as u64,
            max_timestamp_ms: stored_timestamp_ms(header),
        });
        self.buffers.push(bytes);
        Ok(())
    }
}

impl Step {
    /// Reads and works.
    ///
    /// # Errors
    /// The disk fails, or a batch is damaged.
    pub fn run(&mut self, read: &mut ReadAt<'_>) -> Result<(), ReadFailure> {
        let selected = read_batches(&self.selection, read)?;
        let mut scratch = Decompressor::new();
        let mut at = 0;
        for view in batches(&selected.bytes) {
            let position = selected.position + at as u64;
            let corrupt = |detail: String| ReadFailure::Corrupt { position, detail };
            let view = view.map_err(|error| corrupt(error.to_string()))?;
            let range = at..at + view.bytes().len();
            at = range.end;
            let end = selected.position + at as u64;
            let at_end = end == self.selection.end_position;
            let bytes = || selected.bytes.slice(range);
            self.take(&view, bytes, at_end, &mut scratch)
                .map_err(corrupt)?;
            if matches!(self.work, Work::Learn { full: true, .. }) {
                break;
            }
        }
        self.next = Boundary {
            position: selected.position + at as u64,
            offset: selected.next_offset,
        };
        Ok(())
    }

    fn take(
        &mut self,
        view: &BatchView<'_>,
        bytes: impl FnOnce() -> Bytes,
        at_end: bool,
        scratch: &mut Decompressor,
    ) -> Result<(), String> {
        let header = view.header();
        let is_aborted = self.transactions.is_aborted(header);
        match &mut self.work {
            Work::Learn { .. } if is_aborted => {
                self.map.cover(header.last_offset());
                Ok(())
            }
            Work::Learn { from, full } => {
                let learned = learn(&mut self.map, view, *from, scratch);
                *full = !learned.map_err(|error| error.to_string())?;
                Ok(())
            }
            Work::Copy {
                rules,
                keep_end,
                kept,
            } => {
                let keep_offsets = *keep_end && at_end;
                let left = if is_aborted {
                    rules.without_records(header, keep_offsets)
                } else if EndTxnMarker::of_batch(view).is_some() {
                    rules.filter_marker(view, self.transactions.end(header), keep_offsets, scratch)
                } else {
                    rules.filter(&self.map, view, keep_offsets, scratch)
                };
                let left = left.map_err(|error| error.to_string())?;
                self.transactions.note(header, left != Remainder::Nothing);
                match left {
                    Remainder::Whole => kept.push(bytes()),
                    Remainder::Unlearned => {
                        self.map.pass_unlearned(header.base_offset());
                        kept.push(bytes())
                    }
                    Remainder::Part(part) => kept.push(part.into()),
                    Remainder::Nothing => Ok(()),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::batch::{BatchBuilder, BatchSpec};
    use chronik_model::compression::Codec;

    use super::*;
    use crate::select::Offsets;

    /// Offsets that are left of a segment which a compaction learned and copied, one batch at a time.
    fn compacted(segment: &Bytes) -> Vec<i64> {
        let end_position = segment.len() as u64;
        let start = Boundary {
            position: 0,
            offset: Offset(10),
        };
        let mut read = |position: u64, length: usize| {
            let start = usize::try_from(position).unwrap();
            Ok(segment.slice(start..(start + length).min(segment.len())))
        };
        let mut step = Step {
            selection: Selection {
                from: start.offset,
                bound: Offset(i64::MAX),
                start,
                end_position,
                offsets: Offsets::Dense,
                max_bytes: 1,
                at_least_one: true,
            },
            map: OffsetMap::new(100, 10_000, 7),
            transactions: SeenTransactions::default(),
            work: Work::Learn {
                from: Offset(0),
                full: false,
            },
            next: start,
        };
        let mut go = |step: &mut Step| {
            while step.next.position < end_position {
                step.selection.start = step.next;
                step.selection.from = step.next.offset;
                step.run(&mut read).unwrap();
            }
        };
        go(&mut step);
        let rules = Rules {
            now_ms: 5000,
            delete_retention_ms: 100,
            expires: true,
            staying: Vec::new(),
        };
        step.work = Work::Copy {
            rules: Arc::new(rules),
            keep_end: false,
            kept: Kept::default(),
        };
        step.next = start;
        go(&mut step);
        let Work::Copy { kept, .. } = step.work else {
            panic!("{:?}", step.work);
        };
        let offsets = kept.batches.iter().map(|batch| batch.base_offset.0);
        offsets.collect()
    }

    #[test]
    fn a_tombstone_outlives_what_nobody_could_look_through() {
        let batch = |offset: i64, value: Option<&[u8]>| {
            let mut builder = BatchBuilder::new(BatchSpec {
                base_offset: Offset(offset),
                codec: Codec::Zstd,
                delete_horizon_ms: value.is_none().then_some(4999),
                ..BatchSpec::default()
            });
            builder.append(1000, Some(b"a"), value, &[]).unwrap();
            builder.finish().unwrap()
        };
        let check = |value: &[u8], expected: &[i64]| {
            let segment = [batch(10, Some(value)), batch(11, None)].concat();
            assert_eq!(compacted(&segment.into()), expected);
        };
        check(b"small", &[]);
        // This is too large to be unpacked in memory.
        check(&vec![0; 65 << 20], &[]);
    }
}
