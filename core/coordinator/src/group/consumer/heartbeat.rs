//! ConsumerGroupHeartbeat: joining, staying and leaving (KIP-848).
//!
//! Everything that can be refused is checked before the first record is made, because records take
//! effect as they are made.

use std::sync::Arc;

use chronik_model::{ErrorCode, IntoBTree};

use super::member::{Member, MemberMetadata};
use super::partitions::to_assignments;
use super::validate::{check_epoch, check_regex, check_request, check_room, check_size};
use super::{ConsumerChange, ConsumerGroup, Refusal, TYPE_NAME};
use crate::group::epochs::heartbeat::{
    LEAVE_EPOCH, STATIC_LEAVE_EPOCH, new_member_id, unknown_member,
};
use crate::group::request::ConsumerHeartbeat;
use crate::group::response::ConsumerHeartbeatResponse;
use crate::group::{Groups, Step};

/// A heartbeat that passed all checks.
pub(super) struct Admission {
    pub(super) member_id: Arc<str>,
    /// The member before this request.
    pub(super) before: Member,
    /// Whether the group does not know the member yet, not even by its instance id.
    pub(super) is_new: bool,
    /// The member that had the instance id before.
    pub(super) replaces: Option<Arc<str>>,
}

impl Groups {
    /// ConsumerGroupHeartbeat. A member that joins makes the group, or converts a classic one where that is allowed.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        request: &ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResponse, Refusal> {
        check_request(request, step.config)?;
        let group_id = request.group_id.as_str();
        let leaves = matches!(request.member_epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH);
        match self.of_mut::<ConsumerGroup>(group_id) {
            Some(group) if leaves => return group.leave_by_heartbeat(step, request),
            Some(group) => return group.stay(step, request),
            None if leaves => return Err(self.not_found(group_id, TYPE_NAME)),
            // Kafka says GROUP_ID_NOT_FOUND, which ends a consumer. After a restore its group has offsets only.
            None if request.member_epoch != 0 => {
                return Err(unknown_member(group_id, &request.member_id));
            }
            None => {}
        }
        if self.get(group_id).is_some() {
            check_regex(None, request.subscribed_topic_regex.as_deref())?;
            let metadata = Box::new(updated_metadata(&Member::default(), request));
            let joins = ConsumerChange::Member(request.member_id.as_str().into(), Some(metadata));
            check_size(step, group_id, &joins)?;
            self.upgrade(step, group_id)?;
        }
        if let Some(group) = self.of_mut::<ConsumerGroup>(group_id) {
            return group.stay(step, request);
        }
        let mut group = ConsumerGroup::new(group_id.into());
        let result = group.stay(step, request);
        assert_eq!(
            result.is_err(),
            group.members.is_empty(),
            "a refusal writes nothing"
        );
        if result.is_ok() {
            self.insert(Box::new(group));
        }
        result
    }
}

