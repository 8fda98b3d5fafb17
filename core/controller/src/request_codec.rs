//! Requests as bytes: a node passes on to the controller what only the controller decides.
//!
//! ```text
//! request  format u8 = 1, kind u8, then the fields in the order of the request's struct
//! string   length u32, UTF-8
//! list     count u32, elements
//! option   u8 = 0, or u8 = 1 and the value
//! ```
//!
//! Everything is little-endian. An enum begins with its kind, a u8.
//!
//! The client's request is not passed on whole, as in Kafka's Envelope. Its answer needs the
//! addresses of the client's listener, and must wait until the asked node has the new metadata.

use bytes::Bytes;
use chronik_model::{BrokerEpoch, Form, Level, NodeId, PartitionIndex};

use crate::acls::AlterAcls;
use crate::codec::{DecodeError, Reader, Writer};
use crate::features::TransactionVersion;
use crate::level::RaiseLevel;
use crate::logins::codec::{FIRST_LOGIN_REQUEST, LAST_LOGIN_REQUEST};
use crate::logins::requests::LoginRequest;
use crate::moves::requests::{ElectLeaders, Reassign};
use crate::record::{DirectoryId, IncarnationId, decode_endpoint, encode_endpoint};
use crate::request::{
    AllocateProducerIds, AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource,
    ControllerRequest, CreatePartitions, CreateTopics, DeleteTopics, NewPartitions, NewTopic,
    RegisterBroker, ResourceChanges, TopicRef,
};
use crate::restore::Restore;
use crate::turn::TurnRequest;

impl ControllerRequest {
    /// The bytes from which [`ControllerRequest::decode`] makes an equal request.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.write().into_bytes().into()
    }

    /// The level that its receiver must know.
    #[must_use]
    pub fn level(&self) -> Level {
        let out = self.write();
        let level = out.level();
        let kind = out.into_bytes().get(1).copied();
        level.max(Form::Question(kind.expect("the kind follows the format")).level())
    }

    fn write(&self) -> Writer {
        let mut out = Writer::default();
        out.u8(REQUEST_FORMAT);
        match self {
            Self::RegisterBroker(request) => {
                out.u8(REGISTER_BROKER);
                encode_register_broker(request, &mut out);
            }
            Self::UnregisterBroker(node_id) => {
                out.u8(UNREGISTER_BROKER);
                out.i32(node_id.0);
            }
            Self::Acls(request) => {
                out.u8(ACLS);
                request.encode(&mut out);
            }
            Self::DescribeQuorum => out.u8(DESCRIBE_QUORUM),
            Self::CreateTopics(request) => {
                out.u8(CREATE_TOPICS);
                encode_create_topics(request, &mut out);
            }
            Self::BeginRestore(request, restore) => {
                out.u8(BEGIN_RESTORE);
                encode_create_topics(request, &mut out);
                restore.encode(&mut out);
            }
            Self::FinishRestore(topics) => {
                out.u8(FINISH_RESTORE);
                out.list(topics, |topic_id, out| out.raw(&topic_id.0));
            }
            Self::DeleteTopics(request) => {
                out.u8(DELETE_TOPICS);
                out.list(&request.topics, encode_topic_ref);
            }
            Self::CreatePartitions(request) => {
                out.u8(CREATE_PARTITIONS);
                out.list(&request.topics, encode_new_partitions);
                out.bool(request.validate_only);
            }
            Self::AlterQuotas(changes) => {
                out.u8(ALTER_QUOTAS);
                out.list(changes, crate::quotas::encode);
            }
            Self::SetTransactionVersion(version) => {
                out.u8(SET_TRANSACTION_VERSION);
                version.encode(&mut out);
            }
            Self::RaiseLevel(request) => request.encode(&mut out),
            Self::Turn(request) => request.encode(&mut out),
            Self::Mirror(change) => {
                out.u8(MIRROR);
                out.raw(&chronik_model::codec::field::Field::encode(change));
            }
            Self::Tier(request) => request.encode_with_kind(&mut out),
            Self::Reassign(request) => {
                out.u8(REASSIGN);
                request.encode(&mut out);
            }
            Self::ElectLeaders(request) => {
                out.u8(ELECT_LEADERS);
                request.encode(&mut out);
            }
            Self::Login(request) => request.encode(&mut out),
            Self::AlterConfigs(request) => encode_alter_configs(request, &mut out),
            Self::AllocateProducerIds(request) => {
                out.u8(ALLOCATE_PRODUCER_IDS);
                out.i32(request.node_id.0);
                out.i32(request.count);
            }
        }
        out
    }

    /// The request that was encoded. Its names and numbers are not checked: handlers do that.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        check_format(&mut reader)?;
        let request = decode_request(&mut reader)?;
        reader.finish()?;
        Ok(request)
    }
}

