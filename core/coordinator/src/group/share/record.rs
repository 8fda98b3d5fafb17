//! Records of share groups (KIP-932): Kafka's `ShareGroup*` formats, each of version 0, and one that Kafka does not have.
//!
//! | key | holds | per |
//! | --- | --- | --- |
//! | 10 | what a member said of itself | member |
//! | 11 | group epoch, metadata hash | group |
//! | 12 | epoch and time of the target assignment | group |
//! | 13 | what a member shall read | member |
//! | 14 | what a member was told to read | member |
//! | 15 | the partitions that have a state, are getting one or are losing it | group |
//! | 10,001 | the highest state epoch so far | partition of `__consumer_offsets` |
//!
//! Each topic in record 15 has two tagged fields that Kafka passes over: [`WIDTH_TAG`] and [`INTENTIONS_TAG`]. The record
//! itself may have [`AWAITED_TAG`].

use std::sync::Arc;

use chronik_model::codec::kafka::{self, Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Encode, Input};
use chronik_model::{Offset, TopicId, fields};

use super::api::{Intention, ShareStart};
use super::ledger::{Ledger, partition_of};
use super::{CurrentAssignment, MemberMetadata};
use crate::group::epochs::record::{read_target, write_last};
use crate::group::epochs::{GroupEpoch, Target, TargetEpoch};
use crate::outcome::Record;
use crate::record::{self, Value, versioned};

/// Key of the highest state epoch. The record outlives the groups, so a group that is made anew goes on counting.
pub(crate) const STATE_EPOCH_KEY: i16 = 10_001;

/// The number of partitions with which the group began to read the topic.
const WIDTH_TAG: u32 = 10_000;
/// Index, state epoch, start offset or -1, and ranges of each partition that is changed.
const INTENTIONS_TAG: u32 = 10_001;
/// The names of topics that the group has subscribed to before they existed, from feature version 4 on.
const AWAITED_TAG: u32 = 10_000;
const INTENTION_BYTES: usize = 17;
/// Least bytes of a topic with its partitions: id, count and tagged fields.
const TOPIC_BYTES: usize = 18;

/// The only state that a member of a share group has.
const STABLE: i8 = 0;

/// A record of a share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareRecord {
    /// The group.
    pub(crate) group_id: Arc<str>,
    /// What is said of it.
    pub(crate) change: ShareChange,
}

/// What one record says of a group; a value of none removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ShareChange {
    /// The group itself.
    Epoch(Option<GroupEpoch>),
    /// A member joins, changes or is removed.
    Member(Arc<str>, Option<MemberMetadata>),
    /// The target assignment is complete for an epoch.
    TargetEpoch(Option<TargetEpoch>),
    /// Target of one member.
    TargetMember(Arc<str>, Option<Target>),
    /// What one member was told.
    CurrentMember(Arc<str>, Option<CurrentAssignment>),
    /// The partitions with a state.
    Ledger(Option<Ledger>),
}

/// The three lists of topics in a ledger's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum List {
    Initializing,
    Initialized,
    Deleting,
}

const LISTS: [List; 3] = [List::Initializing, List::Initialized, List::Deleting];

fields! { record:
    variants ShareChange: i16 {
        10 => Member(member_id, value) as [member_id, value with Value(write_last, |input| input.read())],
        11 => Epoch(value) as [value with Value(write_epoch, read_epoch)],
        12 => TargetEpoch(value),
        13 => TargetMember(member_id, value) as [member_id, value with Value(write_last, read_target)],
        14 => CurrentMember(member_id, value) as [member_id, value with Value(write_current, read_current)],
        15 => Ledger(value) as [value with Value(write_ledger, read_ledger)],
    }
}

// Its tagged fields end the value, and are not read.
fields! { kafka: bare MemberMetadata { rack_id, client_id, client_host, topic_names } }

impl ShareChange {
    /// As a record of that group.
    pub(crate) fn encode(&self, group_id: &str) -> Record {
        record::of_group(self.stored_kind(), group_id, |out| self.write_fields(out))
    }

    /// Whether it removes.
    pub(crate) const fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None)
                | Self::Member(_, None)
                | Self::TargetEpoch(None)
                | Self::TargetMember(_, None)
                | Self::CurrentMember(_, None)
                | Self::Ledger(None)
        )
    }
}

/// The record of the highest state epoch.
pub(crate) fn encode_state_epoch(state_epoch: i32) -> Record {
    Record {
        key: versioned(STATE_EPOCH_KEY, false, |_| {}),
        value: Some(versioned(0, true, |out| write_last(&state_epoch, out))),
    }
}

