//! How a member gets and keeps its assignment. Its script decides when to take the next step, and when to give partitions up.
//!
//! ```text
//! classic:   Joining --JoinGroup--> Syncing --SyncGroup--> Stable, with Heartbeat
//! consumer:  Joining --ConsumerGroupHeartbeat------------> Stable, with the same
//! ```
//!
//! Every refusal leads back to `Joining`.

use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use chronik_protocol::messages::{StrBytes, SyncGroupRequest, topic_id, uuid};

use super::assignment::{read_assignment, share, subscription};
use super::{Member, Protocol, group_name};
use crate::client::catalog::Partition;
use crate::client::requests::{indexes_by_topic, topic_name};
use crate::client::script::{COORDINATOR_ERRORS, Call, Client, Failure};
use crate::history::Place;

#[derive(Debug, Clone, PartialEq)]
enum Phase {
    Joining,
    /// With the time at which its JoinGroup was sent.
    Syncing(Box<SyncGroupRequest>, Mono),
    Stable,
}

/// One process in a group.
#[derive(Debug, Clone)]
pub(crate) struct Membership {
    pub(crate) member: Member,
    /// What it shall have, as it was told last.
    pub(crate) assigned: Vec<Place>,
    /// Until when nobody else can have its partitions.
    pub(super) lease: Mono,
    pub(crate) rebalance_ms: u16,
    /// Of a classic group.
    pub(crate) protocol_type: &'static str,
    /// Of the consumer protocol.
    pub(super) server_assignor: Option<&'static str>,
    pub(super) session_ms: u16,
    group: u16,
    protocol: Protocol,
    topics: Vec<&'static str>,
    phase: Phase,
    /// How many partitions it has shared out, if it leads a classic group.
    shared: Option<usize>,
    /// What the coordinator knows that it has. With `None` the next heartbeat says everything.
    reported: Option<Vec<Partition>>,
}

impl Membership {
    /// In the consumer protocol, `session_ms` is the brokers' setting.
    pub(crate) fn new(
        group: u16,
        protocol: Protocol,
        topics: Vec<&'static str>,
        session_ms: u16,
    ) -> Self {
        Self {
            member: Member::outside(group_name(group)),
            assigned: Vec::new(),
            lease: Mono(0),
            rebalance_ms: REBALANCE_MS,
            protocol_type: "consumer",
            server_assignor: None,
            session_ms,
            group,
            protocol,
            topics,
            phase: Phase::Joining,
            shared: None,
            reported: None,
        }
    }

    pub(crate) fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    /// Its next step is to join.
    pub(super) fn rejoin(&mut self) {
        (self.phase, self.reported) = (Phase::Joining, None);
        self.assigned.clear();
    }

    /// Sends the next request. After any refusal but REBALANCE_IN_PROGRESS, it has lost what it owned.
    pub(crate) async fn step(
        &mut self,
        client: &mut Client,
        owned: &[Partition],
    ) -> Result<(), Failure> {
        let is_classic = self.protocol != Protocol::Consumer;
        let outcome = match self.phase.clone() {
            _ if !is_classic => self.consumer_heartbeat(client, owned).await,
            Phase::Joining => self.join(client, owned).await,
            Phase::Syncing(request, joined) => self.sync(client, *request, joined).await,
            Phase::Stable => self.heartbeat(client).await,
        };
        if let Err(Failure::Refused(error)) = outcome {
            self.rejoin();
            if error != ErrorCode::RebalanceInProgress {
                self.member.epoch = -1;
                if TAKEN.contains(&error) || (is_classic && error != ErrorCode::IllegalGeneration) {
                    self.member.id = StrBytes::new();
                }
            }
        }
        outcome
    }

    /// A static member of a classic group comes back, and tells nobody.
    pub(crate) async fn leave(self, client: &mut Client) {
        let is_static = self.member.instance.is_some();
        if self.protocol == Protocol::Consumer {
            let epoch = if is_static { -2 } else { -1 };
            let request = self.member.consumer_heartbeat().with_member_epoch(epoch);
            client.exchange(&self.call(), &request).await;
        } else if !is_static {
            let request = self.member.leave(client.version(ApiKey::LeaveGroup));
            client.exchange(&self.call(), &request).await;
        }
    }

    async fn join(&mut self, client: &mut Client, owned: &[Partition]) -> Result<(), Failure> {
        let assignor = match self.protocol == Protocol::Eager {
            true => "range",
            false => "cooperative-sticky",
        };
        let subscription = subscription(2, &self.topics, owned, self.member.epoch);
        let request = (self.member.join(assignor, subscription))
            .with_protocol_type(self.protocol_type.into())
            .with_session_timeout_ms(self.session_ms.into())
            .with_rebalance_timeout_ms(self.rebalance_ms.into());
        let call = self.call().waiting(self.rebalance_ms.into());
        let call = call.tolerating(&[ErrorCode::MemberIdRequired]);
        let joined = client.ask(&call, &request).await?;
        self.member.id = joined.member_id.clone();
        if joined.error_code != 0 {
            return Ok(());
        }
        self.member.epoch = joined.generation_id;
        let partitions = client.catalog().partitions(&self.topics);
        self.shared = (joined.leader == joined.member_id).then_some(partitions.len());
        let shares = match self.shared.is_some() && !joined.skip_assignment {
            true => share(&joined, &partitions),
            false => Vec::new(),
        };
        let request = self.member.sync(joined, shares);
        let request = request.with_protocol_type(Some(self.protocol_type.into()));
        self.phase = Phase::Syncing(Box::new(request), client.asked);
        Ok(())
    }

