//! What is kept of a Produce request until all of it is decided.

use std::fmt;
use std::sync::Arc;

use chronik_controller::TopicImage;
use chronik_messages::{Acks, ProducePart, Produced, ShardId, ShardRequest};
use chronik_model::batch::{BatchError, RefusedRecords};
use chronik_model::{ErrorCode, Mono, Now, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::TopicRef;

use crate::{FrontendOutput, Observation};

/// A Produce request in flight.
#[derive(Debug)]
pub(crate) struct ProduceSlot {
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) waiting: u32,
    pub(super) parts: Parts,
    pub(super) arrival: Arrival,
}

impl ProduceSlot {
    /// When it is answered whatever has become of it.
    pub(crate) const fn deadline(&self) -> Mono {
        self.arrival.deadline
    }

    /// What metrics hear of it now that it is decided.
    pub(super) fn observation(&self, now: Now) -> Observation {
        let mut parts = self.parts.as_slice().iter();
        if parts.any(|part| part.result.error().is_some()) {
            let bytes = self.arrival.bytes;
            return Observation::ProduceFailed { bytes };
        }
        self.arrival.done(now)
    }

    /// Partitions whose batches were refused, of topics that there are.
    pub(super) fn refused(&self) -> Vec<TopicPartition> {
        let parts = self.parts.as_slice().iter();
        let failed = parts.filter(|part| part.result.error().is_some());
        failed.filter_map(Part::partition).collect()
    }
}

/// What a request brought, for metrics and for its timeout.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    pub(super) at: Mono,
    pub(super) deadline: Mono,
    pub(super) acks: i16,
    pub(super) batches: u32,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// Refused records that the answer names.
    named_records: usize,
}

impl Arrival {
    pub(super) fn new(now: Now, acks: i16, wait_ms: i64) -> Self {
        Self {
            at: now.mono,
            deadline: now.mono.plus_ms(wait_ms),
            acks,
            batches: 0,
            records: 0,
            bytes: 0,
            named_records: 0,
        }
    }

    /// What the answer waits for.
    pub(super) const fn waits_for(&self) -> Acks {
        match self.acks {
            0 => Acks::None,
            1 => Acks::Leader,
            _ => Acks::All,
        }
    }

    /// Whether the client gets a reply.
    pub(super) const fn is_answered(&self) -> bool {
        self.acks != 0
    }

    /// Hands a batch of the request to its shard, unless it is refused.
    pub(super) fn hand_on(
        &mut self,
        checked: Result<ProducePart, PartResult>,
        shard_count: u16,
        out: &mut Vec<FrontendOutput>,
    ) -> PartResult {
        let batch = match checked {
            Ok(batch) => batch,
            Err(refused) => return self.named_within_limits(refused),
        };
        self.count(&batch);
        let shard = ShardId::of(batch.partition, shard_count);
        out.push(FrontendOutput::Shard(shard, ShardRequest::Produce(batch)));
        PartResult::Waiting
    }

    /// The answer waits for this batch too.
    #[inline]
    pub(super) fn count(&mut self, batch: &ProducePart) {
        self.batches += 1;
        self.records += u64::from(batch.header.record_count().unsigned_abs());
        self.bytes += batch.batch.len() as u64;
    }

    /// All batches of a request together name as many refused records as one may.
    pub(super) fn named_within_limits(&mut self, mut refused: PartResult) -> PartResult {
        if let PartResult::Refused(error) = &mut refused
            && let BatchError::Refused(records) = &mut **error
        {
            records.name_at_most(RefusedRecords::MOST_NAMED - self.named_records);
            self.named_records += records.named().len();
        }
        refused
    }

    pub(super) fn done(&self, now: Now) -> Observation {
        let Self {
            at,
            acks,
            records,
            bytes,
            ..
        } = *self;
        Observation::Produced {
            acks,
            records,
            bytes,
            took: now.mono.since(at),
        }
    }
}

/// One partition is what most requests have, and needs no allocation.
#[derive(Debug)]
pub(super) enum Parts {
    One(Part),
    Many(Vec<Part>),
}

#[derive(Debug)]
pub(super) struct Part {
    pub(super) topic: TopicLabel,
    /// Which topic of the request this is; equal for neighbours of one topic.
    pub(super) topic_number: u32,
    pub(super) index: PartitionIndex,
    pub(super) result: PartResult,
}

impl Part {
    /// The partition, if its topic exists.
    pub(super) fn partition(&self) -> Option<TopicPartition> {
        match &self.topic {
            TopicLabel::Known(topic) => Some(TopicPartition {
                topic_id: topic.id,
                partition: self.index,
            }),
            TopicLabel::Name(_) | TopicLabel::Id(_) => None,
        }
    }
}

/// A topic as the reply must name it.
#[derive(Debug, Clone)]
pub(super) enum TopicLabel {
    Known(Arc<TopicImage>),
    Name(Arc<str>),
    Id(TopicId),
}

impl TopicLabel {
    pub(super) fn of(known: Option<&Arc<TopicImage>>, asked: TopicRef<'_>) -> Self {
        match (known, asked) {
            (Some(known), _) => Self::Known(Arc::clone(known)),
            (None, TopicRef::Name(name)) => Self::Name(name.into()),
            (None, TopicRef::Id(id)) => Self::Id(id),
        }
    }
}

impl fmt::Display for TopicLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known(topic) => f.write_str(topic.name.as_str()),
            Self::Name(name) => f.write_str(name),
            Self::Id(id) => write!(f, "{id:?}"),
        }
    }
}

#[derive(Debug)]
pub(super) enum PartResult {
    Waiting,
    Done(Produced),
    Failed(ErrorCode),
    Refused(Box<BatchError>),
    /// The topic is mirrored or fenced, for this reason. Producers try again.
    Closed(&'static &'static str),
    /// The topic is attached. Producers give up.
    ReadOnly,
    /// Schema validation has no verdict. Producers try again.
    Unchecked,
}

impl Parts {
    pub(super) const NONE: Self = Self::Many(Vec::new());

    pub(super) fn push(&mut self, part: Part) {
        match std::mem::replace(self, Self::NONE) {
            Self::Many(parts) if parts.is_empty() => *self = Self::One(part),
            Self::One(first) => *self = Self::Many(vec![first, part]),
            Self::Many(mut parts) => {
                parts.push(part);
                *self = Self::Many(parts);
            }
        }
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [Part] {
        match self {
            Self::One(part) => std::slice::from_mut(part),
            Self::Many(parts) => parts,
        }
    }

    pub(super) fn as_slice(&self) -> &[Part] {
        match self {
            Self::One(part) => std::slice::from_ref(part),
            Self::Many(parts) => parts,
        }
    }

    /// The only one, if its batch was appended.
    pub(super) fn alone(&self) -> Option<(&TopicImage, PartitionIndex, &Produced)> {
        match self {
            Self::One(Part {
                topic: TopicLabel::Known(topic),
                index,
                result: PartResult::Done(produced),
                ..
            }) => Some((topic, *index, produced)),
            Self::One(_) | Self::Many(_) => None,
        }
    }
}

impl PartResult {
    pub(super) fn error(&self) -> Option<ErrorCode> {
        match self {
            Self::Waiting | Self::Done(_) => None,
            Self::Failed(error) => Some(*error),
            Self::Refused(error) => Some(error.error_code()),
            Self::Closed(_) => Some(ErrorCode::NotEnoughReplicas),
            Self::ReadOnly => Some(ErrorCode::PolicyViolation),
            Self::Unchecked => Some(ErrorCode::RequestTimedOut),
        }
    }
}
