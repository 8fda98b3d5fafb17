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

use bytes::Bytes;
use chronik_model::codec::{Decode, Encode, Input, NoneAs, Present};
use chronik_model::table::TableState;
use chronik_model::{
    BrokerEpoch, Form, LeaderEpoch, Level, NodeId, PartitionIndex, ProducerId, TopicId, TopicName,
    fields,
};
use chronik_security::acl::Acl;
use chronik_security::quotas;

use crate::cause::Cause;
use crate::codec::DecodeError;
use crate::codec::metadata::{self, Encoded, OwnDialect, Reader, Writer};
use crate::config_history::ChangedKey;
use crate::demotion::{Demotion, Sickness};
use crate::features::TransactionVersion;
use crate::handover::Successor;
use crate::history::Event;
use crate::image::{PartitionEpoch, PartitionImage};
use crate::logins::LoginRecord;
use crate::members::Members;
use crate::mirrors::MirrorRecord;
use crate::moves::{Left, Move};
use crate::restart_lock::RestartLock;
use crate::restore::Restore;
use crate::tiers::TierRecord;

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
    /// A live broker is demoted, or returns.
    BrokerDemoted {
        /// The broker.
        node_id: NodeId,
        /// The whole new state.
        demotion: Demotion,
    },
    /// The whole new state of the restart lock, whose API is called Turn.
    Turn(RestartLock),
    /// A change of what is kept for mirrors, of several sorts.
    Mirror(MirrorRecord),
    /// A change of what is kept for tiered storage, of several sorts.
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
    /// New partitions begin above this leader epoch: a deleted topic had it, or a restored one began with it.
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
    /// What is kept of the table of a topic changes. Level 4.
    TableChanged {
        /// The topic.
        topic_id: TopicId,
        /// The whole new state.
        state: TableState,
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
    /// A subscription to client metrics by name. It exists while it has a key.
    Subscription(String),
    /// A team by name. It exists while it has a key.
    Team(String),
}

fields! { metadata:
    variants MetadataRecord: u8 {
        1 => ClusterCreated { cluster_id },
        BROKER_REGISTERED => BrokerRegistered(broker),
        3 => TopicCreated { topic_id, name },
        PARTITION_CREATED => PartitionCreated(partition),
        5 => TopicDeleted { topic_id },
        // These targets have kinds of their own.
        44 => ConfigSet(ConfigSet { target: ConfigTarget::Team(name), key, value }) as [name, key, value],
        36 => ConfigSet(ConfigSet { target: ConfigTarget::Subscription(name), key, value }) as [name, key, value],
        0x81 => ConfigSet(ConfigSet { target: ConfigTarget::Group(name), key, value }) as [name, key, value],
        6 => ConfigSet(config),
        7 => ProducerIdsReserved { node_id, next_producer_id },
        PARTITION_CHANGED => PartitionChanged(partition),
        9 => BrokerChanged { node_id, fenced },
        MEMBERS => Members(members),
        11 => BrokerUnregistered { node_id },
        12 => TopicRestored { topic_id, restore },
        13 => AclCreated(acl),
        14 => AclDeleted(acl),
        15 => Login(LoginRecord::User(change)) as [change],
        16 => Login(LoginRecord::Origin(origin)) as [origin],
        17 => Login(LoginRecord::Token(token)) as [token],
        18 => Login(LoginRecord::TokenRemoved(id)) as [id],
        BROKER_DEMOTED => BrokerDemoted { node_id, demotion },
        32 => LevelRaised(level),
        33 => Turn(restart_lock),
        34 => Mirror(record) as [record with OwnDialect],
        35 => Tier(record) as [record with OwnDialect],
        TABLE_CHANGED => TableChanged { topic_id, state } as [topic_id, state with OwnDialect],
        0x82 => EpochRetired(epoch),
        0x83 => ConfigChanged(changed),
        0x93 => Quota(change),
        0x94 => TransactionVersion(version),
        0x99 => Happened(event),
    }

    struct BrokerRegistered {
        node_id, incarnation, broker_epoch with NoneAs(BrokerEpoch(-1)), rack, endpoints,
        directory (versions CLUSTER_VERSION.., else None) with Present,
    }
    struct DirectoryId { 0 }
    struct IncarnationId { 0 }
    struct Endpoint { listener, host, port }
    struct ConfigSet { target, key, value }

    struct PartitionRecord { topic_id, partition, state }
    struct PartitionImage {
        leader with NoneAs(NodeId(-1)), leader_epoch, partition_epoch, replicas, isr,
        elr (versions CLUSTER_VERSION.., else Vec::new()),
        crashed (versions CLUSTER_VERSION.., else Vec::new()),
        cause (versions CLUSTER_VERSION.., else Cause::Created),
        is_short (versions MOVE_VERSION.., else false),
        moving (versions MOVE_VERSION.., else None),
        successor (versions HANDOVER_VERSION.., else None) with PresentIn(HANDOVER_VERSION),
        left (versions BALANCE_VERSION.., else None),
    }
    struct Left { nodes, at_ms }
    struct Successor { node_id, cause }
    struct PartitionEpoch { 0 }
    struct Move {
        original, target, since_ms, throttle with NoneAs(0), is_growth,
        is_balancing (versions BALANCE_VERSION.., else false);
        valid if |it| !it.original.is_empty() && !it.target.is_empty()
    }
}

