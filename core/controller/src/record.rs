//! The records of the metadata log and their bytes.
//!
//! ```text
//! entry   format u8 = 1, then records up to the end of the entry
//! record  kind u8, version u8, body length u32, body
//! ```
//!
//! Everything is little-endian. A kind with the top bit set may be skipped by a version that does
//! not know it; any other unknown kind, and any unknown version of a known kind, is refused. An
//! empty entry is what consensus itself writes when a leader begins.

mod partition;

use bytes::Bytes;
use chronik_model::codec::field::Field;
use chronik_model::{
    BrokerEpoch, Form, LeaderEpoch, Level, NodeId, PartitionIndex, ProducerId, TopicId, TopicName,
};
use chronik_security::acl::Acl;
use chronik_security::quotas;

use crate::acls::{decode_acl, encode_acl};
use crate::aside::Aside;
use crate::cause::Cause;
use crate::codec::{DecodeError, Reader, Writer};
use crate::config_history::ChangedKey;
use crate::features::TransactionVersion;
use crate::history::Event;
use crate::image::PartitionImage;
use crate::logins::LoginRecord;
use crate::logins::codec::{FIRST_LOGIN_RECORD, LAST_LOGIN_RECORD};
use crate::members::Members;
use crate::mirrors::{MirrorRecord, decode_rest};
use crate::restore::Restore;
use crate::tiers::TierRecord;
use crate::turn::Turn;
use partition::{decode_partition, encode_partition, has_failover_fields, has_move_fields};

/// One change of cluster metadata. The records of one log entry are applied together or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataRecord {
    /// The cluster begins to exist.
    ClusterCreated {
        /// Kafka's cluster id, as clients see it.
        cluster_id: String,
    },
    /// The level of `chronik.version` from here on. A version without levels stops at it.
    LevelRaised(Level),
    /// A broker process begins its life (KIP-631).
    BrokerRegistered(BrokerRegistered),
    /// A topic begins to exist; its partitions follow in the same entry.
    TopicCreated {
        /// The new identity.
        topic_id: TopicId,
        /// The name, free until now.
        name: TopicName,
    },
    /// The next partition of a topic.
    PartitionCreated(PartitionRecord),
    /// An ACL is added.
    AclCreated(Acl),
    /// An ACL is taken away.
    AclDeleted(Acl),
    /// Something for the history.
    Happened(Event),
    /// A topic ends, with its partitions and configs.
    TopicDeleted {
        /// The topic.
        topic_id: TopicId,
    },
    /// One quota is set or removed. It may be skipped.
    Quota(quotas::Change),
    /// One config key is set or removed. Those of groups have a kind of their own, which may be skipped.
    ConfigSet(ConfigSet),
    /// For the history of configuration. It follows the change, and may be skipped.
    ConfigChanged(ChangedKey),
    /// All producer ids below `next_producer_id` are handed out.
    ProducerIdsReserved {
        /// The broker that asked.
        node_id: NodeId,
        /// The first id that is still free.
        next_producer_id: ProducerId,
    },
    /// The whole new state of an existing partition.
    PartitionChanged(PartitionRecord),
    /// A broker is fenced, or no longer is.
    BrokerChanged {
        /// The broker.
        node_id: NodeId,
        /// Why it is fenced, if it is.
        fenced: Option<Cause>,
    },
    /// A live broker is set aside, or returns. Level 1.
    BrokerSetAside {
        /// The broker.
        node_id: NodeId,
        /// The whole new state.
        aside: Aside,
    },
    /// The whole new state of the turn to stop. Level 1.
    Turn(Turn),
    /// A change of what is kept for mirrors, of several sorts. Level 1.
    Mirror(MirrorRecord),
    /// A change of what is kept for tiered storage, of several sorts. Level 1.
    Tier(TierRecord),
    /// The whole new list of members. It is the first record of its entry or snapshot, where consensus looks for it.
    Members(Members),
    /// A broker without replicas is gone for good.
    BrokerUnregistered {
        /// The broker.
        node_id: NodeId,
    },
    /// A change of users or delegation tokens, of several kinds.
    Login(LoginRecord),
    /// New partitions begin with this leader epoch at least: a deleted topic had it, or a restored one began with it.
    EpochRetired(LeaderEpoch),
    /// The level of `transaction.version` from here on. It may be skipped.
    TransactionVersion(TransactionVersion),
    /// The restore of a topic begins or finishes.
    TopicRestored {
        /// The topic.
        topic_id: TopicId,
        /// The whole new state.
        restore: Restore,
    },
}

