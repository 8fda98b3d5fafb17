//! The only place where metadata changes.

use std::sync::Arc;

use chronik_model::table::TableState;
use chronik_model::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, TopicId, TopicName,
    TopicPartition,
};

use crate::cause::Cause;
use crate::delta::MetadataDelta;
use crate::demotion::Demotion;
use crate::image::{BrokerImage, MetadataImage, TopicImage, collision_key};
use crate::record::{BrokerRegistered, ConfigSet, ConfigTarget, MetadataRecord, PartitionRecord};

/// A record that contradicts those before it: the log is damaged or was written by a broken
/// version. The controller must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A second cluster id.
    #[error("the cluster already has another id")]
    ClusterExists,
    /// A topic id or name that is in use.
    #[error("topic {0} already exists")]
    TopicExists(TopicName),
    /// A change to a broker that is not registered.
    #[error("broker {} is not registered", .0.0)]
    NoBroker(NodeId),
    /// A change to a topic that does not exist.
    #[error("topic id {0} does not exist")]
    NoTopic(TopicId),
    /// A partition out of order, or a change to one that does not exist.
    #[error("partition {} does not fit a topic with {} partitions", .0.0, .1)]
    NoPartition(PartitionIndex, usize),
    /// A record that the cluster's level does not have.
    #[error("a record of mirrors or of tiered storage stands before feature version 1")]
    BeforeLevel,
    /// Producer ids that would be handed out twice.
    #[error("producer ids from {} on were already free at {}", .next.0, .was.0)]
    ProducerIdsReused {
        /// What the record says.
        next: ProducerId,
        /// What was known before.
        was: ProducerId,
    },
}

impl MetadataImage {
    /// Applies one entry. On an error the image is half changed and must be dropped.
    pub(crate) fn replay_entry(
        &mut self,
        offset: Offset,
        term: u64,
        records: &[MetadataRecord],
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        for record in records {
            self.replay(offset, record, delta)?;
        }
        self.offset = offset;
        self.term = term;
        Ok(())
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each record")]
    pub(crate) fn replay(
        &mut self,
        offset: Offset,
        record: &MetadataRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::ClusterCreated { cluster_id } => self.create_cluster(cluster_id),
            MetadataRecord::LevelRaised(level) => {
                self.level = self.level.max(*level);
                Ok(())
            }
            MetadataRecord::BrokerRegistered(broker) => {
                self.register_broker(offset, broker, delta);
                Ok(())
            }
            MetadataRecord::Members(members) => {
                self.members = Some(Arc::new(members.clone()));
                Ok(())
            }
            MetadataRecord::BrokerUnregistered { node_id } => {
                self.unregister_broker(*node_id, delta)
            }
            MetadataRecord::TopicCreated { topic_id, name } => {
                self.create_topic(*topic_id, name, delta)
            }
            MetadataRecord::PartitionCreated(partition) => self.create_partition(partition, delta),
            MetadataRecord::AclCreated(acl) => {
                self.acls.insert(acl);
                delta.acls_changed = true;
                Ok(())
            }
            MetadataRecord::AclDeleted(acl) => {
                delta.acls_changed |= self.acls.remove(acl).is_some();
                Ok(())
            }
            MetadataRecord::Happened(event) => {
                Arc::make_mut(&mut self.history).replay(event);
                Ok(())
            }
            MetadataRecord::Quota(change) => {
                Arc::make_mut(&mut self.quotas).apply(change);
                Ok(())
            }
            MetadataRecord::ConfigChanged(changed) => {
                self.config_history.replay(changed);
                Ok(())
            }
            MetadataRecord::TopicDeleted { topic_id } => {
                self.delete_topic(*topic_id, offset, delta)
            }
            MetadataRecord::TopicRestored { topic_id, restore } => {
                self.topic_mut(*topic_id)?.restore = Some(*restore);
                delta.topic_configs_changed.insert(*topic_id);
                Ok(())
            }
            MetadataRecord::TableChanged { topic_id, state } => {
                self.topic_mut(*topic_id)?.table.clone_from(state);
                delta.topic_configs_changed.insert(*topic_id);
                Ok(())
            }
            MetadataRecord::ConfigSet(config) => self.set_config(config, delta),
            MetadataRecord::ProducerIdsReserved {
                node_id: _,
                next_producer_id,
            } => self.reserve_producer_ids(*next_producer_id),
            MetadataRecord::PartitionChanged(partition) => self.change_partition(partition, delta),
            MetadataRecord::BrokerChanged { node_id, fenced } => {
                self.fence(*node_id, *fenced, delta)
            }
            MetadataRecord::BrokerDemoted { node_id, demotion } => {
                self.set_demotion(*node_id, *demotion, delta)
            }
            MetadataRecord::Turn(restart_lock) => {
                self.restart_lock = Some(*restart_lock);
                Ok(())
            }
            MetadataRecord::Mirror(record) => self.replay_mirror(record, delta),
            MetadataRecord::Tier(record) => self.replay_tier(offset, record, delta),
            MetadataRecord::Login(record) => {
                self.logins.replay(record);
                Ok(())
            }
            MetadataRecord::TransactionVersion(version) => {
                self.transaction_version = *version;
                Ok(())
            }
            MetadataRecord::EpochRetired(epoch) => {
                self.retired_epoch = self.retired_epoch.max(*epoch);
                Ok(())
            }
        }
    }

