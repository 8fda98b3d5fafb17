//! What a cluster needs beside its partitions to come back from its bucket: the catalog, and the progress of groups.

use bytes::Bytes;
use chronik_model::codec::own;
use chronik_model::tier::CatalogToken;
pub use chronik_model::tier::CatalogTopic as Topic;
use chronik_model::{
    LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition, fields,
};

use crate::format::{BODY_AT, Many, Sealed, require};
use crate::name;

/// One object in `catalog/`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Catalog {
    /// Tells whose it is. It comes first, so that it can be found in a damaged catalog.
    pub token: CatalogToken,
    /// The number in its name.
    pub number: u64,
    /// When it was made, in ms since the Unix epoch.
    pub written_ms: i64,
    /// The metadata.
    pub contents: Contents,
}

/// The part of the metadata that a catalog has. It has no users, tokens or secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The cluster.
    pub cluster_id: String,
    /// Also those that are not tiered.
    pub topics: Many<Topic>,
    /// Deleted topics that may still have objects.
    pub deleted: Many<TopicId>,
    /// The cluster's settings, ACLs and quotas, as records of the metadata log.
    pub records: Many<Bytes>,
}

/// One object in `groups/`: the committed offsets of the groups of one coordinator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupOffsets {
    /// When it was made, in ms since the Unix epoch.
    pub written_ms: i64,
    /// By group id.
    pub groups: Many<(String, Many<CommittedOffset>)>,
}

/// Where a group is in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The name of the topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The next offset to read.
    pub offset: Offset,
    /// The leader epoch of the record before it, if the consumer has named it.
    pub leader_epoch: LeaderEpoch,
    /// What the consumer has stored with it.
    pub metadata: String,
    /// When it was committed, in ms since the Unix epoch.
    pub committed_ms: i64,
}

/// One object in `shares/`: the share-partitions of one state coordinator. Level 4.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareStates {
    /// When it was made, in ms since the Unix epoch.
    pub written_ms: i64,
    /// Those that have a start offset.
    pub states: Many<StoredShare>,
}

/// Where a share group is in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredShare {
    /// The group.
    pub group: String,
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch whose log it is about, if that is known.
    pub written_epoch: LeaderEpoch,
    /// All offsets below it are finished.
    pub start: Offset,
    /// Its ranges and its supplement, as AlterShareGroupOffsets takes them.
    pub progress: Bytes,
}

/// What a coordinator writes of its groups. It is the time of the writing as an i64, and then the progress.
pub trait OfCoordinator: Sealed + 'static {
    /// The folder of these objects.
    const FOLDER: &'static str;

    /// When it was made, in ms since the Unix epoch.
    fn written_ms(&self) -> i64;
}

impl OfCoordinator for GroupOffsets {
    const FOLDER: &'static str = name::GROUPS;

    fn written_ms(&self) -> i64 {
        self.written_ms
    }
}

impl OfCoordinator for ShareStates {
    const FOLDER: &'static str = name::SHARES;

    fn written_ms(&self) -> i64 {
        self.written_ms
    }
}

impl Catalog {
    /// The token in the bytes of a catalog, which need not be whole.
    pub(crate) fn token_in(bytes: &[u8]) -> Option<CatalogToken> {
        let token = bytes.get(BODY_AT..)?.first_chunk()?;
        Some(CatalogToken(*token))
    }
}

impl Sealed for Catalog {
    const MAGIC: [u8; 4] = *b"CTCA";

    fn check(&self) -> Result<(), &'static str> {
        let mut topics = self.contents.topics.0.iter();
        let are_named = topics.all(|topic| TopicName::new(&topic.name).is_ok());
        require(are_named, "a topic has no valid name")
    }
}

impl Sealed for GroupOffsets {
    const MAGIC: [u8; 4] = *b"CTGR";

    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }
}

impl Sealed for ShareStates {
    const MAGIC: [u8; 4] = *b"CTSH";

    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }
}

fields! { own:
    struct ShareStates { written_ms, states }
    struct StoredShare { group, partition, written_epoch, start, progress }
    struct Catalog { token, number, written_ms, contents }
    struct Contents { cluster_id, topics, deleted, records }
    struct GroupOffsets { written_ms, groups }
    struct CommittedOffset { topic, partition, offset, leader_epoch, metadata, committed_ms }
}
