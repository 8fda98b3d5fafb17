//! A member of the transformers' group. It talks to its coordinator only between two transactions.

use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use chronik_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use chronik_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use chronik_protocol::messages::{
    self, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, StrBytes, SyncGroupRequest,
    SyncGroupResponse,
};

use super::TRANSFORMERS_GROUP;
use crate::client::dice::MS;
use crate::client::offsets::{Credentials, group_name};
use crate::client::script::{Api, Call, Client, Failure, Target, topic_name};
use crate::history::TxnTopic;

/// A transformer's membership in its group.
#[derive(Debug)]
pub(super) struct Member {
    /// Its epoch is 0 while it has to join.
    pub(super) who: Credentials,
    /// Its partitions of the input.
    pub(super) owned: Vec<i32>,
    /// Whether the group has the consumer protocol.
    is_new: bool,
}

impl Member {
    pub(super) fn new(is_new: bool) -> Self {
        Self {
            who: Credentials::default(),
            owned: Vec::new(),
            is_new,
        }
    }

    /// Sends a heartbeat, or joins. Only after a success it may work on what it owns.
    pub(super) async fn stay(&mut self, client: &mut Client) -> Result<(), Failure> {
        let answer = if self.is_new {
            self.beat(client).await
        } else if self.who.epoch > 0 {
            self.beat_classic(client).await
        } else {
            self.join(client).await
        };
        if let Err(Failure::Refused(error)) = answer {
            self.who.epoch = 0;
            self.owned.clear();
            if error == ErrorCode::UnknownMemberId {
                self.who.member.clear();
            }
        }
        answer
    }

    async fn beat(&mut self, client: &mut Client) -> Result<(), Failure> {
        if self.who.member.is_empty() {
            self.who.member = client.dice.id();
        }
        let owned = TopicPartitions::default()
            .with_topic_id(messages::uuid(client.topic_id(TxnTopic::Input)))
            .with_partitions(self.owned.clone());
        let owned = (!self.owned.is_empty()).then_some(owned);
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.member_id())
            .with_member_epoch(self.who.epoch)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_subscribed_topic_names(Some(vec![topic_name(TxnTopic::Input)]))
            .with_topic_partitions(Some(owned.into_iter().collect()));
        let call = call((ApiKey::ConsumerGroupHeartbeat, 1), &request);
        let code = |it: &ConsumerGroupHeartbeatResponse| it.error_code;
        let response = client.ask(&call, code).await?;
        self.who.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.owned = topics.flat_map(|topic| topic.partitions).collect();
        }
        Ok(())
    }

    async fn beat_classic(&self, client: &mut Client) -> Result<(), Failure> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id())
            .with_generation_id(self.who.epoch)
            .with_member_id(self.member_id());
        let code = |it: &HeartbeatResponse| it.error_code;
        let call = call((ApiKey::Heartbeat, 4), &request);
        client.ask(&call, code).await.map(drop)
    }

    async fn join(&mut self, client: &mut Client) -> Result<(), Failure> {
        let patience = u64::from(REBALANCE_MS.unsigned_abs()) * MS;
        client.timeout += patience;
        let mut answer = self.join_and_sync(client).await;
        if answer == Err(Failure::Refused(ErrorCode::MemberIdRequired)) {
            answer = self.join_and_sync(client).await;
        }
        client.timeout -= patience;
        answer
    }

    async fn join_and_sync(&mut self, client: &mut Client) -> Result<(), Failure> {
        let name = StrBytes::from_static_str("transform");
        let request = JoinGroupRequest::default()
            .with_group_id(group_id())
            .with_session_timeout_ms(i32::try_from(SESSION_MS).unwrap_or(i32::MAX))
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_member_id(self.member_id())
            .with_protocol_type(name.clone())
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(name)]);
        let required = ErrorCode::MemberIdRequired;
        let code = |it: &JoinGroupResponse| match it.error_code {
            code if ErrorCode::from_code(code) == Some(required) => 0,
            code => code,
        };
        let joined = client
            .ask(&call((ApiKey::JoinGroup, 5), &request), code)
            .await?;
        self.who.member = joined.member_id.to_string();
        if joined.error_code != 0 {
            return Err(Failure::Refused(required));
        }
        let request = SyncGroupRequest::default()
            .with_group_id(group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(self.member_id())
            .with_assignments(share_out(&joined));
        let code = |it: &SyncGroupResponse| it.error_code;
        let synced = client
            .ask(&call((ApiKey::SyncGroup, 3), &request), code)
            .await?;
        self.who.epoch = joined.generation_id;
        self.owned = synced.assignment.iter().map(|it| i32::from(*it)).collect();
        Ok(())
    }

    fn member_id(&self) -> StrBytes {
        StrBytes::from_string(self.who.member.clone())
    }
}

/// An assignment is a list of partitions, one byte each. They move on with each generation.
fn share_out(joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    let count = i32::try_from(joined.members.len()).unwrap_or(1);
    let shares = (0..).zip(&joined.members).map(|(place, member)| {
        let parts = 0..TxnTopic::Input.partitions();
        let parts = parts.filter(|index| (index + joined.generation_id) % count == place);
        let parts: Vec<u8> = parts.filter_map(|index| index.try_into().ok()).collect();
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(parts.into())
    });
    shares.collect()
}

const fn call<Q>(api: Api, request: &Q) -> Call<'_, Q> {
    Call {
        target: Target::Group(TRANSFORMERS_GROUP),
        api,
        request,
        refusals: &REFUSALS,
    }
}

fn group_id() -> GroupId {
    GroupId(group_name(TRANSFORMERS_GROUP))
}

/// The session of a member of a classic group.
pub(super) const SESSION_MS: u64 = 1_700;
const REBALANCE_MS: i32 = 1_000;
const REFUSALS: [ErrorCode; 5] = [
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::RebalanceInProgress,
    ErrorCode::GroupIdNotFound,
    ErrorCode::FencedMemberEpoch,
];
