//! The newest entries of one producer. Its epoch and its next sequence follow from them.

use std::collections::VecDeque;

use chronik_model::{Offset, ProducerEpoch};

use super::BATCHES_REMEMBERED;
use super::entry::{Entry, RememberedBatch, Unsequenced};
use super::forgotten::Forgotten;
use super::marker_try::MarkerTry;

/// Entries of each sort that are remembered per producer at most.
const MAX_ENTRIES: usize = 64;
/// Batches that a producer at rest has room for: its window, and a few that are not final yet.
const ROOM_AT_REST: usize = 8;

/// The newest batches and markers of one producer. The two sorts are kept apart, so that markers do not push batches out of the window.
#[derive(Debug, Clone, Default, Eq)]
pub(super) struct Producer {
    pub(super) batches: VecDeque<RememberedBatch>,
    pub(super) unsequenced: Vec<Unsequenced>,
    pub(super) forgotten: Forgotten,
    pub(super) activity: Activity,
    /// Of its newest marker under protocol 1, if this node has appended that as the leader.
    pub(super) marker_try: MarkerTry,
}

/// When a producer wrote last, by the broker's clock. Timestamps do not tell: a client may date its records back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Activity {
    /// It comes from a checkpoint, which has timestamps only.
    #[default]
    Unknown,
    /// Since the last check for idle producers.
    Recent,
    /// Not after this time, in ms.
    Until(i64),
}

/// Compares what a checkpoint keeps.
impl PartialEq for Producer {
    fn eq(&self, other: &Self) -> bool {
        (&self.batches, &self.unsequenced) == (&other.batches, &other.unsequenced)
    }
}

impl Producer {
    /// The entry with the highest offset. Each producer in a table has one.
    #[inline]
    pub(super) fn newest(&self) -> Option<Entry> {
        let batch = self.batches.back();
        match self.unsequenced.last() {
            Some(entry) if batch.is_none_or(|it| it.last_offset < entry.last_offset) => {
                Some(Entry::Unsequenced(*entry))
            }
            Some(_) | None => batch.copied().map(Entry::Batch),
        }
    }

    #[inline]
    pub(super) fn epoch(&self) -> ProducerEpoch {
        self.newest().map_or(ProducerEpoch(-1), |it| it.epoch())
    }

    #[inline]
    pub(super) fn is_in_transaction(&self) -> bool {
        self.newest().is_some_and(|it| it.is_in_transaction())
    }

    /// Whether its newest entry is a marker.
    pub(super) fn has_ended(&self) -> bool {
        matches!(self.newest(), Some(Entry::Unsequenced(it)) if it.is_marker)
    }

    /// Whether a marker follows this batch.
    #[inline]
    pub(super) fn is_before_marker(&self, batch: &RememberedBatch) -> bool {
        let marker = self.unsequenced.iter().rfind(|it| it.is_marker);
        marker.is_some_and(|it| batch.last_offset < it.last_offset)
    }

    /// Highest epoch of a coordinator that has written a marker at or behind `from`; -1 for none.
    pub(super) fn coordinator_epoch(&self, from: Offset) -> i32 {
        let entries = self.unsequenced.iter().filter(|it| it.last_offset >= from);
        entries.map(|it| it.coordinator_epoch).max().unwrap_or(-1)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        let unsequenced = self.unsequenced.iter().copied().map(Entry::Unsequenced);
        let batches = self.batches.iter().copied().map(Entry::Batch);
        batches.chain(unsequenced)
    }

    /// Takes in an entry, unless it is known. Replay may meet entries behind others that a scan of the segments found first.
    #[inline]
    pub(super) fn insert(&mut self, entry: Entry) {
        self.activity = Activity::Recent;
        match entry {
            Entry::Batch(batch) => {
                let batches = &mut self.batches;
                let at = batches.partition_point(|known| known.last_offset < batch.base_offset);
                let next = batches.get(at);
                if next.is_some_and(|known| known.base_offset <= batch.last_offset) {
                    return;
                }
                if at == 0 {
                    self.forgotten = Forgotten::default();
                }
                batches.insert(at, batch);
            }
            Entry::Unsequenced(entry) => {
                let entries = &mut self.unsequenced;
                let found = entries.binary_search_by_key(&entry.last_offset, |it| it.last_offset);
                if let Err(at) = found {
                    entries.insert(at, entry);
                }
            }
        }
    }

    /// It was active at this time or later, by the broker's clock or by its own timestamps. For one whose activity the next
    /// check has to note, that is the beginning of time.
    pub(super) fn active_until_ms(&self) -> i64 {
        let own_ms = self.newest().map_or(i64::MIN, |it| it.timestamp_ms());
        match self.activity {
            Activity::Unknown => own_ms,
            Activity::Recent => i64::MIN,
            Activity::Until(until_ms) => own_ms.max(until_ms),
        }
    }

    /// Notes the time of a check for idle producers. One from a checkpoint counts as active until `restored_ms`.
    pub(super) const fn note_check(&mut self, now_ms: i64, restored_ms: i64) {
        self.activity = Activity::Until(match self.activity {
            Activity::Unknown => restored_ms,
            Activity::Recent => now_ms,
            Activity::Until(until_ms) => until_ms,
        });
    }

    /// Whether [`Self::forget_old`] may find something.
    pub(super) fn has_backlog(&self) -> bool {
        self.batches.len() > BATCHES_REMEMBERED || self.unsequenced.len() > 1
    }

    /// What its entries take.
    pub(super) fn memory_bytes(&self) -> usize {
        self.batches.capacity() * size_of::<RememberedBatch>()
            + self.unsequenced.capacity() * size_of::<Unsequenced>()
    }

    /// Gives back the memory that a backlog took, such as that of a follower that caught up.
    pub(super) fn shrink(&mut self) {
        if self.batches.len() <= ROOM_AT_REST {
            self.batches.shrink_to(ROOM_AT_REST);
        }
    }

    /// Keeps the newest entries and, as long as any of them may be lost, those before them.
    pub(super) fn forget_old(&mut self, final_end: Offset) {
        let newer_are_final = |batches: &VecDeque<RememberedBatch>| {
            let newer = batches.get(BATCHES_REMEMBERED);
            newer.is_some_and(|newer| newer.last_offset < final_end)
        };
        while newer_are_final(&self.batches) || self.batches.len() > MAX_ENTRIES {
            let gone = self.batches.pop_front().expect("there are too many");
            if self.is_before_marker(&gone) {
                self.forgotten = Forgotten::default();
            } else {
                let oldest = self.batches.front().expect("the window stays");
                self.forgotten.add(&gone, oldest);
            }
        }
        loop {
            let is_full = self.unsequenced.len() > MAX_ENTRIES;
            match self.unsequenced.as_mut_slice() {
                [gone, next, ..] if next.last_offset < final_end || is_full => {
                    // A marker has no lower epoch than the one before it, unless that is another cluster's.
                    if !next.is_marker {
                        next.coordinator_epoch = next.coordinator_epoch.max(gone.coordinator_epoch);
                    }
                }
                _ => return,
            }
            self.unsequenced.remove(0);
        }
    }
}
