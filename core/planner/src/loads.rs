//! Evens out bytes and traffic.
//!
//! Each step lowers the sum of the squared [deviations](crate::shares), or that of the bytes alone while a disk is far from its
//! share. The *gap* of a step is how much more the giver has than the receiver, in the mean of before and after. Steps with a wide
//! gap come first, so that bytes go straight from the fullest nodes to the emptiest. A change of leader copies nothing, and comes
//! before each of them.
//!
//! Work begins at a larger deviation than it ends at. The difference is the [doubt](DOUBT) in a measurement.

use crate::board::{BYTES, Board, Load, TRAFFIC};
use crate::shares::{DOUBT, KEPT, Shares};

/// A step is due if one of its nodes deviates by more than `deviation`, and its gap is at least `gap`.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    deviation: Load,
    gap: f64,
}

const BEGIN: Bounds = Bounds {
    deviation: [KEPT[BYTES] + DOUBT[BYTES], KEPT[TRAFFIC] + DOUBT[TRAFFIC]],
    gap: 0.04,
};
/// A plan that moves something anyway must not leave a node just short of [`BEGIN`].
const GO_ON: Bounds = Bounds {
    deviation: KEPT,
    ..END
};
const END: Bounds = Bounds {
    deviation: [0.03; 2],
    gap: 0.015,
};

impl Bounds {
    /// Whether a step between nodes with these deviations is due for its bytes alone. Such steps come last.
    fn overrules_traffic(self, giver: Load, receiver: Load) -> bool {
        self.gap <= BEGIN.gap && giver[BYTES].max(-receiver[BYTES]) > BEGIN.deviation[BYTES]
    }
}

/// Far more passes over the partitions than a plan needs.
const MOST_PASSES: usize = 64;

/// Returns whether there was anything to do.
pub(crate) fn even_out(board: &mut Board<'_>, has_begun: bool) -> bool {
    let bounds = if has_begun { GO_ON } else { BEGIN };
    let mut search = Search::new(board, bounds);
    if !search.is_due(bounds) {
        return false;
    }
    // Small partitions would otherwise move by the dozen for what one large one does.
    search.descend(search.large);
    search.descend(search.order.len());
    true
}

struct Search<'a, 'b> {
    board: &'b mut Board<'a>,
    shares: Shares,
    /// The partitions that may move, the largest first.
    order: Vec<usize>,
    /// How many of them have at least the mean size.
    large: usize,
    deviations: Vec<Load>,
    /// The lowest of the open nodes in each rack, and in all. They rule most steps out without a look at each node.
    lowest: (Vec<Load>, Load),
    /// The largest deviation of any node, up or down.
    worst: Load,
}

impl<'a, 'b> Search<'a, 'b> {
    fn new(board: &'b mut Board<'a>, bounds: Bounds) -> Self {
        let mut search = Self {
            shares: Shares::of(board),
            order: Vec::new(),
            large: 0,
            deviations: vec![[0.0; 2]; board.nodes.len()],
            lowest: (vec![[0.0; 2]; board.racks.len()], [0.0; 2]),
            worst: [0.0; 2],
            board,
        };
        search.refresh();
        if !search.is_within(bounds) {
            let (board, shares) = (&*search.board, &search.shares);
            let mut sized = Vec::from_iter(board.partitions().filter_map(|it| {
                let weight = board.weight(it, 0);
                let counts = board.partition(it).leader.is_some() && !shares.is_negligible(weight);
                counts.then(|| (shares.size(weight), it))
            }));
            sized.sort_unstable_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
            // Each node gets its largest ones among the candidates.
            let mut left = vec![board.most_candidates / board.nodes.len(); board.nodes.len()];
            sized.retain(|(_, index)| {
                let mut nodes = board.target(*index).iter().copied();
                let node = nodes.find(|it| left[*it] > 0);
                node.inspect(|it| left[*it] -= 1).is_some()
            });
            let mean = sized.iter().map(|it| it.0).sum::<f64>() / sized.len().max(1) as f64;
            search.large = sized.partition_point(|it| it.0 >= mean);
            search.order = sized.into_iter().map(|it| it.1).collect();
        }
        search
    }

    fn is_within(&self, bounds: Bounds) -> bool {
        self.worst[BYTES] <= bounds.deviation[BYTES]
            && self.worst[TRAFFIC] <= bounds.deviation[TRAFFIC]
    }

    fn is_due(&self, bounds: Bounds) -> bool {
        self.order.iter().any(|index| {
            let mut positions = 0..self.board.target(*index).len();
            self.next_leader(*index, bounds).is_some()
                || positions.any(|it| self.receiver(*index, it, bounds).is_some())
        })
    }

    fn widest_gap(&self) -> f64 {
        let above = |it: &Load| (it[0] - self.lowest.1[0]).max(it[1] - self.lowest.1[1]);
        self.deviations.iter().map(above).fold(0.0, f64::max)
    }

    /// Takes the steps of the `first` partitions, from wide gaps to narrow ones.
    fn descend(&mut self, first: usize) {
        let mut gap = self.widest_gap();
        for _ in 0..MOST_PASSES {
            if self.pass(first, END, Self::change_leader) > 0 {
                continue;
            }
            gap = (gap / 2.0).max(END.gap);
            if self.pass(first, Bounds { gap, ..END }, Self::copy) == 0 && gap <= END.gap {
                return;
            }
        }
    }

    /// Offers them to `step` until the nodes are even. Returns how many it has changed.
    fn pass(
        &mut self,
        first: usize,
        bounds: Bounds,
        step: fn(&mut Self, usize, Bounds) -> bool,
    ) -> usize {
        let mut changed = 0;
        for next in 0..first {
            if self.is_within(bounds) || self.board.steps_left == 0 {
                break;
            }
            changed += usize::from(step(self, self.order[next], bounds));
        }
        changed
    }

