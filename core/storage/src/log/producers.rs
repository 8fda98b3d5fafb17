//! What idempotent and transactional producers have written to one partition (KIP-98, KIP-360).
//!
//! State is a function of the log: the leader checks a batch before it appends, replay only records.

mod base;
mod check;
mod checkpoint;
mod entry;
mod forgotten;
mod idle;
mod marker_try;
mod omitted;
mod packed;
mod producer;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::Range;

use chronik_model::{Offset, ProducerEpoch, ProducerId};
use rustc_hash::FxHashMap;

pub use self::base::BASE_FORMAT_VERSION;
pub use self::check::{MarkerError, SequenceCheck, SequenceError};
pub use self::entry::{Entry, RememberedBatch, Unsequenced};
use self::forgotten::Forgotten;
use self::idle::{Bounds, IdleProducers};
pub use self::marker_try::MarkerTry;
use self::omitted::OMITTED;
pub use self::omitted::Omitted;
use self::packed::Packed;
use self::producer::{Activity, Producer};

/// Batches remembered per producer, as many as a client may have in flight. Older ones stay until these are durable and
/// below the high watermark, so that the state is exact after a crash or a truncation.
pub const BATCHES_REMEMBERED: usize = 5;
/// Producers whose transaction has ended that a partition remembers, about. The longest idle ones give way. Any other
/// producer may repeat a batch, so only the node's memory limits those, by refusing new ones.
const MAX_ENDED: usize = 100_000;
/// Producers of a partition that are unpacked at most.
const MAX_ACTIVE: usize = 2_048;
/// It takes at least so many new producers until all are packed.
const MIN_ARRIVALS: usize = 16;
/// The most that a start adds to the life of a producer, in ms. Clients repeat a batch for minutes. With the whole
/// expiration, a broker that is started daily would forget nobody.
const GRACE_AFTER_START_MS: i64 = 3_600_000;
/// Sequences wrap. One that seems further behind than this is taken to lie ahead.
const MAX_DISTANCE: i32 = 1 << 30;

/// Which idle producers are forgotten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiring {
    /// All of them, after `producer.id.expiration.ms`.
    All,
    /// Those whose transaction has ended. Their coordinator refuses a repeated batch, so they may go early.
    Ended,
}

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

/// Producers of one partition. Each is either active or idle, which changes only what it costs.
#[derive(Debug, Clone, Default)]
pub struct ProducerTable {
    /// Those that have written lately, in a form that is quick to change.
    active: FxHashMap<i64, Producer>,
    idle: IdleProducers,
    /// New producers since all were packed.
    arrivals: usize,
    /// Until when those from a checkpoint count as active. The first check for idle producers decides it.
    restored_ms: Option<i64>,
    /// The markers below are of another cluster's coordinators. No checkpoint has this.
    pub(crate) foreign_end: Offset,
}

impl PartialEq for ProducerTable {
    fn eq(&self, other: &Self) -> bool {
        self.foreign_end == other.foreign_end && self.by_id().eq(other.by_id())
    }
}

