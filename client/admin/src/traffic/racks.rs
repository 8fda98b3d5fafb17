//! The bytes that each topic moves between racks, summed over the nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{Client, ClientResult};
use chronik_model::staging::{DirectCause, RackBytes};
use chronik_protocol::own::traffic::{RackTotals, Subject};
use serde::{Serialize, Serializer};

use super::{read_all, read_twice};

/// What one topic has moved, in bytes of batches.
#[derive(Debug, Default, Serialize)]
pub struct RackTraffic {
    /// Null for the sum of all topics.
    pub topic: Option<String>,
    /// From producers to leaders in other racks.
    pub produced: u64,
    /// From leaders to followers in other racks.
    pub replicated: u64,
    /// To consumers in other racks.
    pub consumed: u64,
    /// From and to clients whose rack is unknown. Any of them may have crossed racks.
    pub unknown_rack: u64,
    /// What has not crossed racks, because staging had brought it there.
    pub saved: u64,
    /// What replicas in other racks had to be sent although the topic is staged, by the cause.
    #[serde(serialize_with = "by_name")]
    pub direct: BTreeMap<DirectCause, u64>,
}

/// The traffic of all topics that the caller may describe.
#[derive(Debug, Serialize)]
pub struct ClusterTraffic {
    /// Those that have moved the most come first.
    pub topics: Vec<RackTraffic>,
    /// Their sum.
    pub total: RackTraffic,
    /// The nodes whose figures are missing.
    pub silent_nodes: Vec<i32>,
}

type Counted = (String, RackBytes, u64);

/// The traffic during `span`, which this waits for. Without one it is that since the start of each node.
///
/// # Errors
/// Those of [`super::measure`].
pub fn measure(client: &mut Client, span: Option<Duration>) -> ClientResult<ClusterTraffic> {
    let Some(span) = span else {
        return sum_of(client, |it| it.count.total);
    };
    let (readings, silent) = read_twice::<RackTotals>(client, Subject::Racks, span)?;
    let mut counted = Vec::new();
    for (before, after) in readings {
        let mut earlier = BTreeMap::new();
        earlier
            .extend((before.rows.iter()).map(|it| ((it.topic.as_str(), it.kind), it.count.total)));
        for RackTotals { topic, kind, count } in after.rows {
            let then = earlier.get(&(topic.as_str(), kind)).copied().unwrap_or(0);
            // A count falls if the node has restarted, or the topic was created again.
            let bytes = count.total.checked_sub(then).unwrap_or(count.total);
            counted.push((topic, kind, bytes));
        }
    }
    Ok(ClusterTraffic::of(counted, silent))
}

/// The traffic of staged topics in the last one to two minutes.
pub(crate) fn recent(client: &mut Client) -> ClientResult<ClusterTraffic> {
    sum_of(client, |it| it.count.recent)
}

fn sum_of(client: &mut Client, bytes: fn(&RackTotals) -> u64) -> ClientResult<ClusterTraffic> {
    let (readings, silent) = read_all::<RackTotals>(client, Subject::Racks)?;
    let rows = readings.into_iter().flat_map(|it| it.rows);
    let counted = rows.map(|it| {
        let bytes = bytes(&it);
        (it.topic, it.kind, bytes)
    });
    Ok(ClusterTraffic::of(counted.collect(), silent))
}

impl ClusterTraffic {
    fn of(counted: Vec<Counted>, silent_nodes: Vec<i32>) -> Self {
        let (mut sums, mut total) = (BTreeMap::<_, RackTraffic>::new(), RackTraffic::default());
        for (topic, kind, bytes) in counted.into_iter().filter(|it| it.2 > 0) {
            sums.entry(topic).or_default().add(kind, bytes);
            total.add(kind, bytes);
        }
        let named = |(topic, sum)| RackTraffic {
            topic: Some(topic),
            ..sum
        };
        let mut topics = Vec::from_iter(sums.into_iter().map(named));
        topics.sort_by_key(|it| std::cmp::Reverse(it.crossed().saturating_add(it.unknown_rack)));
        Self {
            topics,
            total,
            silent_nodes,
        }
    }
}

impl RackTraffic {
    /// The bytes that are known to have crossed racks.
    #[must_use]
    pub const fn crossed(&self) -> u64 {
        (self.produced.saturating_add(self.replicated)).saturating_add(self.consumed)
    }

    /// The direct bytes of all causes.
    #[must_use]
    pub fn direct_bytes(&self) -> u64 {
        self.direct.values().copied().fold(0, u64::saturating_add)
    }

    /// The causes with their bytes, the main one first.
    #[must_use]
    pub fn causes(&self) -> Vec<(DirectCause, u64)> {
        let mut causes = Vec::from_iter(self.direct.iter().map(|(cause, it)| (*cause, *it)));
        causes.sort_by_key(|it| std::cmp::Reverse(it.1));
        causes
    }

    fn add(&mut self, kind: RackBytes, bytes: u64) {
        let sum = match kind {
            RackBytes::Produced => &mut self.produced,
            RackBytes::Replicated => &mut self.replicated,
            RackBytes::Consumed => &mut self.consumed,
            RackBytes::UnknownRack => &mut self.unknown_rack,
            RackBytes::Staged => &mut self.saved,
            RackBytes::Direct(cause) => self.direct.entry(cause).or_default(),
        };
        *sum = sum.saturating_add(bytes);
    }
}

fn by_name<S: Serializer>(direct: &BTreeMap<DirectCause, u64>, out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(direct.iter().map(|(cause, bytes)| (cause.name(), bytes)))
}
