//! What the active controller knows of disks, sizes and traffic. It is soft state, which the nodes repeat.
//!
//! Leaders send counters, and the rates are made here. So a partition keeps them when its leader changes.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::load::{AllRates, Disk, LoadReport, PartitionSample, Rates};
use chronik_model::{Mono, NodeId, TopicPartition};
use chronik_planner::{Cluster, Node, Partition, State};

use crate::image::{BrokerImage, MetadataImage, PartitionImage};

/// Rates are means over about this time.
const WINDOW: Duration = Duration::from_secs(600);
/// The first controller tells no rates before all nodes have reported for this long.
const FIRST_RATES: Duration = Duration::from_secs(3);
/// The same for one that takes over. A plan by the traffic of a few seconds would undo those that its predecessor has seen.
const RATES_OF_SUCCESSOR: Duration = Duration::from_secs(15);
/// After this time neither waits for a node.
const LATEST_RATES: Duration = Duration::from_secs(40);
/// An interval that counters can not measure is like the one before it, for up to so many times the length of that.
const MOST_REPEATS: u64 = 4;
/// What is known of deleted topics and removed nodes goes at this interval.
const SWEEP: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Loads {
    since: Mono,
    swept_at: Mono,
    rates_at: Mono,
    nodes: BTreeMap<NodeId, Heard>,
    meters: BTreeMap<TopicPartition, Meter>,
}

/// The last report of a node.
#[derive(Debug, Clone, Copy)]
struct Heard {
    disk: Disk,
    at: Mono,
    is_first: bool,
}

/// The last sample of a partition, and sums in which the past fades.
#[derive(Debug)]
struct Meter {
    sample: PartitionSample,
    at: Mono,
    /// Milliseconds, and the bytes that were written and read in them.
    sums: [u64; 3],
    /// The same for the last interval that was measured.
    recent: [u64; 3],
}

impl Loads {
    pub(crate) fn new(now: Mono) -> Self {
        Self {
            since: now,
            swept_at: now,
            rates_at: now + FIRST_RATES,
            nodes: BTreeMap::new(),
            meters: BTreeMap::new(),
        }
    }

    /// There was another controller before this one.
    pub(crate) fn succeed(&mut self) {
        self.rates_at = self.since + RATES_OF_SUCCESSOR;
    }

    pub(crate) fn heard(&mut self, now: Mono, image: &MetadataImage, report: &LoadReport) {
        if now.since(self.swept_at) >= SWEEP {
            self.swept_at = now;
            self.nodes.retain(|it, _| image.broker(*it).is_some());
            self.meters.retain(|it, _| image.partition(*it).is_some());
        }
        let former = self.nodes.get(&report.node_id).map(|it| it.at);
        let heard = Heard {
            disk: report.disk,
            at: now,
            is_first: former.is_none(),
        };
        self.nodes.insert(report.node_id, heard);
        for sample in &report.partitions {
            let state = image.partition(sample.partition);
            if state.is_some_and(|it| it.leader == Some(report.node_id)) {
                let meter = self.meters.entry(sample.partition);
                let meter = meter.or_insert_with(|| Meter::new(now, former, *sample));
                meter.take(now, *sample);
            }
        }
    }

    /// The disk of a broker that runs, if it has reported.
    pub(crate) fn disk(&self, image: &MetadataImage, node_id: NodeId) -> Option<Disk> {
        image.live_epoch(node_id)?;
        Some(self.nodes.get(&node_id)?.disk)
    }

    /// The size of a partition, if a leader has reported it.
    pub(crate) fn bytes(&self, partition: TopicPartition) -> Option<u64> {
        Some(self.meters.get(&partition)?.sample.bytes)
    }

    /// Whether the traffic has been measured for long enough to plan by it.
    pub(crate) fn knows_rates(&self, now: Mono, image: &MetadataImage) -> bool {
        let has_measured = |it: &Heard| !it.is_first && self.rates_at <= it.at;
        let mut nodes = image.live_brokers().map(|it| self.nodes.get(&it.node_id));
        self.since + LATEST_RATES <= now || nodes.all(|it| it.is_some_and(has_measured))
    }

    /// `None` while it is too early to tell.
    pub(crate) fn rates(&self, now: Mono, image: &MetadataImage) -> Option<AllRates> {
        let all = self.meters.iter().map(|(id, it)| (*id, it.rates()));
        let busy = all.filter(|it| it.1 != Rates::default());
        self.knows_rates(now, image)
            .then(|| AllRates(busy.collect()))
    }

    /// The cluster for the planner, with these partitions in their order.
    pub(crate) fn cluster<'a>(
        &self,
        image: &'a MetadataImage,
        of: impl Iterator<Item = (TopicPartition, &'a PartitionImage)>,
    ) -> Cluster<'a> {
        let nodes = image.brokers().map(|it| Node {
            id: it.node_id,
            rack: it.rack.as_deref(),
            state: state_of(image, it),
            free_bytes: self.disk(image, it.node_id).map(Disk::free_bytes),
        });
        let (mut partitions, mut topic) = (Vec::new(), (0, None));
        for (id, state) in of {
            if topic.1.replace(id.topic_id) != Some(id.topic_id) {
                topic.0 += 1;
            }
            let meter = self.meters.get(&id);
            partitions.push(Partition {
                topic: topic.0,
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
    /// If the `former` report of the leader lacked the partition, its counters have begun since.
    fn new(now: Mono, former: Option<Mono>, mut sample: PartitionSample) -> Self {
        if former.is_some() {
            (sample.bytes_in, sample.bytes_out) = (0, 0);
        }
        Self {
            sample,
            at: former.unwrap_or(now),
            sums: [0; 3],
            recent: [0; 3],
        }
    }

    fn take(&mut self, now: Mono, sample: PartitionSample) {
        let last = std::mem::replace(&mut self.sample, sample);
        let passed = now.since(std::mem::replace(&mut self.at, now));
        let passed_ms = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX);
        let new = if last.leader_epoch == sample.leader_epoch {
            let written = sample.bytes_in.saturating_sub(last.bytes_in);
            let read = sample.bytes_out.saturating_sub(last.bytes_out);
            self.recent = [passed_ms, written, read];
            self.recent
        } else {
            // Without this interval, the past would count for more in the partitions that have moved than in the others.
            let [recent_ms, ..] = self.recent;
            let ms = passed_ms.min(recent_ms.saturating_mul(MOST_REPEATS));
            (self.recent).map(|it| it.saturating_mul(ms) / recent_ms.max(1))
        };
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
