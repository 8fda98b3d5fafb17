//! Records of consumer groups (KIP-848): Kafka's `ConsumerGroup*` formats, each of version 0.
//!
//! | key | holds | per |
//! | --- | --- | --- |
//! | 3 | group epoch, metadata hash (KIP-1101) | group |
//! | 4 | topics' metadata, written before Kafka 4.1 only | group |
//! | 5 | what a member said of itself | member |
//! | 6 | epoch and time of the target assignment (KIP-1263) | group |
//! | 7 | what a member shall own | member |
//! | 8 | what a member owns, with assignment epochs (KIP-1251) | member |
//! | 16 | topics that a regular expression matches | regular expression |

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::TopicId;
use chronik_model::codec::wire::{Reader, WireError, Writer};

use crate::group::consumer::{
    ClassicMetadata, CurrentAssignment, MemberMetadata, MemberState, Owned, Target,
};
use crate::group::epochs::record::{
    PRESENT, TOPIC_BYTES, encode_key, encode_value, key_part, list, read_target, read_target_epoch,
    tag_zero, text, value, write_numbers, write_target, write_target_epoch, write_texts,
};
use crate::group::epochs::{GroupEpoch, TargetEpoch};
use crate::outcome::Record;
use crate::record::{RecordError, copied_bytes};

const EPOCH: i16 = 3;
const PARTITION_METADATA: i16 = 4;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET_MEMBER: i16 = 7;
const CURRENT_MEMBER: i16 = 8;
const REGEX: i16 = 16;

/// What a regular expression matched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResolvedRegex {
    /// Names of topics.
    pub(crate) topics: BTreeSet<String>,
    /// Version of the topics that were looked at.
    pub(crate) version: i64,
    /// When, in ms since the Unix epoch.
    pub(crate) timestamp_ms: i64,
}

/// A record of a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConsumerRecord {
    /// The group.
    pub(crate) group_id: Arc<str>,
    /// What is said of it.
    pub(crate) change: ConsumerChange,
}

/// What one record says of a group; a value of none removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConsumerChange {
    /// The group itself.
    Epoch(Option<GroupEpoch>),
    /// Only whether it is there counts: it is removed as soon as the group changes.
    PartitionMetadata(Option<()>),
    /// A member joins, changes or is removed.
    Member(Arc<str>, Option<Box<MemberMetadata>>),
    /// The target assignment is complete for an epoch.
    TargetEpoch(Option<TargetEpoch>),
    /// Target of one member.
    TargetMember(Arc<str>, Option<Target>),
    /// Ownership of one member.
    CurrentMember(Arc<str>, Option<CurrentAssignment>),
    /// Topics of a regular expression.
    Regex(Arc<str>, Option<ResolvedRegex>),
}

impl ConsumerRecord {
    /// From bytes: a key, of which the type `key_type` was read, and the value that `record` has.
    pub(crate) fn decode(
        key_type: i16,
        mut key: Reader<'_>,
        record: &Record,
    ) -> Result<Self, RecordError> {
        let mut part = || key_part(&mut key);
        let group_id = match key_type {
            EPOCH..=CURRENT_MEMBER | REGEX => part()?,
            unknown => return Err(RecordError::UnknownKey(unknown)),
        };
        let change = match key_type {
            EPOCH => ConsumerChange::Epoch(value(key_type, record, read_epoch)?),
            PARTITION_METADATA => {
                ConsumerChange::PartitionMetadata(record.value.as_ref().map(|_unread| ()))
            }
            MEMBER => {
                let metadata = value(key_type, record, read_member)?;
                ConsumerChange::Member(part()?, metadata.map(Box::new))
            }
            TARGET_EPOCH => {
                ConsumerChange::TargetEpoch(value(key_type, record, read_target_epoch)?)
            }
            TARGET_MEMBER => {
                ConsumerChange::TargetMember(part()?, value(key_type, record, read_target)?)
            }
            CURRENT_MEMBER => {
                ConsumerChange::CurrentMember(part()?, value(key_type, record, read_current)?)
            }
            _ => ConsumerChange::Regex(part()?, value(key_type, record, read_regex)?),
        };
        Ok(Self { group_id, change })
    }
}