/// A broker's registration. Replaying it also starts a new leader epoch in every partition that the
/// broker leads: a process that restarted may have lost what it never synced, and must not write
/// other bytes under an epoch it led before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerRegistered {
    /// The broker.
    pub node_id: NodeId,
    /// The process.
    pub incarnation: IncarnationId,
    /// Where clients and peers reach it, in its own order.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `None`: the offset of this entry. Snapshots, whose records have no offset, say it.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Where it has its data, in a cluster of several nodes.
    pub directory: Option<DirectoryId>,
}

/// A random id that a data directory gets when it is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectoryId(pub [u8; 16]);

/// A random id that a broker process draws when it starts (KIP-631).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IncarnationId(pub [u8; 16]);

/// One advertised address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// Host name or address as clients should use it.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// A partition's replicas and leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRecord {
    /// The topic.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// Its whole state.
    pub state: PartitionImage,
}

/// One config override.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSet {
    /// Whose config.
    pub target: ConfigTarget,
    /// The key.
    pub key: String,
    /// The new value; `None` removes the override.
    pub value: Option<String>,
}

/// What a config override belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigTarget {
    /// A topic, by identity: a successor of the same name starts without overrides.
    Topic(TopicId),
    /// One broker, or with `None` all of them.
    Broker(Option<NodeId>),
    /// A group by id, whether it exists or not.
    Group(String),
    /// A subscription to client metrics by name. It exists while it has a key. Level 1.
    Subscription(String),
}

/// The bytes of one log entry.
#[must_use]
pub fn encode_batch(records: &[MetadataRecord]) -> Bytes {
    let mut out = Writer::default();
    out.u8(BATCH_FORMAT);
    for record in records {
        encode_record(record, &mut out);
    }
    out.into_bytes().into()
}

/// The level that a reader of these records must know.
pub(crate) fn level_of(records: &[MetadataRecord]) -> Level {
    let mut out = Writer::default();
    for record in records {
        encode_record(record, &mut out);
    }
    out.level()
}

/// The records of one log entry; an empty entry has none.
///
/// # Errors
/// What is wrong with the bytes, or which record is too new for this version.
pub fn decode_batch(bytes: &[u8]) -> Result<Vec<MetadataRecord>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = Reader::new(bytes);
    match reader.u8()? {
        BATCH_FORMAT => decode_records(reader),
        format => Err(DecodeError::UnknownFormat(format)),
    }
}

/// The list of members in an entry, if it has one.
pub(crate) fn members_of_entry(bytes: &[u8]) -> Option<Members> {
    leading_members(bytes.strip_prefix(&[BATCH_FORMAT])?)
}

/// The first of these records, if it is a list of members. Damage is reported when the records are replayed.
pub(crate) fn leading_members(records: &[u8]) -> Option<Members> {
    let mut reader = Reader::new(records.strip_prefix(&[MEMBERS, VERSION])?);
    Members::decode(&mut Reader::new(reader.framed().ok()?)).ok()
}

/// All records up to the end of `reader`.
pub(crate) fn decode_records(mut reader: Reader<'_>) -> Result<Vec<MetadataRecord>, DecodeError> {
    let mut records = Vec::new();
    while !reader.is_empty() {
        records.extend(decode_record(&mut reader)?);
    }
    Ok(records)
}

pub(crate) fn encode_record(record: &MetadataRecord, out: &mut Writer) {
    let (kind, version) = (kind_of(record), version_of(record));
    out.uses(Form::Record(kind, version));
    out.raw(&[kind, version]);
    out.framed(|out| encode_body(record, out));
}

