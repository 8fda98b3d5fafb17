//! FindCoordinator (API 10), v0 to v6: which broker coordinates groups and transactions.
//!
//! - v0 knows groups only, v1 adds key types, v4 takes many keys (KIP-699), v6 share groups.
//! - A group's coordinator is the leader of its partition of `__consumer_offsets`. The first request
//!   for any group creates that topic and is answered once it is there.
//! - Transactions are not coordinated yet. Producers ask here first, and this answer has room for words
//!   where that of InitProducerId has none, so they are refused here. librdkafka (v2) shows the words with
//!   TRANSACTIONAL_ID_AUTHORIZATION_FAILED only, and tries again after most other codes; the Java client
//!   (v4 and later) shows them with any code but that one. So the version decides on the code.
//! - Share groups and unknown key types are INVALID_REQUEST.

use chronik_controller::{ControllerReply, ControllerRequest, CreateTopics, NewTopic};
use chronik_model::ErrorCode;
use chronik_model::batch::partition_for_group;
use chronik_model::rights::Operation::{ClusterAction, Describe};
use chronik_protocol::NodeEndpoint;
use chronik_protocol::messages::find_coordinator_response::Coordinator;
use chronik_protocol::messages::{
    BrokerId, FindCoordinatorRequest, FindCoordinatorResponse, StrBytes,
};
use chronik_security::authorizer::Resource;

use super::access::NOT_ALLOWED;
use super::support::{NO_TRANSACTIONS, ReplyTo, decode, no_transactions, results, text};
use super::{Context, HandlerError, Outcome, Request};
use crate::shard::OFFSETS_TOPIC;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
const FIRST_VERSION_WITH_MANY_KEYS: i16 = 4;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: FindCoordinatorRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let many = reply.version >= FIRST_VERSION_WITH_MANY_KEYS;
    let keys = if many {
        body.coordinator_keys
    } else {
        vec![body.key]
    };
    let with_verdict = |key: StrBytes| {
        let allowed = check_rights(context, body.key_type, &key);
        (key, allowed)
    };
    let keys: Vec<_> = keys.into_iter().map(with_verdict).collect();
    let is_refused = keys.iter().all(|(_, allowed)| allowed.is_err()) && !keys.is_empty();
    let question = Question {
        reply,
        many,
        key_type: body.key_type,
        keys,
    };
    if body.key_type == TRANSACTION && !is_refused {
        let notice = no_transactions(request, question.keys.first().map(|(key, _)| key));
        return Ok(Outcome::Refusal(question.answer(context)?, notice));
    }
    // A request without keys proves no right to have the topic made.
    let (is_idle, is_guarded) = (question.keys.is_empty(), context.view.authorizer.is_some());
    let missing = context.view.image.topic_by_name(OFFSETS_TOPIC).is_none();
    if body.key_type != GROUP || !missing || is_refused || (is_idle && is_guarded) {
        return Ok(Outcome::Reply(question.answer(context)?));
    }
    let create = ControllerRequest::CreateTopics(CreateTopics {
        topics: vec![offsets_topic(context)],
        validate_only: false,
    });
    let finish = move |context: &Context<'_>, reply: ControllerReply| {
        // Whether it was created now, by somebody else, or not at all is seen in the view.
        results(reply, [OFFSETS_TOPIC.to_owned()], |reply| {
            if let ControllerReply::CreateTopics(results) = reply {
                Some(results)
            } else {
                None
            }
        })?;
        question.answer(context)
    };
    Ok(Outcome::Controller(create, Box::new(finish)))
}

fn check_rights(context: &Context<'_>, key_type: i8, key: &str) -> Result<(), ErrorCode> {
    match key_type {
        GROUP => context.require(Describe, Resource::group(key)),
        TRANSACTION => context.require(Describe, Resource::transactional_id(key)),
        SHARE => context.require(ClusterAction, Resource::CLUSTER),
        _ => Ok(()),
    }
}

