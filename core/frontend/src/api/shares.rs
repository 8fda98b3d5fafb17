//! Shares (API 10013, Chronik's own), v0: the unfinished records of a share group in partitions that this node leads.
//!
//! - It shows what the leader has in memory, and loads nothing.
//! - A request for another node is answered with BROKER_NOT_AVAILABLE. A forwarding listener passes it on.
//! - ShareDetails (API 10015) also tells which records wait for their time or for their key. It ignores the named node,
//!   because a forwarding listener calls itself the leader of every partition.

use std::sync::Arc;

use chronik_messages::{DescribedShare, PartitionAnswer, PartitionOp};
use chronik_model::ErrorCode;
use chronik_model::rights::Operation::Describe;
use chronik_protocol::messages::TopicName;
use chronik_protocol::own::shares::{
    Details, DetailsResponse, FULL_OF_BACKOFFS, Field, RangeState, RecordRange, SharedPartition,
    SharesRequest, SharesResponse, WaitingBlock,
};
use chronik_security::authorizer::Resource;
use chronik_share::partition::{self as leader, PartitionView, RangeView};

use super::partitions::{ByTopic, ask};
use super::support::{ReplyTo, pick, text};
use super::{Context, HandlerError, Outcome, Request};

/// Ranges in one answer.
const MAX_RANGES: usize = 100_000;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    describe(context, request, false)
}

pub(super) fn handle_details(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    describe(context, request, true)
}

fn describe(
    context: &Context<'_>,
    request: &Request<'_>,
    with_details: bool,
) -> Result<Outcome, HandlerError> {
    let reply = ReplyTo::new(request);
    let body = SharesRequest::decode(request.body)?;
    let is_here = with_details || body.node == context.view.node_id;
    let allowed = context.require(Describe, Resource::group(&body.group));
    if let Some(error) = allowed
        .err()
        .or_else(|| (!is_here).then_some(ErrorCode::BrokerNotAvailable))
    {
        return reply
            .frame(&SharesResponse::Err(error).encode())
            .map(Outcome::Reply);
    }
    let wanted = body.partitions.iter().map(|(it, start)| {
        let topic = context.view.image.topic(it.topic_id);
        ByTopic {
            name: TopicName(text(topic.map_or("", |topic| topic.name.as_str()))),
            partitions: vec![(it.partition.0, *start)],
        }
    });
    let config = context.view.share_config(&body.group);
    let (delay_ms, is_read_committed) = (config.delay_ms.unwrap_or(0), config.read_committed);
    // This needs no state, which a leader lacks until a member fetches.
    let refusal = context.view.dead_letter_refusal(&config);
    let letters = config.dead_letters.as_ref();
    let sees_letters =
        letters.is_none_or(|it| context.has(Describe, Resource::topic(it.topic.as_str())));
    let group = Arc::<str>::from(body.group);
    let op = |_: &_, start| Ok(PartitionOp::DescribeShare(Arc::clone(&group), start));
    let max_ranges = (body.max_ranges as usize).min(MAX_RANGES / body.partitions.len().max(1));
    let pick = pick!(PartitionAnswer::DescribedShare(described) => *described);
    ask(
        context,
        (Some(Describe), wanted.collect()),
        op,
        pick,
        move |topics| {
            let answers = topics.into_iter().flat_map(|topic| topic.partitions);
            let answers = answers.map(|(_, answer)| answer);
            let told = |it: &DescribedShare| {
                let mut told = told(it, max_ranges, delay_ms, refusal.clone());
                // The reason would tell whether that topic exists.
                told.trouble = told.trouble.take().filter(|_| sees_letters);
                told
            };
            reply.frame(&if with_details {
                let details = |it: &PartitionView| details(it, max_ranges, is_read_committed);
                let both = |it: DescribedShare| {
                    (told(&it), it.view.as_ref().map(details).unwrap_or_default())
                };
                DetailsResponse::Ok(answers.map(|it| it.map(both)).collect()).encode()
            } else {
                SharesResponse::Ok(answers.map(|it| Ok(told(&it?))).collect()).encode()
            })
        },
    )
}

fn told(
    described: &DescribedShare,
    max_ranges: usize,
    delay_ms: i64,
    refusal: Option<String>,
) -> SharedPartition {
    let start_timestamp_ms = (described.start_timestamp_ms).map(|it| it.saturating_add(delay_ms));
    let Some(view) = &described.view else {
        return SharedPartition {
            start_timestamp_ms,
            trouble: refusal,
            ..SharedPartition::default()
        };
    };
    let count = |state| count(view, state);
    let full = view.is_full.then_some(FULL_OF_BACKOFFS);
    // Thousands of them would push the held ones out of the list.
    let listed = (view.ranges.iter()).filter(|it| it.state != leader::RangeState::Blocked);
    SharedPartition {
        start_timestamp_ms,
        held: count(leader::RangeState::Held),
        delayed: count(leader::RangeState::Delayed) + view.delayed_in_log,
        expired: view.counters.expired,
        dead_letters: count(leader::RangeState::Archiving),
        trouble: refusal.or_else(|| {
            view.dead_letter_error
                .as_deref()
                .or(full)
                .map(str::to_owned)
        }),
        ranges: listed.take(max_ranges).map(range).collect(),
    }
}

fn details(view: &PartitionView, most: usize, is_read_committed: bool) -> Details {
    let keys = view.blocking_keys.iter().map(|it| (it.first, it.behind));
    let blocks = view.next_blocks.iter().map(|it| WaitingBlock {
        start: it.span.start,
        end: it.span.end,
        cursor_ms: it.cursor_ms,
        earliest_ms: it.earliest_ms,
    });
    let all = &view.supplement.cancelled;
    let cancelled = view.next_blocks.iter().flat_map(|block| {
        let behind = all
            .iter()
            .skip(all.partition_point(|it| it.span.end <= block.span.start));
        let inside = behind.take_while(|it| it.span.start < block.span.end);
        inside.map(|it| (it.span.start, it.span.end))
    });
    Details {
        is_read_committed,
        blocked: count(view, leader::RangeState::Blocked).saturating_add(view.blocked_in_log),
        blocking_keys: keys.take(most).collect(),
        next_blocks: blocks.take(most).collect(),
        cancelled: cancelled.take(most).collect(),
    }
}

fn count(view: &PartitionView, state: leader::RangeState) -> u64 {
    let ranges = view.ranges.iter().filter(|it| it.state == state);
    ranges.map(|it| it.last.0.abs_diff(it.first.0) + 1).sum()
}

fn range(range: &RangeView) -> RecordRange {
    let left_ms = range.left_ms;
    RecordRange {
        first: range.first,
        last: range.last,
        attempts: range.attempts,
        state: match range.state {
            leader::RangeState::Available | leader::RangeState::Blocked => RangeState::Available,
            leader::RangeState::Delayed => RangeState::Delayed { left_ms },
            leader::RangeState::Held => RangeState::Held {
                member: range.holder.as_deref().unwrap_or_default().to_owned(),
                left_ms,
            },
            leader::RangeState::Archiving => RangeState::Archiving,
        },
    }
}
