//! Offsets of many partitions, with one request to each leader for each mark.

use std::collections::BTreeMap;

use chronik_client::{Client, ClientResult, list_offset};
use chronik_client_core::calls::PartitionName;
use chronik_model::{IntoBTree, Offset, PartitionIndex, TopicName};

use crate::brokers::{Brokers, Leaders};

/// Offsets for a command that needs those of many partitions. The first question about a mark is asked for all of them.
#[derive(Debug)]
pub(crate) struct KnownOffsets {
    leaders: Leaders,
    brokers: Brokers,
    told: BTreeMap<i64, BTreeMap<PartitionName, (i64, i64)>>,
}

impl KnownOffsets {
    pub(crate) fn of(leaders: Leaders) -> Self {
        Self {
            leaders,
            brokers: Brokers::default(),
            told: BTreeMap::new(),
        }
    }

    /// # Errors
    /// Those of [`Client::call`].
    pub(crate) fn of_partitions(
        client: &mut Client,
        names: &[PartitionName],
    ) -> ClientResult<Self> {
        client.learn_topics(names.iter().map(|it| &it.0))?;
        let leaders = (names.iter()).map(|it| (it.clone(), client.known_leader(&it.0, it.1)));
        Ok(Self::of(leaders.into_btree()))
    }

    /// The same as [`list_offset`], which finds out what is wrong with a partition whose leader has not told.
    pub(crate) fn require(
        &mut self,
        client: &mut Client,
        (name, index): (&TopicName, PartitionIndex),
        timestamp: i64,
    ) -> ClientResult<Offset> {
        let ask = || self.brokers.offsets(client, &self.leaders, timestamp);
        let told = self.told.entry(timestamp).or_insert_with(ask);
        match told.get(&(name.clone(), index)) {
            Some((offset, _)) => Ok(Offset(*offset)),
            None => list_offset(client, name, index, timestamp),
        }
    }
}
