//! The moves that the controller makes by itself: each has a cause, goes to healthy nodes, and does not undo an earlier one.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{Mono, NodeId, TopicPartition};
use chronik_node::MetadataImage;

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
        for (id, state) in new.partitions() {
            let Some(moving) = state.moving.as_deref().filter(|it| it.is_balancing) else {
                continue;
            };
            let before = old.partition(id);
            let former = before.and_then(|it| it.moving.as_deref());
            if former.is_some_and(|it| it.since_ms == moving.since_ms) {
                continue;
            }
            // `cluster recover` forgets where a partition has been.
            if before.is_some_and(|it| it.left.is_none()) {
                self.0.remove(&id);
            }
            elections.count("moves-by-controller", true);
            let (left, since_ms) = self.0.entry(id).or_default();
            if std::mem::replace(since_ms, moving.since_ms).abs_diff(moving.since_ms)
                > REMEMBERED_MS
            {
                left.clear();
            }
            let is_unfit = |image: &MetadataImage, node| {
                image.live_epoch(node).is_none() || image.demotion(node).is_some()
            };
            let faults = [
                (!elections.has_seen_fault, "no disk was full"),
                (
                    moving.target.len() != moving.original.len(),
                    "it changes the replication factor",
                ),
                (
                    state
                        .adding()
                        .any(|it| is_unfit(old, it) && is_unfit(new, it)),
                    "its node is down or demoted",
                ),
                (
                    state.adding().any(|it| left.contains(&it)),
                    "it returns to a node that it has left",
                ),
            ];
            if let Some((_, why)) = faults.into_iter().find(|it| it.0) {
                let what = format!("{id:?} gets {moving:?}, but {why}");
                return Err(Violation::new(Rule::NeedlessMove, at, what));
            }
            left.extend(
                moving
                    .original
                    .iter()
                    .filter(|it| !moving.target.contains(it)),
            );
        }
        Ok(())
    }
}
