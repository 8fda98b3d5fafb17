//! RegisterBroker: a broker process begins its life (KIP-631).

use chronik_model::{BrokerEpoch, ErrorCode, NodeId, Offset};

use crate::cause::Cause;
use crate::controller::{Context, Outcome};
use crate::image::{BrokerImage, MetadataImage, PartitionImage};
use crate::record::{BrokerRegistered, MetadataRecord, PartitionRecord};
use crate::request::{ControllerReply, RegisterBroker, RequestError};

/// `next_offset` is where the record will be, which makes it the broker's epoch.
pub(crate) fn register(
    context: &Context<'_>,
    request: &RegisterBroker,
    next_offset: Offset,
) -> Outcome {
    let refused = |error| Outcome::unchanged(ControllerReply::RegisterBroker(Err(error)));
    if let Err(error) = check(context, request) {
        return refused(error);
    }
    let existing = context.image.broker(request.node_id);
    if let Some(existing) = existing.filter(|existing| is_retry(existing, request)) {
        return Outcome::unchanged(ControllerReply::RegisterBroker(Ok(existing.epoch)));
    }
    let record = MetadataRecord::BrokerRegistered(BrokerRegistered {
        node_id: request.node_id,
        incarnation: request.incarnation,
        endpoints: request.endpoints.clone(),
        rack: request.rack.clone(),
        broker_epoch: None,
        directory: request.directory,
    });
    // In a cluster the broker is fenced until it has caught up with this entry, and says so.
    let fenced = context
        .settings
        .failover
        .map(|_| MetadataRecord::BrokerChanged {
            node_id: request.node_id,
            fenced: Some(Cause::Restarted),
        });
    let mut records = Vec::new();
    if fenced.is_none() && context.image.members().is_some() {
        records.extend(lead_alone(context.image, request.node_id));
    }
    records.extend([record].into_iter().chain(fenced));
    Outcome {
        records,
        reply: ControllerReply::RegisterBroker(Ok(BrokerEpoch(next_offset.0))),
    }
}

/// The last node of a cluster gave up its partitions when it stopped, and a standalone server has no elections. The
/// registration that follows starts their leader epochs.
fn lead_alone(image: &MetadataImage, node_id: NodeId) -> impl Iterator<Item = MetadataRecord> {
    let vacant = image
        .partitions()
        .filter(|(_, state)| state.leader.is_none());
    vacant.map(move |(partition, state)| {
        MetadataRecord::PartitionChanged(PartitionRecord {
            topic_id: partition.topic_id,
            partition: partition.partition,
            state: PartitionImage {
                partition_epoch: state.partition_epoch.next(),
                ..PartitionImage::new(vec![node_id], state.leader_epoch)
            },
        })
    })
}

/// A node becomes a member first, and then a broker. It asks again after this error.
pub(crate) fn check_member(
    image: &MetadataImage,
    request: &RegisterBroker,
) -> Result<(), RequestError> {
    let is_admitted = image.members().is_none_or(|members| {
        let member = members.get(request.node_id);
        member.is_some_and(|it| it.is_broker() && it.directory == request.directory)
    });
    if is_admitted {
        return Ok(());
    }
    let message = format!(
        "node {} is no member with this data directory",
        request.node_id.0
    );
    Err(RequestError::new(
        ErrorCode::DuplicateBrokerRegistration,
        message,
    ))
}

fn check(context: &Context<'_>, request: &RegisterBroker) -> Result<(), RequestError> {
    if request.node_id.0 < 0 {
        let message = format!("node id {} is negative", request.node_id.0);
        return Err(RequestError::new(ErrorCode::InvalidRegistration, message));
    }
    if context.image.cluster_id() != Some(&*request.cluster_id) {
        let message = format!(
            "the broker belongs to cluster {}, this is {}",
            request.cluster_id,
            context.image.cluster_id().unwrap_or("not yet a cluster")
        );
        return Err(RequestError::new(ErrorCode::InconsistentClusterId, message));
    }
    match context.image.broker(request.node_id) {
        Some(existing) if !may_replace(context, existing, request) => {
            let message = format!(
                "another process is registered as broker {}: give each node its own node id, and start a node that was there before with the data directory that it had",
                request.node_id.0
            );
            Err(RequestError::new(
                ErrorCode::DuplicateBrokerRegistration,
                message,
            ))
        }
        Some(_) | None => Ok(()),
    }
}

/// Only one process at a time has a data directory: who comes with the same one follows the process that registered before
/// it. A broker that is alone says nothing of its directory, and is its own controller.
fn may_replace(context: &Context<'_>, existing: &BrokerImage, request: &RegisterBroker) -> bool {
    let is_same_directory = match (existing.directory, request.directory) {
        (Some(known), Some(own)) => known == own,
        _ => request.node_id == context.node_id,
    };
    existing.incarnation == request.incarnation || is_same_directory || !existing.is_live()
}

/// Whether the first answer got lost and the broker asks again.
fn is_retry(existing: &BrokerImage, request: &RegisterBroker) -> bool {
    existing.incarnation == request.incarnation
        && existing.endpoints == request.endpoints
        && existing.rack == request.rack
}
