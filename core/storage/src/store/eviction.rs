//! The two starts of a tiered log: eviction, the log start of the head, and bases.

use std::ops::Range;

use chronik_model::Offset;

use super::LogStore;
use crate::checkpoint::MAX_OFFSET;
use crate::journal::Operation;
use crate::log::producers::{Omitted, ProducerTable};
use crate::log::{Base, BaseError, EpochHistory, LogSlot, Starts};

impl LogStore {
    /// Drops the closed segments that end at or below `offset` and the stable end. Another tier has their records, so the log
    /// start and the leader epochs stay. Files go once the journal has it. While the log is being cut, nothing happens.
    pub fn evict(&mut self, slot: LogSlot, offset: Offset) {
        let log = self.held(slot);
        let start = log.base_of(offset.min(log.stable_end()));
        let is_sound = self.offline.is_none() && log.failed.is_none() && log.cuts.is_empty();
        if is_sound && start > log.local_start {
            self.evict_below(slot, start);
        }
        self.remove_emptied(slot);
    }

    pub(super) fn evict_below(&mut self, slot: LogSlot, start: Offset) {
        let log = self.held(slot);
        // The last checkpoint may lack epochs, and no batch will tell them any more.
        let mut starts = Starts::new(log.log_start, start, &log.epochs);
        starts.fit(self.limits.operation_bytes());
        self.journal_producers_below(slot, start);
        self.journal_control(slot, &Operation::Evict(starts), None);
        let gone = self.held_mut(slot).advance_local_start(start);
        self.doom_segments(slot, &gone);
    }

    /// Takes over the log start that the other tier has. A higher one deletes records, as far as the log is stable. A lower
    /// one corrects a log that took its first segment for its start, after a reset or without checkpoints.
    pub fn set_log_start(&mut self, slot: LogSlot, start: Offset) {
        let is_online = self.offline.is_none();
        let log = self.held_mut(slot);
        let start = start.clamp(Offset::ZERO, log.stable_end().max(log.local_start));
        if start <= log.log_start {
            log.log_start = start;
        } else if is_online && log.failed.is_none() {
            self.delete_records(slot, start, None);
        }
    }

    /// A start without checkpoints knows neither the time nor the ids that were given out, and so doubts every producer.
    /// This narrows that to `bounds`. The next checkpoint stores it.
    pub fn bound_omitted(&mut self, slot: LogSlot, bounds: Omitted) {
        let log = self.held_mut(slot);
        if log.producers.omitted() == Some(Omitted::ALL) {
            log.producers.set_omitted(bounds, log.local_start);
        }
    }

    /// Empties the log, which goes on behind `elsewhere` with the epochs and producers of `base`. Another tier has these
    /// offsets, and the log starts where they do. A crash leaves all of that or none; `token` comes back when it is durable.
    ///
    /// # Errors
    /// The offsets or the bytes are impossible. Nothing has changed then.
    pub fn begin_at_base(
        &mut self,
        slot: LogSlot,
        elsewhere: Range<Offset>,
        base: &Base,
        token: Option<u64>,
    ) -> Result<(), BaseError> {
        let Range { start, end } = elsewhere;
        if ![Offset::ZERO, start, end, MAX_OFFSET].is_sorted() {
            return Err(BaseError::Offsets);
        }
        let producers = ProducerTable::from_base(&base.producers)?;
        let mut epochs = EpochHistory::default();
        for (epoch, first) in &base.epochs {
            epochs.assign(*epoch, *first);
        }
        self.begin_at(slot, Starts::new(start, end, &epochs), &producers, token);
        Ok(())
    }

    /// Empties the log. It keeps what `producers` have written below the local start, as far as one operation has room.
    pub(super) fn begin_at(
        &mut self,
        slot: LogSlot,
        mut starts: Starts,
        producers: &ProducerTable,
        token: Option<u64>,
    ) {
        let room = self.limits.operation_bytes();
        starts.fit(room / 2);
        let room = room - starts.epochs.pairs().len() * EpochHistory::PAIR_BYTES;
        let mut producers = producers.below(starts.local, producers.len());
        let mut most = producers.len();
        while producers.to_base().len() > room {
            most = most * 3 / 4;
            producers = producers.below(starts.local, most);
        }
        self.cut(slot, Offset(i64::MIN), |log| {
            log.reset_to(starts.local);
            log.log_start = starts.log;
            log.epochs = starts.epochs.clone();
            log.producers = producers.clone();
        });
        let operation = Operation::Base {
            starts,
            generation: self.held(slot).generation,
            producers,
        };
        self.journal_control(slot, &operation, token);
        self.tell_cut(slot);
    }
}