/// A broker that is alone writes version 0 only.
fn version_of(record: &MetadataRecord) -> u8 {
    let is_of_cluster = if let MetadataRecord::PartitionCreated(partition)
    | MetadataRecord::PartitionChanged(partition) = record
    {
        if has_move_fields(&partition.state) {
            return MOVE_VERSION;
        }
        has_failover_fields(&partition.state)
    } else {
        matches!(record, MetadataRecord::BrokerRegistered(broker) if broker.directory.is_some())
    };
    if is_of_cluster {
        CLUSTER_VERSION
    } else {
        VERSION
    }
}

/// The newest version of a kind; `None` for an unknown kind.
const fn newest_version(kind: u8) -> Option<u8> {
    match kind {
        BROKER_REGISTERED => Some(CLUSTER_VERSION),
        PARTITION_CREATED | PARTITION_CHANGED => Some(MOVE_VERSION),
        CLUSTER_CREATED
        | LEVEL_RAISED
        | TOPIC_CREATED
        | ACL_CREATED
        | ACL_DELETED
        | TOPIC_DELETED
        | TOPIC_RESTORED
        | MEMBERS
        | BROKER_UNREGISTERED
        | HAPPENED
        | QUOTA
        | CONFIG_SET
        | PRODUCER_IDS_RESERVED
        | BROKER_CHANGED
        | BROKER_SET_ASIDE
        | TURN
        | MIRROR
        | TIER
        | GROUP_CONFIG_SET
        | SUBSCRIPTION_SET
        | CONFIG_CHANGED
        | FIRST_LOGIN_RECORD..=LAST_LOGIN_RECORD
        | TRANSACTION_VERSION
        | EPOCH_RETIRED => Some(VERSION),
        _ => None,
    }
}

const fn kind_of(record: &MetadataRecord) -> u8 {
    match record {
        MetadataRecord::ClusterCreated { .. } => CLUSTER_CREATED,
        MetadataRecord::LevelRaised(_) => LEVEL_RAISED,
        MetadataRecord::BrokerRegistered(_) => BROKER_REGISTERED,
        MetadataRecord::TopicCreated { .. } => TOPIC_CREATED,
        MetadataRecord::PartitionCreated(_) => PARTITION_CREATED,
        MetadataRecord::AclCreated(_) => ACL_CREATED,
        MetadataRecord::AclDeleted(_) => ACL_DELETED,
        MetadataRecord::Happened(_) => HAPPENED,
        MetadataRecord::Quota(_) => QUOTA,
        MetadataRecord::ConfigChanged(_) => CONFIG_CHANGED,
        MetadataRecord::TopicDeleted { .. } => TOPIC_DELETED,
        MetadataRecord::TopicRestored { .. } => TOPIC_RESTORED,
        MetadataRecord::Members(_) => MEMBERS,
        MetadataRecord::BrokerUnregistered { .. } => BROKER_UNREGISTERED,
        MetadataRecord::ConfigSet(config) => match config.target {
            ConfigTarget::Topic(_) | ConfigTarget::Broker(_) => CONFIG_SET,
            ConfigTarget::Group(_) => GROUP_CONFIG_SET,
            ConfigTarget::Subscription(_) => SUBSCRIPTION_SET,
        },
        MetadataRecord::ProducerIdsReserved { .. } => PRODUCER_IDS_RESERVED,
        MetadataRecord::PartitionChanged(_) => PARTITION_CHANGED,
        MetadataRecord::BrokerChanged { .. } => BROKER_CHANGED,
        MetadataRecord::BrokerSetAside { .. } => BROKER_SET_ASIDE,
        MetadataRecord::Turn(_) => TURN,
        MetadataRecord::Mirror(_) => MIRROR,
        MetadataRecord::Tier(_) => TIER,
        MetadataRecord::Login(record) => record.kind(),
        MetadataRecord::EpochRetired(_) => EPOCH_RETIRED,
        MetadataRecord::TransactionVersion(_) => TRANSACTION_VERSION,
    }
}

