//! Whether the disks have room for a plan, and what they have after it.
//!
//! A node frees a replica only when the move has ended. So it is not enough that the result fits: the moves are tried as the
//! controller begins them, each as soon as all its copies fit (rule P5).

use std::collections::BTreeMap;

use chronik_model::NodeId;

use crate::board::Board;
use crate::cluster::Partition;
use crate::relief::is_high;

/// A node before and after a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forecast {
    /// The node.
    pub id: NodeId,
    /// Of its complete replicas, before and after.
    pub bytes: [u64; 2],
    /// Bytes per second that it receives and sends, before and after.
    pub traffic: [u64; 2],
    /// [`Node::free_bytes`](crate::Node::free_bytes) afterwards.
    pub free_bytes: Option<i64>,
    /// Its replicas take over four fifths of the space that they can have, before the plan.
    pub is_filling: bool,
}

/// Copies for which a node has no room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// The node.
    pub id: NodeId,
    /// Their partitions.
    pub partitions: Vec<usize>,
    /// What it would have to free for them.
    pub missing_bytes: u64,
}

/// Takes back the moves that the planner has chosen and that would wait for ever. Returns what the others lack.
pub(crate) fn settle(board: &mut Board<'_>) -> Vec<Shortage> {
    loop {
        let (stuck, free) = rehearse(board);
        let is_chosen = |it: &usize| !board.is_named(*it) && board.is_changed(*it);
        let chosen = Vec::from_iter(stuck.iter().copied().filter(is_chosen));
        if chosen.is_empty() {
            return shortages(board, &stuck, &free);
        }
        chosen.into_iter().for_each(|it| board.reset(it));
    }
}

pub(crate) fn forecasts(board: &Board<'_>) -> Vec<Forecast> {
    let mut sums = vec![([0_u64; 2], [0_u64; 2]); board.nodes.len()];
    let mut add = |side: usize, it: &Partition<'_>, (node, sent): (usize, u64)| {
        let (bytes, traffic) = &mut sums[node];
        bytes[side] = bytes[side].saturating_add(it.bytes);
        traffic[side] = traffic[side].saturating_add(sent.saturating_add(it.rates.written));
    };
    for index in board.partitions() {
        let (it, target) = (board.partition(index), board.target(index));
        let sent = |leads: bool, replicas: usize| u64::from(leads) * it.sent(replicas);
        for (id, node) in it.holders().filter_map(|id| Some((id, board.place(id)?))) {
            add(
                0,
                it,
                (node, sent(it.leader == Some(id), it.original.len())),
            );
        }
        for (position, node) in target.iter().enumerate() {
            add(1, it, (*node, sent(position == 0, target.len())));
        }
    }
    let nodes = board.cluster.nodes.iter().filter_map(|node| {
        let place = board.place(node.id)?;
        let (bytes, traffic) = sums[place];
        let after = |free: i64| {
            free.saturating_add_unsigned(bytes[0])
                .saturating_sub_unsigned(bytes[1])
        };
        Some(Forecast {
            id: node.id,
            bytes,
            traffic,
            free_bytes: node.free_bytes.map(after),
            is_filling: is_high(&board.nodes[place]),
        })
    });
    nodes.collect()
}

/// The partitions whose moves never begin, and what each node has free then.
fn rehearse(board: &Board<'_>) -> (Vec<usize>, Vec<i128>) {
    let mut free = vec![i128::MAX / 2; board.nodes.len()];
    for node in &board.cluster.nodes {
        if let Some((place, bytes)) = board.place(node.id).zip(node.free_bytes) {
            free[place] = bytes.into();
        }
    }
    let moves = |it: &usize| !board.ids(*it).eq(board.partition(*it).holders());
    let (mut waiting, mut before) = (Vec::from_iter(board.partitions().filter(moves)), 0);
    while std::mem::replace(&mut before, waiting.len()) != waiting.len() {
        waiting.retain(|index| {
            let partition = board.partition(*index);
            let bytes = i128::from(partition.bytes);
            if copies(board, *index).any(|it| free[it] < bytes) {
                return true;
            }
            let holders = partition.holders().filter_map(|it| board.place(it));
            holders.for_each(|it| free[it] += bytes);
            (board.target(*index).iter()).for_each(|it| free[*it] -= bytes);
            false
        });
    }
    (waiting, free)
}

fn shortages(board: &Board<'_>, stuck: &[usize], free: &[i128]) -> Vec<Shortage> {
    let mut lacking = BTreeMap::<usize, (Vec<usize>, i128)>::new();
    for index in stuck {
        let bytes = i128::from(board.partition(*index).bytes);
        for node in copies(board, *index).filter(|it| free[*it] < bytes) {
            let (partitions, needed) = lacking.entry(node).or_default();
            partitions.push(*index);
            *needed += bytes;
        }
    }
    let shortage = |(node, (partitions, needed)): (usize, (Vec<usize>, i128))| Shortage {
        id: board.nodes[node].id,
        partitions,
        missing_bytes: u64::try_from(needed - free[node]).unwrap_or(u64::MAX),
    };
    lacking.into_iter().map(shortage).collect()
}

/// The nodes that have to copy a partition.
fn copies<'a>(board: &'a Board<'a>, index: usize) -> impl Iterator<Item = usize> + 'a {
    let (partition, target) = (board.partition(index), board.target(index).iter().copied());
    target.filter(move |it| partition.holders().all(|id| id != board.nodes[*it].id))
}
