//! What some entries of the metadata log changed, for those who act on changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::{NodeId, TopicId, TopicPartition};

use crate::image::TopicImage;

/// The difference between two published images. Details are in the newer image; here is where to
/// look. A topic that was created and deleted in between appears nowhere.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataDelta {
    /// The image came from a peer's snapshot and the sets below are empty: compare everything.
    pub reset: bool,
    /// Brokers that registered, again or for the first time.
    pub brokers_registered: BTreeSet<NodeId>,
    /// Brokers that were fenced, unfenced, demoted, taken back or unregistered.
    pub brokers_changed: BTreeSet<NodeId>,
    /// ACLs came or went.
    pub acls_changed: bool,
    /// A mirror changed, or what a topic keeps of one, or a fence.
    pub mirrors_changed: bool,
    /// Tiered partitions with another head, committed or published.
    pub heads_changed: BTreeSet<TopicPartition>,
    /// The catalogs of tiered storage changed, or the deleted topics that still have objects.
    pub catalogs_changed: bool,
    /// A catalog has the result of a recovery.
    pub recovery_ended: bool,
    /// New topics.
    pub topics_created: BTreeSet<TopicId>,
    /// Topics that are gone, as they last were.
    pub topics_deleted: BTreeMap<TopicId, Arc<TopicImage>>,
    /// New partitions, those of new topics included.
    pub partitions_created: BTreeSet<TopicPartition>,
    /// Partitions that existed before and have another leader, epoch, ISR or replica set.
    pub partitions_changed: BTreeSet<TopicPartition>,
    /// Topics whose overrides, restore, mirror, fence or table changed, new topics included.
    pub topic_configs_changed: BTreeSet<TopicId>,
    /// Brokers whose dynamic overrides changed; `None` for those of all brokers.
    pub broker_configs_changed: BTreeSet<Option<NodeId>>,
    /// Groups whose overrides changed, by id.
    pub group_configs_changed: BTreeSet<String>,
    /// The subscriptions to client metrics changed.
    pub subscriptions_changed: bool,
    /// A team came, went or changed.
    pub teams_changed: bool,
}

impl MetadataDelta {
    /// Whether nothing that anyone acts on changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether topics or partitions came or went.
    #[must_use]
    pub fn topics_changed(&self) -> bool {
        let unchanged = self.topics_deleted.is_empty()
            && self.topics_created.is_empty()
            && self.partitions_created.is_empty();
        self.reset || !unchanged
    }

    /// Whether the settings of this broker may have changed, and with them the defaults of its topics.
    #[must_use]
    pub fn changes_settings_of(&self, node_id: NodeId) -> bool {
        let changed = &self.broker_configs_changed;
        self.reset || changed.contains(&None) || changed.contains(&Some(node_id))
    }

    pub(crate) fn partition_changed(&mut self, partition: TopicPartition) {
        if !self.partitions_created.contains(&partition) {
            self.partitions_changed.insert(partition);
        }
    }

    pub(crate) fn topic_deleted(&mut self, topic: Arc<TopicImage>) {
        let topic_id = topic.id;
        self.mirrors_changed |= topic.mirrored.is_some();
        for partition in topic.identities() {
            self.partitions_created.remove(&partition);
            self.partitions_changed.remove(&partition);
        }
        self.topic_configs_changed.remove(&topic_id);
        if !self.topics_created.remove(&topic_id) {
            self.topics_deleted.insert(topic_id, topic);
        }
    }
}
