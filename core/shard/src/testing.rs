//! Shards and inputs for the tests of this crate.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::MetadataDelta;
use chronik_messages::{
    Acks, ClusterView, ConnectionId, FetchPart, FetchParts, FrontendId, ProducePart, ShardId,
    ShardInput, ShardRequest, Ticket,
};
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec, ProducerState};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_storage::checkpoint::Vote;
use chronik_storage::journal::SealedFrame;
use chronik_storage::journal::frame::CommittedFrame;
use chronik_storage::store::StoreLimits;

use super::{Shard, ShardConfig};

/// The only shard of its node.
pub(crate) fn config() -> ShardConfig {
    ShardConfig {
        id: ShardId(0),
        count: 1,
        limits: StoreLimits::default(),
        next_log_id: 1,
        seed: 7,
    }
}

pub(crate) fn empty_shard() -> Shard {
    Shard::new(
        config(),
        chronik_memory::Memory::unlimited(),
        Vec::new(),
        Vote::default(),
    )
}

pub(crate) const fn first_partition(topic_id: TopicId) -> TopicPartition {
    TopicPartition {
        topic_id,
        partition: PartitionIndex(0),
    }
}

/// A view as a snapshot brings it.
pub(crate) fn whole_view(view: &Arc<ClusterView>) -> ShardInput {
    let everything = MetadataDelta {
        reset: true,
        ..MetadataDelta::default()
    };
    ShardInput::View(Arc::clone(view), Arc::new(everything))
}

pub(crate) fn committed(sequence: u64, frame: SealedFrame) -> ShardInput {
    ShardInput::Committed(CommittedFrame {
        sequence,
        bytes: frame.bytes.freeze(),
        entries: frame.entries,
        controls: frame.controls,
    })
}

/// All requests come on one connection.
pub(crate) const fn ticket(request: u64) -> Ticket {
    Ticket {
        frontend: FrontendId(0),
        connection: ConnectionId {
            index: 0,
            generation: 0,
        },
        request,
        part: 0,
    }
}

/// A batch of one record, without a producer id.
pub(crate) fn produce(ticket: Ticket, partition: TopicPartition, acks: Acks) -> ShardInput {
    produce_as(None, ticket, partition, acks)
}

/// A batch of one record.
pub(crate) fn produce_as(
    producer: Option<ProducerState>,
    ticket: Ticket,
    partition: TopicPartition,
    acks: Acks,
) -> ShardInput {
    let mut builder = BatchBuilder::new(BatchSpec {
        producer,
        ..BatchSpec::default()
    });
    builder.append(5, None, Some(b"value"), &[]).unwrap();
    let batch = Bytes::from(builder.finish().unwrap());
    ShardInput::Requests(vec![ShardRequest::Produce(ProducePart {
        staged: None,
        ticket,
        acks,
        partition,
        header: BatchHeader::parse(&batch).unwrap(),
        batch,
        append_time: false,
        transaction: None,
    })])
}

/// Asks for one batch.
pub(crate) const fn part(partition: TopicPartition, offset: i64, epoch: LeaderEpoch) -> FetchPart {
    FetchPart {
        part: 0,
        partition,
        offset: Offset(offset),
        current_leader_epoch: epoch,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::ZERO,
        max_bytes: 1,
    }
}

/// A consumer's fetch of one batch, which does not wait.
pub(crate) const fn fetch(ticket: Ticket, parts: Vec<FetchPart>) -> FetchParts {
    FetchParts {
        ticket,
        parts,
        max_bytes: 1,
        watch: false,
        enough_bytes: usize::MAX,
        rack: None,
        is_committed: false,
        omits_empty_batches: false,
        replica: None,
        session: None,
        at_least_one: true,
        reach: chronik_messages::Reach::All,
    }
}
