//! How many more replicas the brokers have memory and inodes for.

use std::collections::BTreeMap;

use chronik_model::usage::STATE_LIMIT_KEY;
use chronik_model::{ErrorCode, NodeId};

use crate::controller::Context;
use crate::request::RequestError;

/// How many more replicas a request may create.
pub(crate) struct ReplicaRoom(Option<Left>);

struct Left {
    /// By the memory of all brokers.
    in_all: usize,
    /// By the inodes of each broker that has named a limit.
    by_node: BTreeMap<NodeId, usize>,
}

impl ReplicaRoom {
    /// For mirrors, restores and recoveries, whose topics exist already.
    pub(crate) const UNLIMITED: Self = Self(Some(Left {
        in_all: usize::MAX,
        by_node: BTreeMap::new(),
    }));
    /// What the brokers have room for. Counting visits every topic, so it waits for the first new replica: each read of
    /// the schema registry sends a request that creates none.
    pub(crate) const OF_BROKERS: Self = Self(None);

    /// Takes room for a replica on each of `nodes`, or for none of them.
    pub(crate) fn take<'a>(
        &mut self,
        context: &Context<'_>,
        nodes: impl Iterator<Item = &'a NodeId>,
    ) -> Result<(), RequestError> {
        let Left { in_all, by_node } = self.0.get_or_insert_with(|| Left::of(context));
        let refusal = |message| Err(RequestError::new(ErrorCode::PolicyViolation, message));
        let mut wanted = BTreeMap::<NodeId, usize>::new();
        nodes.for_each(|node_id| *wanted.entry(*node_id).or_default() += 1);
        let replicas: usize = wanted.values().sum();
        if *in_all < replicas {
            return refusal(format!(
                "the brokers have memory for {in_all} more partition replicas, not for {replicas}: delete topics, add brokers or memory, or raise {STATE_LIMIT_KEY}"
            ));
        }
        let wanted_of = |node_id: &NodeId| wanted.get(node_id).copied().unwrap_or(0);
        if let Some((node_id, left)) = by_node.iter().find(|(id, left)| **left < wanted_of(id)) {
            return refusal(format!(
                "the disk of node {} has inodes for {left} more partition replicas, not for {}: delete topics or other files there, or give it a filesystem with more inodes",
                node_id.0,
                wanted_of(node_id)
            ));
        }
        *in_all -= replicas;
        for (node_id, left) in by_node {
            *left -= wanted_of(node_id);
        }
        Ok(())
    }
}

impl Left {
    fn of(context: &Context<'_>) -> Self {
        let (image, each) = (context.image, context.settings.max_replicas_per_broker);
        let all = each.map(|it| it.saturating_mul(image.brokers().count()));
        let mut by_node = context.replica_limits.clone();
        if !by_node.is_empty() {
            let partitions = image.topics().flat_map(|topic| topic.partitions.iter());
            for node_id in partitions.flat_map(|partition| &partition.replicas) {
                by_node
                    .entry(*node_id)
                    .and_modify(|left| *left = left.saturating_sub(1));
            }
        }
        Self {
            in_all: all.map_or(usize::MAX, |it| it.saturating_sub(image.replica_count())),
            by_node,
        }
    }
}
