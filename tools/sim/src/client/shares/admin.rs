//! The administrator: sets the groups up, describes them, and changes and deletes offsets.

use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, CreateTopicsRequest,
    CreateTopicsResponse, Decodable, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, Encodable, GroupId,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, StrBytes,
};

use super::auditor::{LATEST, describe, drain, list};
use super::{DEAD_LETTER_PARTITIONS, DEAD_LETTERS, Located, Queue, name};
use crate::client::offsets::group_name;
use crate::client::script::{Api, Call, Client, Failure, Target, first_error};
use crate::history::{End, Place, Reset, ShareFact, ShareGroup};

pub(super) async fn run(client: &mut Client, queues: &[Queue], is_timed: bool) {
    for group in queues.iter().map(|it| it.group) {
        client.share(ShareFact::Group { group, is_timed });
    }
    while set_up(client, queues).await.is_err() {
        if !client.may_begin() {
            return;
        }
        client.pause(100, 400).await;
    }
    while client.may_begin() {
        let now = client.now();
        let next = queues[0]
            .breaks
            .iter()
            .map(|it| it.0)
            .filter(|it| *it > now);
        let next_ms = next.min().map_or(u64::MAX, |it| (it.0 - now.0) / 1_000_000);
        let is_break = queues[0].break_until(now).is_some();
        let most_ms = if is_break {
            200
        } else {
            next_ms.min(2_000) + 200
        };
        client.pause(most_ms / 2, most_ms).await;
        let is_break = queues[0].break_until(client.now()).is_some();
        let index = client.dice.index(queues.len());
        let queue = &queues[if is_break { 0 } else { index }];
        // Outside of a break the group is seldom empty.
        let resets = is_break || (!queue.breaks.is_empty() && client.dice.chance(10));
        if client.may_begin() && visit(client, queue, resets).await == Some(true) {
            client.pause(300, 2_000).await;
        }
    }
    // The last power cut would hide what hangs in memory only.
    if client.dice.chance(30) {
        let index = client.dice.index(queues.len());
        drain(client, &queues[index]).await;
    }
}

/// At level 0 the settings are refused.
async fn set_up(client: &mut Client, queues: &[Queue]) -> Result<(), Failure> {
    let resources = queues.iter().map(|queue| {
        let configs = settings(&queue.group).into_iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_static_str(key))
                .with_value(Some(StrBytes::from_string(value)))
        });
        AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(group_name(queue.group.number))
            .with_configs(configs.collect())
    });
    let call = Call {
        target: Target::Broker(client.any_broker()),
        api: (ApiKey::IncrementalAlterConfigs, 1),
        request: &IncrementalAlterConfigsRequest::default().with_resources(resources.collect()),
        refusals: &BELOW_LEVEL,
    };
    let code = |it: &IncrementalAlterConfigsResponse| {
        first_error(it.responses.iter().map(|it| it.error_code))
    };
    client.ask(&call, code).await?;
    let config = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str(
            "errors.deadletterqueue.group.enable",
        ))
        .with_value(Some(StrBytes::from_static_str("true")));
    let topic = CreatableTopic::default()
        .with_name(name(DEAD_LETTERS))
        .with_num_partitions(DEAD_LETTER_PARTITIONS)
        .with_replication_factor(-1)
        .with_configs(vec![config]);
    let call = Call {
        target: call.target,
        api: (ApiKey::CreateTopics, 7),
        request: &CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000),
        refusals: &BELOW_LEVEL,
    };
    let code = |it: &CreateTopicsResponse| {
        let codes = it.topics.iter().map(|it| it.error_code);
        first_error(codes.filter(|code| *code != ErrorCode::TopicAlreadyExists.code()))
    };
    client.ask(&call, code).await.map(drop)
}