/// Adapter for a field that one version always has, and later ones as an option.
struct PresentIn(u8);

impl PresentIn {
    fn write<'a, T: Encode<Writer<'a>>>(self, value: &Option<T>, out: &mut Writer<'a>) {
        match out.version() == self.0 {
            true => Present.write(value, out),
            false => value.write(out),
        }
    }

    fn read<'a, T: Decode<Reader<'a>>>(
        self,
        input: &mut Reader<'a>,
    ) -> Result<Option<T>, DecodeError> {
        match input.version() == self.0 {
            true => input.read().map(Some),
            false => input.read(),
        }
    }
}

/// The bytes of one log entry.
#[must_use]
pub fn encode_batch(records: &[MetadataRecord]) -> Bytes {
    encode_entry(records).bytes
}

/// The level that a reader of these records must know.
pub(crate) fn level_of(records: &[MetadataRecord]) -> Level {
    encode_entry(records).level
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
    match reader.read()? {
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
    Reader::new(reader.framed().ok()?).read().ok()
}

/// All records up to the end of `reader`.
pub(crate) fn decode_records(mut reader: Reader<'_>) -> Result<Vec<MetadataRecord>, DecodeError> {
    let mut records = Vec::new();
    while !reader.rest().is_empty() {
        records.extend(decode_record(&mut reader)?);
    }
    Ok(records)
}

pub(crate) fn encode_record(record: &MetadataRecord, out: &mut Writer<'_>) {
    let (kind, version) = (record.stored_kind(), version_of(record));
    out.uses(Form::Record(kind, version));
    kind.write(out);
    out.versioned(version, |out| record.write_fields(out));
}

fn encode_entry(records: &[MetadataRecord]) -> Encoded {
    metadata::encode(|out| {
        BATCH_FORMAT.write(out);
        for record in records {
            encode_record(record, out);
        }
    })
}

/// A broker that is alone writes version 0 only.
fn version_of(record: &MetadataRecord) -> u8 {
    if matches!(record, MetadataRecord::BrokerDemoted { demotion, .. } if demotion.sickness == Sickness::Unreachable)
    {
        return UNREACHABLE_VERSION;
    }
    let is_of_cluster = if let MetadataRecord::PartitionCreated(partition)
    | MetadataRecord::PartitionChanged(partition) = record
    {
        let state = &partition.state;
        let is_balancing = state.moving.as_ref().is_some_and(|it| it.is_balancing);
        if is_balancing || state.left.is_some() {
            return BALANCE_VERSION;
        }
        if state.successor.is_some() {
            return HANDOVER_VERSION;
        }
        if state.moving.is_some() || state.is_short {
            return MOVE_VERSION;
        }
        state.cause != Cause::Created || !state.elr.is_empty() || !state.crashed.is_empty()
    } else {
        matches!(record, MetadataRecord::BrokerRegistered(broker) if broker.directory.is_some())
    };
    if is_of_cluster {
        CLUSTER_VERSION
    } else {
        VERSION
    }
}

const fn newest_version(kind: u8) -> u8 {
    match kind {
        BROKER_REGISTERED => CLUSTER_VERSION,
        BROKER_DEMOTED => UNREACHABLE_VERSION,
        PARTITION_CREATED | PARTITION_CHANGED => BALANCE_VERSION,
        _ => VERSION,
    }
}

/// One record; `None` when it is unknown and may be skipped.
fn decode_record(reader: &mut Reader<'_>) -> Result<Option<MetadataRecord>, DecodeError> {
    let kind = reader.read()?;
    let mut body = reader.versioned()?;
    let version = body.version();
    // What a later release has written may look damaged, so kind, version and level are judged first.
    match MetadataRecord::read_fields(kind, &mut body) {
        Ok(None) if kind & IGNORABLE != 0 => Ok(None),
        Ok(None) => Err(DecodeError::UnknownKind(kind)),
        _ if version > newest_version(kind) => Err(DecodeError::UnknownVersion { kind, version }),
        Ok(Some(MetadataRecord::LevelRaised(level))) if level > Level::NEWEST => {
            Err(DecodeError::UnknownLevel(level))
        }
        Ok(record) => body.finish().map(|()| record),
        Err(error) => Err(error),
    }
}

impl Encode<Writer<'_>> for ConfigTarget {
    fn write(&self, out: &mut Writer<'_>) {
        match self {
            Self::Topic(topic_id) => (TARGET_TOPIC, topic_id).write(out),
            Self::Broker(Some(node_id)) => (TARGET_BROKER, node_id).write(out),
            Self::Broker(None) => TARGET_ALL_BROKERS.write(out),
            Self::Group(_) | Self::Subscription(_) | Self::Team(_) => {
                unreachable!("its record has another kind")
            }
        }
    }
}

