//! The logs of a store, each in its slot.
//!
//! **Invariants:** a slot is either free or has a log. Slots are used again; log ids never are (rule J6).

use std::cell::Cell;

use chronik_model::LogId;
use rustc_hash::FxHashMap;

use crate::log::{LogSlot, PartitionLog};

/// The logs of one store, by slot.
#[derive(Debug)]
pub(super) struct Slots {
    logs: Vec<Option<PartitionLog>>,
    free: Vec<LogSlot>,
    by_id: FxHashMap<LogId, LogSlot>,
    /// Where [`Slots::any`] last found a log.
    found_at: Cell<usize>,
    next_log_id: u64,
    log_id_step: u64,
}

impl Slots {
    pub(super) fn new(first_log_id: u64, log_id_step: u64) -> Self {
        assert!(log_id_step > 0, "log ids rise");
        Self {
            logs: Vec::new(),
            free: Vec::new(),
            by_id: FxHashMap::default(),
            found_at: Cell::new(0),
            next_log_id: first_log_id,
            log_id_step,
        }
    }

    pub(super) const fn next_log_id(&self) -> u64 {
        self.next_log_id
    }

    pub(super) fn new_log_id(&mut self) -> LogId {
        let log_id = LogId(self.next_log_id);
        assert_ne!(
            log_id,
            LogId::METADATA,
            "no partition gets the id of the metadata log"
        );
        self.next_log_id += self.log_id_step;
        log_id
    }

    pub(super) fn insert(&mut self, log: PartitionLog) -> LogSlot {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.logs.push(None);
            LogSlot(
                u32::try_from(self.logs.len() - 1).expect("the number of partitions is limited"),
            )
        });
        let Some(place @ None) = self.logs.get_mut(slot.index()) else {
            panic!("{slot:?} is not free")
        };
        self.by_id.insert(log.log_id, slot);
        *place = Some(log);
        slot
    }

    pub(super) fn remove(&mut self, slot: LogSlot) -> PartitionLog {
        let log = self.logs.get_mut(slot.index()).and_then(Option::take);
        self.free.push(slot);
        let log = log.expect("a log is deleted once");
        self.by_id.remove(&log.log_id);
        log
    }

    pub(super) fn slot_of(&self, log_id: LogId) -> Option<LogSlot> {
        self.by_id.get(&log_id).copied()
    }

    /// Whether something holds for any log. The search goes on where the last one ended: a trim asks after every sync
    /// whether a log is left.
    pub(super) fn any(&self, holds: impl Fn(&PartitionLog) -> bool) -> bool {
        let first = self.found_at.get();
        let log = |index: usize| self.logs.get(index)?.as_ref();
        let found = (first..self.logs.len())
            .chain(0..first)
            .find(|index| log(*index).is_some_and(&holds));
        self.found_at.set(found.unwrap_or(0));
        found.is_some()
    }

    pub(super) fn get(&self, slot: LogSlot) -> Option<&PartitionLog> {
        self.logs.get(slot.index())?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: LogSlot) -> Option<&mut PartitionLog> {
        self.logs.get_mut(slot.index())?.as_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PartitionLog> {
        self.logs.iter().flatten()
    }

    /// Slots in use, in order.
    pub(super) fn slots(&self) -> impl Iterator<Item = LogSlot> {
        let numbered = (0..).zip(&self.logs);
        numbered.filter_map(|(index, log)| log.as_ref().map(|_| LogSlot(index)))
    }
}
