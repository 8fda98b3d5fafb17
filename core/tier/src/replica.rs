//! What each replica of a tiered partition decides by the heads alone, without a request to the store.

use chronik_model::tier::{Head, Heads, Piece};
use chronik_model::{LeaderEpoch, Offset, mutant};

use crate::round::Retention;

/// A replica's log.
#[derive(Debug, Clone, Copy)]
pub struct Log<F> {
    /// The first offset on this disk.
    pub local_start: Offset,
    /// The log end.
    pub end: Offset,
    /// The leader epoch that wrote an offset, if that is known.
    pub epoch_of: F,
}

/// What a node does before it leads a tiered partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takeover {
    /// It leads with the log that it has.
    Keep,
    /// It drops its log, and begins at this offset with the [`base`](crate::inspect::base) of the head.
    BeginAnew(Offset),
    /// The offsets from this one to its local start are in neither tier. It must not skip them in silence.
    Gap(Offset),
}

/// Where an offset is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// It is below the log start: OFFSET_OUT_OF_RANGE.
    Deleted,
    /// In the bucket. A follower gets OFFSET_MOVED_TO_TIERED_STORAGE.
    Bucket,
    /// In the local log.
    Local,
}

/// How full a node's disk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// `local.retention.*` says what is evicted.
    Enough,
    /// Less than 10 % are free. Uploads are urgent, and the oldest segments that the bucket has are evicted.
    Short,
    /// Less than 5 % are free. Everything is evicted that may be. Tiered topics refuse records, so that the others keep the rest.
    Full,
}

/// What says when a replica evicts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Eviction {
    /// This node has read the cluster's catalog with its own settings, and no foreign catalog has stopped the cluster.
    pub is_admitted: bool,
    /// `local.retention.ms` and `local.retention.bytes`.
    pub retention: Retention,
    /// Bytes of the whole local log.
    pub local_bytes: u64,
    /// The disk.
    pub space: Space,
    /// While the disk is short, the segments go whose age counts from this time or an earlier one, in ms since the Unix epoch.
    pub yield_ms: Option<i64>,
    /// The shard's guarded wall clock, in ms since the Unix epoch.
    pub wall_ms: i64,
}

/// The bucket is part of the log: a leader's log has to continue the committed head.
///
/// A log that has forgotten its epochs is not taken for diverged, or it would lose its tail.
pub fn takeover(head: &Head, log: &Log<impl Fn(Offset) -> Option<LeaderEpoch>>) -> Takeover {
    let end = head.end();
    let has_diverged = head.has_records()
        && log.end >= end
        && !mutant!(DivergedLeaderKeepsLog)
        && (log.epoch_of)(end - 1).is_some_and(|epoch| epoch != head.last_epoch);
    if (log.end < end || has_diverged) && !mutant!(LeaderIgnoresBucket) {
        Takeover::BeginAnew(end)
    } else if log.local_start > end {
        Takeover::Gap(end)
    } else {
        Takeover::Keep
    }
}

/// Where `offset` is read on a replica whose disk begins at `local_start`.
#[must_use]
pub fn source(head: &Head, local_start: Offset, offset: Offset) -> Source {
    if offset < head.start {
        Source::Deleted
    } else if offset < local_start.max(head.exclusive_end) {
        Source::Bucket
    } else {
        Source::Local
    }
}

impl Space {
    /// The free bytes below which a disk of `total_bytes` is [full](Self::Full).
    #[must_use]
    pub const fn reserve_bytes(total_bytes: u64) -> u64 {
        total_bytes / 20
    }

    /// Of a disk of `total_bytes`.
    #[must_use]
    pub const fn of(free_bytes: u64, total_bytes: u64) -> Self {
        if free_bytes < Self::reserve_bytes(total_bytes) {
            Self::Full
        } else if free_bytes < total_bytes / 10 {
            Self::Short
        } else {
            Self::Enough
        }
    }
}

/// The [`Eviction::yield_ms`] that frees the oldest quarter of these segments of all logs, and at least 16 MiB. Each has the
/// time that lets it go, and its bytes. A disk that stays short yields again.
#[must_use]
pub fn yield_ms(mut evictable: Vec<(i64, u64)>) -> i64 {
    const LEAST_BYTES: u64 = 16 << 20;
    let all_bytes: u64 = evictable.iter().map(|it| it.1).sum();
    let mut wanted_bytes = (all_bytes / 4).max(LEAST_BYTES);
    evictable.sort_unstable();
    let last = evictable.into_iter().find(|(_, bytes)| {
        wanted_bytes = wanted_bytes.saturating_sub(*bytes);
        wanted_bytes == 0
    });
    last.map_or(i64::MAX, |it| it.0)
}

impl Eviction {
    /// The offset below which this replica may drop records: they are deleted, or a published head has the same ones.
    pub fn safe_end(
        &self,
        heads: &Heads,
        log: &Log<impl Fn(Offset) -> Option<LeaderEpoch>>,
    ) -> Offset {
        let newest = mutant!(EvictsUnpublished).then_some(heads.committed);
        let agrees = |head: &Head| {
            let end = head.all.end;
            log.end >= end && (log.epoch_of)(end - 1) == Some(head.last_epoch)
                || mutant!(EvictsDiverged)
        };
        let covering = newest.or(heads.published);
        let covering = covering.filter(|head| self.is_admitted && agrees(head));
        let start = heads.committed.start;
        covering.map_or(start, |head| head.all.end.max(start))
    }

    /// The local start after eviction. `closed` are the closed segments, oldest first.
    pub fn local_start(
        &self,
        heads: &Heads,
        log: &Log<impl Fn(Offset) -> Option<LeaderEpoch>>,
        closed: impl IntoIterator<Item = Piece>,
    ) -> Offset {
        let safe_end = self.safe_end(heads, log);
        let unread_end = heads.committed.start.max(heads.committed.exclusive_end);
        let (mut start, mut bytes) = (log.local_start, self.local_bytes);
        for segment in closed {
            let is_due = segment.end <= unread_end
                || self.retention.takes(segment, bytes, self.wall_ms)
                || self.space == Space::Full
                || self.yield_ms.is_some_and(|ms| segment.newest_ms <= ms);
            if segment.end > safe_end || !is_due {
                break;
            }
            start = start.max(segment.end);
            bytes = bytes.saturating_sub(segment.bytes);
        }
        start
    }

    /// Whether the oldest segment of a local log of `bytes` would go if the bucket had it. Its upload is urgent then.
    #[must_use]
    pub fn wants_to_drop(&self, segment: Piece, bytes: u64) -> bool {
        self.space >= Space::Short || self.retention.takes(segment, bytes, self.wall_ms)
    }
}