impl ConsumerGroup {
    /// A member joins, or says that it is there.
    fn stay(
        &mut self,
        step: &mut Step<'_>,
        request: &ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResponse, Refusal> {
        let admission = self.admit(step, request)?;
        let member_id = &admission.member_id;
        let metadata = updated_metadata(&admission.before, request);
        let subscription_changed = self.update_member(step, &admission, metadata)?;
        self.maybe_assign(step);
        let reported = request.owned_partitions.as_deref();
        self.reconcile_member(step, member_id, subscription_changed, reported)?;
        self.restart_session(step, member_id);
        let current = &self.member(member_id).current;
        let has_subscription =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let is_full = request.rebalance_timeout_ms != -1
            && has_subscription
            && request.owned_partitions.is_some();
        let tell = request.member_epoch == 0
            || is_full
            || current.assigned != admission.before.current.assigned;
        Ok(ConsumerHeartbeatResponse {
            member_id: member_id.to_string(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: step.config.times(&self.id).heartbeat_interval_ms,
            assignment: tell.then(|| to_assignments(&current.assigned)),
        })
    }

    /// Finds the member, and checks all that can be wrong.
    fn admit(
        &self,
        step: &mut Step<'_>,
        request: &ConsumerHeartbeat,
    ) -> Result<Admission, Refusal> {
        let member_id: Arc<str> = match request.member_id.as_str() {
            "" => new_member_id(step.rng),
            member_id => member_id.into(),
        };
        let is_member = self.members.contains_key(&member_id);
        check_room(self.members.len(), is_member, step.config)?;
        check_regex(Some(self), request.subscribed_topic_regex.as_deref())?;
        let instance_id = request.instance_id.as_deref();
        if request.member_epoch != 0 {
            let (_, member) = self.sender(&member_id, instance_id)?;
            check_epoch(
                member,
                request.member_epoch,
                request.owned_partitions.as_deref(),
            )?;
            return Ok(self.admission(member_id, None));
        }
        let holder = instance_id.and_then(|id| self.static_members.get(id));
        if let Some((instance_id, holder)) = instance_id.zip(holder) {
            let member = self.member(holder);
            // A classic member does not say that it leaves, so its successor need not wait for that. The holder itself has
            // to leave as well, or to wait for the end of its session: nobody can tell it from another process.
            if member.current.epoch != STATIC_LEAVE_EPOCH && !member.uses_classic_protocol() {
                return Err(Refusal::new(
                    ErrorCode::UnreleasedInstanceId,
                    format!(
                        "Static member {member_id} with instance id {instance_id} cannot join the \
                         group because the instance id is owned by {holder} member."
                    ),
                ));
            }
        }
        Ok(self.admission(member_id, holder))
    }

    /// A member leaves for good, or a static member for a while.
    fn leave_by_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        request: &ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResponse, Refusal> {
        let (member_id, member) =
            self.sender(&request.member_id, request.instance_id.as_deref())?;
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            let mut away = member.current.clone();
            away.epoch = STATIC_LEAVE_EPOCH;
            away.pending_revocation.clear();
            // Whoever takes the instance id over may commit what its predecessor consumed.
            for epoch in away
                .assigned
                .values_mut()
                .flat_map(|topic| topic.values_mut())
            {
                *epoch = 0;
            }
            let change = ConsumerChange::CurrentMember(member_id, Some(away));
            self.emit(step, [change]);
        } else {
            self.fence_members(step, [member_id].into());
        }
        Ok(ConsumerHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }

    /// Admits `member_id`. A static member that `replaces` another begins with all that the other has, at epoch 0.
    pub(super) fn admission(&self, member_id: Arc<str>, replaces: Option<&Arc<str>>) -> Admission {
        let known = self.members.get(replaces.unwrap_or(&member_id));
        let mut before = known.cloned().unwrap_or_default();
        if replaces.is_some() {
            (before.current.epoch, before.current.previous_epoch) = (0, 0);
        }
        Admission {
            member_id,
            before,
            is_new: known.is_none(),
            replaces: replaces.cloned(),
        }
    }

    /// The member that a request names, with its id.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID; FENCED_INSTANCE_ID if another member holds the instance id.
    pub(super) fn sender(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(Arc<str>, &Member), Refusal> {
        if let Some(instance_id) = instance_id {
            let holder = self.static_members.get(instance_id).ok_or_else(|| {
                let text = format!("Instance id {instance_id} is unknown.");
                Refusal::new(ErrorCode::UnknownMemberId, text)
            })?;
            if **holder != *member_id {
                let text = format!(
                    "Static member {member_id} with instance id {instance_id} was fenced by member {holder}."
                );
                return Err(Refusal::new(ErrorCode::FencedInstanceId, text));
            }
        }
        let found = self.members.get_key_value(member_id);
        let (id, member) = found.ok_or_else(|| unknown_member(&self.id, member_id))?;
        Ok((Arc::clone(id), member))
    }
}

/// What the member says of itself, with what this request does not mention as before.
fn updated_metadata(before: &Member, request: &ConsumerHeartbeat) -> MemberMetadata {
    let mut metadata = before.metadata.clone();
    let update = |field: &mut Option<String>, said: &Option<String>| {
        if said.is_some() {
            field.clone_from(said);
        }
    };
    update(&mut metadata.instance_id, &request.instance_id);
    update(&mut metadata.rack_id, &request.rack_id);
    update(&mut metadata.assignor, &request.server_assignor);
    update(&mut metadata.topic_regex, &request.subscribed_topic_regex);
    if request.rebalance_timeout_ms != -1 {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        metadata.topic_names = names.iter().cloned().into_btree();
    }
    metadata.client_id.clone_from(&request.client_id);
    metadata.client_host.clone_from(&request.client_host);
    metadata.classic = None;
    metadata
}