/// Takes the first byte of a request or a reply.
pub(crate) fn check_format(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    match reader.u8()? {
        REQUEST_FORMAT => Ok(()),
        unknown => Err(DecodeError::UnknownRequestFormat(unknown)),
    }
}

fn decode_request(reader: &mut Reader<'_>) -> Result<ControllerRequest, DecodeError> {
    Ok(match reader.u8()? {
        REGISTER_BROKER => ControllerRequest::RegisterBroker(decode_register_broker(reader)?),
        UNREGISTER_BROKER => ControllerRequest::UnregisterBroker(NodeId(reader.i32()?)),
        ACLS => ControllerRequest::Acls(AlterAcls::decode(reader)?),
        DESCRIBE_QUORUM => ControllerRequest::DescribeQuorum,
        CREATE_TOPICS => ControllerRequest::CreateTopics(decode_create_topics(reader)?),
        BEGIN_RESTORE => {
            ControllerRequest::BeginRestore(decode_create_topics(reader)?, Restore::decode(reader)?)
        }
        FINISH_RESTORE => ControllerRequest::FinishRestore(reader.list(|it| it.topic_id())?),
        DELETE_TOPICS => ControllerRequest::DeleteTopics(DeleteTopics {
            topics: reader.list(decode_topic_ref)?,
        }),
        CREATE_PARTITIONS => ControllerRequest::CreatePartitions(CreatePartitions {
            topics: reader.list(decode_new_partitions)?,
            validate_only: reader.bool("validate only")?,
        }),
        ALTER_QUOTAS => ControllerRequest::AlterQuotas(reader.list(crate::quotas::decode)?),
        SET_TRANSACTION_VERSION => {
            ControllerRequest::SetTransactionVersion(TransactionVersion::decode(reader)?)
        }
        RAISE_LEVEL => ControllerRequest::RaiseLevel(RaiseLevel::decode(reader)?),
        TURN => ControllerRequest::Turn(TurnRequest::decode(reader)?),
        MIRROR => ControllerRequest::Mirror(crate::mirrors::decode_rest(reader)?),
        TIER => ControllerRequest::Tier(crate::mirrors::decode_rest(reader)?),
        REASSIGN => ControllerRequest::Reassign(Reassign::decode(reader)?),
        ELECT_LEADERS => ControllerRequest::ElectLeaders(ElectLeaders::decode(reader)?),
        kind @ FIRST_LOGIN_REQUEST..=LAST_LOGIN_REQUEST => {
            ControllerRequest::Login(LoginRequest::decode(kind, reader)?)
        }
        ALTER_CONFIGS => decode_alter_configs(ChangeOrigin::default(), reader)?,
        ALTER_CONFIGS_FROM => {
            let origin = ChangeOrigin {
                user: reader.optional_string("user")?.map(Into::into),
                reverts: reader.bool("reverts")?.then(|| reader.u64()).transpose()?,
            };
            decode_alter_configs(origin, reader)?
        }
        ALLOCATE_PRODUCER_IDS => ControllerRequest::AllocateProducerIds(AllocateProducerIds {
            node_id: NodeId(reader.i32()?),
            count: reader.i32()?,
        }),
        _ => return Err(DecodeError::Invalid("kind of request")),
    })
}

fn encode_register_broker(request: &RegisterBroker, out: &mut Writer) {
    out.i32(request.node_id.0);
    out.string(&request.cluster_id);
    out.raw(&request.incarnation.0);
    out.list(&request.endpoints, encode_endpoint);
    out.optional_string(request.rack.as_deref());
    out.bool(request.directory.is_some());
    if let Some(DirectoryId(directory)) = &request.directory {
        out.raw(directory);
    }
    out.i64(request.stopped_epoch.map_or(-1, |epoch| epoch.0));
}

fn decode_register_broker(reader: &mut Reader<'_>) -> Result<RegisterBroker, DecodeError> {
    Ok(RegisterBroker {
        node_id: NodeId(reader.i32()?),
        cluster_id: reader.string()?.into(),
        incarnation: IncarnationId(reader.id()?),
        endpoints: reader.list(decode_endpoint)?,
        rack: reader.optional_string("rack")?.map(Into::into),
        directory: match reader.bool("directory")? {
            true => Some(DirectoryId(reader.id()?)),
            false => None,
        },
        stopped_epoch: Some(BrokerEpoch(reader.i64()?)).filter(|epoch| epoch.0 != -1),
    })
}

