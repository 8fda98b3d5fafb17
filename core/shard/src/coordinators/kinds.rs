//! What a shard tells its coordinators, whichever their kind is.

use chronik_controller::MetadataDelta;
use chronik_coordinator::{GroupCoordinator, TransactionCoordinator};
use chronik_messages::{ClusterView, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_model::{Mono, Now};
use chronik_storage::LogSlot;
use chronik_storage::disk::DiskError;
use chronik_storage::select::Selected;

use crate::{Shard, ShardOutputs};

/// Whether each partition of a topic has a coordinator.
pub(crate) fn has_coordinators(topic: &str) -> bool {
    matches!(topic, OFFSETS_TOPIC | TRANSACTIONS_TOPIC)
}

impl Shard {
    /// This broker begins a leader epoch of a partition of `topic`.
    pub(crate) fn lead_coordinators(
        &mut self,
        (topic, slot): (&str, LogSlot),
        view: &ClusterView,
        out: &mut ShardOutputs,
    ) {
        match topic {
            OFFSETS_TOPIC => self.lead_coordinator::<GroupCoordinator>(slot, view, out),
            TRANSACTIONS_TOPIC => self.lead_coordinator::<TransactionCoordinator>(slot, view, out),
            _ => {}
        }
    }

    pub(crate) fn resign_coordinators(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        self.resign_coordinator::<GroupCoordinator>(slot, out);
        self.resign_coordinator::<TransactionCoordinator>(slot, out);
    }

    pub(crate) fn fail_all_coordinators(&mut self, out: &mut ShardOutputs) {
        self.fail_coordinators::<GroupCoordinator>(out);
        self.fail_coordinators::<TransactionCoordinator>(out);
    }

    /// New metadata, on which the partitions have acted.
    pub(crate) fn coordinators_see(
        &mut self,
        now: Now,
        view: &ClusterView,
        delta: &MetadataDelta,
        out: &mut ShardOutputs,
    ) {
        self.load_coordinators::<GroupCoordinator>(now, out);
        self.groups_see(now, view, delta, out);
        self.transactions_see(view);
        self.load_coordinators::<TransactionCoordinator>(now, out);
    }

    /// Begins to load those that are new.
    pub(crate) fn load_all_coordinators(&mut self, now: Now, out: &mut ShardOutputs) {
        self.load_coordinators::<GroupCoordinator>(now, out);
        self.load_coordinators::<TransactionCoordinator>(now, out);
    }

    pub(crate) fn tick_all_coordinators(&mut self, now: Now, out: &mut ShardOutputs) {
        self.tick_coordinators::<GroupCoordinator>(now, out);
        self.tick_coordinators::<TransactionCoordinator>(now, out);
    }

    /// When a coordinator wants a tick.
    pub(crate) fn coordinators_deadline(&self) -> Option<Mono> {
        let of_groups = self.groups.deadline().into_iter();
        of_groups
            .chain(self.txn_coordinators.hosted.deadline())
            .min()
    }

    /// More of a partition can be read.
    pub(crate) fn load_any_further(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        self.load_further::<GroupCoordinator>(now, slot, out);
        self.load_further::<TransactionCoordinator>(now, slot, out);
    }

    /// Takes a read that belongs to a load, and gives any other back.
    pub(crate) fn load_read(
        &mut self,
        now: Now,
        ticket: u64,
        result: Result<Selected, DiskError>,
        out: &mut ShardOutputs,
    ) -> Option<Result<Selected, DiskError>> {
        if let Some(slot) = self.loaded_by_read::<GroupCoordinator>(ticket) {
            self.load_read_done::<GroupCoordinator>(now, slot, result, out);
        } else if let Some(slot) = self.loaded_by_read::<TransactionCoordinator>(ticket) {
            self.load_read_done::<TransactionCoordinator>(now, slot, result, out);
        } else {
            return Some(result);
        }
        None
    }
}
