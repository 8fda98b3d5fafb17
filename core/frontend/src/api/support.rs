//! What several handlers need: bodies in and out, topics of the view, and requests that
//! go to the controller.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{ControllerReply, RequestError, TopicImage};
use chronik_messages::{ClusterView, error_code};
use chronik_model::rights::Operation::Describe;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::header::response_header_version;
use chronik_protocol::messages::{
    BrokerId, Decodable, Encodable, StrBytes, UnregisterBrokerResponse, decode_request,
    decode_response, encode_response, frame_response, generated_version,
};
use chronik_protocol::{ApiKey, TopicRef};
use chronik_security::authorizer::Resource;

use super::{Context, HandlerError, Request};

/// `authorized_operations` when the client did not ask for them (KIP-430).
pub(super) const OPERATIONS_NOT_ASKED: i32 = i32::MIN;

/// What is said with SECURITY_DISABLED.
pub(super) const NO_AUTHORIZER: &str =
    "there is no authorizer, so there are no access rules: set authorizer.class.name";

/// A function that takes the expected variant out of an answer, and gives `None` for any other.
macro_rules! pick {
    ($variant:pat => $value:expr) => {
        |answer| {
            if let $variant = answer {
                Some($value)
            } else {
                None
            }
        }
    };
}
pub(super) use pick;

/// `cluster_authorized_operations`. Whoever may not describe the cluster is told of none.
pub(super) fn cluster_operations(context: &Context<'_>, is_asked: bool) -> i32 {
    if !is_asked {
        OPERATIONS_NOT_ASKED
    } else if context.allows(Describe, Resource::CLUSTER) {
        context.permissions().operations(Resource::CLUSTER)
    } else {
        0
    }
}

/// Reads the body of a request.
pub(super) fn decode<T: Decodable>(request: &Request<'_>) -> Result<T, HandlerError> {
    let version = generated_version(request.api_key.code(), request.version);
    Ok(decode_request(request.body, version)?)
}

/// Which request a reply answers, for replies that are written later.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplyTo {
    api_key: ApiKey,
    correlation_id: i32,
    /// Version of the reply.
    pub(super) version: i16,
}

impl ReplyTo {
    pub(super) const fn new(request: &Request<'_>) -> Self {
        Self {
            api_key: request.api_key,
            correlation_id: request.correlation_id,
            version: request.version,
        }
    }

    /// Writes the whole reply frame.
    pub(super) fn encode<T: Encodable>(self, message: &T) -> Result<Bytes, HandlerError> {
        let version = generated_version(self.api_key.code(), self.version);
        Ok(encode_response(
            self.header_version(),
            self.correlation_id,
            version,
            message,
        )?)
    }

    /// Writes a reply that has only a throttle time, a code and a message, as that of UnregisterBroker.
    pub(super) fn error(self, error: ErrorCode, message: &str) -> Result<Bytes, HandlerError> {
        let response = UnregisterBrokerResponse::default().with_error_code(error.code());
        self.encode(&response.with_error_message(Some(text(message))))
    }

    /// Reads the reply of another node, which comes without its length prefix.
    pub(super) fn decode<T: Decodable>(self, frame: &Bytes) -> Result<T, HandlerError> {
        Ok(decode_response(frame, self.api_key.code(), self.version)?.1)
    }

    /// Writes the whole reply frame around a body that is already encoded.
    pub(super) fn frame(self, body: &[u8]) -> Result<Bytes, HandlerError> {
        let header_version = self.header_version();
        Ok(frame_response(header_version, self.correlation_id, body)?)
    }

    const fn header_version(self) -> i16 {
        response_header_version(self.api_key.code(), self.version)
    }
}

/// A string as the generated structs hold it.
pub(super) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

/// Code and message of a result.
pub(super) fn verdict<T>(result: &Result<T, RequestError>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), Some(text(error.message.as_str()))),
    }
}

/// One result for each item of a request to the controller.
pub(super) type Results<K, V> = Vec<(K, Result<V, RequestError>)>;

/// The results in the controller's reply, or for every item that was asked about the reason why
/// the controller decided nothing. `pick` takes the results out of the reply that fits the request.
pub(super) fn results<K, V>(
    reply: ControllerReply,
    asked: impl IntoIterator<Item = K>,
    pick: fn(ControllerReply) -> Option<Results<K, V>>,
) -> Result<Results<K, V>, HandlerError> {
    match error_code::of_undecided(&reply) {
        Some(error) => Ok(asked
            .into_iter()
            .map(|item| (item, Err(error.clone())))
            .collect()),
        None => pick(reply).ok_or(HandlerError::UnexpectedAnswer),
    }
}

/// The controller's results for the `count` partitions of a request, in their order. The inner error says why it decided
/// nothing.
pub(super) fn partition_results(
    reply: ControllerReply,
    count: usize,
) -> Result<Result<Vec<Decided>, RequestError>, HandlerError> {
    if let Some(error) = error_code::of_undecided(&reply) {
        return Ok(Err(error));
    }
    if let ControllerReply::Partitions(results) = reply
        && results.len() == count
    {
        return Ok(Ok(results));
    }
    Err(HandlerError::UnexpectedAnswer)
}

/// What the controller has said of one partition.
pub(super) type Decided = Result<(), RequestError>;

/// The id of a topic; for an unknown name the zero id, which no topic has.
pub(super) fn topic_id_of(view: &ClusterView, name: &str) -> TopicId {
    view.image
        .topic_by_name(name)
        .map_or(TopicId::ZERO, |topic| topic.id)
}

/// The request for each partition of a coordinator's topic that this broker leads.
pub(super) fn to_each_led<T: Clone>(
    view: &ClusterView,
    topic: &str,
    request: &T,
) -> Vec<(TopicPartition, Box<T>)> {
    let Ok(topic) = find_topic(view, TopicRef::Name(topic)) else {
        return Vec::new();
    };
    let indexes = (0..).map(PartitionIndex).take(topic.partitions.len());
    let led = indexes.filter_map(|index| led_partition(view, topic, index).ok());
    led.map(|partition| (partition, Box::new(request.clone())))
        .collect()
}

/// The topic that a request means.
pub(crate) fn find_topic<'a>(
    view: &'a ClusterView,
    topic: TopicRef<'_>,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    let (found, otherwise) = match topic {
        TopicRef::Name(name) => (
            view.image.topic_by_name(name),
            ErrorCode::UnknownTopicOrPartition,
        ),
        TopicRef::Id(topic_id) => (view.image.topic(topic_id), ErrorCode::UnknownTopicId),
    };
    found.ok_or(otherwise)
}

/// The partition of a topic, if it exists and this broker leads it.
pub(crate) fn led_partition(
    view: &ClusterView,
    topic: &TopicImage,
    partition: PartitionIndex,
) -> Result<TopicPartition, ErrorCode> {
    if topic.partition(partition).is_none() {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    if !view.leads(topic, partition) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    Ok(TopicPartition {
        topic_id: topic.id,
        partition,
    })
}

/// Node ids as the generated structs hold them.
pub(super) fn broker_ids(nodes: &[NodeId]) -> Vec<BrokerId> {
    nodes.iter().map(|node| BrokerId(node.0)).collect()
}