fn encode_body(record: &MetadataRecord, out: &mut Writer) {
    match record {
        MetadataRecord::ClusterCreated { cluster_id } => out.string(cluster_id),
        MetadataRecord::LevelRaised(level) => out.u8(level.0),
        MetadataRecord::BrokerRegistered(broker) => encode_broker(broker, out),
        MetadataRecord::Members(members) => members.encode(out),
        MetadataRecord::Turn(turn) => turn.encode(out),
        MetadataRecord::Mirror(record) => out.raw(&record.encode()),
        MetadataRecord::Tier(record) => out.raw(&record.encode()),
        MetadataRecord::BrokerUnregistered { node_id } => out.i32(node_id.0),
        MetadataRecord::BrokerSetAside { node_id, aside } => {
            out.i32(node_id.0);
            aside.encode(out);
        }
        MetadataRecord::TopicCreated { topic_id, name } => {
            out.raw(&topic_id.0);
            out.string(name.as_str());
        }
        MetadataRecord::PartitionCreated(partition)
        | MetadataRecord::PartitionChanged(partition) => {
            encode_partition(partition, out);
        }
        MetadataRecord::AclCreated(acl) | MetadataRecord::AclDeleted(acl) => encode_acl(acl, out),
        MetadataRecord::Happened(event) => event.encode(out),
        MetadataRecord::Quota(change) => crate::quotas::encode(change, out),
        MetadataRecord::ConfigChanged(changed) => changed.encode(out),
        MetadataRecord::TopicDeleted { topic_id } => out.raw(&topic_id.0),
        MetadataRecord::TopicRestored { topic_id, restore } => {
            out.raw(&topic_id.0);
            restore.encode(out);
        }
        MetadataRecord::ConfigSet(config) => {
            encode_target(&config.target, out);
            out.string(&config.key);
            out.optional_string(config.value.as_deref());
        }
        MetadataRecord::ProducerIdsReserved {
            node_id,
            next_producer_id,
        } => {
            out.i32(node_id.0);
            out.i64(next_producer_id.0);
        }
        MetadataRecord::BrokerChanged { node_id, fenced } => {
            out.i32(node_id.0);
            out.bool(fenced.is_some());
            if let Some(cause) = fenced {
                cause.encode(out);
            }
        }
        MetadataRecord::Login(record) => record.encode(out),
        MetadataRecord::EpochRetired(epoch) => out.i32(epoch.0),
        MetadataRecord::TransactionVersion(version) => version.encode(out),
    }
}

fn encode_broker(broker: &BrokerRegistered, out: &mut Writer) {
    out.i32(broker.node_id.0);
    out.raw(&broker.incarnation.0);
    out.i64(broker.broker_epoch.map_or(NO_EPOCH, |epoch| epoch.0));
    out.optional_string(broker.rack.as_deref());
    out.list(&broker.endpoints, encode_endpoint);
    if let Some(DirectoryId(directory)) = &broker.directory {
        out.raw(directory);
    }
}

pub(crate) fn encode_endpoint(endpoint: &Endpoint, out: &mut Writer) {
    out.string(&endpoint.listener);
    out.string(&endpoint.host);
    out.u16(endpoint.port);
}

fn encode_target(target: &ConfigTarget, out: &mut Writer) {
    match target {
        ConfigTarget::Topic(topic_id) => {
            out.u8(TARGET_TOPIC);
            out.raw(&topic_id.0);
        }
        ConfigTarget::Broker(Some(node_id)) => {
            out.u8(TARGET_BROKER);
            out.i32(node_id.0);
        }
        ConfigTarget::Broker(None) => out.u8(TARGET_ALL_BROKERS),
        // The kind of the record says what it belongs to.
        ConfigTarget::Group(name) | ConfigTarget::Subscription(name) => out.string(name),
    }
}

