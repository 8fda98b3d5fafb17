//! InitProducerId (API 22), v0 to v5: an id and an epoch for an idempotent or transactional producer (KIP-98).
//!
//! - Without a transactional id every request gets a new id with epoch 0. That holds also for
//!   requests that bring an id and an epoch (v3, KIP-360): only transactional producers keep theirs.
//! - With one, the coordinator raises the epoch, which fences every earlier producer. If a transaction is open, the coordinator
//!   aborts it and answers CONCURRENT_TRANSACTIONS; the client asks again.
//! - One of id and epoch without the other, and an empty transactional id, are INVALID_REQUEST. v4 knows PRODUCER_FENCED.
//! - v6 brings two-phase commit (KIP-939). Kafka 4.4 calls it unstable and does not serve it by default. Here it is served with
//!   `transaction.two.phase.commit.enable`. As in Kafka, such transactions have no timeout, and keeping a prepared transaction
//!   is UNSUPPORTED_VERSION.

use bytes::Bytes;
use chronik_coordinator::{InitProducer, NO_TIMEOUT, Producer, TxnRequest};
use chronik_messages::ClusterView;
use chronik_model::rights::Operation::{IdempotentWrite, TwoPhaseCommit, Write};
use chronik_model::rights::ResourceType;
use chronik_model::{ErrorCode, ProducerEpoch, ProducerId};
use chronik_protocol::messages::{
    self as wire, InitProducerIdRequest, InitProducerIdResponse, TransactionalId,
};
use chronik_protocol::{ApiKey, Reader};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, decode, text};
use super::transactions::{self, NO_PRODUCER};
use super::{Context, HandlerError, Outcome, Request};
use crate::Notice;

const FENCED_VERSION: i16 = 4;
const TWO_PHASE_VERSION: i16 = 6;

/// A version beyond the table's that the settings have this broker serve.
pub(crate) fn opted_version(view: &ClusterView, key: ApiKey) -> Option<i16> {
    let is_on = key == ApiKey::InitProducerId && view.broker.transactions.two_phase_commit;
    is_on.then_some(TWO_PHASE_VERSION)
}

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body = read(request)?;
    let reply = ReplyTo::new(request);
    let expected = check_rights(context, &body).and_then(|()| expected(&body));
    if let Some(id) = &body.transactional_id {
        let question = expected.and_then(|expected| {
            Ok(TxnRequest::Init(InitProducer {
                transactional_id: id.as_str().into(),
                timeout_ms: timeout_ms(context.view, id, &body)?,
                expected,
            }))
        });
        if let Err(error @ ErrorCode::InvalidTransactionTimeout) = question {
            let reason = format!(
                "its transaction.timeout.ms is not between 1 and {}: change it, or raise transaction.max.timeout.ms of the brokers",
                context.view.broker.transactions.max_timeout_ms
            );
            let notice = Notice::refused(context.client, request.client_id, reason);
            return Ok(Outcome::Refusal(
                answer(reply, (error, NO_PRODUCER))?,
                notice,
            ));
        }
        let finish = move |answered| answer(reply, transactions::granted(answered));
        return transactions::ask(context, question, finish);
    }
    if let Err(error) = expected {
        return Ok(Outcome::Reply(answer(reply, (error, NO_PRODUCER))?));
    }
    Ok(Outcome::ProducerId(Box::new(move |id| match id {
        Ok(id) => {
            let (id, epoch) = (ProducerId(id), ProducerEpoch(0));
            answer(reply, (ErrorCode::None, Producer { id, epoch }))
        }
        Err(error) => answer(reply, (error, NO_PRODUCER)),
    })))
}

/// The generated decoder ends before the version of two-phase commit.
fn read(request: &Request<'_>) -> Result<InitProducerIdRequest, HandlerError> {
    if request.version < TWO_PHASE_VERSION {
        return decode(request);
    }
    let mut reader = Reader::new(request.body, true);
    let id = reader.nullable_string()?;
    let body = InitProducerIdRequest::default()
        .with_transactional_id(id.map(|id| TransactionalId(text(id))))
        .with_transaction_timeout_ms(reader.i32()?)
        .with_producer_id(wire::ProducerId(reader.i64()?))
        .with_producer_epoch(reader.i16()?)
        .with_enable_2_pc(reader.i8()? != 0)
        .with_keep_prepared_txn(reader.i8()? != 0);
    reader.skip_tags()?;
    Ok(body)
}

/// Whoever may write to some topic may do so idempotently (KIP-679).
fn check_rights(context: &Context<'_>, body: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    match body.transactional_id.as_ref() {
        Some(id) if body.enable_2_pc => context
            .require(Write, Resource::transactional_id(id))
            .and_then(|()| context.require(TwoPhaseCommit, Resource::transactional_id(id))),
        Some(id) => context.require(Write, Resource::transactional_id(id)),
        None if context.has_some(Write, ResourceType::Topic) => Ok(()),
        None => context.require(IdempotentWrite, Resource::CLUSTER),
    }
}

fn expected(body: &InitProducerIdRequest) -> Result<Option<Producer>, ErrorCode> {
    let named = transactions::producer(body.producer_id, body.producer_epoch);
    match (named.id == NO_PRODUCER.id, named.epoch == NO_PRODUCER.epoch) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(named)),
        (true, false) | (false, true) => Err(ErrorCode::InvalidRequest),
    }
}

fn timeout_ms(
    view: &ClusterView,
    transactional_id: &str,
    body: &InitProducerIdRequest,
) -> Result<i32, ErrorCode> {
    let allowed = 1..=view.broker.transactions.max_timeout_ms;
    if transactional_id.is_empty() {
        Err(ErrorCode::InvalidRequest)
    } else if body.keep_prepared_txn {
        Err(ErrorCode::UnsupportedVersion)
    } else if body.enable_2_pc {
        Ok(NO_TIMEOUT)
    } else if allowed.contains(&body.transaction_timeout_ms.into()) {
        Ok(body.transaction_timeout_ms)
    } else {
        Err(ErrorCode::InvalidTransactionTimeout)
    }
}

fn answer(reply: ReplyTo, (error, producer): (ErrorCode, Producer)) -> Result<Bytes, HandlerError> {
    let response = InitProducerIdResponse::default()
        .with_error_code(transactions::code(error, reply.version >= FENCED_VERSION))
        .with_producer_id(wire::ProducerId(producer.id.0))
        .with_producer_epoch(producer.epoch.0);
    reply.encode(&response)
}
