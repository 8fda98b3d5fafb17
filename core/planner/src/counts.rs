//! Evens out the numbers of small replicas and of their leaders: those of each topic first, then those of all.
//!
//! An empty partition takes memory, and is likely to get the traffic of the others in its topic. No step here makes bytes or
//! traffic uneven.

use std::ops::Range;

use crate::board::{BYTES, Board, Load, Role, TRAFFIC};
use crate::shares::{DOUBT, KEPT, Shares};

/// A node's count in a topic, and in all topics.
type Counts = (i64, i64);

/// What a step has to meet.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    /// It keeps the nodes even also if their deviations are off by the [doubt](DOUBT).
    doubts: bool,
    /// The giver has more than the receiver by this many tenths of its count.
    tenths: i64,
    /// A replica is small even if it has so many times its load.
    headroom: f64,
    way: Way,
}

/// The steps that are tried, in this order, so that few partitions move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Those that undo an earlier step.
    Back,
    /// Those from a node above the mean of the topic to one below it.
    Direct,
    Any,
}

/// Work begins only if it is clearly due, as in [`crate::loads`].
const BEGIN: Bounds = Bounds {
    doubts: true,
    tenths: 1,
    headroom: 1.5,
    way: Way::Any,
};
const END: Bounds = Bounds {
    doubts: false,
    tenths: 0,
    headroom: 1.0,
    way: Way::Any,
};

/// Takes each topic once, and returns whether it has changed anything. A plan that `has_begun` goes on to the end, whether that is due or not.
pub(crate) fn even_out(board: &mut Board<'_>, roles: &[Role], has_begun: bool) -> bool {
    let (shares, steps_left) = (Shares::of(board), board.steps_left);
    let is_due = |role: &Role| {
        let mut topics = board.topics();
        topics.any(|it| Topic::new(board, &shares, it, *role).is_due(board, &shares, BEGIN))
    };
    if !has_begun && !roles.iter().any(is_due) {
        return false;
    }
    for role in roles {
        for partitions in board.topics() {
            // That ends, as each step makes the counts more even.
            while Topic::new(board, &shares, partitions.clone(), *role).even_out(board, &shares) {}
        }
    }
    board.steps_left < steps_left
}

struct Topic {
    partitions: Range<usize>,
    role: Role,
    /// By node.
    counts: Vec<i64>,
    /// Of the open nodes.
    mean: f64,
    /// The nodes of each rack that may get more, the lowest first. So the search for a receiver ends at the first that fits.
    racks: Vec<Vec<(Counts, usize)>>,
    /// Of all these. It rules most steps out.
    lowest: Counts,
}

impl Topic {
    fn new(board: &Board<'_>, shares: &Shares, partitions: Range<usize>, role: Role) -> Self {
        let counts = board.counts_in(partitions.clone(), role);
        let open = || board.racks.iter().flatten().map(|it| counts[*it]);
        let mut topic = Self {
            mean: open().sum::<i64>() as f64 / open().count().max(1) as f64,
            counts,
            racks: Vec::new(),
            lowest: (0, 0),
            partitions,
            role,
        };
        let weights = topic
            .partitions
            .clone()
            .map(|it| topic.weight(board, it, 1));
        let least = weights.fold([f64::MAX; 2], |a, b| [a[0].min(b[0]), a[1].min(b[1])]);
        let sorted = |nodes: &Vec<usize>| {
            let mut all = Vec::from_iter(nodes.iter().map(|it| (topic.of(board, *it), *it)));
            all.retain(|it| {
                shares.is_negligible(least) || stays_even(board, shares, (it.1, least), END)
            });
            all.sort_unstable();
            all
        };
        topic.racks = board.racks.iter().map(sorted).collect();
        topic.find_lowest();
        topic
    }

    fn is_due(&self, board: &Board<'_>, shares: &Shares, bounds: Bounds) -> bool {
        self.partitions.clone().any(|index| {
            let mut positions = 0..self.role.among(board.target(index)).len();
            positions.any(|it| self.receiver(board, shares, (index, it), bounds).is_some())
        })
    }

    /// Returns whether it has changed anything.
    fn even_out(mut self, board: &mut Board<'_>, shares: &Shares) -> bool {
        if !self.is_due(board, shares, END) {
            return self.pass_lead_on(board, shares);
        }
        for way in [Way::Back, Way::Direct] {
            while self.pass(board, shares, Bounds { way, ..END }) {}
        }
        self.pass(board, shares, END);
        true
    }

    fn pass(&mut self, board: &mut Board<'_>, shares: &Shares, bounds: Bounds) -> bool {
        let mut has_changed = false;
        for index in self.partitions.clone() {
            // Clients notice a new leader, and no new follower.
            for position in (0..self.role.among(board.target(index)).len()).rev() {
                let Some(to) = self.receiver(board, shares, (index, position), bounds) else {
                    continue;
                };
                self.count(board, board.target(index)[position], -1);
                self.count(board, to, 1);
                board.change(index, |target| {
                    match target.iter().position(|it| *it == to) {
                        Some(follower) => target.swap(position, follower),
                        None => target[position] = to,
                    }
                });
                has_changed = true;
            }
        }
        has_changed
    }

