//! Records that wait for their time. The log is the schedule, and only cursors into it are stored.
//!
//! A *stretch* is a span of offsets with a cursor, which is a timestamp. Its records with a later one are *waiting*. The *horizon*
//! is the clock minus the group's delay. A *pass* raises the cursors to it, from the lowest offset to the highest, and *admits* the
//! records that it finds due. It reads only blocks that have one, and each once, so a backlog costs no more than a plain read.
//!
//! ```text
//!  offset       0    1    2  |  3    4    5      A pass to 40 has come to offset 3, and has no room for more records.
//!  timestamp   10   90   40  | 40   20   70      Offsets 1, 3 and 5 are waiting.
//!  cursor           40       |      30
//! ```

mod blocks;
mod count;
mod cursors;

use chronik_model::{Offset, mutant};

use super::ranges::hull;
use super::{Seen, Span, WaitingBlock};
use crate::state::Frontier;
use crate::state::{Cancelled, FEW_CANCELLED, MAX_CANCELLED, Supplement};
pub(super) use blocks::BLOCK_BYTES;
use blocks::{Blocks, Found, MAX_BLOCKS};
use count::Count;
use cursors::Cursors;

/// The waiting and the cancelled records of one share-partition.
#[derive(Debug)]
pub(super) struct Schedule {
    /// From the first waiting record to the end of what is in flight.
    cursors: Cursors,
    blocks: Blocks,
    pass: Option<Pass>,
    rebuild: Option<Rebuild>,
    count: Count,
    /// Sorted, and without overlaps.
    cancelled: Vec<Cancelled>,
    /// Calls of [`Self::shrink`] since it last looked at all of them.
    unswept: usize,
    pub(super) most_blocks: usize,
}

#[derive(Debug, Clone, Copy)]
struct Pass {
    /// It has raised the cursors before this offset.
    next: Offset,
    to_ms: i64,
}

/// After a load, the blocks of the stored stretches have to be read from the log. New records do not wait for that.
#[derive(Debug)]
struct Rebuild {
    unread: Span,
    blocks: Blocks,
    /// As stored.
    waiting: u64,
    earliest_ms: i64,
    counts_cancelled: bool,
}

/// Offsets of one stretch that have to be read again.
#[derive(Debug, Clone)]
pub(super) struct Reread {
    pub(super) span: Span,
    pub(super) cursor_ms: i64,
}

impl Schedule {
    /// The offsets before `start` are finished, whatever is stored.
    pub(super) fn load(stored: &Supplement, start: Offset) -> Self {
        let mut cursors = Cursors(stored.stretches.clone());
        cursors.drop_before(start);
        let rebuild = cursors.span().map(|unread| Rebuild {
            waiting: (stored.waiting).min(unread.end.0.abs_diff(unread.start.0)),
            unread,
            blocks: Blocks::default(),
            earliest_ms: stored.earliest_ms,
            counts_cancelled: stored.counts_cancelled,
        });
        Self {
            cursors,
            blocks: Blocks::default(),
            pass: None,
            rebuild,
            count: Count::at(stored.due()),
            cancelled: stored.cancelled.clone(),
            unswept: 0,
            most_blocks: MAX_BLOCKS,
        }
    }

    /// What is stored of it, without the losses.
    pub(super) fn stored(&self) -> Supplement {
        let unbuilt = self.rebuild.as_ref();
        let earliest_ms = self
            .blocks
            .earliest_ms()
            .into_iter()
            .chain(unbuilt.map(|it| it.earliest_ms));
        let lowest_cursor_ms = self.cursors.0.iter().map(|it| it.cursor_ms).min();
        let mut stored = Supplement {
            stretches: self.cursors.0.clone(),
            waiting: self.blocks.waiting() + unbuilt.map_or(0, |it| it.waiting),
            earliest_ms: earliest_ms.min().max(lowest_cursor_ms).unwrap_or(0),
            cancelled: self.cancelled.clone(),
            counts_cancelled: self.blocks.has_recount()
                || unbuilt.is_some_and(|it| it.counts_cancelled),
            ..Supplement::default()
        };
        stored.extension.backlog.due = self.due().min(stored.waiting);
        stored
    }

