//! The moves that the controller makes by itself: each has a cause, goes to healthy nodes, and does not undo an earlier one.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{Mono, NodeId, TopicPartition};
use chronik_node::{MetadataImage, PartitionImage};

use super::elections::Elections;
use super::rule::{Rule, Violation};

/// Longer than a run, and shorter than the leaps of its clocks.
const REMEMBERED_MS: u64 = 3_600_000;

/// The nodes off which the controller has moved each partition, and when by its clock it last did.
#[derive(Debug, Default)]
pub(super) struct OwnMoves(BTreeMap<TopicPartition, (BTreeSet<NodeId>, i64)>);

impl OwnMoves {
    /// The metadata has gone from `old` to `new`.
    pub(super) fn advance(
        &mut self,
        at: Mono,
        (old, new): (&MetadataImage, &MetadataImage),
        elections: &mut Elections,
    ) -> Result<(), Violation> {
        let is_unfit = |node| {
            let mut images = [old, new].into_iter();
            images.all(|it| it.live_epoch(node).is_none() || it.demotion(node).is_some())
        };
        for (id, state) in new.partitions() {
            self.judge(at, id, (old.partition(id), state), is_unfit, elections)?;
        }
        Ok(())
    }

    fn judge(
        &mut self,
        at: Mono,
        id: TopicPartition,
        (before, state): (Option<&PartitionImage>, &PartitionImage),
        is_unfit: impl Fn(NodeId) -> bool,
        elections: &mut Elections,
    ) -> Result<(), Violation> {
        let Some(moving) = state.moving.as_deref().filter(|it| it.is_balancing) else {
            return Ok(());
        };
        let former = before.and_then(|it| it.moving.as_deref());
        if former.is_some_and(|it| it.since_ms == moving.since_ms) {
            return Ok(());
        }
        // `cluster recover` forgets where a partition has been.
        if before.is_some_and(|it| it.left.is_none()) {
            self.0.remove(&id);
        }
        elections.count("moves-by-controller", true);
        let (left, since_ms) = self.0.entry(id).or_default();
        if std::mem::replace(since_ms, moving.since_ms).abs_diff(moving.since_ms) > REMEMBERED_MS {
            left.clear();
        }
        let faults = [
            (!elections.has_seen_fault, "no disk was full"),
            (
                moving.target.len() != moving.original.len(),
                "it changes the replication factor",
            ),
            (state.adding().any(is_unfit), "its node is down or demoted"),
            (
                state.adding().any(|it| left.contains(&it)),
                "it returns to a node that it has left",
            ),
        ];
        if let Some((_, why)) = faults.into_iter().find(|it| it.0) {
            let what = format!("{id:?} gets {moving:?}, but {why}");
            return Err(Violation::new(Rule::NeedlessMove, at, what));
        }
        let original = moving.original.iter();
        left.extend(original.filter(|it| !moving.target.contains(it)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_controller::{Left, Move};
    use chronik_model::{LeaderEpoch, PartitionIndex, TopicId};

    use super::*;

    /// The controller moves a partition of node 1 to each of the `targets`, at its time in ms. Node 9 is down.
    fn broken(has_seen_fault: bool, targets: &[(&[i32], i64)]) -> Option<Rule> {
        let id = TopicPartition {
            topic_id: TopicId::default(),
            partition: PartitionIndex(0),
        };
        let mut elections = Elections {
            has_seen_fault,
            ..Elections::default()
        };
        let mut before = PartitionImage::new(vec![NodeId(1)], LeaderEpoch(0));
        let mut moves = OwnMoves::default();
        let verdict = targets.iter().try_for_each(|&(target, since_ms)| {
            let target = Vec::from_iter(target.iter().copied().map(NodeId));
            let mut state = before.clone();
            state.moving = Some(Arc::new(Move {
                original: before.replicas.clone(),
                target: target.clone(),
                since_ms,
                throttle: None,
                is_growth: false,
                is_balancing: true,
            }));
            let states = (Some(&before), &state);
            let verdict = moves.judge(Mono(0), id, states, |it| it.0 == 9, &mut elections);
            let (nodes, at_ms) = (std::mem::replace(&mut before.replicas, target), since_ms);
            before.left = Some(Arc::new(Left { nodes, at_ms }));
            verdict
        });
        verdict.err().map(|it| it.rule)
    }

    #[test]
    fn a_move_of_the_controller_has_a_cause_and_undoes_none() {
        let needless = Some(Rule::NeedlessMove);
        assert_eq!(broken(true, &[(&[2], 1), (&[3], 2)]), None);
        assert_eq!(broken(false, &[(&[2], 1)]), needless);
        assert_eq!(broken(true, &[(&[2, 3], 1)]), needless);
        assert_eq!(broken(true, &[(&[9], 1)]), needless);
        assert_eq!(broken(true, &[(&[2], 1), (&[3], 2), (&[1], 3)]), needless);
        assert_eq!(broken(true, &[(&[2], 1), (&[1], 86_400_002)]), None);
    }
}
