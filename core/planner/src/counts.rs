//! Evens out the numbers of small replicas and of their leaders: those of each topic first, then those of all.
//!
//! An empty partition takes memory, and is likely to get the traffic of the others in its topic. No step here makes bytes or
//! traffic uneven.

use std::ops::Range;

use crate::board::{BYTES, Board, Load, Role, TRAFFIC};
use crate::shares::Shares;

/// A node's count in a topic, and in all topics.
type Counts = (i64, i64);

/// What a step has to meet.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    /// Neither node ends further from its share than this, unless it was.
    deviation: f64,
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
    deviation: 0.035,
    tenths: 1,
    headroom: 1.5,
    way: Way::Any,
};
const END: Bounds = Bounds {
    deviation: 0.055,
    tenths: 0,
    headroom: 1.0,
    way: Way::Any,
};

/// Returns whether it has changed anything. A plan that `has_begun` goes on to the end, whether that is due or not.
pub(crate) fn even_out(board: &mut Board<'_>, roles: &[Role], has_begun: bool) -> bool {
    let (shares, steps_left) = (Shares::of(board), board.steps_left);
    let is_due = |role: &Role| {
        let mut topics = board.topics();
        topics.any(|it| Topic::new(board, it, *role).is_due(board, &shares))
    };
    if !has_begun && !roles.iter().any(is_due) {
        return false;
    }
    for role in roles {
        for way in [Way::Back, Way::Direct, Way::Any] {
            // That ends, as each step makes the counts more even.
            while pass(board, &shares, *role, Bounds { way, ..END }) {}
        }
    }
    board.steps_left < steps_left
}

fn pass(board: &mut Board<'_>, shares: &Shares, role: Role, bounds: Bounds) -> bool {
    let mut has_changed = false;
    for partitions in board.topics() {
        let mut topic = Topic::new(board, partitions, role);
        has_changed |= topic.even_out(board, shares, bounds)
            || (bounds.way == Way::Any && topic.pass_lead_on(board, shares));
    }
    has_changed
}

struct Topic {
    partitions: Range<usize>,
    role: Role,
    /// By node.
    counts: Vec<i64>,
    /// Of the open nodes.
    mean: f64,
    /// The lowest of the open nodes in each rack, and in all. They rule most steps out without a look at each node.
    lowest: (Vec<Counts>, Counts),
}

impl Topic {
    fn new(board: &Board<'_>, partitions: Range<usize>, role: Role) -> Self {
        let counts = board.counts_in(partitions.clone(), role);
        let open = || board.racks.iter().flatten().map(|it| counts[*it]);
        let mut topic = Self {
            mean: open().sum::<i64>() as f64 / open().count().max(1) as f64,
            counts,
            lowest: (Vec::new(), (0, 0)),
            partitions,
            role,
        };
        topic.refresh(board);
        topic
    }

    fn is_due(&self, board: &Board<'_>, shares: &Shares) -> bool {
        self.partitions.clone().any(|index| {
            let mut positions = 0..self.role.among(board.target(index)).len();
            positions.any(|it| self.receiver(board, shares, (index, it), BEGIN).is_some())
        })
    }

    fn even_out(&mut self, board: &mut Board<'_>, shares: &Shares, bounds: Bounds) -> bool {
        let mut has_changed = false;
        for index in self.partitions.clone() {
            // Clients notice a new leader, and no new follower.
            for position in (0..self.role.among(board.target(index)).len()).rev() {
                let Some(to) = self.receiver(board, shares, (index, position), bounds) else {
                    continue;
                };
                self.counts[board.target(index)[position]] -= 1;
                self.counts[to] += 1;
                board.change(index, |target| {
                    match target.iter().position(|it| *it == to) {
                        Some(follower) => target.swap(position, follower),
                        None => target[position] = to,
                    }
                });
                self.refresh(board);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Two changes of leader that leave the node between them as it is, for nodes that share no partition. The counts are
    /// outdated afterwards.
    fn pass_lead_on(&self, board: &mut Board<'_>, shares: &Shares) -> bool {
        let most = self.counts.iter().copied().max().unwrap_or(0);
        if self.role != Role::Leader || most < self.lowest.1.0 + 2 {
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
        if !board.nodes[from].is_open() || !has_fewer(self.lowest.1) || !may_give() {
            return None;
        }
        let weight = match self.role {
            Role::Replica => board.weight(index, position),
            Role::Leader => board.lead_weight(index),
        };
        let padded = weight.map(|it| it * bounds.headroom);
        let stays_even = |node: usize, load: Load| {
            let (now, more) = (shares.deviation(board, node), shares.effect(node, load));
            let holds =
                |it: usize| (now[it] + more[it]).abs() <= now[it].abs().max(bounds.deviation);
            shares.is_negligible(padded) || (holds(BYTES) && holds(TRAFFIC))
        };
        let may_go = shares.is_small(padded)
            && board.partition(index).leader.is_some()
            && stays_even(from, weight.map(|it| -it));
        may_go.then_some(())?;
        let is_fit = |to: &&usize| {
            has_fewer(self.of(board, **to)) && may_get(**to) && stays_even(**to, weight)
        };
        let key = |to: &&usize| self.of(board, **to);
        match self.role {
            Role::Leader => {
                let able = board.target(index).iter().filter(is_fit);
                able.filter(|it| board.may_lead(index, **it))
                    .min_by_key(key)
            }
            Role::Replica => {
                let racks = board.racks.iter().enumerate().filter(|(rack, _)| {
                    has_fewer(self.lowest.0[*rack]) && board.keeps_racks(index, from, *rack)
                });
                let able = racks.flat_map(|it| it.1).filter(is_fit);
                able.filter(|it| board.may_take(index, **it))
                    .min_by_key(key)
            }
        }
        .copied()
    }

    fn of(&self, board: &Board<'_>, node: usize) -> Counts {
        let all = board.nodes[node].counts[self.role as usize];
        (self.counts[node], all)
    }

    fn refresh(&mut self, board: &Board<'_>) {
        const NONE: Counts = (i64::MAX / 2, i64::MAX / 2);
        let lower = |a: Counts, b: Counts| (a.0.min(b.0), a.1.min(b.1));
        let mut racks = std::mem::take(&mut self.lowest.0);
        racks.clear();
        racks.extend((board.racks.iter()).map(|nodes| {
            let counts = nodes.iter().map(|it| self.of(board, *it));
            counts.fold(NONE, lower)
        }));
        let all = racks.iter().copied().fold(NONE, lower);
        self.lowest = (racks, all);
    }
}
