//! How records come into flight where their timestamps or keys matter: the host shows the share-partition one batch after another.
//! Loans then take only what is in flight. A group without delay and order has no scans, and its loans take new records unseen.
//!
//! ```text
//! next_scan - scanned - next_scan - ...     for each kind, side by side
//! ```

use chronik_model::{ErrorCode, Mono, Now, Offset, mutant};

use super::order::{KeyHash, Order};
use super::ranges::{Span, State};
use super::schedule::{BLOCK_BYTES, Reread};
use super::{MAX_UNFINISHED, RangeState, SharePartition};

/// What a scan has to know of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    /// Its offset.
    pub offset: Offset,
    /// In ms since 1970. All earlier ones count as -1, which is Kafka's for none.
    pub timestamp_ms: i64,
    /// `None` for a record without a key, which has no order.
    pub key: Option<KeyHash>,
}

/// What a share-partition reads for. None waits for a read of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanKind {
    /// To find its waiting records after a load.
    Rebuild,
    /// To admit those that are due.
    Due,
    /// To take new records, and before that the keys of those in flight.
    New,
}

/// Offsets that a share-partition wants to see. It is void after any other call that changes the share-partition.
#[derive(Debug, Clone)]
pub struct Scan {
    span: Span,
    purpose: Purpose,
}

#[derive(Debug, Clone)]
enum Purpose {
    Keys,
    Rebuild(Reread),
    Due(Reread),
    Early,
    New { cursor_ms: i64 },
}

impl ScanKind {
    /// In the order in which they get their turns, so that due records get room before new ones.
    pub const ALL: [Self; 3] = [Self::Rebuild, Self::Due, Self::New];
}

impl Scan {
    /// Never empty.
    #[must_use]
    pub const fn span(&self) -> &Span {
        &self.span
    }

    /// Offsets whose records are all up to this timestamp may be passed over as if they had none.
    #[must_use]
    pub const fn passed_ms(&self) -> Option<i64> {
        match &self.purpose {
            Purpose::Rebuild(reread) | Purpose::Due(reread) => Some(reread.cursor_ms),
            Purpose::Keys | Purpose::Early | Purpose::New { .. } => None,
        }
    }
}

impl SharePartition {
    /// Whether records come into flight by scans.
    #[must_use]
    pub const fn is_scanned(&self) -> bool {
        self.config.delay_ms.is_some() || self.order.is_some() || !self.schedule.is_empty()
    }

    /// Whether a record waits for its time.
    #[must_use]
    pub fn has_waiting(&self) -> bool {
        self.schedule.span().is_some()
    }

    /// When the next waiting record becomes due. Those that are due already wait for room or a read, and not for the clock.
    #[must_use]
    pub fn due_at(&self, now: Now) -> Option<Mono> {
        let left_ms = (self.schedule.earliest_ms()?).saturating_sub(self.horizon_ms(now.wall_ms));
        (left_ms > 0 && !mutant!(DueWakesNobody)).then(|| now.mono.plus_ms(left_ms))
    }

    /// Says how much memory the times of waiting records may take. With less, more is read for each due record.
    pub const fn allow_bytes(&mut self, bytes: usize) {
        self.schedule.most_blocks = bytes / BLOCK_BYTES;
    }

    /// What it has to see next of the offsets before `end`.
    pub fn next_scan(&mut self, kind: ScanKind, wall_ms: i64, end: Offset) -> Option<Scan> {
        let (span, purpose) = match kind {
            ScanKind::Rebuild => {
                let reread = self.schedule.unrebuilt()?;
                (reread.span.clone(), Purpose::Rebuild(reread))
            }
            ScanKind::Due => match self.follow_clock(wall_ms) {
                Some(_) if self.room() <= 0 && !self.schedule.has_recount() => return None,
                Some(reread) => (reread.span.clone(), Purpose::Due(reread)),
                None => (self.next_early()?, Purpose::Early),
            },
            ScanKind::New => self.next_new(wall_ms)?,
        };
        let span = span.start..span.end.min(end);
        (!span.is_empty()).then_some(Scan { span, purpose })
    }

    /// Shows a scan all records from its first offset to `end`, in order.
    pub fn scanned(&mut self, scan: &Scan, end: Offset, records: &[Seen]) {
        assert!(
            scan.span.start < end && end <= scan.span.end,
            "a scan advances"
        );
        match &scan.purpose {
            Purpose::Keys => {
                for record in records {
                    self.join(record);
                }
                self.order.as_mut().expect("it has asked").unread = Some(end);
            }
            Purpose::Rebuild(reread) => {
                if let Some(expired) = self.schedule.rebuilt_to(reread, end, records) {
                    self.counters.expired += expired;
                    self.next_change();
                }
            }
            Purpose::Due(reread) => self.admit(reread, end, records),
            Purpose::Early => self.admit_early(end, records),
            Purpose::New { cursor_ms } => self.take_new(*cursor_ms, end, records),
        }
        self.settle();
    }

    /// Shows a scan the offsets up to `end` without their records, of which none is later than `latest_ms`. Returns false if it
    /// has to see them.
    pub fn scanned_unopened(&mut self, scan: &Scan, end: Offset, latest_ms: i64) -> bool {
        if scan.passed_ms().is_some_and(|it| latest_ms <= it) {
            self.scanned(scan, end, &[]);
            return true;
        }
        let Purpose::New { cursor_ms } = scan.purpose else {
            return false;
        };
        let span = scan.span.start..end.min(scan.span.start + self.room_for_new());
        if latest_ms > cursor_ms || self.order.is_some() || self.schedule.has_cancelled(&span) {
            return false;
        }
        self.ranges.extend_to(span.end);
        self.schedule.end_new(span, cursor_ms);
        self.settle();
        true
    }