fn encode_create_topics(request: &CreateTopics, out: &mut Writer) {
    out.list(&request.topics, encode_new_topic);
    out.bool(request.validate_only);
}

fn decode_create_topics(reader: &mut Reader<'_>) -> Result<CreateTopics, DecodeError> {
    Ok(CreateTopics {
        topics: reader.list(decode_new_topic)?,
        validate_only: reader.bool("validate only")?,
    })
}

fn encode_new_topic(topic: &NewTopic, out: &mut Writer) {
    out.string(&topic.name);
    out.i32(topic.partitions);
    out.i16(topic.replication_factor);
    out.list(&topic.assignments, |(partition, replicas), out| {
        out.i32(partition.0);
        out.node_ids(replicas);
    });
    out.list(&topic.configs, |(key, value), out| {
        out.string(key);
        out.optional_string(value.as_deref());
    });
}

fn decode_new_topic(reader: &mut Reader<'_>) -> Result<NewTopic, DecodeError> {
    Ok(NewTopic {
        name: reader.string()?.into(),
        partitions: reader.i32()?,
        replication_factor: reader.i16()?,
        assignments: reader.list(|it| Ok((PartitionIndex(it.i32()?), it.node_ids()?)))?,
        configs: reader.list(|it| {
            let key = it.string()?.into();
            Ok((key, it.optional_string("config value")?.map(Into::into)))
        })?,
    })
}

pub(crate) fn encode_topic_ref(topic: &TopicRef, out: &mut Writer) {
    match topic {
        TopicRef::Name(name) => {
            out.u8(TOPIC_BY_NAME);
            out.string(name);
        }
        TopicRef::Id(topic_id) => {
            out.u8(TOPIC_BY_ID);
            out.raw(&topic_id.0);
        }
    }
}

pub(crate) fn decode_topic_ref(reader: &mut Reader<'_>) -> Result<TopicRef, DecodeError> {
    match reader.u8()? {
        TOPIC_BY_NAME => reader.string().map(|name| TopicRef::Name(name.into())),
        TOPIC_BY_ID => reader.topic_id().map(TopicRef::Id),
        _ => Err(DecodeError::Invalid("kind of topic reference")),
    }
}

fn encode_new_partitions(topic: &NewPartitions, out: &mut Writer) {
    out.string(&topic.name);
    out.i32(topic.new_total);
    out.bool(topic.assignments.is_some());
    if let Some(assignments) = &topic.assignments {
        out.list(assignments, |replicas, out| out.node_ids(replicas));
    }
}

fn decode_new_partitions(reader: &mut Reader<'_>) -> Result<NewPartitions, DecodeError> {
    Ok(NewPartitions {
        name: reader.string()?.into(),
        new_total: reader.i32()?,
        assignments: if reader.bool("assignments")? {
            Some(reader.list(Reader::node_ids)?)
        } else {
            None
        },
    })
}

/// A request without an origin has the kind that controllers of earlier versions know.
fn encode_alter_configs(request: &AlterConfigs, out: &mut Writer) {
    if request.origin == ChangeOrigin::default() {
        out.u8(ALTER_CONFIGS);
    } else {
        out.u8(ALTER_CONFIGS_FROM);
        out.optional_string(request.origin.user.as_deref());
        out.bool(request.origin.reverts.is_some());
        if let Some(change) = request.origin.reverts {
            out.u64(change);
        }
    }
    out.list(&request.resources, encode_resource_changes);
    out.bool(request.incremental);
    out.bool(request.validate_only);
}

fn decode_alter_configs(
    origin: ChangeOrigin,
    reader: &mut Reader<'_>,
) -> Result<ControllerRequest, DecodeError> {
    Ok(ControllerRequest::AlterConfigs(AlterConfigs {
        resources: reader.list(decode_resource_changes)?,
        incremental: reader.bool("incremental")?,
        validate_only: reader.bool("validate only")?,
        origin,
    }))
}

fn encode_resource_changes(changes: &ResourceChanges, out: &mut Writer) {
    encode_resource(&changes.resource, out);
    out.list(&changes.changes, |change, out| {
        out.string(&change.key);
        out.u8(code_of(change.op));
        out.optional_string(change.value.as_deref());
    });
}