impl Eq for ProducerTable {}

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
        let producer = match self.active.get_mut(&producer_id.0) {
            Some(producer) => producer,
            None => self.activate(producer_id.0),
        };
        producer.insert(entry);
        producer.forget_old(final_end);
    }

    /// Forgets the batches that were kept for a crash or a truncation below `final_end`.
    pub fn settle(&mut self, final_end: Offset) {
        let has_backlog = |block: Bounds| block.has_backlog;
        self.retain(has_backlog, |_, producer| {
            producer.forget_old(final_end);
            producer.shrink();
            true
        });
    }

    /// Forgets entries at and behind `end`, as their records are gone.
    pub fn truncate_end(&mut self, end: Offset) {
        let reaches_end = |block: Bounds| block.last_offset >= end;
        self.retain(reaches_end, |_, producer| {
            producer.batches.retain(|batch| batch.last_offset < end);
            producer.unsequenced.retain(|it| it.last_offset < end);
            producer.newest().is_some()
        });
    }

    /// Forgets the batches below `start` of the producers up to `last_id`, and those of them that have no others.
    ///
    /// Each leader of a restored or promoted partition repeats this, so it unpacks nothing when nothing is left to forget.
    pub(crate) fn forget_before(&mut self, start: Offset, last_id: ProducerId) {
        let may_have_any =
            |block: Bounds| block.first_offset < start && block.first_id <= last_id.0;
        self.retain(may_have_any, |id, producer| {
            if id > last_id.0 || id == OMITTED.0 {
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
        let mut newest = self.active.values().filter_map(Producer::newest);
        let mut idle = self.idle.iter(|block| block.last_offset >= end);
        newest.all(|entry| entry.last_offset() < end) && idle.all(|it| it.last_offset < end)
    }

    /// Forgets producers that have been idle since `before_ms`, unless they are needed.
    pub(crate) fn expire(
        &mut self,
        now_ms: i64,
        (which, before_ms): (Expiring, i64),
        is_needed: impl Fn(ProducerId) -> bool,
    ) {
        let grace_ms = now_ms.min(before_ms.saturating_add(GRACE_AFTER_START_MS));
        let restored_ms = *self.restored_ms.get_or_insert(grace_ms);
        self.pack(|producer| producer.activity != Activity::Recent);
        let is_chosen = |has_ended: bool| has_ended || which == Expiring::All;
        let may_expire =
            |block: Bounds| block.active_until_ms <= before_ms && is_chosen(block.has_ended);
        self.retain(may_expire, |id, producer| {
            producer.note_check(now_ms, restored_ms);
            let is_idle = producer.active_until_ms() < before_ms;
            !is_idle || !is_chosen(producer.has_ended()) || is_needed(ProducerId(id))
        });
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
        let mut offsets: Vec<Offset> = self.by_id().flat_map(|(_, it)| kept(&it)).collect();
        offsets.sort_unstable();
        offsets
    }

    /// The entries that end in a part of the log, by producer.
    pub(crate) fn entries_in(&self, part: Range<Offset>) -> Vec<(ProducerId, Entry)> {
        let mut found = Vec::new();
        let overlaps =
            |block: Bounds| block.first_offset < part.end && block.last_offset >= part.start;
        for (id, producer) in self.active_and(self.idle.iter(overlaps)) {
            let entries = producer.entries();
            let inside = entries.filter(|entry| part.contains(&entry.last_offset()));
            found.extend(inside.map(|entry| (id, entry)));
        }
        found
    }

    /// Whether a batch with sequences is known of this producer.
    #[must_use]
    pub fn has_batches(&self, producer_id: ProducerId) -> bool {
        let producer = self.get(producer_id);
        producer.is_some_and(|it| !it.batches.is_empty())
    }

    /// Whether a marker of this producer is known behind an offset.
    pub(crate) fn has_marker_behind(&self, producer_id: ProducerId, offset: Offset) -> bool {
        let is_it = |it: &Unsequenced| it.is_marker && it.last_offset > offset;
        let producer = self.get(producer_id);
        producer.is_some_and(|it| it.unsequenced.iter().any(is_it))
    }

    /// The epoch of what this producer wrote last.
    #[must_use]
    pub fn epoch(&self, producer_id: ProducerId) -> Option<ProducerEpoch> {
        self.get(producer_id).map(|it| it.epoch())
    }

    /// Epoch of the newest coordinator that has written a marker for this producer.
    #[must_use]
    pub fn coordinator_epoch(&self, producer_id: ProducerId) -> Option<i32> {
        let producer = self.get(producer_id)?;
        Some(producer.coordinator_epoch(self.foreign_end)).filter(|epoch| *epoch >= 0)
    }

    /// Each producer, by id. `start_of` tells where its open transaction begins.
    pub(crate) fn summaries(
        &self,
        start_of: impl Fn(ProducerId) -> Option<Offset>,
    ) -> Vec<ProducerSummary> {
        let summary = |(producer_id, producer): (ProducerId, Cow<'_, Producer>)| {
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
        let clients = self.by_id().filter(|(id, _)| *id != OMITTED);
        clients.map(summary).collect()
    }

    /// Number of producers remembered.
    #[must_use]
    pub fn len(&self) -> usize {
        self.active.len() + self.idle.len()
    }

    /// Whether no producer is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.idle.len() == 0
    }

    /// About what the table takes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let entries: usize = self.active.values().map(Producer::memory_bytes).sum();
        // A hash table keeps an eighth of its places free.
        let places = self.active.capacity() * 8 / 7;
        entries + places * size_of::<(i64, Producer)>() + self.idle.memory_bytes()
    }

    /// If the producers whose transaction has ended are near their limit, forgets the eighth of them that is idle for longest.
    /// A search for the longest idle one alone would cost as much.
    fn forget_longest_idle(&mut self) {
        self.pack(|_| true);
        let may_have_any = |block: Bounds| block.has_ended;
        let ended = self.idle.iter(may_have_any).filter(|it| it.has_ended);
        let mut ended = Vec::from_iter(ended.map(|it| (it.last_offset, it.id)));
        if ended.len() > MAX_ENDED / 8 * 7 {
            let count = ended.len() / 8;
            let kept = *ended.select_nth_unstable(count).1;
            let is_gone = |it: &Packed<'_>| it.has_ended && (it.last_offset, it.id) < kept;
            self.idle.remove_where(may_have_any, is_gone);
        }
    }

    /// Unpacks a producer, or adds one. Only new producers displace the others, so a steady set of them stays unpacked.
    #[cold]
    fn activate(&mut self, id: i64) -> &mut Producer {
        let known = self.idle.remove(id);
        if known.is_none() {
            self.arrivals += 1;
            // Other producers may keep the table larger. Then it is not searched for each new one.
            let excess = self.len().checked_sub(MAX_ENDED);
            if excess.is_some_and(|excess| excess.is_multiple_of(MAX_ENDED / 8)) {
                self.forget_longest_idle();
            }
        }
        if self.arrivals > MIN_ARRIVALS.max(self.active.len() / 4)
            || self.active.len() >= MAX_ACTIVE
        {
            self.arrivals = 0;
            self.pack(|_| true);
        }
        self.active
            .entry(id)
            .or_insert_with(|| known.unwrap_or_default())
    }

    fn pack(&mut self, is_chosen: impl Fn(&Producer) -> bool) {
        let mut chosen = Vec::from_iter(self.active.extract_if(|_, it| is_chosen(it)));
        chosen.sort_unstable_by_key(|(id, _)| *id);
        for (id, producer) in chosen {
            self.idle.insert(id, &producer);
        }
        self.active.shrink_to_fit();
    }

    /// Lets `keep` change or drop each producer. It must have nothing to do in a block that `concerns` rules out.
    fn retain(
        &mut self,
        concerns: impl Fn(Bounds) -> bool,
        mut keep: impl FnMut(i64, &mut Producer) -> bool,
    ) {
        self.active.retain(|id, producer| keep(*id, producer));
        self.idle.retain(concerns, keep);
    }

    #[inline]
    fn get(&self, id: ProducerId) -> Option<Cow<'_, Producer>> {
        let active = self.active.get(&id.0).map(Cow::Borrowed);
        active.or_else(|| self.idle.get(id.0).map(Cow::Owned))
    }

    fn by_id(&self) -> impl Iterator<Item = (ProducerId, Cow<'_, Producer>)> {
        self.active_and(self.idle.iter(|_| true))
    }

    /// All active producers and these idle ones, by id. Unpacks one at a time.
    fn active_and<'a>(
        &'a self,
        idle: impl Iterator<Item = Packed<'a>>,
    ) -> impl Iterator<Item = (ProducerId, Cow<'a, Producer>)> {
        let mut active = Vec::from_iter(&self.active);
        active.sort_unstable_by_key(|(id, _)| **id);
        let (mut active, mut idle) = (active.into_iter().peekable(), idle.peekable());
        std::iter::from_fn(move || {
            match active.next_if(|(id, _)| idle.peek().is_none_or(|it| **id < it.id)) {
                Some((id, producer)) => Some((ProducerId(*id), Cow::Borrowed(producer))),
                None => (idle.next()).map(|it| (ProducerId(it.id), Cow::Owned(it.unpack()))),
            }
        })
    }
}