    /// Finishes offsets without a delivery, also those that wait for their time or are not in flight yet. Returns the change that
    /// stores this.
    ///
    /// # Errors
    /// INVALID_RECORD_STATE if a member holds one of them. POLICY_VIOLATION if [too many](crate::state::MAX_CANCELLED) spans are
    /// remembered.
    pub fn cancel(&mut self, span: Span) -> Result<u64, ErrorCode> {
        if self
            .ranges
            .within(span.clone())
            .any(|it| it.state.is_held())
        {
            return Err(ErrorCode::InvalidRecordState);
        }
        // A redrive cancels the given-up records that it has copied. None of those waits.
        if !self.given_up.has_all(&span) {
            let remembered = self.schedule.cancel(&span, self.ranges.end());
            remembered.map_err(|()| ErrorCode::PolicyViolation)?;
        }
        self.given_up.remove(&span);
        let change = self.next_change();
        self.ranges.change(span, |range| {
            if !range.state.is_finished() {
                range.finish(change);
            }
        });
        self.settle();
        Ok(change)
    }

    /// How many more records may come into flight. Those that wait for a back-off or for their key take no lock.
    pub(super) fn room(&self) -> i64 {
        let (ranges, unfinished) = (&self.ranges, self.ranges.unfinished());
        let resting = ranges.count(RangeState::Delayed) + ranges.count(RangeState::Blocked);
        let remembered = self.order.as_ref().map_or(0, Order::len);
        let remembered = i64::try_from(remembered).unwrap_or(i64::MAX);
        let locks = i64::from(self.config.max_record_locks) - (unfinished - resting);
        locks.min(i64::from(MAX_UNFINISHED) - unfinished.max(remembered))
    }

    /// While a pass waits for the disk, new records leave it half of the locks.
    fn room_for_new(&self) -> i64 {
        let kept = if self.schedule.is_passing() {
            self.config.max_record_locks / 2
        } else {
            0
        };
        self.room() - i64::from(kept)
    }

    /// Records up to this timestamp are due. Those without one always are.
    pub(super) fn horizon_ms(&self, wall_ms: i64) -> i64 {
        (self.config.delay_ms).map_or(i64::MAX, |delay_ms| {
            wall_ms.saturating_sub(delay_ms).max(-1)
        })
    }

    fn follow_clock(&mut self, wall_ms: i64) -> Option<Reread> {
        let is_in_order = self.order.is_some() && !mutant!(NewRecordsPassDueOnes);
        // Without room, the count of waiting records still follows a cancel.
        let only_counts = self.room() <= 0 && self.schedule.has_recount();
        let horizon_ms = if only_counts {
            i64::MIN
        } else {
            self.horizon_ms(wall_ms)
        };
        let stretches = self.schedule.stretches();
        let reread = self.schedule.follow_clock(horizon_ms, is_in_order);
        // A cursor that has only followed the clock needs no write: a new leader gets there by itself.
        if self.schedule.stretches() < stretches {
            self.next_change();
        }
        self.settle();
        reread
    }

    fn next_new(&mut self, wall_ms: i64) -> Option<(Span, Purpose)> {
        let end = self.ranges.end();
        if let Some((order, unread)) = self.order.as_ref().and_then(|it| Some((it, it.unread?))) {
            // Only a restore can bring more records into flight than a partition may have.
            return (order.len() < MAX_UNFINISHED.into()).then_some((unread..end, Purpose::Keys));
        }
        self.follow_clock(wall_ms);
        let cursor_ms = self.schedule.cursor_for_new(self.horizon_ms(wall_ms))?;
        let takes_new = self.is_scanned() && self.room_for_new() > 0;
        takes_new.then_some((end..self.end_of_new(), Purpose::New { cursor_ms }))
    }

    /// Records and cursors change in one write, so a new leader has each record either waiting or available.
    fn admit(&mut self, reread: &Reread, mut end: Offset, records: &[Seen]) {
        let change = self.next_change();
        for record in records {
            if self.schedule.passes(reread, record) {
                self.ranges
                    .change(record.offset..record.offset.next(), |range| {
                        if range.state.is_finished() {
                            (range.state, range.changed) = (State::Available, change);
                        }
                    });
                self.join(record);
                if self.room() <= 0 {
                    end = record.offset.next();
                    break;
                }
            }
        }
        self.counters.expired += self.schedule.passed_to(end);
    }

    /// Waiting records count as finished, so that they merge with their neighbours.
    fn take_new(&mut self, cursor_ms: i64, mut end: Offset, records: &[Seen]) {
        let (first, change, mut in_flight) = (self.ranges.end(), self.changes + 1, 0);
        for record in records {
            if self.schedule.add_new(record, cursor_ms) {
                self.ranges.finish_to(record.offset, change);
                self.ranges.extend_to(record.offset.next());
                self.join(record);
                in_flight += 1;
                if self.room_for_new() <= 0 {
                    end = record.offset.next();
                    break;
                }
            }
        }
        self.ranges.finish_to(end, change);
        self.schedule.end_new(first..end, cursor_ms);
        // Records that only come into flight need no write: a new leader finds them again.
        if in_flight < end.since(first) {
            self.next_change();
        }
    }

    pub(super) fn join(&mut self, record: &Seen) {
        if let Some((order, key)) = self.order.as_mut().zip(record.key) {
            order.join(record.offset, key, &mut self.ranges);
        }
    }
}
