//! The goals that say which replicas have to come or go. The planner only chooses the nodes.

use std::cmp::{Ordering, Reverse};
use std::ops::Range;

use chronik_model::NodeId;

use crate::board::{BYTES, Board, Load, Role};
use crate::cluster::State;
use crate::relief::is_filling;
use crate::shares::Shares;

/// Moves replicas to racks that have two fewer of their partition.
pub(crate) fn spread_over_racks(board: &mut Board<'_>) {
    let is_sparser = |board: &Board<'_>, index: usize, from: usize, rack: usize| {
        let (target, own) = (board.target(index), board.nodes[from].rack);
        board.in_rack(target, rack) + 1 < board.in_rack(target, own)
    };
    let racks = Vec::from_iter((0..board.racks.len()).filter(|it| !board.racks[*it].is_empty()));
    let is_crowded = |index: &usize| {
        let target = board.target(*index);
        let mut shared =
            (target.iter()).filter(|it| board.in_rack(target, board.nodes[**it].rack) > 1);
        board.partition(*index).leader.is_some()
            && shared.any(|from| racks.iter().any(|it| is_sparser(board, *index, *from, *it)))
    };
    let crowded = board.partitions().filter(is_crowded).collect();
    let mut chooser = Chooser::new(board, Role::Replica);
    for index in chooser.order(board, crowded) {
        if board.steps_left == 0 {
            return;
        }
        for position in (0..board.target(index).len()).rev() {
            let (mut target, weight) =
                (board.target(index).to_vec(), board.weight(index, position));
            let from = target.remove(position);
            let may_give = board.nodes[from].is_open() || is_filling(&board.nodes[from]);
            let able = racks
                .iter()
                .filter(|it| is_sparser(board, index, from, **it));
            let able = able.flat_map(|it| &board.racks[*it]).copied();
            let able = able.filter(|it| may_give && board.may_take(index, *it));
            let to = chooser.best(board, (index, weight), &target, able);
            if let Some(to) = to.filter(|_| board.steps_left > 0) {
                target.insert(position, to);
                chooser.note(board, index, &target);
                board.change(index, |it| *it = target);
            }
        }
    }
}

pub(crate) fn drain(board: &mut Board<'_>, leaving: &[NodeId], replacement: Option<NodeId>) {
    let open = open_nodes(board, leaving);
    let is_meant = |index: &usize| {
        let it = board.partition(*index);
        (it.holders().chain(it.target.iter().copied())).any(|id| leaving.contains(&id))
    };
    let meant = board.partitions().filter(is_meant).collect();
    let mut chooser = Chooser::new(board, Role::Replica);
    for index in chooser.order(board, meant) {
        let (partition, former) = (board.partition(index), board.target(index));
        // A move to a node that is down would never end.
        let goes = |node: &usize| {
            let tally = &board.nodes[*node];
            let is_added = !partition.original.contains(&tally.id);
            leaving.contains(&tally.id) || (is_added && tally.state == State::Down)
        };
        let mut target = Vec::from_iter(former.iter().copied().filter(|it| !goes(it)));
        for (position, _) in former.iter().enumerate().filter(|it| goes(it.1)) {
            let free = || open.iter().copied().filter(|it| !target.contains(it));
            let named = free().find(|it| Some(board.nodes[*it].id) == replacement);
            let holds = |it: &usize| partition.holders().any(|id| id == board.nodes[*it].id);
            let replica = (index, board.weight(index, position));
            let best = named
                .or_else(|| chooser.best(board, replica, &target, free().filter(holds)))
                .or_else(|| chooser.best(board, replica, &target, free()));
            if let Some(node) = best {
                target.insert(position.min(target.len()), node);
            }
        }
        chooser.note(board, index, &target);
        board.name(index, target);
    }
}

pub(crate) fn demote(board: &mut Board<'_>, nodes: &[NodeId]) {
    let is_meant = |index: &usize| {
        let it = board.partition(*index);
        (it.leader.iter().chain(it.target.first())).any(|id| nodes.contains(id))
    };
    let meant = board.partitions().filter(is_meant).collect();
    let mut chooser = Chooser::new(board, Role::Leader);
    for index in chooser.order(board, meant) {
        let mut target = board.target(index).to_vec();
        let is_named = |node: &usize| nodes.contains(&board.nodes[*node].id);
        let is_in_sync = |node: &usize| board.partition(index).isr.contains(&board.nodes[*node].id);
        let able = || (target.iter().copied()).filter(|it| is_in_sync(it) && !is_named(it));
        let open = able().filter(|it| board.nodes[*it].is_open());
        let lead = (index, board.lead_weight(index));
        let best = chooser.best(board, lead, &[], open);
        if let Some(leader) = best.or_else(|| chooser.best(board, lead, &[], able())) {
            target.sort_by_key(|it| (*it != leader, is_named(it)));
            chooser.note(board, index, &target);
            board.name(index, target);
        }
    }
}

