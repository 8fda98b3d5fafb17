//! ListTransactions (API 66), v0 to v2 (KIP-664): the transactional ids that this broker coordinates.
//!
//! - Names of states that are not known are told back. v1 adds a filter by duration (KIP-994), v2
//!   one by a pattern (KIP-1152).
//! - While a partition of `__transaction_state` loads, the answer is COORDINATOR_LOAD_IN_PROGRESS: a list that lacks ids would
//!   look like a whole one.

use std::sync::Arc;

use bytes::BytesMut;
use chronik_coordinator::{
    IdPattern, ListTransactions, ListedTransaction, TxnRequest, TxnResponse, TxnState,
};
use chronik_messages::PartitionAnswer;
use chronik_model::rights::Operation::Describe;
use chronik_model::{ErrorCode, IntoBTree, ProducerId};
use chronik_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse, StrBytes};
use chronik_protocol::wire::Writer;
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request, transactions};

/// States that Kafka has a name for, and lists nothing in.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: ListTransactionsRequest = decode(request)?;
    let (reply, filters) = (ReplyTo::new(request), Arc::new(filters(&body)));
    let refusal = move |error: ErrorCode| {
        reply.encode(&ListTransactionsResponse::default().with_error_code(error.code()))
    };
    let pattern = body.transactional_id_pattern.filter(|it| !it.is_empty());
    let pattern = match pattern.map(|pattern| IdPattern::new(&pattern)) {
        Some(None) => return refusal(ErrorCode::InvalidRegularExpression).map(Outcome::Reply),
        compiled => compiled.flatten(),
    };
    let mut unknown = body.state_filters;
    unknown.retain(|name| state(name).is_none() && !PASSING_STATES.contains(&name.as_str()));
    let requests = transactions::to_all(context.view, &TxnRequest::List(filters));
    let after = move |context: &Context<'_>, answers| {
        let mut all = match merge(answers) {
            Ok(all) => all,
            Err(error) => return refusal(error),
        };
        all.retain(|it| {
            (pattern.as_ref()).is_none_or(|pattern| pattern.matches(&it.transactional_id))
                && context.has(Describe, Resource::transactional_id(&it.transactional_id))
        });
        reply.frame(&encode(&unknown, &all))
    };
    if requests.is_empty() {
        return Ok(Outcome::Reply(after(context, Vec::new())?));
    }
    Ok(Outcome::Transactions(requests, Box::new(after)))
}

fn state(name: &StrBytes) -> Option<TxnState> {
    (TxnState::ALL.into_iter()).find(|state| state.name() == name.as_str())
}

fn filters(body: &ListTransactionsRequest) -> ListTransactions {
    let (names, ids) = (&body.state_filters, &body.producer_id_filters);
    ListTransactions {
        states: (!names.is_empty()).then(|| names.iter().filter_map(state).into_btree()),
        producer_ids: ids.iter().map(|id| ProducerId(id.0)).into_btree(),
        older_than_ms: Some(body.duration_filter).filter(|ms| *ms >= 0),
    }
}

/// Partitions that are not here any more, or can not be read, have nothing to add.
fn merge(answers: Vec<PartitionAnswer>) -> Result<Vec<ListedTransaction>, ErrorCode> {
    let mut all = Vec::new();
    for answer in answers {
        match answer.into_transaction() {
            Ok(TxnResponse::Listed(ids)) => all.extend(ids),
            Ok(_) => return Err(ErrorCode::UnknownServerError),
            Err(ErrorCode::NotCoordinator) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// All versions have this body. For a million ids, the generated structs would take 150 MB and hold the event loop up.
fn encode(unknown_states: &[StrBytes], listed: &[ListedTransaction]) -> BytesMut {
    let (mut body, throttle_ms) = (BytesMut::new(), 0);
    let mut out = Writer::new(&mut body, true);
    out.i32(throttle_ms);
    out.i16(ErrorCode::None.code());
    out.long_length(unknown_states.len());
    for state in unknown_states {
        out.string(state);
    }
    out.long_length(listed.len());
    for it in listed {
        out.string(&it.transactional_id);
        out.i64(it.producer_id.0);
        out.string(it.state.name());
        out.tag_count(0);
    }
    out.tag_count(0);
    body
}