    fn create_cluster(&mut self, cluster_id: &str) -> Result<(), ReplayError> {
        if self.cluster_id.is_some() {
            return Err(ReplayError::ClusterExists);
        }
        self.cluster_id = Some(cluster_id.into());
        Ok(())
    }

    fn register_broker(
        &mut self,
        offset: Offset,
        broker: &BrokerRegistered,
        delta: &mut MetadataDelta,
    ) {
        let image = BrokerImage {
            node_id: broker.node_id,
            epoch: broker.broker_epoch.unwrap_or(BrokerEpoch(offset.0)),
            incarnation: broker.incarnation,
            endpoints: broker.endpoints.clone(),
            rack: broker.rack.clone(),
            directory: broker.directory,
            fenced: None,
        };
        self.brokers.insert(broker.node_id, Arc::new(image));
        self.demotions.remove(&broker.node_id);
        delta.brokers_registered.insert(broker.node_id);
        if broker.broker_epoch.is_none() {
            self.start_leader_epochs(broker.node_id, delta);
        }
    }

    fn fence(
        &mut self,
        node_id: NodeId,
        fenced: Option<Cause>,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let broker = self.brokers.get_mut(&node_id);
        Arc::make_mut(broker.ok_or(ReplayError::NoBroker(node_id))?).fenced = fenced;
        self.demotions.remove(&node_id);
        delta.brokers_changed.insert(node_id);
        Ok(())
    }

    fn set_demotion(
        &mut self,
        node_id: NodeId,
        demotion: Demotion,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let live = self.live_epoch(node_id);
        live.ok_or(ReplayError::NoBroker(node_id))?;
        self.demotions.insert(node_id, demotion);
        delta.brokers_changed.insert(node_id);
        Ok(())
    }

    /// A later node with this id begins without the overrides of this one.
    fn unregister_broker(
        &mut self,
        node_id: NodeId,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        self.brokers
            .remove(&node_id)
            .ok_or(ReplayError::NoBroker(node_id))?;
        self.demotions.remove(&node_id);
        delta.brokers_changed.insert(node_id);
        if self.broker_configs.remove(&Some(node_id)).is_some() {
            delta.broker_configs_changed.insert(Some(node_id));
        }
        Ok(())
    }

    /// A new leader epoch in all that `leader` leads. Looks at every partition, which only
    /// registrations do, and copies only topics that it changes.
    fn start_leader_epochs(&mut self, leader: NodeId, delta: &mut MetadataDelta) {
        let leads = |topic: &TopicImage| topic.partitions.iter().any(|p| p.leader == Some(leader));
        let led: Vec<TopicId> = self
            .topics
            .values()
            .filter(|topic| leads(topic))
            .map(|topic| topic.id)
            .collect();
        for topic_id in led {
            let Some(topic) = self.topics.get_mut(&topic_id) else {
                continue;
            };
            let partitions = (0..)
                .map(PartitionIndex)
                .zip(&mut Arc::make_mut(topic).partitions);
            for (index, partition) in partitions.filter(|(_, p)| p.leader == Some(leader)) {
                partition.leader_epoch = LeaderEpoch(partition.leader_epoch.0.saturating_add(1));
                partition.partition_epoch = partition.partition_epoch.next();
                delta.partition_changed(TopicPartition {
                    topic_id,
                    partition: index,
                });
            }
        }
    }