/// One record; `None` when it is unknown and may be skipped.
fn decode_record(reader: &mut Reader<'_>) -> Result<Option<MetadataRecord>, DecodeError> {
    let kind = reader.u8()?;
    let version = reader.u8()?;
    let mut body = Reader::new(reader.framed()?);
    match newest_version(kind) {
        None if kind & IGNORABLE != 0 => return Ok(None),
        None => return Err(DecodeError::UnknownKind(kind)),
        Some(newest) if version > newest => {
            return Err(DecodeError::UnknownVersion { kind, version });
        }
        Some(_) => {}
    }
    let record = decode_body(kind, version, &mut body)?;
    body.finish()?;
    Ok(Some(record))
}

fn decode_body(
    kind: u8,
    version: u8,
    body: &mut Reader<'_>,
) -> Result<MetadataRecord, DecodeError> {
    Ok(match kind {
        CLUSTER_CREATED => MetadataRecord::ClusterCreated {
            cluster_id: body.string()?.into(),
        },
        LEVEL_RAISED => match Level(body.u8()?) {
            level if level > Level::NEWEST => return Err(DecodeError::UnknownLevel(level)),
            level => MetadataRecord::LevelRaised(level),
        },
        BROKER_REGISTERED => MetadataRecord::BrokerRegistered(decode_broker(version, body)?),
        MEMBERS => MetadataRecord::Members(Members::decode(body)?),
        TURN => MetadataRecord::Turn(Turn::decode(body)?),
        MIRROR => MetadataRecord::Mirror(decode_rest(body)?),
        TIER => MetadataRecord::Tier(decode_rest(body)?),
        BROKER_UNREGISTERED => MetadataRecord::BrokerUnregistered {
            node_id: NodeId(body.i32()?),
        },
        BROKER_SET_ASIDE => MetadataRecord::BrokerSetAside {
            node_id: NodeId(body.i32()?),
            aside: Aside::decode(body)?,
        },
        TOPIC_CREATED => MetadataRecord::TopicCreated {
            topic_id: body.topic_id()?,
            name: TopicName::new(body.string()?).or(Err(DecodeError::Invalid("topic name")))?,
        },
        PARTITION_CREATED => MetadataRecord::PartitionCreated(decode_partition(version, body)?),
        ACL_CREATED => MetadataRecord::AclCreated(decode_acl(body)?),
        ACL_DELETED => MetadataRecord::AclDeleted(decode_acl(body)?),
        HAPPENED => MetadataRecord::Happened(Event::decode(body)?),
        QUOTA => MetadataRecord::Quota(crate::quotas::decode(body)?),
        CONFIG_CHANGED => MetadataRecord::ConfigChanged(ChangedKey::decode(body)?),
        TOPIC_DELETED => MetadataRecord::TopicDeleted {
            topic_id: body.topic_id()?,
        },
        TOPIC_RESTORED => MetadataRecord::TopicRestored {
            topic_id: body.topic_id()?,
            restore: Restore::decode(body)?,
        },
        CONFIG_SET => decode_config(decode_target(body)?, body)?,
        GROUP_CONFIG_SET => decode_config(ConfigTarget::Group(body.string()?.into()), body)?,
        SUBSCRIPTION_SET => decode_config(ConfigTarget::Subscription(body.string()?.into()), body)?,
        PRODUCER_IDS_RESERVED => MetadataRecord::ProducerIdsReserved {
            node_id: NodeId(body.i32()?),
            next_producer_id: ProducerId(body.i64()?),
        },
        PARTITION_CHANGED => MetadataRecord::PartitionChanged(decode_partition(version, body)?),
        BROKER_CHANGED => MetadataRecord::BrokerChanged {
            node_id: NodeId(body.i32()?),
            fenced: match body.bool("fenced")? {
                true => Some(Cause::decode(body.u8()?)?),
                false => None,
            },
        },
        FIRST_LOGIN_RECORD..=LAST_LOGIN_RECORD => {
            MetadataRecord::Login(LoginRecord::decode(kind, body)?)
        }
        EPOCH_RETIRED => MetadataRecord::EpochRetired(LeaderEpoch(body.i32()?)),
        TRANSACTION_VERSION => {
            MetadataRecord::TransactionVersion(TransactionVersion::decode(body)?)
        }
        unknown => return Err(DecodeError::UnknownKind(unknown)),
    })
}

