//! Replies as bytes, for the node that passed the request on.
//!
//! ```text
//! reply    format u8 = 1, kind u8, then its content
//! result   u8 = 0 and the value, or u8 = 1, Kafka's error code i16 and a message
//! ```
//!
//! The rest is as in requests.

use bytes::Bytes;
use chronik_model::{BrokerEpoch, ErrorCode, Form, Level, NodeId, ProducerId};

use crate::acls::{decode_acl, encode_acl};
use crate::codec::{DecodeError, Reader, Writer};
use crate::consensus::LogPosition;
use crate::request::{ControllerReply, CreatedTopic, DeletedTopic, ProducerIdBlock, RequestError};
use crate::request_codec::{
    ACLS, ALLOCATE_PRODUCER_IDS, ALTER_CONFIGS, CREATE_PARTITIONS, CREATE_TOPICS, DELETE_TOPICS,
    DESCRIBE_QUORUM, REGISTER_BROKER, REQUEST_FORMAT, UNREGISTER_BROKER, check_format,
    decode_resource, decode_topic_ref, encode_resource, encode_topic_ref,
};

impl ControllerReply {
    /// The bytes from which [`ControllerReply::decode`] makes an equal reply.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.write().into_bytes().into()
    }

    /// The level that its receiver must know.
    #[must_use]
    pub fn level(&self) -> Level {
        self.write().level()
    }

    fn write(&self) -> Writer {
        let mut out = Writer::default();
        out.uses(Form::Answer(kind_of(self)));
        out.u8(REQUEST_FORMAT);
        out.u8(kind_of(self));
        match self {
            Self::RegisterBroker(result) => {
                encode_result(result, &mut out, |epoch, out| out.i64(epoch.0));
            }
            Self::UnregisterBroker(result) => encode_result(result, &mut out, |(), _| ()),
            Self::Acls(lists) => out.list(lists, |acls, out| out.list(acls, encode_acl)),
            Self::DescribeQuorum(positions) => out.list(positions, |position, out| {
                out.i32(position.node_id.0);
                out.u64(position.end);
                out.u64(position.silent_ms);
            }),
            Self::CreateTopics(results) => out.list(results, |(name, result), out| {
                out.string(name);
                encode_result(result, out, encode_created);
            }),
            Self::DeleteTopics(results) => out.list(results, |(topic, result), out| {
                encode_topic_ref(topic, out);
                encode_result(result, out, encode_deleted);
            }),
            Self::CreatePartitions(results) => out.list(results, |(name, result), out| {
                out.string(name);
                encode_result(result, out, |(), _| ());
            }),
            Self::Partitions(results) => out.list(results, |result, out| {
                encode_result(result, out, |(), _| ());
            }),
            Self::AlterConfigs(results) => out.list(results, |(resource, result), out| {
                encode_resource(resource, out);
                encode_result(result, out, |(), _| ());
            }),
            Self::AllocateProducerIds(result) => encode_result(result, &mut out, encode_block),
            Self::NotController { leader } => {
                out.bool(leader.is_some());
                if let Some(leader) = leader {
                    out.i32(leader.0);
                }
            }
            Self::Overloaded | Self::TooLarge => {}
        }
        out
    }

    /// The reply that was encoded.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        check_format(&mut reader)?;
        let reply = decode_reply(&mut reader)?;
        reader.finish()?;
        Ok(reply)
    }
}

const fn kind_of(reply: &ControllerReply) -> u8 {
    match reply {
        ControllerReply::RegisterBroker(_) => REGISTER_BROKER,
        ControllerReply::UnregisterBroker(_) => UNREGISTER_BROKER,
        ControllerReply::Acls(_) => ACLS,
        ControllerReply::DescribeQuorum(_) => DESCRIBE_QUORUM,
        ControllerReply::CreateTopics(_) => CREATE_TOPICS,
        ControllerReply::DeleteTopics(_) => DELETE_TOPICS,
        ControllerReply::CreatePartitions(_) => CREATE_PARTITIONS,
        ControllerReply::Partitions(_) => PARTITIONS,
        ControllerReply::AlterConfigs(_) => ALTER_CONFIGS,
        ControllerReply::AllocateProducerIds(_) => ALLOCATE_PRODUCER_IDS,
        ControllerReply::NotController { .. } => NOT_CONTROLLER,
        ControllerReply::Overloaded => OVERLOADED,
        ControllerReply::TooLarge => TOO_LARGE,
    }
}

