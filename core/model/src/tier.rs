//! What the metadata keeps of tiered storage: a head for each partition, and the state of the catalogs.
//!
//! ```text
//!  start        clean_end    exclusive_end                end         last stable offset
//!    |-- compacted --|------------|------ both tiers ------|-- waits for its upload --|
//!    |--- read from the bucket ---|
//! ```
//!
//! A head is *committed* once the controller has it, and *published* once a catalog in the bucket has it.

mod attach;
mod catalogs;
mod leaving;
mod recovery;

pub use self::attach::{Attach, AttachedTopic, Attachment, Source};
pub use self::catalogs::{CatalogChange, CatalogToken, Catalogs};
pub use self::leaving::{Holding, Holdings, Keep, Leaving, ReturnStep};
pub use self::recovery::{CatalogPartitions, CatalogTopic, Recovery};
use crate::codec::own;
use crate::{LeaderEpoch, NodeId, Offset, fields, mutant};

/// Orders the objects of one partition by when they were begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The epoch of the leader that wrote the object.
    pub epoch: LeaderEpoch,
    /// Counts that leader's objects.
    pub number: u64,
}

/// The part of an object's name that is its own. None is used twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId {
    /// The first offset that the object is about.
    pub first: Offset,
    /// When it was begun.
    pub stamp: Stamp,
    /// Random for each process. It tells a restarted node, or a copy of its directory, from the original.
    pub incarnation: u64,
}

/// Names an object that is read whole, and says what it has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The object.
    pub id: ObjectId,
    /// Its size.
    pub bytes: u32,
    /// The checksum that it ends with.
    pub checksum: u32,
}

/// What retention knows of an object, a page of objects or a segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Piece {
    /// The offset behind it.
    pub end: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
    /// Its age counts from this time, in ms since the Unix epoch.
    pub newest_ms: i64,
}

/// What the bucket has of one partition. Its size does not depend on the partition's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// Counts the heads of the partition, from 1. A new log start alone does not count.
    pub revision: u64,
    /// The log start. It lies beyond the end if records were deleted before their upload.
    pub start: Offset,
    /// All objects of the root, also those that are below the log start by now.
    pub all: Piece,
    /// The first of them.
    pub oldest: Piece,
    /// Their largest timestamp in ms; `i64::MIN` without records.
    pub max_timestamp_ms: i64,
    /// The leader epoch of the last batch that was uploaded.
    pub last_epoch: LeaderEpoch,
    /// The checksum that this batch had then.
    pub last_checksum: u32,
    /// When an upload last left no full object waiting, in ms since the Unix epoch.
    pub uploaded_ms: i64,
    /// Compaction knows the keys below this offset.
    pub clean_end: Offset,
    /// Below this offset the bucket may differ from the replicas, and only the bucket is read.
    pub exclusive_end: Offset,
    /// No later head reaches an object below this stamp that this head does not reach.
    pub floor: Stamp,
    /// The root of the manifest; `None` before the first upload.
    pub root: Option<Link>,
}

/// The heads of one partition, as the controller holds them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heads {
    /// The newest one.
    pub committed: Head,
    /// The offset in the metadata log at which its revision was committed.
    pub committed_at: Offset,
    /// The newest one that a catalog has.
    pub published: Option<Head>,
}

/// What a leader asks of the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Commit {
    /// Who asks.
    pub leader: NodeId,
    /// The epoch in which it leads.
    pub epoch: LeaderEpoch,
    /// What it wants.
    pub change: HeadChange,
}

/// A change of a partition's head.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadChange {
    /// The head that follows the one with the revision before. The higher of the two log starts counts.
    Next(Head),
    /// Retention or DeleteRecords raises the log start. This waits for no catalog, and disturbs no upload.
    Start(Offset),
}

/// Why the controller takes no change. It has changed nothing then.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Another node leads, or this one in another epoch.
    #[error("the partition has a new leader epoch")]
    NotLeader,
    /// The change was made for another state than the present one.
    #[error("another change came first")]
    Overtaken,
    /// No catalog has the last head yet.
    #[error("the last head is not in a catalog yet")]
    Unpublished,
    /// The head would take back an end or the floor.
    #[error("the head does not continue the last one")]
    Backwards,
    /// Another cluster writes to the bucket.
    #[error("the bucket has a catalog of another cluster, or of a copy of this one")]
    Foreign,
    /// The newest catalog is damaged, and its token is none of ours.
    #[error(
        "the newest catalog is damaged, and this cluster has not written it: unless another cluster uses the bucket, run `chronik remote claim` with its URL"
    )]
    Unknown,
}

