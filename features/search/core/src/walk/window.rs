//! A stretch of one partition that is read and matched before any of its hits is given.
//!
//! A log can only be read forwards. So a walk backwards steps back by a number of offsets, reads up to where it was, and
//! gives the hits in reverse. A walk forwards has one read for a window.

use std::collections::VecDeque;
use std::ops::Range;

use chronik_model::Offset;
use chronik_model::batch::{
    Aborted, BatchError, BatchView, OwnedRecord, RecordView, batches, records,
};
use chronik_model::compression::{DecompressLimits, Decompressor};

use crate::cursor::Order;
use crate::doubt::Doubts;

/// Bytes of one read.
const READ_BYTES: Range<usize> = (16 << 10)..(1 << 20);
/// A window has about this many bytes at most, or twice what its hits may take. What was read of it is read again if a page ends first.
const WINDOW_BYTES: usize = 4 << 20;
/// A window is at most so many times as long as the one before.
const GROWTH: usize = 4;
/// A batch that unpacks to more is reported as unreadable.
const DECOMPRESS_LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: 64 << 20,
    max_ratio: 65_536,
};

/// How long the next window of a lane is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stride {
    offsets: usize,
    /// What these offsets are expected to take.
    bytes: usize,
}

impl Stride {
    /// Short, because a page may need only the newest records.
    pub(super) const FIRST: Self = Self {
        offsets: 32,
        bytes: 64 << 10,
    };

    pub(super) const fn offsets(self) -> usize {
        self.offsets
    }
}

/// The offsets of one partition that are being read, and their hits so far.
#[derive(Debug)]
pub(super) struct Window {
    is_backwards: bool,
    /// No record before this offset is looked at.
    floor: Offset,
    /// From the first record that was looked at to the first that was not.
    done: Range<Offset>,
    end: Offset,
    expected_bytes: usize,
    read_bytes: usize,
    /// By offset.
    hits: VecDeque<OwnedRecord>,
    hits_bytes: usize,
    /// Before, between and behind the hits. A hit's own belong to the side to which the walk goes on.
    doubts: VecDeque<Doubts>,
    share_bytes: usize,
    /// Bytes of the hits that had no room, and the nearest of them with its timestamp. The next window has them.
    dropped: Option<(usize, Offset, i64)>,
    /// The time of the record that is farthest in the direction of the walk.
    last_ms: Option<i64>,
}

/// What a window has found.
#[derive(Debug)]
pub(super) struct Found {
    /// In the direction of the walk.
    pub(super) hits: VecDeque<OwnedRecord>,
    pub(super) hits_bytes: usize,
    /// Of the records up to the first hit, then from each hit up to the next, and last up to `searched_to`.
    pub(super) doubts: VecDeque<Doubts>,
    /// Where the next window joins.
    pub(super) searched_to: Offset,
    pub(super) last_ms: Option<i64>,
    pub(super) stride: Stride,
}

impl Window {
    /// The next window of `rest`. Its hits take `share_bytes` at most, unless there is only one.
    pub(super) fn new(
        rest: Range<Offset>,
        order: Order,
        stride: Stride,
        share_bytes: usize,
    ) -> Self {
        assert!(!rest.is_empty(), "a lane without a rest has no turn");
        let is_backwards = order == Order::NewestFirst;
        let back = rest.end - i64::try_from(stride.offsets).unwrap_or(i64::MAX);
        let start = if is_backwards {
            back.max(rest.start)
        } else {
            rest.start
        };
        Self {
            is_backwards,
            floor: rest.start,
            done: start..start,
            end: rest.end,
            expected_bytes: stride.bytes,
            read_bytes: 0,
            hits: VecDeque::new(),
            hits_bytes: 0,
            doubts: [Doubts::default()].into(),
            share_bytes,
            dropped: None,
            last_ms: None,
        }
    }

    /// Where to read next, and how many bytes.
    pub(super) fn next_read(&self) -> (Offset, usize) {
        let bytes = self.expected_bytes.abs_diff(self.read_bytes);
        (self.done.end, bytes.clamp(READ_BYTES.start, READ_BYTES.end))
    }

    /// The offsets that it has read and those that are left, once it has begun.
    pub(super) fn progress(&self) -> Option<(Range<Offset>, Range<Offset>)> {
        (self.read_bytes > 0).then(|| (self.done.clone(), self.done.end..self.end))
    }

