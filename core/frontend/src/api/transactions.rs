//! What the APIs of transactions share: which partition of `__transaction_state` a transactional id belongs to, and the way of a
//! question to the coordinator of that partition.
//!
//! - Without the topic, and where another broker leads the partition, the answer is NOT_COORDINATOR. The client then sends
//!   FindCoordinator, which creates the topic.

use bytes::Bytes;
use chronik_coordinator::{Producer, TxnRequest, TxnResponse};
use chronik_messages::{ClusterView, PartitionAnswer, TRANSACTIONS_TOPIC, error_code};
use chronik_model::batch::partition_for_group;
use chronik_model::{ErrorCode, ProducerEpoch, ProducerId, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_protocol::messages as wire;

use super::{Context, HandlerError, Outcome, support};

/// What a coordinator has said, or the code that refuses the question. Never [`TxnResponse::Refused`].
pub(crate) type TxnAnswer = Result<TxnResponse, ErrorCode>;

/// What a response names in place of a producer.
pub(super) const NO_PRODUCER: Producer = Producer {
    id: ProducerId::NONE,
    epoch: ProducerEpoch(-1),
};

/// The partition of `__transaction_state` that owns a transactional id, if this broker leads it.
///
/// # Errors
/// NOT_COORDINATOR; INVALID_REQUEST for the empty id.
pub(crate) fn owner(view: &ClusterView, id: &str) -> Result<TopicPartition, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let led = || {
        let topic = support::find_topic(view, TopicRef::Name(TRANSACTIONS_TOPIC))?;
        let index = partition_for_group(id, topic.partitions.len());
        support::led_partition(view, topic, index)
    };
    led().map_err(error_code::of_coordinator)
}

/// Asks about one transactional id, unless the question is refused already.
pub(super) fn ask(
    context: &Context<'_>,
    question: Result<TxnRequest, ErrorCode>,
    finish: impl FnOnce(TxnAnswer) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    ask_each(context, vec![question], move |_, mut answers| {
        finish(answers.pop().ok_or(HandlerError::UnexpectedAnswer)?)
    })
}

/// Asks about several; `finish` gets one answer for each question, in their order.
pub(super) fn ask_each(
    context: &Context<'_>,
    questions: Vec<Result<TxnRequest, ErrorCode>>,
    finish: impl FnOnce(&Context<'_>, Vec<TxnAnswer>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    let mut requests = Vec::new();
    let mut slots = Vec::with_capacity(questions.len());
    for question in questions {
        slots.push(question.and_then(|request| {
            let id = request.transactional_id().map_or("", |id| id);
            requests.push((owner(context.view, id)?, Box::new(request)));
            Ok(())
        }));
    }
    let after = move |context: &Context<'_>, answers: Vec<PartitionAnswer>| {
        let mut answers = answers.into_iter();
        let mut next = || {
            answers
                .next()
                .expect("each question has its answer")
                .into_transaction()
        };
        let answered = slots.into_iter().map(|slot| slot.and_then(|()| next()));
        finish(context, answered.collect())
    };
    if requests.is_empty() {
        return Ok(Outcome::Reply(after(context, Vec::new())?));
    }
    Ok(Outcome::Transactions(requests, Box::new(after)))
}

/// The request for each coordinator of this broker.
pub(super) fn to_all(
    view: &ClusterView,
    request: &TxnRequest,
) -> Vec<(TopicPartition, Box<TxnRequest>)> {
    support::to_each_led(view, TRANSACTIONS_TOPIC, request)
}

/// The producer that a request names.
pub(super) const fn producer(id: wire::ProducerId, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id.0),
        epoch: ProducerEpoch(epoch),
    }
}

/// The answer to InitProducerId or EndTxn.
pub(super) fn granted(answer: TxnAnswer) -> (ErrorCode, Producer) {
    match answer {
        Ok(TxnResponse::Producer(producer)) => (ErrorCode::None, producer),
        Ok(_) => (ErrorCode::UnknownServerError, NO_PRODUCER),
        Err(error) => (error, NO_PRODUCER),
    }
}

/// The number of a code. Versions from before KIP-588 do not know PRODUCER_FENCED.
pub(super) fn code(error: ErrorCode, knows_fenced: bool) -> i16 {
    if error == ErrorCode::ProducerFenced && !knows_fenced {
        ErrorCode::InvalidProducerEpoch.code()
    } else {
        error.code()
    }
}