    /// The records that it has found due so far, of the offsets before `end`.
    pub(super) fn frontier(&self, end: Offset) -> Frontier {
        let stretches = self.cursors.0.clone();
        Frontier { stretches, end }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.cursors.0.is_empty() && self.cancelled.is_empty()
    }

    /// The offsets among which records wait. The start offset must not pass them.
    pub(super) fn span(&self) -> Option<Span> {
        self.cursors.span()
    }

    pub(super) const fn stretches(&self) -> usize {
        self.cursors.0.len()
    }

    pub(super) const fn is_passing(&self) -> bool {
        self.pass.is_some()
    }

    /// Whether a block has to be counted again. A pass up to the earliest of all times does only that.
    pub(super) fn has_recount(&self) -> bool {
        self.blocks.has_recount()
    }

    /// No waiting record that a pass could find has an earlier timestamp.
    pub(super) fn earliest_ms(&self) -> Option<i64> {
        self.blocks.earliest_ms()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let rebuilt = self
            .rebuild
            .as_ref()
            .map_or(0, |it| it.blocks.memory_bytes());
        self.blocks.memory_bytes() + rebuilt + size_of_val(&*self.cancelled)
    }

    /// The blocks that have the `most` earliest records, by their earliest. One in two stretches comes in two parts.
    pub(super) fn next_blocks(&self, most: usize) -> Vec<WaitingBlock> {
        let parts = self
            .blocks
            .by_time()
            .take(most)
            .flat_map(|(earliest_ms, span)| {
                self.cursors
                    .within(span.clone())
                    .map(move |it| WaitingBlock {
                        span: span.start.max(it.span.start)..span.end.min(it.span.end),
                        cursor_ms: it.cursor_ms,
                        earliest_ms,
                    })
            });
        parts.collect()
    }

    /// Raises the cursors towards the horizon, as far as that takes no read. Returns what the pass has to read next.
    pub(super) fn follow_clock(&mut self, horizon_ms: i64, is_in_order: bool) -> Option<Reread> {
        if self.pass.take_if(|it| it.to_ms > horizon_ms).is_some() {
            self.blocks.forget_pass();
        }
        loop {
            let (all, mut is_last) = (self.cursors.span()?, false);
            if self.pass.is_none() {
                // Due records that the rebuild has yet to find hold up only the later ones of their keys.
                let is_due = |it: &&Rebuild| it.earliest_ms <= horizon_ms;
                let from = match self.rebuild.as_ref().filter(is_due) {
                    Some(_) if is_in_order => return None,
                    Some(rebuild) => rebuild.unread.end,
                    None => all.start,
                };
                let broken = self.cursors.broken_pass(from, horizon_ms);
                let whole = self
                    .cursors
                    .have_room_for_pass(from == all.start)
                    .then_some((from, horizon_ms));
                let (next, to_ms) = broken.or(whole)?;
                (self.pass, is_last) = (Some(Pass { next, to_ms }), broken.is_none());
            }
            let pass = self.pass?;
            if let Some(unread) = self.blocks.unread(pass.next, pass.to_ms) {
                return Some(self.reread(unread));
            }
            self.cursors.raise(pass.next..all.end, pass.to_ms);
            self.pass = None;
            if is_last {
                return None;
            }
        }
    }

    /// Shows the pass a record of what it has to read. Returns whether that is due, and now has to become available.
    pub(super) fn passes(&mut self, reread: &Reread, record: &Seen) -> bool {
        let pass = self.pass.expect("it has asked");
        if record.timestamp_ms <= reread.cursor_ms || note_if_cancelled(&mut self.cancelled, record)
        {
            return false;
        }
        let is_due = record.offset >= pass.next && record.timestamp_ms <= pass.to_ms;
        self.blocks.found(match is_due {
            true => Found::Admitted,
            false => Found::Waiting(record.timestamp_ms),
        });
        self.count.due = self.count.due.saturating_sub(is_due.into());
        is_due
    }

