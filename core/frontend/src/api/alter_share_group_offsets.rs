//! AlterShareGroupOffsets (API 91), v0 (KIP-932): sets the start offsets of a share group without members.
//!
//! - It makes a missing group. All delivery counts of the partitions are forgotten.
//! - A negative start offset leaves the choice to `share.auto.offset.reset`.
//! - A restore puts the ranges of a partition into the tagged field [`RANGES_TAG`].

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_coordinator::{ShareGroupRequest, ShareStart};
use chronik_model::rights::Operation::Read;
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition as Wanted;
use chronik_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use chronik_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, uuid,
};
use chronik_share::state::decode_ranges;

use super::groups::{ask, flatten};
use super::partitions::{ByTopic, codes, existing};
use super::share_groups::{PICK_CHANGED, explain, message, named_question};
use super::support::{ReplyTo, decode, text, topic_id_of};
use super::{Context, HandlerError, Outcome, Request};

const RANGES_TAG: i32 = 10_000;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: AlterShareGroupOffsetsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let wanted = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter();
        ByTopic {
            name: topic.topic_name,
            partitions: partitions.map(|it| (it.partition_index, it)).collect(),
        }
    });
    let mut starts = Vec::new();
    let slots = existing(context, wanted, |topic: &TopicImage, index, wanted| {
        let partition = TopicPartition {
            topic_id: topic.id,
            partition: PartitionIndex(index),
        };
        starts.push((partition, start_of(&wanted)));
    });
    // A refusal does not tell whether the topic exists.
    let ids = slots.iter().map(|topic| match topic.partitions.first() {
        None | Some((_, Some(ErrorCode::TopicAuthorizationFailed))) => TopicId::ZERO,
        Some(_) => topic_id_of(context.view, &topic.name),
    });
    let ids: Vec<TopicId> = ids.collect();
    let is_sound = |ranges: &Bytes| ranges.is_empty() || decode_ranges(ranges).is_some();
    let are_sound = starts.iter().all(|(_, start)| is_sound(&start.ranges));
    let alter = ShareGroupRequest::AlterOffsets(starts);
    let (group_id, alter) = named_question(context.view, body.group_id, alter);
    let alter = alter.and_then(|it| are_sound.then_some(it).ok_or(ErrorCode::InvalidRequest));
    let finish = move |answer| {
        let response = AlterShareGroupOffsetsResponse::default().with_error_message(None);
        reply.encode(&match flatten(answer) {
            Ok(answers) => {
                let topics = codes(slots, answers)?.into_iter().zip(ids);
                response.with_responses(topics.map(topic_response).collect())
            }
            Err(refusal) => response
                .with_error_code(refusal.0.code())
                .with_error_message(message(refusal)),
        })
    };
    ask(context, Read, (group_id, alter), PICK_CHANGED, finish)
}

/// The ranges are copied, so that the group does not keep the whole request in memory.
fn start_of(wanted: &Wanted) -> ShareStart {
    let offset = (wanted.start_offset >= 0).then_some(Offset(wanted.start_offset));
    let ranges = offset.and_then(|_| wanted.unknown_tagged_fields.get(&RANGES_TAG));
    let ranges = ranges.map_or_else(Bytes::new, |it| Bytes::copy_from_slice(it));
    ShareStart { offset, ranges }
}

fn topic_response(
    (topic, topic_id): (ByTopic<ErrorCode>, TopicId),
) -> AlterShareGroupOffsetsResponseTopic {
    let partitions = topic.partitions.into_iter().map(|(index, error)| {
        AlterShareGroupOffsetsResponsePartition::default()
            .with_partition_index(index)
            .with_error_code(error.code())
            .with_error_message(explain(error).map(text))
    });
    AlterShareGroupOffsetsResponseTopic::default()
        .with_topic_name(topic.name)
        .with_topic_id(uuid(topic_id))
        .with_partitions(partitions.collect())
}
