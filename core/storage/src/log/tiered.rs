//! A log whose older records are in another tier.
//!
//! ```text
//!  log_start            local_start                log_end
//!     |-- other tier only --|------- this disk -------|
//!     |---------------- leader epochs ----------------|
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use chronik_model::batch::BatchHeader;
use chronik_model::{LeaderEpoch, Offset, ProducerId};

use super::partition_log::sequenced;
use super::producers::ProducerTable;
use super::{EpochHistory, PartitionLog, Segment};

/// Producers in a base: those that wrote last. A retry of any other is refused.
pub const MAX_BASE_PRODUCERS: usize = 10_000;

/// What a replica has to know of the records below an offset, to go on there without them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Base {
    /// The leader epochs with their first offsets, oldest first.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The newest producers, as `docs/internals/formats/base.md` draws them. No bytes are no producers.
    pub producers: Bytes,
}

/// Why a log can not begin at a base.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BaseError {
    /// The log start is above the end, or no log has such an offset.
    #[error("the offsets of the base are impossible")]
    Offsets,
    /// The bytes of the producers end too early or too late.
    #[error("the producers of the base are damaged")]
    Damaged,
    /// The producers have this version.
    #[error("the producers of the base have version {0}, which needs a later version of Chronik")]
    Version(u16),
}

/// A segment that takes no more appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClosedSegment {
    /// Where the next one begins.
    pub end: Offset,
    /// Its size.
    pub bytes: u64,
    /// Its age counts from this time, in ms since the Unix epoch; `i64::MIN` if it has no record.
    pub newest_ms: i64,
    /// The same for local retention: see [`Segment::locally_newest_ms`].
    pub locally_newest_ms: i64,
}

impl Base {
    /// Those of the `producers` of a base that may lack a marker, each with the last offset of its last batch.
    #[must_use]
    pub fn unmarked(producers: &[u8]) -> Vec<(ProducerId, Offset)> {
        ProducerTable::from_base(producers)
            .unwrap_or_default()
            .in_transaction()
    }

    /// The `producers` of a base, with these batches too. Damaged bytes stay as they are.
    #[must_use]
    pub fn with_batches(producers: Bytes, batches: &[BatchHeader]) -> Bytes {
        let Ok(mut table) = ProducerTable::from_base(&producers) else {
            return producers;
        };
        for (header, batch) in batches.iter().filter_map(|it| Some((it, sequenced(it)?))) {
            let offsets = (header.base_offset(), header.last_offset());
            table.record(&batch, offsets, Offset::ZERO);
        }
        table.to_base()
    }
}

impl PartitionLog {
    /// The epochs and producers below `end`; `None` if the log does not reach it.
    ///
    /// A producer that has written five batches behind `end` may be missing. Who copies those batches learns it from them.
    #[must_use]
    pub fn base_below(&self, end: Offset) -> Option<Base> {
        (end <= self.log_end).then(|| Base {
            epochs: self.epochs.pairs().filter(|it| it.1 < end).collect(),
            producers: self.producers.below(end, MAX_BASE_PRODUCERS).to_base(),
        })
    }

    /// The transactions that the other tier has decided, as it has the offsets `elsewhere`, and whose markers this log lacks. Each
    /// is its producer, and the offset of one of its records.
    #[must_use]
    pub fn unmarked(&self, elsewhere: Range<Offset>) -> Vec<(ProducerId, Offset)> {
        let is_restored = |offset| {
            (self.epochs.of_offset(offset)).is_some_and(|it| self.transactions.is_restored(it))
        };
        // Of a transaction below its base, a log knows only the producer's last batches.
        let mut found = BTreeMap::from_iter(self.producers.in_transaction());
        found.retain(|_, last| elsewhere.contains(last) && !is_restored(*last));
        let open = self
            .open_transactions()
            .map(|it| (it.producer_id, it.first_offset));
        found.extend(open.filter(|it| it.1 < elsewhere.end && !elsewhere.is_empty()));
        found.into_iter().collect()
    }

    /// Whether the log has no marker behind this batch of a transaction, which only the other tier may have.
    #[must_use]
    pub fn lacks_marker_of(&self, batch: &BatchHeader) -> bool {
        let producer_id = batch.producer_id();
        let epoch = self.producers.epoch(producer_id);
        // A producer begins a later epoch only behind the marker.
        epoch.is_none_or(|it| it == batch.producer_epoch())
            && !self
                .producers
                .has_marker_behind(producer_id, batch.last_offset())
            && !self.transactions.is_restored(batch.leader_epoch())
    }

    /// Most offsets that ever lay between the first record of a transaction and its marker.
    #[must_use]
    pub const fn longest_transaction(&self) -> i64 {
        self.transactions.ledger.longest()
    }

    /// The closed segments at wall time `now_ms`, oldest first.
    pub fn closed_segments(&self, now_ms: i64) -> impl Iterator<Item = ClosedSegment> {
        let pairs = self.segments.iter().zip(self.segments.iter().skip(1));
        pairs.map(move |(segment, next)| ClosedSegment {
            end: next.base_offset,
            bytes: segment.bytes,
            newest_ms: segment.newest_ms(now_ms).unwrap_or(i64::MIN),
            locally_newest_ms: segment.locally_newest_ms(now_ms).unwrap_or(i64::MIN),
        })
    }

    /// Bytes of all segments, written or not.
    #[must_use]
    pub fn local_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Whether the replicas may differ because of compaction: the topic is compacted, or a segment may have gaps.
    #[must_use]
    pub fn was_compacted(&self) -> bool {
        self.config.compact.is_some() || self.segments.iter().any(|it| it.generation != 0)
    }

    /// Whether local segments are compacted. A tombstone must stay while another tier may have its key.
    pub(crate) fn compacts_locally(&self) -> bool {
        self.config.compact.is_some() && !self.config.is_tiered && !self.is_evicted()
    }

    /// Whether another tier has records that this disk lacks.
    pub(crate) fn is_evicted(&self) -> bool {
        self.log_start < self.local_start
    }

    /// Base of the first segment.
    pub(crate) fn first_base(&self) -> Offset {
        self.base_of(Offset(i64::MIN))
    }

    /// Puts durable segments before the first one, and lowers the local start to `from`. `epochs` are those of their
    /// batches. None of their aborted transactions spans more than `longest` offsets.
    pub(crate) fn put_in_front(
        &mut self,
        from: Offset,
        segments: Vec<Segment>,
        epochs: &EpochHistory,
        longest: i64,
    ) {
        for segment in segments.into_iter().rev() {
            assert!(
                segment.base_offset < self.first_base(),
                "segments are in order"
            );
            self.segments.push_front(segment);
        }
        self.local_start = from.max(self.log_start);
        let known_from = self.epochs.pairs().next().map(|(_, start)| start);
        let is_older = |(_, start): &(LeaderEpoch, Offset)| known_from.is_none_or(|it| *start < it);
        let older = epochs.pairs().filter(is_older);
        self.epochs = EpochHistory::from_pairs(older.chain(self.epochs.pairs()));
        self.epochs.truncate_start(self.log_start);
        self.transactions.ledger.note_span(longest);
        self.compaction.taken_back(self.local_start);
        self.returns += 1;
        self.invariants();
    }
}