    fn change_leader(&mut self, index: usize, bounds: Bounds) -> bool {
        let Some(position) = self.next_leader(index, bounds) else {
            return false;
        };
        self.board.change(index, |it| it.swap(0, position));
        self.refresh();
        true
    }

    fn copy(&mut self, index: usize, bounds: Bounds) -> bool {
        let mut has_moved = false;
        for position in 0..self.board.target(index).len() {
            if let Some(to) = self.receiver(index, position, bounds) {
                self.board.change(index, |it| it[position] = to);
                self.refresh();
                has_moved = true;
            }
        }
        has_moved
    }

    /// The position of the replica that should lead instead.
    fn next_leader(&self, index: usize, bounds: Bounds) -> Option<usize> {
        let (board, weight) = (&*self.board, self.board.lead_weight(index));
        let (from, followers) = board.target(index).split_first()?;
        if !board.nodes[*from].is_open() || self.shares.is_negligible(weight) {
            return None;
        }
        let gaps = followers.iter().zip(1..).filter_map(|(to, position)| {
            let gap = self.gap(weight, *from, *to, bounds)?;
            board.may_lead(index, *to).then_some((gap, position))
        });
        widest(gaps)
    }

    /// The node that should have this replica instead.
    fn receiver(&self, index: usize, position: usize, bounds: Bounds) -> Option<usize> {
        let (board, weight) = (&*self.board, self.board.weight(index, position));
        let from = board.target(index)[position];
        let (scaled, own) = (self.shares.scaled(weight), self.deviations[from]);
        let taken = self.shares.effect(from, weight);
        let is_lower = |lowest: &Load| {
            let gain = |kind: usize| own[kind] - lowest[kind] - taken[kind] / 2.0 - bounds.gap;
            scaled[BYTES] * gain(BYTES) + scaled[TRAFFIC] * gain(TRAFFIC) >= 0.0
                || (gain(BYTES) >= 0.0 && bounds.overrules_traffic(own, *lowest))
        };
        // A node without a share keeps what it has.
        let gives = taken[BYTES] + taken[TRAFFIC] > 0.0;
        if !gives || self.shares.is_negligible(weight) || !is_lower(&self.lowest.1) {
            return None;
        }
        let racks = board.racks.iter().zip(&self.lowest.0).enumerate();
        let racks = racks.filter(|(rack, (nodes, lowest))| {
            !nodes.is_empty() && is_lower(lowest) && board.keeps_racks(index, from, *rack)
        });
        let gaps = racks.flat_map(|(_, (nodes, _))| nodes).filter_map(|to| {
            let gap = self.gap(weight, from, *to, bounds)?;
            (self.spares_disks(weight, from, *to) && board.may_take(index, *to))
                .then_some((gap, *to))
        });
        widest(gaps)
    }

    /// The gap of a step, if it is due.
    fn gap(&self, weight: Load, from: usize, to: usize, bounds: Bounds) -> Option<f64> {
        let (giver, receiver) = (self.deviations[from], self.deviations[to]);
        let is_uneven = |kind: usize| {
            weight[kind] > 0.0 && giver[kind].max(-receiver[kind]) > bounds.deviation[kind]
        };
        if !is_uneven(BYTES) && !is_uneven(TRAFFIC) {
            return None;
        }
        let [taken, given] = [from, to].map(|it| self.shares.effect(it, weight));
        let scaled = self.shares.scaled(weight);
        let gap_in = |kind: usize| giver[kind] - receiver[kind] - (taken[kind] + given[kind]) / 2.0;
        let gain = |kind: usize| scaled[kind] * gap_in(kind);
        let gap = (gain(BYTES) + gain(TRAFFIC)) / (scaled[BYTES] + scaled[TRAFFIC]);
        let is_for_bytes = weight[BYTES] > 0.0
            && gap_in(BYTES) >= bounds.gap
            && bounds.overrules_traffic(giver, receiver);
        (gap >= bounds.gap || is_for_bytes).then_some(gap)
    }

    /// Bytes come before traffic: neither node ends far from its share, unless one of them was further.
    fn spares_disks(&self, weight: Load, from: usize, to: usize) -> bool {
        let [giver, receiver] = [from, to].map(|it| self.deviations[it][BYTES]);
        let [taken, given] = [from, to].map(|it| self.shares.effect(it, weight)[BYTES]);
        receiver + given <= giver.max(receiver).max(KEPT[BYTES])
            && giver - taken >= giver.min(receiver).min(-KEPT[BYTES])
    }

    fn refresh(&mut self) {
        self.lowest.0.fill([f64::MAX; 2]);
        (self.lowest.1, self.worst) = ([f64::MAX; 2], [0.0; 2]);
        let lower = |a: Load, b: Load| [a[0].min(b[0]), a[1].min(b[1])];
        for (node, tally) in self.board.nodes.iter().enumerate() {
            let deviation = self.shares.deviation(self.board, node);
            self.deviations[node] = deviation;
            self.worst = [BYTES, TRAFFIC].map(|it| self.worst[it].max(deviation[it].abs()));
            if tally.is_open() {
                self.lowest.0[tally.rack] = lower(self.lowest.0[tally.rack], deviation);
                self.lowest.1 = lower(self.lowest.1, deviation);
            }
        }
    }
}

fn widest(gaps: impl Iterator<Item = (f64, usize)>) -> Option<usize> {
    gaps.max_by(|a, b| a.0.total_cmp(&b.0)).map(|it| it.1)
}
