//! Metadata (API 3), v0 to v13: brokers, topics and who leads their partitions.
//!
//! - All topics: null, and in v0 an empty list. No topics: an empty list from v1.
//! - By name, and by id from v12 (KIP-516; v10 and v11 have the field but no use for it).
//! - A topic that does not exist is created with the cluster's defaults, where the broker allows it
//!   and from v4 the client does too. The reply then has the new topic as it is. Internal topics are
//!   never created that way: they have a layout of their own, which their owners choose.
//! - A topic that can not be created for lack of a controller or of live brokers is LEADER_NOT_AVAILABLE, so that
//!   the client asks again.
//! - Fenced brokers are left out. A partition without a live leader is LEADER_NOT_AVAILABLE. One whose leader lacks
//!   the client's listener is LISTENER_NOT_FOUND from v6.
//! - A topic that is being restored has no leaders.
//! - A leader that has resigned names its successor to the clients that it has refused ([`crate::leader_hints`]).
//! - v5 lists offline replicas; v7 has leader epochs (KIP-320); v8 has
//!   authorized operations on request (KIP-430), those of the cluster up to v10 only.
//! - The controller is this broker: it hands requests on to the active one. A broker that stops names another.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_controller::{
    ControllerReply, ControllerRequest, CreateTopics, NewTopic, PartitionImage, TopicImage,
};
use chronik_messages::Permissions;
use chronik_model::rights::Operation::{Create, Describe};
use chronik_model::{ErrorCode, IntoBTree, PartitionIndex, TopicId, TopicName, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use chronik_protocol::messages::{
    self as wire, BrokerId, MetadataRequest, MetadataResponse, topic_id, uuid,
};
use chronik_security::authorizer::Resource;

use super::access::is_refusal;
use super::support::{
    OPERATIONS_NOT_ASKED, ReplyTo, broker_ids, cluster_operations, decode, results, text,
};
use super::{Context, HandlerError, Outcome, Request};

const FIRST_VERSION_WITH_OFFLINE_REPLICAS: i16 = 5;
const FIRST_VERSION_WITH_LISTENER_NOT_FOUND: i16 = 6;
const FIRST_VERSION_BY_ID: i16 = 12;
const LAST_VERSION_WITH_CLUSTER_OPERATIONS: i16 = 10;
const NO_LEADER: BrokerId = BrokerId(-1);

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: MetadataRequest = decode(request)?;
    let question = Question::new(context, ReplyTo::new(request), &body);
    let mut forbidden = BTreeMap::new();
    let missing = if body.allow_auto_topic_creation && context.view.broker.auto_create_topics_enable
    {
        question.to_create(context, &mut forbidden)
    } else {
        Vec::new()
    };
    if missing.is_empty() {
        return Ok(Outcome::Reply(question.answer(context, &forbidden)?));
    }
    let create = ControllerRequest::CreateTopics(CreateTopics {
        topics: missing.iter().map(|name| with_defaults(name)).collect(),
        validate_only: false,
    });
    Ok(Outcome::Controller(
        create,
        Box::new(move |context, reply| {
            forbidden.extend(refused(reply, missing)?);
            question.answer(context, &forbidden)
        }),
    ))
}

/// Layout as the cluster's settings say.
fn with_defaults(name: &str) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: Vec::new(),
    }
}

/// The topics that were not created, and why.
fn refused(
    reply: ControllerReply,
    asked: Vec<String>,
) -> Result<BTreeMap<String, ErrorCode>, HandlerError> {
    let created = results(reply, asked, |reply| {
        if let ControllerReply::CreateTopics(results) = reply {
            Some(results)
        } else {
            None
        }
    })?;
    let refused = created
        .into_iter()
        .filter_map(|(name, result)| Some((name, result.err()?.code)));
    Ok(refused.into_btree())
}

/// What a client wants to know.
struct Question {
    reply: ReplyTo,
    topics: Topics,
    cluster_operations: i32,
    /// Set if the client wants to know what it may do to each topic.
    topic_operations: Option<Permissions>,
}

enum Topics {
    All,
    /// Each once, in the order of the request.
    These(Vec<Wanted>),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Wanted {
    Name(wire::TopicName),
    Id(TopicId),
    /// Named in a way that the version does not have.
    Unreadable(Option<wire::TopicName>),
}

impl Question {
    fn new(context: &Context<'_>, reply: ReplyTo, body: &MetadataRequest) -> Self {
        let tells_of_cluster = reply.version <= LAST_VERSION_WITH_CLUSTER_OPERATIONS
            && body.include_cluster_authorized_operations;
        let tells_of_topics = body.include_topic_authorized_operations;
        Self {
            reply,
            topics: Topics::new(reply.version, body.topics.as_deref()),
            cluster_operations: cluster_operations(context, tells_of_cluster),
            topic_operations: tells_of_topics.then(|| context.permissions()),
        }
    }

