//! EndTxn (API 26), v0 to v5: a producer commits or aborts its transaction (KIP-98).
//!
//! - The reply leaves when the decision is committed. The markers follow.
//! - v2 knows PRODUCER_FENCED (KIP-588). v5 is protocol 2 (KIP-890): the reply has the id and the epoch of the next transaction.

use chronik_coordinator::{EndTxn, TxnRequest};
use chronik_model::rights::Operation::Write;
use chronik_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};
use chronik_security::authorizer::Resource;

use super::support::{ReplyTo, decode};
use super::{Context, HandlerError, Outcome, Request, transactions};

const FENCED_VERSION: i16 = 2;
const RAISING_VERSION: i16 = 5;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: EndTxnRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let raises_epoch = reply.version >= RAISING_VERSION;
    let allowed = context.require(Write, Resource::transactional_id(&body.transactional_id));
    let question = allowed.map(|()| {
        TxnRequest::End(EndTxn {
            transactional_id: body.transactional_id.as_str().into(),
            producer: transactions::producer(body.producer_id, body.producer_epoch),
            commit: body.committed,
            raises_epoch,
        })
    });
    transactions::ask(context, question, move |answer| {
        let (error, producer) = transactions::granted(answer);
        let code = transactions::code(error, reply.version >= FENCED_VERSION);
        let mut response = EndTxnResponse::default().with_error_code(code);
        if raises_epoch {
            response.producer_id = ProducerId(producer.id.0);
            response.producer_epoch = producer.epoch.0;
        }
        reply.encode(&response)
    })
}
