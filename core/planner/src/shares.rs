//! Each node's fair share of bytes and traffic, and how far it is from that.
//!
//! Bytes are shared by the capacity of the disks, and traffic equally. A *deviation* is the distance from the share as a part
//! of it: 0.1 is a tenth too much.

use crate::board::{BYTES, Board, Load, TRAFFIC, Tally};
use crate::relief::is_filling;

/// A plan that has begun leaves no node further from its share, if it can help it.
pub(crate) const KEPT: Load = [0.055, 0.035];
/// The next plan may find a deviation so much larger, and is still empty: logs grow, and traffic is never measured twice the same.
pub(crate) const DOUBT: Load = [0.025, 0.055];
/// A smaller share counts as this large, so that nothing moves for a few bytes.
const LEAST_SHARE: Load = [(32 << 20) as f64, 1e6];
/// A replica is small up to this load, and up to a quarter of the mean.
const SMALL: Load = [(2 << 20) as f64, 64e3];
/// Replicas that are negligible add up to this part of a share at most.
const NEGLIGIBLE: f64 = 1.0 / 64.0;

#[derive(Debug)]
pub(crate) struct Shares {
    fair: Vec<Load>,
    /// What one byte adds to the deviation of each node; 0 where a node has no share.
    slopes: Vec<Load>,
    /// The same for the mean share. It makes bytes and traffic comparable.
    unit: Load,
    small: Load,
    negligible_size: f64,
}

impl Shares {
    /// Open nodes share everything. One that is closed has a share of the bytes if it is to give some up.
    pub(crate) fn of(board: &Board<'_>) -> Self {
        let nodes = &board.nodes;
        let has_disk = |it: &Tally| it.is_open() || is_filling(it);
        let sharing = || nodes.iter().filter(|it| has_disk(it));
        let room: f64 = sharing().map(|it| it.capacity.max(0.0)).sum();
        let part = |it: &Tally| {
            let of_bytes = match room.is_finite() && room > 0.0 {
                true => it.capacity.max(0.0),
                false => 1.0,
            };
            let parts = [(has_disk(it), of_bytes), (it.is_open(), 1.0)];
            parts.map(|(has_one, part)| has_one.then_some(part))
        };
        let parts = Vec::from_iter(nodes.iter().map(part));
        let replicas: i64 = sharing().map(|it| it.counts[0]).sum();
        let each = (replicas as f64 / sharing().count().max(1) as f64).max(1.0);
        let mut shares = Self {
            fair: vec![[0.0; 2]; nodes.len()],
            slopes: vec![[0.0; 2]; nodes.len()],
            unit: [0.0; 2],
            small: [0.0; 2],
            negligible_size: NEGLIGIBLE / each,
        };
        for kind in [BYTES, TRAFFIC] {
            let members = || (0..nodes.len()).filter_map(|it| Some((it, parts[it][kind]?)));
            let total: f64 = members().map(|(it, _)| nodes[it].load[kind]).sum();
            let whole: f64 = members().map(|(_, part)| part).sum();
            for (node, part) in members() {
                let fair = total * part / whole;
                shares.fair[node][kind] = fair;
                shares.slopes[node][kind] = fair.max(LEAST_SHARE[kind]).recip();
            }
            let mean = total / members().count().max(1) as f64;
            shares.unit[kind] = mean.max(LEAST_SHARE[kind]).recip();
            shares.small[kind] = SMALL[kind].max(mean / each / 4.0);
        }
        shares
    }

    pub(crate) fn deviation(&self, board: &Board<'_>, node: usize) -> Load {
        let (load, fair) = (board.nodes[node].load, self.fair[node]);
        self.effect(node, [load[0] - fair[0], load[1] - fair[1]])
    }

    /// What a load adds to the deviation of a node.
    pub(crate) fn effect(&self, node: usize, load: Load) -> Load {
        let slope = self.slopes[node];
        [load[0] * slope[0], load[1] * slope[1]]
    }

    /// A load as parts of the mean share.
    pub(crate) fn scaled(&self, load: Load) -> Load {
        [load[0] * self.unit[0], load[1] * self.unit[1]]
    }

    /// Both parts together.
    pub(crate) fn size(&self, load: Load) -> f64 {
        let [bytes, traffic] = self.scaled(load);
        bytes + traffic
    }

    /// Whether a replica with this load goes by numbers.
    pub(crate) fn is_small(&self, load: Load) -> bool {
        load[0] <= self.small[0] && load[1] <= self.small[1]
    }

    /// Whether a replica with this load changes no balance.
    pub(crate) fn is_negligible(&self, load: Load) -> bool {
        self.size(load) < self.negligible_size
    }

    /// What a load adds to the squared deviations if a node gets it. The lowest price keeps the nodes most even.
    pub(crate) fn price(&self, board: &Board<'_>, node: usize, load: Load) -> f64 {
        let (now, more) = (self.deviation(board, node), self.effect(node, load));
        let scaled = self.scaled(load);
        scaled[0] * (now[0] + more[0] / 2.0) + scaled[1] * (now[1] + more[1] / 2.0)
    }
}
