//! Everything that can be wrong with a heartbeat. It is checked before the first record, because records take effect at once.

use std::sync::Arc;

use chronik_model::streams::{Heartbeat, Topology};
use chronik_model::{ErrorCode, IntoBTree};
use chronik_streams::{Layout, Role, Task, Tasks, check_topology};

use super::group::Member;
use super::record::{Metadata, StreamsChange};
use super::{Refusal, StreamsGroup, StreamsHeartbeat, TYPE_NAME};
use crate::group::Step;
use crate::group::epochs::heartbeat::{
    STATIC_LEAVE_EPOCH, check_capacity, check_fits, check_id, check_member_epoch, unknown_member,
};

/// A heartbeat of a member that joins or stays, after all checks.
pub(super) struct Admission {
    pub(super) member_id: Arc<str>,
    /// The static member whose place it takes. That may be itself.
    pub(super) replaces: Option<Arc<str>>,
    /// What it says of itself, if that has to be written.
    pub(super) metadata: Option<Box<Metadata>>,
    /// The group's new topology.
    pub(super) topology: Option<Topology>,
    /// The tasks that it says that it runs.
    pub(super) reported: Option<Tasks>,
}

/// Checks what holds for every group.
pub(super) fn check_request(said: &Heartbeat) -> Result<(), Refusal> {
    if let Some(fault) = fault_of(said) {
        return Err(Refusal::new(ErrorCode::InvalidRequest, fault));
    }
    check_id("GroupId", &said.group_id)?;
    check_id("MemberId", &said.member_id)?;
    let checked = said.topology.as_ref().map_or(Ok(()), check_topology);
    checked.map_err(|fault| Refusal::new(ErrorCode::StreamsInvalidTopology, fault))
}

fn fault_of(said: &Heartbeat) -> Option<&'static str> {
    let joins = said.member_epoch == 0;
    let lists = [&said.active, &said.standby, &said.warmup];
    let given = lists.into_iter().flatten().count();
    let has_tasks = lists.into_iter().flatten().any(|list| !list.is_empty());
    let mut parts = said.topology.iter().flat_map(|it| &it.subtopologies);
    #[rustfmt::skip] // A table has one line for each row.
    let faults = [
        (said.member_id.is_empty(), "MemberId can't be empty."),
        (said.group_id.is_empty(), "GroupId can't be empty."),
        (said.instance_id.as_deref() == Some(""), "InstanceId can't be empty."),
        (said.rack_id.as_deref() == Some(""), "RackId can't be empty."),
        (said.member_epoch < STATIC_LEAVE_EPOCH, "MemberEpoch is invalid."),
        (said.member_epoch == STATIC_LEAVE_EPOCH && said.instance_id.is_none(), "InstanceId can't be null."),
        (parts.any(|it| !it.source_patterns.is_empty()), "A source can not be a regular expression: name the topics."),
        (joins && said.rebalance_timeout_ms == -1, "A member that joins has to send RebalanceTimeoutMs."),
        (joins && (given == 0 || has_tasks), "A member that joins has to send empty lists of tasks."),
        (joins != said.topology.is_some(), "A member sends the topology when it joins, and only then."),
        (given != 0 && given != lists.len(), "A member sends all three lists of tasks, or none."),
    ];
    faults
        .into_iter()
        .find_map(|(holds, fault)| holds.then_some(fault))
}

impl StreamsGroup {
    /// Checks a heartbeat that does not leave.
    pub(super) fn admit(
        &mut self,
        step: &Step<'_>,
        request: &StreamsHeartbeat,
    ) -> Result<Admission, Refusal> {
        let said = &request.said;
        let reported = said
            .active
            .as_ref()
            .zip(said.standby.as_ref())
            .map(|(active, standby)| {
                let standby = Task::all_of(standby).map(|task| (task, Role::Standby));
                standby
                    .chain(Task::all_of(active).map(|task| (task, Role::Active)))
                    .into_btree()
            });
        let (member_id, replaces) = if said.member_epoch == 0 {
            (
                said.member_id.as_str().into(),
                self.check_place(step, said)?,
            )
        } else {
            self.refresh_layout(step.topics);
            let (member_id, member) = self.sender(said)?;
            check_tasks(member, said.member_epoch, reported.as_ref(), &self.layout)?;
            (member_id, None)
        };
        let before = self.members.get(&member_id).filter(|_| replaces.is_none());
        let before = before.map(|member| &member.metadata);
        let metadata = updated(before.cloned().unwrap_or_default(), request);
        let admission = Admission {
            metadata: (before != Some(&metadata)).then(|| Box::new(metadata)),
            topology: self.check_change(said.topology.as_ref())?,
            member_id,
            replaces,
            reported,
        };
        let member =
            StreamsChange::Member(Arc::clone(&admission.member_id), admission.metadata.clone());
        for change in [member, StreamsChange::Topology(admission.topology.clone())] {
            if !change.is_tombstone() {
                check_fits(step, &self.id, &change.encode(&self.id))?;
            }
        }
        Ok(admission)
    }

