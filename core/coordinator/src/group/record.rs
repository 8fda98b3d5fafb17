//! The records of `__consumer_offsets`, in the formats that Kafka 4.3 reads and writes.
//!
//! A key opens with its version, which says what the record is about: 0 and 1 an offset, 2 a classic
//! group, 10,000 the mark of a mirror, others the consumer protocol. A value opens with the version of its own fields; no value
//! removes what the key stands for.

use std::sync::Arc;

use chronik_model::codec::{Decode, Input};

use super::classic::record::{self as classic, GroupMetadataValue};
use super::consumer::record::{ConsumerChange, ConsumerRecord};
use super::mirrored::{MARK_KEY, MARK_VERSIONS, MarkValue};
use super::offsets::record::{self as offset, OffsetValue};
use super::share::record::{self as share, ShareChange, ShareRecord};
use super::streams::record::StreamsChange;
use crate::outcome::Record;
use crate::record::{Reader, RecordError};

/// An older key version of offsets, which means the same.
const OLD_OFFSET_KEY: i16 = 0;
/// Key version of offsets that are written.
const OFFSET_KEY: i16 = 1;

/// One record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CoordinatorRecord {
    /// An offset.
    OffsetCommit {
        /// The group.
        group_id: Arc<str>,
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: i32,
        /// None removes the offset.
        value: Option<OffsetValue>,
    },
    /// A classic group as it was when its leader brought the assignment, or when it became empty.
    GroupMetadata {
        /// The group.
        group_id: Arc<str>,
        /// None removes the group.
        value: Option<GroupMetadataValue>,
    },
    /// Of the consumer protocol.
    Consumer(ConsumerRecord),
    /// Of a share group.
    Share(ShareRecord),
    /// Of the streams group with this id.
    Streams(Arc<str>, StreamsChange),
    /// The highest state epoch that share groups have used. Kafka has no such record.
    StateEpoch {
        /// Empty: the record is of no group.
        group_id: Arc<str>,
        /// The epoch.
        value: i32,
    },
    /// A mirror holds a group, or has opened it. Kafka has no such record.
    Mark {
        /// The group.
        group_id: Arc<str>,
        /// None removes the mark.
        value: Option<MarkValue>,
    },
}

impl CoordinatorRecord {
    /// The group that it is of.
    pub(crate) const fn group_id(&self) -> &Arc<str> {
        match self {
            Self::OffsetCommit { group_id, .. }
            | Self::GroupMetadata { group_id, .. }
            | Self::Mark { group_id, .. }
            | Self::Streams(group_id, _)
            | Self::StateEpoch { group_id, .. }
            | Self::Share(ShareRecord { group_id, .. })
            | Self::Consumer(ConsumerRecord { group_id, .. }) => group_id,
        }
    }

    /// As bytes.
    pub(crate) fn encode(&self) -> Record {
        match self {
            Self::OffsetCommit {
                group_id,
                topic,
                partition,
                value,
            } => Record {
                key: offset::encode_key(OFFSET_KEY, group_id, topic, *partition),
                value: value.as_ref().map(OffsetValue::encode),
            },
            Self::GroupMetadata { group_id, value } => classic::encode(group_id, value.as_ref()),
            Self::Mark { group_id, value } => MarkValue::encode(group_id, value.as_ref()),
            Self::Share(record) => record.change.encode(&record.group_id),
            Self::StateEpoch { value, .. } => share::encode_state_epoch(*value),
            Self::Streams(group_id, change) => change.encode(group_id),
            Self::Consumer(record) => record.change.encode(&record.group_id),
        }
    }

    /// From bytes.
    pub(crate) fn decode(record: &Record) -> Result<Self, RecordError> {
        let input = &mut Reader::new(record)?;
        Ok(match input.key_version() {
            OLD_OFFSET_KEY | OFFSET_KEY => Self::OffsetCommit {
                group_id: input.key()?,
                topic: input.key()?,
                partition: input.key()?,
                value: input.value(offset::VERSIONS, Decode::read)?,
            },
            classic::KEY => Self::GroupMetadata {
                group_id: input.key()?,
                value: input.value(classic::VERSIONS, Decode::read)?,
            },
            MARK_KEY => Self::Mark {
                group_id: input.key()?,
                value: input.value(MARK_VERSIONS, Decode::read)?,
            },
            share::STATE_EPOCH_KEY => Self::StateEpoch {
                group_id: Arc::default(),
                value: input.read::<Option<i32>>()?.unwrap_or_default(),
            },
            kind => Self::decode_change(kind, input)?,
        })
    }

    fn decode_change(kind: i16, input: &mut Reader<'_>) -> Result<Self, RecordError> {
        // A key of an unknown version need not name a group, so this error waits until the version is known.
        let group_id = input.key();
        if let Some(change) = ConsumerChange::read_fields(kind, input)? {
            group_id.map(|group_id| Self::Consumer(ConsumerRecord { group_id, change }))
        } else if let Some(change) = ShareChange::read_fields(kind, input)? {
            group_id.map(|group_id| Self::Share(ShareRecord { group_id, change }))
        } else if let Some(change) = StreamsChange::read_fields(kind, input)? {
            group_id.map(|group_id| Self::Streams(group_id, change))
        } else {
            Err(RecordError::UnknownKey(kind))
        }
    }
}
