//! Gaps in sequences that the cluster has caused itself.
//!
//! A producer has several batches in flight. The broker may refuse one for a reason that passes before the next one arrives,
//! which then has a gap before it. Kafka's two ways with that batch both do harm:
//!
//! - If the partition knows the producer, Kafka answers `OUT_OF_ORDER_SEQUENCE_NUMBER`. librdkafka then raises its epoch and
//!   sends the unanswered batches of all partitions again under new sequences, which doubles those that were stored.
//! - If it does not, Kafka stores the batch, as it may have forgotten the producer. librdkafka takes the answer for an
//!   acknowledgement of the refused batch too, which is lost.
//!
//! Here the later batch gets the error of the earlier one, and the client repeats both as they are. Only the batch directly
//! behind the last refused one is treated so. A client that has given the earlier batch up gets the true answer with its retry.
//!
//! A new leader does not know what other nodes have refused. librdkafka means to wait for their answers, but it counts a refused
//! batch as answered before that is back in its queue. Its thread for the new leader can send the next batch in between. So a
//! new leader *doubts* a batch behind a gap: it refuses it with a retriable error, which is a setback of its own.

use std::hash::BuildHasher;

use chronik_model::batch::{BatchHeader, Marker};
use chronik_model::{
    ErrorCode, Mono, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicPartition,
};
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

/// A shard remembers at least so many of the latest refusals, and at most twice as many.
pub const SETBACKS_REMEMBERED: usize = 4_096;
/// Otherwise a refusal is remembered for at least so long.
const KEPT_MS: i64 = 60_000;

/// A topic as a request has named it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicKey {
    /// Its id.
    Id(TopicId),
    /// The hash of a name that this broker did not know yet.
    Name(u64),
}

impl TopicKey {
    /// The key of a name that this broker does not know.
    pub fn of_name(name: &str) -> Self {
        Self::Name(FxBuildHasher.hash_one(name))
    }
}

/// The batches of one producer for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stream {
    topic: TopicKey,
    index: PartitionIndex,
    producer: ProducerId,
    epoch: ProducerEpoch,
}

impl Stream {
    /// `None` for a batch without a sequence.
    #[inline]
    pub fn of(topic: TopicKey, index: PartitionIndex, batch: &BatchHeader) -> Option<Self> {
        (batch.has_producer_id() && batch.base_sequence() >= 0).then(|| Self {
            topic,
            index,
            producer: batch.producer_id(),
            epoch: batch.producer_epoch(),
        })
    }
}

/// The first sequence of the batch directly behind this one.
#[inline]
pub fn sequence_behind(batch: &BatchHeader) -> i32 {
    batch.last_sequence().checked_add(1).unwrap_or(0)
}

/// A refusal of a batch that its producer will repeat.
#[derive(Debug, Clone, Copy)]
pub struct Setback {
    stream: Stream,
    /// The first sequence of the batch behind it.
    next_sequence: i32,
    error: ErrorCode,
    /// Set if the producer gives the batch up: its first sequence. It then only lengthens a gap that ends there.
    given_up: Option<i32>,
}

impl Setback {
    /// `None` if clients do not repeat a batch after this error.
    pub fn new(stream: Stream, batch: &BatchHeader, error: ErrorCode) -> Option<Self> {
        let passes = matches!(
            error,
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::KafkaStorageError
                | ErrorCode::RequestTimedOut
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::ConcurrentTransactions
                | ErrorCode::ThrottlingQuotaExceeded
        );
        passes.then(|| Self {
            stream,
            next_sequence: sequence_behind(batch),
            error,
            given_up: None,
        })
    }

    /// Schema validation has refused the batch for good. If the one before it is to be repeated, so is the one behind it.
    pub fn given_up(stream: Stream, batch: &BatchHeader) -> Self {
        Self {
            stream,
            next_sequence: sequence_behind(batch),
            error: ErrorCode::InvalidRecord,
            given_up: Some(batch.base_sequence()),
        }
    }

    /// The topic of the batch, as its request has named it.
    #[must_use]
    pub const fn topic(&self) -> TopicKey {
        self.stream.topic
    }

    /// The partition of the batch.
    #[must_use]
    pub const fn index(&self) -> PartitionIndex {
        self.stream.index
    }
}

/// The latest setback of each stream on one shard.
#[derive(Debug, Default)]
pub struct Setbacks {
    newer: FxHashMap<Stream, (i32, ErrorCode)>,
    older: FxHashMap<Stream, (i32, ErrorCode)>,
    /// The batches that a new leader has refused once, by their first sequences.
    doubted: FxHashSet<(Stream, i32)>,
    aged_at: Mono,
}

impl Setbacks {
    /// Whether none is remembered.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.newer.is_empty() && self.older.is_empty()
    }

    /// Remembers one, in place of the last of its stream.
    pub fn note(&mut self, setback: Setback) {
        if let Some(first) = setback.given_up {
            let stream = &setback.stream;
            let before = self
                .newer
                .get_mut(stream)
                .or_else(|| self.older.get_mut(stream));
            if let Some((next_sequence, _)) = before.filter(|it| it.0 == first) {
                *next_sequence = setback.next_sequence;
            }
            return;
        }
        if self.newer.len() >= SETBACKS_REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        self.older.remove(&setback.stream);
        let behind = (setback.next_sequence, setback.error);
        self.newer.insert(setback.stream, behind);
    }

    /// If this batch is the one directly behind a setback, forgets that and returns its error.
    pub fn take(&mut self, stream: Stream, batch: &BatchHeader) -> Option<ErrorCode> {
        [&mut self.newer, &mut self.older]
            .into_iter()
            .find_map(|all| {
                let (next_sequence, error) = *all.get(&stream)?;
                let is_behind = next_sequence == batch.base_sequence();
                is_behind.then(|| all.remove(&stream)).map(|_| error)
            })
    }

    /// Forgets the setback of a transaction that has ended: none of its batches will be repeated.
    pub fn see_marker(&mut self, partition: TopicPartition, marker: &Marker) {
        let stream = Stream {
            topic: TopicKey::Id(partition.topic_id),
            index: partition.partition,
            producer: marker.producer_id,
            epoch: marker.producer_epoch,
        };
        self.newer.remove(&stream);
        self.older.remove(&stream);
    }

    /// Whether a new leader refuses this batch, which may be behind a gap. Its retry is not doubted, until [`Self::age`]
    /// forgets it.
    ///
    /// Nor is any batch while [`SETBACKS_REMEMBERED`] others are. To forget one of those could refuse its retries without end.
    pub fn doubt(&mut self, stream: Stream, first_sequence: i32) -> bool {
        first_sequence != 0
            && self.doubted.len() < SETBACKS_REMEMBERED
            && self.doubted.insert((stream, first_sequence))
    }

    /// Forgets old setbacks, so that appends need not look for them any more.
    pub fn age(&mut self, now: Mono) {
        if now >= self.aged_at.plus_ms(KEPT_MS) {
            self.aged_at = now;
            self.doubted = FxHashSet::default();
            self.older = std::mem::take(&mut self.newer);
        }
    }
}
