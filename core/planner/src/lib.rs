//! Which replicas go where: the one planner of the commands and of the controller.
//!
//! Racks count first, then bytes, then traffic, then the numbers of partitions that are too small to count by either.
//!
//! **Invariant**: a plan starts from the targets of the moves under way, so one that is made again undoes nothing.
//!
//! **Invariant**: the planner chooses only [open](State::Open) nodes for new replicas.

mod board;
mod choice;
mod cluster;
mod counts;
mod fit;
mod loads;
mod relief;
mod shares;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use chronik_model::NodeId;

use board::{Board, Role};
pub use cluster::{Cluster, Node, Partition, State};
pub use fit::{Forecast, Shortage};
pub use relief::{is_fuller, may_fill};

/// Far more rounds than a balance needs.
const ROUNDS: usize = 32;
/// Steps of a plan that the controller makes by itself. It plans again when they are made.
const OWN_STEPS: usize = 500;
/// Such a plan chooses among so many partitions. It is made on the thread that runs Raft, so its time has a bound.
const OWN_CANDIDATES: usize = 4_096;

/// What a plan is for. Partitions go by their place in [`Cluster::partitions`].
#[derive(Debug, Clone, Copy)]
pub enum Goal<'a> {
    /// Racks, bytes, traffic and numbers are even.
    Balance,
    /// The same without the numbers, in a limited number of steps.
    Even,
    /// No node fills while others have room.
    Relieve,
    /// The first nodes have no replicas. The second gets each that it lacks. A partition loses those that no node can take.
    Drain(&'a [NodeId], Option<NodeId>),
    /// These nodes lead nothing that another replica in sync can lead.
    Demote(&'a [NodeId]),
    /// These partitions have so many replicas, as far as nodes take them.
    Resize(&'a [(usize, usize)]),
    /// These partitions have these replicas.
    Assign(&'a [(usize, Vec<NodeId>)]),
}

/// Moves, and what they do to the nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The new replicas, the preferred leader first. It also has the partitions that the goal names, changed or not.
    pub moves: BTreeMap<usize, Vec<NodeId>>,
    /// Each of [`Cluster::nodes`], after these moves and those under way.
    pub nodes: Vec<Forecast>,
    /// The nodes that lack space for some of them.
    pub shortages: Vec<Shortage>,
}

/// The moves that reach the goal. Where it leaves the choice of partitions to the planner, all of them fit.
#[must_use]
pub fn plan(cluster: &Cluster<'_>, goal: Goal<'_>) -> Plan {
    let mut board = Board::new(cluster);
    match goal {
        Goal::Balance => balance(&mut board),
        Goal::Even => {
            (board.steps_left, board.most_candidates) = (OWN_STEPS, OWN_CANDIDATES);
            choice::spread_over_racks(&mut board);
            loads::even_out(&mut board, false);
        }
        Goal::Relieve => {
            board.steps_left = OWN_STEPS;
            relief::relieve(&mut board);
        }
        Goal::Drain(nodes, replacement) => choice::drain(&mut board, nodes, replacement),
        Goal::Demote(nodes) => choice::demote(&mut board, nodes),
        Goal::Resize(factors) => choice::resize(&mut board, factors),
        Goal::Assign(targets) => targets.iter().for_each(|it| board.assign(it.0, &it.1)),
    }
    let shortages = fit::settle(&mut board);
    Plan {
        moves: board.moves(),
        nodes: fit::forecasts(&board),
        shortages,
    }
}

/// Small partitions go first, so that their bytes count when the large ones are chosen.
fn balance(board: &mut Board<'_>) {
    let has_begun = |board: &Board<'_>| board.steps_left < usize::MAX;
    choice::spread_over_racks(board);
    counts::even_out(board, &[Role::Replica], false);
    for _ in 0..ROUNDS {
        let has_moved = loads::even_out(board, has_begun(board));
        let has_counted = counts::even_out(board, &[Role::Replica, Role::Leader], has_begun(board));
        if !has_moved && !has_counted {
            return;
        }
    }
}
