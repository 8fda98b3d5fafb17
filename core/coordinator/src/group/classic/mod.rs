//! Groups of the classic protocol: members join, one of them leads and assigns, all fetch what they
//! were assigned.
//!
//! [`ClassicGroup`] keeps the state; how it moves is written in `join`, `rebalance`, `sync` and
//! `members`. Only what a group metadata record holds is durable: the
//! generation that last got its assignment. A rebalance on its way is soft state, and starts anew
//! after loading.

mod describe;
mod invariants;
mod join;
mod member;
mod members;
mod offsets;
mod protocols;
mod rebalance;
pub(crate) mod record;
mod state;
mod static_join;
mod subscription;
mod sync;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_model::usage::tree_bytes;

pub(crate) use member::{Member, Protocols};
pub(crate) use state::ClassicState;
pub(crate) use timers::ClassicTimer;

use super::usage::member_bytes;
use crate::group::classic::record::GroupMetadataValue;
use crate::group::consumer::embedded::read_assignment;
use crate::group::status::Assigned;
use crate::group::{ClassicApi, CoordinatorRecord, Group, GroupTimer, Step, Timers};
use rebalance::InitialWait;

const TYPE_NAME: &str = "classic";

/// Protocol type of Kafka's consumers.
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// A group of the classic protocol.
#[derive(Debug)]
pub(crate) struct ClassicGroup {
    id: Arc<str>,
    state: ClassicState,
    /// The state before this one.
    previous: ClassicState,
    /// Wall clock of the last change of state in ms, where known.
    state_ms: Option<i64>,
    /// None until a first member joined.
    protocol_type: Option<Arc<str>>,
    /// Chosen for this generation.
    protocol: Option<Arc<str>>,
    generation: i32,
    leader: Option<Arc<str>>,
    members: BTreeMap<Arc<str>, Member>,
    /// Member ids by group instance id.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Members that were told their id and have not joined with it.
    pending: BTreeSet<Arc<str>>,
    /// Members of this generation that have not asked for their assignment.
    pending_sync: BTreeSet<Arc<str>>,
    /// Number of members with a JoinGroup that waits.
    awaiting_join: usize,
    /// Number of members that support a protocol.
    support: BTreeMap<Arc<str>, usize>,
    /// Topics that members read, where that is known.
    subscribed: Option<BTreeSet<Box<str>>>,
    /// The first rebalance of an empty group waits for more members.
    initial_wait: Option<InitialWait>,
}

impl Group for ClassicGroup {
    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn type_name(&self) -> &'static str {
        TYPE_NAME
    }

    fn state_name(&self) -> &'static str {
        self.state.name()
    }

    fn protocol_type(&self) -> Option<&str> {
        self.protocol_type.as_deref()
    }

    fn assigned(&self) -> Assigned {
        let members = self.members.values().filter(|_| self.is_of_consumers());
        let assignments = members.filter_map(|it| read_assignment(&it.assignment).ok());
        Assigned {
            by_name: assignments.flat_map(|it| it.partitions).collect(),
            by_id: Vec::new(),
        }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn member_bytes(&self) -> usize {
        /// The protocols, the subscribed topics and the timers of a group that has members.
        const SHARED_BYTES: usize = 900;
        let members = self.members.iter().map(|(id, it)| {
            let protocols = it
                .protocols
                .iter()
                .map(|(name, said)| name.len() + said.len());
            member_bytes(id, &it.client_id) + protocols.sum::<usize>() + it.assignment.len()
        });
        let pending = self.pending.iter().map(|id| member_bytes(id, ""));
        members.chain(pending).sum::<usize>()
            + tree_bytes::<(Arc<str>, Member)>(self.members.len())
            + usize::from(!self.members.is_empty()) * SHARED_BYTES
    }

    fn knows(&self, member_id: &str, instance_id: Option<&str>) -> bool {
        self.members.contains_key(member_id)
            || self.pending.contains(member_id)
            || instance_id.is_some_and(|it| self.static_members.contains_key(it))
    }

    fn is_empty(&self) -> bool {
        self.state == ClassicState::Empty
    }

    fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let (group_id, value) = (Arc::clone(&self.id), None);
        vec![CoordinatorRecord::GroupMetadata { group_id, value }]
    }

    fn classic_api(&mut self) -> Option<&mut dyn ClassicApi> {
        Some(self)
    }

    fn timer_due(&mut self, step: &mut Step<'_>, timer: GroupTimer) {
        match timer {
            GroupTimer::Classic(ClassicTimer::Session(id)) => self.session_due(step, &id),
            GroupTimer::Classic(ClassicTimer::Join) => self.join_due(step),
            GroupTimer::Classic(ClassicTimer::Sync) => self.sync_due(step),
            GroupTimer::Member(..) => {}
        }
    }

    fn cancel_timers(&self, timers: &mut Timers) {
        timers.cancel(&self.key(ClassicTimer::Join));
        timers.cancel(&self.key(ClassicTimer::Sync));
        for member_id in self.members.keys().chain(&self.pending) {
            timers.cancel(&self.session_key(member_id));
        }
    }

    fn invariants(&self, timers: &Timers) {
        self.check_indexes();
        self.check_waiting(timers);
    }
}

