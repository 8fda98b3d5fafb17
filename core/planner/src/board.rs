//! A plan while it is made: the replicas of each partition, and what that adds up to on each node.
//!
//! Nodes go by their place in [`Board::nodes`] here, so that no step has to look one up.

use std::collections::BTreeMap;
use std::ops::Range;

use chronik_model::{IntoBTree, NodeId};

use crate::cluster::{Cluster, Partition, State};

/// Bytes on a disk, and bytes per second that a node receives and sends.
pub(crate) type Load = [f64; 2];
pub(crate) const BYTES: usize = 0;
pub(crate) const TRAFFIC: usize = 1;

/// What a node is counted as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Replica,
    Leader,
}

impl Role {
    /// The nodes that have it among these replicas.
    pub(crate) fn among(self, replicas: &[usize]) -> &[usize] {
        match self {
            Self::Replica => replicas,
            Self::Leader => replicas.get(..1).unwrap_or_default(),
        }
    }
}

/// A node, with what the plan gives it.
#[derive(Debug)]
pub(crate) struct Tally {
    pub(crate) id: NodeId,
    /// Its place in [`Board::racks`].
    pub(crate) rack: usize,
    pub(crate) state: State,
    /// The bytes of its complete replicas.
    pub(crate) held_bytes: f64,
    /// Those and its free bytes; infinite if they are not known.
    pub(crate) capacity: f64,
    pub(crate) load: Load,
    /// By [`Role`].
    pub(crate) counts: [i64; 2],
}

impl Tally {
    pub(crate) fn is_open(&self) -> bool {
        self.state == State::Open
    }

    pub(crate) fn has_room(&self, bytes: f64) -> bool {
        self.load[BYTES] + bytes <= self.capacity
    }
}

#[derive(Debug)]
pub(crate) struct Board<'a> {
    pub(crate) cluster: &'a Cluster<'a>,
    pub(crate) nodes: Vec<Tally>,
    /// The open nodes of each rack.
    pub(crate) racks: Vec<Vec<usize>>,
    /// How many more partitions may be changed.
    pub(crate) steps_left: usize,
    /// How many partitions are tried to even out bytes and traffic.
    pub(crate) most_candidates: usize,
    places: BTreeMap<NodeId, usize>,
    targets: Vec<Vec<usize>>,
    /// The partitions that the goal names.
    named: Vec<bool>,
}

impl<'a> Board<'a> {
    pub(crate) fn new(cluster: &'a Cluster<'a>) -> Self {
        let count = cluster.partitions.len();
        let mut board = Self {
            cluster,
            nodes: Vec::new(),
            racks: vec![Vec::new()],
            steps_left: usize::MAX,
            most_candidates: usize::MAX,
            places: BTreeMap::new(),
            targets: vec![Vec::new(); count],
            named: vec![false; count],
        };
        let mut racks = BTreeMap::from([(None, 0)]);
        for node in &cluster.nodes {
            let (place, next) = (board.enter(node.id), racks.len());
            let rack = *racks.entry(node.rack).or_insert(next);
            board.racks.resize(racks.len(), Vec::new());
            board.racks[rack].extend((node.state == State::Open).then_some(place));
            let tally = &mut board.nodes[place];
            (tally.rack, tally.state) = (rack, node.state);
            tally.capacity = node.free_bytes.map_or(f64::INFINITY, |it| it as f64);
        }
        for (index, partition) in cluster.partitions.iter().enumerate() {
            for id in partition.holders() {
                let place = board.enter(id);
                board.nodes[place].held_bytes += partition.bytes as f64;
            }
            board.reset(index);
        }
        for tally in &mut board.nodes {
            tally.capacity += tally.held_bytes;
        }
        board.steps_left = usize::MAX;
        board
    }

    pub(crate) fn partition(&self, index: usize) -> &'a Partition<'a> {
        &self.cluster.partitions[index]
    }

    pub(crate) fn partitions(&self) -> Range<usize> {
        0..self.targets.len()
    }

