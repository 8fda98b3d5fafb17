//! DescribeTransactions (API 65), v0 (KIP-664): state of transactional producers.
//!
//! - Topics that the client may not describe are left out. An id that is named twice is answered once.

use std::collections::BTreeSet;

use chronik_coordinator::{TxnDescription, TxnRequest, TxnResponse};
use chronik_model::ErrorCode;
use chronik_model::rights::Operation::Describe;
use chronik_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use chronik_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TopicName,
};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, decode, text};
use super::{Context, HandlerError, Outcome, Request, transactions};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeTransactionsRequest = decode(request)?;
    let (reply, mut ids) = (ReplyTo::new(request), body.transactional_ids);
    // A small request would get a very large answer otherwise.
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(id.clone()));
    let questions = ids.iter().map(|id| {
        context.require(Describe, Resource::transactional_id(id))?;
        Ok(TxnRequest::Describe(id.as_str().into()))
    });
    transactions::ask_each(context, questions.collect(), move |context, answers| {
        let states = ids.into_iter().zip(answers).map(|(id, answer)| {
            let refused =
                |error: ErrorCode| TransactionState::default().with_error_code(error.code());
            let state = match answer {
                Ok(TxnResponse::Described(found)) => described(context, &found),
                Ok(_) => refused(ErrorCode::UnknownServerError),
                Err(error) => refused(error),
            };
            state.with_transactional_id(id)
        });
        let response = DescribeTransactionsResponse::default();
        reply.encode(&response.with_transaction_states(states.collect()))
    })
}

fn described(context: &Context<'_>, found: &TxnDescription) -> TransactionState {
    let topics = found.partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = topics.filter_map(|partitions| {
        let topic = &*partitions.first()?.topic;
        context.has(Describe, Resource::topic(topic)).then(|| {
            TopicData::default()
                .with_topic(TopicName(text(topic)))
                .with_partitions(partitions.iter().map(|it| it.index.0).collect())
        })
    });
    TransactionState::default()
        .with_transaction_state(text(found.state.name()))
        .with_transaction_timeout_ms(found.timeout_ms)
        .with_transaction_start_time_ms(found.started_ms)
        .with_producer_id(ProducerId(found.producer.id.0))
        .with_producer_epoch(found.producer.epoch.0)
        .with_topics(topics.collect())
}
