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

use chronik_model::codec::kafka::{self, Nullable, Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Encode, Input, ReadPrimitives, WritePrimitives};
use chronik_model::{TopicId, fields};

use crate::group::consumer::{
    ClassicMetadata, CurrentAssignment, MemberMetadata, MemberState, Owned, Target,
};
use crate::group::epochs::record::{AssignedPartitions, read_target, write_last};
use crate::group::epochs::{GroupEpoch, TargetEpoch};
use crate::outcome::Record;
use crate::record::{self, RecordError, Value};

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

fields! { record:
    variants ConsumerChange: i16 {
        3 => Epoch(value),
        4 => PartitionMetadata(value) as [value with Unread],
        5 => Member(member_id, value),
        6 => TargetEpoch(value),
        7 => TargetMember(member_id, value) as [member_id, value with Value(write_last, read_target)],
        8 => CurrentMember(member_id, value) as [member_id, value with Value(write_current, read_current)],
        16 => Regex(regex, value),
    }
}

fields! { kafka:
    struct GroupEpoch { epoch; tagged 0 => metadata_hash }
    struct MemberMetadata {
        instance_id, rack_id, client_id, client_host, topic_names, topic_regex, rebalance_timeout_ms, assignor;
        tagged 0 => classic with NullUnlessOne
    }
    struct ClassicMetadata { session_timeout_ms, protocols }
    enum MemberState { 0 => Stable, 1 => UnrevokedPartitions, 2 => UnreleasedPartitions, 127 => Unknown; otherwise Unknown }
    struct ResolvedRegex { topics, version, timestamp_ms }
}

impl ConsumerChange {
    /// As a record of that group.
    pub(crate) fn encode(&self, group_id: &str) -> Record {
        record::of_group(self.stored_kind(), group_id, |out| self.write_fields(out))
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
}

/// Adapter for a value that is not looked at. It is written without topics.
struct Unread;

impl Unread {
    fn write(self, value: &Option<()>, out: &mut record::Writer<'_>) {
        Value(write_last, read_target).write(&value.map(|()| Target::new()), out);
    }

    fn read(self, input: &record::Reader<'_>) -> Result<Option<()>, RecordError> {
        Ok(input.has_value().then_some(()))
    }
}

/// As [`Nullable`], but only a 1 says that the struct is there.
struct NullUnlessOne;

impl NullUnlessOne {
    fn write(self, value: &Option<ClassicMetadata>, out: &mut Writer<'_>) {
        Nullable.write(value, out);
    }

    fn read(self, input: &mut Reader<'_>) -> Result<Option<ClassicMetadata>, WireError> {
        (input.i8()? == 1).then(|| input.read()).transpose()
    }
}

fn write_current(value: &CurrentAssignment, out: &mut Writer<'_>) {
    value.epoch.write(out);
    value.previous_epoch.write(out);
    value.state.write(out);
    for owned in [&value.assigned, &value.pending_revocation] {
        let topics = owned.iter().map(|(topic, partitions)| AssignedPartitions {
            of: *topic,
            partitions: partitions.keys().copied().collect(),
            epochs: Some(partitions.values().copied().collect()),
        });
        Vec::from_iter(topics).write(out);
    }
    out.end_struct();
}

fn read_current(input: &mut Reader<'_>) -> Result<CurrentAssignment, WireError> {
    let epoch = input.read()?;
    let current = CurrentAssignment {
        epoch,
        previous_epoch: input.read()?,
        state: input.read()?,
        assigned: owned(input.read()?, epoch),
        pending_revocation: owned(input.read()?, epoch),
    };
    input.end_struct().map(|()| current)
}

/// Without assignment epochs, or with fewer or more than partitions, the member's epoch counts;
/// that of a static member that is away counts as zero.
fn owned(topics: Vec<AssignedPartitions<TopicId>>, member_epoch: i32) -> Owned {
    let mut owned = Owned::new();
    for topic in topics.into_iter().filter(|it| !it.partitions.is_empty()) {
        let count = topic.partitions.len();
        let epochs = topic.epochs.filter(|epochs| epochs.len() == count);
        let epochs = epochs.unwrap_or_else(|| vec![member_epoch.max(0); count]);
        let partitions = topic.partitions.into_iter().zip(epochs);
        owned.entry(topic.of).or_default().extend(partitions);
    }
    owned
}

#[cfg(test)]
#[path = "record_tests.rs"]
mod tests;
