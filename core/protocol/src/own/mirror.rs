//! Mirror (API 10008): what a mirror asks of the controller and of leaders.
//!
//! [`Field`] encodes and decodes requests and answers. A request is a kind (i8) and the fields of its variant.

use bytes::Bytes;
pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
pub use chronik_model::mirror::{
    CutoverPoint, DocumentChange, MAX_DOCUMENT_BYTES, MirrorChange, Mirrored, NewMirroredTopic,
    Phase, TopicChange,
};
use chronik_model::{
    ErrorCode, LeaderEpoch, NodeId, Offset, ProducerId, TopicId, TopicPartition, fields,
};

/// The largest [`Append::progress`].
pub const MAX_PROGRESS_BYTES: usize = 2048;
/// The most [`Ends::open_transactions`] of one partition.
pub const MAX_OPEN_TRANSACTIONS: usize = 1000;

/// One step. `Describe` and `Ends` need Describe on the cluster, the others Alter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorRequest {
    /// Asks any broker for all mirrors, for all topics that have or had a mirror or are fenced, and for the topics with
    /// these names. The answer is as new as that broker's metadata.
    Describe(Vec<String>),
    /// Asks the controller, through any broker. The answer leaves when the entry is committed and that broker has it. It
    /// has the mirror, but no topics. A change that is refused changes nothing.
    Change(MirrorChange),
    /// Hands batches to the leader of these partitions. The answer has their [`Ends`]. Where a request has batches, it
    /// waits until the high watermark is at the log end.
    Append(Vec<Append>),
    /// Asks the leader of these partitions, of any topic, for their [`Ends`]. It does not wait.
    Ends(Vec<TopicPartition>),
}

/// What a copier has for one partition of a topic that follows.
///
/// | Error | Meaning |
/// |---|---|
/// | FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER | the leader epoch is another |
/// | INVALID_REQUEST | the topic does not follow: it is sealed, orphaned or open |
/// | STALE_BROKER_EPOCH | a batch has the leader's epoch or a higher one: send [`TopicChange::RaiseEpoch`] first |
/// | INVALID_RECORD | a batch is damaged or cut off, or its offset or epoch goes back |
/// | NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND, KAFKA_STORAGE_ERROR | ask for the ends, and try again |
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The partition, by its id in this cluster.
    pub partition: TopicPartition,
    /// The leader epoch in which the copier compared the log with the source's.
    pub leader_epoch: LeaderEpoch,
    /// Unless the log ends here, `start` and `records` are passed over without an error. The answer shows the real end.
    pub at: Offset,
    /// The log is to start here; a lower offset than its start changes nothing. Beyond `at`, the log is emptied and begins
    /// anew here, or at the first batch if that holds this offset. A tiered log first waits for its head: send the append again.
    pub start: Offset,
    /// Whole batches with the source's offsets and epochs; may be none. There may be gaps. Only the first batch of an empty
    /// log may begin before the log end.
    pub records: Bytes,
    /// What the copier wants known of this partition. The leader keeps it in memory for its epoch, also if it refuses the
    /// batches. Empty keeps the last one.
    pub progress: Bytes,
}

/// The answer to every step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorResponse {
    /// Why the whole request has failed.
    pub error: Option<Refusal>,
    /// After a `Change` that failed for its topics: each refused [`TopicChange`], by its index. `error` repeats the first.
    pub refused: Vec<(i32, Refusal)>,
    /// The offset of the broker's metadata.
    pub metadata_offset: Offset,
    /// After `Describe` and `Change`, by name.
    pub mirrors: Vec<DescribedMirror>,
    /// After `Describe`, by name.
    pub topics: Vec<DescribedTopic>,
    /// After `Append` and `Ends`: one for each partition, in the order of the request.
    pub ends: Vec<Result<Ends, Refusal>>,
}

/// An error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What a person should know; may be empty.
    pub message: String,
}

/// A mirror as the metadata has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMirror {
    /// Its name.
    pub name: String,
    /// Above 0. See [`MirrorChange::expected_version`].
    pub version: i64,
    /// The last [`DocumentChange::Put`].
    pub document: Bytes,
}

/// A topic as a mirror sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedTopic {
    /// Its name.
    pub name: String,
    /// Its id in this cluster.
    pub id: TopicId,
    /// `None` if it has never had a mirror.
    pub mirrored: Option<Mirrored>,
    /// See [`TopicChange::Fence`].
    pub is_fenced: bool,
    /// See [`NewMirroredTopic::restored_epoch`].
    pub restored_epoch: Option<LeaderEpoch>,
    /// The leader of each partition and its epoch, by index.
    pub leaders: Vec<(Option<NodeId>, LeaderEpoch)>,
}

/// A partition as its leader has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ends {
    /// The leader's own epoch.
    pub leader_epoch: LeaderEpoch,
    /// The first offset.
    pub log_start: Offset,
    /// The offset behind the last batch.
    pub log_end: Offset,
    /// A new leader's may be stale until `is_settled`.
    pub high_watermark: Offset,
    /// The end of what `read_committed` consumers see.
    pub last_stable: Offset,
    /// The leader epoch of the last batch; -1 in an empty log.
    pub last_epoch: LeaderEpoch,
    /// Some replica may have compacted or uploaded below this offset, so a [`TopicChange::Cut`] below it has to go to 0.
    pub clean_end: Offset,
    /// Whether the ISR has `min.insync.replicas` members.
    pub has_min_isr: bool,
    /// Whether it has, and each of them has exactly this log on its disk.
    pub is_settled: bool,
    /// The phase that the leader acts on; `None` if the topic has never had a mirror.
    pub phase: Option<Phase>,
    /// Whether the leader refuses producers for a fence.
    pub is_fenced: bool,
    /// The producers whose transactions have no marker in the log, with their first offsets. The oldest comes first.
    pub open_transactions: Vec<(ProducerId, Offset)>,
    /// The last [`Append::progress`] of this leader epoch; empty without one, and in the answer to an `Append`.
    pub progress: Bytes,
}

fields! { own:
    enum MirrorRequest {
        0 => Describe(names),
        1 => Change(change),
        2 => Append(appends),
        3 => Ends(partitions),
    }
    struct Append { partition, leader_epoch, at, start, records, progress }
    struct MirrorResponse { error, refused, metadata_offset, mirrors, topics, ends }
    struct Refusal { code, message }
    struct DescribedMirror { name, version, document }
    struct DescribedTopic { name, id, mirrored, is_fenced, restored_epoch, leaders }
    struct Ends {
        leader_epoch, log_start, log_end, high_watermark, last_stable, last_epoch, clean_end,
        has_min_isr, is_settled, phase, is_fenced, open_transactions, progress,
    }
}
