//! A member of a share group (KIP-932) that reads one topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client_core::calls::{IfMissing, wire_group, wire_name};
use chronik_client_core::{Target, is_transient};
use chronik_model::ids::base64_url;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicName};
use chronik_protocol::messages::{ShareGroupHeartbeatRequest, StrBytes};
use chronik_protocol::share::{
    AcknowledgementBatch, AcquiredRecords, CLOSING_EPOCH, ForgottenTopic, OPENING_EPOCH,
    RECORD_LIMIT, ShareAcknowledgeRequest, ShareFetchRequest, SharePartition, ShareTopic,
    acknowledge,
};

use crate::client::Client;
use crate::coordinator::call_coordinator;
use crate::error::{ClientError, ClientResult, check};
use crate::retry::Retry;
use crate::system;

const JOINING_EPOCH: i32 = 0;
const LEAVING_EPOCH: i32 = -1;
const FETCH_MAX_BYTES: i32 = 16 << 20;
/// A new session helps against these.
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::ShareSessionLimitReached,
];

/// It joins with its first fetch, and sends its heartbeats between fetches.
#[derive(Debug)]
pub struct ShareMember {
    group: String,
    topic: TopicName,
    topic_id: TopicId,
    id: String,
    epoch: i32,
    next_heartbeat: Instant,
    assigned: Vec<PartitionIndex>,
    sessions: BTreeMap<NodeId, Session>,
    /// Counts fetches, so that the leaders take turns.
    turn: usize,
}

/// Records of one partition that a leader has lent.
#[derive(Debug)]
pub struct Lent {
    /// Who wants the acknowledgement.
    pub leader: NodeId,
    /// The partition.
    pub partition: PartitionIndex,
    /// They may have records that are not acquired.
    pub batches: Bytes,
    /// The offsets that the member holds, in order. Some may have no record.
    pub acquired: Vec<AcquiredRecords>,
}

#[derive(Debug, Default)]
struct Session {
    /// Of the next request.
    epoch: i32,
    partitions: BTreeSet<i32>,
    /// Attempts since the last fetch without an error.
    failing: Option<Retry>,
}

impl ShareMember {
    /// A member that has not joined yet.
    ///
    /// # Errors
    /// Those of [`Client::topic`].
    pub fn new(client: &mut Client, group: &str, topic: &TopicName) -> ClientResult<Self> {
        let id = (u128::from(system::random()) << 64 | u128::from(system::random())).to_be_bytes();
        Ok(Self {
            group: group.to_owned(),
            topic: topic.clone(),
            topic_id: client.topic(topic, IfMissing::Fail)?.id,
            id: base64_url(&id),
            epoch: JOINING_EPOCH,
            next_heartbeat: system::now(),
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
            turn: 0,
        })
    }

    /// Makes it a relay, whose deliveries use up no attempts. Only for one that has not joined.
    #[must_use]
    pub fn relaying(mut self) -> Self {
        self.id.insert_str(0, chronik_model::RELAY_PREFIX);
        self
    }

    /// Whether the group has given it partitions.
    #[must_use]
    pub const fn is_assigned(&self) -> bool {
        !self.assigned.is_empty()
    }

