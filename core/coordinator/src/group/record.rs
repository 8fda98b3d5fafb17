//! The records of `__consumer_offsets`, in the formats that Kafka 4.3 reads and writes.
//!
//! A key opens with its version, which says what the record is about: 0 and 1 an offset, 2 a classic
//! group, 10,000 the mark of a mirror, others the consumer protocol. A value opens with the version of its own fields; no value
//! removes what the key stands for.

use std::sync::Arc;

use chronik_model::codec::wire::Reader;

use super::classic::record::{self as classic, GroupMetadataValue};
use super::consumer::record::ConsumerRecord;
use super::mirrored::{MARK_KEY, MarkValue};
use super::offsets::record::{self as offset, OffsetValue};
use super::share::record::{self as share, ShareRecord};
use super::streams::record::{self as streams, StreamsChange};
use crate::outcome::Record;
use crate::record::{RecordError, decode_value};

/// Key versions of offsets; both mean the same.
const OFFSET_KEYS: [i16; 2] = [0, 1];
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
        let mut key = Reader::new(&record.key, false);
        let version = key.i16().map_err(RecordError::Key)?;
        if OFFSET_KEYS.contains(&version) {
            let (group_id, topic, partition) =
                offset::decode_key(&mut key).map_err(RecordError::Key)?;
            return Ok(Self::OffsetCommit {
                group_id,
                topic,
                partition,
                value: decode_value(version, record, OffsetValue::decode)?,
            });
        }
        if version == classic::KEY {
            let group_id = key.string().map_err(RecordError::Key)?;
            return Ok(Self::GroupMetadata {
                group_id: group_id.into(),
                value: decode_value(version, record, GroupMetadataValue::decode)?,
            });
        }
        if streams::KEYS.contains(&version) {
            return streams::decode(version, key, record);
        }
        if share::KEYS.contains(&version) {
            return ShareRecord::decode(version, key, record).map(Self::Share);
        }
        if version == share::STATE_EPOCH_KEY {
            return Ok(Self::StateEpoch {
                group_id: Arc::default(),
                value: share::decode_state_epoch(record)?,
            });
        }
        if version == MARK_KEY {
            let group_id = key.string().map_err(RecordError::Key)?;
            return Ok(Self::Mark {
                group_id: group_id.into(),
                value: decode_value(version, record, MarkValue::decode)?,
            });
        }
        ConsumerRecord::decode(version, key, record).map(Self::Consumer)
    }
}
