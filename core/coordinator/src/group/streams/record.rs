//! The records of streams groups, as Kafka 4.3 writes them. The group has no warm-up tasks, so those lists are empty.
//!
//! | Key type | Key | Value |
//! |---|---|---|
//! | 17 | group | group epoch, and what it was decided on |
//! | 19 | group, member | what the member says of itself |
//! | 20 | group | epoch of the target assignment |
//! | 21 | group, member | its target |
//! | 22 | group, member | what it has been told |
//! | 23 | group | topology |

use std::sync::Arc;

use chronik_model::codec::flexible::{Budget, Flexible};
use chronik_model::codec::wire::{MAX_ELEMENTS, Reader, WireError, Writer};
use chronik_model::flexible;
use chronik_model::streams::{Endpoint, Pairs, Roles, Topology};
use chronik_streams::{Current, Held, Progress, Role, Task, Tasks, numbered, roles};

use crate::group::CoordinatorRecord;
use crate::group::epochs::record::{
    encode_key, encode_value, key_part, list, read_target_epoch, tag_zero, value, write_numbers,
    write_target_epoch,
};
use crate::group::epochs::{GroupEpoch, TargetEpoch};
use crate::outcome::Record;
use crate::record::RecordError;

const EPOCH: i16 = 17;
const MEMBER: i16 = 19;
const TARGET_EPOCH: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
const TOPOLOGY: i16 = 23;

/// The key types of streams groups.
pub(crate) const KEYS: [i16; 6] = [EPOCH, MEMBER, TARGET_EPOCH, TARGET, CURRENT, TOPOLOGY];

/// The name of the one setting that assignments depend on.
const STANDBYS: &str = "num.standby.replicas";

/// What a group epoch was decided on, besides the members and the hash of the topics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Basis {
    /// The epoch of the topology, if it had all its topics.
    pub(super) ready_topology: Option<i32>,
    /// Standby tasks of each task with state.
    pub(super) standbys: i32,
}

/// What a member says of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    pub(super) instance_id: Option<String>,
    pub(super) rack_id: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) topology_epoch: i32,
    pub(super) process_id: String,
    pub(super) endpoint: Option<Endpoint>,
    pub(super) client_tags: Pairs,
}

flexible! { Metadata {
    instance_id, rack_id, client_id, client_host, rebalance_timeout_ms, topology_epoch, process_id, endpoint, client_tags
} }

/// What one record says of its group, or of the member that it names. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StreamsChange {
    Epoch(Option<(GroupEpoch, Basis)>),
    Topology(Option<Topology>),
    Member(Arc<str>, Option<Box<Metadata>>),
    TargetEpoch(Option<TargetEpoch>),
    Target(Arc<str>, Option<Tasks>),
    Current(Arc<str>, Option<Current>),
}

impl StreamsChange {
    /// What removes a member, in the order that Kafka's replay asks for.
    pub(super) fn removal(member_id: &Arc<str>) -> [Self; 3] {
        let id = || Arc::clone(member_id);
        [
            Self::Current(id(), None),
            Self::Target(id(), None),
            Self::Member(id(), None),
        ]
    }

    pub(crate) const fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None)
                | Self::Topology(None)
                | Self::Member(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
        )
    }

    /// As a record of that group.
    pub(crate) fn encode(&self, group_id: &str) -> Record {
        let (key_type, member_id, value) = match self {
            Self::Epoch(it) => (EPOCH, None, encode_value(it.as_ref(), write_epoch)),
            Self::Topology(it) => (TOPOLOGY, None, encode_value(it.as_ref(), write)),
            Self::Member(id, it) => (MEMBER, Some(id), encode_value(it.as_deref(), write)),
            Self::TargetEpoch(it) => (
                TARGET_EPOCH,
                None,
                encode_value(it.as_ref(), write_target_epoch),
            ),
            Self::Target(id, it) => (
                TARGET,
                Some(id),
                encode_value(it.as_ref().map(roles).as_ref(), write),
            ),
            Self::Current(id, it) => (CURRENT, Some(id), encode_value(it.as_ref(), write_current)),
        };
        let key = encode_key(key_type, group_id, member_id);
        Record { key, value }
    }
}

/// Reads a record whose key opens with one of [`KEYS`]. `key` has the rest of it.
pub(crate) fn decode(
    key_type: i16,
    mut key: Reader<'_>,
    record: &Record,
) -> Result<CoordinatorRecord, RecordError> {
    let mut part = || key_part(&mut key);
    let group_id = part()?;
    let change = match key_type {
        EPOCH => StreamsChange::Epoch(value(key_type, record, read_epoch)?),
        TOPOLOGY => StreamsChange::Topology(value(key_type, record, read)?),
        MEMBER => StreamsChange::Member(part()?, value(key_type, record, read)?.map(Box::new)),
        TARGET_EPOCH => StreamsChange::TargetEpoch(value(key_type, record, read_target_epoch)?),
        TARGET => StreamsChange::Target(part()?, value(key_type, record, read_target)?),
        CURRENT => StreamsChange::Current(part()?, value(key_type, record, read_current)?),
        unknown => return Err(RecordError::UnknownKey(unknown)),
    };
    Ok(CoordinatorRecord::Streams(group_id, change))
}

