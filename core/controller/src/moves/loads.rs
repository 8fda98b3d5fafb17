//! What the active controller knows of disks, sizes and traffic. It is soft state, which the nodes repeat.
//!
//! Leaders send counters, and the rates are made here. So a partition keeps them when its leader changes.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::load::{AllRates, Disk, LoadReport, PartitionSample, Rates};
use chronik_model::{Mono, NodeId, TopicPartition};
use chronik_planner::{Cluster, Node, Partition, State};

use crate::image::{BrokerImage, MetadataImage};

/// Rates are means over about this time.
const WINDOW: Duration = Duration::from_secs(600);
/// A new controller tells no rates before it has listened for this long.
const FIRST_RATES: Duration = Duration::from_secs(3);
/// What is known of deleted topics and removed nodes goes at this interval.
const SWEEP: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Loads {
    since: Mono,
    swept_at: Mono,
    disks: BTreeMap<NodeId, Disk>,
    meters: BTreeMap<TopicPartition, Meter>,
}

/// The last sample of a partition, and sums in which the past fades.
#[derive(Debug)]
struct Meter {
    sample: PartitionSample,
    at: Mono,
    /// Milliseconds, and the bytes that were written and read in them.
    sums: [u64; 3],
}

impl Loads {
    pub(crate) const fn new(now: Mono) -> Self {
        Self {
            since: now,
            swept_at: now,
            disks: BTreeMap::new(),
            meters: BTreeMap::new(),
        }
    }

    pub(crate) fn heard(&mut self, now: Mono, image: &MetadataImage, report: &LoadReport) {
        if now.since(self.swept_at) >= SWEEP {
            self.swept_at = now;
            self.disks.retain(|it, _| image.broker(*it).is_some());
            self.meters.retain(|it, _| image.partition(*it).is_some());
        }
        self.disks.insert(report.node_id, report.disk);
        for sample in &report.partitions {
            let state = image.partition(sample.partition);
            if state.is_some_and(|it| it.leader == Some(report.node_id)) {
                let first = Meter {
                    sample: *sample,
                    at: now,
                    sums: [0; 3],
                };
                let meter = self.meters.entry(sample.partition).or_insert(first);
                meter.take(now, *sample);
            }
        }
    }

    /// The disk of a broker that runs, if it has reported.
    pub(crate) fn disk(&self, image: &MetadataImage, node_id: NodeId) -> Option<Disk> {
        image.live_epoch(node_id)?;
        self.disks.get(&node_id).copied()
    }

    /// The size of a partition, if a leader has reported it.
    pub(crate) fn bytes(&self, partition: TopicPartition) -> Option<u64> {
        Some(self.meters.get(&partition)?.sample.bytes)
    }

    /// `None` while it is too early to tell.
    pub(crate) fn rates(&self, now: Mono) -> Option<AllRates> {
        let all = self.meters.iter().map(|(id, it)| (*id, it.rates()));
        let busy = all.filter(|it| it.1 != Rates::default());
        (now.since(self.since) >= FIRST_RATES).then(|| AllRates(busy.collect()))
    }

    /// The cluster for the planner, with its partitions in the order of [`MetadataImage::partitions`].
    pub(crate) fn cluster<'a>(&self, image: &'a MetadataImage) -> Cluster<'a> {
        let nodes = image.brokers().map(|it| Node {
            id: it.node_id,
            rack: it.rack.as_deref(),
            state: state_of(image, it),
            free_bytes: self.disk(image, it.node_id).map(Disk::free_bytes),
        });
        let mut partitions = Vec::new();
        for (id, state) in image.partitions() {
            let meter = self.meters.get(&id);
            partitions.push(Partition {
                // The place of its first partition.
                topic: partitions.len() - id.partition.0.unsigned_abs() as usize,
                original: state.original(),
                target: state.target(),
                isr: &state.isr,
                leader: state.leader,
                avoided: &[],
                bytes: meter.map_or(0, |it| it.sample.bytes),
                rates: meter.map(Meter::rates).unwrap_or_default(),
            });
        }
        Cluster {
            nodes: nodes.collect(),
            partitions,
        }
    }
}

/// Whether the planner may give a broker replicas.
pub(super) fn state_of(image: &MetadataImage, broker: &BrokerImage) -> State {
    let node_id = broker.node_id;
    if !broker.is_live() {
        State::Down
    } else if image.is_cordoned(node_id) || image.demotion(node_id).is_some() {
        State::Closed
    } else {
        State::Open
    }
}

impl Meter {
    fn take(&mut self, now: Mono, sample: PartitionSample) {
        let last = std::mem::replace(&mut self.sample, sample);
        let passed = now.since(std::mem::replace(&mut self.at, now));
        if last.leader_epoch != sample.leader_epoch {
            return;
        }
        let new = [
            u64::try_from(passed.as_millis()).unwrap_or(u64::MAX),
            sample.bytes_in.saturating_sub(last.bytes_in),
            sample.bytes_out.saturating_sub(last.bytes_out),
        ];
        for (sum, new) in self.sums.iter_mut().zip(new) {
            let faded = u128::from(*sum) * WINDOW.as_millis() / (WINDOW + passed).as_millis();
            *sum = u64::try_from(faded + u128::from(new)).unwrap_or(u64::MAX);
        }
    }

    fn rates(&self) -> Rates {
        let [ms, written, read] = self.sums;
        let per_second = |bytes: u64| bytes.saturating_mul(1_000) / ms.max(1_000);
        Rates {
            written: per_second(written),
            read: per_second(read),
        }
    }
}
