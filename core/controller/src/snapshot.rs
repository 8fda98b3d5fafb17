//! A whole image as bytes.
//!
//! `docs/internals/formats/metadata-snapshot.md` draws them.

use bytes::Bytes;
use chronik_model::codec::{Encode, Input};
use chronik_model::table::TableState;
use chronik_model::{IntoBTree, Level, NodeId, Offset, PartitionIndex, ProducerId, mutant};

use crate::codec::DecodeError;
use crate::codec::metadata::{self, Reader};
use crate::delta::MetadataDelta;
use crate::image::{BrokerImage, ConfigMap, MetadataImage, TopicImage};
use crate::members::Members;
use crate::record::{
    BrokerRegistered, ConfigSet, ConfigTarget, MetadataRecord, PartitionRecord, decode_records,
    encode_record, leading_members,
};
use crate::replay::ReplayError;

/// Version of a snapshot's bytes.
pub const METADATA_SNAPSHOT_FORMAT_VERSION: u8 = 1;

/// Why bytes are no snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// Something else, or a version that this one does not know.
    #[error("not a metadata snapshot of a known format")]
    UnknownFormat,
    /// The bytes are damaged.
    #[error("the checksum of the metadata snapshot does not match")]
    Checksum,
    /// The bytes are as written, but not understood.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The records contradict each other.
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

/// The bytes from which [`decode_snapshot`] makes an equal image.
#[must_use]
pub fn encode_snapshot(image: &MetadataImage) -> Bytes {
    let content = metadata::encode(|out| {
        u64::try_from(image.offset().0).unwrap_or(0).write(out);
        image.term().write(out);
        write_records(image, |record| encode_record(&record, out));
    });
    assert!(
        image.level().covers(content.level),
        "a snapshot is above its level"
    );
    let crc = crc32c::crc32c(&content.bytes).to_le_bytes();
    let version = [METADATA_SNAPSHOT_FORMAT_VERSION];
    [MAGIC, &version, &crc, &content.bytes].concat().into()
}

/// The image that was encoded.
///
/// # Errors
/// What is wrong with the bytes.
pub fn decode_snapshot(bytes: &[u8]) -> Result<MetadataImage, SnapshotError> {
    decode_with_delta(bytes, &mut MetadataDelta::default())
}

/// The list of members in a snapshot, if it has one. Nothing else is read or checked.
#[must_use]
pub fn members_of_snapshot(bytes: &[u8]) -> Option<Members> {
    leading_members(bytes.get(HEADER_BYTES..)?)
}

/// Also tells what is new compared to an empty image.
pub(crate) fn decode_with_delta(
    bytes: &[u8],
    delta: &mut MetadataDelta,
) -> Result<MetadataImage, SnapshotError> {
    let mut reader = Reader::new(bytes);
    if reader.read::<[u8; MAGIC.len()]>()? != MAGIC
        || reader.read::<u8>()? != METADATA_SNAPSHOT_FORMAT_VERSION
    {
        return Err(SnapshotError::UnknownFormat);
    }
    let crc = reader.read::<u32>()?;
    if crc != crc32c::crc32c(reader.rest()) {
        return Err(SnapshotError::Checksum);
    }
    let index = i64::try_from(reader.read::<u64>()?).or(Err(DecodeError::Invalid("index")))?;
    let term = reader.read::<u64>()?;
    let records = decode_records(reader)?;
    let mut image = MetadataImage::default();
    image.replay_entry(Offset(index), term, &records, delta)?;
    Ok(image)
}