/// The hash is no tagged field here, as it is for a consumer group.
fn write_epoch(value: &GroupEpoch, out: &mut Writer<'_>) {
    (value.epoch, value.metadata_hash).write(out);
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<GroupEpoch, WireError> {
    Ok(GroupEpoch {
        epoch: reader.i32()?,
        metadata_hash: reader.i64()?,
    })
}

fn write_current(value: &CurrentAssignment, out: &mut Writer<'_>) {
    out.i32(value.epoch);
    out.i32(value.previous_epoch);
    out.i8(STABLE);
    write_last(&value.assigned, out);
}

fn read_current(reader: &mut Reader<'_>) -> Result<CurrentAssignment, WireError> {
    let (epoch, previous_epoch, _state) = (reader.i32()?, reader.i32()?, reader.i8()?);
    Ok(CurrentAssignment {
        epoch,
        previous_epoch,
        assigned: read_target(reader)?,
    })
}

fn write_ledger(ledger: &Ledger, out: &mut Writer<'_>) {
    for list in LISTS {
        let topics = ledger.topics.iter().filter_map(|(topic_id, topic)| {
            let all = topic.partitions.iter().map(|index| {
                let partition = partition_of(*topic_id, *index);
                (index, ledger.intentions.get(&partition))
            });
            let listed: Vec<_> = all.filter(|(_, it)| list_of(*it) == list).collect();
            (!listed.is_empty()).then_some((topic_id, topic, listed))
        });
        let topics: Vec<_> = topics.collect();
        out.long_length(topics.len());
        for (topic_id, topic, listed) in topics {
            out.uuid(topic_id.0);
            out.string(&topic.name);
            if list != List::Deleting {
                Vec::from_iter(listed.iter().map(|(index, _)| **index)).write(out);
            }
            let changed = listed.iter().filter_map(|(at, it)| Some((**at, (*it)?)));
            let changed: Vec<_> = changed.collect();
            out.tag_count(2);
            out.tag(WIDTH_TAG, |out| out.i32(topic.first_width));
            out.tag(INTENTIONS_TAG, |out| write_intentions(&changed, out));
        }
    }
    out.tag_count(u32::from(!ledger.awaited.is_empty()));
    if !ledger.awaited.is_empty() {
        out.tag(AWAITED_TAG, |out| ledger.awaited.write(out));
    }
}

const fn list_of(intention: Option<&Intention>) -> List {
    match intention {
        Some(Intention { start: Some(_), .. }) => List::Initializing,
        Some(Intention { start: None, .. }) => List::Deleting,
        None => List::Initialized,
    }
}

fn write_intentions(intentions: &[(i32, &Intention)], out: &mut Writer<'_>) {
    out.long_length(intentions.len());
    for (index, intention) in intentions {
        let start = intention.start.clone().unwrap_or_default();
        out.i32(*index);
        out.i32(intention.state_epoch);
        out.i64(start.offset.map_or(-1, |offset| offset.0));
        out.bytes(&start.ranges);
    }
}

/// A partition that is changed counts by its intention. Kafka writes none: such a partition is initialized anew.
fn read_ledger(reader: &mut Reader<'_>) -> Result<Ledger, WireError> {
    let mut ledger = Ledger::default();
    for kind in LISTS {
        for _ in 0..reader.array_len(TOPIC_BYTES)? {
            let (topic_id, name) = (TopicId(reader.uuid()?), reader.string()?);
            let mut partitions = Vec::new();
            if kind != List::Deleting {
                partitions = reader.read()?;
            }
            if kind == List::Initializing {
                partitions.clear();
            }
            let mut first_width = i32::MAX;
            reader.tagged_fields(|tag, field| {
                if tag == WIDTH_TAG {
                    first_width = field.i32()?;
                } else if tag == INTENTIONS_TAG {
                    for _ in 0..field.array_len(INTENTION_BYTES)? {
                        let (index, intention) = read_intention(field, kind)?;
                        partitions.push(index);
                        (ledger.intentions).insert(partition_of(topic_id, index), intention);
                    }
                }
                Ok(())
            })?;
            if !partitions.is_empty() {
                let topic = ledger.topic(topic_id, name);
                topic.first_width = first_width;
                topic.partitions.extend(partitions);
            }
        }
    }
    reader.tagged_fields(|tag, field| {
        if tag == AWAITED_TAG {
            ledger.awaited = field.read()?;
        }
        Ok(())
    })?;
    Ok(ledger)
}

fn read_intention(reader: &mut Reader<'_>, kind: List) -> Result<(i32, Intention), WireError> {
    let (index, state_epoch, offset) = (reader.i32()?, reader.i32()?, reader.i64()?);
    let start = ShareStart {
        offset: (offset >= 0).then_some(Offset(offset)),
        ranges: reader.read()?,
    };
    let start = (kind != List::Deleting).then_some(start);
    Ok((index, Intention { state_epoch, start }))
}
