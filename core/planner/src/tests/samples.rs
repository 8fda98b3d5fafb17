//! Clusters for tests, written down or drawn from a seed. The test of the planner's speed includes this file too.

use chronik_model::NodeId;
use chronik_model::load::Rates;
use chronik_model::rng::Rng;

use super::{Cluster, Goal, Node, Partition, Plan, State, plan};

/// A cluster that owns its lists. No move is under way, and all replicas that run are in sync.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sample {
    /// From node 1 on: rack, state and capacity.
    pub(crate) nodes: Vec<(String, State, u64)>,
    pub(crate) partitions: Vec<Held>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Held {
    pub(crate) topic: usize,
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) isr: Vec<NodeId>,
    pub(crate) bytes: u64,
    pub(crate) rates: Rates,
}

impl Sample {
    /// Three replicas of each partition, on the first `used` nodes. A tenth of the partitions has nine tenths of the bytes, and
    /// a tenth as much of the traffic: the same tenth with an even seed. `racks` is 1 or 3.
    pub(crate) fn drawn(seed: u64, [nodes, used, racks]: [u64; 3], partitions: u64) -> Self {
        let mut rng = Rng::new(seed);
        let capacity = partitions * 3 * (400 << 20) / used;
        let node = |it: u64| ((it % racks).to_string(), State::Open, capacity);
        let mut sample = Self {
            nodes: (0..nodes).map(node).collect(),
            partitions: Vec::new(),
        };
        let mut topic = 0;
        for index in 0..partitions {
            topic += usize::from(rng.below(30) == 0);
            let mut chosen: Vec<u64> = Vec::new();
            while chosen.len() < 3 {
                let next = rng.below(used);
                let clashes = |it: &u64| *it == next || (racks > 1 && it % racks == next % racks);
                if !chosen.iter().any(clashes) {
                    chosen.push(next);
                }
            }
            let id = |it: &u64| NodeId(i32::try_from(it + 1).unwrap());
            let replicas = Vec::from_iter(chosen.iter().map(id));
            let mut draw = |tenth: u64, unit: u64| {
                let mean = if index % 10 == tenth { 81 * unit } else { unit };
                mean / 2 + rng.below(mean)
            };
            sample.partitions.push(Held {
                topic,
                isr: replicas.clone(),
                replicas,
                bytes: draw(0, 10 << 20),
                rates: Rates {
                    written: draw(seed % 2, 10_000),
                    read: draw(seed % 2, 20_000),
                },
            });
        }
        sample
    }

    pub(crate) fn cluster(&self) -> Cluster<'_> {
        let bytes = self.loads().0;
        let nodes = self.nodes.iter().zip(bytes).zip(1..);
        let nodes = nodes.map(|(((rack, state, capacity), bytes), id)| Node {
            id: NodeId(id),
            rack: Some(rack),
            state: *state,
            free_bytes: Some(capacity.cast_signed() - bytes.cast_signed()),
        });
        let partitions = self.partitions.iter().map(|it| Partition {
            topic: it.topic,
            original: &it.replicas,
            target: &it.replicas,
            isr: &it.isr,
            leader: it.replicas.iter().copied().find(|id| it.isr.contains(id)),
            avoided: &[],
            bytes: it.bytes,
            rates: it.rates,
        });
        Cluster {
            nodes: nodes.collect(),
            partitions: partitions.collect(),
        }
    }

    pub(crate) fn plan(&self, goal: Goal<'_>) -> Plan {
        plan(&self.cluster(), goal)
    }

    /// Makes the moves. Returns the bytes that were copied.
    pub(crate) fn apply(&mut self, plan: &Plan) -> u64 {
        let mut copied = 0;
        for (index, target) in &plan.moves {
            let held = &mut self.partitions[*index];
            let added = target.iter().filter(|it| !held.replicas.contains(it));
            copied += added.count() as u64 * held.bytes;
            (held.replicas, held.isr) = (target.clone(), target.clone());
        }
        copied
    }

    /// The bytes and the traffic of each node.
    pub(crate) fn loads(&self) -> (Vec<u64>, Vec<u64>) {
        let (mut bytes, mut traffic) = (vec![0; self.nodes.len()], vec![0; self.nodes.len()]);
        for it in &self.partitions {
            let sent = it.rates.read + it.rates.written * (it.replicas.len() as u64 - 1);
            for (position, id) in it.replicas.iter().enumerate() {
                let node = usize::try_from(id.0 - 1).unwrap();
                bytes[node] += it.bytes;
                traffic[node] += it.rates.written + if position == 0 { sent } else { 0 };
            }
        }
        (bytes, traffic)
    }

    /// Makes the moves of a balance, and holds it to its promises.
    pub(crate) fn check_balance(&mut self, planned: &Plan, what: &str) {
        let before = self.loads().0;
        let copied = self.apply(planned);
        let (bytes, traffic) = self.loads();
        let mean = |all: &[u64]| all.iter().sum::<u64>() / all.len() as u64;
        for all in [&bytes, &traffic] {
            let is_even = all
                .iter()
                .all(|it| it.abs_diff(mean(all)) <= mean(all) / 10);
            assert!(is_even, "{what}: {all:?}");
        }
        let foreseen = planned.nodes.iter().map(|it| (it.bytes[1], it.traffic[1]));
        assert!(foreseen.eq(bytes.iter().copied().zip(traffic)), "{what}");
        let needed: u64 = before
            .iter()
            .map(|it| mean(&bytes).saturating_sub(*it))
            .sum();
        let most = needed / 4 * 5 + before.iter().sum::<u64>() / 50;
        assert!(copied <= most, "{what}: {copied} bytes for {needed}");
        assert!(planned.shortages.is_empty(), "{what}");
        assert_eq!(self.plan(Goal::Balance).moves.len(), 0, "{what}");
    }
}
