//! The bytes of a partition's state.

use chronik_model::{LeaderEpoch, NodeId, PartitionIndex};

use super::{CLUSTER_VERSION, MOVE_VERSION, PartitionRecord};
use crate::cause::Cause;
use crate::codec::{DecodeError, Reader, Writer};
use crate::image::{PartitionEpoch, PartitionImage};
use crate::moves::Move;

pub(super) const fn has_move_fields(state: &PartitionImage) -> bool {
    state.moving.is_some() || state.is_short
}

pub(super) fn has_failover_fields(state: &PartitionImage) -> bool {
    state.cause != Cause::Created || !state.elr.is_empty() || !state.crashed.is_empty()
}

pub(super) fn encode_partition(partition: &PartitionRecord, out: &mut Writer) {
    out.raw(&partition.topic_id.0);
    out.i32(partition.partition.0);
    let state = &partition.state;
    out.i32(state.leader.map_or(NO_NODE, |leader| leader.0));
    out.i32(state.leader_epoch.0);
    out.i32(state.partition_epoch.0);
    out.node_ids(&state.replicas);
    out.node_ids(&state.isr);
    if has_failover_fields(state) || has_move_fields(state) {
        out.node_ids(&state.elr);
        out.node_ids(&state.crashed);
        state.cause.encode(out);
    }
    if has_move_fields(state) {
        out.bool(state.is_short);
        out.bool(state.moving.is_some());
        if let Some(moving) = &state.moving {
            moving.encode(out);
        }
    }
}

pub(super) fn decode_partition(
    version: u8,
    body: &mut Reader<'_>,
) -> Result<PartitionRecord, DecodeError> {
    let (topic_id, partition) = (body.topic_id()?, PartitionIndex(body.i32()?));
    let mut state = PartitionImage {
        leader: Some(body.i32()?)
            .filter(|leader| *leader != NO_NODE)
            .map(NodeId),
        leader_epoch: LeaderEpoch(body.i32()?),
        partition_epoch: PartitionEpoch(body.i32()?),
        replicas: body.node_ids()?,
        isr: body.node_ids()?,
        elr: Vec::new(),
        crashed: Vec::new(),
        cause: Cause::Created,
        moving: None,
        is_short: false,
    };
    if version >= CLUSTER_VERSION {
        state.elr = body.node_ids()?;
        state.crashed = body.node_ids()?;
        state.cause = Cause::decode(body.u8()?)?;
    }
    if version >= MOVE_VERSION {
        state.is_short = body.bool("short")?;
        if body.bool("moving")? {
            state.moving = Some(Move::decode(body)?.into());
        }
    }
    Ok(PartitionRecord {
        topic_id,
        partition,
        state,
    })
}

const NO_NODE: i32 = -1;