    fn create_topic(
        &mut self,
        topic_id: TopicId,
        name: &TopicName,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        if self.topics.contains_key(&topic_id) || self.topic_ids.contains_key(name) {
            return Err(ReplayError::TopicExists(name.clone()));
        }
        let topic = TopicImage {
            name: name.clone(),
            id: topic_id,
            partitions: Vec::new(),
            configs: std::collections::BTreeMap::new(),
            restore: None,
            mirrored: None,
            is_fenced: false,
            cuts: imbl::OrdMap::new(),
            table: TableState::default(),
        };
        self.topics.insert(topic_id, Arc::new(topic));
        self.topic_ids.insert(name.clone(), topic_id);
        if let Some(key) = collision_key(name.as_str()) {
            self.collisions.insert(key, name.clone());
        }
        delta.topics_created.insert(topic_id);
        Ok(())
    }

    fn create_partition(
        &mut self,
        record: &PartitionRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let partitions = &mut self.topic_mut(record.topic_id)?.partitions;
        if usize::try_from(record.partition.0) != Ok(partitions.len()) {
            return Err(ReplayError::NoPartition(record.partition, partitions.len()));
        }
        partitions.push(record.state.clone());
        delta.partitions_created.insert(identity(record));
        Ok(())
    }

    fn change_partition(
        &mut self,
        record: &PartitionRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let partitions = &mut self.topic_mut(record.topic_id)?.partitions;
        let count = partitions.len();
        let partition = usize::try_from(record.partition.0)
            .ok()
            .and_then(|index| partitions.get_mut(index))
            .ok_or(ReplayError::NoPartition(record.partition, count))?;
        *partition = record.state.clone();
        delta.partition_changed(identity(record));
        Ok(())
    }

    fn delete_topic(
        &mut self,
        topic_id: TopicId,
        offset: Offset,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let topic = self
            .topics
            .remove(&topic_id)
            .ok_or(ReplayError::NoTopic(topic_id))?;
        self.topic_ids.remove(&topic.name);
        if let Some(key) = collision_key(topic.name.as_str()) {
            self.collisions.remove(&key);
        }
        let epochs = topic.partitions.iter().map(|state| state.leader_epoch);
        self.retired_epoch = epochs.fold(self.retired_epoch, LeaderEpoch::max);
        self.retire_topic_id(topic_id);
        self.tiers.bury(&topic, offset, delta);
        delta.topic_deleted(topic);
        Ok(())
    }

    fn set_config(
        &mut self,
        config: &ConfigSet,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let overrides = match &config.target {
            ConfigTarget::Topic(topic_id) => {
                delta.topic_configs_changed.insert(*topic_id);
                let topic = self.topic_mut(*topic_id)?;
                if topic.table.set(&config.key, config.value.as_deref()) {
                    return Ok(());
                }
                &mut topic.configs
            }
            ConfigTarget::Broker(node_id) => {
                delta.broker_configs_changed.insert(*node_id);
                self.broker_configs.entry(*node_id).or_default()
            }
            ConfigTarget::Group(group_id) => {
                delta.group_configs_changed.insert(group_id.clone());
                self.group_configs.entry(group_id.clone()).or_default()
            }
            ConfigTarget::Subscription(name) => {
                delta.subscriptions_changed = true;
                self.subscriptions.entry(name.clone()).or_default()
            }
            ConfigTarget::Team(name) => {
                delta.teams_changed = true;
                Arc::make_mut(&mut self.teams).set(name, &config.key, config.value.as_deref());
                return Ok(());
            }
        };
        match &config.value {
            Some(value) => overrides.insert(config.key.clone(), value.clone()),
            None => overrides.remove(&config.key),
        };
        if overrides.is_empty() {
            match &config.target {
                ConfigTarget::Topic(_) | ConfigTarget::Team(_) => {}
                ConfigTarget::Broker(node_id) => drop(self.broker_configs.remove(node_id)),
                ConfigTarget::Group(group_id) => drop(self.group_configs.remove(group_id)),
                ConfigTarget::Subscription(name) => drop(self.subscriptions.remove(name)),
            }
        }
        Ok(())
    }

    fn reserve_producer_ids(&mut self, next: ProducerId) -> Result<(), ReplayError> {
        if next < self.next_producer_id {
            return Err(ReplayError::ProducerIdsReused {
                next,
                was: self.next_producer_id,
            });
        }
        self.next_producer_id = next;
        Ok(())
    }

    pub(crate) fn topic_mut(&mut self, topic_id: TopicId) -> Result<&mut TopicImage, ReplayError> {
        let topic = self
            .topics
            .get_mut(&topic_id)
            .ok_or(ReplayError::NoTopic(topic_id))?;
        Ok(Arc::make_mut(topic))
    }
}

const fn identity(record: &PartitionRecord) -> TopicPartition {
    TopicPartition {
        topic_id: record.topic_id,
        partition: record.partition,
    }
}
