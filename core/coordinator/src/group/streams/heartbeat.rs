//! StreamsGroupHeartbeat: joining, staying and leaving.

use std::sync::Arc;

use chronik_model::streams::{Heartbeat, HeartbeatReply, Status, TaskOffset};
use chronik_model::{ErrorCode, IntoBTree};
use chronik_streams::{Current, Progress, Task, roles};

use super::assignment::Delay;
use super::record::StreamsChange;
use super::validate::{Admission, check_request};
use super::{Refusal, StreamsGroup, StreamsHeartbeat, StreamsResponse, TYPE_NAME};
use crate::group::classic::ClassicGroup;
use crate::group::epochs::heartbeat::{STATIC_LEAVE_EPOCH, unknown_member};
use crate::group::{Group, Groups, Step};

impl Groups {
    /// A member that joins makes the group, also in the place of an empty classic one. The offsets stay.
    pub(super) fn streams_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        request: &StreamsHeartbeat,
    ) -> Result<StreamsResponse, Refusal> {
        let said = &request.said;
        check_request(said)?;
        let group_id = said.group_id.as_str();
        match self.of_mut::<StreamsGroup>(group_id) {
            Some(group) if said.member_epoch < 0 => return group.leave(step, said),
            Some(group) => {
                let admission = group.admit(step, request)?;
                return Ok(group.stay(step, said, admission));
            }
            // Kafka says GROUP_ID_NOT_FOUND, which ends an application. After a restore its group has offsets only.
            None if said.member_epoch > 0 => return Err(unknown_member(group_id, &said.member_id)),
            None => {}
        }
        let gives_way = self.get(group_id).is_none()
            || self
                .of::<ClassicGroup>(group_id)
                .is_some_and(Group::is_empty);
        if said.member_epoch < 0 || !gives_way {
            return Err(self.not_found(group_id, TYPE_NAME));
        }
        let mut group = StreamsGroup::new(group_id.into());
        let admission = group.admit(step, request)?;
        if let Some(classic) = self.of_mut::<ClassicGroup>(group_id) {
            classic.refuse_all(step, ErrorCode::RebalanceInProgress);
            for tombstone in classic.tombstones() {
                self.emit(step, tombstone);
            }
        }
        let response = group.stay(step, said, admission);
        self.insert(Box::new(group));
        Ok(response)
    }
}

impl StreamsGroup {
    /// A member has left, or was not heard of.
    pub(super) fn remove_member(&mut self, step: &mut Step<'_>, member_id: &Arc<str>) {
        self.refresh_epoch(step, true);
        self.emit(step, StreamsChange::removal(member_id));
        self.end_shutdown();
    }

