//! The words of staging, in which a bucket carries the records of a topic between racks (`docs/internals/staging.md`).

use std::fmt;

use crate::codec::own;
use crate::{Mono, NodeId, fields};

/// Names an object in the staging bucket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId {
    /// Random for each start of the node that writes it. So a restarted or copied node reuses no name.
    pub incarnation: u64,
    /// Counts the objects of that process.
    pub number: u32,
}

impl ObjectId {
    /// The folder of all objects, with its slash.
    pub const FOLDER: &str = "staging/";

    /// `None` if no node would give an object this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (incarnation, number) = name.strip_prefix(Self::FOLDER)?.split_once('-')?;
        let id = Self {
            incarnation: u64::from_str_radix(incarnation, 16).ok()?,
            number: u32::from_str_radix(number, 16).ok()?,
        };
        (id.to_string() == name).then_some(id)
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (folder, incarnation, number) = (Self::FOLDER, self.incarnation, self.number);
        write!(f, "{folder}{incarnation:016x}-{number:08x}")
    }
}

/// Names the records of one batch by their place in an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    pub object: ObjectId,
    /// Of their first byte.
    pub position: u32,
}

/// A batch whose records some nodes have in memory, so that they need only its header (rule Z4).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Staged {
    pub reference: Reference,
    /// The nodes that have the records.
    pub holders: Vec<NodeId>,
    /// From then on they may have dropped them, and get the whole batch.
    pub until: Mono,
}

impl Staged {
    /// For how long the entry node uses a reference, and then the leader (rule Z6).
    pub const USABLE_MS: i64 = 1_000;

    /// Whether the holders still have the records.
    #[must_use]
    pub fn is_usable(&self, now: Mono) -> bool {
        now < self.until || crate::mutant!(OldReferenceUsed)
    }

    /// Whether this node needs only the header.
    #[must_use]
    pub fn is_at(&self, now: Mono, node_id: NodeId) -> bool {
        self.is_usable(now)
            && (self.holders.contains(&node_id) || crate::mutant!(EveryReplicaHasLoaded))
    }
}

/// What bytes of batches count as, for a topic in a cluster with racks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RackBytes {
    /// They have crossed racks on their way from a producer to the leader.
    Produced,
    /// They have crossed racks from a leader to a follower.
    Replicated,
    /// They have crossed racks on their way to a consumer.
    Consumed,
    /// They have come from a producer, or gone to a consumer, whose rack is unknown.
    UnknownRack,
    /// They have not crossed racks, because the receiver had them already.
    Staged,
    /// A replica of a staged topic in another rack had to be sent them, for this cause.
    Direct(DirectCause),
}

impl RackBytes {
    /// Its word in metrics. That of direct bytes is their cause.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Produced => "produced",
            Self::Replicated => "replicated",
            Self::Consumed => "consumed",
            Self::UnknownRack => "unknown_rack",
            Self::Staged => "saved",
            Self::Direct(cause) => cause.name(),
        }
    }
}

/// The bytes of one topic and one kind of [`RackBytes`] on a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RackCount {
    /// Since the node's start.
    pub total: u64,
    /// In the last one to two minutes, while the topic was staged.
    pub recent: u64,
}

/// Why records of a staged topic do not go through the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DirectCause {
    /// The batch is hardly larger than a header and a reference.
    SmallBatch,
    /// To write so small an object would cost more.
    SmallObject,
    /// The write or a read has not ended in time.
    LateStore,
    /// The write or a read has failed, or the entry node has no bucket.
    FailingStore,
    /// A node has no memory for them.
    Memory,
    /// The leader compresses them anew.
    Recompression,
    /// The request can not wait: its timeout is short, it has `acks=0` and schemas to check, or the node stops or has
    /// stood still.
    Urgent,
    /// The follower has fetched them, as it was behind.
    CatchUp,
}

impl DirectCause {
    /// Its word in metrics and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SmallBatch => "small_batch",
            Self::SmallObject => "small_object",
            Self::LateStore => "late_store",
            Self::FailingStore => "failing_store",
            Self::Memory => "memory",
            Self::Recompression => "recompression",
            Self::Urgent => "urgent",
            Self::CatchUp => "catch_up",
        }
    }
}

fields! { own:
    struct RackCount { total, recent }
    enum RackBytes {
        0 => Produced, 1 => Replicated, 2 => Consumed, 3 => UnknownRack, 4 => Staged, 5 => Direct(cause)
    }
    enum DirectCause {
        0 => SmallBatch, 1 => SmallObject, 2 => LateStore, 3 => FailingStore,
        4 => Memory, 5 => Recompression, 6 => Urgent, 7 => CatchUp
    }
}
