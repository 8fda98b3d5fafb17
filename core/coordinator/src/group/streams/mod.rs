//! Streams groups (KIP-1071): the broker divides the tasks of a Kafka Streams application among its threads.
//!
//! A heartbeat is checked as a whole first (`validate`). It then brings the member and the topology up to date (`heartbeat`).
//! The group epoch grows where members, topics or settings have changed, a target is computed for that epoch, and the member
//! goes one step towards it (`assignment`). The crate `chronik_streams` has the arithmetic.
//!
//! **Invariant**: no two members are told to have a task active at a time, and no two members of a process to have it at all.
//!
//! **Invariant**: the group epoch is written before the members that ask for it, and the epoch of a target after its parts. A
//! crash can cut a step of several batches, and the group then computes the target again.

mod assignment;
mod describe;
mod endpoints;
mod group;
mod heartbeat;
mod offsets;
pub(crate) mod record;
mod validate;

use std::sync::Arc;

use chronik_model::ErrorCode;
use chronik_model::streams::{DescribedGroup, Heartbeat, HeartbeatReply, InternalTopic};
use chronik_model::usage::tree_bytes;

pub(crate) use group::StreamsGroup;
use record::StreamsChange;

use super::epochs::heartbeat::MemberTimer;
use super::response::Refusal;
use super::status::Assigned;
use super::usage::member_bytes;
use super::{CoordinatorRecord, Group, GroupTimer, Groups, Step, Timers};
use crate::machine::Appends;

const TYPE_NAME: &str = "streams";

/// What a streams group is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsRequest {
    /// StreamsGroupHeartbeat.
    Heartbeat(Box<StreamsHeartbeat>),
    /// StreamsGroupDescribe, for the group with this id.
    Describe(String),
}

/// A heartbeat with its sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsHeartbeat {
    /// What the member says.
    pub said: Heartbeat,
    /// Client id of the request, or empty.
    pub client_id: String,
    /// Address of the client, as descriptions show it ("/127.0.0.1").
    pub client_host: String,
}

/// The answer to a [`StreamsRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsResponse {
    /// The reply, and the internal topics that the caller shall create with the member's rights.
    Heartbeat(Box<HeartbeatReply>, Vec<InternalTopic>),
    /// The group.
    Described(Box<DescribedGroup>),
    /// Nothing has changed. The text is for people.
    Refused(ErrorCode, String),
}

impl StreamsRequest {
    pub(crate) fn group_id(&self) -> &String {
        match self {
            Self::Heartbeat(request) => &request.said.group_id,
            Self::Describe(group_id) => group_id,
        }
    }

    /// Whether it may bring a new member.
    pub(crate) const fn joins(&self) -> bool {
        matches!(self, Self::Heartbeat(request) if request.said.member_epoch == 0)
    }

    pub(crate) const fn appends(&self) -> Appends {
        match self {
            Self::Heartbeat(_) if self.joins() => Appends::Records,
            Self::Heartbeat(_) => Appends::Little,
            Self::Describe(_) => Appends::Nothing,
        }
    }
}

impl Groups {
    /// Serves a request to a streams group.
    pub(crate) fn serve_streams(
        &mut self,
        step: &mut Step<'_>,
        request: &StreamsRequest,
    ) -> StreamsResponse {
        let served = match request {
            StreamsRequest::Heartbeat(request) => self.streams_heartbeat(step, request),
            StreamsRequest::Describe(group_id) => match self.of::<StreamsGroup>(group_id) {
                Some(group) => Ok(StreamsResponse::Described(Box::new(
                    group.describe(step.topics),
                ))),
                None => Err(self.not_found(group_id, TYPE_NAME)),
            },
        };
        served.unwrap_or_else(|Refusal { code, message }| StreamsResponse::Refused(code, message))
    }
}

impl Group for StreamsGroup {
    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn type_name(&self) -> &'static str {
        TYPE_NAME
    }

    /// It follows from the records alone, so a load does not change it.
    fn state_name(&self) -> &'static str {
        let mut members = self.members.values();
        if self.is_empty() {
            "Empty"
        } else if self.basis.ready_topology.is_none() {
            "NotReady"
        } else if self.epochs.is_assigning() {
            "Assigning"
        } else if members.all(|member| member.current.has_reached(self.target_epoch())) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn protocol_type(&self) -> Option<&str> {
        Some(TYPE_NAME)
    }

    /// A task reads its partition of each source of its subtopology.
    fn assigned(&self) -> Assigned {
        let by_name = self.readers.iter().map(|(topic, subtopology)| {
            let tasks = self
                .holders
                .keys()
                .filter(|it| it.subtopology == *subtopology);
            (topic.clone(), tasks.map(|it| it.partition).collect())
        });
        Assigned {
            by_name: by_name.collect(),
            by_id: Vec::new(),
        }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn member_bytes(&self) -> usize {
        /// In the maps of holders, targets, current assignments and offsets.
        const TASK_BYTES: usize = 400;
        let members = self
            .members
            .iter()
            .map(|(id, it)| member_bytes(id, &it.metadata.client_id));
        members.sum::<usize>()
            + tree_bytes::<(Arc<str>, group::Member)>(self.members.len())
            + self.holders.len() * TASK_BYTES
    }

    fn knows(&self, member_id: &str, _instance_id: Option<&str>) -> bool {
        self.members.contains_key(member_id)
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let without_member = self
            .epochs
            .targets()
            .keys()
            .filter(|id| !self.members.contains_key(*id));
        let members = self.members.keys().chain(without_member);
        let changes = members.flat_map(StreamsChange::removal).chain([
            StreamsChange::TargetEpoch(None),
            StreamsChange::Topology(None),
            StreamsChange::Epoch(None),
        ]);
        let record = |change| CoordinatorRecord::Streams(Arc::clone(&self.id), change);
        changes.map(record).collect()
    }

    fn timer_due(&mut self, step: &mut Step<'_>, timer: GroupTimer) {
        if let GroupTimer::Member(MemberTimer::Session | MemberTimer::Rebalance, member_id) = timer
            && self.members.contains_key(&member_id)
        {
            self.remove_member(step, &member_id);
        }
    }

    fn cancel_timers(&self, timers: &mut Timers) {
        for member_id in self.members.keys() {
            self.cancel_timers_of(member_id, timers);
        }
    }

    /// Records may give one task to two members. So that rule is kept where the group decides, and not checked here.
    fn invariants(&self, timers: &Timers) {
        let mut held = 0;
        for (member_id, member) in &self.members {
            let is_set = |timer: MemberTimer| timers.is_set(&timer.key(&self.id, member_id));
            assert!(is_set(MemberTimer::Session), "a member would stay for ever");
            let revokes = !member.current.revoking.is_empty();
            assert_eq!(
                is_set(MemberTimer::Rebalance),
                revokes,
                "only a revocation has a deadline"
            );
            for (task, (role, _)) in member.current.held() {
                let holder = (Arc::clone(member_id), *role);
                assert!(self.holders[task].contains(&holder), "a task seems free");
                held += 1;
            }
        }
        let holders: usize = self.holders.values().map(Vec::len).sum();
        assert_eq!(holders, held, "a task is never released");
    }
}
