//! The way to the coordinator of a group.

use chronik_client_core::calls::{self, CoordinatorKind, GroupOffsets, PartitionName};
use chronik_client_core::{Call, Target, is_transient};
use chronik_model::{NodeId, TopicId};
use chronik_protocol::messages::{ConsumerProtocolAssignment, Decodable};

use crate::client::Client;
use crate::error::{ClientError, ClientResult, OrRefused};
use crate::retry::Retry;

/// The broker that coordinates the group.
pub(crate) fn find_coordinator(client: &mut Client, group: &str) -> ClientResult<NodeId> {
    let call = calls::find_coordinator(CoordinatorKind::Group, group);
    let what = format!("find the coordinator of group {group}");
    Retry::within(client.timeout()).run(ClientError::is_transient, |_| {
        let (node, address) = client.ask_any(&call)?.or_refused(&what)?;
        client.note_coordinator(group, node, address);
        Ok(node)
    })
}

/// Asks the group's coordinator, and again while it is moving or loading; `codes` are those of the
/// answer.
pub fn call_coordinator<C: Call>(
    client: &mut Client,
    group: &str,
    request: &C,
    codes: impl Fn(&C::Answer) -> Vec<i16>,
) -> ClientResult<C::Answer> {
    let is_moving = |outcome: &ClientResult<C::Answer>| match outcome {
        Ok(answer) => codes(answer).into_iter().any(is_transient),
        Err(error) => error.nothing_was_sent(),
    };
    Retry::within(client.timeout()).repeat(is_moving, |is_repeat| {
        if is_repeat {
            client.forget_coordinators();
        }
        let known = client.known_coordinator(group);
        let coordinator = known.map_or_else(|| find_coordinator(client, group), Ok)?;
        client.call(Target::Broker(coordinator), request)
    })
}

/// What a group has committed in these partitions. Those of a topic that its coordinator does not have are left out.
pub fn committed_by_id(
    client: &mut Client,
    group: &str,
    partitions: &[(TopicId, PartitionName)],
) -> ClientResult<GroupOffsets> {
    let call = calls::fetch_offsets_by_id(group, partitions);
    call_coordinator(client, group, &call, GroupOffsets::codes)
}

/// Partitions in the bytes that consumers send each other, two bytes of version first. Bytes that
/// say nothing to us are somebody else's business.
pub fn assigned_partitions(bytes: &bytes::Bytes) -> Option<Vec<(String, i32)>> {
    let (version, mut rest) = bytes.split_first_chunk::<2>()?;
    let newest = 3;
    let version = i16::from_be_bytes(*version).clamp(0, newest);
    let decoded = ConsumerProtocolAssignment::decode(&mut rest, version).ok()?;
    let topics = decoded.assigned_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| (topic.topic.to_string(), *index))
    });
    Some(partitions.collect())
}