    async fn sync(
        &mut self,
        client: &mut Client,
        mut request: SyncGroupRequest,
        joined: Mono,
    ) -> Result<(), Failure> {
        self.phase = Phase::Joining;
        if client.version(ApiKey::SyncGroup) < FIRST_WITH_INSTANCES {
            request.group_instance_id = None;
        }
        let call = self.call().waiting(self.rebalance_ms.into());
        let synced = client.ask(&call, &request).await?;
        let Some(assigned) = read_assignment(&synced.assignment, &client.catalog()) else {
            client.refresh_soon();
            return Err(Failure::Unknown);
        };
        self.assigned = assigned;
        // The coordinator counts the session from when it answered the join, at the earliest.
        self.confirm(joined);
        Ok(())
    }

    async fn heartbeat(&mut self, client: &mut Client) -> Result<(), Failure> {
        let partitions = client.catalog().partitions(&self.topics).len();
        if self.shared.is_some_and(|it| it != partitions) {
            // It is for the leader to begin a rebalance when a topic has grown.
            return Err(Failure::Refused(ErrorCode::RebalanceInProgress));
        }
        let mut request = self.member.heartbeat();
        if client.version(ApiKey::Heartbeat) < FIRST_WITH_INSTANCES {
            request.group_instance_id = None;
        }
        client.ask(&self.call(), &request).await?;
        self.confirm(client.asked);
        Ok(())
    }

    async fn consumer_heartbeat(
        &mut self,
        client: &mut Client,
        owned: &[Partition],
    ) -> Result<(), Failure> {
        if !self.is_stable() {
            self.member.epoch = 0;
        }
        // In version 0 the coordinator makes the id.
        if self.member.id.is_empty() && client.version(ApiKey::ConsumerGroupHeartbeat) > 0 {
            self.member.id = client.dice.id().into();
        }
        let (mut request, reported) = (self.member.consumer_heartbeat(), self.reported.take());
        if reported.is_none() {
            let names = self.topics.iter().copied().map(topic_name);
            request.subscribed_topic_names = Some(names.collect());
            request.rebalance_timeout_ms = self.rebalance_ms.into();
            request.server_assignor = self.server_assignor.map(StrBytes::from);
        }
        if reported.as_deref() != Some(owned) {
            request.topic_partitions = Some(indexes_by_topic(owned, |it, indexes| {
                let topic = TopicPartitions::default().with_topic_id(uuid(it.id));
                topic.with_partitions(indexes)
            }));
        }
        let reply = client.ask(&self.call(), &request).await?;
        if self.member.id.is_empty() {
            self.member.id = reply.member_id.unwrap_or_default();
        }
        if self.member.id.is_empty() {
            client.complain("a member joined and was not told its id");
        }
        (self.member.epoch, self.reported) = (reply.member_epoch, Some(owned.to_vec()));
        if let Some(assignment) = reply.assignment {
            let places = assignment.topic_partitions.into_iter().flat_map(|it| {
                let topic = topic_id(it.topic_id);
                let place = move |partition| Place { topic, partition };
                it.partitions.into_iter().map(place)
            });
            self.assigned = places.collect();
        }
        self.confirm(client.asked);
        Ok(())
    }

    /// The coordinator has heard from it at this time or later. Their clocks may differ a little.
    fn confirm(&mut self, heard: Mono) {
        self.phase = Phase::Stable;
        self.lease = heard.plus_ms(i64::from(self.session_ms) * 95 / 100);
    }

    fn call(&self) -> Call {
        let mut call = Call::group(self.group).retriable(&COORDINATOR_ERRORS);
        if self.protocol != Protocol::Consumer {
            call = call.refusals(&[ErrorCode::RebalanceInProgress]);
        }
        if self.member.instance.is_some() {
            call = call.refusals(&TAKEN);
        }
        call.refusals(&FENCED)
    }
}

/// A version of SyncGroup and Heartbeat.
const FIRST_WITH_INSTANCES: i16 = 3;
/// Longer than any session timeout here: a member that does not hear of a rebalance has given up
/// everything before the rebalance goes on without it.
const REBALANCE_MS: u16 = 8_000;
/// The member is none any more.
const FENCED: [ErrorCode; 4] = [
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::GroupIdNotFound,
    ErrorCode::FencedMemberEpoch,
];
/// Another member has its instance id.
const TAKEN: [ErrorCode; 2] = [ErrorCode::FencedInstanceId, ErrorCode::UnreleasedInstanceId];
