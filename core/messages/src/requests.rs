//! The requests of frontends to shards, their replies, and who is asking.
//!
//! A Produce travels as one [`ProducePart`] for each partition, and comes back as [`ShardReply::Produced`]. Both carry a
//! [`Ticket`], by which the reply finds its event loop, connection and request.

mod fetch;

use std::sync::Arc;

use bytes::Bytes;
use chronik_coordinator::{GroupRequest, GroupResponse, TxnRequest, TxnResponse};
use chronik_memory::InFlight;
use chronik_model::batch::BatchHeader;
use chronik_model::staging::{RackBytes, RackCount, Staged};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, Principal, TopicPartition};
use chronik_protocol::own::{mirror, registry};
use chronik_protocol::stream::Report;
use chronik_security::authorizer::Subject;
use chronik_security::groups::Groups;
use chronik_share::state::{StateRequest, StateResult};
use chronik_storage::log::producers::ProducerSummary;
use chronik_storage::log::{Expired, Retention};
use chronik_storage::request::FileRange;

use crate::setbacks::Setback;
use crate::{PeerTicket, Permissions, RegistryAnswer, SentMarker, TransactionRef, error_code};
pub use fetch::{FetchPart, FetchParts, FetchedPart, InBucket, Reach, SessionChange};

/// The index of an event loop, and so of its frontend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FrontendId(pub u16);

/// The index of a shard in its node. It is not stored: the next start may have another number of shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

impl ShardId {
    /// The shard that hosts the metadata log.
    pub const METADATA: Self = Self(0);

    /// The shard that owns a partition, in a broker of `count` shards.
    #[must_use]
    #[inline]
    pub fn of(partition: TopicPartition, count: u16) -> Self {
        let (_, low) = partition.topic_id.0.split_at(8);
        let seed = low
            .iter()
            .fold(0u64, |seed, byte| (seed << 8) | u64::from(*byte));
        let index = u64::from(partition.partition.0.unsigned_abs());
        let shard = seed.wrapping_add(index) % u64::from(count.max(1));
        Self(u16::try_from(shard).unwrap_or(0))
    }
}

/// A connection of one frontend. The index is used again, the generation is not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// Place in the frontend's table.
    pub index: u32,
    /// Counts connections in that place.
    pub generation: u32,
}

/// The client at the other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Client {
    /// The listener it came in on, as an index into the broker's listeners.
    pub listener: usize,
    /// Address without port, for group members and logs.
    pub host: Box<str>,
    /// Its TCP port; 0 where that is not known.
    pub port: u16,
    /// Who it is to access rules, from the moment when it connects.
    pub principal: Principal,
    /// The groups of its last login.
    pub groups: Groups,
    /// How it has proved that.
    pub login: Login,
    /// It reaches this node only, whichever its listener is: its requests are forwarded.
    pub is_confined: bool,
    /// The rack in which it is shown the leaders of staged topics (rule Z8). With `None` it is shown the true ones.
    pub rack: Option<Arc<str>>,
}

/// How a client has logged in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Login {
    /// Not by SASL. It may have shown a certificate.
    None,
    /// With a password or a bearer token.
    Sasl,
    /// With a delegation token.
    DelegationToken,
}

impl Client {
    /// A client that has not said who it is.
    #[must_use]
    pub fn anonymous(listener: usize, host: &str) -> Self {
        Self {
            listener,
            host: host.into(),
            port: 0,
            principal: Principal::ANONYMOUS,
            groups: Groups::None,
            login: Login::None,
            is_confined: false,
            rack: None,
        }
    }

    /// Who it is to the authorizer.
    #[must_use]
    #[inline]
    pub fn subject(&self) -> Subject<'_> {
        Subject {
            principal: &self.principal,
            groups: &self.groups,
            host: &self.host,
        }
    }
}

/// Names one part of a request: its frontend finds the slot of the reply by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    /// The frontend that has the connection.
    pub frontend: FrontendId,
    pub connection: ConnectionId,
    /// Number of the request on that connection, from 0.
    pub request: u64,
    /// Number of the part, from 0. A request that is not divided is its own part 0.
    pub part: u32,
}

impl Ticket {
    /// Of another part of the same request.
    #[must_use]
    #[inline]
    pub const fn of_part(self, part: u32) -> Self {
        Self { part, ..self }
    }

