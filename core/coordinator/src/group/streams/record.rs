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

use chronik_model::IntoBTree;
use chronik_model::codec::kafka::{self, Limit, Nullable, Reader, Writer};
use chronik_model::codec::wire::{MAX_ELEMENTS, WireError};
use chronik_model::codec::{Decode, Encode, Input, Present, ReadPrimitives, WritePrimitives};
use chronik_model::fields;
use chronik_model::streams::{Endpoint, Pairs, Roles, Topology};
use chronik_streams::{Current, Held, Progress, Role, Task, Tasks, numbered, roles};

use crate::group::epochs::record::AssignedPartitions;
use crate::group::epochs::{GroupEpoch, TargetEpoch};
use crate::outcome::Record;
use crate::record::{self, Value};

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

/// A [`GroupEpoch`] and its [`Basis`] in the shape of Kafka's schema.
struct EpochValue {
    epoch: i32,
    metadata_hash: i64,
    ready_topology: Option<i32>,
    settings: Option<Pairs>,
}

fields! { kafka:
    struct EpochValue { epoch, metadata_hash; tagged 0 => ready_topology with Present, 1 => settings }
    struct Metadata {
        instance_id, rack_id, client_id, client_host, rebalance_timeout_ms, topology_epoch, process_id,
        endpoint with Nullable, client_tags,
    }
}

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

fields! { record:
    variants StreamsChange: i16 {
        17 => Epoch(value) as [value with Value(write_epoch, read_epoch)],
        19 => Member(member_id, value) as [member_id, value with Value(write, read_limited)],
        20 => TargetEpoch(value),
        21 => Target(member_id, value) as [member_id, value with Value(write_target, read_target)],
        22 => Current(member_id, value) as [member_id, value with Value(write_current, read_current)],
        23 => Topology(value) as [value with Value(write, read_limited)],
    }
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
        record::of_group(self.stored_kind(), group_id, |out| self.write_fields(out))
    }
}

fn write<T: for<'a> Encode<Writer<'a>>>(value: &T, out: &mut Writer<'_>) {
    value.write(out);
}

/// Reads a whole value, whose lists together have no more elements than one list may have.
fn read_limited<T: for<'a> Decode<Reader<'a>>>(reader: &mut Reader<'_>) -> Result<T, WireError> {
    Reader::new(**reader, reader.version(), Limit::Elements(MAX_ELEMENTS)).read()
}

fn write_epoch((epoch, basis): &(GroupEpoch, Basis), out: &mut Writer<'_>) {
    let value = EpochValue {
        epoch: epoch.epoch,
        metadata_hash: epoch.metadata_hash,
        ready_topology: basis.ready_topology,
        settings: Some(vec![(STANDBYS.to_owned(), basis.standbys.to_string())]),
    };
    value.write(out);
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<(GroupEpoch, Basis), WireError> {
    let value: EpochValue = reader.read()?;
    let epoch = GroupEpoch {
        epoch: value.epoch,
        metadata_hash: value.metadata_hash,
    };
    let standbys = value.settings.iter().flatten().find(|it| it.0 == STANDBYS);
    let basis = Basis {
        ready_topology: value.ready_topology.filter(|epoch| *epoch >= 0),
        standbys: standbys.and_then(|it| it.1.parse().ok()).unwrap_or(0),
    };
    Ok((epoch, basis))
}

fn write_target(tasks: &Tasks, out: &mut Writer<'_>) {
    roles(tasks).write(out);
}

fn read_target(reader: &mut Reader<'_>) -> Result<Tasks, WireError> {
    let lists: Roles = read_limited(reader)?;
    let standby = Task::all_of(&lists.standby).map(|task| (task, Role::Standby));
    let active = Task::all_of(&lists.active).map(|task| (task, Role::Active));
    Ok(standby.chain(active).into_btree())
}

fn write_current(current: &Current, out: &mut Writer<'_>) {
    out.i32(current.epoch);
    out.i32(current.previous_epoch);
    out.i8(match current.progress {
        Progress::Stable => 1,
        Progress::Revoking => 2,
        Progress::Waiting => 3,
    });
    write_held(&current.assigned, out);
    write_held(&current.revoking, out);
    out.end_struct();
}

/// One list for each role. Active tasks have their epochs in a tagged field.
fn write_held(held: &Held, out: &mut Writer<'_>) {
    let of = |role| held.iter().filter(move |(_, (its, _))| *its == role);
    let mut epochs = of(Role::Active).map(|(_, (_, since))| since);
    let active = numbered(of(Role::Active).map(|(task, _)| task)).into_iter();
    let active = active.map(|(subtopology, partitions)| AssignedPartitions {
        of: Arc::<str>::from(subtopology),
        epochs: Some(epochs.by_ref().take(partitions.len()).copied().collect()),
        partitions,
    });
    Vec::from_iter(active).write(out);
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
    reader.end_struct().map(|()| current)
}

/// An active task without an epoch has that of its member.
fn read_held(reader: &mut Reader<'_>, member_epoch: i32) -> Result<Held, WireError> {
    let mut held = Held::new();
    for role in [Role::Active, Role::Standby, Role::Standby] {
        for tasks in reader.read::<Vec<AssignedPartitions<Arc<str>>>>()? {
            let otherwise = if role == Role::Active {
                member_epoch
            } else {
                0
            };
            let mut epochs = tasks.epochs.into_iter().flatten();
            for partition in tasks.partitions {
                let subtopology = Arc::clone(&tasks.of);
                let since = epochs.next().unwrap_or(otherwise);
                held.entry(Task {
                    subtopology,
                    partition,
                })
                .or_insert((role, since));
            }
        }
    }
    Ok(held)
}