    /// Two changes of leader that leave the node between them as it is, for nodes that share no partition. The counts are
    /// outdated afterwards.
    fn pass_lead_on(&self, board: &mut Board<'_>, shares: &Shares) -> bool {
        let most = self.counts.iter().copied().max().unwrap_or(0);
        if self.role != Role::Leader
            || board
                .racks
                .iter()
                .flatten()
                .all(|it| most < self.counts[*it] + 2)
        {
            return false;
        }
        let mut steps = Vec::new();
        for index in self.partitions.clone() {
            let Some((from, followers)) = board.target(index).split_first() else {
                continue;
            };
            if board.nodes[*from].is_open() && shares.is_negligible(board.lead_weight(index)) {
                let able = followers
                    .iter()
                    .zip(1..)
                    .filter(|it| board.may_lead(index, *it.0));
                steps.extend(able.map(|(to, position)| (*from, *to, (index, position))));
            }
        }
        let mut onward = vec![None; self.counts.len()];
        for (from, _, step) in steps.iter().filter(|it| self.counts[it.1] + 2 <= most) {
            onward[*from] = Some(*step);
        }
        let mut first = steps.iter().filter(|it| self.counts[it.0] == most);
        let pair = first.find_map(|(_, to, step)| Some([*step, onward[*to]?]));
        for (index, position) in pair.into_iter().flatten() {
            board.change(index, |it| it.swap(0, position));
        }
        pair.is_some()
    }

    /// The node that should have the role of the replica at a position.
    fn receiver(
        &self,
        board: &Board<'_>,
        shares: &Shares,
        (index, position): (usize, usize),
        bounds: Bounds,
    ) -> Option<usize> {
        let from = board.target(index)[position];
        let own = self.of(board, from);
        let has_fewer = |other: Counts| {
            let gain = |own: i64, other: i64| own - other - 1 - own / 10 * bounds.tenths;
            gain(own.0, other.0) > 0 || (own.0 > other.0 && gain(own.1, other.1) > 0)
        };
        // Of the nodes in their order, this holds for the first ones.
        let is_lower = |other: Counts| other < (own.0 - 1, own.1 - 1);
        let had_role = |node: usize| {
            let (before, id) = (board.partition(index).target, board.nodes[node].id);
            before.first() == Some(&id) || (self.role == Role::Replica && before.contains(&id))
        };
        let may_give = || match bounds.way {
            Way::Back => !had_role(from),
            Way::Direct => own.0 as f64 > self.mean,
            Way::Any => true,
        };
        let may_get = |to: usize| match bounds.way {
            Way::Back => had_role(to),
            Way::Direct => (self.counts[to] as f64) < self.mean,
            Way::Any => true,
        };
        if !is_lower(self.lowest) || !board.nodes[from].is_open() || !may_give() {
            return None;
        }
        let weight = self.weight(board, index, position);
        let padded = weight.map(|it| it * bounds.headroom);
        let is_negligible = shares.is_negligible(padded);
        let stays_even = |node: usize, load: Load| {
            is_negligible || stays_even(board, shares, (node, load), bounds)
        };
        let may_go = shares.is_small(padded)
            && board.partition(index).leader.is_some()
            && stays_even(from, weight.map(|it| -it));
        may_go.then_some(())?;
        let is_fit = |(counts, to): &(Counts, usize)| {
            has_fewer(*counts) && may_get(*to) && stays_even(*to, weight)
        };
        let best = match self.role {
            Role::Leader => {
                let all = board.target(index).iter();
                let able = all.map(|it| (self.of(board, *it), *it)).filter(is_fit);
                able.filter(|it| board.may_lead(index, it.1))
                    .min_by_key(|it| it.0)
            }
            Role::Replica => {
                let firsts = self.racks.iter().enumerate().filter_map(|(rack, nodes)| {
                    let mut lower = nodes
                        .iter()
                        .copied()
                        .take_while(|it| is_lower(it.0))
                        .peekable();
                    lower
                        .peek()
                        .filter(|_| board.keeps_racks(index, from, rack))?;
                    lower.find(|it| is_fit(it) && board.may_take(index, it.1))
                });
                firsts.min_by_key(|it| it.0)
            }
        };
        best.map(|it| it.1)
    }

    /// What a step moves.
    fn weight(&self, board: &Board<'_>, index: usize, position: usize) -> Load {
        match self.role {
            Role::Replica => board.weight(index, position),
            Role::Leader => board.lead_weight(index),
        }
    }

    fn of(&self, board: &Board<'_>, node: usize) -> Counts {
        let all = board.nodes[node].counts[self.role as usize];
        (self.counts[node], all)
    }

    /// An open node is about to have the role once more, or once less.
    fn count(&mut self, board: &Board<'_>, node: usize, more: i64) {
        let old = self.of(board, node);
        let new = ((old.0 + more, old.1 + more), node);
        let nodes = &mut self.racks[board.nodes[node].rack];
        if let Ok(place) = nodes.binary_search(&(old, node)) {
            nodes.remove(place);
        }
        nodes.insert(nodes.partition_point(|it| *it < new), new);
        self.counts[node] += more;
        self.find_lowest();
    }

    fn find_lowest(&mut self) {
        let firsts = self.racks.iter().filter_map(|it| Some(it.first()?.0));
        self.lowest = firsts.min().unwrap_or((i64::MAX / 2, 0));
    }
}

/// Whether a node that gets a load, or with a negative one loses it, ends within [`KEPT`] of its share or no further than it is.
fn stays_even(
    board: &Board<'_>,
    shares: &Shares,
    (node, load): (usize, Load),
    bounds: Bounds,
) -> bool {
    let (now, more) = (shares.deviation(board, node), shares.effect(node, load));
    // Little traffic has little noise.
    let busy = shares.effect(node, board.nodes[node].load)[TRAFFIC].clamp(0.4, 1.0);
    let doubt = match bounds.doubts {
        true => [DOUBT[BYTES], DOUBT[TRAFFIC] * busy],
        false => [0.0; 2],
    };
    let holds = |it: usize| {
        let (ahead, step) = (now[it] * more[it].signum() + doubt[it], more[it].abs());
        step <= 0.0 || ahead + step <= KEPT[it].max(step / 2.0)
    };
    holds(BYTES) && holds(TRAFFIC)
}