    /// Of the same part of a later request of the same connection.
    #[must_use]
    #[inline]
    pub const fn behind(self, requests: u32) -> Self {
        Self {
            request: self.request + requests as u64,
            ..self
        }
    }
}

/// Who asks a shard or the controller, and so where the answer goes. Produce and Fetch come by requests only, and carry
/// the bare [`Ticket`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    /// A request on a connection, be it of a client or of another broker.
    Request(Ticket),
    /// A shard of this node, by its shard call with this number.
    ShardCall(ShardId, i32),
    /// A frontend that has no producer ids left.
    Frontend(FrontendId),
    /// A shard that needs producer ids for transactions.
    Shard(ShardId),
    /// The quorum, which registers this broker; or the process, which makes the first user.
    Quorum,
    /// Another node, which takes this one for the controller.
    Node(PeerTicket),
    /// The remote machine, for the job that waits for this token.
    Remote(chronik_tier::Token),
    /// Whoever asked sees the outcome in the views, and wants no answer.
    Nobody,
}

/// Bytes of a reply.
#[derive(Debug, Clone)]
pub enum ReplyPieces {
    One(Bytes),
    /// To be sent one after the other.
    Many(Vec<ReplyPiece>),
}

/// A part of a reply.
#[derive(Debug, Clone)]
pub enum ReplyPiece {
    Memory(Bytes),
    /// In a segment's file, from where it goes to the socket unread.
    File(FileRange),
}

impl ReplyPiece {
    #[must_use]
    #[inline]
    pub const fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(range) => range.length,
        }
    }

    #[must_use]
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl ReplyPieces {
    /// Bytes in all.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::One(bytes) => bytes.len(),
            Self::Many(pieces) => pieces.iter().map(ReplyPiece::len).sum(),
        }
    }

    /// All of it in one; `None` if a part lies in a file.
    #[must_use]
    pub fn joined(self) -> Option<Bytes> {
        let pieces = match self {
            Self::One(bytes) => return Some(bytes),
            Self::Many(pieces) => pieces,
        };
        let in_memory = |piece| match piece {
            ReplyPiece::Memory(bytes) => Some(bytes),
            ReplyPiece::File(_) => None,
        };
        let parts: Option<Vec<Bytes>> = pieces.into_iter().map(in_memory).collect();
        parts.map(|parts| parts.concat().into())
    }

    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// What a frontend asks of a shard.
#[derive(Debug)]
pub enum ShardRequest {
    /// Append one checked batch.
    Produce(ProducePart),
    /// Keep these bytes in flight until all replicas in sync have what the partition has now.
    InFlight(TopicPartition, InFlight),
    /// Read several partitions, and watch them if there is not enough.
    Fetch(FetchParts),
    /// A fetch no longer waits.
    CancelFetch(Ticket),
    /// What a follower says on its replication stream.
    Report(Ticket, Report),
    /// The connection of a follower's fetch session or stream is closed, or one that has read from the bucket.
    EndSession(FrontendId, ConnectionId),
    /// Traffic that only the frontend knows of.
    Count(Vec<Noted>),
    /// Asks for [`PartitionAnswer::RackBytes`].
    RackBytes(Ticket),
    /// Batches that the frontend has refused, and that their producers will repeat.
    Setbacks(Vec<Setback>),
    /// Lend records to a member of a share group, or take them back.
    Share(Box<crate::ShareRequest>),
    /// For the share sessions of the node.
    ShareSession(Box<crate::SessionRequest>),
    /// Do one thing to one partition.
    Partition {
        asker: Asker,
        partition: TopicPartition,
        op: PartitionOp,
    },
    /// Ask the group coordinator of a partition of `__consumer_offsets`.
    Group {
        asker: Asker,
        partition: TopicPartition,
        request: Box<GroupRequest>,
        /// Of the client that asks.
        permissions: Permissions,
    },
    /// Ask the transaction coordinator of a partition of `__transaction_state`.
    Transaction {
        asker: Asker,
        partition: TopicPartition,
        request: Box<TxnRequest>,
        /// Of the client, if the request may create an id.
        permissions: Permissions,
    },
    /// Ask the state coordinator of a partition of `__share_group_state`.
    ShareState(Asker, TopicPartition, Box<StateRequest>),
}

