//! The moves that the controller makes by itself, by `chronik.balance.mode` (rules P7 and P8).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_model::config::BalanceMode;
use chronik_model::{IntoBTree, Mono, NodeId, Now, TopicPartition, mutant};
use chronik_planner::{Goal, State, may_fill, plan};

use super::loads::{Loads, state_of};
use super::queue::Queue;
use super::{Left, Move, OWN_THROTTLE};
use crate::cause::Cause;
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, PartitionImage};

/// The time between two looks. All nodes report in it and the pause below, so the second look sees the space that was freed before the first.
const CHECK: Duration = Duration::from_millis(2_500);
/// A plan takes the thread that answers pings, so a larger cluster makes fewer.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(200);
/// Moves of which no copy has run for so long are given up.
const PATIENCE: Duration = Duration::from_secs(10);
/// A partition does not return to a node for this time, in ms.
const AVOIDED_MS: i64 = 86_400_000;

#[derive(Debug)]
pub(crate) struct Balancer {
    due: Mono,
    /// When a copy of its own was last seen to run.
    copied_at: Mono,
    /// When it last planned to make the cluster even.
    evened_at: Mono,
    /// The last look has found a node to relieve.
    is_warned: bool,
}

impl Balancer {
    pub(crate) fn new(now: Mono) -> Self {
        Self {
            due: now + CHECK,
            copied_at: now,
            evened_at: now,
            is_warned: false,
        }
    }

    /// Makes one plan at a time.
    pub(crate) fn review(
        &mut self,
        now: Now,
        mode: BalanceMode,
        draft: &mut Draft,
        (loads, queue): (&Loads, &Queue),
    ) {
        if now.mono < self.due || !draft.image().queues_copies() {
            return;
        }
        self.due = now.mono + CHECK;
        let was_warned = std::mem::take(&mut self.is_warned);
        if self.follow_own_moves(now.mono, draft, queue) || mode == BalanceMode::Off {
            return;
        }
        let image = draft.image().clone();
        let mut disks = image.brokers().map(|it| loads.disk(&image, it.node_id));
        let mut moves = BTreeMap::new();
        if disks.any(|it| it.is_some_and(may_fill)) {
            moves = self.plan(now, &image, loads, Goal::Relieve);
        }
        if !moves.is_empty() && !was_warned {
            self.is_warned = true;
            return;
        }
        let is_due = matches!(mode, BalanceMode::Even(it) if self.evened_at + it <= now.mono);
        if moves.is_empty() && is_due && is_calm(now.mono, &image, loads, queue) {
            self.evened_at = now.mono;
            moves = self.plan(now, &image, loads, Goal::Even);
        }
        self.copied_at = now.mono;
        for (partition, target) in moves {
            draft.change(partition, |state, min_isr| {
                begin(state, min_isr, target, now.wall_ms)
            });
        }
    }

    /// Cancels those that would not end. Returns whether there were any.
    fn follow_own_moves(&mut self, now: Mono, draft: &mut Draft, queue: &Queue) -> bool {
        let image = draft.image().clone();
        let is_own = |it: &&PartitionImage| it.moving.as_ref().is_some_and(|it| it.is_balancing);
        let own = (queue.moving()).filter_map(|it| Some((it, image.partition(it).filter(is_own)?)));
        let own = Vec::from_iter(own);
        let copies = |it: &PartitionImage| it.leader.is_some() && it.copying().next().is_some();
        if own.iter().any(|it| copies(it.1)) {
            self.copied_at = now;
        }
        let is_open = |node: NodeId| {
            (image.broker(node)).is_some_and(|it| state_of(&image, it) == State::Open)
        };
        for (partition, state) in &own {
            let is_vain = self.copied_at + PATIENCE <= now || !state.adding().all(is_open);
            if is_vain && state.can_cancel_move() {
                draft.change(*partition, PartitionImage::cancel_move);
            }
        }
        own.iter().any(|it| it.1.leader.is_some())
    }

    fn plan(
        &mut self,
        now: Now,
        image: &MetadataImage,
        loads: &Loads,
        goal: Goal<'_>,
    ) -> BTreeMap<TopicPartition, Vec<NodeId>> {
        let (mut cluster, mut names) = (loads.cluster(image, image.partitions()), Vec::new());
        for node in &mut cluster.nodes {
            if node.state == State::Open && node.free_bytes.is_none() {
                node.state = State::Closed;
            }
        }
        for (it, (partition, state)) in cluster.partitions.iter_mut().zip(image.partitions()) {
            it.avoided = avoided(state, now.wall_ms);
            names.push(partition);
        }
        self.due = self.due + PAUSE_PER_PARTITION * u32::try_from(names.len()).unwrap_or(u32::MAX);
        let moves = plan(&cluster, goal).moves.into_iter();
        let named = moves.filter_map(|(index, target)| Some((*names.get(index)?, target)));
        named.into_btree()
    }
}

/// Whether all nodes serve and have reported, and nobody else moves anything.
fn is_calm(now: Mono, image: &MetadataImage, loads: &Loads, queue: &Queue) -> bool {
    let mut brokers = image.brokers();
    brokers.all(|it| loads.disk(image, it.node_id).is_some())
        && loads.knows_rates(now, image)
        && !image.has_demotions()
        && image.restart_lock().is_none()
        && queue.moving().next().is_none()
}

fn avoided(state: &PartitionImage, wall_ms: i64) -> &[NodeId] {
    let is_recent = |it: &&Left| wall_ms.saturating_sub(it.at_ms) < AVOIDED_MS;
    let left = state.left.as_deref().filter(is_recent);
    let left = left.filter(|_| !mutant!(BalancerReturns));
    left.map_or(&[], |it| &it.nodes)
}

fn begin(state: &mut PartitionImage, min_isr: usize, target: Vec<NodeId>, wall_ms: i64) {
    let original = state.original().to_vec();
    let mut nodes = avoided(state, wall_ms).to_vec();
    let deposed = original.first().filter(|it| target.first() != Some(it));
    let gone = original.iter().filter(|it| !target.contains(it));
    nodes.extend(gone.chain(deposed));
    nodes.sort_unstable();
    nodes.dedup();
    state.left = Some(Arc::new(Left {
        nodes,
        at_ms: wall_ms,
    }));
    let new = Move {
        original,
        target,
        since_ms: wall_ms,
        throttle: Some(OWN_THROTTLE),
        is_growth: false,
        is_balancing: true,
    };
    state.begin_move(min_isr, new);
    if state.moving.is_none() {
        state.prefer(Cause::Preferred);
    }
}
