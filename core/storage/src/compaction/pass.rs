//! A compaction of batches that are in no segment, such as the objects of another tier.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::Offset;

use super::filter::Rules;
use super::{Kept, OffsetMap, SeenTransactions, Step, Work};
use crate::log::transactions::AbortedTransaction;
use crate::select::{Boundary, Offsets, ReadFailure, Selection};

/// One compaction. It learns the keys of the dirty objects, and then filters all objects from the log start on. Both go
/// oldest first. It touches no disk, and takes as long as unpacking an object does. After an error it is of no use.
#[derive(Debug)]
pub struct Pass {
    step: Step,
    rules: Arc<Rules>,
}

impl Pass {
    /// A pass that learns the keys of `dirty`, in a map of at most `map_bytes`. `seed` differs from pass to pass. Tombstones and
    /// markers go if their time is over at wall time `now_ms`; the others get `delete_retention_ms` from then on.
    #[must_use]
    pub fn new(
        dirty: Range<Offset>,
        map_bytes: usize,
        seed: u64,
        now_ms: i64,
        delete_retention_ms: i64,
    ) -> Self {
        let keys = dirty.end.since(dirty.start).unsigned_abs();
        let step = Step {
            selection: Selection {
                from: START.offset,
                bound: Offset(i64::MAX),
                start: START,
                end_position: 0,
                offsets: Offsets::Sparse(Offset(i64::MAX)),
                max_bytes: usize::MAX,
                at_least_one: true,
            },
            map: OffsetMap::new(keys, map_bytes, seed),
            transactions: SeenTransactions::default(),
            work: Work::Learn {
                from: dirty.start,
                full: false,
            },
            next: START,
        };
        // Every reader has this one copy, and a new replica learns the producers from a base.
        let rules = Arc::new(Rules {
            now_ms,
            delete_retention_ms,
            expires: true,
            staying: Vec::new(),
        });
        Self { step, rules }
    }

    /// Learns the keys of whole batches, of which `aborted` has the aborted transactions. Once the map is full, returns the
    /// offset below which it knows all keys.
    ///
    /// # Errors
    /// A batch is damaged, or filtering has begun.
    pub fn learn(
        &mut self,
        bytes: &Bytes,
        aborted: Vec<AbortedTransaction>,
    ) -> Result<Option<Offset>, String> {
        if matches!(self.step.work, Work::Copy { .. }) {
            return Err("a compaction learns keys before it drops records".to_owned());
        }
        self.run(bytes, aborted)?;
        Ok(self.is_full().then(|| self.step.map.covered().next()))
    }

    /// What stays of whole batches. The offsets of the last one always do.
    ///
    /// # Errors
    /// A batch is damaged.
    pub fn filter(
        &mut self,
        bytes: &Bytes,
        aborted: Vec<AbortedTransaction>,
    ) -> Result<Bytes, String> {
        self.step.work = Work::Copy {
            rules: Arc::clone(&self.rules),
            keep_end: true,
            kept: Kept::default(),
        };
        self.run(bytes, aborted)?;
        let Work::Copy { kept, .. } = &mut self.step.work else {
            unreachable!("a step keeps its work")
        };
        Ok(std::mem::take(kept).buffers.concat().into())
    }

    const fn is_full(&self) -> bool {
        matches!(self.step.work, Work::Learn { full: true, .. })
    }

    fn run(&mut self, bytes: &Bytes, aborted: Vec<AbortedTransaction>) -> Result<(), String> {
        let mut read = |position: u64, length: usize| {
            let start = usize::try_from(position).map_or(bytes.len(), |it| it.min(bytes.len()));
            Ok(bytes.slice(start..start.saturating_add(length).min(bytes.len())))
        };
        self.step.transactions.enter_segment(aborted);
        self.step.selection.end_position = bytes.len() as u64;
        let mut at = START;
        // A step ends before a damaged batch. Only the next one says so.
        while at.position < bytes.len() as u64 && !self.is_full() {
            (self.step.selection.start, self.step.selection.from) = (at, at.offset);
            self.step.run(&mut read).map_err(|failure| match failure {
                ReadFailure::Corrupt { position, detail } => format!("byte {position}: {detail}"),
                ReadFailure::Disk(error) => error.to_string(),
            })?;
            if self.step.next.position <= at.position {
                return Err(format!("byte {}: no whole batch follows", at.position));
            }
            at = self.step.next;
        }
        Ok(())
    }
}

const START: Boundary = Boundary {
    position: 0,
    offset: Offset::ZERO,
};

#[cfg(test)]
mod tests;