impl ShardRequest {
    /// Whether it belongs to Produce requests.
    #[must_use]
    #[inline]
    pub const fn is_of_produce(&self) -> bool {
        matches!(
            self,
            Self::Produce(_) | Self::InFlight(..) | Self::Count(_) | Self::Setbacks(_)
        )
    }

    /// Whether an event loop keeps it until the end of its turn, and locks the shard once for all such requests.
    #[must_use]
    #[inline]
    pub const fn is_gathered(&self) -> bool {
        self.is_of_produce()
            || matches!(
                self,
                Self::Report(..) | Self::CancelFetch(_) | Self::Count(_)
            )
    }
}

/// What a frontend did with a partition without its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Noted {
    pub partition: TopicPartition,
    pub what: NotedTraffic,
}

/// Traffic of a partition that only a frontend sees, for the counters of its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotedTraffic {
    /// A batch was refused.
    Refused,
    /// So many bytes of batches left for a consumer.
    Sent(u64),
    /// So many bytes of its topic count as this. Any shard takes them.
    Racks(RackBytes, u64),
}

/// One partition of a Produce request.
#[derive(Debug)]
pub struct ProducePart {
    pub ticket: Ticket,
    /// What the answer waits for.
    pub acks: Acks,
    pub partition: TopicPartition,
    /// The batch, checked.
    pub batch: Bytes,
    pub header: BatchHeader,
    /// Whether the broker's clock sets the timestamp (`message.timestamp.type=LogAppendTime`).
    pub append_time: bool,
    /// Set if the batch is transactional.
    pub transaction: Option<Arc<TransactionRef>>,
    /// Set if other nodes have its records already.
    pub staged: Option<Box<Staged>>,
}

/// What a producer waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: there is no answer, and a failed append closes the connection.
    None,
    /// `acks=1`: the records are as safe on the leader's disk as their topic asks for.
    Leader,
    /// `acks=all`: they are so on all replicas in sync.
    All,
}

/// An operation on one partition that is neither produce nor fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionOp {
    /// ListOffsets: one of the special timestamps, or a time in ms.
    ListOffset {
        /// `-1` latest, `-2` earliest, `-3` largest timestamp, `-4` earliest local, `-5` latest
        /// tiered, `-6` earliest pending upload; others: first record at or after that time.
        timestamp: i64,
        /// `read_committed`: the log ends at its last stable offset.
        is_committed: bool,
        /// Epoch that the client believes in, or [`LeaderEpoch::NONE`].
        current_leader_epoch: LeaderEpoch,
        /// How long it waits for the bucket; 0 for `remote.list.offsets.request.timeout.ms`.
        timeout_ms: i32,
    },
    /// DeleteRecords: everything before the offset; -1 means the high watermark.
    DeleteRecords {
        /// New log start.
        before: Offset,
    },
    /// OffsetForLeaderEpoch: the largest epoch that is not above this one, and where it ends.
    EpochEnd {
        /// The epoch asked about.
        epoch: LeaderEpoch,
        /// Epoch that the client believes in, or [`LeaderEpoch::NONE`].
        current_leader_epoch: LeaderEpoch,
    },
    /// DescribeLogDirs: how large the log is.
    Size,
    /// DescribeProducers: who writes with sequences.
    Producers,
    /// WriteTxnMarkers: end a transaction.
    WriteMarker(Box<SentMarker>),
    /// Restore: batches of a backup.
    Restore(Box<RestoredBatches>),
    /// Mirror: batches of the source, checked.
    Mirror(Box<mirror::Append>),
    /// Mirror: how far the log is.
    Ends,
    /// Registry: the high watermark, after the checked batch if there is one.
    Registry(Option<Box<registry::Append>>),
    /// A dry run: what retention would delete with these settings.
    PreviewRetention(Box<Retention>),
    /// What the leader has in memory of the share group with this id. The stored start offset, or -1, serves for the timestamp
    /// where it has nothing.
    DescribeShare(Arc<str>, Offset),
    /// An operator's change to records of a share group. It fails with INVALID_RECORD_STATE if all are to be cancelled and a member
    /// holds one, with OFFSET_OUT_OF_RANGE behind the high watermark, with POLICY_VIOLATION if too many spans are cancelled, and
    /// with GROUP_ID_NOT_FOUND if the group does not have the partition. After REQUEST_TIMED_OUT it may still count.
    ChangeShare(Box<crate::ShareChange>),
}

