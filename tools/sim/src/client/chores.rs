//! A client of the soak that keeps leaving things behind which brokers have to forget: groups, members, transactional ids,
//! topics and connections.

use std::cell::Cell;
use std::rc::Rc;

use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::create_topics_request::CreatableTopic;
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, GroupId,
    InitProducerIdRequest, InitProducerIdResponse, OffsetCommitRequest, OffsetCommitResponse,
    StrBytes, TopicName, TransactionalId,
};

use super::desk::Terms;
use super::dice::Dice;
use super::offsets::group_name;
use super::script::{Call, Client, Scripted, Target, first_error};
use super::topics::Topics;
use crate::actor::{Actor, ActorId, BrokerId, Listener};

/// The mean time between two rounds.
const ROUND_MS: u64 = 600_000;
const TIMEOUT_MS: i32 = 1_000;

/// The client. Its groups name `topic`. `rounds` counts the rounds in which everything was done.
pub(crate) fn chores(
    (id, brokers): (ActorId, u16),
    topic: &'static str,
    rounds: Rc<Cell<u64>>,
    mut dice: Dice,
) -> Box<dyn Actor> {
    let terms = Terms {
        id,
        broker: BrokerId(0),
        listener: Listener::Plain,
        brokers,
        topics: Topics::draw(&mut dice, 1 << 20),
        budget: u64::MAX,
        until: Mono::MAX,
    };
    let topic = TopicName(StrBytes::from_static_str(topic));
    let script = async move |mut client: Client| {
        let mut group = 0_u16;
        while client.may_begin() {
            group = group.wrapping_add(2);
            let done = [
                commit(&mut client, group, &topic).await,
                join(&mut client, group + 1, &topic).await,
                take_transactional_id(&mut client, group).await,
                create_and_delete(&mut client).await,
            ];
            rounds.set(rounds.get() + u64::from(done == [true; 4]));
            (0..brokers).for_each(|broker| client.hang_up(BrokerId(broker)));
            // The client's own memory is measured with that of the brokers.
            client.forget_routes();
            client.pause(ROUND_MS / 2, ROUND_MS * 3 / 2).await;
        }
    };
    Box::new(Scripted::new("chores", &terms, dice, script))
}

async fn commit(client: &mut Client, group: u16, topic: &TopicName) -> bool {
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic.clone())
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let call = Call {
        target: Target::Group(group),
        api: (ApiKey::OffsetCommit, 8),
        request: &OffsetCommitRequest::default()
            .with_group_id(GroupId(group_name(group)))
            .with_topics(vec![topic]),
        refusals: &[],
    };
    let code = |it: &OffsetCommitResponse| {
        let partitions = it.topics.iter().flat_map(|it| &it.partitions);
        first_error(partitions.map(|it| it.error_code))
    };
    client.insist(&call, code).await.is_ok()
}

/// The member is never heard of again.
async fn join(client: &mut Client, group: u16, topic: &TopicName) -> bool {
    let call = Call {
        target: Target::Group(group),
        api: (ApiKey::ConsumerGroupHeartbeat, 1),
        request: &ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(group_name(group)))
            .with_member_id(StrBytes::from_string(client.dice.id()))
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![topic.clone()]))
            .with_topic_partitions(Some(Vec::new())),
        refusals: &[],
    };
    let code = |it: &ConsumerGroupHeartbeatResponse| it.error_code;
    client.insist(&call, code).await.is_ok()
}

async fn take_transactional_id(client: &mut Client, number: u16) -> bool {
    let name = format!("chore-{number}");
    let call = Call {
        target: Target::Transactions(name.clone()),
        api: (ApiKey::InitProducerId, 4),
        request: &InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(StrBytes::from_string(name))))
            .with_transaction_timeout_ms(TIMEOUT_MS),
        refusals: &[],
    };
    let code = |it: &InitProducerIdResponse| it.error_code;
    client.insist(&call, code).await.is_ok()
}

async fn create_and_delete(client: &mut Client) -> bool {
    let name = TopicName(StrBytes::from_static_str("passing"));
    let topic = CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(2)
        .with_replication_factor(-1);
    let create = Call {
        target: Target::Broker(client.any_broker()),
        api: (ApiKey::CreateTopics, 7),
        request: &CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(TIMEOUT_MS),
        refusals: &[
            ErrorCode::TopicAlreadyExists,
            ErrorCode::InvalidReplicationFactor,
        ],
    };
    let code = |it: &CreateTopicsResponse| first_error(it.topics.iter().map(|it| it.error_code));
    let is_created = client.insist(&create, code).await.is_ok();
    client.sleep(1_000, 2_000).await;
    let delete = Call {
        target: create.target.clone(),
        api: (ApiKey::DeleteTopics, 5),
        request: &DeleteTopicsRequest::default()
            .with_topic_names(vec![name])
            .with_timeout_ms(TIMEOUT_MS),
        refusals: &[],
    };
    let code = |it: &DeleteTopicsResponse| first_error(it.responses.iter().map(|it| it.error_code));
    client.insist(&delete, code).await.is_ok() && is_created
}
