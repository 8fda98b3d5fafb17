//! Members that speak the classic protocol to a consumer group: JoinGroup, SyncGroup, Heartbeat and
//! LeaveGroup.
//!
//! Nobody leads and nobody waits here. A member's generation is its epoch, JoinGroup is where its
//! assignment is reconciled, SyncGroup where it is told. Heartbeat asks it to join again where the
//! target moved on, where it has to give partitions back, or where partitions it waits for are free.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::{ErrorCode, IntoBTree};

use super::embedded::{
    self, Named, PROTOCOL_TYPE, Subscription, read_subscription, write_assignment,
};
use super::member::{ClassicMetadata, Member, MemberMetadata};
use super::validate::check_room;
use super::{ConsumerGroup, MemberState, Owned};
use crate::group::config::GroupConfig;
use crate::group::epochs::heartbeat::{MemberTimer, check_id, new_member_id};
use crate::group::request::{Heartbeat, JoinGroup, LeavingMember, SyncGroup, TopicAssignment};
use crate::group::response::{GroupResponse, JoinResponse, SyncResponse};
use crate::group::{ClassicApi, Step};
use crate::outcome::Waiter;
use crate::topics::Topics;

impl ClassicApi for ConsumerGroup {
    fn join(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup) {
        let failed = |error| JoinResponse::failed(&request.member_id, error);
        let response = self.classic_join(step, request).unwrap_or_else(failed);
        step.reply(waiter, GroupResponse::Join(response));
    }

    fn sync(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &SyncGroup) {
        let response = (self.classic_sync(step, request)).unwrap_or_else(SyncResponse::failed);
        step.reply(waiter, GroupResponse::Sync(response));
    }

    fn heartbeat(&mut self, step: &mut Step<'_>, request: &Heartbeat) -> Result<(), ErrorCode> {
        let instance_id = request.group_instance_id.as_deref();
        let (member_id, _) =
            self.classic_sender(&request.member_id, instance_id, request.generation_id)?;
        // Nobody else may be left to ask for a new assignment.
        self.maybe_assign(step);
        let current = &self.member(&member_id).current;
        let has_to_join = current.epoch < self.epochs.target_epoch()
            || match current.state {
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => !self.waits_for_others(&member_id),
                MemberState::Stable | MemberState::Unknown => false,
            };
        self.restart_session(step, &member_id);
        if !has_to_join {
            return Ok(());
        }
        self.await_join(step, &member_id);
        Err(ErrorCode::RebalanceInProgress)
    }

    /// An administrator may also remove members of the consumer protocol this way.
    fn leave(&mut self, step: &mut Step<'_>, members: &[LeavingMember]) -> Vec<ErrorCode> {
        let mut leaving = BTreeSet::new();
        let codes = members.iter().map(|member| {
            let found = self.leaver(member).map(|id| leaving.insert(id));
            found.err().unwrap_or(ErrorCode::None)
        });
        let codes = codes.collect();
        self.fence_members(step, leaving);
        codes
    }
}

impl ConsumerGroup {
    fn classic_join(
        &mut self,
        step: &mut Step<'_>,
        request: &JoinGroup,
    ) -> Result<JoinResponse, ErrorCode> {
        let is_unknown = request.member_id.is_empty();
        let member_id = if is_unknown {
            new_member_id(step.rng)
        } else {
            request.member_id.as_str().into()
        };
        self.check_classic_join(step.config, &member_id, request)?;
        let instance_id = request.group_instance_id.as_deref();
        if is_unknown && instance_id.is_none() && request.requires_known_member_id {
            let error = ErrorCode::MemberIdRequired;
            return Ok(JoinResponse::failed(&member_id, error));
        }
        let subscription =
            first_subscription(request).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        if !is_unknown && instance_id.is_some() {
            self.sender(&member_id, instance_id)?;
        }
        let former =
            (instance_id.filter(|_| is_unknown)).and_then(|id| self.static_members.get(id));
        let downgrades = former.is_some_and(|former| {
            let only = [Arc::clone(former)].into();
            !self.member(former).uses_classic_protocol()
                && self.may_downgrade(step.config, &only, self.members.len())
        });
        let admission = self.admission(member_id, former);
        let member_id = &admission.member_id;
        let metadata = joined_metadata(&admission.before, request, &subscription);
        let subscription_changed = self.update_member(step, &admission, metadata)?;
        let owned = by_id(&subscription.owned, step.topics);
        if !downgrades {
            self.maybe_assign(step);
        }
        self.reconcile_member(step, member_id, subscription_changed, Some(&owned))?;
        let response = JoinResponse {
            error: ErrorCode::None,
            generation_id: self.member(member_id).current.epoch,
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: request.protocols.first().map(|(name, _)| name.clone()),
            leader: String::new(),
            member_id: member_id.to_string(),
            skip_assignment: false,
            members: Vec::new(),
        };
        (step.timers).cancel(&MemberTimer::Join.key(&self.id, member_id));
        // A target that is out of date makes everyone join the classic group anew.
        if !downgrades || !self.downgrade(step, &BTreeSet::new(), self.epochs.is_assigning()) {
            self.restart_session(step, member_id);
            let key = MemberTimer::Sync.key(&self.id, member_id);
            step.set_timer(key, request.rebalance_timeout_ms);
        }
        Ok(response)
    }

