//! Responses to Produce requests.

use bytes::{Bytes, BytesMut};
use chronik_messages::{Produced, error_code};
use chronik_model::batch::BatchError;
use chronik_model::{ErrorCode, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::produce::{
    ProducePartitionResponse, ProduceResponseFrame, ProduceResponseWriter, RecordError,
};
use chronik_protocol::{CurrentLeader, TopicRef};

use super::slot::{Part, PartResult, ProduceSlot, TopicLabel};
use crate::api::HandlerError;
use crate::api::addresses::Addresses;

/// Responses of one connection that leave together, one behind the other.
#[derive(Debug)]
pub(crate) struct Responses {
    bytes: BytesMut,
    newest: Option<Written>,
}

impl Default for Responses {
    fn default() -> Self {
        /// A read from a socket brings requests for about as much.
        const USUAL_BYTES: usize = 8 << 10;
        Self {
            bytes: BytesMut::with_capacity(USUAL_BYTES),
            newest: None,
        }
    }
}

/// The newest response, if the next one may be the same but for its numbers.
#[derive(Debug)]
struct Written {
    frame: ProduceResponseFrame,
    version: i16,
    topic: TopicId,
    index: PartitionIndex,
    produced: Produced,
}

impl Responses {
    /// Writes the response of a request behind the others, and says where it begins. A refusal of a `claimed` partition names
    /// this node as its leader. Those are sorted.
    pub(super) fn add(
        &mut self,
        slot: &ProduceSlot,
        addresses: Addresses<'_>,
        claimed: &[TopicPartition],
    ) -> Result<usize, HandlerError> {
        let start = self.bytes.len();
        let alone = slot.parts.alone();
        let like = self
            .newest
            .as_ref()
            .zip(alone)
            .filter(|(newest, (topic, index, produced))| {
                newest.version == slot.version
                    && (newest.topic, newest.index) == (topic.id, *index)
                    && newest.produced.log_start == produced.log_start
                    && newest.produced.append_time_ms == produced.append_time_ms
            });
        let frame = match like {
            Some((newest, (_, _, produced))) => {
                let base_offset = produced.base_offset;
                (newest.frame).again(&mut self.bytes, slot.correlation_id, base_offset)
            }
            None => encode(slot, addresses, claimed, &mut self.bytes)
                .inspect_err(|_| self.bytes.truncate(start))?,
        };
        self.newest = alone.map(|(topic, index, produced)| Written {
            frame,
            version: slot.version,
            topic: topic.id,
            index,
            produced: *produced,
        });
        Ok(start)
    }

    /// Takes the newest one, which begins here.
    pub(super) fn take_newest(&mut self, start: usize) -> Bytes {
        assert!(start < self.bytes.len(), "no response begins here");
        self.newest = None;
        self.bytes.split_off(start).freeze()
    }

    /// Takes them all; `None` if there are none.
    pub(super) fn take(&mut self) -> Option<Bytes> {
        self.newest = None;
        (!self.bytes.is_empty()).then(|| self.bytes.split().freeze())
    }
}

fn encode(
    slot: &ProduceSlot,
    addresses: Addresses<'_>,
    claimed: &[TopicPartition],
    buffer: &mut BytesMut,
) -> Result<ProduceResponseFrame, HandlerError> {
    let parts = slot.parts.as_slice();
    let groups = parts.chunk_by(|one, other| one.topic_number == other.topic_number);
    let topic_count = groups.clone().count();
    let (version, correlation_id) = (slot.version, slot.correlation_id);
    let mut writer = ProduceResponseWriter::new(buffer, version, correlation_id, topic_count);
    let mut endpoints = Vec::new();
    for group in groups {
        let first = group.first().expect("a chunk is not empty");
        writer.topic(reference(&first.topic, slot.version), group.len());
        for part in group {
            let hint = |error| {
                let partition = part.partition()?;
                let hint = addresses.leader_hint(partition, error, &mut endpoints)?;
                match claimed.binary_search(&partition).is_ok() {
                    true => addresses.own_hint(hint, &mut endpoints),
                    false => Some(hint),
                }
            };
            write_part(&mut writer, (part, version), hint);
        }
    }
    Ok(writer.finish(0, &endpoints)?)
}

fn reference(label: &TopicLabel, version: i16) -> TopicRef<'_> {
    const TOPIC_ID_VERSION: i16 = 13;
    match label {
        TopicLabel::Known(topic) if version >= TOPIC_ID_VERSION => TopicRef::Id(topic.id),
        TopicLabel::Known(topic) => TopicRef::Name(topic.name.as_str()),
        TopicLabel::Name(name) => TopicRef::Name(name),
        TopicLabel::Id(id) => TopicRef::Id(*id),
    }
}

fn write_part(
    writer: &mut ProduceResponseWriter<'_>,
    (part, version): (&Part, i16),
    hint: impl FnOnce(ErrorCode) -> Option<CurrentLeader>,
) {
    let index = part.index;
    match &part.result {
        PartResult::Waiting => panic!("a response is written when all batches are decided"),
        PartResult::Failed(error) => {
            let (error, error_message) = error_code::for_producer(*error, version);
            writer.partition(&ProducePartitionResponse {
                current_leader: hint(error),
                error_message,
                ..ProducePartitionResponse::failed(index, error)
            });
        }
        PartResult::Closed(why) => writer.partition(&ProducePartitionResponse {
            error_message: Some(why),
            ..ProducePartitionResponse::failed(index, ErrorCode::NotEnoughReplicas)
        }),
        PartResult::ReadOnly => writer.partition(&ProducePartitionResponse {
            error_message: Some(
                "the topic is attached to the bucket of another cluster: send its records there",
            ),
            ..ProducePartitionResponse::failed(index, ErrorCode::PolicyViolation)
        }),
        PartResult::Unchecked => writer.partition(&ProducePartitionResponse {
            error_message: Some(
                "the topic has schema validation, and the schema registry does not answer or the check takes too long",
            ),
            ..ProducePartitionResponse::failed(index, ErrorCode::RequestTimedOut)
        }),
        PartResult::Done(produced) => writer.partition(&ProducePartitionResponse {
            index,
            error: ErrorCode::None,
            base_offset: produced.base_offset,
            log_append_time_ms: produced.append_time_ms,
            log_start_offset: produced.log_start,
            record_errors: &[],
            error_message: None,
            current_leader: None,
        }),
        PartResult::Refused(error) => {
            let message = error.to_string();
            let named = record_messages(error, part);
            let record_errors: Vec<_> = named
                .iter()
                .map(|(batch_index, message)| RecordError {
                    batch_index: *batch_index,
                    message: Some(message),
                })
                .collect();
            writer.partition(&ProducePartitionResponse {
                record_errors: &record_errors,
                error_message: Some(&message),
                ..ProducePartitionResponse::failed(index, error.error_code())
            });
        }
    }
}

/// The records at fault. Java's producer tells the others of a batch that they were refused along with these; with nobody
/// named, it blames all, which is right where the batch itself is malformed.
fn record_messages(error: &BatchError, part: &Part) -> Vec<(i32, String)> {
    let BatchError::Refused(refused) = error else {
        return Vec::new();
    };
    let partition = format!("{}-{}", part.topic, part.index.0);
    let named = refused.named().iter();
    named
        .map(|record| (record.index, refused.message(*record, &partition)))
        .collect()
}
