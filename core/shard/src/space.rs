//! What a shard does on a disk that fills, so that space can be freed (rule J9).
//!
//! Deletions, retention and compaction take only whole segments, and a full disk takes no record that would close one.

use chronik_model::Mono;
use chronik_storage::LogSlot;
use chronik_storage::store::FreeSpace;

use crate::Shard;
use crate::replicas::Replicas;

/// A smaller segment is not worth closing for the sake of later deletions.
const LEAST_CLOSED_BYTES: u64 = 4 << 20;
/// The same for compactions on a full disk. The open segments of 150 internal partitions have to fit into the reserve.
const LEAST_COMPACTED_BYTES: u64 = 128 << 10;
/// A full disk has its internal topics looked at this often.
const HURRY_INTERVAL_MS: i64 = 500;

impl Shard {
    /// Closes the open segments if they take more than is left. So little is in open segments when the disk is full.
    pub(super) fn see_room(&mut self, room_bytes: u64) {
        let replicas = &mut self.replicas;
        // A tiered log closes its segments when they are to be evicted.
        let slots = replicas.held().map(|(_, slot)| slot);
        let slots = Vec::from_iter(slots.filter(|it| !replicas.held_log(*it).config.is_tiered));
        let open = slots.iter().map(|it| replicas.held_log(*it).active_bytes());
        if open.sum::<u64>() > room_bytes {
            for slot in slots {
                replicas.store.roll_from(slot, LEAST_CLOSED_BYTES);
            }
        }
    }

    /// Coordinators write while producers are refused. Without compactions, they would soon have used up their reserve.
    pub(super) fn see_free_space(&mut self, now: Mono, free: FreeSpace) {
        let replicas = &mut self.replicas;
        replicas.store.set_free_space(free);
        if free == FreeSpace::Enough || now < self.maintenance.next_hurry {
            return;
        }
        self.maintenance.next_hurry = now.plus_ms(HURRY_INTERVAL_MS);
        let is_meant = |slot: &LogSlot| {
            replicas.held_log(*slot).config.compact.is_some() && replicas.is_internal(*slot)
        };
        for slot in Vec::from_iter(replicas.held().map(|(_, slot)| slot).filter(is_meant)) {
            replicas.store.roll_from(slot, LEAST_COMPACTED_BYTES);
            if replicas.held_log(slot).may_compact() {
                self.maintenance.hurry_compaction(now);
            }
        }
    }
}

impl Replicas {
    /// Whether coordinators write this log.
    pub(crate) fn is_internal(&self, slot: LogSlot) -> bool {
        let topic_id = self.held_log(slot).partition.topic_id;
        let topic = self.try_view().and_then(|it| it.image.topic(topic_id));
        topic.is_some_and(|it| it.name.is_internal())
    }
}