    /// The partitions of each topic.
    pub(crate) fn topics(&self) -> impl Iterator<Item = Range<usize>> + use<'a> {
        let topics = self.cluster.partitions.chunk_by(|a, b| a.topic == b.topic);
        topics.scan(0, |end, topic| {
            *end += topic.len();
            Some(*end - topic.len()..*end)
        })
    }

    pub(crate) fn target(&self, index: usize) -> &[usize] {
        &self.targets[index]
    }

    /// The place of a node that the cluster or a partition names.
    pub(crate) fn place(&self, id: NodeId) -> Option<usize> {
        self.places.get(&id).copied()
    }

    pub(crate) fn is_named(&self, index: usize) -> bool {
        self.named[index]
    }

    /// What the replica at this position puts on its node.
    pub(crate) fn weight(&self, index: usize, position: usize) -> Load {
        let partition = self.partition(index);
        let sent = match position {
            0 => self.lead_weight(index)[TRAFFIC],
            _ => 0.0,
        };
        let written = partition.rates.written as f64;
        [partition.bytes as f64, written + sent]
    }

    /// What the leader has more than a follower.
    pub(crate) fn lead_weight(&self, index: usize) -> Load {
        let sent = self.partition(index).sent(self.targets[index].len());
        [0.0, sent as f64]
    }

    /// How often each node has a role in these partitions.
    pub(crate) fn counts_in(&self, topic: Range<usize>, role: Role) -> Vec<i64> {
        let mut counts = vec![0; self.nodes.len()];
        for node in self.targets[topic].iter().flat_map(|it| role.among(it)) {
            counts[*node] += 1;
        }
        counts
    }

    /// How many of these nodes are in a rack.
    pub(crate) fn in_rack(&self, nodes: &[usize], rack: usize) -> usize {
        let all = nodes.iter();
        all.filter(|it| self.nodes[**it].rack == rack).count()
    }

    /// Whether a replica can go from a node to a rack, and leave the racks of its partition as even as they are.
    pub(crate) fn keeps_racks(&self, index: usize, from: usize, rack: usize) -> bool {
        let (target, own) = (self.target(index), self.nodes[from].rack);
        own == rack || self.in_rack(target, rack) < self.in_rack(target, own)
    }

    /// Whether an open node may get a replica of the partition, and has room for it.
    pub(crate) fn may_take(&self, index: usize, node: usize) -> bool {
        let (partition, tally) = (self.partition(index), &self.nodes[node]);
        tally.has_room(partition.bytes as f64)
            && !self.targets[index].contains(&node)
            && !partition.avoided.contains(&tally.id)
    }

    /// Whether a replica may become the preferred leader. One that a move adds is in sync at its end.
    pub(crate) fn may_lead(&self, index: usize, node: usize) -> bool {
        let (partition, tally) = (self.partition(index), &self.nodes[node]);
        let lags = partition.original.contains(&tally.id) && !partition.isr.contains(&tally.id);
        tally.is_open() && !lags && !partition.avoided.contains(&tally.id)
    }

    /// Takes one step.
    pub(crate) fn change(&mut self, index: usize, change: impl FnOnce(&mut Vec<usize>)) {
        self.count(index, -1);
        change(&mut self.targets[index]);
        self.count(index, 1);
        self.steps_left = self.steps_left.saturating_sub(1);
    }

    /// The partition gets these replicas, and is part of the plan even if it has them.
    pub(crate) fn assign(&mut self, index: usize, replicas: &[NodeId]) {
        let target = replicas.iter().map(|id| self.enter(*id)).collect();
        self.name(index, target);
    }

    /// The same by the places of nodes.
    pub(crate) fn name(&mut self, index: usize, target: Vec<usize>) {
        self.change(index, |it| *it = target);
        self.named[index] = true;
    }

    /// Takes back all steps of a partition.
    pub(crate) fn reset(&mut self, index: usize) {
        let ids = self.partition(index).target.iter();
        let target = ids.map(|id| self.enter(*id)).collect();
        self.change(index, |it| *it = target);
    }

    /// Whether the partition gets other replicas, or another preferred leader.
    pub(crate) fn is_changed(&self, index: usize) -> bool {
        let (old, mut new) = (self.partition(index).target, self.ids(index));
        self.targets[index].len() != old.len()
            || new.next() != old.first().copied()
            || new.any(|id| !old.contains(&id))
    }

    pub(crate) fn moves(&self) -> BTreeMap<usize, Vec<NodeId>> {
        let all = self.partitions();
        let moved = all.filter(|it| self.named[*it] || self.is_changed(*it));
        moved.map(|it| (it, self.ids(it).collect())).into_btree()
    }

    pub(crate) fn ids(&self, index: usize) -> impl Iterator<Item = NodeId> + '_ {
        self.targets[index].iter().map(|it| self.nodes[*it].id)
    }

    fn enter(&mut self, id: NodeId) -> usize {
        *self.places.entry(id).or_insert_with(|| {
            self.nodes.push(Tally {
                id,
                rack: 0,
                state: State::Down,
                held_bytes: 0.0,
                capacity: f64::INFINITY,
                load: [0.0; 2],
                counts: [0; 2],
            });
            self.nodes.len() - 1
        })
    }

    fn count(&mut self, index: usize, times: i8) {
        for position in 0..self.targets[index].len() {
            let weight = self.weight(index, position);
            let tally = &mut self.nodes[self.targets[index][position]];
            tally.load[BYTES] += f64::from(times) * weight[BYTES];
            tally.load[TRAFFIC] += f64::from(times) * weight[TRAFFIC];
            tally.counts[Role::Replica as usize] += i64::from(times);
            tally.counts[Role::Leader as usize] += i64::from(times) * i64::from(position == 0);
        }
    }
}
