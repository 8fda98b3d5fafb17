//! What idempotent and transactional producers have written to one partition (KIP-98, KIP-360).
//!
//! State is a function of the log: the leader checks a batch before it appends, replay only records.

mod base;
mod check;
mod checkpoint;
mod entry;
mod forgotten;
mod producer;
#[cfg(test)]
mod tests;

use std::ops::Range;

use chronik_model::{Offset, ProducerEpoch, ProducerId};
use rustc_hash::FxHashMap;

pub use self::base::BASE_FORMAT_VERSION;
pub use self::check::{MarkerError, SequenceCheck, SequenceError};
pub use self::entry::{Entry, RememberedBatch, Unsequenced};
use self::forgotten::Forgotten;
use self::producer::Producer;

/// Batches remembered per producer, as many as a client may have in flight. Older ones stay until these are durable and
/// below the high watermark, so that the state is exact after a crash or a truncation.
pub const BATCHES_REMEMBERED: usize = 5;
/// Producers remembered per partition; the longest idle ones give way, unless they have an open transaction.
pub const MAX_PRODUCERS: usize = 100_000;
/// Sequences wrap. One that seems further behind than this is taken to lie ahead.
const MAX_DISTANCE: i32 = 1 << 30;

/// Producer fields of one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sequenced {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
    /// Sequence of the first record.
    pub first_sequence: i32,
    /// Sequence of the last record.
    pub last_sequence: i32,
    /// Largest timestamp in ms, for expiry.
    pub timestamp_ms: i64,
}

/// One producer, as DescribeProducers tells of it (KIP-664).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerSummary {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
    /// Sequence of its last record in this epoch; -1 for none.
    pub last_sequence: i32,
    /// Largest timestamp of its newest batch or marker, in ms.
    pub last_timestamp_ms: i64,
    /// Epoch of the newest coordinator that has written a marker for it; -1 for none.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

/// Producers of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerTable {
    producers: FxHashMap<i64, Producer>,
    /// The markers below are of another cluster's coordinators. No checkpoint has this.
    pub(crate) foreign_end: Offset,
}

/// Sequences wrap to 0 behind `i32::MAX`.
const fn following(sequence: i32) -> i32 {
    if sequence == i32::MAX {
        0
    } else {
        sequence + 1
    }
}

/// Steps from one sequence to a later one.
const fn distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}

impl ProducerTable {
    /// Records an appended batch without checking it. No crash or truncation removes records below `final_end`.
    pub fn record(
        &mut self,
        batch: &Sequenced,
        (base_offset, last_offset): (Offset, Offset),
        final_end: Offset,
    ) {
        let remembered = RememberedBatch {
            epoch: batch.epoch,
            is_transactional: batch.is_transactional,
            first_sequence: batch.first_sequence,
            last_sequence: batch.last_sequence,
            base_offset,
            last_offset,
            timestamp_ms: batch.timestamp_ms,
        };
        self.remember(batch.producer_id, Entry::Batch(remembered), final_end);
    }

    /// Takes in what a producer wrote. Entries that are known already, as replay meets them, change nothing.
    #[inline]
    pub(crate) fn remember(&mut self, producer_id: ProducerId, entry: Entry, final_end: Offset) {
        // Open transactions may keep the table above its limit. Then it is not searched for each new producer.
        let excess = self.producers.len().checked_sub(MAX_PRODUCERS);
        if excess.is_some_and(|excess| excess.is_multiple_of(MAX_PRODUCERS / 8))
            && !self.producers.contains_key(&producer_id.0)
        {
            self.forget_idle();
        }
        let producer = self.producers.entry(producer_id.0).or_default();
        producer.insert(entry);
        producer.forget_old(final_end);
    }

    /// Forgets the batches that were kept for a crash or a truncation below `final_end`.
    pub fn settle(&mut self, final_end: Offset) {
        self.producers.values_mut().for_each(|producer| {
            producer.forget_old(final_end);
            producer.shrink();
        });
    }

    /// Forgets entries at and behind `end`, as their records are gone.
    pub fn truncate_end(&mut self, end: Offset) {
        self.producers.retain(|_, producer| {
            producer.batches.retain(|batch| batch.last_offset < end);
            producer.unsequenced.retain(|it| it.last_offset < end);
            producer.newest().is_some()
        });
    }

    /// Forgets the batches below `start` of the chosen producers, and those of them that have no others.
    pub(crate) fn forget_before(&mut self, start: Offset, is_chosen: impl Fn(ProducerId) -> bool) {
        self.producers.retain(|id, producer| {
            if !is_chosen(ProducerId(*id)) {
                return true;
            }
            let gone = producer
                .batches
                .partition_point(|it| it.last_offset < start);
            if gone > 0 {
                producer.batches.drain(..gone);
                producer.forgotten = Forgotten::default();
            }
            producer.unsequenced.retain(|it| it.last_offset >= start);
            producer.newest().is_some()
        });
    }