fn decode_config(
    target: ConfigTarget,
    body: &mut Reader<'_>,
) -> Result<MetadataRecord, DecodeError> {
    Ok(MetadataRecord::ConfigSet(ConfigSet {
        target,
        key: body.string()?.into(),
        value: body.optional_string("config value")?.map(Into::into),
    }))
}

fn decode_broker(version: u8, body: &mut Reader<'_>) -> Result<BrokerRegistered, DecodeError> {
    let node_id = NodeId(body.i32()?);
    let incarnation = IncarnationId(body.id()?);
    let broker_epoch = Some(body.i64()?)
        .filter(|epoch| *epoch != NO_EPOCH)
        .map(BrokerEpoch);
    let rack = body.optional_string("rack")?.map(Into::into);
    let endpoints = body.list(decode_endpoint)?;
    Ok(BrokerRegistered {
        node_id,
        incarnation,
        endpoints,
        rack,
        broker_epoch,
        directory: match version {
            VERSION => None,
            _ => Some(DirectoryId(body.id()?)),
        },
    })
}

pub(crate) fn decode_endpoint(body: &mut Reader<'_>) -> Result<Endpoint, DecodeError> {
    Ok(Endpoint {
        listener: body.string()?.into(),
        host: body.string()?.into(),
        port: body.u16()?,
    })
}

fn decode_target(body: &mut Reader<'_>) -> Result<ConfigTarget, DecodeError> {
    match body.u8()? {
        TARGET_TOPIC => body.topic_id().map(ConfigTarget::Topic),
        TARGET_BROKER => body
            .i32()
            .map(|node| ConfigTarget::Broker(Some(NodeId(node)))),
        TARGET_ALL_BROKERS => Ok(ConfigTarget::Broker(None)),
        _ => Err(DecodeError::Invalid("config target")),
    }
}

const BATCH_FORMAT: u8 = 1;
const VERSION: u8 = 0;
/// A registration with its directory; a partition with its ELR and its cause.
const CLUSTER_VERSION: u8 = 1;
/// A partition that moves, or is short of replicas.
const MOVE_VERSION: u8 = 2;
/// Kinds with this bit may be skipped by versions that do not know them.
const IGNORABLE: u8 = 0x80;

const CLUSTER_CREATED: u8 = 1;
const BROKER_REGISTERED: u8 = 2;
const TOPIC_CREATED: u8 = 3;
const PARTITION_CREATED: u8 = 4;
const TOPIC_DELETED: u8 = 5;
const CONFIG_SET: u8 = 6;
const PRODUCER_IDS_RESERVED: u8 = 7;
const PARTITION_CHANGED: u8 = 8;
const BROKER_CHANGED: u8 = 9;
const BROKER_SET_ASIDE: u8 = 24;
const MEMBERS: u8 = 10;
const BROKER_UNREGISTERED: u8 = 11;
const TOPIC_RESTORED: u8 = 12;
const ACL_CREATED: u8 = 13;
const ACL_DELETED: u8 = 14;
// 15 to 18 are those of logins.
const LEVEL_RAISED: u8 = 32;
const TURN: u8 = 33;
const MIRROR: u8 = 34;
const TIER: u8 = 35;
const SUBSCRIPTION_SET: u8 = 36;
const GROUP_CONFIG_SET: u8 = IGNORABLE | 1;
const EPOCH_RETIRED: u8 = IGNORABLE | 2;
const CONFIG_CHANGED: u8 = IGNORABLE | 3;
const QUOTA: u8 = IGNORABLE | 19;
const TRANSACTION_VERSION: u8 = IGNORABLE | 20;
const HAPPENED: u8 = IGNORABLE | 25;

const TARGET_TOPIC: u8 = 0;
const TARGET_BROKER: u8 = 1;
const TARGET_ALL_BROKERS: u8 = 2;

const NO_EPOCH: i64 = -1;
