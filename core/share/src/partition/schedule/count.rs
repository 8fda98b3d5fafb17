//! Due records are lag, also while there is no room for them. A *count* reads the blocks in which a record has become due since
//! the last one, and admits nothing.

use chronik_model::Offset;

use super::{Reread, Schedule};
use crate::partition::Seen;

/// What is known of the due records that wait in the log.
#[derive(Debug)]
pub(super) struct Count {
    /// At the end of the last count, without those that were admitted since.
    pub(super) due: u64,
    /// The number of the last count, and up to which timestamp it counts.
    number: i64,
    to_ms: i64,
    /// It has yet to look at the blocks from this offset on.
    next: Option<Offset>,
}

impl Count {
    pub(super) const fn at(due: u64) -> Self {
        Self {
            due,
            number: i64::MIN,
            to_ms: i64::MIN,
            next: None,
        }
    }
}

impl Schedule {
    /// How many waiting records are known to be due.
    pub(in crate::partition) const fn due(&self) -> u64 {
        self.count.due
    }

    /// Whether a count up to this timestamp could give anything new.
    pub(in crate::partition) fn has_due(&self, to_ms: i64) -> bool {
        self.count.due > 0 || self.earliest_ms().is_some_and(|it| it <= to_ms)
    }

    /// Begins the count with this number, unless that has begun, or another is under way.
    pub(in crate::partition) fn begin_count(&mut self, number: i64, to_ms: i64) {
        // The latest of all times says that a block has nothing left to count.
        let (count, to_ms) = (&mut self.count, to_ms.min(i64::MAX - 1));
        if count.next.is_none() && count.number != number && self.rebuild.is_none() {
            if to_ms < count.to_ms {
                self.blocks.forget_counts();
            }
            (count.number, count.to_ms, count.next) = (number, to_ms, Some(Offset::ZERO));
        }
    }

    /// What the count has to read next. If that is nothing, it ends.
    pub(in crate::partition) fn uncounted(&mut self) -> Option<Reread> {
        let unread = self.blocks.uncounted(self.count.next?, self.count.to_ms);
        if unread.is_none() {
            (self.count.due, self.count.next) = (self.blocks.due(), None);
        }
        Some(self.reread(unread?))
    }

    /// Takes all records from the beginning of what is [uncounted](Self::uncounted) to `end`.
    pub(in crate::partition) fn counted_to(
        &mut self,
        reread: &Reread,
        end: Offset,
        records: &[Seen],
    ) {
        let waiting = records.iter().filter(|it| {
            it.timestamp_ms > reread.cursor_ms
                && !self.has_cancelled(&(it.offset..it.offset.next()))
        });
        let times = Vec::from_iter(waiting.map(|it| it.timestamp_ms));
        self.count.next = Some(self.blocks.counted_to(end, &times, self.count.to_ms));
    }
}
