//! Offsets of partitions, asked for one topic at a time.

use std::collections::BTreeMap;

use chronik_client::{Client, ClientResult, IfMissing, list_offset, offsets_at_once};
use chronik_model::{Offset, PartitionIndex, TopicName};

/// Offsets for a command that needs those of many partitions. The first question about a topic is asked for all of them.
#[derive(Debug, Default)]
pub(crate) struct KnownOffsets(BTreeMap<(TopicName, i64), BTreeMap<PartitionIndex, Offset>>);

impl KnownOffsets {
    /// The same as [`list_offset`].
    pub(crate) fn require(
        &mut self,
        client: &mut Client,
        (name, index): (&TopicName, PartitionIndex),
        timestamp: i64,
    ) -> ClientResult<Offset> {
        let found = self.get(client, (name, index), timestamp);
        found.map_or_else(|| list_offset(client, name, index, timestamp), Ok)
    }

    /// `None` where [`list_offset`] has to find out what is wrong.
    pub(crate) fn get(
        &mut self,
        client: &mut Client,
        (name, index): (&TopicName, PartitionIndex),
        timestamp: i64,
    ) -> Option<Offset> {
        let ask = || match client.topic(name, IfMissing::Fail) {
            Ok(topic) => offsets_at_once(client, name, &topic.partitions, timestamp),
            Err(_) => BTreeMap::new(),
        };
        let known = self.0.entry((name.clone(), timestamp)).or_insert_with(ask);
        known.get(&index).copied()
    }
}