    /// Topics that are named, could exist and do not. Those that the client may not create go to `forbidden`.
    fn to_create(
        &self,
        context: &Context<'_>,
        forbidden: &mut BTreeMap<String, ErrorCode>,
    ) -> Vec<String> {
        let Topics::These(wanted) = &self.topics else {
            return Vec::new();
        };
        let missing = wanted.iter().filter_map(|wanted| {
            let Wanted::Name(name) = wanted else {
                return None;
            };
            let exists = context.view.image.topic_by_name(name).is_some();
            if exists || !context.has(Describe, Resource::topic(name)) {
                return None;
            }
            if !context.allows_by_cluster(Create, name) {
                forbidden.insert(name.to_string(), ErrorCode::TopicAuthorizationFailed);
                return None;
            }
            let is_ours = |name: &TopicName| {
                name.is_internal() || name.as_str() == TopicName::CLUSTER_METADATA
            };
            let valid = TopicName::new(name).ok().filter(|name| !is_ours(name))?;
            Some(valid.to_string())
        });
        missing.collect()
    }

    /// `refused` has the topics that could not be created.
    fn answer(
        &self,
        context: &Context<'_>,
        refused: &BTreeMap<String, ErrorCode>,
    ) -> Result<Bytes, HandlerError> {
        let topics = match &self.topics {
            Topics::All => context
                .view
                .image
                .topics()
                .filter(|topic| context.has(Describe, Resource::topic(topic.name.as_str())))
                .map(|topic| self.describe(context, topic))
                .collect(),
            Topics::These(wanted) => wanted
                .iter()
                .map(|wanted| self.look_up(context, wanted, refused))
                .collect(),
        };
        let response = MetadataResponse::default()
            .with_brokers(broker_list(context))
            .with_cluster_id(Some(text(context.identity.cluster_id.as_str())))
            .with_controller_id(BrokerId(context.addresses().controller().0))
            .with_topics(topics)
            .with_cluster_authorized_operations(self.cluster_operations);
        self.reply.encode(&response)
    }

    fn look_up(
        &self,
        context: &Context<'_>,
        wanted: &Wanted,
        refused: &BTreeMap<String, ErrorCode>,
    ) -> MetadataResponseTopic {
        let found = match wanted {
            Wanted::Name(name) => (context.topic(Describe, TopicRef::Name(name)))
                .map_err(|error| missing_topic(context, name, error, refused).unwrap_or(error)),
            Wanted::Id(id) => context.topic(Describe, TopicRef::Id(*id)),
            Wanted::Unreadable(_) => Err(ErrorCode::InvalidRequest),
        };
        match found {
            Ok(topic) => self.describe(context, topic),
            Err(error) => self.unknown(wanted, error),
        }
    }

    fn describe(&self, context: &Context<'_>, topic: &TopicImage) -> MetadataResponseTopic {
        let partitions = (0..).zip(&topic.partitions);
        let partitions = partitions.map(|(index, partition)| {
            describe_partition(context, self.reply.version, topic, index, partition)
        });
        MetadataResponseTopic::default()
            .with_name(Some(wire::TopicName(text(topic.name.as_str()))))
            .with_topic_id(uuid(topic.id))
            .with_is_internal(topic.name.is_internal())
            .with_partitions(partitions.collect())
            .with_topic_authorized_operations(self.operations(topic.name.as_str()))
    }

    fn operations(&self, name: &str) -> i32 {
        let permissions = self.topic_operations.as_ref();
        permissions.map_or(OPERATIONS_NOT_ASKED, |it| {
            it.operations(Resource::topic(name))
        })
    }