impl ClassicGroup {
    /// A group without members, and no record yet.
    pub(crate) const fn new(id: Arc<str>) -> Self {
        Self {
            id,
            state: ClassicState::Empty,
            previous: ClassicState::Empty,
            state_ms: None,
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            awaiting_join: 0,
            support: BTreeMap::new(),
            subscribed: None,
            initial_wait: None,
        }
    }

    /// Takes in a record: the group is as it says, and those of its members that are known already
    /// keep who waits for them.
    pub(crate) fn install(&mut self, value: GroupMetadataValue) {
        let protocol: Arc<str> = value.protocol.as_deref().unwrap_or_default().into();
        let mut known = std::mem::take(&mut self.members);
        for record in value.members {
            let member_id = Arc::clone(&record.member_id);
            let mut member = Member::from_record(&protocol, record);
            if let Some(before) = known.remove(&member_id) {
                member.keep_soft_state(&protocol, before);
            }
            self.members.insert(member_id, member);
        }
        self.protocol_type = (!value.protocol_type.is_empty()).then(|| value.protocol_type.into());
        self.protocol = value.protocol.map(|_| protocol);
        self.generation = value.generation;
        self.state_ms = (value.state_ms != -1).then_some(value.state_ms);
        self.leader = value
            .leader
            .filter(|leader| self.members.contains_key(leader))
            .or_else(|| self.members.keys().next().cloned());
        self.previous = self.state;
        self.state = if self.members.is_empty() {
            ClassicState::Empty
        } else {
            ClassicState::Stable
        };
        self.recount();
        self.subscribed = self.subscribed_topics();
    }

    /// Emits a record of this group, and takes it in.
    pub(crate) fn store(&mut self, step: &mut Step<'_>, value: GroupMetadataValue) {
        (step.out).emit(&self.id, record::encode(&self.id, Some(&value)));
        self.install(value);
    }

    /// The same if the batch of this step has room for the record. Says whether it has.
    fn try_store(&mut self, step: &mut Step<'_>, value: GroupMetadataValue) -> bool {
        let record = record::encode(&self.id, Some(&value));
        let has_room = step.has_room_for([&record]);
        if has_room {
            step.out.emit(&self.id, record);
            self.install(value);
        }
        has_room
    }

    /// Makes what follows from the members anew.
    fn recount(&mut self) {
        self.static_members.clear();
        self.support.clear();
        self.awaiting_join = 0;
        for (member_id, member) in &self.members {
            if let Some(instance_id) = &member.instance_id {
                let (instance_id, member_id) = (Arc::clone(instance_id), Arc::clone(member_id));
                self.static_members.insert(instance_id, member_id);
            }
            for (name, _) in &member.protocols {
                *self.support.entry(Arc::clone(name)).or_default() += 1;
            }
            self.awaiting_join += usize::from(member.joining.is_some());
        }
    }

