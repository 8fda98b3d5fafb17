//! What is counted for each partition: where it happens, under the lock that is held for it anyway.

use std::collections::BTreeMap;

use chronik_messages::{ClusterView, FetchedPart, Noted, NotedTraffic};
use chronik_model::batch::BatchHeader;
use chronik_model::{TopicId, TopicPartition};

use super::Replicas;

/// What went in and out of a partition in one leader epoch, or of a topic. Requests are counted once for each
/// partition that they name, as Kafka does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Records appended.
    pub records_in: u64,
    /// Bytes of batches appended.
    pub bytes_in: u64,
    /// Batches that producers sent.
    pub produces: u64,
    /// Those of them that were refused.
    pub failed_produces: u64,
    /// Bytes of batches that consumers got.
    pub bytes_out: u64,
    /// Reads for consumers.
    pub fetches: u64,
    /// Those of them that failed.
    pub failed_fetches: u64,
}

impl Traffic {
    /// The traffic of two partitions.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            records_in: self.records_in.wrapping_add(other.records_in),
            bytes_in: self.bytes_in.wrapping_add(other.bytes_in),
            produces: self.produces.wrapping_add(other.produces),
            failed_produces: self.failed_produces.wrapping_add(other.failed_produces),
            bytes_out: self.bytes_out.wrapping_add(other.bytes_out),
            fetches: self.fetches.wrapping_add(other.fetches),
            failed_fetches: self.failed_fetches.wrapping_add(other.failed_fetches),
        }
    }

    pub(crate) fn appended(&mut self, header: &BatchHeader, bytes: usize) {
        self.produces += 1;
        self.records_in += u64::from(header.record_count().unsigned_abs());
        self.bytes_in += bytes as u64;
    }

    const fn read(&mut self, failed: bool) {
        self.fetches += 1;
        self.failed_fetches += failed as u64;
    }

    const fn refused(&mut self) {
        self.produces += 1;
        self.failed_produces += 1;
    }
}

impl Replicas {
    pub(crate) fn count(&mut self, noted: &[Noted]) {
        for Noted { partition, what } in noted {
            match (*what, self.traffic_of(*partition)) {
                (NotedTraffic::Refused, Some(traffic)) => traffic.refused(),
                (NotedTraffic::Sent(bytes), Some(traffic)) => traffic.bytes_out += bytes,
                (NotedTraffic::Refused | NotedTraffic::Sent(_), None) => {}
                (NotedTraffic::Racks(kind, bytes), _) => {
                    self.count_rack_bytes(partition.topic_id, kind, bytes);
                }
            }
        }
    }

    pub(crate) fn count_read(&mut self, partition: TopicPartition, fetched: &FetchedPart) {
        if let Some(traffic) = self.traffic_of(partition) {
            traffic.read(!fetched.error.is_none());
        }
    }

    /// The traffic of each topic since the start.
    pub(crate) fn traffic(&self) -> BTreeMap<TopicId, Traffic> {
        let mut traffic = self.unled_traffic.clone();
        for (led, _) in self.all_led() {
            let sum = traffic.entry(led.partition.topic_id).or_default();
            *sum = sum.plus(led.traffic);
        }
        traffic
    }

    /// Forgets the traffic of topics that are deleted.
    pub(crate) fn forget_traffic(&mut self, view: &ClusterView) {
        let exists = |id| view.image.topic(id).is_some();
        self.unled_traffic.retain(|id, _| exists(*id));
        self.rack_counts.retain(exists);
    }

    #[cold]
    pub(super) fn unled_traffic_of(&mut self, topic: TopicId) -> &mut Traffic {
        self.unled_traffic.entry(topic).or_default()
    }

    fn traffic_of(&mut self, partition: TopicPartition) -> Option<&mut Traffic> {
        if let Some(&slot) = self.slots.get(&partition) {
            return self.partition_mut(slot).map(|led| &mut led.traffic);
        }
        let is_followed = self.logs.contains_key(&partition);
        is_followed.then(|| self.unled_traffic_of(partition.topic_id))
    }
}
