//! Offsets of partitions, from their leaders.

use std::collections::BTreeMap;

use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::{BrokerId, ListOffsetsRequest};

use crate::args::Isolation;
use crate::client::{Client, IfMissing, Partition, Target, wire_name};
use crate::error::{CliError, check};

/// The high watermark.
pub const LATEST: i64 = -1;
/// The log start offset.
pub const EARLIEST: i64 = -2;

/// The offset for a time in ms, or for [`LATEST`] or [`EARLIEST`]; -1 where no record is that young.
///
/// # Errors
/// Those of [`Client::leader`] and [`Client::call`].
pub fn list_offset(
    client: &mut Client,
    topic: &TopicName,
    index: PartitionIndex,
    timestamp: i64,
) -> Result<Offset, CliError> {
    list_offset_as(client, topic, index, timestamp, Isolation::ReadUncommitted)
}

/// The same for a reader of this isolation level. Under `read_committed`, [`LATEST`] is the last stable offset.
///
/// # Errors
/// As [`list_offset`].
pub fn list_offset_as(
    client: &mut Client,
    topic: &TopicName,
    index: PartitionIndex,
    timestamp: i64,
    isolation: Isolation,
) -> Result<Offset, CliError> {
    let mut request = list_offsets_request(topic, &[index], timestamp);
    request.isolation_level = isolation.code();
    // Asking twice does no harm.
    client.ask_leader(topic, index, CliError::is_nobody, |client, leader| {
        let answer = client.call(leader, &request)?;
        let found = answer.topics.iter().flat_map(|it| &it.partitions).next();
        let left_out = (ErrorCode::UnknownServerError.code(), -1);
        let (code, offset) = found.map_or(left_out, |it| (it.error_code, it.offset));
        let what = format_args!("find the offsets of {topic} [{}]", index.0);
        check(code, None, what).map(|()| Offset(offset))
    })
}

/// [`list_offset`] for many partitions, with one request to each leader and no second attempt. A partition without an
/// answer is left out.
pub fn offsets_at_once(
    client: &mut Client,
    topic: &TopicName,
    partitions: &[Partition],
    timestamp: i64,
) -> BTreeMap<PartitionIndex, Offset> {
    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for partition in partitions {
        if let Some(leader) = partition.leader {
            by_leader.entry(leader).or_default().push(partition.index);
        }
    }
    let mut found = BTreeMap::new();
    for (leader, indexes) in by_leader {
        let request = list_offsets_request(topic, &indexes, timestamp);
        let answer = client.call(Target::Broker(leader), &request);
        let topics = answer.into_iter().flat_map(|it| it.topics);
        let told = topics.flat_map(|it| it.partitions);
        let told = told.filter(|it| it.error_code == ErrorCode::None.code());
        found.extend(told.map(|it| (PartitionIndex(it.partition_index), Offset(it.offset))));
    }
    found
}

/// Offsets for a command that needs those of many partitions. The first question about a topic is asked for all of them.
#[derive(Debug, Default)]
pub(crate) struct KnownOffsets(BTreeMap<(TopicName, i64), BTreeMap<PartitionIndex, Offset>>);

impl KnownOffsets {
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

/// Asks for the same time in these partitions.
pub fn list_offsets_request(
    topic: &TopicName,
    indexes: &[PartitionIndex],
    timestamp: i64,
) -> ListOffsetsRequest {
    let mut wanted = ListOffsetsTopic::default();
    wanted.name = wire_name(topic);
    for index in indexes {
        let mut partition = ListOffsetsPartition::default();
        partition.partition_index = index.0;
        partition.timestamp = timestamp;
        wanted.partitions.push(partition);
    }
    let mut request = ListOffsetsRequest::default();
    request.replica_id = BrokerId(-1);
    request.topics = vec![wanted];
    request
}
