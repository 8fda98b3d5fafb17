//! Tells shards of the batches that the frontend has refused without them. [`chronik_messages::setbacks`] says why.

use chronik_messages::setbacks::{SETBACKS_REMEMBERED, Setback, Stream, TopicKey};
use chronik_messages::{ProducePart, ShardId, ShardRequest};
use chronik_model::batch::BatchHeader;
use chronik_model::{ErrorCode, TopicPartition};
use chronik_protocol::produce::{ProducePartition, ProduceRequest};
use chronik_protocol::staging::Stub;

use super::slot::{Part, Parts, TopicLabel};
use crate::FrontendOutput;

/// The message reaches a shard before any later batch of the connection.
#[cold]
pub(super) fn tell_shards(
    produce: &ProduceRequest<'_>,
    parts: &Parts,
    shard_count: u16,
    out: &mut Vec<FrontendOutput>,
) {
    let batches = produce.topics.clone().flat_map(|topic| topic.partitions);
    let refused = parts.as_slice().iter().zip(batches).filter_map(setback);
    let refused: Vec<Setback> = refused.take(SETBACKS_REMEMBERED).collect();
    for shard in (0..shard_count).map(ShardId) {
        let is_concerned = |it: &&Setback| match it.topic() {
            TopicKey::Id(topic_id) => {
                let partition = TopicPartition {
                    topic_id,
                    partition: it.index(),
                };
                ShardId::of(partition, shard_count) == shard
            }
            TopicKey::Name(_) => true,
        };
        let own: Vec<Setback> = refused.iter().filter(is_concerned).copied().collect();
        if !own.is_empty() {
            out.push(FrontendOutput::Shard(shard, ShardRequest::Setbacks(own)));
        }
    }
}

/// Of a batch that is refused after it has waited for schema validation.
pub(super) fn of_held(part: &ProducePart, error: ErrorCode) -> Option<Setback> {
    let topic = TopicKey::Id(part.partition.topic_id);
    let stream = Stream::of(topic, part.partition.partition, &part.header)?;
    let repeated = Setback::new(stream, &part.header, error);
    Some(repeated.unwrap_or_else(|| Setback::given_up(stream, &part.header)))
}

fn setback((part, batch): (&Part, ProducePartition)) -> Option<Setback> {
    let error = part.result.error()?;
    let records = batch.records?;
    let records = Stub::decode(&records).map_or(records, |stub| stub.batch);
    let header = BatchHeader::parse(&records).ok()?;
    let topic = match &part.topic {
        TopicLabel::Known(topic) => TopicKey::Id(topic.id),
        TopicLabel::Id(id) => TopicKey::Id(*id),
        TopicLabel::Name(name) => TopicKey::of_name(name),
    };
    Setback::new(Stream::of(topic, part.index, &header)?, &header, error)
}
