//! AlterPartitionReassignments and ElectLeaders. Each partition succeeds or fails on its own.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{ErrorCode, IntoBTree, NodeId, TopicPartition};

use super::Move;
use crate::cause::Cause;
use crate::controller::{Context, Outcome};
use crate::failover::draft::Draft;
use crate::image::PartitionImage;
use crate::placement::check_replicas;
use crate::request::{ControllerReply, RequestError};

/// Partitions to move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassign {
    /// Each with its new replicas, or with `None` to cancel its move.
    pub partitions: Vec<(TopicPartition, Option<Vec<NodeId>>)>,
    /// Whether a partition may get another number of replicas (KIP-860).
    pub may_change_factor: bool,
    /// For [`Move::throttle`]. With `None` a move under way keeps its own.
    pub throttle: Option<u64>,
}

/// Partitions that are to get another leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectLeaders {
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
    /// Elects the best replica that runs where nobody leads. Otherwise the first replica is elected, if it is in sync.
    pub is_unclean: bool,
}

/// A move that does not fit is refused, because Kafka's tools could not tell why it waits.
pub(crate) fn reassign(context: &Context<'_>, request: &Reassign) -> Outcome {
    let (mut draft, mut reply) = try_moves(context, request, &BTreeMap::new());
    let gets_copy = |partition: &TopicPartition| {
        let [old, new] = [context.image, draft.image()].map(|it| it.partition(*partition));
        let mut states = old.zip(new).into_iter();
        states.any(|(old, new)| new.waiting().any(|it| !old.target().contains(&it)))
    };
    let asked = request.partitions.iter().map(|it| it.0);
    let new: BTreeSet<_> = asked.filter(gets_copy).into_btree();
    if let Some(failover) = context.failover.filter(|_| !new.is_empty()) {
        let misfits = failover.misfits(draft.image(), &new);
        if !misfits.is_empty() {
            (draft, reply) = try_moves(context, request, &misfits);
        }
    }
    Outcome {
        reply,
        records: draft.into_records(),
    }
}

fn try_moves(
    context: &Context<'_>,
    request: &Reassign,
    refused: &BTreeMap<TopicPartition, RequestError>,
) -> (Draft, ControllerReply) {
    let mut draft = Draft::on(context.image);
    let all = request.partitions.iter();
    let results = all.map(
        |(partition, target)| match (refused.get(partition), target) {
            (Some(error), _) => Err(error.clone()),
            (None, Some(target)) => begin(context, &mut draft, *partition, target, request),
            (None, None) => cancel(&mut draft, *partition),
        },
    );
    let reply = ControllerReply::Partitions(results.collect());
    (draft, reply)
}

pub(crate) fn elect_leaders(context: &Context<'_>, request: &ElectLeaders) -> Outcome {
    let mut draft = Draft::on(context.image);
    let results = request.partitions.iter().map(|partition| {
        if request.is_unclean {
            elect_unclean(context, &mut draft, *partition)
        } else {
            elect_preferred(&mut draft, *partition)
        }
    });
    Outcome {
        reply: ControllerReply::Partitions(results.collect()),
        records: draft.into_records(),
    }
}

fn begin(
    context: &Context<'_>,
    draft: &mut Draft,
    partition: TopicPartition,
    target: &[NodeId],
    request: &Reassign,
) -> Result<(), RequestError> {
    let state = find(draft, partition)?;
    check_replicas(draft.image(), target, &state.replicas)
        .map_err(|what| RequestError::new(ErrorCode::InvalidReplicaAssignment, what))?;
    let factor = state.target().len();
    if target.len() != factor && !request.may_change_factor {
        let message = format!(
            "the replication factor would change from {factor} to {}",
            target.len()
        );
        return Err(RequestError::new(
            ErrorCode::InvalidReplicationFactor,
            message,
        ));
    }
    if target.len() != factor {
        crate::teams::check_replicas(context.image, partition.topic_id, target.len())?;
    }
    let former = state.moving.as_deref();
    let new = Move {
        original: state.original().to_vec(),
        target: target.to_vec(),
        since_ms: former.map_or(context.now.wall_ms, |it| it.since_ms),
        throttle: request.throttle.or_else(|| former?.throttle),
        is_growth: former.is_some_and(|it| it.is_growth && it.target == target),
        is_balancing: former.is_some_and(|it| it.is_balancing && it.target == target),
    };
    // Without a leader there is nothing to copy, and an unclean election may need the new replicas.
    let waits =
        context.failover.is_some() && context.image.queues_copies() && state.leader.is_some();
    draft.change(partition, |state, min_isr| {
        // The operator has chosen a number of replicas.
        state.is_short &= target.len() == factor;
        state.begin_move(min_isr, new);
        if !waits {
            state.begin_copies(min_isr);
        }
    });
    Ok(())
}

fn cancel(draft: &mut Draft, partition: TopicPartition) -> Result<(), RequestError> {
    let state = find(draft, partition)?;
    if state.moving.is_none() {
        let message = "no replica of the partition is on the move";
        return Err(RequestError::new(
            ErrorCode::NoReassignmentInProgress,
            message,
        ));
    }
    if !state.can_cancel_move() {
        let message =
            "the original replicas may lack records: cancel when one of them is in sync again";
        return Err(RequestError::new(
            ErrorCode::InvalidReplicaAssignment,
            message,
        ));
    }
    draft.change(partition, PartitionImage::cancel_move);
    Ok(())
}

fn elect_preferred(draft: &mut Draft, partition: TopicPartition) -> Result<(), RequestError> {
    let state = find(draft, partition)?;
    if state.leader == state.replicas.first().copied() {
        let message = "the preferred replica leads already";
        return Err(RequestError::new(ErrorCode::ElectionNotNeeded, message));
    }
    let preferred = state.displaced().ok_or_else(|| {
        RequestError::new(
            ErrorCode::PreferredLeaderNotAvailable,
            "the preferred replica is not in sync",
        )
    })?;
    if let Some(demotion) = draft.image().demotion(preferred) {
        let message = format!(
            "the preferred replica is demoted ({}), and leads again once it is healthy",
            demotion.sickness
        );
        let code = ErrorCode::PreferredLeaderNotAvailable;
        return Err(RequestError::new(code, message));
    }
    draft.change(partition, |state, _| state.prefer(Cause::Operator));
    Ok(())
}

fn elect_unclean(
    context: &Context<'_>,
    draft: &mut Draft,
    partition: TopicPartition,
) -> Result<(), RequestError> {
    if find(draft, partition)?.leader.is_some() {
        return Err(RequestError::new(
            ErrorCode::ElectionNotNeeded,
            "there is a leader already",
        ));
    }
    if let Some(failover) = context.failover {
        failover.force_election(context.now.mono, draft, partition);
    }
    let state = find(draft, partition)?;
    let runs = |node: &NodeId| draft.image().live_epoch(*node).is_some();
    let message = match state.leader {
        Some(_) => return Ok(()),
        None if state.replicas.iter().any(runs) => {
            "the replicas that run have not reported a sound log yet: try again"
        }
        None => "no replica is available",
    };
    Err(RequestError::new(
        ErrorCode::EligibleLeadersNotAvailable,
        message,
    ))
}

fn find(draft: &Draft, partition: TopicPartition) -> Result<&PartitionImage, RequestError> {
    let unknown = || {
        RequestError::new(
            ErrorCode::UnknownTopicOrPartition,
            "there is no such partition",
        )
    };
    draft.image().partition(partition).ok_or_else(unknown)
}
