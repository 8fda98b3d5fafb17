//! Membership in a consumer group by the classic protocol, which every broker speaks: join, heartbeat,
//! commit, leave. As leader it assigns by ranges, as other clients' `range` assignors do, so that it
//! shares groups with them.

mod assign;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use chronik_client_core::calls::{self, CommittedOffset, wire_group, wire_name};
use chronik_client_core::{Call, Target, is_transient};
use chronik_model::{ErrorCode, IntoBTree, NodeId, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use chronik_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use chronik_protocol::messages::{
    ConsumerProtocolSubscription, Encodable, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, StrBytes, SyncGroupRequest,
};

use crate::client::Client;
use crate::coordinator::{assigned_partitions, find_coordinator};
use crate::error::{ClientError, ClientResult, OrRefused};
use crate::retry::Retry;

/// A member of a group. Calls that name partitions without a topic mean the first of its topics.
#[derive(Debug)]
pub struct Member {
    group: String,
    topics: Vec<TopicName>,
    /// How long the group waits for it to join again.
    rebalance_timeout: Duration,
    coordinator: Option<NodeId>,
    member_id: StrBytes,
    generation: i32,
    next_heartbeat: Instant,
    /// What the coordinator said last.
    standing: Standing,
}

type Assigned = Vec<(TopicName, PartitionIndex)>;

/// What the coordinator says to a member that is in the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Its partitions are still its own.
    Member,
    /// It has to join again; until then it owns nothing.
    Rejoin,
}

impl Member {
    /// Nobody yet; [`Member::join`] comes first.
    pub fn new(group: &str, topic: &TopicName) -> Self {
        Self {
            topics: vec![topic.clone()],
            ..Self::without_topics(group, REBALANCE_TIMEOUT)
        }
    }

    /// The same for [`Member::join_for`]. The group waits up to `rebalance_timeout` for it, which is less than a minute.
    pub fn without_topics(group: &str, rebalance_timeout: Duration) -> Self {
        Self {
            group: group.to_owned(),
            topics: Vec::new(),
            rebalance_timeout,
            coordinator: None,
            member_id: StrBytes::default(),
            generation: NO_GENERATION,
            next_heartbeat: Instant::now(),
            standing: Standing::Rejoin,
        }
    }

    /// Joins, again after a rebalance, and returns the partitions that are this member's now.
    pub fn join(&mut self, client: &mut Client) -> ClientResult<Vec<PartitionIndex>> {
        let assigned = self.join_for(client, self.topics.clone())?;
        Ok(assigned.into_iter().map(|(_, index)| index).collect())
    }

    /// The same with another subscription.
    pub fn join_for(
        &mut self,
        client: &mut Client,
        topics: Vec<TopicName>,
    ) -> ClientResult<Assigned> {
        self.topics = topics;
        // A rebalance may be followed by another: each round is bounded, and so is the sum of short ones.
        let mut retry = Retry::within(REBALANCE_TIMEOUT * 4);
        loop {
            let began = Instant::now();
            let joined = self.join_once(client)?;
            if began.elapsed() > REBALANCE_TIMEOUT {
                retry = Retry::within(REBALANCE_TIMEOUT * 4);
            }
            match joined {
                Ok(partitions) => return Ok(partitions),
                Err(code) if self.rejoins(code) && retry.again() => {}
                Err(code) => {
                    return Err(ClientError::refused(
                        format!("join group {}", self.group),
                        code,
                        None,
                    ));
                }
            }
        }
    }

    /// Whether a code means another try, and what has to be forgotten before it.
    fn rejoins(&mut self, code: i16) -> bool {
        if code == ErrorCode::UnknownMemberId.code() {
            self.member_id = StrBytes::default();
        }
        if is_transient(code) {
            self.coordinator = None;
        }
        is_transient(code) || REJOIN.iter().any(|known| known.code() == code)
    }