    /// Asks one leader for records. A round over all leaders waits up to `wait`. Kafka 4.1 may lend more than `max_records`.
    ///
    /// # Errors
    /// A refusal that does not pass, or a failure that lasts for the client's timeout.
    pub fn fetch(
        &mut self,
        client: &mut Client,
        max_records: i32,
        wait: Duration,
    ) -> ClientResult<Vec<Lent>> {
        if self.next_heartbeat <= system::now() {
            self.heartbeat(client)?;
        }
        let mut by_leader: BTreeMap<NodeId, BTreeSet<i32>> = BTreeMap::new();
        for index in &self.assigned {
            let leader = client.leader(&self.topic, *index)?;
            by_leader.entry(leader).or_default().insert(index.0);
        }
        let (leaders, turn) = (by_leader.len().max(1), self.turn);
        self.turn = turn.wrapping_add(1);
        let Some((leader, partitions)) = by_leader.into_iter().nth(turn % leaders) else {
            system::sleep(wait.min(self.next_heartbeat - system::now()));
            return Ok(Vec::new());
        };
        let request = ShareFetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis() / leaders as u128).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: FETCH_MAX_BYTES,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            ..self.next_fetch(leader, partitions)
        };
        let mut lent = Vec::new();
        let outcome = self.ask(client, leader, &request, &mut lent);
        let session = self.sessions.entry(leader).or_default();
        let Err(error) = outcome else {
            session.failing = None;
            return Ok(lent);
        };
        client.forget_topic(&self.topic);
        let timeout = client.timeout();
        let retry = session
            .failing
            .get_or_insert_with(|| Retry::within(timeout));
        // What was lent is handed on. A lasting error comes again.
        match !lent.is_empty() || (may_pass(&error) && retry.again()) {
            true => Ok(lent),
            false => Err(error),
        }
    }

    /// Acknowledges offsets of one delivery, in order. Returns whether the leader has confirmed that. If not, their locks
    /// have ended or the leader has changed, and the records may be delivered again.
    ///
    /// # Errors
    /// Any other refusal.
    pub fn acknowledge(
        &mut self,
        client: &mut Client,
        lent: &Lent,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    ) -> ClientResult<bool> {
        let session = self.sessions.entry(lent.leader).or_default();
        if session.epoch == OPENING_EPOCH {
            return Ok(false);
        }
        let epoch = session.take_epoch();
        let mut request = self.acknowledgement(epoch);
        let mut types = (acknowledgement_batches.iter()).flat_map(|it| &it.acknowledge_types);
        request.is_renew_ack = types.any(|it| *it == acknowledge::RENEW);
        request.topics = vec![ShareTopic {
            topic_id: self.topic_id,
            partitions: vec![SharePartition {
                partition_index: lent.partition.0,
                acknowledgement_batches,
            }],
        }];
        let what = format!(
            "acknowledge records of {} [{}]",
            self.topic, lent.partition.0
        );
        let answer = client.call(Target::Broker(lent.leader), &request);
        let answer = answer
            .and_then(|it| check(it.error_code, it.error_message.as_deref(), &what).map(|()| it));
        let outcome = answer
            .inspect_err(|_| self.end_session(lent.leader))
            .and_then(|answer| {
                let mut partitions = answer.responses.iter().flat_map(|it| &it.partitions);
                partitions
                    .try_for_each(|it| check(it.error_code, it.error_message.as_deref(), &what))
            });
        let is_unsure = |code| {
            matches!(
                code,
                ErrorCode::InvalidRecordState | ErrorCode::RequestTimedOut
            )
        };
        match outcome {
            Ok(()) => Ok(true),
            Err(error) if may_pass(&error) || error.code().is_some_and(is_unsure) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Gives back all that it holds, and leaves the group. A broker that does not hear of it finds out by itself.
    pub fn leave(mut self, client: &mut Client) {
        let closing = self.acknowledgement(CLOSING_EPOCH);
        for (leader, _) in self
            .sessions
            .iter()
            .filter(|it| it.1.epoch != OPENING_EPOCH)
        {
            drop(client.call(Target::Broker(*leader), &closing));
        }
        if self.epoch != JOINING_EPOCH {
            self.epoch = LEAVING_EPOCH;
            drop(self.heartbeat(client));
        }
    }

    fn heartbeat(&mut self, client: &mut Client) -> ClientResult<()> {
        let topics = (self.epoch == JOINING_EPOCH).then(|| vec![wire_name(&self.topic)]);
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(wire_group(&self.group))
            .with_member_id(StrBytes::from_string(self.id.clone()))
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(topics);
        let is_lost = |error: &ClientError| matches!(error, ClientError::Lost { .. });
        let answer = Retry::within(client.timeout()).run(is_lost, |_| {
            call_coordinator(client, &self.group, &request, |it| vec![it.error_code])
        })?;
        let code = ErrorCode::from_code(answer.error_code);
        let is_dropped = matches!(
            code,
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch)
        );
        if is_dropped && self.epoch != JOINING_EPOCH {
            self.epoch = JOINING_EPOCH;
            return Ok(());
        }
        let what = format_args!("join share group {}", self.group);
        check(answer.error_code, answer.error_message.as_deref(), what)?;
        self.epoch = answer.member_epoch;
        let interval_ms = answer.heartbeat_interval_ms.max(1).unsigned_abs();
        self.next_heartbeat = system::now() + Duration::from_millis(interval_ms.into());
        if let Some(assignment) = answer.assignment {
            // Among the partitions may be new ones, or those of a new topic with the same name.
            client.forget_topic(&self.topic);
            let topic = client.topic(&self.topic, IfMissing::Fail)?;
            if std::mem::replace(&mut self.topic_id, topic.id) != topic.id {
                self.sessions.clear();
            }
            let topics = assignment.topic_partitions.into_iter();
            let of_topic = topics.filter(|it| it.topic_id.into_bytes() == topic.id.0);
            self.assigned = of_topic
                .flat_map(|it| it.partitions)
                .map(PartitionIndex)
                .collect();
        }
        Ok(())
    }

    /// The next request of a session, which makes these its partitions.
    fn next_fetch(&mut self, leader: NodeId, wanted: BTreeSet<i32>) -> ShareFetchRequest {
        let (topic_id, session) = (self.topic_id, self.sessions.entry(leader).or_default());
        let named = wanted.iter().map(|index| SharePartition {
            partition_index: *index,
            ..SharePartition::default()
        });
        let partitions = named.collect();
        let forgotten = ForgottenTopic {
            topic_id,
            partitions: session.partitions.difference(&wanted).copied().collect(),
        };
        session.partitions = wanted;
        ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.take_epoch(),
            topics: vec![ShareTopic {
                topic_id,
                partitions,
            }],
            forgotten_topics_data: Vec::from_iter(
                (!forgotten.partitions.is_empty()).then_some(forgotten),
            ),
            ..ShareFetchRequest::default()
        }
    }

    /// Adds what was lent, and returns the first error.
    fn ask(
        &mut self,
        client: &mut Client,
        leader: NodeId,
        request: &ShareFetchRequest,
        lent: &mut Vec<Lent>,
    ) -> ClientResult<()> {
        let what = format!("read topic {} in share group {}", self.topic, self.group);
        let answer = client.call(Target::Broker(leader), request);
        let answer = answer
            .and_then(|it| check(it.error_code, it.error_message.as_deref(), &what).map(|()| it));
        let answer = answer.inspect_err(|_| self.end_session(leader))?;
        let mut outcome = Ok(());
        for part in answer.responses.into_iter().flat_map(|it| it.partitions) {
            outcome =
                outcome.and_then(|()| check(part.error_code, part.error_message.as_deref(), &what));
            lent.extend((!part.acquired_records.is_empty()).then_some(Lent {
                leader,
                partition: PartitionIndex(part.partition_index),
                batches: part.records,
                acquired: part.acquired_records,
            }));
        }
        outcome
    }

    fn acknowledgement(&self, share_session_epoch: i32) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch,
            ..ShareAcknowledgeRequest::default()
        }
    }

    fn end_session(&mut self, leader: NodeId) {
        if let Some(session) = self.sessions.get_mut(&leader) {
            session.epoch = OPENING_EPOCH;
            session.partitions.clear();
        }
    }
}

impl Session {
    fn take_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }
}

/// Whether new metadata or a new session may help.
fn may_pass(error: &ClientError) -> bool {
    let passes = |code: ErrorCode| is_transient(code.code()) || SESSION_ERRORS.contains(&code);
    matches!(
        error,
        ClientError::Connect { .. } | ClientError::Lost { .. }
    ) || error.code().is_some_and(passes)
}
