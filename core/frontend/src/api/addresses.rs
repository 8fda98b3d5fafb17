//! Where a client reaches the brokers: on the listener of the name that it used here.
//!
//! A forwarding listener shows this node as the only broker, and as the leader of every partition that has one. For a
//! staged topic, any listener shows a client a replica in its rack.

use chronik_controller::{Cause, PartitionImage, TopicImage};
use chronik_messages::{ClusterView, Identity};
use chronik_model::{ErrorCode, NodeId, TopicPartition};
use chronik_protocol::{CurrentLeader, NodeEndpoint};

use super::Context;

/// The cluster as the clients of one listener see it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Addresses<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) identity: &'a Identity,
    /// Index into [`Identity::listeners`].
    pub(crate) listener: usize,
    /// See [`chronik_messages::Client::rack`].
    pub(crate) rack: Option<&'a str>,
}

impl<'a> Context<'a> {
    /// The cluster as the client of this request sees it.
    pub(crate) fn addresses(&self) -> Addresses<'a> {
        Addresses {
            view: self.view,
            identity: self.identity,
            listener: self.client.listener,
            rack: self.client.rack.as_deref(),
        }
    }
}

impl<'a> Addresses<'a> {
    /// Whether the listener is one of `chronik.forwarding.listeners`.
    pub(crate) fn forwards(self) -> bool {
        let mut names = self.view.broker.forwarding_listeners.iter();
        let used = self.identity.listener(self.listener);
        used.is_some_and(|used| names.any(|name| name.eq_ignore_ascii_case(&used.listener)))
    }

    /// All brokers by id, fenced ones included. Like Kafka, this leaves out a broker that lacks the listener.
    pub(crate) fn registered(self) -> impl Iterator<Item = NodeEndpoint<'a>> {
        let own = self.identity.node_id;
        let registered = self.view.image.brokers().map(|broker| broker.node_id);
        let mut ids: Vec<NodeId> = registered
            .filter(|id| *id != own && !self.forwards())
            .chain([own])
            .collect();
        ids.sort_unstable();
        ids.into_iter().filter_map(move |id| self.endpoint(id))
    }

    /// The brokers that a client may be sent to, by id.
    pub(crate) fn live(self) -> impl Iterator<Item = NodeEndpoint<'a>> {
        self.registered()
            .filter(move |broker| self.is_live(broker.node_id))
    }

    /// The leader of a partition.
    ///
    /// # Errors
    /// LEADER_NOT_AVAILABLE without a live leader, LISTENER_NOT_FOUND if the leader lacks the listener.
    pub(crate) fn leader(self, partition: &PartitionImage) -> Result<NodeEndpoint<'a>, ErrorCode> {
        let leader = partition.leader.filter(|leader| self.is_live(*leader));
        let leader = leader.ok_or(ErrorCode::LeaderNotAvailable)?;
        self.endpoint(leader).ok_or(ErrorCode::ListenerNotFound)
    }

    /// The replica that may lead a partition for which this node has resigned, unless it is known to be fenced.
    pub(crate) fn successor(self, partition: TopicPartition) -> Option<NodeEndpoint<'a>> {
        let successor = self.view.successors.get(&partition);
        self.endpoint(*successor.filter(|successor| self.is_live(**successor))?)
    }

    /// The leader that metadata shows. A topic that is being restored has none, so its clients wait.
    ///
    /// # Errors
    /// Those of [`Self::leader`].
    pub(crate) fn shown_leader(
        self,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> Result<NodeEndpoint<'a>, ErrorCode> {
        if topic.is_restoring() {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        self.leader(partition)
    }

    /// The node to which the client is to send its batches and its Fetch (rule Z8).
    ///
    /// # Errors
    /// Those of [`Self::shown_leader`].
    pub(crate) fn entry(
        self,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> Result<NodeEndpoint<'a>, ErrorCode> {
        let leader = self.shown_leader(topic, partition)?;
        let near = (self.rack).and_then(|rack| self.view.stand_in(topic.id, partition, rack));
        Ok(near.and_then(|it| self.endpoint(it)).unwrap_or(leader))
    }

    /// The replicas of a partition whose brokers are fenced or lack the listener.
    pub(crate) fn offline_replicas(self, partition: &PartitionImage) -> Vec<NodeId> {
        let is_offline = |id: &NodeId| !self.is_live(*id) || self.endpoint(*id).is_none();
        partition
            .replicas
            .iter()
            .copied()
            .filter(is_offline)
            .collect()
    }

    /// The leader to name with `error` (KIP-951). Its address is added to `endpoints`, once.
    ///
    /// Shards get a view before frontends do. A broker that refuses as a former leader may therefore still find itself
    /// here. It names nobody then, and the client asks for metadata.
    pub(crate) fn leader_hint(
        self,
        partition: TopicPartition,
        error: ErrorCode,
        endpoints: &mut Vec<NodeEndpoint<'a>>,
    ) -> Option<CurrentLeader> {
        let is_elsewhere = error == ErrorCode::NotLeaderOrFollower;
        if !is_elsewhere && error != ErrorCode::FencedLeaderEpoch {
            return None;
        }
        let topic = self.view.image.topic(partition.topic_id)?;
        let state = topic.partition(partition.partition)?;
        let leader = self.entry(topic, state).ok()?;
        if is_elsewhere && leader.node_id == self.identity.node_id {
            return None;
        }
        if !endpoints.contains(&leader) {
            endpoints.push(leader);
        }
        Some(CurrentLeader {
            leader_id: leader.node_id,
            leader_epoch: state.leader_epoch,
        })
    }

    /// Names this node in place of the leader of `hint` (rule L6).
    pub(crate) fn own_hint(
        self,
        hint: CurrentLeader,
        endpoints: &mut Vec<NodeEndpoint<'a>>,
    ) -> Option<CurrentLeader> {
        let own = self.endpoint(self.identity.node_id)?;
        if !endpoints.contains(&own) {
            endpoints.push(own);
        }
        Some(CurrentLeader {
            leader_id: own.node_id,
            ..hint
        })
    }

    /// The controller that clients are told of: this broker, which passes their requests on. One that stops names another.
    pub(crate) fn controller(self) -> NodeId {
        let (own, image) = (self.identity.node_id, &self.view.image);
        if self.forwards()
            || image.broker(own).and_then(|broker| broker.fenced) != Some(Cause::Shutdown)
        {
            return own;
        }
        // In a rolling restart, the broker that has registered last stays longest.
        let others = image
            .live_brokers()
            .filter(|it| self.endpoint(it.node_id).is_some());
        others
            .max_by_key(|it| it.epoch)
            .map_or(own, |it| it.node_id)
    }

    /// The controller that clients are told of counts as live even while it is fenced: it answers.
    pub(crate) fn is_live(self, node_id: NodeId) -> bool {
        self.view.image.live_epoch(node_id).is_some() || node_id == self.controller()
    }

    fn endpoint(self, node_id: NodeId) -> Option<NodeEndpoint<'a>> {
        let used = self.identity.listener(self.listener)?;
        let node_id = if self.forwards() {
            self.identity.node_id
        } else {
            node_id
        };
        let (endpoint, rack) = if node_id == self.identity.node_id {
            (used, self.identity.rack.as_deref())
        } else {
            let other = self.view.image.broker(node_id)?;
            let mut endpoints = other.endpoints.iter();
            let endpoint = endpoints.find(|each| each.listener == used.listener)?;
            (endpoint, other.rack.as_deref())
        };
        Some(NodeEndpoint {
            node_id,
            host: &endpoint.host,
            port: i32::from(endpoint.port),
            rack,
        })
    }
}
