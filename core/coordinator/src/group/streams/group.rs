//! The state of a streams group, and how records change it.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::streams::{EndpointPartitions, Topology};
use chronik_model::{Mono, mutant};
use chronik_streams::{Current, Layout, Role, Task, read_topics};

use super::record::{Basis, Metadata, StreamsChange};
use crate::group::epochs::heartbeat::{LEAVE_EPOCH, MemberTimer};
use crate::group::epochs::{Epochs, GroupEpoch};
use crate::group::{Step, Timers};

/// The epoch of a new group, and of its empty target. A member that waits for the first assignment must not be at 0.
const FIRST_EPOCH: i32 = 1;

/// A streams group. Everything from `layout` on is not stored.
#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(super) id: Arc<str>,
    pub(super) epochs: Epochs<chronik_streams::Tasks>,
    pub(super) basis: Basis,
    pub(super) topology: Option<Topology>,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// The id of the subtopology that reads a topic.
    pub(super) readers: BTreeMap<String, Arc<str>>,
    /// The members that have a task, or still have to give it up.
    pub(super) holders: BTreeMap<Task, Vec<(Arc<str>, Role)>>,
    /// The topology on the topics of the last heartbeat.
    pub(super) layout: Layout,
    /// The hash of those topics; `None` while `layout` has to be computed.
    pub(super) layout_hash: Option<i64>,
    /// With their epoch; `None` while they have to be computed.
    pub(super) endpoints: Option<(i32, Vec<EndpointPartitions>)>,
    /// Nothing is assigned before this time, because more members are expected.
    pub(super) gathers_until: Option<Mono>,
    /// The first member that has asked all to stop.
    pub(super) shutdown_by: Option<Arc<str>>,
}

/// One thread of the application.
#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) metadata: Metadata,
    pub(super) current: Current,
    /// How far its state is. It is not stored.
    pub(super) offsets: BTreeMap<Task, i64>,
    /// How far the changelogs are. It is not stored.
    pub(super) end_offsets: BTreeMap<Task, i64>,
}

impl StreamsGroup {
    /// A group of which no record was seen yet.
    pub(crate) fn new(id: Arc<str>) -> Self {
        let mut group = Self {
            id,
            ..Self::default()
        };
        let epoch = GroupEpoch {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
        };
        group.epochs.set_group_epoch(Some(epoch), 0);
        group
    }

    /// The group epoch that the targets were computed for.
    pub(super) fn target_epoch(&self) -> i32 {
        self.epochs.target_epoch().max(FIRST_EPOCH)
    }

    /// Emits records of this group, and takes them in.
    pub(super) fn emit(
        &mut self,
        step: &mut Step<'_>,
        changes: impl IntoIterator<Item = StreamsChange>,
    ) {
        for change in changes {
            step.out.emit(&self.id, change.encode(&self.id));
            self.apply(change, step.now.wall_ms, step.timers);
        }
    }

    /// Takes in a record that was written at that time, in ms. The caller acts upon the tombstone of the group itself.
    pub(crate) fn apply(&mut self, change: StreamsChange, written_ms: i64, timers: &mut Timers) {
        match change {
            StreamsChange::Epoch(value) => {
                self.basis = value.map(|it| it.1).unwrap_or_default();
                self.epochs
                    .set_group_epoch(value.map(|it| it.0), written_ms);
            }
            StreamsChange::Topology(topology) => self.set_topology(topology),
            StreamsChange::Member(id, Some(metadata)) => {
                self.members.entry(id).or_default().metadata = *metadata;
                self.endpoints = None;
            }
            StreamsChange::Member(id, None) => {
                self.cancel_timers_of(&id, timers);
                self.set_current(&id, Current::default());
                self.members.remove(&id);
            }
            StreamsChange::TargetEpoch(value) => self.epochs.set_target_epoch(value),
            StreamsChange::Target(id, value) => self.epochs.set_target(id, value),
            StreamsChange::Current(id, Some(current)) => {
                self.members.entry(Arc::clone(&id)).or_default();
                self.set_current(&id, current);
            }
            StreamsChange::Current(id, None) => {
                self.set_current(
                    &id,
                    Current {
                        epoch: LEAVE_EPOCH,
                        ..Current::default()
                    },
                );
            }
        }
    }

    /// Whether the other members let one of that process have a task in a role.
    pub(super) fn is_free(
        &self,
        (member_id, process_id): (&str, &str),
        task: &Task,
        role: Role,
    ) -> bool {
        let holders = self.holders.get(task).into_iter().flatten();
        let mut others = holders.filter(|(holder, _)| **holder != *member_id);
        others.all(|(holder, its_role)| {
            let is_near = self.members[holder].metadata.process_id == process_id;
            (role, *its_role) != (Role::Active, Role::Active)
                && (!is_near || mutant!(StandbyBesideActive))
        })
    }

    /// Gives every member a whole session, and the whole time to give up tasks.
    pub(crate) fn start_timers(&self, step: &mut Step<'_>) {
        for member_id in self.members.keys() {
            self.restart_session(step, member_id);
            self.restart_revocation(step, member_id);
        }
    }

    /// The member was heard of.
    pub(super) fn restart_session(&self, step: &mut Step<'_>, member_id: &Arc<str>) {
        let timeout_ms = step.config.streams(&self.id).times.session_timeout_ms;
        step.set_timer(MemberTimer::Session.key(&self.id, member_id), timeout_ms);
    }

    /// The member has a new assignment, for which it may have to give up tasks.
    pub(super) fn restart_revocation(&self, step: &mut Step<'_>, member_id: &Arc<str>) {
        let (member, key) = (
            &self.members[member_id],
            MemberTimer::Rebalance.key(&self.id, member_id),
        );
        if member.current.revoking.is_empty() {
            step.timers.cancel(&key);
        } else {
            step.set_timer(key, member.metadata.rebalance_timeout_ms);
        }
    }

    pub(super) fn cancel_timers_of(&self, member_id: &Arc<str>, timers: &mut Timers) {
        for timer in [MemberTimer::Session, MemberTimer::Rebalance] {
            timers.cancel(&timer.key(&self.id, member_id));
        }
    }

    fn set_topology(&mut self, topology: Option<Topology>) {
        self.readers.clear();
        for part in topology.iter().flat_map(|it| &it.subtopologies) {
            let id: Arc<str> = part.id.as_str().into();
            let topics = read_topics(part).map(|topic| (topic.to_owned(), Arc::clone(&id)));
            self.readers.extend(topics);
        }
        (self.topology, self.layout_hash) = (topology, None);
    }

    fn set_current(&mut self, member_id: &Arc<str>, current: Current) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        for (task, _) in member.current.held() {
            if let Some(holders) = self.holders.get_mut(task) {
                holders.retain(|(holder, _)| holder != member_id);
                if holders.is_empty() {
                    self.holders.remove(task);
                }
            }
        }
        for (task, (role, _)) in current.held() {
            let holders = self.holders.entry(task.clone()).or_default();
            holders.push((Arc::clone(member_id), *role));
        }
        member.current = current;
        if member.metadata.endpoint.is_some() {
            self.endpoints = None;
        }
    }
}