impl Head {
    /// The first head of a partition whose log starts at `start`. `now_ms` is the time since the Unix epoch.
    #[must_use]
    pub const fn first(start: Offset, epoch: LeaderEpoch, now_ms: i64) -> Self {
        let nothing = Piece {
            end: start,
            bytes: 0,
            newest_ms: i64::MIN,
        };
        Self {
            revision: 1,
            start,
            all: nothing,
            oldest: nothing,
            max_timestamp_ms: i64::MIN,
            last_epoch: LeaderEpoch::NONE,
            last_checksum: 0,
            uploaded_ms: now_ms,
            clean_end: start,
            exclusive_end: start,
            floor: Stamp { epoch, number: 0 },
            root: None,
        }
    }

    /// The first offset that is neither uploaded nor deleted.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.all.end.max(self.start)
    }

    /// Whether the bucket has offsets at or above the log start.
    #[must_use]
    pub fn has_records(&self) -> bool {
        self.all.end > self.start
    }

    fn continues(&self, last: &Self) -> bool {
        self.all.end >= last.all.end
            && self.floor >= last.floor
            && self.clean_end >= last.clean_end
            && self.exclusive_end >= last.exclusive_end
    }
}

impl Heads {
    /// The heads after `commit`, which has the offset `at` in the metadata log. `leadership` is the partition's present one.
    ///
    /// # Errors
    /// Why the commit is not taken.
    pub fn after(
        held: Option<&Self>,
        leadership: (NodeId, LeaderEpoch),
        commit: &Commit,
        at: Offset,
    ) -> Result<Self, Refusal> {
        if leadership != (commit.leader, commit.epoch) && !mutant!(DeposedLeaderCommitsHead) {
            return Err(Refusal::NotLeader);
        }
        let mut next = match commit.change {
            HeadChange::Next(next) => next,
            HeadChange::Start(start) => {
                let mut heads = *held.ok_or(Refusal::Overtaken)?;
                heads.committed.start = heads.committed.start.max(start);
                return Ok(heads);
            }
        };
        let base = held.map_or(0, |it| it.committed.revision);
        if base.checked_add(1) != Some(next.revision) && !mutant!(HeadOnAnyBase) {
            return Err(Refusal::Overtaken);
        }
        if let Some(held) = held {
            if !held.is_published() {
                return Err(Refusal::Unpublished);
            }
            if !next.continues(&held.committed) {
                return Err(Refusal::Backwards);
            }
            next.start = next.start.max(held.committed.start);
        }
        Ok(Self {
            committed: next,
            committed_at: at,
            published: held.and_then(|it| it.published),
        })
    }

    /// Whether a catalog has the newest revision.
    #[must_use]
    pub fn is_published(&self) -> bool {
        self.published
            .is_some_and(|it| it.revision == self.committed.revision)
    }

    /// A catalog is published that has all of the metadata log below `as_of`.
    pub fn publish(&mut self, as_of: Offset) {
        if self.committed_at < as_of || mutant!(LaterHeadCountsAsPublished) {
            self.published = Some(self.committed);
        }
    }
}

fields! { own:
    struct Stamp { epoch, number }
    struct ObjectId { first, stamp, incarnation }
    struct Link { id, bytes, checksum }
    struct Piece { end, bytes, newest_ms }
    struct Head {
        revision, start, all, oldest, max_timestamp_ms, last_epoch, last_checksum, uploaded_ms, clean_end, exclusive_end, floor, root
    }
    struct Heads { committed, committed_at, published }
    struct Commit { leader, epoch, change }
    enum HeadChange { 0 => Next(head), 1 => Start(start) }
    enum Refusal {
        0 => NotLeader, 1 => Overtaken, 2 => Unpublished, 3 => Backwards, 4 => Foreign, 5 => Unknown
    }
}