/// The image as records, in an order in which they can be replayed.
fn write_records(image: &MetadataImage, mut write: impl FnMut(MetadataRecord)) {
    if let Some(members) = image.members() {
        write(MetadataRecord::Members(members.clone()));
    }
    if image.level() > Level::ZERO && !mutant!(SnapshotForgetsLevel) {
        write(MetadataRecord::LevelRaised(image.level()));
    }
    if let Some(cluster_id) = image.cluster_id() {
        write(MetadataRecord::ClusterCreated {
            cluster_id: cluster_id.into(),
        });
    }
    for broker in image.brokers() {
        write(MetadataRecord::BrokerRegistered(broker_record(broker)));
        if !broker.is_live() {
            let (node_id, fenced) = (broker.node_id, broker.fenced);
            write(MetadataRecord::BrokerChanged { node_id, fenced });
        }
    }
    for (&node_id, &demotion) in &image.demotions {
        write(MetadataRecord::BrokerDemoted { node_id, demotion });
    }
    if let Some(restart_lock) = image.restart_lock {
        write(MetadataRecord::Turn(restart_lock));
    }
    write_other_configs(image, &mut write);
    for topic in image.topics() {
        write_topic(topic, &mut write);
        write_table(image, topic, &mut write);
    }
    (image.mirrors.records().map(MetadataRecord::Mirror)).for_each(&mut write);
    (image.tiers.records().map(MetadataRecord::Tier)).for_each(&mut write);
    let acls = image.acls().iter();
    for acl in acls.filter(|_| !mutant!(SnapshotForgetsAcls)) {
        write(MetadataRecord::AclCreated(acl.clone()));
    }
    crate::quotas::records(image.quotas()).for_each(&mut write);
    for event in image.history().events() {
        write(MetadataRecord::Happened(event));
    }
    let logins = image.logins().records();
    for record in logins.filter(|_| !mutant!(SnapshotForgetsUsers)) {
        write(MetadataRecord::Login(record));
    }
    for changed in image.config_history().keys() {
        write(MetadataRecord::ConfigChanged(changed.clone()));
    }
    let version = image.transaction_version();
    if version.level() > 0 {
        write(MetadataRecord::TransactionVersion(version));
    }
    if image.retired_epoch.0 > 0 {
        write(MetadataRecord::EpochRetired(image.retired_epoch));
    }
    write(MetadataRecord::ProducerIdsReserved {
        node_id: NO_NODE,
        next_producer_id: image.next_producer_id().max(ProducerId(0)),
    });
}

/// The settings of all but topics.
fn write_other_configs(image: &MetadataImage, mut write: impl FnMut(MetadataRecord)) {
    for (node_id, configs) in &image.broker_configs {
        write_configs(&ConfigTarget::Broker(*node_id), configs, &mut write);
    }
    for (group_id, configs) in image.groups_with_configs() {
        let target = ConfigTarget::Group(group_id.clone());
        write_configs(&target, configs, &mut write);
    }
    for (name, configs) in image.subscriptions() {
        let target = ConfigTarget::Subscription(name.clone());
        write_configs(&target, configs, &mut write);
    }
    for team in image.teams().iter() {
        let target = ConfigTarget::Team(team.name.clone());
        write_configs(&target, &team.settings, &mut write);
    }
}

fn broker_record(broker: &BrokerImage) -> BrokerRegistered {
    BrokerRegistered {
        node_id: broker.node_id,
        incarnation: broker.incarnation,
        endpoints: broker.endpoints.clone(),
        rack: broker.rack.clone(),
        broker_epoch: Some(broker.epoch),
        directory: broker.directory,
    }
}

fn write_topic(topic: &TopicImage, write: &mut impl FnMut(MetadataRecord)) {
    write(MetadataRecord::TopicCreated {
        topic_id: topic.id,
        name: topic.name.clone(),
    });
    for (partition, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
        write(MetadataRecord::PartitionCreated(PartitionRecord {
            topic_id: topic.id,
            partition,
            state: state.clone(),
        }));
    }
    if let Some(restore) = topic.restore {
        let topic_id = topic.id;
        write(MetadataRecord::TopicRestored { topic_id, restore });
    }
    (topic.mirror_records().map(MetadataRecord::Mirror)).for_each(&mut *write);
    write_configs(&ConfigTarget::Topic(topic.id), &topic.configs, write);
}

fn write_table(image: &MetadataImage, topic: &TopicImage, write: &mut impl FnMut(MetadataRecord)) {
    if !image.has_table_records() {
        let settings = topic.table.settings().into_btree();
        write_configs(&ConfigTarget::Topic(topic.id), &settings, write);
    } else if topic.table != TableState::default() {
        let (topic_id, state) = (topic.id, topic.table.clone());
        write(MetadataRecord::TableChanged { topic_id, state });
    }
}

fn write_configs(
    target: &ConfigTarget,
    configs: &ConfigMap,
    write: &mut impl FnMut(MetadataRecord),
) {
    for (key, value) in configs {
        let (key, value) = (key.clone(), Some(value.clone()));
        let target = target.clone();
        write(MetadataRecord::ConfigSet(ConfigSet { target, key, value }));
    }
}

const MAGIC: &[u8] = b"CKMS";
/// Magic, version, checksum, index and term.
const HEADER_BYTES: usize = MAGIC.len() + 1 + 4 + 8 + 8;
/// Snapshots do not say who reserved producer ids.
const NO_NODE: NodeId = NodeId(-1);