    fn check_classic_join(
        &self,
        config: &GroupConfig,
        member_id: &str,
        request: &JoinGroup,
    ) -> Result<(), ErrorCode> {
        if !config.allows_session(request.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if !config.allow_upgrade && !config.allow_downgrade {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        check_id("MemberId", member_id)?;
        let is_member = self.members.contains_key(member_id);
        check_room(self.members.len(), is_member, config)?;
        (self.supports(request).then_some(())).ok_or(ErrorCode::InconsistentGroupProtocol)
    }

    /// A classic member asks for its assignment.
    fn classic_sync(
        &self,
        step: &mut Step<'_>,
        request: &SyncGroup,
    ) -> Result<SyncResponse, ErrorCode> {
        let instance_id = request.group_instance_id.as_deref();
        let (member_id, classic) =
            self.classic_sender(&request.member_id, instance_id, request.generation_id)?;
        let (name, metadata) = classic
            .protocols
            .first()
            .ok_or(ErrorCode::UnknownMemberId)?;
        let other_type = (request.protocol_type.as_deref()).is_some_and(|it| it != PROTOCOL_TYPE);
        let other_name = request.protocol_name.as_ref().is_some_and(|it| it != name);
        if other_type || other_name {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let current = &self.member(&member_id).current;
        if current.epoch < self.epochs.target_epoch()
            && current.state != MemberState::UnrevokedPartitions
        {
            self.await_join(step, &member_id);
            return Err(ErrorCode::RebalanceInProgress);
        }
        (step.timers).cancel(&MemberTimer::Sync.key(&self.id, &member_id));
        self.restart_session(step, &member_id);
        let version = embedded::version(metadata).unwrap_or(0);
        Ok(SyncResponse {
            error: ErrorCode::None,
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: write_assignment(version, &by_name(&current.assigned, step.topics)),
        })
    }

    /// Whether a classic member with these protocols can be in the group: there has to be one that
    /// all classic members support.
    fn supports(&self, request: &JoinGroup) -> bool {
        let classic: Vec<&ClassicMetadata> = self
            .members
            .values()
            .filter_map(|member| member.metadata.classic.as_ref())
            .collect();
        let by_all = |name: &str| {
            let mut members = classic.iter();
            members.all(|member| member.protocols.iter().any(|(known, _)| known == name))
        };
        request.protocol_type == PROTOCOL_TYPE
            && request.protocols.iter().any(|(name, _)| by_all(name))
    }

    /// The id of the classic member that a request names, and what that member joined with.
    fn classic_sender(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation_id: i32,
    ) -> Result<(Arc<str>, &ClassicMetadata), ErrorCode> {
        let (member_id, member) = self.sender(member_id, instance_id)?;
        let classic = (member.metadata.classic.as_ref()).ok_or(ErrorCode::UnknownMemberId)?;
        if member.current.epoch != generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok((member_id, classic))
    }

    fn leaver(&self, leaving: &LeavingMember) -> Result<Arc<str>, ErrorCode> {
        match (
            leaving.member_id.as_str(),
            leaving.group_instance_id.as_deref(),
        ) {
            // An administrator names the instance only.
            ("", Some(instance_id)) => {
                (self.static_members.get(instance_id).cloned()).ok_or(ErrorCode::UnknownMemberId)
            }
            (member_id, instance_id) => Ok(self.sender(member_id, instance_id)?.0),
        }
    }
}

fn first_subscription(request: &JoinGroup) -> Option<Subscription> {
    read_subscription(&request.protocols.first()?.1).ok()
}

fn joined_metadata(
    before: &Member,
    request: &JoinGroup,
    subscription: &Subscription,
) -> MemberMetadata {
    let before = &before.metadata;
    // Copies, which do not hold on to the request's buffer.
    let protocols = request
        .protocols
        .iter()
        .map(|(name, metadata)| (name.clone(), bytes::Bytes::copy_from_slice(metadata)));
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        -1 => before.rebalance_timeout_ms,
        timeout_ms => timeout_ms,
    };
    MemberMetadata {
        instance_id: request
            .group_instance_id
            .clone()
            .or_else(|| before.instance_id.clone()),
        rack_id: subscription
            .rack_id
            .clone()
            .or_else(|| before.rack_id.clone()),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        topic_names: subscription.topics.iter().cloned().into_btree(),
        topic_regex: Some(String::new()),
        rebalance_timeout_ms,
        assignor: before.assignor.clone(),
        classic: Some(ClassicMetadata {
            session_timeout_ms: request.session_timeout_ms,
            protocols: protocols.collect(),
        }),
    }
}

fn by_id(named: &Named, topics: &dyn Topics) -> Vec<TopicAssignment> {
    let known = named.iter().filter_map(|(name, partitions)| {
        Some(TopicAssignment {
            topic_id: topics.by_name(name)?.id,
            partitions: partitions.clone(),
        })
    });
    known.collect()
}

fn by_name(owned: &Owned, topics: &dyn Topics) -> Named {
    let known = owned.iter().filter_map(|(id, partitions)| {
        let name = topics.by_id(*id)?.name.to_owned();
        Some((name, partitions.keys().copied().collect()))
    });
    known.into_btree()
}
