//! What a round or the publisher asks of the rest of its node. Each [`Ask`] names the [`Reply`] that it gets.

use std::ops::Range;

use bytes::Bytes;
use chronik_model::tier::{CatalogChange, Catalogs, Commit, Heads, Refusal};
use chronik_model::{Offset, TopicId};

use crate::catalog::Contents;
use crate::manifest::{Aborted, Base};

/// A question to the host. It may answer any with [`Reply::Failed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// Read the local log, across segments: [`Reply::Batches`]. This fails if the node no longer leads in the round's epoch, or
    /// no longer has the first offset. A host that is short of memory or over its rate answers later.
    Read {
        /// The batch that holds the first offset comes first, or the next one where there is none. No batch reaches beyond the end.
        offsets: Range<Offset>,
        /// Most bytes. One batch is returned even if it is larger.
        max_bytes: u64,
    },
    /// The epochs and producers of the local log below this offset: [`Reply::Base`]. It fails as `Read` does.
    Base(Offset),
    /// Wait until the committed head of the registry's topic has all schemas that are registered by now: [`Reply::Done`].
    Schemas,
    /// Send this to the controller: [`Reply::Heads`] once it is durable, or [`Reply::Refused`].
    Commit(Commit),
    /// Forget the last compaction, and begin one that learns the keys of these offsets: [`Reply::Done`].
    BeginPass(Range<Offset>),
    /// Learn the keys of one object: [`Reply::Learned`].
    Learn(Batches),
    /// Pick what stays of one object, in which the offsets of the last batch always stay: [`Reply::Kept`].
    Filter(Batches),
    /// Send this to the controller: [`Reply::Catalogs`] once it is durable, or [`Reply::Refused`].
    Catalog(CatalogChange),
    /// The committed metadata, not older than the last reply of the controller: [`Reply::Contents`].
    Contents,
    /// Tell the controller that a deleted topic has no objects any more: [`Reply::Done`].
    Purged(TopicId),
}

/// An answer of the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// It is done.
    Done,
    /// What the log has; no bytes if it has no batch there.
    Batches(Batches),
    /// The state of the log.
    Base(Base),
    /// The partition's heads after the commit.
    Heads(Box<Heads>),
    /// The map of keys is full, and knows all below this offset; `None` while it has room.
    Learned(Option<Offset>),
    /// The batches that stay.
    Kept(Bytes),
    /// The catalogs after the change.
    Catalogs(Catalogs),
    /// The metadata.
    Contents(Contents),
    /// The controller has changed nothing.
    Refused(Refusal),
    /// One line for the operator. A change may have been committed all the same, or may still be.
    Failed(String),
}

/// Whole batches with their aborted transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batches {
    /// The batches, back to back.
    pub bytes: Bytes,
    /// At least all aborted transactions that have one of them.
    pub aborted: Vec<Aborted>,
}
