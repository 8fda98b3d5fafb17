//! What holds for the image, and for each change that the controller makes to a partition or to the members.
//!
//! Replay takes any well-formed partition, so a log may hold one that breaks the rules. The controller is only held to
//! keeping a sound partition sound. These checks run under debug assertions, and look only at what has changed.

use std::collections::BTreeSet;

use chronik_model::{IntoBTree, NodeId, mutant};

use crate::cause::Cause;
use crate::delta::MetadataDelta;
use crate::image::{MetadataImage, PartitionImage, collision_key};
use crate::members::Members;

impl MetadataImage {
    /// Checks the parts that `delta` names. Replay keeps this true, whatever the records say.
    ///
    /// # Panics
    /// The image contradicts itself or the delta.
    pub(crate) fn invariants(&self, delta: &MetadataDelta) {
        assert_eq!(
            self.topics.len(),
            self.topic_ids.len(),
            "a topic has a name"
        );
        for topic_id in delta.topics_created.union(&delta.topic_configs_changed) {
            let named = (self.topic(*topic_id)).and_then(|it| self.topic_by_name(it.name.as_str()));
            assert_eq!(
                named.map(|it| it.id),
                Some(*topic_id),
                "a name finds its topic"
            );
        }
        for (topic_id, topic) in &delta.topics_deleted {
            let is_back = delta.topics_created.contains(topic_id);
            assert_eq!(self.topic(*topic_id).is_some(), is_back, "{}", topic.name);
            let mut epochs = topic.partitions.iter().map(|it| it.leader_epoch);
            assert!(
                epochs.all(|it| it <= self.retired_epoch),
                "an epoch is forgotten"
            );
            let blocker =
                collision_key(topic.name.as_str()).and_then(|it| self.collisions.get(&it));
            assert!(
                blocker.is_none_or(|it| self.topic_ids.contains_key(it)),
                "a deleted topic blocks its name"
            );
        }
        let (created, changed) = (&delta.partitions_created, &delta.partitions_changed);
        assert!(created.is_disjoint(changed), "a partition is new and old");
        for partition in created.iter().chain(changed) {
            assert!(
                self.partition(*partition).is_some(),
                "{partition:?} is gone"
            );
        }
        for node_id in delta.brokers_changed.union(&delta.brokers_registered) {
            let is_live = self.live_epoch(*node_id).is_some();
            assert!(
                is_live || !self.demotions.contains_key(node_id),
                "only a live broker is demoted"
            );
        }
        let brokers =
            (delta.broker_configs_changed.iter()).filter_map(|it| self.broker_configs(*it));
        let groups = (delta.group_configs_changed.iter()).filter_map(|it| self.group_configs(it));
        assert!(
            brokers.chain(groups).all(|it| !it.is_empty()),
            "a snapshot would lose an empty map"
        );
    }

    /// Checks a change of a partition that the controller has decided on this image.
    pub(crate) fn check_change(&self, before: &PartitionImage, after: &PartitionImage) {
        if before.broken_rule().is_some() || before.leader_epoch.0 == i32::MAX {
            return;
        }
        assert_eq!(after.broken_rule(), None, "{before:?} became {after:?}");
        assert!(
            after.leader_epoch >= before.leader_epoch,
            "a leader epoch falls"
        );
        if after.leader_epoch == before.leader_epoch {
            assert_eq!(after.leader, before.leader, "an epoch has two leaders");
            let keeps_all = is_subset(&before.replicas, &after.replicas);
            assert!(
                keeps_all || after.leader.is_none(),
                "a replica goes within an epoch (rule P3)"
            );
        }
        if let (None, Some(leader)) = (before.leader, after.leader) {
            // The election may end a move, which is the cause then.
            let may_lose = matches!(after.cause, Cause::Unclean | Cause::Moved);
            assert!(
                may_lose || before.is_eligible(leader),
                "an unclean election is called clean"
            );
        }
        let was_in_sync = |it: &NodeId| before.is_eligible(*it) || mutant!(AlwaysEligible);
        assert!(
            after.elr.iter().all(was_in_sync) || mutant!(DemotedBelowTwoCopies),
            "a replica becomes eligible without having been in sync"
        );
        let mut joined = after.isr.iter().filter(|it| !before.isr.contains(it));
        assert!(
            joined.all(|it| self.live_epoch(*it).is_some()) || mutant!(DeadFollowerJoins),
            "a fenced broker joins an ISR (rule I3)"
        );
    }
}

impl Members {
    /// Checks the list that `leader` proposes after this one.
    pub(crate) fn check_change(&self, next: &Self, leader: NodeId) {
        let [before, after] = [self, next].map(|list| {
            list.voters()
                .map(|it| it.node_id)
                .into_btree::<BTreeSet<_>>()
        });
        let changed = &before ^ &after;
        assert!(changed.len() <= 1, "two majorities need not overlap");
        assert!(
            !(&before - &after).contains(&leader),
            "the leader takes its own vote"
        );
    }
}

impl PartitionImage {
    /// The first rule that the partition breaks, if any.
    pub(crate) fn broken_rule(&self) -> Option<&'static str> {
        let (replicas, isr, elr) = (&self.replicas, &self.isr, &self.elr);
        let is_distinct = |nodes: &[NodeId]| {
            let is_first = |(place, node)| !nodes[..place].contains(node);
            nodes.iter().enumerate().all(is_first)
        };
        let is_part = |nodes: &[NodeId]| is_subset(nodes, replicas) && is_distinct(nodes);
        let is_led = (self.leader).map_or(isr.is_empty(), |it| isr.contains(&it));
        let rules = [
            ("a replica is named once", is_part(replicas)),
            (
                "ISR and ELR are different replicas",
                is_part(&[&isr[..], elr].concat()),
            ),
            ("a member of the ISR leads", is_led),
            (
                "a successor is another member of the ISR",
                (self.successor)
                    .is_none_or(|it| isr.contains(&it.node_id) && self.leader != Some(it.node_id)),
            ),
            (
                "crashed replicas are in the ELR",
                is_subset(&self.crashed, elr),
            ),
            (
                "a move begins with replicas, and names a node once",
                is_part(self.original()) && is_distinct(self.target()),
            ),
        ];
        let broken = rules.into_iter().find(|(_, holds)| !holds);
        broken.map(|(rule, _)| rule)
    }
}

fn is_subset(some: &[NodeId], all: &[NodeId]) -> bool {
    some.iter().all(|node| all.contains(node))
}