fn settings(group: &ShareGroup) -> [(&'static str, String); 9] {
    let either =
        |is_first, first: &str, second: &str| if is_first { first } else { second }.to_owned();
    [
        (
            "share.isolation.level",
            either(group.is_committed, "read_committed", "read_uncommitted"),
        ),
        (
            "share.auto.offset.reset",
            either(group.is_earliest, "earliest", "latest"),
        ),
        (
            "share.delivery.count.limit",
            group.delivery_limit.to_string(),
        ),
        ("share.record.lock.duration.ms", group.lock_ms.to_string()),
        (
            "share.partition.max.record.locks",
            group.most_locks.to_string(),
        ),
        (
            "chronik.share.redelivery.backoff.ms",
            group.backoff_ms.to_string(),
        ),
        (
            "chronik.share.redelivery.backoff.max.ms",
            (2 * group.backoff_ms).to_string(),
        ),
        (
            "errors.deadletterqueue.topic.name",
            either(group.has_dead_letters, DEAD_LETTERS, ""),
        ),
        (
            "errors.deadletterqueue.copy.record.enable",
            group.copies_record.to_string(),
        ),
    ]
}

/// Describes a group, and perhaps changes it. Returns whether it has.
async fn visit(client: &mut Client, queue: &Queue, resets: bool) -> Option<bool> {
    let map = client.map(&queue.topics).await?;
    describe(client, queue.group.number, &map).await?;
    let (place, located) = map.iter().nth(client.dice.index(map.len()))?;
    if !resets {
        return None;
    }
    let group = queue.group.number;
    match client.dice.between(0, 9) {
        0 => delete_group(client, group).await,
        1 | 2 => delete_offsets(client, group, *place, located).await,
        _ => alter(client, group, *place, located).await,
    }
}

async fn alter(client: &mut Client, group: u16, place: Place, located: &Located) -> Option<bool> {
    let end = list(client, place, located, LATEST).await?;
    let start = (end - client.dice.pick(&[0, 5, 30, 150])).max(0);
    let partition = AlterShareGroupOffsetsRequestPartition::default()
        .with_partition_index(place.partition)
        .with_start_offset(start);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(name(&located.name))
        .with_partitions(vec![partition]);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(group_name(group)))
        .with_topics(vec![topic]);
    let code = |it: &AlterShareGroupOffsetsResponse| {
        let parts = it.responses.iter().flat_map(|topic| &topic.partitions);
        let codes = parts.map(|part| part.error_code);
        first_error([it.error_code].into_iter().chain(codes))
    };
    let reset = Reset {
        group,
        topic: Some(place.topic),
        to: Some((place.partition, start)),
    };
    let api = (ApiKey::AlterShareGroupOffsets, 0);
    change(client, reset, api, &request, code).await
}

async fn delete_offsets(
    client: &mut Client,
    group: u16,
    place: Place,
    located: &Located,
) -> Option<bool> {
    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(name(&located.name));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(group_name(group)))
        .with_topics(vec![topic]);
    let code = |it: &DeleteShareGroupOffsetsResponse| {
        let codes = it.responses.iter().map(|topic| topic.error_code);
        first_error([it.error_code].into_iter().chain(codes))
    };
    let (topic, to) = (Some(place.topic), None);
    let api = (ApiKey::DeleteShareGroupOffsets, 0);
    change(client, Reset { group, topic, to }, api, &request, code).await
}

async fn delete_group(client: &mut Client, group: u16) -> Option<bool> {
    let request =
        DeleteGroupsRequest::default().with_groups_names(vec![GroupId(group_name(group))]);
    let code = |it: &DeleteGroupsResponse| first_error(it.results.iter().map(|it| it.error_code));
    let (topic, to) = (None, None);
    let api = (ApiKey::DeleteGroups, 2);
    change(client, Reset { group, topic, to }, api, &request, code).await
}

/// Sends a change once. Returns whether it was made.
async fn change<Q: Encodable, R: Decodable>(
    client: &mut Client,
    reset: Reset,
    api: Api,
    request: &Q,
    code: impl Fn(&R) -> i16,
) -> Option<bool> {
    let call = Call {
        target: Target::Group(reset.group),
        api,
        request,
        refusals: &[
            ErrorCode::NonEmptyGroup,
            ErrorCode::GroupIdNotFound,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnsupportedVersion,
        ],
    };
    let ticket = client.send(&call).await?;
    client.share(ShareFact::Resetting(reset));
    let end = match client.receive(&call, ticket, code).await {
        Ok(_) => End::Done(()),
        Err(Failure::Refused(error)) => End::Refused(error.code()),
        Err(Failure::Unknown) => End::Unknown,
    };
    client.share(ShareFact::ResetEnded(end));
    Some(end == End::Done(()))
}

/// The type of resource that a group is.
const GROUP: i8 = 32;
const BELOW_LEVEL: [ErrorCode; 2] = [ErrorCode::InvalidConfig, ErrorCode::UnsupportedVersion];
