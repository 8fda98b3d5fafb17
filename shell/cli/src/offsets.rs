//! Offsets of partitions, from their leaders.

use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::{BrokerId, ListOffsetsRequest};

use crate::client::{Client, Target, wire_name};
use crate::consume::Isolation;
use crate::error::{CliError, is_transient};
use crate::retry::Retry;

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
    let mut retry = Retry::within(client.timeout());
    loop {
        let leader = client.leader(topic, index)?;
        let code = match client.call(Target::Broker(leader), &request) {
            Ok(answer) => {
                let found = answer
                    .topics
                    .first()
                    .and_then(|topic| topic.partitions.first());
                match found {
                    Some(found) if found.error_code == ErrorCode::None.code() => {
                        return Ok(Offset(found.offset));
                    }
                    Some(found) => found.error_code,
                    None => ErrorCode::UnknownServerError.code(),
                }
            }
            // Asking twice does no harm.
            Err(error) if !error.nothing_was_sent() && !error.is_nobody() => return Err(error),
            Err(error) => {
                if !retry.again() {
                    return Err(error);
                }
                client.forget_topic(topic);
                continue;
            }
        };
        if !is_transient(code) || !retry.again() {
            let what = format!("find the offsets of {topic} [{}]", index.0);
            return Err(CliError::refused(what, code, None));
        }
        client.forget_topic(topic);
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