/// Replicas that are out of sync go first, and the leader stays.
pub(crate) fn resize(board: &mut Board<'_>, factors: &[(usize, usize)]) {
    let open = open_nodes(board, &[]);
    let mut wanted = vec![0; board.partitions().len()];
    factors.iter().for_each(|it| wanted[it.0] = it.1);
    let mut chooser = Chooser::new(board, Role::Replica);
    for index in chooser.order(board, factors.iter().map(|it| it.0).collect()) {
        let (partition, mut target) = (board.partition(index), board.target(index).to_vec());
        let replica = (index, board.weight(index, 1));
        while target.len() < wanted[index] {
            let free = open.iter().copied().filter(|it| !target.contains(it));
            let Some(node) = chooser.best(board, replica, &target, free) else {
                break;
            };
            target.push(node);
        }
        while target.len() > wanted[index].max(1) {
            let id = |node: &usize| board.nodes[*node].id;
            let followers = target.iter().filter(|it| partition.leader != Some(id(it)));
            let costs = followers.map(|it| {
                let cost = chooser.cost(board, replica, &target, *it);
                ((!partition.isr.contains(&id(it)), cost), *it)
            });
            let worst = costs.max_by(|a, b| order_of(&a.0, &b.0));
            let (_, worst) = worst.expect("one of two replicas is a follower");
            target.retain(|it| *it != worst);
        }
        chooser.note(board, index, &target);
        board.name(index, target);
    }
}

fn open_nodes(board: &Board<'_>, leaving: &[NodeId]) -> Vec<usize> {
    let is_open =
        |it: &usize| board.nodes[*it].is_open() && !leaving.contains(&board.nodes[*it].id);
    (0..board.nodes.len()).filter(is_open).collect()
}

/// What speaks against a node, the gravest first.
#[derive(Debug, PartialEq, PartialOrd)]
struct Cost {
    in_rack: usize,
    lacks_room: bool,
    /// 0 for a small replica, which goes by the numbers.
    price: f64,
    in_topic: i64,
    in_all: i64,
}

fn order_of<T: PartialOrd>(a: &T, b: &T) -> Ordering {
    a.partial_cmp(b).expect("a price is a number")
}

struct Chooser {
    shares: Shares,
    role: Role,
    topics: Vec<Range<usize>>,
    /// The topic that was asked about last, with its count on each node.
    counted: (Range<usize>, Vec<i64>),
}

impl Chooser {
    fn new(board: &Board<'_>, role: Role) -> Self {
        Self {
            shares: Shares::of(board),
            role,
            topics: board.topics().collect(),
            counted: (0..0, Vec::new()),
        }
    }

    /// The largest partitions first, as they are the hardest to fit. Small ones keep the order of their topics.
    fn order(&self, board: &Board<'_>, mut partitions: Vec<usize>) -> Vec<usize> {
        let size = |index: &usize| {
            let weight = Some(board.weight(*index, 0)).filter(|it| !self.shares.is_small(*it));
            weight.map_or(0.0, |it| self.shares.size(it))
        };
        // No size is negative, so their bits have their order.
        partitions.sort_by_cached_key(|it| Reverse(size(it).to_bits()));
        partitions
    }

    /// The node for a load of a partition, beside the `others` that have replicas of it.
    fn best(
        &mut self,
        board: &Board<'_>,
        replica: (usize, Load),
        others: &[usize],
        nodes: impl Iterator<Item = usize>,
    ) -> Option<usize> {
        let costs = nodes.map(|it| (self.cost(board, replica, others, it), it));
        costs.min_by(|a, b| order_of(&a.0, &b.0)).map(|it| it.1)
    }

    fn cost(
        &mut self,
        board: &Board<'_>,
        (index, load): (usize, Load),
        others: &[usize],
        node: usize,
    ) -> Cost {
        let (tally, is_small) = (&board.nodes[node], self.shares.is_small(load));
        if is_small && !self.counted.0.contains(&index) {
            let topic = &self.topics[self.topics.partition_point(|it| it.end <= index)];
            self.counted = (topic.clone(), board.counts_in(topic.clone(), self.role));
        }
        let (price, in_topic) = match is_small {
            true => (0.0, self.counted.1[node]),
            false => (self.shares.price(board, node, load), 0),
        };
        Cost {
            in_rack: board.in_rack(others, tally.rack),
            lacks_room: !tally.has_room(load[BYTES]),
            price,
            in_topic,
            in_all: tally.counts[self.role as usize],
        }
    }

    /// A partition is about to get these replicas.
    fn note(&mut self, board: &Board<'_>, index: usize, target: &[usize]) {
        let (topic, counts) = &mut self.counted;
        if topic.contains(&index) {
            let [old, new] = [board.target(index), target].map(|it| self.role.among(it));
            old.iter().for_each(|it| counts[*it] -= 1);
            new.iter().for_each(|it| counts[*it] += 1);
        }
    }
}
