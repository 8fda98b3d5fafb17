//! The state of share groups (KIP-932): `InitializeShareGroupState` (API 83), `ReadShareGroupState` (84) and
//! `DeleteShareGroupState` (86), v0; `WriteShareGroupState` (85) and `ReadShareGroupStateSummary` (87), v0 and v1.
//!
//! - Leaders and group coordinators on other nodes send them, and a backup reads. All need ClusterAction.
//! - A partition whose state another node keeps is NOT_COORDINATOR. The others are answered when what they tell of is
//!   committed.
//! - A request without a group, without topics, or with a topic without partitions gets an empty answer.
//! - v1 has the number of finished offsets, for the lag (KIP-1226). The coordinator counts them, and ignores that of a write.

use bytes::Bytes;
use chronik_messages::{ClusterView, PartitionAnswer, SHARE_STATE_TOPIC, error_code};
use chronik_model::{ErrorCode, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_share::state::{ByTopic, ShareKey, StateApi, StateRequest, StateResponse};

use super::support::{ReplyTo, find_topic, led_partition};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let (api, mut topics) = decode(request)?;
    let has_no_group =
        |(_, it): &(_, Option<StateRequest>)| it.as_ref().is_some_and(|it| it.key.group.is_empty());
    if (topics.iter()).any(|(_, partitions)| partitions.first().is_none_or(has_no_group)) {
        topics.clear();
    }
    let mut asks = Vec::new();
    let mut results = map(topics, |asked| {
        let asked = asked.ok_or(ErrorCode::InvalidRequest)?;
        asks.push((owner(context.view, &asked.key)?, Box::new(asked)));
        Ok(StateResponse::Done)
    });
    let is_numbered = asks.iter().any(|(_, asked)| asked.sequence > 0);
    let reply = ReplyTo::new(request);
    // The partitions without an error so far are those that were asked.
    let finish = move |_: &Context<'_>, answers: Vec<PartitionAnswer>| {
        let partitions = results.iter_mut().flat_map(|(_, partitions)| partitions);
        for ((_, result), answer) in partitions.filter(|it| it.1.is_ok()).zip(answers) {
            *result = answer.into_share_state();
        }
        reply.frame(&api.encode_response(reply.version, &results, is_numbered))
    };
    Ok(Outcome::ShareState(asks, Box::new(finish)))
}

/// The answer to a client that lacks ClusterAction.
pub(super) fn refuse(request: &Request<'_>, error: ErrorCode) -> Result<Bytes, HandlerError> {
    let (api, topics) = decode(request)?;
    let body = api.encode_response(request.version, &map(topics, |_| Err(error)), false);
    ReplyTo::new(request).frame(&body)
}

fn decode(
    request: &Request<'_>,
) -> Result<(StateApi, ByTopic<Option<StateRequest>>), HandlerError> {
    let api = StateApi::from_key(request.api_key.code()).expect("the table has these five rows");
    Ok((api, api.decode_request(request.version, request.body)?))
}

/// The partition of `__share_group_state` that has the state, if this node leads it.
fn owner(view: &ClusterView, key: &ShareKey) -> Result<TopicPartition, ErrorCode> {
    let led = || {
        let topic = find_topic(view, TopicRef::Name(SHARE_STATE_TOPIC))?;
        led_partition(view, topic, key.state_partition(topic.partitions.len()))
    };
    led().map_err(error_code::of_coordinator)
}

fn map<A, B>(topics: ByTopic<A>, mut each: impl FnMut(A) -> B) -> ByTopic<B> {
    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        let partitions = partitions.into_iter().map(|(index, it)| (index, each(it)));
        (topic_id, partitions.collect())
    });
    topics.collect()
}
