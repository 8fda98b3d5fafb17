//! Changes of brokers and partitions that build on each other, before they are proposed.

use chronik_model::{NodeId, TopicPartition};

use crate::cause::Cause;
use crate::delta::MetadataDelta;
use crate::demotion::Demotion;
use crate::image::{MetadataImage, PartitionImage};
use crate::record::{MetadataRecord, PartitionRecord};

/// Records, and the image that they lead to. Every prefix of the records is safe, so they may be split over several entries.
#[derive(Debug)]
pub(crate) struct Draft {
    image: MetadataImage,
    records: Vec<MetadataRecord>,
}

impl Draft {
    pub(crate) fn on(image: &MetadataImage) -> Self {
        Self {
            image: image.clone(),
            records: Vec::new(),
        }
    }

    pub(crate) const fn image(&self) -> &MetadataImage {
        &self.image
    }

    pub(crate) const fn record_count(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn records(&self) -> &[MetadataRecord] {
        &self.records
    }

    pub(crate) fn into_records(self) -> Vec<MetadataRecord> {
        self.records
    }

    pub(crate) fn set_fenced(&mut self, node_id: NodeId, fenced: Option<Cause>) {
        let is_live = self.image.live_epoch(node_id).is_some();
        assert_eq!(is_live, fenced.is_some(), "a broker changes its side");
        self.add(MetadataRecord::BrokerChanged { node_id, fenced });
    }

    pub(crate) fn set_demotion(&mut self, node_id: NodeId, demotion: Demotion) {
        self.add(MetadataRecord::BrokerDemoted { node_id, demotion });
    }

    /// Lets `change` alter a partition, given its `min.insync.replicas`. Adds a record if the partition differs afterwards.
    /// Any change may be the one that a move has waited for, or that lets a demoted node leave the ISR.
    pub(crate) fn change(
        &mut self,
        partition: TopicPartition,
        change: impl FnOnce(&mut PartitionImage, usize),
    ) {
        self.revise(partition, false, change);
    }

    /// The successor leads from now on. If it no longer should, the new partition epoch tells the leader to go on.
    pub(crate) fn end_handover(&mut self, partition: TopicPartition) {
        self.revise(partition, true, |_, _| {});
    }

    fn revise(
        &mut self,
        partition: TopicPartition,
        has_handed_over: bool,
        change: impl FnOnce(&mut PartitionImage, usize),
    ) {
        let topic = self.image.topic(partition.topic_id);
        let topic = topic.expect("the topic was looked up in this image");
        let before = topic.partition(partition.partition);
        let before = before.expect("the partition was looked up in this image");
        let mut state = before.clone();
        change(&mut state, self.image.min_isr(topic, before));
        (self.image).conclude(topic, before, &mut state, has_handed_over);
        if state == *before {
            return;
        }
        assert_eq!(state.leader.is_none(), state.isr.is_empty(), "{state:?}");
        if cfg!(debug_assertions) {
            self.image.check_change(before, &state);
        }
        state.partition_epoch = before.partition_epoch.next();
        self.add(MetadataRecord::PartitionChanged(PartitionRecord {
            topic_id: partition.topic_id,
            partition: partition.partition,
            state,
        }));
    }

    pub(crate) fn add(&mut self, record: MetadataRecord) {
        let offset = self.image.offset();
        let replayed = self
            .image
            .replay(offset, &record, &mut MetadataDelta::default());
        replayed.expect("a draft changes only brokers and partitions that exist");
        self.records.push(record);
    }
}