    fn unknown(&self, wanted: &Wanted, error: ErrorCode) -> MetadataResponseTopic {
        let (name, id) = match wanted {
            Wanted::Name(name) => (Some(name.clone()), TopicId::ZERO),
            Wanted::Id(id) => (None, *id),
            Wanted::Unreadable(name) => (name.clone(), TopicId::ZERO),
        };
        let is_told = matches!(wanted, Wanted::Name(_)) && !is_refusal(error);
        let told = name.as_ref().filter(|_| is_told);
        let operations = told.map_or(OPERATIONS_NOT_ASKED, |name| self.operations(name));
        // The name can be null where topics can be named by id.
        let name = if self.reply.version >= FIRST_VERSION_BY_ID {
            name
        } else {
            Some(name.unwrap_or_default())
        };
        MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_name(name)
            .with_topic_id(uuid(id))
            .with_topic_authorized_operations(operations)
    }
}

impl Topics {
    fn new(version: i16, topics: Option<&[MetadataRequestTopic]>) -> Self {
        match topics {
            None => Self::All,
            Some([]) if version == 0 => Self::All,
            Some(topics) => {
                let mut seen = BTreeSet::new();
                let wanted = topics.iter().map(|topic| Wanted::new(version, topic));
                Self::These(
                    wanted
                        .filter(|wanted| seen.insert(wanted.clone()))
                        .collect(),
                )
            }
        }
    }
}

impl Wanted {
    fn new(version: i16, topic: &MetadataRequestTopic) -> Self {
        let id = topic_id(topic.topic_id);
        match &topic.name {
            _ if id != TopicId::ZERO && version >= FIRST_VERSION_BY_ID => Self::Id(id),
            Some(name) if id == TopicId::ZERO => Self::Name(name.clone()),
            Some(_) | None => Self::Unreadable(topic.name.clone()),
        }
    }
}

/// Why a topic that is named is not there; `None` if nothing more is known.
fn missing_topic(
    context: &Context<'_>,
    name: &str,
    error: ErrorCode,
    refused: &BTreeMap<String, ErrorCode>,
) -> Option<ErrorCode> {
    const FORBIDDEN: ErrorCode = ErrorCode::TopicAuthorizationFailed;
    if error == FORBIDDEN || refused.get(name) == Some(&FORBIDDEN) {
        return Some(FORBIDDEN);
    }
    if TopicName::new(name).is_err() {
        return Some(ErrorCode::InvalidTopicException);
    }
    let code = *refused.get(name)?;
    // It may come into being at any moment: clients ask again after this code.
    let undecided = [
        ErrorCode::NotController,
        ErrorCode::RequestTimedOut,
        ErrorCode::TopicAlreadyExists,
    ];
    let replicas = usize::try_from(context.view.broker.default_replication_factor);
    let brokers_are_away = code == ErrorCode::InvalidReplicationFactor
        && replicas.is_ok_and(|replicas| replicas <= context.view.nodes(context.identity));
    Some(if brokers_are_away || undecided.contains(&code) {
        ErrorCode::LeaderNotAvailable
    } else {
        code
    })
}

fn describe_partition(
    context: &Context<'_>,
    version: i16,
    topic: &TopicImage,
    index: i32,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let addresses = context.addresses();
    let id = TopicPartition {
        topic_id: topic.id,
        partition: PartitionIndex(index),
    };
    let is_refused = context.refusals.binary_search(&id).is_ok();
    let successor = is_refused.then(|| addresses.successor(id)).flatten();
    let (error, leader) = match addresses.entry(topic, partition) {
        Ok(leader) => (
            ErrorCode::None,
            BrokerId(successor.unwrap_or(leader).node_id.0),
        ),
        Err(error) if version >= FIRST_VERSION_WITH_LISTENER_NOT_FOUND => (error, NO_LEADER),
        Err(_) => (ErrorCode::LeaderNotAvailable, NO_LEADER),
    };
    let offline = if version >= FIRST_VERSION_WITH_OFFLINE_REPLICAS {
        addresses.offline_replicas(partition)
    } else {
        Vec::new()
    };
    MetadataResponsePartition::default()
        .with_error_code(error.code())
        .with_partition_index(index)
        .with_leader_id(leader)
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(broker_ids(&partition.replicas))
        .with_isr_nodes(broker_ids(&partition.isr))
        .with_offline_replicas(broker_ids(&offline))
}

fn broker_list(context: &Context<'_>) -> Vec<MetadataResponseBroker> {
    let addresses = context.addresses();
    let is_listed = |id| addresses.is_live(id) || context.departed.contains(&id);
    let brokers = addresses
        .registered()
        .filter(|broker| is_listed(broker.node_id));
    let brokers = brokers.map(|broker| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.node_id.0))
            .with_host(text(broker.host))
            .with_port(broker.port)
            .with_rack(broker.rack.map(text))
    });
    brokers.collect()
}
