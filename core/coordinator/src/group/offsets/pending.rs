//! Offsets that open transactions have committed (KIP-447).
//!
//! Of several records for one partition, the last one in the log counts, whichever transaction ends last. Compaction keeps
//! that record, so a load must come to the same result with and without the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::ProducerId;

use crate::group::offsets::record::OffsetValue;

/// Group, topic and partition.
pub(crate) type OffsetKey = (Arc<str>, Arc<str>, i32);

/// The pending offsets of one group by topic and partition, each list in the order of the log.
pub(crate) type GroupPending = BTreeMap<Arc<str>, BTreeMap<i32, Vec<PendingOffset>>>;

/// The pending offsets of all groups. No map or list in here is empty.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    by_group: BTreeMap<Arc<str>, GroupPending>,
    /// Where the offsets of each producer are. A key stays until the marker, also if a tombstone has taken its offset.
    keys: BTreeMap<ProducerId, BTreeSet<OffsetKey>>,
}

/// The newest offset that one transaction has for one partition.
#[derive(Debug)]
pub(crate) struct PendingOffset {
    producer_id: ProducerId,
    value: OffsetValue,
    /// A later record for the partition has become valid.
    is_overtaken: bool,
}

impl Pending {
    /// The pending offsets of a group, if it has any.
    pub(crate) fn of_group(&self, group_id: &str) -> Option<&GroupPending> {
        self.by_group.get(group_id)
    }

    /// The pending offsets of a partition.
    pub(crate) fn values(
        &self,
        group_id: &str,
        topic: &str,
        partition: i32,
    ) -> impl Iterator<Item = &OffsetValue> {
        let list = (self.of_group(group_id)).and_then(|topics| topics.get(topic)?.get(&partition));
        list.into_iter().flatten().map(|pending| &pending.value)
    }

    /// Whether an open transaction has an offset for the partition.
    pub(crate) fn has(&self, group_id: &str, topic: &str, partition: i32) -> bool {
        self.values(group_id, topic, partition).next().is_some()
    }

    /// A transaction commits an offset.
    pub(crate) fn add(&mut self, producer_id: ProducerId, key: OffsetKey, value: OffsetValue) {
        (self.keys.entry(producer_id).or_default()).insert(key.clone());
        let (group_id, topic, partition) = key;
        let partitions = (self.by_group.entry(group_id).or_default().entry(topic)).or_default();
        let list = partitions.entry(partition).or_default();
        list.retain(|pending| pending.producer_id != producer_id);
        list.push(PendingOffset {
            producer_id,
            value,
            is_overtaken: false,
        });
    }

    /// A plain commit wins over all that is pending. The partition stays unstable until the transactions end.
    pub(crate) fn overtake(&mut self, group_id: &str, topic: &str, partition: i32) {
        self.change(group_id, topic, partition, |list| overtake(list));
    }

    /// A tombstone removes all that is pending.
    pub(crate) fn remove(&mut self, group_id: &str, topic: &str, partition: i32) {
        self.change(group_id, topic, partition, Vec::clear);
    }

    /// A transaction ends. Returns each partition that it had an offset for, with the offset if that is valid now.
    pub(crate) fn end(
        &mut self,
        producer_id: ProducerId,
        is_committed: bool,
    ) -> Vec<(OffsetKey, Option<OffsetValue>)> {
        let take = |list: &mut Vec<PendingOffset>| {
            let place = list.iter().position(|it| it.producer_id == producer_id)?;
            let ended = list.remove(place);
            if !is_committed || ended.is_overtaken {
                return None;
            }
            overtake(list.split_at_mut(place).0);
            Some(ended.value)
        };
        let keys = self.keys.remove(&producer_id).unwrap_or_default();
        let ended = keys.into_iter().map(|key| {
            let valid = self.change(&key.0, &key.1, key.2, take).flatten();
            (key, valid)
        });
        ended.collect()
    }

    /// Changes the list of a partition, if it has one.
    fn change<T>(
        &mut self,
        group_id: &str,
        topic: &str,
        partition: i32,
        change: impl FnOnce(&mut Vec<PendingOffset>) -> T,
    ) -> Option<T> {
        let topics = self.by_group.get_mut(group_id)?;
        let partitions = topics.get_mut(topic)?;
        let list = partitions.get_mut(&partition)?;
        assert!(!list.is_empty(), "an empty list makes offsets unstable");
        let result = change(list);
        if list.is_empty() {
            partitions.remove(&partition);
        }
        if partitions.is_empty() {
            topics.remove(topic);
        }
        if topics.is_empty() {
            self.by_group.remove(group_id);
        }
        Some(result)
    }
}

fn overtake(earlier: &mut [PendingOffset]) {
    for pending in earlier {
        pending.is_overtaken = true;
    }
}
