//! UnregisterBroker: a node leaves its cluster for good. The broker goes at once, its vote in the steps that follow.

use chronik_model::{ErrorCode, NodeId, TopicPartition};

use super::Member;
use crate::cause::Cause;
use crate::controller::Outcome;
use crate::image::{MetadataImage, PartitionImage};
use crate::record::{MetadataRecord, PartitionRecord};
use crate::request::{ControllerReply, RequestError};

pub(crate) fn unregister(image: &MetadataImage, node_id: NodeId) -> Outcome {
    match records(image, node_id) {
        Ok(records) => Outcome {
            records,
            reply: ControllerReply::UnregisterBroker(Ok(())),
        },
        Err(error) => Outcome::unchanged(ControllerReply::UnregisterBroker(Err(error))),
    }
}

fn records(image: &MetadataImage, node_id: NodeId) -> Result<Vec<MetadataRecord>, RequestError> {
    let id = node_id.0;
    let last = |what: &str| {
        refused(format!(
            "node {id} is the last {what}: add another one first"
        ))
    };
    let Some((members, member)) = image
        .members()
        .and_then(|all| Some((all, all.get(node_id)?)))
    else {
        return Err(match image.broker(node_id) {
            Some(_) => last("broker"),
            None => RequestError::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("node {id} is no member of this cluster"),
            ),
        });
    };
    if member.is_leaving {
        return Ok(Vec::new());
    }
    let others = || {
        members
            .nodes
            .iter()
            .filter(|it| it.node_id != node_id && it.directory.is_some())
    };
    if member.is_broker() && !others().any(Member::is_broker) {
        return Err(last("broker"));
    }
    if !others().any(Member::may_vote) {
        return Err(last("node with controller in process.roles"));
    }
    let leaving = Member {
        is_leaving: true,
        ..member.clone()
    };
    let mut records = vec![MetadataRecord::Members(members.with(leaving))];
    records.extend(drop_replicas(image, member)?);
    records.extend(
        image
            .broker(node_id)
            .map(|_| MetadataRecord::BrokerUnregistered { node_id }),
    );
    Ok(records)
}

/// Only the replicas that `cluster recover` has written off go with their node.
fn drop_replicas(
    image: &MetadataImage,
    member: &Member,
) -> Result<Vec<MetadataRecord>, RequestError> {
    let (node_id, id) = (member.node_id, member.node_id.0);
    let held = || {
        image
            .partitions()
            .filter(|(_, it)| it.replicas.contains(&node_id) || it.target().contains(&node_id))
    };
    let is_only = |state: &PartitionImage| {
        state.replicas == [node_id] || state.isr.iter().chain(&state.elr).eq([&node_id])
    };
    let only = || held().filter(|(_, state)| is_only(state)).map(|it| it.0);
    if let Some(names) = named(image, only()) {
        let heads = only().filter_map(|it| image.head_with_records(it));
        let way_out = match heads.map(|it| it.all.bytes).reduce(u64::saturating_add) {
            Some(bytes) => format!(
                "with --accept-data-loss if its disk is lost. The bucket keeps {bytes} bytes of them"
            ),
            None => "delete those topics".to_owned(),
        };
        return Err(refused(format!(
            "node {id} has the only complete copy of {names}, whose records would be lost: run `chronik cluster remove {id}` while the node runs, or {way_out}"
        )));
    }
    let kept = held().filter(|(_, state)| {
        member.directory.is_some() || state.moving.is_some() || state.is_eligible(node_id)
    });
    if let Some(names) = named(image, kept.map(|(partition, _)| partition)) {
        return Err(refused(format!(
            "node {id} still has replicas of {names}: `chronik cluster remove {id}` moves them away first"
        )));
    }
    let record = |(partition, state): (TopicPartition, &PartitionImage)| {
        let mut state = state.clone();
        state.replicas.retain(|node| *node != node_id);
        // As at the end of a move, a new epoch makes the leader forget the follower.
        state.set_leader(state.leader, Cause::Moved);
        state.partition_epoch = state.partition_epoch.next();
        MetadataRecord::PartitionChanged(PartitionRecord {
            topic_id: partition.topic_id,
            partition: partition.partition,
            state,
        })
    };
    Ok(held().map(record).collect())
}

/// The first partition by name, and how many follow; `None` if there is none.
fn named(
    image: &MetadataImage,
    mut partitions: impl Iterator<Item = TopicPartition>,
) -> Option<String> {
    let first = partitions.next()?;
    let name = format!(
        "{}-{}",
        image.topic(first.topic_id)?.name,
        first.partition.0
    );
    Some(match partitions.count() {
        0 => name,
        more => format!("{name} and {more} more"),
    })
}

fn refused(message: String) -> RequestError {
    RequestError::new(ErrorCode::InvalidRequest, message)
}
