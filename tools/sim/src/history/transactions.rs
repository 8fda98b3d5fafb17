//! What transactional clients did and saw. They have topics and groups of their own.

use std::fmt;

use chronik_model::Mono;

use super::{Place, Value};
use crate::actor::ActorId;

/// One transaction. No other of a run has the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TxnId {
    /// Its producer.
    pub actor: ActorId,
    /// Counts the actor's transactions.
    pub number: u32,
}

impl TxnId {
    /// A transaction has fewer records than this.
    const RECORDS: u64 = 1_000;

    /// The value of its record with this index.
    #[must_use]
    pub fn value(self, index: u64) -> Value {
        Value {
            actor: self.actor,
            number: u64::from(self.number) * Self::RECORDS + index,
        }
    }

    /// The transaction that wrote a value.
    #[must_use]
    pub fn of(value: Value) -> Self {
        Self {
            actor: value.actor,
            number: u32::try_from(value.number / Self::RECORDS).unwrap_or(u32::MAX),
        }
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "transaction {}.{}", self.actor.0, self.number)
    }
}

/// A topic that transactions write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnTopic {
    /// Keeps everything. Transformers read it.
    Input,
    /// Keeps everything. Transformers write to it.
    Output,
    /// Is compacted, and has tiny segments.
    Compacted,
    /// Loses its oldest records to retention and DeleteRecords.
    Cut,
}

impl TxnTopic {
    /// Every topic.
    pub const ALL: [Self; 4] = [Self::Input, Self::Output, Self::Compacted, Self::Cut];

    /// Its name at the brokers.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Input => "txn-input",
            Self::Output => "txn-output",
            Self::Compacted => "txn-compacted",
            Self::Cut => "txn-cut",
        }
    }

    /// Its partitions.
    #[must_use]
    pub const fn partitions(self) -> i32 {
        match self {
            Self::Input => 2,
            Self::Output | Self::Compacted | Self::Cut => 1,
        }
    }

    /// One of them.
    #[must_use]
    pub const fn part(self, index: i32) -> Part {
        Part { topic: self, index }
    }
}

/// A partition of such a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part {
    /// The topic.
    pub topic: TxnTopic,
    /// Index of the partition.
    pub index: i32,
}

impl Part {
    /// Every partition.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let of = |topic: TxnTopic| (0..topic.partitions()).map(move |index| topic.part(index));
        TxnTopic::ALL.into_iter().flat_map(of).collect()
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic.name(), self.index)
    }
}

/// Where a group keeps its offset for one partition of [`TxnTopic::Input`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bookmark {
    /// The group's number.
    pub group: u16,
    /// Index of the partition.
    pub index: i32,
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = TxnTopic::Input.part(self.index);
        write!(f, "the offset of group {} for {part}", self.group)
    }
}

/// A record as its producer knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// Its value.
    pub value: Value,
    /// Its key, if other records have the same. Compaction may then take it away.
    pub shared_key: Option<u8>,
}

/// What one Fetch with `read_committed` gave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedRead {
    /// From where.
    pub part: Part,
    /// The same partition, by the id of its topic.
    pub place: Place,
    /// The offset asked for.
    pub position: i64,
    /// The offset behind the last batch.
    pub next: i64,
    /// The records that a consumer hands to its application.
    pub visible: Vec<(i64, Value)>,
    /// The records that it skips, because the list of aborted transactions says so.
    pub skipped: Vec<(i64, Value)>,
    /// The offset of each marker that follows a record of its transaction.
    pub markers: Vec<(i64, TxnId)>,
    /// The log start that came along; -1 in old versions.
    pub log_start: i64,
    /// The last stable offset that came along.
    pub stable: i64,
    /// The high watermark that came along.
    pub high_watermark: i64,
}

/// One thing that a transactional client did or saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnFact {
    /// A producer begins a transaction.
    Begins {
        /// The transaction.
        txn: TxnId,
        /// The transactional id.
        name: String,
        /// Producer id and epoch.
        producer: (i64, i16),
        /// Protocol 1 or 2.
        protocol: u8,
    },
    /// A batch was acknowledged.
    Wrote {
        /// Where.
        part: Part,
        /// Offset of its first record.
        base: i64,
        /// Its records.
        records: Vec<Written>,
    },
    /// A transaction is about to commit an offset.
    Advances {
        /// The transaction.
        txn: TxnId,
        /// Which offset.
        bookmark: Bookmark,
        /// Where its input began; `None` for a producer that reads nothing.
        from: Option<i64>,
        /// The new offset.
        to: i64,
    },
    /// The producer asks for a commit. All that the transaction wrote was acknowledged.
    Commits(TxnId),
    /// The coordinator has acknowledged an end.
    Ended {
        /// The transaction.
        txn: TxnId,
        /// Whether that end is a commit.
        committed: bool,
    },
    /// Records came back.
    Read(CommittedRead),
    /// OffsetFetch gave an offset.
    OffsetRead {
        /// Which offset.
        bookmark: Bookmark,
        /// When it was asked for.
        asked: Mono,
        /// Whether the request had `require_stable`.
        is_stable: bool,
        /// The offset, and the transaction that its metadata names.
        found: Option<(i64, TxnId)>,
    },
    /// A reader has read a whole partition when all was over.
    Scanned {
        /// The partition.
        part: Part,
        /// Its end.
        end: i64,
        /// Offsets of the visible records.
        visible: Vec<i64>,
    },
    /// Long after the faults, something still waits for the end of a transaction.
    Hangs(String),
    /// A client did something that runs have to exercise.
    Did(Deed),
}

/// What runs with transactions have to exercise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deed {
    /// A transaction without records was ended.
    EndsEmpty,
    /// A producer was fenced.
    IsFenced,
    /// A producer waits for longer than its timeout.
    OutlivesTimeout,
    /// A request is sent after its transaction has ended.
    SendsLate,
    /// A producer takes back the sequences of batches that it has aborted.
    ReusesSequences,
    /// A producer's epochs were used up, and it got a new id.
    GetsNewId,
    /// An administrator has written an abort marker.
    AbortsByHand,
    /// A follower has served records.
    ReadsFollower,
    /// A read began behind the first record of an aborted transaction.
    ReadsInsideAborted,
    /// OffsetFetch answered that an offset is pending.
    MeetsPendingOffset,
}

impl Deed {
    /// Every deed, with the name of its counter.
    pub const ALL: [(Self, &'static str); 10] = [
        (Self::EndsEmpty, "transactions-empty"),
        (Self::IsFenced, "transactions-fenced"),
        (Self::OutlivesTimeout, "transactions-outlived"),
        (Self::SendsLate, "transactions-late-requests"),
        (Self::ReusesSequences, "transactions-reused-sequences"),
        (Self::GetsNewId, "transactions-epochs-used-up"),
        (Self::AbortsByHand, "transactions-aborted-by-hand"),
        (Self::ReadsFollower, "transactions-read-at-followers"),
        (Self::ReadsInsideAborted, "transactions-read-inside-aborted"),
        (Self::MeetsPendingOffset, "transactions-offsets-pending"),
    ];
}