    fn join_once(&mut self, client: &mut Client) -> ClientResult<Result<Assigned, i16>> {
        let mut request = JoinGroupRequest::default();
        request.group_id = wire_group(&self.group);
        request.session_timeout_ms = millis(SESSION_TIMEOUT);
        request.rebalance_timeout_ms = millis(self.rebalance_timeout);
        request.member_id = self.member_id.clone();
        request.protocol_type = StrBytes::from_static_str("consumer");
        let mut protocol = JoinGroupRequestProtocol::default();
        protocol.name = StrBytes::from_static_str(RANGE);
        protocol.metadata = self.subscription();
        request.protocols = vec![protocol];
        let joined = self.ask_for(client, &request, JOIN_TIMEOUT)?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.member_id = joined.member_id;
            return Ok(Err(joined.error_code));
        }
        if joined.error_code != ErrorCode::None.code() {
            return Ok(Err(joined.error_code));
        }
        self.member_id = joined.member_id.clone();
        self.generation = joined.generation_id;
        self.sync(client, joined)
    }

    fn sync(
        &mut self,
        client: &mut Client,
        joined: JoinGroupResponse,
    ) -> ClientResult<Result<Assigned, i16>> {
        let mut request = SyncGroupRequest::default();
        request.group_id = wire_group(&self.group);
        request.generation_id = self.generation;
        request.member_id = self.member_id.clone();
        request.protocol_type = Some(StrBytes::from_static_str("consumer"));
        request.protocol_name = Some(StrBytes::from_static_str(RANGE));
        if joined.leader == self.member_id {
            for (member_id, assignment) in assign::by_range(client, &joined.members)? {
                let mut assigned = SyncGroupRequestAssignment::default();
                assigned.member_id = member_id;
                assigned.assignment = assignment;
                request.assignments.push(assigned);
            }
        }
        let synced = self.ask_for(client, &request, JOIN_TIMEOUT)?;
        if synced.error_code != ErrorCode::None.code() {
            return Ok(Err(synced.error_code));
        }
        self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        self.standing = Standing::Member;
        let assigned = assigned_partitions(&synced.assignment).unwrap_or_default();
        let own = assigned.into_iter().filter_map(|(name, index)| {
            let topic = self.topics.iter().find(|it| it.as_str() == name)?;
            Some((topic.clone(), PartitionIndex(index)))
        });
        Ok(Ok(own.collect()))
    }

    fn subscription(&self) -> Bytes {
        let mut subscription = ConsumerProtocolSubscription::default();
        subscription.topics = self.topics.iter().map(|it| wire_name(it).0).collect();
        let mut bytes = BytesMut::new();
        bytes.put_i16(SUBSCRIPTION_VERSION);
        // Names that the command line has checked always fit.
        drop(subscription.encode(&mut bytes, SUBSCRIPTION_VERSION));
        bytes.freeze()
    }

    /// Whether it is out of the group until it joins again.
    pub fn has_to_rejoin(&self) -> bool {
        self.standing == Standing::Rejoin
    }

    /// Tells the coordinator that this member lives, when it is time to.
    pub fn heartbeat(&mut self, client: &mut Client) -> ClientResult<Standing> {
        if self.has_to_rejoin() || Instant::now() < self.next_heartbeat {
            return Ok(self.standing);
        }
        self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        let code = self.beat(client)?;
        self.standing("stay in", code)
    }

    /// Sends a heartbeat now, also during a rebalance, and returns the coordinator's error code.
    pub fn beat(&mut self, client: &mut Client) -> ClientResult<i16> {
        let mut request = HeartbeatRequest::default();
        request.group_id = wire_group(&self.group);
        request.generation_id = self.generation;
        request.member_id = self.member_id.clone();
        let code = self.ask(client, &request)?.error_code;
        if is_transient(code) {
            self.coordinator = None;
        }
        Ok(code)
    }

    /// Its id and generation, which a commit names.
    pub fn identity(&self) -> (String, i32) {
        (self.member_id.to_string(), self.generation)
    }

    fn standing(&mut self, what: &str, code: i16) -> ClientResult<Standing> {
        if code == ErrorCode::None.code() {
            return Ok(Standing::Member);
        }
        if self.rejoins(code) {
            self.standing = Standing::Rejoin;
            return Ok(self.standing);
        }
        let what = format!("{what} group {}", self.group);
        Err(ClientError::refused(what, code, None))
    }

    /// The offsets that the group has committed for some partitions of the topic.
    pub fn committed(
        &mut self,
        client: &mut Client,
        partitions: &[PartitionIndex],
    ) -> ClientResult<BTreeMap<PartitionIndex, Offset>> {
        let named = |index: &PartitionIndex| Some((self.topics.first()?.clone(), *index));
        let partitions: Vec<_> = partitions.iter().filter_map(named).collect();
        let answer = match self.topic_id(client) {
            Some(id) => {
                let by_id = Vec::from_iter(partitions.into_iter().map(|it| (id, it)));
                self.ask(client, &calls::fetch_offsets_by_id(&self.group, &by_id))?
            }
            None => self.ask(
                client,
                &calls::fetch_offsets(&self.group, Some(&partitions)),
            )?,
        };
        let what = format!("read the offsets of group {}", self.group);
        let found = answer.committed().or_refused(what)?;
        let offsets = (found.iter()).map(|it| (PartitionIndex(it.partition), Offset(it.offset)));
        Ok(offsets.into_btree())
    }

    /// Commits offsets of partitions that this member owns.
    pub fn commit(
        &mut self,
        client: &mut Client,
        offsets: &BTreeMap<PartitionIndex, Offset>,
    ) -> ClientResult<Standing> {
        let topic = self.topics.first().map_or("", TopicName::as_str);
        let offsets = offsets.iter().map(|(index, offset)| CommittedOffset {
            topic: topic.to_owned(),
            partition: index.0,
            offset: offset.0,
            metadata: String::new(),
        });
        let (offsets, member) = (Vec::from_iter(offsets), Some(self.identity()));
        let code = match self.topic_id(client) {
            Some(id) => {
                let by_id = Vec::from_iter(offsets.into_iter().map(|it| (id, it)));
                let call = calls::commit_offsets_by_id(&self.group, member, &by_id);
                self.ask(client, &call)?.first().map(|it| it.1)
            }
            None => {
                let call = calls::commit_offsets(&self.group, member, &offsets);
                self.ask(client, &call)?.first().copied()
            }
        };
        self.standing("commit to", code.unwrap_or(0))
    }

    /// That of the topic which the client keeps to, if the coordinator takes ids with offsets. Older versions of Kafka do not.
    fn topic_id(&self, client: &mut Client) -> Option<TopicId> {
        let id = self.topics.first().and_then(|it| client.kept_id(it));
        let target = self.coordinator.map_or(Target::Any, Target::Broker);
        let sample = calls::commit_offsets_by_id(&self.group, None, &[]);
        id.filter(|_| client.serves(target, sample.request()).unwrap_or(false))
    }

    /// Leaves, so that others need not wait for the session to end. A failure costs them that time
    /// and nothing else.
    pub fn leave(&mut self, client: &mut Client) {
        let mut request = LeaveGroupRequest::default();
        request.group_id = wire_group(&self.group);
        request.member_id = self.member_id.clone();
        drop(self.ask_once(client, &request, client.timeout()));
    }

    /// Asks the coordinator, which is looked up again when it can not be reached.
    fn ask<C: Call>(&mut self, client: &mut Client, request: &C) -> ClientResult<C::Answer> {
        let timeout = client.timeout();
        self.ask_for(client, request, timeout)
    }

    /// The same, where the answer may take as long as `timeout`.
    fn ask_for<C: Call>(
        &mut self,
        client: &mut Client,
        request: &C,
        timeout: Duration,
    ) -> ClientResult<C::Answer> {
        let mut retry = Retry::within(client.timeout());
        loop {
            let began = Instant::now();
            let answer = self.ask_once(client, request, timeout.max(client.timeout()));
            let is_lost = matches!(answer, Err(ClientError::Lost { .. }));
            if is_lost && began.elapsed() > client.timeout() {
                // The time went by in waiting for an answer that was held back.
                retry = Retry::within(client.timeout());
            }
            match answer {
                // A broker that is started again is back soon.
                Err(error) if error.is_nobody() && retry.again() => self.coordinator = None,
                answer => return answer,
            }
        }
    }

    fn ask_once<C: Call>(
        &mut self,
        client: &mut Client,
        request: &C,
        timeout: Duration,
    ) -> ClientResult<C::Answer> {
        let coordinator = match self.coordinator {
            Some(coordinator) => coordinator,
            None => find_coordinator(client, &self.group)?,
        };
        self.coordinator = Some(coordinator);
        client.call_within(Target::Broker(coordinator), request, timeout)
    }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// The assignor that all clients have in common.
const RANGE: &str = "range";
/// Topics only; later versions add what other assignors need.
const SUBSCRIPTION_VERSION: i16 = 0;
const NO_GENERATION: i32 = -1;
/// Shorter than other clients' 45 s: whoever presses Ctrl-C at a terminal tries again soon.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a rebalance is waited for, whatever the person's patience with single requests: the coordinator holds back its
/// answer until all members are there, or the sessions of those that are gone have ended (45 s by default).
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Below the time that a request is waited for.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(6);

/// Codes that say that the group goes on without this member until it joins again.
const REJOIN: &[ErrorCode] = &[
    ErrorCode::MemberIdRequired,
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
];