    /// A member joins, or says that it is there.
    fn stay(
        &mut self,
        step: &mut Step<'_>,
        said: &Heartbeat,
        mut admission: Admission,
    ) -> StreamsResponse {
        let (member_id, reported) = (Arc::clone(&admission.member_id), admission.reported.take());
        if self.members.is_empty() {
            let delay_ms = step.config.streams(&self.id).initial_rebalance_delay_ms;
            self.gathers_until = Some(step.now.mono.plus_ms(delay_ms.into()));
        }
        let topology = admission.topology.take();
        self.emit(step, topology.map(|it| StreamsChange::Topology(Some(it))));
        let (changes, needs_assignment) = self.member_changes(step, admission);
        self.refresh_epoch(step, needs_assignment);
        self.emit(step, changes);
        self.note_offsets(&member_id, said);
        let delay = self.maybe_assign(step);
        let has_changed = self.reconcile(step, &member_id, reported.as_ref());
        self.restart_session(step, &member_id);
        if said.shutdown {
            self.shutdown_by
                .get_or_insert_with(|| Arc::clone(&member_id));
        }
        let (endpoint_epoch, endpoints) = self.endpoints(step.topics, said.endpoint_epoch);
        let current = &self.members[&member_id].current;
        // A member that has missed a reply reports what it runs, and so gets the assignment again. So does one that runs
        // just that, but has an older epoch: it may be about to begin a task that it has lost.
        let is_behind = said.member_epoch != current.epoch;
        let tells = said.member_epoch == 0
            || has_changed
            || reported.is_some_and(|it| is_behind || it != current.tasks());
        let reply = HeartbeatReply {
            member_id: said.member_id.clone(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: self.interval_ms(step, delay),
            statuses: self.statuses(&member_id, delay),
            tasks: tells.then(|| roles(&current.tasks())),
            endpoint_epoch,
            endpoints,
        };
        StreamsResponse::Heartbeat(Box::new(reply), self.layout.missing.clone())
    }

    /// The records of a member that has changed, and whether they ask for a new assignment.
    fn member_changes(&self, step: &Step<'_>, admission: Admission) -> (Vec<StreamsChange>, bool) {
        let id = || Arc::clone(&admission.member_id);
        let Some(metadata) = admission.metadata else {
            return (Vec::new(), false);
        };
        let Some(former) = admission.replaces else {
            return (vec![StreamsChange::Member(id(), Some(metadata))], true);
        };
        let (before, target) = (
            &self.members[&former],
            self.epochs.targets().get(&former).cloned(),
        );
        let has_moved = before.metadata.process_id != metadata.process_id;
        let mut current = Current {
            epoch: 0,
            previous_epoch: 0,
            ..before.current.clone()
        };
        // Its new process may have one of these tasks already.
        (current.assigned)
            .retain(|task, (role, _)| self.is_free((&former, &metadata.process_id), task, *role));
        let mut changes = Vec::from(StreamsChange::removal(&former));
        changes.extend([
            StreamsChange::Member(id(), Some(metadata)),
            StreamsChange::Target(id(), Some(target.unwrap_or_default())),
            StreamsChange::Current(id(), Some(current)),
        ]);
        // A crash between two batches could lose the target.
        let records: Vec<_> = changes.iter().map(|it| it.encode(&self.id)).collect();
        (changes, has_moved || !step.has_room_for(&records))
    }

    /// Keeps the offsets of the tasks that there are.
    fn note_offsets(&mut self, member_id: &str, said: &Heartbeat) {
        let member = self
            .members
            .get_mut(member_id)
            .expect("it was found or added");
        let of_task = |it: &TaskOffset| {
            let (id, _) = self.layout.parts.get_key_value(it.subtopology.as_str())?;
            let task = Task {
                subtopology: Arc::clone(id),
                partition: it.partition,
            };
            self.layout.has(&task).then_some((task, it.offset))
        };
        for (kept, sent) in [
            (&mut member.offsets, &said.task_offsets),
            (&mut member.end_offsets, &said.task_end_offsets),
        ] {
            if let Some(sent) = sent {
                *kept = sent.iter().filter_map(of_task).into_btree();
            }
        }
    }

    /// A member that waits for an assignment comes back when that is due. Kafka Streams gives up on a missing source after two
    /// intervals, so it gets whole ones then.
    fn interval_ms(&self, step: &Step<'_>, delay: Option<Delay>) -> i32 {
        let whole_ms = step.config.streams(&self.id).times.heartbeat_interval_ms;
        match delay {
            Some(delay) if self.layout.trouble.is_none() => delay.left_ms.min(whole_ms),
            Some(_) | None => whole_ms,
        }
    }

    fn statuses(&self, member_id: &str, delay: Option<Delay>) -> Vec<(Status, String)> {
        let brought = self.members[member_id].metadata.topology_epoch;
        let newer = self.topology.as_ref().filter(|it| it.epoch > brought);
        let stale = newer.map(|it| {
            let text = format!(
                "The member has topology epoch {brought}, and the group has {}.",
                it.epoch
            );
            (Status::STALE_TOPOLOGY, text)
        });
        let delayed = delay.map(|it| {
            (
                Status::ASSIGNMENT_DELAYED,
                format!("The assignment waits for {}.", it.setting),
            )
        });
        let shutdown = self.shutdown_by.as_ref().map(|member_id| {
            let text = format!(
                "Member {member_id} has failed, and has asked the whole application to stop."
            );
            (Status::SHUTDOWN_APPLICATION, text)
        });
        [stale, delayed, self.layout.trouble.clone(), shutdown]
            .into_iter()
            .flatten()
            .collect()
    }

    /// A member leaves for good, or a static member for a while. That one keeps its tasks until its session ends.
    fn leave(&mut self, step: &mut Step<'_>, said: &Heartbeat) -> Result<StreamsResponse, Refusal> {
        let (member_id, member) = self.sender(said)?;
        let away = (said.member_epoch == STATIC_LEAVE_EPOCH).then(|| Current {
            epoch: STATIC_LEAVE_EPOCH,
            progress: Progress::Waiting,
            assigned: member.current.assigned.clone(),
            ..Current::default()
        });
        if said.shutdown {
            self.shutdown_by
                .get_or_insert_with(|| Arc::clone(&member_id));
        }
        if away.is_some() {
            self.emit(step, [StreamsChange::Current(Arc::clone(&member_id), away)]);
            self.restart_revocation(step, &member_id);
            self.end_shutdown();
        } else {
            self.remove_member(step, &member_id);
        }
        let reply = HeartbeatReply {
            member_id: said.member_id.clone(),
            member_epoch: said.member_epoch,
            ..HeartbeatReply::default()
        };
        Ok(StreamsResponse::Heartbeat(Box::new(reply), Vec::new()))
    }

    /// A shutdown is over when no member runs any more.
    fn end_shutdown(&mut self) {
        let mut members = self.members.values();
        self.shutdown_by
            .take_if(|_| members.all(|it| it.current.epoch == STATIC_LEAVE_EPOCH));
    }
}