/// See [`chronik_protocol::own::restore::RestoreRequest::Append`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredBatches {
    /// An empty log that ends before this offset begins anew here.
    pub begin: Offset,
    /// The batches are appended only if the log ends here.
    pub at: Offset,
    /// Whole batches, checked.
    pub records: Bytes,
}

/// What the next check of retention would delete of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionPreview {
    /// With the settings that were asked about.
    pub expired: Option<Expired>,
    /// Bytes that go with the present settings.
    pub bytes_expired_now: u64,
    /// Bytes of all segments.
    pub log_bytes: u64,
    /// The latest time from which retention counts for any of them, in ms since 1970.
    pub counted_from_ms: Option<i64>,
}

/// The answer to a [`PartitionOp`], or to a [`GroupRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionAnswer {
    /// ListOffsets found this; offset and timestamp -1 for nothing.
    Offset {
        offset: Offset,
        /// Its timestamp in ms, or -1.
        timestamp_ms: i64,
        /// Epoch of the leader that wrote it.
        leader_epoch: LeaderEpoch,
    },
    /// DeleteRecords is durable.
    LogStart(Offset),
    /// Restored batches, or a marker, are committed up to here.
    LogEnd(Offset),
    /// An epoch and the offset behind its last record; none for an epoch that is yet to come.
    EpochEnd(Option<(LeaderEpoch, Offset)>),
    /// Bytes of all segments.
    Size(u64),
    /// Idempotent producers, by id.
    Producers(Vec<ProducerSummary>),
    /// A partition as a mirror sees it.
    Ends(Box<mirror::Ends>),
    /// How far the log of the schema registry is committed.
    RegistryEnd(Box<registry::End>),
    /// The figures of a dry run.
    Retention(Box<RetentionPreview>),
    /// A change to records of a share group is durable. This is how those that the log has stood before.
    ChangedShare(Box<chronik_model::share_change::Stood>),
    /// One partition of a share group.
    DescribedShare(Box<crate::DescribedShare>),
    /// What the group coordinator says.
    Group(Box<GroupResponse>),
    /// What the transaction coordinator says.
    Transaction(Box<TxnResponse>),
    /// What the state coordinator of share groups says.
    ShareState(Box<StateResult>),
    /// What a whole shard has counted between racks.
    RackBytes(Vec<(chronik_model::TopicId, RackBytes, RackCount)>),
    /// The answer to `FrontendOutput::Volume`, which takes the same way back as that of a partition.
    Volume(VolumeBytes),
    /// The answer to `FrontendOutput::Status`: the status of the cluster, as JSON.
    Status(Box<Bytes>),
    /// The answer to `FrontendOutput::Search`: the body of the response.
    Search(Box<Bytes>),
    /// The answer to `FrontendOutput::Registry`.
    Registry(Box<RegistryAnswer>),
    /// The answer to `FrontendOutput::Schemas`.
    Schemas(Box<[crate::SchemaVerdict]>),
    Failed(ErrorCode),
}

impl PartitionAnswer {
    /// What a transaction coordinator said. Never [`TxnResponse::Refused`].
    ///
    /// # Errors
    /// The code that refuses the question.
    pub fn into_transaction(self) -> Result<TxnResponse, ErrorCode> {
        if let Self::Failed(error) = self {
            assert!(!error.is_none(), "a refusal would read as a success");
            return Err(error_code::of_coordinator(error));
        }
        let Self::Transaction(response) = self else {
            return Err(ErrorCode::UnknownServerError);
        };
        if let TxnResponse::Refused(error) = *response {
            return Err(error);
        }
        Ok(*response)
    }

    /// What a state coordinator said.
    ///
    /// # Errors
    /// The code that refuses the request.
    pub fn into_share_state(self) -> StateResult {
        if let Self::Failed(error) = self {
            assert!(!error.is_none(), "a refusal would read as a success");
            return Err(error_code::of_coordinator(error));
        }
        let Self::ShareState(result) = self else {
            return Err(ErrorCode::UnknownServerError);
        };
        *result
    }