/// `__consumer_offsets` as Kafka makes it; in a cluster of fewer nodes than replicas wanted, on all of them. The controller
/// adds replicas when more brokers have registered.
fn offsets_topic(context: &Context<'_>) -> NewTopic {
    let settings = &context.view.broker.groups;
    let brokers = i16::try_from(context.view.nodes(context.identity)).unwrap_or(i16::MAX);
    let configs = [
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "producer".to_owned()),
        (
            "segment.bytes",
            settings.offsets_topic_segment_bytes.to_string(),
        ),
    ];
    NewTopic {
        name: OFFSETS_TOPIC.to_owned(),
        partitions: settings.offsets_topic_num_partitions,
        replication_factor: settings.offsets_topic_replication_factor.min(brokers),
        assignments: Vec::new(),
        configs: configs
            .into_iter()
            .map(|(key, value)| (key.to_owned(), Some(value)))
            .collect(),
    }
}

/// What a client wants to know.
struct Question {
    reply: ReplyTo,
    many: bool,
    key_type: i8,
    /// Each with whether the client may ask for it.
    keys: Vec<(StrBytes, Result<(), ErrorCode>)>,
}

impl Question {
    fn answer(self, context: &Context<'_>) -> Result<bytes::Bytes, HandlerError> {
        let found = self
            .keys
            .into_iter()
            .map(|key| find(context, (self.key_type, self.many), key));
        let mut response = FindCoordinatorResponse::default().with_error_message(None);
        if self.many {
            response.coordinators = found.collect();
        } else {
            for found in found {
                response.node_id = found.node_id;
                response.host = found.host;
                response.port = found.port;
                response.error_code = found.error_code;
                response.error_message = found.error_message;
            }
        }
        self.reply.encode(&response)
    }
}

fn find(
    context: &Context<'_>,
    (key_type, many): (i8, bool),
    (key, allowed): (StrBytes, Result<(), ErrorCode>),
) -> Coordinator {
    let address = match key_type {
        _ if let Err(error) = allowed => Err((error, NOT_ALLOWED.to_owned())),
        GROUP => leader_of_group(context, &key),
        TRANSACTION if many => Err((ErrorCode::InvalidRequest, NO_TRANSACTIONS.to_owned())),
        TRANSACTION => Err((
            ErrorCode::TransactionalIdAuthorizationFailed,
            NO_TRANSACTIONS.to_owned(),
        )),
        SHARE => Err((
            ErrorCode::InvalidRequest,
            "share groups are not supported".to_owned(),
        )),
        unknown => Err((
            ErrorCode::InvalidRequest,
            format!("unknown key type {unknown}"),
        )),
    };

    let answer = Coordinator::default().with_key(key);
    match address {
        Ok(broker) => answer
            .with_node_id(BrokerId(broker.node_id.0))
            .with_host(text(broker.host))
            .with_port(broker.port)
            .with_error_message(None),
        Err((error, message)) => answer
            .with_node_id(BrokerId(-1))
            .with_host(StrBytes::default())
            .with_port(-1)
            .with_error_code(error.code())
            .with_error_message(Some(text(message))),
    }
}

fn leader_of_group<'a>(
    context: &Context<'a>,
    group_id: &str,
) -> Result<NodeEndpoint<'a>, (ErrorCode, String)> {
    let topic = context
        .view
        .image
        .topic_by_name(OFFSETS_TOPIC)
        .ok_or_else(|| unavailable("the topic of groups can not be created at the moment"))?;
    let index = partition_for_group(group_id, topic.partitions.len());
    let partition = topic.partition(index);
    partition
        .and_then(|partition| context.addresses().leader(partition).ok())
        .ok_or_else(|| unavailable("the group's partition has no leader at the moment"))
}

fn unavailable(message: &str) -> (ErrorCode, String) {
    (ErrorCode::CoordinatorNotAvailable, message.to_owned())
}