    /// The member that a heartbeat names, with its id.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID; FENCED_INSTANCE_ID if another member holds the instance id.
    pub(super) fn sender(&self, said: &Heartbeat) -> Result<(Arc<str>, &Member), Refusal> {
        let found = self.members.get_key_value(said.member_id.as_str());
        if let Some((member_id, member)) = found
            && (said.instance_id.is_none() || said.instance_id == member.metadata.instance_id)
        {
            return Ok((Arc::clone(member_id), member));
        }
        Err(match self.holder_of_instance(said) {
            Some((holder, _)) => {
                let text = format!("Member {holder} has the instance id now.");
                Refusal::new(ErrorCode::FencedInstanceId, text)
            }
            None => unknown_member(&self.id, &said.member_id),
        })
    }

    fn holder_of_instance(&self, said: &Heartbeat) -> Option<(&Arc<str>, &Member)> {
        said.instance_id.as_ref()?;
        (self.members.iter()).find(|(_, member)| member.metadata.instance_id == said.instance_id)
    }

    /// Checks that the group has a place for a member that joins. Returns the static member that has kept it.
    fn check_place(&self, step: &Step<'_>, said: &Heartbeat) -> Result<Option<Arc<str>>, Refusal> {
        let known = self.members.get(said.member_id.as_str());
        if known.is_some_and(|member| member.metadata.instance_id != said.instance_id) {
            let text = "A member can not change its InstanceId.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        match self.holder_of_instance(said) {
            // It is away, or a crash has cut its removal short.
            Some((holder, member)) if member.current.epoch < 0 => Ok(Some(Arc::clone(holder))),
            Some(_) | None if known.is_some() => Ok(None),
            Some((holder, _)) => {
                let text = format!("Member {holder} has the instance id, and has not left.");
                Err(Refusal::new(ErrorCode::UnreleasedInstanceId, text))
            }
            None => {
                let most = step.config.streams_max_size;
                check_capacity(TYPE_NAME, self.members.len(), most).map(|()| None)
            }
        }
    }

    /// The topology that the group has to take. A member with an older one may join, and is told so by a status.
    fn check_change(&self, brought: Option<&Topology>) -> Result<Option<Topology>, Refusal> {
        let Some(mut brought) = brought.cloned() else {
            return Ok(None);
        };
        brought
            .subtopologies
            .sort_by(|left, right| left.id.cmp(&right.id));
        match &self.topology {
            Some(own) if *own == brought => Ok(None),
            Some(own) if !self.members.is_empty() && own.epoch > brought.epoch => Ok(None),
            Some(_) if !self.members.is_empty() => Err(Refusal::new(
                ErrorCode::InvalidRequest,
                format!(
                    "The members of group {} have another topology. Stop all of them, wait until the \
                     group is empty, and start the new version then.",
                    self.id
                ),
            )),
            Some(_) | None => Ok(Some(brought)),
        }
    }
}

/// Checks the epoch and the tasks that a member sends. Its previous epoch passes if it runs nothing but its assignment: the reply
/// that told the new epoch may have been lost.
fn check_tasks(
    member: &Member,
    epoch: i32,
    reported: Option<&Tasks>,
    layout: &Layout,
) -> Result<(), Refusal> {
    let current = &member.current;
    check_member_epoch(TYPE_NAME, epoch, current.epoch, || {
        let is_assigned = |(task, role)| current.assigned.get(task).map(|it| &it.0) == Some(role);
        epoch == current.previous_epoch && reported.is_some_and(|it| it.iter().all(is_assigned))
    })?;
    // A source that was made anew may have fewer partitions than the member has tasks.
    let exists = |task: &Task| {
        layout.has(task)
            || current.assigned.contains_key(task)
            || current.revoking.contains_key(task)
    };
    match reported
        .into_iter()
        .flat_map(Tasks::keys)
        .find(|task| !exists(task))
    {
        Some(Task {
            subtopology,
            partition,
        }) if layout.trouble.is_none() => {
            let text = format!("The topology has no task {subtopology}_{partition}.");
            Err(Refusal::new(ErrorCode::InvalidRequest, text))
        }
        Some(_) | None => Ok(()),
    }
}

/// What the request does not mention stays.
fn updated(before: Metadata, request: &StreamsHeartbeat) -> Metadata {
    let said = &request.said;
    Metadata {
        instance_id: said.instance_id.clone().or(before.instance_id),
        rack_id: said.rack_id.clone().or(before.rack_id),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout_ms: match said.rebalance_timeout_ms {
            -1 => before.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        topology_epoch: (said.topology.as_ref()).map_or(before.topology_epoch, |it| it.epoch),
        process_id: said.process_id.clone().unwrap_or(before.process_id),
        endpoint: said.endpoint.clone().or(before.endpoint),
        client_tags: said.client_tags.clone().unwrap_or(before.client_tags),
    }
}