    /// What came of a marker.
    #[must_use]
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others answer other questions"
    )]
    pub fn marker_result(self) -> ErrorCode {
        match self {
            Self::LogEnd(_) => ErrorCode::None,
            // Replies that wait for a disk which has failed get the code for clients of coordinators.
            Self::Failed(ErrorCode::CoordinatorNotAvailable) => ErrorCode::KafkaStorageError,
            Self::Failed(error) => {
                assert!(!error.is_none(), "a refusal would read as a success");
                error
            }
            _ => ErrorCode::UnknownServerError,
        }
    }
}

impl From<TxnResponse> for PartitionAnswer {
    fn from(response: TxnResponse) -> Self {
        Self::Transaction(Box::new(response))
    }
}

impl From<StateResult> for PartitionAnswer {
    fn from(result: StateResult) -> Self {
        Self::ShareState(Box::new(result))
    }
}

impl From<GroupResponse> for PartitionAnswer {
    fn from(response: GroupResponse) -> Self {
        Self::Group(Box::new(response))
    }
}

/// The volume that the data directory is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeBytes {
    pub total: u64,
    /// What is left for this process.
    pub usable: u64,
}

/// What a shard answers to a frontend.
#[derive(Debug)]
pub enum ShardReply {
    /// Batches of Produce requests are decided.
    Produced {
        run: ProduceRun,
        /// What came of the first one; the others follow it in the log, or failed as well.
        result: Result<Produced, ErrorCode>,
    },
    /// A batch of a Produce request without an answer is not in the log.
    Unanswered { ticket: Ticket, error: ErrorCode },
    /// All partitions of a [`FetchParts`] are read.
    Fetched {
        ticket: Ticket,
        /// One per part, in no particular order.
        parts: Vec<FetchedPart>,
    },
    /// A round of a follower's session is read.
    Fed {
        ticket: Ticket,
        /// The partitions with news.
        parts: Vec<(TopicPartition, FetchedPart)>,
    },
    /// A watched fetch can give more now.
    FetchReady(Ticket),
    /// For a member of a share group.
    Share {
        ticket: Ticket,
        reply: Box<crate::ShareReply>,
    },
    /// From the share sessions of the node.
    ShareSession {
        ticket: Ticket,
        reply: Box<crate::SessionReply>,
    },
    /// The answer to a [`PartitionOp`], or to a request for a coordinator.
    Partition {
        ticket: Ticket,
        answer: PartitionAnswer,
    },
}

impl ShardReply {
    #[must_use]
    #[inline]
    pub const fn ticket(&self) -> Ticket {
        match self {
            Self::Produced {
                run: ProduceRun { ticket, .. },
                ..
            }
            | Self::Unanswered { ticket, .. }
            | Self::Fetched { ticket, .. }
            | Self::Fed { ticket, .. }
            | Self::FetchReady(ticket)
            | Self::Share { ticket, .. }
            | Self::ShareSession { ticket, .. }
            | Self::Partition { ticket, .. } => *ticket,
        }
    }

    /// Takes what each frontend gets of these, in their order.
    #[must_use]
    pub fn by_frontend(replies: &mut Vec<Self>) -> Vec<(FrontendId, Vec<Self>)> {
        let mut counts: Vec<(FrontendId, usize)> = Vec::new();
        for reply in &*replies {
            let frontend = reply.ticket().frontend;
            match counts.iter_mut().find(|(of, _)| *of == frontend) {
                Some((_, count)) => *count += 1,
                None => counts.push((frontend, 1)),
            }
        }
        // Vectors that grow with each of hundreds of replies cost more than all else that is done here.
        let groups = counts.into_iter();
        let mut groups: Vec<_> = groups
            .map(|(frontend, count)| (frontend, Vec::with_capacity(count)))
            .collect();
        for reply in replies.drain(..) {
            let frontend = reply.ticket().frontend;
            if let Some((_, group)) = groups.iter_mut().find(|(of, _)| *of == frontend) {
                group.push(reply);
            }
        }
        groups
    }
}

/// Requests in a row of one connection, whose batches are in a row in one partition: they are decided together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceRun {
    /// The first request, and which part of each it is.
    pub ticket: Ticket,
    pub requests: u32,
    /// Records of each batch.
    pub records: i64,
}

/// A batch that is in the log and as safe as its topic asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Produced {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Time of the append in ms where the topic stamps it, else -1.
    pub append_time_ms: i64,
    /// First offset of the partition.
    pub log_start: Offset,
}
