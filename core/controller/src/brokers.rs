//! RegisterBroker: a broker process begins its life (KIP-631).

use chronik_model::{BrokerEpoch, ErrorCode, Offset};

use crate::cause::Cause;
use crate::controller::{Context, Outcome};
use crate::image::BrokerImage;
use crate::record::{BrokerRegistered, MetadataRecord};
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
    Outcome {
        records: [record].into_iter().chain(fenced).collect(),
        reply: ControllerReply::RegisterBroker(Ok(BrokerEpoch(next_offset.0))),
    }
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
