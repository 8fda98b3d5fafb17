//! Batches of partitions, from their leaders.

use std::time::Duration;

use chronik_model::{Offset, PartitionIndex, ProducerId, TopicName};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::fetch_response::PartitionData;
use chronik_protocol::messages::{BrokerId, FetchRequest};
use chronik_search::Aborted;

use crate::client::wire_name;

/// A Fetch of these partitions from these offsets, without a session.
pub fn fetch_request(
    name: &TopicName,
    from: impl IntoIterator<Item = (PartitionIndex, Offset)>,
    partition_max_bytes: i32,
    wait: Duration,
) -> FetchRequest {
    let mut topic = FetchTopic::default();
    topic.topic = wire_name(name);
    for (index, offset) in from {
        let mut partition = FetchPartition::default();
        partition.partition = index.0;
        partition.fetch_offset = offset.0;
        partition.partition_max_bytes = partition_max_bytes;
        topic.partitions.push(partition);
    }
    let mut request = FetchRequest::default();
    request.replica_id = BrokerId(-1);
    request.max_wait_ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
    request.min_bytes = 1;
    request.max_bytes = FETCH_MAX_BYTES;
    request.session_epoch = NO_SESSION;
    request.topics = vec![topic];
    request
}

/// The aborted transactions among the batches of a partition. Only a `read_committed` Fetch is told of any.
#[must_use]
pub fn aborted_in(data: &PartitionData) -> Vec<Aborted> {
    let listed = data.aborted_transactions.iter().flatten();
    let aborted = listed.map(|it| Aborted {
        producer_id: ProducerId(it.producer_id.0),
        first_offset: Offset(it.first_offset),
    });
    aborted.collect()
}

/// Fetch without a session (KIP-227): every request names its partitions.
const NO_SESSION: i32 = -1;

const FETCH_MAX_BYTES: i32 = 16 << 20;
