//! The logs of a store, each in its slot.
//!
//! **Invariants:** a slot is either free or has a log. Slots are used again; log ids never are (rule J6).

use chronik_model::LogId;

use crate::log::{LogSlot, PartitionLog};

/// See the module.
#[derive(Debug)]
pub(super) struct Slots {
    logs: Vec<Option<PartitionLog>>,
    free: Vec<LogSlot>,
    next_log_id: u64,
    log_id_step: u64,
}

impl Slots {
    pub(super) fn new(first_log_id: u64, log_id_step: u64) -> Self {
        assert!(log_id_step > 0, "log ids rise");
        Self {
            logs: Vec::new(),
            free: Vec::new(),
            next_log_id: first_log_id,
            log_id_step,
        }
    }

    pub(super) const fn next_log_id(&self) -> u64 {
        self.next_log_id
    }

    pub(super) const fn new_log_id(&mut self) -> LogId {
        let log_id = LogId(self.next_log_id);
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
        *place = Some(log);
        slot
    }

    pub(super) fn remove(&mut self, slot: LogSlot) -> PartitionLog {
        let log = self.logs.get_mut(slot.index()).and_then(Option::take);
        self.free.push(slot);
        log.expect("a log is deleted once")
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
