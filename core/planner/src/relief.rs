//! Takes replicas off a node that fills, while others have room.
//!
//! The *level* of a node is its bytes as a part of its capacity.

use std::cmp::Reverse;

use chronik_model::load::Disk;

use crate::board::{BYTES, Board, Tally};
use crate::cluster::State;

/// A node fills above this level.
const FILLING: f64 = 0.8;
/// It gives replicas up until it is at this one.
const RELIEVED: f64 = 0.7;
/// A receiver ends at least so far below the giver. Nodes that fill alike trade nothing.
const LEAST_GAP: f64 = 0.1;
/// A replica relieves nothing if it has less than this part of the mean on its node.
const NEGLIGIBLE: f64 = 1.0 / 64.0;

/// Whether a plan could find that the node with this disk fills. It takes no look at the partitions.
#[must_use]
pub fn may_fill(disk: Disk) -> bool {
    let used = disk.used_bytes() as f64;
    used > FILLING * (used + disk.free_bytes() as f64)
}

/// Whether the node with the `first` disk fills, and the other is clearly lower.
#[must_use]
pub fn is_fuller(first: Disk, other: Disk) -> bool {
    let level = |disk: Disk| {
        let used = disk.used_bytes() as f64;
        used / (used + disk.free_bytes() as f64).max(1.0)
    };
    may_fill(first) && level(other) <= level(first) - LEAST_GAP
}

/// Whether it runs, and is above the level with what it has now.
pub(crate) fn is_high(node: &Tally) -> bool {
    node.state != State::Down && level(node, node.held_bytes) > FILLING
}

/// Whether it is so after the moves that are planned, too.
pub(crate) fn is_filling(node: &Tally) -> bool {
    is_high(node) && level(node, node.load[BYTES]) > FILLING
}

pub(crate) fn relieve(board: &mut Board<'_>) {
    let mut filling = Vec::from_iter(0..board.nodes.len());
    filling.retain(|it| is_filling(&board.nodes[*it]) && may_give(board, *it));
    if filling.is_empty() {
        return;
    }
    let fullness = |it: &usize| level(&board.nodes[*it], board.nodes[*it].load[BYTES]);
    filling.sort_by(|a, b| fullness(b).total_cmp(&fullness(a)));
    let mut at_rest = vec![Vec::new(); board.nodes.len()];
    for index in board.partitions() {
        let it = board.partition(index);
        if it.leader.is_some() && it.original == it.target {
            (board.target(index).iter()).for_each(|node| at_rest[*node].push(index));
        }
    }
    for from in filling {
        if may_give(board, from) {
            relieve_node(board, from, std::mem::take(&mut at_rest[from]));
        }
    }
}

/// Whether any node is low enough. If all fill alike, that spares the look at each of their replicas.
fn may_give(board: &Board<'_>, from: usize) -> bool {
    let fullness = |node: &Tally| level(node, node.load[BYTES]);
    let highest = fullness(&board.nodes[from]) - LEAST_GAP;
    let is_low = |it: &Tally| it.is_open() && it.capacity.is_finite() && fullness(it) <= highest;
    board.steps_left > 0 && board.nodes.iter().any(is_low)
}

/// Moves the largest replicas that are needed, and then as many of the smallest.
fn relieve_node(board: &mut Board<'_>, from: usize, mut movable: Vec<usize>) {
    let node = &board.nodes[from];
    let least = NEGLIGIBLE * node.load[BYTES] / node.counts[0].max(1) as f64;
    movable.retain(|it| board.partition(*it).bytes as f64 > least);
    movable.sort_by_key(|it| Reverse(board.partition(*it).bytes));
    let bytes = Vec::from_iter(movable.iter().map(|it| board.partition(*it).bytes as f64));
    let excess = |node: &Tally| node.load[BYTES] - RELIEVED * node.capacity;
    let mut smaller: f64 = bytes.iter().sum();
    for (index, bytes) in movable.iter().zip(bytes) {
        let excess = excess(&board.nodes[from]);
        smaller -= bytes;
        if bytes <= excess || smaller < excess {
            give(board, *index, from);
        }
    }
    for index in movable.iter().rev() {
        if excess(&board.nodes[from]) > 0.0 {
            give(board, *index, from);
        }
    }
}

/// Moves a replica to the node that ends lowest with it, if there is one.
fn give(board: &mut Board<'_>, index: usize, from: usize) {
    let (giver, bytes) = (&board.nodes[from], board.partition(index).bytes as f64);
    let highest = level(giver, giver.load[BYTES]) - LEAST_GAP;
    let racks = board.racks.iter().enumerate();
    let racks = racks.filter(|(rack, _)| board.keeps_racks(index, from, *rack));
    let levels = racks.flat_map(|it| it.1).filter_map(|to| {
        let node = &board.nodes[*to];
        let after = level(node, node.load[BYTES] + bytes);
        let is_fit = node.capacity.is_finite() && after <= highest && board.may_take(index, *to);
        is_fit.then_some((after, *to))
    });
    let position = board.target(index).iter().position(|it| *it == from);
    if let Some(((_, to), position)) = levels.min_by(|a, b| a.0.total_cmp(&b.0)).zip(position)
        && board.steps_left > 0
    {
        board.change(index, |it| it[position] = to);
    }
}

fn level(node: &Tally, bytes: f64) -> f64 {
    bytes / node.capacity.max(1.0)
}