    /// Matches the batches of that read.
    ///
    /// # Errors
    /// A batch is damaged, there is none, or `judge` has failed.
    pub(super) fn take(
        &mut self,
        bytes: &[u8],
        mut aborted: Vec<Aborted>,
        scratch: &mut Decompressor,
        mut judge: impl FnMut(&RecordView<'_>) -> Result<(bool, Doubts), String>,
    ) -> Result<(), String> {
        let from = self.done.end;
        for batch in batches(bytes) {
            let at = self.done.end;
            let damaged = |error| damage(at, &error);
            let batch = batch.map_err(damaged)?;
            batch.check_crc().map_err(damaged)?;
            let header = batch.header();
            // The first batch was read whole, so the next window need not read it again.
            if self.read_bytes == 0 {
                let start = header.base_offset().clamp(self.floor, self.done.start);
                self.done = start..start;
            }
            self.read_bytes += header.size_bytes();
            if !Aborted::covers(&mut aborted, header) && !header.is_control() {
                self.match_batch(&batch, scratch, &mut judge)?;
            }
            self.done.end = header.next_offset().clamp(self.done.end, self.end);
            if self.done.end == self.end || (!self.is_backwards && self.dropped.is_some()) {
                break;
            }
        }
        if self.done.end <= from {
            return Err(format!("the leader has sent no batch for offset {from}"));
        }
        Ok(())
    }

    pub(super) fn is_done(&self) -> bool {
        !self.is_backwards || self.done.end == self.end
    }

    pub(super) fn finish(mut self) -> Found {
        let offsets = usize::try_from(self.done.end.since(self.done.start)).unwrap_or(usize::MAX);
        let matched_bytes = self.hits_bytes + self.dropped.map_or(0, |it| it.0);
        // In thousandths, how much longer the next window may be before it reads or finds too much.
        let room = |most: usize, used: usize| most.saturating_mul(1_000) / used.max(1);
        let factor = room(WINDOW_BYTES.max(2 * self.share_bytes), self.read_bytes)
            .min(room(self.share_bytes, matched_bytes))
            .min(GROWTH * 1_000);
        let scaled = |count: usize| count.saturating_mul(factor).div_ceil(1_000).max(1);
        let searched_to = match (self.is_backwards, self.dropped) {
            (true, Some((_, offset, _))) => offset.next(),
            (true, None) => self.done.start,
            (false, Some((_, offset, _))) => offset,
            (false, None) => self.done.end,
        };
        if self.is_backwards {
            self.hits.make_contiguous().reverse();
            self.doubts.make_contiguous().reverse();
        }
        Found {
            hits: self.hits,
            hits_bytes: self.hits_bytes,
            doubts: self.doubts,
            searched_to,
            last_ms: self.dropped.map(|it| it.2).or(self.last_ms),
            stride: Stride {
                offsets: scaled(offsets),
                bytes: scaled(self.read_bytes),
            },
        }
    }

    fn match_batch(
        &mut self,
        batch: &BatchView<'_>,
        scratch: &mut Decompressor,
        mut judge: impl FnMut(&RecordView<'_>) -> Result<(bool, Doubts), String>,
    ) -> Result<(), String> {
        let at = self.done.end;
        let end = batch.header().next_offset().min(self.end);
        for record in records(batch, scratch, DECOMPRESS_LIMITS).map_err(|it| damage(at, &it))? {
            let record = record.map_err(|it| damage(at, &it))?;
            if !(self.done.end..end).contains(&record.offset) {
                continue;
            }
            self.done.end = record.offset.next();
            if !self.is_backwards || self.last_ms.is_none() {
                self.last_ms = Some(record.timestamp);
            }
            let (is_hit, mut doubts) = judge(&record)?;
            if !is_hit || self.is_backwards {
                *self.doubts.back_mut().expect("one is open") += std::mem::take(&mut doubts);
            }
            if is_hit {
                self.doubts.push_back(doubts);
                self.hold(&record);
            }
            if !self.is_backwards && self.dropped.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Keeps a hit, and drops the farthest ones that have no room.
    fn hold(&mut self, record: &RecordView<'_>) {
        let hit = OwnedRecord::from(record);
        self.hits_bytes += hit.size_bytes();
        self.hits.push_back(hit);
        while self.hits_bytes > self.share_bytes && self.hits.len() > 1 {
            let (farthest, _doubts) = match self.is_backwards {
                true => (self.hits.pop_front(), self.doubts.pop_front()),
                false => (self.hits.pop_back(), self.doubts.pop_back()),
            };
            let farthest = farthest.expect("there are two hits");
            let (bytes, record) = (farthest.size_bytes(), farthest.view());
            self.hits_bytes -= bytes;
            let before = self.dropped.map_or(0, |it| it.0);
            self.dropped = Some((before + bytes, record.offset, record.timestamp));
        }
    }
}

fn damage(at: Offset, error: &BatchError) -> String {
    format!("the batch at offset {at} can not be read: {error}")
}
