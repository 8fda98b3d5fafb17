//! DescribeTopicPartitions (API 75), v0 (KIP-966): partitions of topics, a page at a time.
//!
//! - Topics come in the order of their names; no topics mean all of them. A page holds as many
//!   partitions as the client wants, but no more than `max.request.partition.size.limit`, and ends
//!   with a cursor where there is more. A page begins at the cursor that it is given.
//! - A cursor that names none of the topics asked for, or no partition, is INVALID_REQUEST.
//! - A replica that crashed stays among the eligible leader replicas, so the last known ELR is empty.

use std::collections::BTreeSet;

use chronik_controller::{PartitionImage, TopicImage};
use chronik_messages::Permissions;
use chronik_model::rights::Operation::Describe;
use chronik_model::{ErrorCode, IntoBTree, TopicName};
use chronik_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use chronik_protocol::messages::{
    self as wire, BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    StrBytes, uuid,
};
use chronik_security::authorizer::Resource;

use super::addresses::Addresses;
use super::support::{ReplyTo, broker_ids, decode, text};
use super::{Context, HandlerError, Outcome, Request};

const NO_LEADER: BrokerId = BrokerId(-1);

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeTopicPartitionsRequest = decode(request)?;
    let response = match Page::of(context, &body) {
        Some(page) => page.fill(context.addresses()),
        None => refuse(body),
    };
    Ok(Outcome::Reply(ReplyTo::new(request).encode(&response)?))
}

/// What a page is to hold.
struct Page {
    /// Names from the cursor on, in order.
    names: BTreeSet<StrBytes>,
    /// Names that the client may not describe. Every page tells of them.
    forbidden: BTreeSet<StrBytes>,
    permissions: Permissions,
    /// Whether absent topics are left out, for nobody asked for them by name.
    all: bool,
    /// First partition of the first topic.
    first_partition: usize,
    /// The topic that it is the first partition of.
    cursor_topic: StrBytes,
    /// Partitions that fit.
    limit: usize,
}

impl Page {
    /// `None` for a cursor that makes no sense.
    fn of(context: &Context<'_>, body: &DescribeTopicPartitionsRequest) -> Option<Self> {
        let view = context.view;
        let all = body.topics.is_empty();
        let (cursor_topic, first_partition) = match &body.cursor {
            Some(cursor) => {
                let first = usize::try_from(cursor.partition_index).ok()?;
                (cursor.topic_name.0.clone(), first)
            }
            None => (StrBytes::default(), 0),
        };
        let names: BTreeSet<StrBytes> = if all {
            let topics = view.image.topics().map(|topic| text(topic.name.as_str()));
            let topics = topics.filter(|name| context.has(Describe, Resource::topic(name)));
            topics.filter(|name| *name >= cursor_topic).into_btree()
        } else {
            let asked = body.topics.iter().map(|topic| topic.name.0.clone());
            asked.filter(|name| *name >= cursor_topic).into_btree()
        };
        let is_lost = !all && body.cursor.is_some() && !names.contains(&cursor_topic);
        if is_lost {
            return None;
        }
        let is_allowed = |name: &StrBytes| all || context.allows(Describe, Resource::topic(name));
        let (names, forbidden) = names.into_iter().partition(is_allowed);
        let wanted = usize::try_from(body.response_partition_limit).unwrap_or(0);
        let limit = view.broker.network.max_request_partition_size_limit;
        Some(Self {
            names,
            forbidden,
            permissions: context.permissions(),
            all,
            first_partition,
            cursor_topic,
            limit: wanted.min(limit).max(1),
        })
    }

    fn fill(self, addresses: Addresses<'_>) -> DescribeTopicPartitionsResponse {
        let mut left = self.limit;
        let mut topics = Vec::new();
        let mut next = None;
        for name in self.names {
            if left == 0 {
                next = Some(cursor(name, 0));
                break;
            }
            let operations = self.permissions.operations(Resource::topic(&name));
            let Some(topic) = addresses.view.image.topic_by_name(&name) else {
                if !self.all {
                    topics.push(absent(name).with_topic_authorized_operations(operations));
                }
                continue;
            };
            let first = if name == self.cursor_topic {
                self.first_partition
            } else {
                0
            };
            let described = describe(addresses, topic, first, left);
            let end = first.saturating_add(described.partitions.len());
            assert!(
                described.partitions.len() <= left,
                "a page is larger than its limit"
            );
            left -= described.partitions.len();
            topics.push(described.with_topic_authorized_operations(operations));
            if end < topic.partitions.len() {
                next = Some(cursor(name, end));
                break;
            }
        }
        let forbidden = self.forbidden.into_iter();
        topics.extend(forbidden.map(|name| failed(name, ErrorCode::TopicAuthorizationFailed)));
        DescribeTopicPartitionsResponse::default()
            .with_topics(topics)
            .with_next_cursor(next)
    }
}

fn cursor(name: StrBytes, partition: usize) -> Cursor {
    Cursor::default()
        .with_topic_name(wire::TopicName(name))
        .with_partition_index(i32::try_from(partition).unwrap_or(i32::MAX))
}

fn describe(
    addresses: Addresses<'_>,
    topic: &TopicImage,
    first: usize,
    most: usize,
) -> DescribeTopicPartitionsResponseTopic {
    let indexed = (0..).zip(&topic.partitions).skip(first).take(most);
    let partitions =
        indexed.map(|(index, partition)| describe_partition(addresses, topic, index, partition));
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(wire::TopicName(text(topic.name.as_str()))))
        .with_topic_id(uuid(topic.id))
        .with_is_internal(topic.name.is_internal())
        .with_partitions(partitions.collect())
}

fn describe_partition(
    addresses: Addresses<'_>,
    topic: &TopicImage,
    index: i32,
    partition: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let leader = addresses.shown_leader(topic, partition);
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(index)
        .with_leader_id(leader.map_or(NO_LEADER, |leader| BrokerId(leader.node_id.0)))
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(broker_ids(&partition.replicas))
        .with_isr_nodes(broker_ids(&partition.isr))
        .with_eligible_leader_replicas(Some(broker_ids(&partition.elr)))
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(broker_ids(&addresses.offline_replicas(partition)))
}

fn absent(name: StrBytes) -> DescribeTopicPartitionsResponseTopic {
    let error = match TopicName::new(&name) {
        Ok(_) => ErrorCode::UnknownTopicOrPartition,
        Err(_illegal) => ErrorCode::InvalidTopicException,
    };
    failed(name, error)
}

fn failed(name: StrBytes, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(wire::TopicName(name)))
        .with_error_code(error.code())
}

/// The response has no error of its own: every topic has it.
fn refuse(body: DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let topics = body.topics.into_iter();
    let topics = topics.map(|topic| failed(topic.name.0, ErrorCode::InvalidRequest));
    DescribeTopicPartitionsResponse::default()
        .with_topics(topics.collect())
        .with_next_cursor(None)
}
