//! Table (API 10017, Chronik's own), v0: the state of a topic's table.
//!
//! - `Describe` needs DescribeConfigs on the topic, and `Change` AlterConfigs. What only the writer does needs ClusterAction.
//! - `FinalLog` is for the partition's leader, and NOT_LEADER_OR_FOLLOWER until that knows that the topic is closed.

use bytes::Bytes;
use chronik_controller::{ControllerRequest, TopicImage};
use chronik_messages::{PartitionAnswer, PartitionOp};
use chronik_model::rights::Operation::{AlterConfigs, ClusterAction, Describe, DescribeConfigs};
use chronik_model::table::{TableChange, TableState};
use chronik_model::{ErrorCode, PartitionIndex, TopicId};
use chronik_protocol::TopicRef;
use chronik_protocol::own::table::{Field, TableAnswer, TableRequest, TableResponse, TableStep};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, led_partition, partition_results};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let body = TableRequest::decode(request.body)?;
    let outcome = match (topic_of(context, &body), body.step) {
        (Err(code), _) => Err(code),
        (Ok(topic), TableStep::Describe) => {
            return answer(reply, &described(context, topic.id)).map(Outcome::Reply);
        }
        (Ok(topic), TableStep::Change(change)) => Ok(ask_controller(reply, topic.id, change)),
        (Ok(topic), TableStep::FinalLog { partition, number }) => {
            ask_leader(context, reply, topic, (PartitionIndex(partition), number))
        }
    };
    outcome.or_else(|code| answer(reply, &Err(code)).map(Outcome::Reply))
}

/// The state of a table, as far as the client may see it.
pub(super) fn visible(context: &Context<'_>, topic: &TopicImage) -> TableState {
    let mut state = topic.table.clone();
    if let Some(refusal) = &mut state.refusal
        && !context.has(Describe, Resource::CLUSTER)
    {
        "only a user with Describe on the cluster is told why".clone_into(&mut refusal.reason);
    }
    state
}

fn topic_of<'a>(context: &Context<'a>, body: &TableRequest) -> Result<&'a TopicImage, ErrorCode> {
    let operation = match body.step {
        TableStep::Describe => DescribeConfigs,
        TableStep::Change(TableChange::Answer { .. }) | TableStep::FinalLog { .. } => {
            context.require(ClusterAction, Resource::CLUSTER)?;
            DescribeConfigs
        }
        TableStep::Change(_) => AlterConfigs,
    };
    let topic = context.topic(operation, TopicRef::Name(&body.topic))?;
    match context.view.image.has_table_records() {
        true => Ok(&**topic),
        false => Err(ErrorCode::UnsupportedVersion),
    }
}

fn described(context: &Context<'_>, topic_id: TopicId) -> TableResponse {
    let topic = context.view.image.topic(topic_id);
    let state = topic.map(|it| TableAnswer::State(visible(context, it)));
    state.ok_or(ErrorCode::UnknownTopicId)
}

fn ask_controller(reply: ReplyTo, topic_id: TopicId, change: TableChange) -> Outcome {
    let finish = move |context: &Context<'_>, decided| {
        let results = partition_results(decided, 1)?;
        let result: Result<(), _> = results.and_then(|it| it.into_iter().collect());
        let result = result.map_err(|it| it.code);
        answer(reply, &result.and_then(|()| described(context, topic_id)))
    };
    Outcome::Controller(ControllerRequest::Table(topic_id, change), Box::new(finish))
}

/// The shards get each view before the frontends, so they refuse producers already.
fn ask_leader(
    context: &Context<'_>,
    reply: ReplyTo,
    topic: &TopicImage,
    (index, number): (PartitionIndex, i64),
) -> Result<Outcome, ErrorCode> {
    if !topic.table.is_closed || topic.table.asked < number {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let partition = led_partition(context.view, topic, index)?;
    let finish = move |_: &Context<'_>, mut answers: Vec<PartitionAnswer>| match answers.pop() {
        Some(PartitionAnswer::Ends(it)) => {
            answer(reply, &Ok(TableAnswer::Log(it.log_start, it.log_end)))
        }
        Some(PartitionAnswer::Failed(code)) => answer(reply, &Err(code)),
        Some(_) | None => Err(HandlerError::UnexpectedAnswer),
    };
    let asked = vec![(partition, PartitionOp::Ends)];
    Ok(Outcome::Partitions(asked, Box::new(finish)))
}

fn answer(reply: ReplyTo, response: &TableResponse) -> Result<Bytes, HandlerError> {
    reply.frame(&response.encode())
}