    /// The record of this group as it is.
    fn record(&self, state_ms: i64) -> GroupMetadataValue {
        self.record_with(state_ms, |_, member| member.assignment.clone())
    }

    /// The record of this group, with what `assignment` says of each member.
    fn record_with(
        &self,
        state_ms: i64,
        assignment: impl Fn(&str, &Member) -> Bytes,
    ) -> GroupMetadataValue {
        let protocol = self.protocol.as_deref();
        let member = |(id, member): (&Arc<str>, &Member)| {
            member.to_record(id, protocol.unwrap_or_default(), assignment(id, member))
        };
        GroupMetadataValue {
            protocol_type: self.protocol_type().unwrap_or_default().to_owned(),
            generation: self.generation,
            protocol: protocol.map(str::to_owned),
            leader: self.leader.clone(),
            state_ms,
            members: self.members.iter().map(member).collect(),
        }
    }

    /// Generation; 0 before the first.
    pub(crate) const fn generation(&self) -> i32 {
        self.generation
    }

    /// Chosen for this generation.
    pub(crate) fn protocol(&self) -> Option<&str> {
        self.protocol.as_deref()
    }

    /// Members by id.
    pub(crate) const fn members(&self) -> &BTreeMap<Arc<str>, Member> {
        &self.members
    }

    /// Whether its members are Kafka's consumers.
    pub(crate) fn is_of_consumers(&self) -> bool {
        self.protocol_type() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether who says to be this member is it.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID.
    fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if **known != *member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    fn check_generation(&self, generation: i32) -> Result<(), ErrorCode> {
        let is_current = generation == self.generation;
        is_current.then_some(()).ok_or(ErrorCode::IllegalGeneration)
    }

    fn member_ids(&self) -> Vec<Arc<str>> {
        self.members.keys().cloned().collect()
    }

    fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    fn all_joined(&self) -> bool {
        self.members.len() == self.awaiting_join && self.pending.is_empty()
    }

    /// How long a rebalance waits, in ms.
    fn rebalance_timeout_ms(&self) -> i64 {
        let longest = self.members.values().map(|m| m.rebalance_timeout_ms).max();
        i64::from(longest.unwrap_or(0).max(0))
    }

    fn transition(&mut self, state: ClassicState, wall_ms: i64) {
        assert_ne!(self.state, state, "a transition changes the state");
        self.previous = self.state;
        self.state = state;
        self.state_ms = Some(wall_ms);
    }

    /// Adds a member; the first of all leads.
    fn add(&mut self, member_id: &Arc<str>, protocol_type: &str, member: Member) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.into());
        }
        if let Some(instance_id) = &member.instance_id {
            let (instance_id, member_id) = (Arc::clone(instance_id), Arc::clone(member_id));
            self.static_members.insert(instance_id, member_id);
        }
        self.count_support(&member.protocols);
        self.awaiting_join += usize::from(member.joining.is_some());
        self.pending.remove(member_id);
        self.leader.get_or_insert_with(|| Arc::clone(member_id));
        let before = self.members.insert(Arc::clone(member_id), member);
        assert!(before.is_none(), "a member is added once");
    }

    /// Removes a member, or one that was only told its id. Another member leads where it did.
    fn remove(&mut self, member_id: &str) {
        self.pending.remove(member_id);
        self.pending_sync.remove(member_id);
        let Some(member) = self.members.remove(member_id) else {
            return;
        };
        let waits = member.joining.is_some() || member.syncing.is_some();
        assert!(!waits, "a request would never be answered");
        self.discount_support(&member.protocols);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove(instance_id);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    fn count_support(&mut self, protocols: &Protocols) {
        for (name, _) in protocols {
            *self.support.entry(Arc::clone(name)).or_default() += 1;
        }
    }

    fn discount_support(&mut self, protocols: &Protocols) {
        for (name, _) in protocols {
            let count = self.support.get_mut(name).expect("it was counted");
            *count -= 1;
            if *count == 0 {
                self.support.remove(name);
            }
        }
    }
}
