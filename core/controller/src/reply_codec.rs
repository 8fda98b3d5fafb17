//! Replies as bytes, for the node that passed the request on.
//!
//! A reply is its format (u8), its kind (u8), and its fields. Most have the kind of their request.

use bytes::Bytes;
use chronik_model::{Form, Level, fields};

use crate::codec::metadata::{self, OwnDialect};
use crate::codec::{DecodeError, decode_message, encode_message};
use crate::consensus::LogPosition;
use crate::request::{ControllerReply, CreatedTopic, DeletedTopic, ProducerIdBlock, RequestError};

fields! { metadata:
    enum ControllerReply {
        1 => RegisterBroker(result),
        2 => CreateTopics(results),
        3 => DeleteTopics(results),
        4 => CreatePartitions(results),
        5 => AlterConfigs(results),
        6 => AllocateProducerIds(result),
        10 => UnregisterBroker(result),
        11 => DescribeQuorum(positions),
        15 => Partitions(results),
        40 => Acls(lists),
        71 => Rates(rates) as [rates with OwnDialect],
        // Replies of any request, behind the kinds that requests may still get.
        0x80 => NotController { leader },
        0x81 => Overloaded,
        0x82 => TooLarge;
        each uses Form::Answer
    }

    struct RequestError { code, message }
    struct CreatedTopic { topic_id, partitions, replication_factor }
    struct DeletedTopic { name, topic_id }
    struct ProducerIdBlock { first, count }
    struct LogPosition { node_id, end, silent_ms }
}

impl ControllerReply {
    /// The bytes from which [`ControllerReply::decode`] makes an equal reply.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode_message(self).bytes
    }

    /// The level that its receiver must know.
    #[must_use]
    pub fn level(&self) -> Level {
        encode_message(self).level
    }

    /// The reply that was encoded.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_message(bytes)
    }
}
