//! What the quorum has a shard write of the metadata: entries, votes and snapshots.
//!
//! Each entry is one record batch. Entry `index` (from 1) stands at offset `index - 1`; its term is the batch's leader epoch.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_controller::{Entry, HardState};
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::{LeaderEpoch, NodeId, Offset, TopicId};
use chronik_storage::checkpoint::Vote;
use chronik_storage::store::METADATA_DIRECTORY;

const SUFFIX: &str = ".checkpoint";

/// What consensus wants written, all of it before it is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataWrite {
    /// Reported when everything is durable.
    pub sequence: u64,
    /// Raft's hard state, when it changed.
    pub hard_state: Option<HardState>,
    /// A snapshot that takes the place of the whole log first.
    pub install: Option<SnapshotInstall>,
    /// Entries. They take the place of those that the log has from the first one's index on.
    pub entries: Vec<Entry>,
}

/// Which snapshot. The newer one is the larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The last entry included; so the offset in the metadata log of the first one that is not.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
}

impl SnapshotId {
    /// Name of its file in the metadata log's directory, as Kafka names its own.
    #[must_use]
    pub fn file_name(self) -> String {
        format!("{:020}-{:010}{SUFFIX}", self.index, self.term)
    }

    /// Path of its file, from the data directory.
    pub fn path(self) -> String {
        format!("{METADATA_DIRECTORY}/{}", self.file_name())
    }

    /// The snapshot whose file has this name, if it is such a name.
    pub fn parse(name: &str) -> Option<Self> {
        let (index, term) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let id = Self {
            index: index.parse().ok()?,
            term: term.parse().ok()?,
        };
        (id.file_name() == name).then_some(id)
    }

    /// Offset in the metadata log of the first entry that is not included.
    pub fn end(self) -> Offset {
        Offset(i64::try_from(self.index).unwrap_or(i64::MAX))
    }
}

/// What may go now that a snapshot is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataTrim {
    /// The metadata log begins here from now on.
    pub start: Offset,
    /// Snapshots to remove.
    pub remove: Vec<SnapshotId>,
}

/// A snapshot of another voter, in place of the metadata log up to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInstall {
    /// The snapshot.
    pub id: SnapshotId,
    /// The content of its file.
    pub bytes: Bytes,
    /// Snapshots to remove once it is durable.
    pub remove: Vec<SnapshotId>,
}

/// The topics of which a node's own snapshot and entries tell, committed or not.
#[derive(Debug, Clone, Default)]
pub struct KnownTopics {
    /// Those that were created.
    pub created: BTreeSet<TopicId>,
    /// Those that were deleted.
    pub deleted: BTreeSet<TopicId>,
}

/// The batch that stores an entry.
pub fn encode_entry(entry: &Entry) -> Option<Vec<u8>> {
    let index = i64::try_from(entry.index).ok()?;
    let spec = BatchSpec {
        base_offset: Offset(index - 1),
        leader_epoch: LeaderEpoch(i32::try_from(entry.term).ok()?),
        ..BatchSpec::default()
    };
    let mut builder = BatchBuilder::new(spec);
    builder.append(0, None, Some(&entry.data), &[]).ok()?;
    builder.finish().ok()
}

/// Raft's hard state as the journal has it.
pub fn vote_of(state: &HardState) -> Vote {
    let vote = state.vote.and_then(|node| u64::try_from(node.0).ok());
    // Raft has no node 0 but Kafka does, so votes are stored one up.
    Vote {
        term: state.term,
        vote: vote.map_or(0, |vote| vote + 1),
        commit: state.commit,
    }
}

/// The reverse of [`vote_of`]; `None` if nothing was stored yet.
pub fn hard_state_of(vote: Vote) -> Option<HardState> {
    let voted = vote
        .vote
        .checked_sub(1)
        .and_then(|node| i32::try_from(node).ok())
        .map(NodeId);
    (vote != Vote::default()).then_some(HardState {
        term: vote.term,
        vote: voted,
        commit: vote.commit,
    })
}