impl Decode<Reader<'_>> for ConfigTarget {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match input.read()? {
            TARGET_TOPIC => input.read().map(Self::Topic),
            TARGET_BROKER => input.read().map(Some).map(Self::Broker),
            TARGET_ALL_BROKERS => Ok(Self::Broker(None)),
            _ => Err(DecodeError::Invalid("config target")),
        }
    }
}

const BATCH_FORMAT: u8 = 1;
const VERSION: u8 = 0;
/// A registration with its directory; a partition with its ELR and its cause.
const CLUSTER_VERSION: u8 = 1;
/// A partition that moves, or is short of replicas.
const MOVE_VERSION: u8 = 2;
/// A partition whose leader hands over.
const HANDOVER_VERSION: u8 = 3;
/// A partition that the controller has moved by itself.
const BALANCE_VERSION: u8 = 4;
/// A broker that is demoted as unreachable.
const UNREACHABLE_VERSION: u8 = 1;
/// Kinds with this bit may be skipped by versions that do not know them.
const IGNORABLE: u8 = 0x80;

const BROKER_REGISTERED: u8 = 2;
const PARTITION_CREATED: u8 = 4;
const PARTITION_CHANGED: u8 = 8;
const MEMBERS: u8 = 10;
const BROKER_DEMOTED: u8 = 24;
pub(crate) const TABLE_CHANGED: u8 = 37;

const TARGET_TOPIC: u8 = 0;
const TARGET_BROKER: u8 = 1;
const TARGET_ALL_BROKERS: u8 = 2;
