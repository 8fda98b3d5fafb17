//! Reads one side, batch by batch or record by record.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use chronik_model::batch::{BatchError, BatchView, RecordView, records, verify};
use chronik_model::compression::{DecompressLimits, Decompressor};
use ring::digest::{Context, SHA256, digest};

use super::{Batch, Difference, Logs, Side, Stop};

/// A batch; in a compacted partition, a committed record.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) offsets: Range<i64>,
    /// The hash of a record's key.
    pub(super) key: Option<u128>,
    pub(super) is_tombstone: bool,
    /// The batch, or the hash of the record.
    content: Bytes,
    is_aborted: bool,
    records: u64,
}

/// A place in one log.
#[derive(Debug)]
pub(super) struct Cursor {
    side: Side,
    /// What is not unpacked yet.
    rest: Range<i64>,
    batches: VecDeque<Batch>,
    items: VecDeque<Item>,
    scratch: Decompressor,
}

impl Cursor {
    pub(super) fn new(side: Side, offsets: Range<i64>) -> Self {
        Self {
            side,
            rest: offsets,
            batches: VecDeque::new(),
            items: VecDeque::new(),
            scratch: Decompressor::new(),
        }
    }

    /// The offset of the next item; `None` at the end.
    pub(super) fn peek<L: Logs>(
        &mut self,
        logs: &mut L,
        by_record: bool,
    ) -> Result<Option<i64>, Stop<L::Error>> {
        while self.items.is_empty() && !self.rest.is_empty() {
            let (side, at) = (self.side, self.rest.start);
            if self.batches.is_empty() {
                self.batches = logs.read(side, at).map_err(Stop::Failed)?.into();
            }
            let damaged = |why: String| Stop::Differs(Difference::Damaged(at, side, why));
            match self.batches.pop_front() {
                Some(batch) => {
                    let unpacked = self.unpack(&batch, by_record);
                    unpacked.map_err(|error| damaged(error.to_string()))?;
                }
                None => {
                    let start = logs.extent(side).map_err(Stop::Failed)?.start;
                    self.rest.start = if start > at { start } else { self.rest.end };
                }
            }
            if self.rest.start <= at {
                return Err(damaged("it ends before that offset".to_owned()));
            }
        }
        Ok(self.items.front().map(|it| it.offsets.start))
    }

    /// The next item, if it begins at this offset.
    pub(super) fn take_at(&mut self, offset: i64) -> Option<Item> {
        self.items.pop_front_if(|it| it.offsets.start == offset)
    }

    fn unpack(&mut self, batch: &Batch, by_record: bool) -> Result<(), BatchError> {
        assert!(self.items.is_empty(), "one batch is in memory at a time");
        let view = verify(&batch.bytes)?;
        let (header, wanted) = (view.header(), self.rest.clone());
        self.rest.start = header.next_offset().0;
        // A batch without records only spans a gap.
        if header.base_offset().0 >= wanted.end || header.record_count() == 0 {
            return Ok(());
        }
        if !by_record {
            self.items.push_back(Item::of_batch(batch, &view));
        } else if !header.is_control() && !batch.is_aborted {
            for record in records(&view, &mut self.scratch, DECOMPRESS_LIMITS)? {
                let record = record?;
                if wanted.contains(&record.offset.0) {
                    self.items.push_back(Item::of_record(&record));
                }
            }
        }
        Ok(())
    }
}

impl Item {
    /// The number of its records, if the copy has the same.
    pub(super) fn equal(&self, here: &Self) -> Result<u64, Difference> {
        let offset = self.offsets.start;
        match (self.is_aborted, here.is_aborted) {
            _ if self.content != here.content => Err(Difference::Content(offset)),
            (true, false) => Err(Difference::Aborted(offset, Side::Source)),
            (false, true) => Err(Difference::Aborted(offset, Side::Here)),
            (true, true) | (false, false) => Ok(self.records),
        }
    }

    fn of_batch(batch: &Batch, view: &BatchView<'_>) -> Self {
        let header = view.header();
        let counts = !header.is_control() && !batch.is_aborted;
        Self {
            offsets: header.base_offset().0..header.next_offset().0,
            key: None,
            is_tombstone: false,
            content: batch.bytes.clone(),
            is_aborted: batch.is_aborted && !header.is_control(),
            records: u64::from(counts) * u64::from(header.record_count().unsigned_abs()),
        }
    }

    fn of_record(record: &RecordView<'_>) -> Self {
        let mut hash = Context::new(&SHA256);
        hash.update(&record.timestamp.to_be_bytes());
        let headers = record.headers.flat_map(|it| [Some(it.key), it.value]);
        for field in [record.key, record.value].into_iter().chain(headers) {
            hash.update(&field.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
            hash.update(field.unwrap_or_default());
        }
        let short = |key| {
            Some(u128::from_be_bytes(
                *digest(&SHA256, key).as_ref().first_chunk()?,
            ))
        };
        Self {
            offsets: record.offset.0..record.offset.0.saturating_add(1),
            key: record.key.and_then(short),
            is_tombstone: record.value.is_none(),
            content: Bytes::copy_from_slice(hash.finish().as_ref()),
            is_aborted: false,
            records: 1,
        }
    }
}

/// A batch that unpacks to more is reported as damaged.
const DECOMPRESS_LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: 256 << 20,
    max_ratio: 65_536,
};