fn write<T: Flexible>(out: &mut Writer<'_>, value: &T) {
    value.write(out);
}

fn read<T: Flexible>(reader: &mut Reader<'_>) -> Result<T, WireError> {
    T::read(reader, &mut Budget(MAX_ELEMENTS))
}

fn write_epoch(out: &mut Writer<'_>, (epoch, basis): &(GroupEpoch, Basis)) {
    out.i32(epoch.epoch);
    out.i64(epoch.metadata_hash);
    out.tag_count(1 + u32::from(basis.ready_topology.is_some()));
    if let Some(topology_epoch) = basis.ready_topology {
        out.tag(0, |out| out.i32(topology_epoch));
    }
    let settings = vec![(STANDBYS.to_owned(), basis.standbys.to_string())];
    out.tag(1, |out| settings.write(out));
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<(GroupEpoch, Basis), WireError> {
    let epoch = GroupEpoch {
        epoch: reader.i32()?,
        metadata_hash: reader.i64()?,
    };
    let mut basis = Basis::default();
    reader.visit_tags(|tag, mut field| {
        if tag == 0 {
            basis.ready_topology = Some(field.i32()?).filter(|epoch| *epoch >= 0);
        } else if tag == 1 {
            let settings: Option<Pairs> = read(&mut field)?;
            let standbys = settings.into_iter().flatten().find(|it| it.0 == STANDBYS);
            basis.standbys = standbys.and_then(|it| it.1.parse().ok()).unwrap_or(0);
        }
        Ok(())
    })?;
    Ok((epoch, basis))
}

fn read_target(reader: &mut Reader<'_>) -> Result<Tasks, WireError> {
    let lists: Roles = read(reader)?;
    let standby = Task::all_of(&lists.standby).map(|task| (task, Role::Standby));
    let active = Task::all_of(&lists.active).map(|task| (task, Role::Active));
    Ok(standby.chain(active).collect())
}

fn write_current(out: &mut Writer<'_>, current: &Current) {
    out.i32(current.epoch);
    out.i32(current.previous_epoch);
    out.i8(match current.progress {
        Progress::Stable => 1,
        Progress::Revoking => 2,
        Progress::Waiting => 3,
    });
    write_held(out, &current.assigned);
    write_held(out, &current.revoking);
    out.tag_count(0);
}

/// One list for each role. Active tasks have their epochs in a tagged field.
fn write_held(out: &mut Writer<'_>, held: &Held) {
    let of = |role| held.iter().filter(move |(_, (its, _))| *its == role);
    let mut epochs = of(Role::Active).map(|(_, (_, since))| since);
    let active = numbered(of(Role::Active).map(|(task, _)| task));
    out.long_length(active.len());
    for (subtopology, partitions) in &active {
        out.string(subtopology);
        partitions.write(out);
        let epochs: Vec<&i32> = epochs.by_ref().take(partitions.len()).collect();
        tag_zero(out, |out| write_numbers(out, epochs.into_iter()));
    }
    numbered(of(Role::Standby).map(|(task, _)| task)).write(out);
    out.long_length(0);
}

fn read_current(reader: &mut Reader<'_>) -> Result<Current, WireError> {
    let epoch = reader.i32()?;
    let current = Current {
        epoch,
        previous_epoch: reader.i32()?,
        progress: match reader.i8()? {
            1 => Progress::Stable,
            2 => Progress::Revoking,
            // The member's next heartbeat also ends a state that this version does not know.
            _ => Progress::Waiting,
        },
        assigned: read_held(reader, epoch)?,
        revoking: read_held(reader, epoch)?,
    };
    reader.skip_tags().map(|()| current)
}

/// An active task without an epoch has that of its member.
fn read_held(reader: &mut Reader<'_>, member_epoch: i32) -> Result<Held, WireError> {
    let mut held = Held::new();
    for role in [Role::Active, Role::Standby, Role::Standby] {
        list(reader, 3, |reader| {
            let subtopology: Arc<str> = reader.string()?.into();
            let partitions: Vec<i32> = read(reader)?;
            let mut epochs: Option<Vec<i32>> = None;
            reader.visit_tags(|tag, mut field| {
                if tag == 0 {
                    epochs = read(&mut field)?;
                }
                Ok(())
            })?;
            let otherwise = if role == Role::Active {
                member_epoch
            } else {
                0
            };
            let mut epochs = epochs.into_iter().flatten();
            for partition in partitions {
                let subtopology = Arc::clone(&subtopology);
                let since = epochs.next().unwrap_or(otherwise);
                held.entry(Task {
                    subtopology,
                    partition,
                })
                .or_insert((role, since));
            }
            Ok(())
        })?;
    }
    Ok(held)
}