    /// The pass has seen all records before `end`. Returns how many waiting records the log no longer has.
    pub(super) fn passed_to(&mut self, end: Offset) -> u64 {
        let pass = self.pass.as_mut().expect("it has asked");
        let raised_to = if mutant!(CursorWithoutOffset) {
            Offset(i64::MAX)
        } else {
            end
        };
        self.cursors.raise(pass.next..raised_to, pass.to_ms);
        pass.next = pass.next.max(end);
        self.blocks.read_to(end, &self.cancelled)
    }

    /// What the rebuild has to read next.
    pub(super) fn unrebuilt(&self) -> Option<Reread> {
        Some(self.reread(self.rebuild.as_ref()?.unread.clone()))
    }

    /// Takes all records from the beginning of what is [not rebuilt](Self::unrebuilt) to `end`. At the end of the rebuild, it returns
    /// how many waiting records the log no longer has.
    pub(super) fn rebuilt_to(
        &mut self,
        reread: &Reread,
        end: Offset,
        records: &[Seen],
    ) -> Option<u64> {
        let rebuild = self.rebuild.as_mut().expect("it has asked");
        for record in records
            .iter()
            .filter(|it| it.timestamp_ms > reread.cursor_ms)
        {
            if !note_if_cancelled(&mut self.cancelled, record) {
                (rebuild.blocks).add(record.offset, record.timestamp_ms, self.most_blocks);
            }
        }
        rebuild.unread.start = end;
        self.end_rebuild()
    }

    /// The cursor with which new records are judged; `None` if they have to wait for the clock.
    pub(super) fn cursor_for_new(&self, horizon_ms: i64, may_be_ahead: bool) -> Option<i64> {
        self.cursors.for_new(horizon_ms, may_be_ahead)
    }

    /// Takes a new record. Returns whether it is to be delivered now, and neither waits nor is cancelled.
    pub(super) fn add_new(&mut self, record: &Seen, cursor_ms: i64) -> bool {
        if note_if_cancelled(&mut self.cancelled, record) {
            return false;
        }
        if record.timestamp_ms > cursor_ms {
            (self.blocks).add(record.offset, record.timestamp_ms, self.most_blocks);
        }
        record.timestamp_ms <= cursor_ms
    }

    /// All new records of `span` were judged with this cursor.
    pub(super) fn end_new(&mut self, span: Span, cursor_ms: i64) {
        self.cursors.push(span, cursor_ms);
    }

    /// Whether an offset of `span` is cancelled.
    pub(super) fn has_cancelled(&self, span: &Span) -> bool {
        let place = self
            .cancelled
            .partition_point(|it| it.span.end <= span.start);
        self.cancelled
            .get(place)
            .is_some_and(|it| it.span.start < span.end)
    }

    pub(super) const fn cancelled_spans(&self) -> usize {
        self.cancelled.len()
    }

    /// Whether a record that is in flight, and counts as finished there, waits for its time.
    pub(super) fn is_waiting(&self, record: &Seen) -> bool {
        let span = record.offset..record.offset.next();
        let mut around = self.cursors.within(span.clone());
        around.any(|it| it.cursor_ms < record.timestamp_ms) && !self.has_cancelled(&span)
    }

    /// Whether to [cancel](Self::cancel) these offsets takes one span more.
    pub(super) fn needs_room_for(&self, span: &Span, unread: Offset) -> bool {
        (unread < span.end || self.cursors.within(span.clone()).next().is_some())
            && !self.has_cancelled(&(span.start - 1..span.end.next()))
    }