impl ConsumerChange {
    /// As a record of that group.
    pub(crate) fn encode(&self, group_id: &str) -> Record {
        let (key_type, second) = self.key();
        Record {
            key: encode_key(key_type, group_id, second),
            value: self.encode_value(),
        }
    }

    /// Type of the key, and what follows the group in it.
    const fn key(&self) -> (i16, Option<&Arc<str>>) {
        match self {
            Self::Epoch(_) => (EPOCH, None),
            Self::PartitionMetadata(_) => (PARTITION_METADATA, None),
            Self::Member(member, _) => (MEMBER, Some(member)),
            Self::TargetEpoch(_) => (TARGET_EPOCH, None),
            Self::TargetMember(member, _) => (TARGET_MEMBER, Some(member)),
            Self::CurrentMember(member, _) => (CURRENT_MEMBER, Some(member)),
            Self::Regex(regex, _) => (REGEX, Some(regex)),
        }
    }

    /// Whether it removes.
    pub(crate) const fn is_tombstone(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_none(),
            Self::PartitionMetadata(value) => value.is_none(),
            Self::Member(_, value) => value.is_none(),
            Self::TargetEpoch(value) => value.is_none(),
            Self::TargetMember(_, value) => value.is_none(),
            Self::CurrentMember(_, value) => value.is_none(),
            Self::Regex(_, value) => value.is_none(),
        }
    }

    fn encode_value(&self) -> Option<Bytes> {
        match self {
            Self::Epoch(epoch) => encode_value(epoch.as_ref(), write_epoch),
            Self::PartitionMetadata(present) => encode_value(present.as_ref(), |out, ()| {
                out.long_length(0);
                out.tag_count(0);
            }),
            Self::Member(_, metadata) => encode_value(metadata.as_deref(), write_member),
            Self::TargetEpoch(epoch) => encode_value(epoch.as_ref(), write_target_epoch),
            Self::TargetMember(_, target) => encode_value(target.as_ref(), write_target),
            Self::CurrentMember(_, current) => encode_value(current.as_ref(), write_current),
            Self::Regex(_, resolved) => encode_value(resolved.as_ref(), write_regex),
        }
    }
}

