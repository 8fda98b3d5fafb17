//! Requests that ask many partitions for one thing each, and answer in their own order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{PartitionAnswer, PartitionOp};
use chronik_model::rights::Operation;
use chronik_model::{ErrorCode, IntoBTree, PartitionIndex, TopicId};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::TopicName;

use super::{Context, HandlerError, Outcome, support};

/// One topic of a request or reply, with something for each of its partitions.
#[derive(Debug)]
pub(super) struct ByTopic<T, N = TopicName> {
    /// As the request has it.
    pub(super) name: N,
    /// Partition index and what belongs to it.
    pub(super) partitions: Vec<(i32, T)>,
}

/// What a request names a topic by.
pub(super) trait Naming {
    fn topic_ref(&self) -> TopicRef<'_>;
}

impl Naming for TopicName {
    fn topic_ref(&self) -> TopicRef<'_> {
        TopicRef::Name(self.as_str())
    }
}

impl Naming for TopicId {
    fn topic_ref(&self) -> TopicRef<'_> {
        TopicRef::Id(*self)
    }
}

/// A partition of the request: refused at once, or asked.
pub(super) type Slot = Option<ErrorCode>;

/// What a partition said, or why it said nothing.
pub(super) type Answered<T> = Result<T, ErrorCode>;

/// Takes the answer that fits an operation.
pub(super) type Pick<T> = fn(PartitionAnswer) -> Option<T>;

