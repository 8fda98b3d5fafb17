//! Registry (API 10011): calls of the schema registry, and the steps by which nodes keep its topic.
//!
//! A request is a [`RegistryRequest`]. A call is answered with a [`CallAnswer`], and the other steps with an [`EndAnswer`].

use bytes::Bytes;
pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
use chronik_model::config::RegistrySettings;
use chronik_model::{ErrorCode, LeaderEpoch, Offset, TopicId, fields};

/// The registry's topic, unless `registry.topic` names another.
pub const DEFAULT_TOPIC: &str = RegistrySettings::DEFAULT_TOPIC;

/// One step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegistryRequest {
    /// Any client asks the registry of this node.
    Call(Call),
    /// A node asks the leader of the topic for its high watermark.
    End,
    /// A node has the leader append, if the log still ends where the node has seen it end.
    Append(Append),
}

/// A request of Confluent's REST API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// In capitals.
    pub method: String,
    /// The path and its query, with their escapes. At most 32,767 bytes.
    pub path: String,
    /// JSON, or nothing.
    pub body: Bytes,
}

/// The answer to a [`Call`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallAnswer {
    /// Of HTTP. A call that gets 503 may be repeated.
    pub status: i16,
    /// JSON, or the bare text of a schema.
    pub body: Bytes,
}

/// See [`RegistryRequest::Append`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The end that the records were decided on.
    pub at: End,
    /// One batch.
    pub batch: Bytes,
}

/// An end of the registry's log. Within one topic and leader epoch, the records before an offset never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    /// The topic.
    pub topic_id: TopicId,
    /// The epoch of the leader that has told it.
    pub leader_epoch: LeaderEpoch,
    /// All records before it are committed.
    pub offset: Offset,
}

/// The end after the step. An append that came too late gets OFFSET_OUT_OF_RANGE. After any other error it may be in the log.
pub type EndAnswer = Result<End, ErrorCode>;

fields! { own:
    enum RegistryRequest { 0 => Call(call), 1 => End, 2 => Append(append) }
    struct Call { method, path, body }
    struct CallAnswer { status, body }
    struct Append { at, batch }
    struct End { topic_id, leader_epoch, offset }
}