    /// Whether all entries lie below `end`.
    #[must_use]
    pub fn lie_below(&self, end: Offset) -> bool {
        let mut newest = self.producers.values().filter_map(Producer::newest);
        newest.all(|entry| entry.last_offset() < end)
    }

    /// Forgets producers that have been idle since `before_ms`, unless they are needed.
    pub(crate) fn expire(
        &mut self,
        now_ms: i64,
        before_ms: i64,
        is_needed: impl Fn(ProducerId) -> bool,
    ) {
        self.producers.retain(|id, producer| {
            producer.check_activity(now_ms, before_ms) || is_needed(ProducerId(*id))
        });
        // A map keeps the room of its largest burst. It also doubles when many keys have come and gone.
        self.producers.shrink_to_fit();
    }

    /// Last offsets of the entries below `end` that compaction keeps, a batch at least without records. In order.
    ///
    /// These are each producer's last batch and last marker, and the batches before that it may still repeat: a replica that
    /// copies the compacted log has to know them (rule J19). No batch of a transaction is repeated once compaction reaches it.
    #[must_use]
    pub fn last_offsets(&self, end: Offset) -> Vec<Offset> {
        let kept = |producer: &Producer| {
            let batches = producer.batches.iter().rev();
            let mut batches = batches.filter(|it| it.last_offset < end);
            let last = batches.next();
            let before = batches.take(BATCHES_REMEMBERED - 1);
            let batches = before.filter(|it| !it.is_transactional).chain(last);
            let mut others = producer.unsequenced.iter().map(|it| it.last_offset);
            let other = others.rfind(|it| *it < end);
            let offsets = batches.map(|it| it.last_offset).chain(other);
            offsets.collect::<Vec<_>>()
        };
        let mut offsets: Vec<Offset> = self.producers.values().flat_map(kept).collect();
        offsets.sort_unstable();
        offsets
    }

    /// The entries that end in a part of the log, by producer.
    pub(crate) fn entries_in(&self, part: Range<Offset>) -> Vec<(ProducerId, Entry)> {
        let mut found = Vec::new();
        for (id, producer) in self.by_id() {
            let entries = producer.entries();
            let inside = entries.filter(|entry| part.contains(&entry.last_offset()));
            found.extend(inside.map(|entry| (id, entry)));
        }
        found
    }

    /// Whether a batch with sequences is known of this producer.
    #[must_use]
    pub fn has_batches(&self, producer_id: ProducerId) -> bool {
        let producer = self.producers.get(&producer_id.0);
        producer.is_some_and(|it| !it.batches.is_empty())
    }

    /// The epoch of what this producer wrote last.
    #[must_use]
    pub fn epoch(&self, producer_id: ProducerId) -> Option<ProducerEpoch> {
        self.producers.get(&producer_id.0).map(Producer::epoch)
    }

    /// Epoch of the newest coordinator that has written a marker for this producer.
    #[must_use]
    pub fn coordinator_epoch(&self, producer_id: ProducerId) -> Option<i32> {
        let producer = self.producers.get(&producer_id.0)?;
        Some(producer.coordinator_epoch(self.foreign_end)).filter(|epoch| *epoch >= 0)
    }

    /// Each producer, by id. `start_of` tells where its open transaction begins.
    pub(crate) fn summaries(
        &self,
        start_of: impl Fn(ProducerId) -> Option<Offset>,
    ) -> Vec<ProducerSummary> {
        let summary = |(producer_id, producer): (ProducerId, &Producer)| {
            let epoch = producer.epoch();
            let last = producer.batches.back().filter(|it| it.epoch == epoch);
            ProducerSummary {
                producer_id,
                epoch,
                last_sequence: last.map_or(-1, |it| it.last_sequence),
                last_timestamp_ms: producer.newest().map_or(-1, |it| it.timestamp_ms()),
                coordinator_epoch: producer.coordinator_epoch(self.foreign_end),
                transaction_start: start_of(producer_id),
            }
        };
        self.by_id().into_iter().map(summary).collect()
    }

    /// Number of producers remembered.
    #[must_use]
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether no producer is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Forgets the eighth that is idle for longest: a search for the longest idle one alone, with each new producer,
    /// would cost as much each time.
    fn forget_idle(&mut self) {
        let producers = self.producers.iter();
        let mut idle: Vec<(Offset, i64)> = producers
            .filter_map(|(id, producer)| Some((producer.newest()?, *id)))
            .filter(|(newest, _)| !newest.is_in_transaction())
            .map(|(newest, id)| (newest.last_offset(), id))
            .collect();
        let count = idle.len().div_ceil(8);
        if count < idle.len() {
            idle.select_nth_unstable(count);
        }
        for (_, id) in idle.into_iter().take(count) {
            self.producers.remove(&id);
        }
    }

    fn by_id(&self) -> Vec<(ProducerId, &Producer)> {
        let producers = self.producers.iter();
        let mut sorted: Vec<_> = producers.map(|(id, it)| (ProducerId(*id), it)).collect();
        sorted.sort_unstable_by_key(|(id, _)| *id);
        sorted
    }
}