/// Asks this broker's partitions; `finish` gets one answer for each partition of the request, in
/// the request's order. Partitions that do not exist, are led elsewhere, are named more than once,
/// or for which `op` has no operation, are refused without being asked. So are topics on which the client lacks `needed`.
pub(super) fn ask<Q, A: 'static>(
    context: &Context<'_>,
    (needed, wanted): (Option<Operation>, Vec<ByTopic<Q>>),
    op: impl Fn(&TopicImage, Q) -> Result<PartitionOp, ErrorCode>,
    pick: Pick<A>,
    finish: impl FnOnce(Vec<ByTopic<Answered<A>>>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Result<Outcome, HandlerError> {
    let repeated = Repeated::of(&wanted);
    let mut ops = Vec::new();
    let mut slots: Vec<ByTopic<Slot>> = Vec::with_capacity(wanted.len());
    for (number, ByTopic { name, partitions }) in wanted.into_iter().enumerate() {
        let topic = match needed {
            Some(operation) => context.topic(operation, name.topic_ref()),
            None => support::find_topic(context.view, name.topic_ref()),
        };
        let is_refused = topic.err() == Some(ErrorCode::TopicAuthorizationFailed);
        let mut slot = |index: i32, question: Q| {
            if repeated.contains(number, index) && !is_refused {
                return Some(ErrorCode::InvalidRequest);
            }
            topic
                .and_then(|topic| {
                    let partition =
                        support::led_partition(context.view, topic, PartitionIndex(index))?;
                    Ok((partition, op(topic, question)?))
                })
                .map(|asked| ops.push(asked))
                .err()
        };
        let of_topic = partitions
            .into_iter()
            .map(|(index, question)| (index, slot(index, question)));
        let partitions = of_topic.collect();
        slots.push(ByTopic { name, partitions });
    }
    let asked = ops.len();
    let after = move |answers: Vec<PartitionAnswer>| {
        assert!(answers.len() <= asked, "more answers than questions");
        let answers = answers.into_iter().map(|answer| read(answer, pick));
        finish(merge(slots, answers)?)
    };
    if ops.is_empty() {
        return after(Vec::new()).map(Outcome::Reply);
    }
    Ok(Outcome::Partitions(
        ops,
        Box::new(move |_, answers| after(answers)),
    ))
}

/// What an answer says. An answer to another question is this broker's own mistake.
pub(super) fn read<A>(answer: PartitionAnswer, pick: Pick<A>) -> Answered<A> {
    if let PartitionAnswer::Failed(error) = answer {
        assert!(!error.is_none(), "a refusal would read as a success");
        return Err(error);
    }
    pick(answer).ok_or(ErrorCode::UnknownServerError)
}

/// Hands the partitions that exist to `keep`; the others are UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID. Who leads
/// them does not matter. The client must be allowed to read their topics.
pub(super) fn existing<Q, N: Naming>(
    context: &Context<'_>,
    wanted: impl Iterator<Item = ByTopic<Q, N>>,
    mut keep: impl FnMut(&TopicImage, i32, Q),
) -> Vec<ByTopic<Slot, N>> {
    let slots = wanted.map(|ByTopic { name, partitions }| {
        let topic = context.topic(Operation::Read, name.topic_ref());
        let mut slot = |index: i32, question: Q| {
            let topic = match topic {
                Ok(topic) => topic,
                Err(error) => return Some(error),
            };
            if topic.partition(PartitionIndex(index)).is_none() {
                return Some(ErrorCode::UnknownTopicOrPartition);
            }
            keep(topic, index, question);
            None
        };
        let partitions = partitions
            .into_iter()
            .map(|(index, question)| (index, slot(index, question)))
            .collect();
        ByTopic { name, partitions }
    });
    slots.collect()
}

/// One code for each partition of the request: that which refused it, or the next of `answers`.
pub(super) fn codes<N>(
    slots: Vec<ByTopic<Slot, N>>,
    answers: Vec<ErrorCode>,
) -> Result<Vec<ByTopic<ErrorCode, N>>, HandlerError> {
    let merged = merge(slots, answers.into_iter().map(Ok))?;
    let topics = merged.into_iter().map(|ByTopic { name, partitions }| {
        let partitions = partitions.into_iter().map(|(index, answer)| {
            let (Ok(code) | Err(code)) = answer;
            (index, code)
        });
        let partitions = partitions.collect();
        ByTopic { name, partitions }
    });
    Ok(topics.collect())
}

/// The partitions of a request that are named more than once. Topics go by a number each: names can be long, and are
/// looked at once.
struct Repeated {
    /// Of each topic in the request; the same for those with one name.
    numbers: Vec<usize>,
    partitions: BTreeSet<(usize, i32)>,
}

impl Repeated {
    fn of<T>(wanted: &[ByTopic<T>]) -> Self {
        let mut first = BTreeMap::new();
        let topics = wanted.iter().enumerate();
        let numbers: Vec<usize> = topics
            .map(|(number, topic)| *first.entry(&topic.name).or_insert(number))
            .collect();
        let mut seen = BTreeSet::new();
        let all = numbers.iter().zip(wanted).flat_map(|(number, topic)| {
            let partitions = topic.partitions.iter();
            partitions.map(|(index, _)| (*number, *index))
        });
        let partitions = all
            .filter(|partition| !seen.insert(*partition))
            .into_btree();
        Self {
            numbers,
            partitions,
        }
    }

    /// Whether the partition of the request's topic `number` is one of them.
    fn contains(&self, number: usize, index: i32) -> bool {
        let topic = self.numbers.get(number);
        topic.is_some_and(|topic| self.partitions.contains(&(*topic, index)))
    }
}

/// Puts the answers where the questions were.
fn merge<A, N>(
    slots: Vec<ByTopic<Slot, N>>,
    mut answers: impl Iterator<Item = Answered<A>>,
) -> Result<Vec<ByTopic<Answered<A>, N>>, HandlerError> {
    let mut answer = |slot: Slot| match slot {
        Some(code) => Ok(Err(code)),
        None => answers.next().ok_or(HandlerError::UnexpectedAnswer),
    };
    let mut merged = Vec::with_capacity(slots.len());
    for ByTopic { name, partitions } in slots {
        let of_topic = partitions
            .into_iter()
            .map(|(index, slot)| Ok((index, answer(slot)?)));
        let partitions = of_topic.collect::<Result<_, HandlerError>>()?;
        merged.push(ByTopic { name, partitions });
    }
    Ok(merged)
}