fn write_epoch(out: &mut Writer<'_>, value: &GroupEpoch) {
    out.i32(value.epoch);
    match value.metadata_hash {
        0 => out.tag_count(0),
        hash => tag_zero(out, |out| out.i64(hash)),
    }
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<GroupEpoch, WireError> {
    let epoch = reader.i32()?;
    let mut metadata_hash = 0;
    reader.visit_tags(|tag, mut field| {
        if tag == 0 {
            metadata_hash = field.i64()?;
        }
        Ok(())
    })?;
    Ok(GroupEpoch {
        epoch,
        metadata_hash,
    })
}

fn write_member(out: &mut Writer<'_>, value: &MemberMetadata) {
    out.nullable_string(value.instance_id.as_deref());
    out.nullable_string(value.rack_id.as_deref());
    out.string(&value.client_id);
    out.string(&value.client_host);
    write_texts(out, &value.topic_names);
    out.nullable_string(value.topic_regex.as_deref());
    out.i32(value.rebalance_timeout_ms);
    out.nullable_string(value.assignor.as_deref());
    match &value.classic {
        None => out.tag_count(0),
        Some(classic) => tag_zero(out, |out| write_classic(out, classic)),
    }
}

fn write_classic(out: &mut Writer<'_>, classic: &ClassicMetadata) {
    out.i8(PRESENT);
    out.i32(classic.session_timeout_ms);
    out.long_length(classic.protocols.len());
    for (name, metadata) in &classic.protocols {
        out.string(name);
        out.bytes(metadata);
        out.tag_count(0);
    }
    out.tag_count(0);
}

fn read_member(reader: &mut Reader<'_>) -> Result<MemberMetadata, WireError> {
    let mut member = MemberMetadata {
        instance_id: reader.nullable_string()?.map(str::to_owned),
        rack_id: reader.nullable_string()?.map(str::to_owned),
        client_id: text(reader)?,
        client_host: text(reader)?,
        topic_names: list(reader, 1, text)?.into_iter().collect(),
        topic_regex: reader.nullable_string()?.map(str::to_owned),
        rebalance_timeout_ms: reader.i32()?,
        assignor: reader.nullable_string()?.map(str::to_owned),
        classic: None,
    };
    reader.visit_tags(|tag, mut field| {
        if tag == 0 {
            member.classic = read_classic(&mut field)?;
        }
        Ok(())
    })?;
    Ok(member)
}

fn read_classic(reader: &mut Reader<'_>) -> Result<Option<ClassicMetadata>, WireError> {
    if reader.i8()? != PRESENT {
        return Ok(None);
    }
    let session_timeout_ms = reader.i32()?;
    let protocols = list(reader, 3, |reader| {
        let protocol = (text(reader)?, copied_bytes(reader)?);
        reader.skip_tags()?;
        Ok(protocol)
    })?;
    reader.skip_tags()?;
    Ok(Some(ClassicMetadata {
        session_timeout_ms,
        protocols,
    }))
}

fn write_current(out: &mut Writer<'_>, value: &CurrentAssignment) {
    out.i32(value.epoch);
    out.i32(value.previous_epoch);
    out.i8(value.state.code());
    write_owned(out, &value.assigned);
    write_owned(out, &value.pending_revocation);
    out.tag_count(0);
}

fn write_owned(out: &mut Writer<'_>, owned: &Owned) {
    out.long_length(owned.len());
    for (topic, partitions) in owned {
        out.uuid(topic.0);
        write_numbers(out, partitions.keys());
        tag_zero(out, |out| write_numbers(out, partitions.values()));
    }
}

fn read_current(reader: &mut Reader<'_>) -> Result<CurrentAssignment, WireError> {
    let epoch = reader.i32()?;
    let previous_epoch = reader.i32()?;
    let state = MemberState::from_code(reader.i8()?);
    let assigned = read_owned(reader, epoch)?;
    let pending_revocation = read_owned(reader, epoch)?;
    reader.skip_tags()?;
    Ok(CurrentAssignment {
        epoch,
        previous_epoch,
        state,
        assigned,
        pending_revocation,
    })
}

/// Without assignment epochs, or with fewer or more than partitions, the member's epoch counts;
/// that of a static member that is away counts as zero.
fn read_owned(reader: &mut Reader<'_>, member_epoch: i32) -> Result<Owned, WireError> {
    let topics = list(reader, TOPIC_BYTES, |reader| {
        let topic = TopicId(reader.uuid()?);
        let partitions = list(reader, 4, Reader::i32)?;
        let mut epochs = None;
        reader.visit_tags(|tag, mut field| {
            if tag == 0 {
                epochs = read_epochs(&mut field)?;
            }
            Ok(())
        })?;
        Ok((topic, partitions, epochs))
    })?;
    let mut owned = Owned::new();
    for (topic, partitions, epochs) in topics {
        if partitions.is_empty() {
            continue;
        }
        let epochs = epochs
            .filter(|epochs| epochs.len() == partitions.len())
            .unwrap_or_else(|| vec![member_epoch.max(0); partitions.len()]);
        owned
            .entry(topic)
            .or_default()
            .extend(partitions.into_iter().zip(epochs));
    }
    Ok(owned)
}

fn read_epochs(field: &mut Reader<'_>) -> Result<Option<Vec<i32>>, WireError> {
    let Some(count) = field.nullable_array_len(4)? else {
        return Ok(None);
    };
    (0..count)
        .map(|_index| field.i32())
        .collect::<Result<_, _>>()
        .map(Some)
}

fn write_regex(out: &mut Writer<'_>, value: &ResolvedRegex) {
    write_texts(out, &value.topics);
    out.i64(value.version);
    out.i64(value.timestamp_ms);
    out.tag_count(0);
}

fn read_regex(reader: &mut Reader<'_>) -> Result<ResolvedRegex, WireError> {
    let resolved = ResolvedRegex {
        topics: list(reader, 1, text)?.into_iter().collect(),
        version: reader.i64()?,
        timestamp_ms: reader.i64()?,
    };
    reader.skip_tags()?;
    Ok(resolved)
}

#[cfg(test)]
#[path = "record_tests.rs"]
mod tests;