fn decode_reply(reader: &mut Reader<'_>) -> Result<ControllerReply, DecodeError> {
    Ok(match reader.u8()? {
        REGISTER_BROKER => {
            ControllerReply::RegisterBroker(decode_result(reader, |it| it.i64().map(BrokerEpoch))?)
        }
        UNREGISTER_BROKER => ControllerReply::UnregisterBroker(decode_result(reader, |_| Ok(()))?),
        ACLS => ControllerReply::Acls(reader.list(|it| it.list(decode_acl))?),
        DESCRIBE_QUORUM => ControllerReply::DescribeQuorum(reader.list(|it| {
            Ok(LogPosition {
                node_id: NodeId(it.i32()?),
                end: it.u64()?,
                silent_ms: it.u64()?,
            })
        })?),
        CREATE_TOPICS => ControllerReply::CreateTopics(
            reader.list(|it| Ok((it.string()?.into(), decode_result(it, decode_created)?)))?,
        ),
        DELETE_TOPICS => ControllerReply::DeleteTopics(
            reader.list(|it| Ok((decode_topic_ref(it)?, decode_result(it, decode_deleted)?)))?,
        ),
        CREATE_PARTITIONS => ControllerReply::CreatePartitions(
            reader.list(|it| Ok((it.string()?.into(), decode_result(it, |_| Ok(()))?)))?,
        ),
        PARTITIONS => ControllerReply::Partitions(reader.list(|it| decode_result(it, |_| Ok(())))?),
        ALTER_CONFIGS => ControllerReply::AlterConfigs(
            reader.list(|it| Ok((decode_resource(it)?, decode_result(it, |_| Ok(()))?)))?,
        ),
        ALLOCATE_PRODUCER_IDS => {
            ControllerReply::AllocateProducerIds(decode_result(reader, decode_block)?)
        }
        NOT_CONTROLLER => ControllerReply::NotController {
            leader: if reader.bool("leader")? {
                Some(NodeId(reader.i32()?))
            } else {
                None
            },
        },
        OVERLOADED => ControllerReply::Overloaded,
        TOO_LARGE => ControllerReply::TooLarge,
        _ => return Err(DecodeError::Invalid("kind of reply")),
    })
}

fn encode_result<T>(
    result: &Result<T, RequestError>,
    out: &mut Writer,
    write: impl Fn(&T, &mut Writer),
) {
    out.bool(result.is_err());
    match result {
        Ok(value) => write(value, out),
        Err(error) => {
            out.i16(error.code.code());
            out.string(&error.message);
        }
    }
}

/// The outer result says whether the bytes make sense, the inner one what they say.
fn decode_result<T>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Result<T, RequestError>, DecodeError> {
    if !reader.bool("result")? {
        return read(reader).map(Ok);
    }
    let code = ErrorCode::from_code(reader.i16()?).ok_or(DecodeError::Invalid("error code"))?;
    Ok(Err(RequestError::new(code, reader.string()?)))
}

fn encode_created(topic: &CreatedTopic, out: &mut Writer) {
    out.raw(&topic.topic_id.0);
    out.i32(topic.partitions);
    out.i16(topic.replication_factor);
}

fn decode_created(reader: &mut Reader<'_>) -> Result<CreatedTopic, DecodeError> {
    Ok(CreatedTopic {
        topic_id: reader.topic_id()?,
        partitions: reader.i32()?,
        replication_factor: reader.i16()?,
    })
}

fn encode_deleted(topic: &DeletedTopic, out: &mut Writer) {
    out.string(&topic.name);
    out.raw(&topic.topic_id.0);
}

fn decode_deleted(reader: &mut Reader<'_>) -> Result<DeletedTopic, DecodeError> {
    Ok(DeletedTopic {
        name: reader.string()?.into(),
        topic_id: reader.topic_id()?,
    })
}

fn encode_block(block: &ProducerIdBlock, out: &mut Writer) {
    out.i64(block.first.0);
    out.i32(block.count);
}

fn decode_block(reader: &mut Reader<'_>) -> Result<ProducerIdBlock, DecodeError> {
    Ok(ProducerIdBlock {
        first: ProducerId(reader.i64()?),
        count: reader.i32()?,
    })
}

/// The reply to both requests about moves and leaders.
const PARTITIONS: u8 = 15;
/// Replies of any request, behind the kinds that requests may still get.
const NOT_CONTROLLER: u8 = 0x80;
const OVERLOADED: u8 = 0x81;
const TOO_LARGE: u8 = 0x82;
