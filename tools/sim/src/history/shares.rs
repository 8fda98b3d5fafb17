//! What the members of share groups and their administrator did and saw.

use std::ops::{Range, RangeInclusive};

use chronik_model::{Mono, TopicId};

use super::{End, OpId, Part, Place, Value};
use crate::actor::BrokerId;

/// One thing that a client of a share group did or saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareFact {
    /// A group is about to get its settings. No member joins before it has them.
    Group {
        /// The group.
        group: ShareGroup,
        /// Whether all causes of delay are in the history. The faults of a bucket are not, nor an overload or slow trims.
        is_timed: bool,
    },
    /// A ShareFetch or a ShareAcknowledge was sent.
    Asks(OpId, ShareAsk),
    /// It has ended. It is refused if its session has not taken it.
    Answered(OpId, End<ShareAnswer>),
    /// The administrator asks to change or to delete offsets. It asks for one thing at a time.
    Resetting(Reset),
    /// That request has ended.
    ResetEnded(End<()>),
    /// The administrator asks to cancel these offsets of a partition of the group with this number. It asks for one thing at a time.
    Cancelling(u16, Place, Range<i64>),
    /// That request has ended.
    CancelEnded(u16, Place, End<()>),
    /// DescribeShareGroupOffsets gave a start offset.
    Starts {
        /// The group's number.
        group: u16,
        /// The partition.
        place: Place,
        /// When it was asked for.
        asked: Mono,
        /// The first offset that is not finished.
        start: i64,
    },
    /// The same answer had these spans, which the group with this number has given up and can redrive.
    GivenUp(u16, Place, Vec<Range<i64>>),
    /// A producer has learnt that the records from this offset on are committed, with these timestamps.
    Stamped(Place, i64, Vec<i64>),
    /// When all was over, the auditor has taken records until the start offset had come to this end.
    Drained {
        /// The group's number.
        group: u16,
        /// The partition.
        place: Place,
        /// The same partition, if transactions write to it.
        part: Option<Part>,
        /// Its high watermark.
        end: i64,
    },
    /// The auditor has read a dead letter.
    Dead(DeadLetter),
    /// Long after the faults, a group does not come to the end of a partition.
    Hangs(String),
    /// A client did something that runs have to exercise. This is the name of its counter.
    Did(&'static str),
}

/// A share group with its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareGroup {
    /// The group's number.
    pub number: u16,
    /// Whether `share.isolation.level` is `read_committed`.
    pub is_committed: bool,
    /// Whether `share.auto.offset.reset` is `earliest`, and not `latest`.
    pub is_earliest: bool,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.record.lock.duration.ms`.
    pub lock_ms: i64,
    /// `share.partition.max.record.locks`.
    pub most_locks: usize,
    /// `chronik.share.redelivery.backoff.ms`. It doubles once at most.
    pub backoff_ms: i64,
    /// Whether it names a topic for dead letters.
    pub has_dead_letters: bool,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_record: bool,
    /// What it gets once the level allows it. It never has a delay or an order that is missing here.
    pub jobs: JobSettings,
}

impl ShareGroup {
    /// Whether it has a delay at any time.
    #[must_use]
    pub const fn has_delay(&self) -> bool {
        self.jobs.delay_ms.is_some()
    }

    /// Whether its leaders have to read timestamps or keys.
    #[must_use]
    pub const fn is_scanned(&self) -> bool {
        self.has_delay() || self.jobs.is_ordered
    }

    /// The back-off after this attempt, in ms. Jitter adds up to a fifth.
    #[must_use]
    pub const fn backoff_after(&self, attempt: i16) -> RangeInclusive<i64> {
        match attempt {
            ..=1 => self.backoff_ms..=self.backoff_ms * 6 / 5,
            2.. => 2 * self.backoff_ms..=self.backoff_ms * 12 / 5,
        }
    }
}

/// The settings of a share group that may change during a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobSettings {
    /// `None` if timestamps do not matter.
    pub delay_ms: Option<i64>,
    /// Whether it has order by key.
    pub is_ordered: bool,
}

impl JobSettings {
    /// The name of the first setting.
    pub const DELAY: &str = "chronik.share.delay.ms";
    /// The name of the second.
    pub const ORDER: &str = "chronik.share.order";
}

/// A request of a share session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareAsk {
    /// The group's number.
    pub group: u16,
    /// Counts the member ids of the actor.
    pub member: u32,
    /// Counts the sessions of the actor.
    pub session: u32,
    /// Who is asked.
    pub broker: BrokerId,
    /// Whether that broker forwards. It may then lose a session or an answer without telling.
    pub is_forwarded: bool,
    /// The acknowledgements of each partition, by offset.
    pub acks: Vec<(Place, Vec<(i64, Verdict)>)>,
    /// The partitions from which it may acquire records.
    pub fetches: Vec<Place>,
}

/// What a member says of an offset, with its number on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It has no record.
    Gap = 0,
    /// The record is processed.
    Accept = 1,
    /// The record is to be delivered again.
    Release = 2,
    /// The record can not be processed.
    Reject = 3,
    /// The member needs more time.
    Renew = 4,
}

impl Verdict {
    /// Whether the offset is never delivered again.
    #[must_use]
    pub const fn finishes(self) -> bool {
        matches!(self, Self::Gap | Self::Accept | Self::Reject)
    }
}

/// The answer to a [`ShareAsk`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareAnswer {
    /// How the acknowledgements have ended, in the order of the request.
    pub acks: Vec<End<()>>,
    /// The partitions of the session that have no error.
    pub fetched: Vec<Acquired>,
}

/// What a member was given of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    /// The partition.
    pub place: Place,
    /// The same partition, if transactions write to it.
    pub part: Option<Part>,
    /// By offset.
    pub lent: Vec<Lent>,
}

/// An offset that a member holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lent {
    /// The offset.
    pub offset: i64,
    /// The delivery count.
    pub count: i16,
    /// `None` for a gap inside a batch.
    pub value: Option<Value>,
    /// The leader epoch of its batch. With the value, it tells the record from one that was lost at this offset.
    pub epoch: i32,
    /// In ms since 1970; `None` for a gap.
    pub timestamp_ms: Option<i64>,
    /// A hash of its key, if it has one.
    pub key: Option<u64>,
}

/// A change or a deletion of a group's offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reset {
    /// The group's number.
    pub group: u16,
    /// The topic; `None` if the whole group is deleted.
    pub topic: Option<TopicId>,
    /// The index of one partition and its new start offset; `None` for a deletion.
    pub to: Option<(i32, i64)>,
}

/// A record of the topic for dead letters, as its headers describe it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetter {
    /// The group's number.
    pub group: u16,
    /// Where the original is.
    pub place: Place,
    /// Its offset.
    pub offset: i64,
    /// Its delivery count.
    pub count: i16,
    /// Its value, if that was copied.
    pub value: Option<Value>,
}