fn decode_resource_changes(reader: &mut Reader<'_>) -> Result<ResourceChanges, DecodeError> {
    Ok(ResourceChanges {
        resource: decode_resource(reader)?,
        changes: reader.list(|it| {
            Ok(ConfigChange {
                key: it.string()?.into(),
                op: decode_op(it)?,
                value: it.optional_string("config value")?.map(Into::into),
            })
        })?,
    })
}

pub(crate) fn encode_resource(resource: &ConfigResource, out: &mut Writer) {
    match resource {
        ConfigResource::Topic(name) => {
            out.u8(RESOURCE_TOPIC);
            out.string(name);
        }
        ConfigResource::Broker(Some(node_id)) => {
            out.u8(RESOURCE_BROKER);
            out.i32(node_id.0);
        }
        ConfigResource::Broker(None) => out.u8(RESOURCE_ALL_BROKERS),
        ConfigResource::Group(group_id) => {
            out.u8(RESOURCE_GROUP);
            out.string(group_id);
        }
        ConfigResource::Subscription(name) => {
            out.uses(Form::Field("subscription"));
            out.u8(RESOURCE_SUBSCRIPTION);
            out.string(name);
        }
    }
}

pub(crate) fn decode_resource(reader: &mut Reader<'_>) -> Result<ConfigResource, DecodeError> {
    Ok(match reader.u8()? {
        RESOURCE_TOPIC => ConfigResource::Topic(reader.string()?.into()),
        RESOURCE_BROKER => ConfigResource::Broker(Some(NodeId(reader.i32()?))),
        RESOURCE_ALL_BROKERS => ConfigResource::Broker(None),
        RESOURCE_GROUP => ConfigResource::Group(reader.string()?.into()),
        RESOURCE_SUBSCRIPTION => ConfigResource::Subscription(reader.string()?.into()),
        _ => return Err(DecodeError::Invalid("kind of config resource")),
    })
}

/// Kafka's numbers.
const fn code_of(op: ConfigOp) -> u8 {
    match op {
        ConfigOp::Set => 0,
        ConfigOp::Delete => 1,
        ConfigOp::Append => 2,
        ConfigOp::Subtract => 3,
    }
}

fn decode_op(reader: &mut Reader<'_>) -> Result<ConfigOp, DecodeError> {
    match reader.u8()? {
        0 => Ok(ConfigOp::Set),
        1 => Ok(ConfigOp::Delete),
        2 => Ok(ConfigOp::Append),
        3 => Ok(ConfigOp::Subtract),
        _ => Err(DecodeError::Invalid("config operation")),
    }
}

/// Of requests and replies.
pub(crate) const REQUEST_FORMAT: u8 = 1;

/// Kinds of requests, and of the replies to them.
pub(crate) const REGISTER_BROKER: u8 = 1;
pub(crate) const CREATE_TOPICS: u8 = 2;
pub(crate) const DELETE_TOPICS: u8 = 3;
pub(crate) const CREATE_PARTITIONS: u8 = 4;
pub(crate) const ALTER_CONFIGS: u8 = 5;
pub(crate) const ALLOCATE_PRODUCER_IDS: u8 = 6;
/// The origin, then the fields of [`ALTER_CONFIGS`], whose reply it gets.
const ALTER_CONFIGS_FROM: u8 = 30;
pub(crate) const ACLS: u8 = 40;
const ALTER_QUOTAS: u8 = 53;
const SET_TRANSACTION_VERSION: u8 = 57;
pub(crate) const RAISE_LEVEL: u8 = 58;
pub(crate) const TURN: u8 = 59;
pub(crate) const MIRROR: u8 = 60;
pub(crate) const TIER: u8 = 61;
const REASSIGN: u8 = 15;
const ELECT_LEADERS: u8 = 16;
const BEGIN_RESTORE: u8 = 20;
const FINISH_RESTORE: u8 = 21;
pub(crate) const UNREGISTER_BROKER: u8 = 10;
pub(crate) const DESCRIBE_QUORUM: u8 = 11;

const TOPIC_BY_NAME: u8 = 0;
const TOPIC_BY_ID: u8 = 1;

const RESOURCE_TOPIC: u8 = 0;
const RESOURCE_BROKER: u8 = 1;
const RESOURCE_ALL_BROKERS: u8 = 2;
const RESOURCE_GROUP: u8 = 3;
const RESOURCE_SUBSCRIPTION: u8 = 4;
