//! Hands a [`Layout`] to the planner, and gives its plan the names of the partitions.

use std::collections::BTreeMap;
use std::fmt;

use chronik_model::words::size;
use chronik_model::{IntoBTree, NodeId};
use chronik_planner::{Cluster, Forecast, Goal, Partition, State};

use super::{Layout, Place, name_places};

/// The new replicas of partitions.
pub type Moves = BTreeMap<Place, Vec<NodeId>>;

/// See [`chronik_planner::Plan`].
#[derive(Debug, Default)]
pub struct Plan {
    /// Also the partitions that the goal names and that stay as they are.
    pub moves: Moves,
    /// Each node before and after them.
    pub nodes: Vec<Forecast>,
    /// Of these moves, and of those under way.
    pub shortages: Vec<Shortage>,
}

/// Copies for which a node has no room. It prints as a sentence.
#[derive(Debug)]
pub struct Shortage {
    /// The node.
    pub node: NodeId,
    /// Their partitions.
    pub places: Vec<Place>,
    /// What it would have to free for them.
    pub missing_bytes: u64,
}

impl Layout {
    /// The plan for a goal, which names partitions as [`Self::numbered`] does.
    #[must_use]
    pub fn plan(&self, goal: Goal<'_>) -> Plan {
        let lists = Vec::from_iter((self.partitions.values()).map(|it| (it.origin(), it.target())));
        let mut partial = BTreeMap::<NodeId, u64>::new();
        let (mut partitions, mut topic) = (Vec::new(), (0, ""));
        for ((place, placed), (original, target)) in self.partitions.iter().zip(&lists) {
            if topic.1 != place.topic {
                topic = (topic.0 + 1, &place.topic);
            }
            for node in placed.adding.iter().filter(|it| !placed.isr.contains(it)) {
                let sum = partial.entry(*node).or_default();
                *sum = sum.saturating_add(placed.size_on(*node).unwrap_or(0));
            }
            partitions.push(Partition {
                topic: topic.0,
                original,
                target,
                isr: &placed.isr,
                leader: placed.leader,
                avoided: &[],
                bytes: placed.bytes(),
                rates: placed.rates,
            });
        }
        let open = self.open_nodes(&[]);
        let nodes = self.nodes.iter().map(|(id, node)| {
            let copied = partial.get(id).copied().unwrap_or(0);
            chronik_planner::Node {
                id: *id,
                rack: node.rack.as_deref(),
                state: match (open.contains(id), node.is_live) {
                    (true, _) => State::Open,
                    (false, true) => State::Closed,
                    (false, false) => State::Down,
                },
                free_bytes: (node.disk).map(|it| it.free_bytes().saturating_add_unsigned(copied)),
            }
        });
        let nodes = nodes.collect();
        self.named(chronik_planner::plan(&Cluster { nodes, partitions }, goal))
    }

    /// The numbers of the partitions for which `value` has one, with that.
    pub fn numbered<T>(&self, value: impl Fn(&Place) -> Option<T>) -> Vec<(usize, T)> {
        let all = self.partitions.keys().enumerate();
        all.filter_map(|(number, place)| Some((number, value(place)?)))
            .collect()
    }

    fn named(&self, plan: chronik_planner::Plan) -> Plan {
        let places = Vec::from_iter(self.partitions.keys());
        let place = |number: usize| places.get(number).copied().cloned();
        let shortages = plan.shortages.into_iter().map(|it| Shortage {
            node: it.id,
            places: it.partitions.into_iter().filter_map(place).collect(),
            missing_bytes: it.missing_bytes,
        });
        let moves = plan.moves.into_iter();
        Plan {
            moves: (moves.filter_map(|(it, target)| Some((place(it)?, target)))).into_btree(),
            nodes: plan.nodes,
            shortages: shortages.collect(),
        }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, missing) = (self.node.0, size(self.missing_bytes));
        let places = name_places(&self.places);
        write!(f, "node {node} lacks {missing} of disk space for {places}")
    }
}
