//! What a view says of racks, and of the followers that stand in for the leaders of staged topics.

use chronik_controller::PartitionImage;
use chronik_model::{NodeId, TopicId, TopicPartition};

use crate::ClusterView;

impl ClusterView {
    /// Whether any topic is staged.
    #[must_use]
    #[inline]
    pub fn stages(&self) -> bool {
        !self.staged.is_empty()
    }

    /// Whether this one is.
    #[must_use]
    #[inline]
    pub fn is_staged(&self, topic_id: TopicId) -> bool {
        self.stages() && self.staged.contains(&topic_id)
    }

    /// Whether a node and this one are known to be in different racks.
    #[must_use]
    #[inline]
    pub fn is_in_other_rack(&self, node_id: NodeId) -> bool {
        let own = self.broker.rack.as_deref();
        own.is_some_and(|own| self.rack_of(node_id).is_some_and(|it| it != own))
    }

    /// Whether this node follows a staged partition, and serves clients that take it for the leader (rule Z11).
    #[must_use]
    pub fn stands_in(&self, partition: TopicPartition) -> bool {
        let is_able = self.is_staged(partition.topic_id) && self.is_live() && !self.is_cut_off;
        is_able
            && self.image.partition(partition).is_some_and(|it| {
                it.leader.is_some_and(|it| it != self.node_id) && it.isr.contains(&self.node_id)
            })
    }

    /// The follower that clients in a rack are shown as the leader of a staged partition (rule Z8). There is none if the
    /// leader is in that rack. All nodes choose the same.
    #[must_use]
    pub fn stand_in(
        &self,
        topic_id: TopicId,
        state: &PartitionImage,
        rack: &str,
    ) -> Option<NodeId> {
        let is_near = |node_id: NodeId| self.rack_of(node_id) == Some(rack);
        if !self.is_staged(topic_id) || is_near(state.leader?) {
            return None;
        }
        state.replicas.iter().copied().find(|node_id| {
            let is_cut_off = *node_id == self.node_id && self.is_cut_off;
            let is_live = self.image.live_epoch(*node_id).is_some() && !is_cut_off;
            is_live && state.isr.contains(node_id) && is_near(*node_id)
        })
    }

    fn rack_of(&self, node_id: NodeId) -> Option<&str> {
        self.image.broker(node_id)?.rack.as_deref()
    }
}