    /// Remembers cancelled offsets, if a record of them may be waiting or at `unread` or behind. Fails if too many are remembered.
    pub(super) fn cancel(&mut self, span: &Span, unread: Offset) -> Result<(), ()> {
        if span.end <= unread && self.cursors.within(span.clone()).next().is_none() {
            return Ok(());
        }
        let first = self
            .cancelled
            .partition_point(|it| it.span.end < span.start);
        let end = self
            .cancelled
            .partition_point(|it| it.span.start <= span.end);
        if first == end && self.cancelled.len() >= MAX_CANCELLED {
            return Err(());
        }
        let new = Cancelled {
            span: span.clone(),
            latest_ms: i64::MIN,
        };
        let joined = self
            .cancelled
            .drain(first..end)
            .fold(new, |all, it| Cancelled {
                span: hull(&all.span, &it.span),
                latest_ms: all.latest_ms.max(it.latest_ms),
            });
        self.cancelled.insert(first, joined);
        self.blocks.recount(span);
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.blocks.recount(span);
            rebuild.counts_cancelled = true;
        }
        Ok(())
    }

    /// Forgets the offsets before the log start. Returns how many of them are known to have waited; a read finds the rest.
    pub(super) fn follow_log_start(&mut self, log_start: Offset) -> u64 {
        self.cursors.drop_before(log_start);
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.blocks.drop_before(log_start);
            rebuild.unread.start = rebuild.unread.start.max(log_start);
        }
        self.blocks.drop_before(log_start) + self.end_rebuild().unwrap_or(0)
    }

    /// Forgets what no waiting record needs any more. Records before `unread` were looked at.
    pub(super) fn shrink(&mut self, unread: Offset) {
        if self.rebuild.is_some() {
            return;
        }
        (self.cursors).drop_before(self.blocks.first_offset().unwrap_or(Offset(i64::MAX)));
        self.pass.take_if(|_| self.cursors.0.is_empty());
        self.unswept = self.unswept.saturating_add(1);
        if self.cursors.0.is_empty() {
            let seen = self.cancelled.partition_point(|it| it.span.end <= unread);
            self.cancelled.drain(..seen);
        } else if !self.blocks.has_recount() && self.unswept > self.cancelled.len() / FEW_CANCELLED
        {
            self.unswept = 0;
            self.cancelled.retain(|it| {
                let mut around = self.cursors.within(it.span.clone());
                unread < it.span.end || around.any(|stretch| stretch.cursor_ms < it.latest_ms)
            });
        }
    }

    fn end_rebuild(&mut self) -> Option<u64> {
        let done = self.rebuild.take_if(|it| it.unread.is_empty())?;
        let uncounted = match done.counts_cancelled {
            true => count_cancelled(&self.cancelled, &(Offset::ZERO..done.unread.end)),
            false => 0,
        };
        let lost = (done.waiting).saturating_sub(done.blocks.waiting() + uncounted);
        self.blocks.join(done.blocks);
        Some(lost)
    }

    /// The part of `span` that lies in its first stretch.
    fn reread(&self, span: Span) -> Reread {
        let stretch = self.cursors.within(span.clone()).next();
        let stretch = stretch.expect("waiting records lie in stretches");
        Reread {
            span: span.start..span.end.min(stretch.span.end),
            cursor_ms: stretch.cursor_ms,
        }
    }
}

/// How many offsets of `span` are cancelled. A count that still has some of them may be too high by so many.
fn count_cancelled(all: &[Cancelled], span: &Span) -> u64 {
    let behind = all
        .iter()
        .skip(all.partition_point(|it| it.span.end <= span.start));
    let inside = behind.take_while(|it| it.span.start < span.end).map(|it| {
        it.span
            .end
            .min(span.end)
            .since(it.span.start.max(span.start))
    });
    inside.map(|it| it.max(0).unsigned_abs()).sum()
}

fn note_if_cancelled(all: &mut [Cancelled], record: &Seen) -> bool {
    let place = all.partition_point(|it| it.span.end <= record.offset);
    let found = all
        .get_mut(place)
        .filter(|it| it.span.contains(&record.offset));
    found
        .map(|it| it.latest_ms = it.latest_ms.max(record.timestamp_ms))
        .is_some()
}
