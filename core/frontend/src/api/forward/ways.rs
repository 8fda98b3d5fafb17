//! The way that the last batch of each producer took from one connection.
//!
//! A producer has several batches in flight. If the earlier ones are lost with a leader or a tunnel, the next one must not
//! take a new way: it would arrive behind a gap, and [`chronik_messages::setbacks`] says what harm that does. It is refused, as the
//! old leader would refuse it on any other listener. The client repeats its batches in order, and those take the new way.

use std::collections::{BTreeMap, BTreeSet};

use chronik_messages::setbacks::{Stream, TopicKey, sequence_behind};
use chronik_model::batch::BatchHeader;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, TopicPartition};
use chronik_protocol::TopicRef;

/// Pairs of a producer and a partition that a connection remembers. With one more it forgets all.
const MAX_STREAMS: usize = 16_384;

/// For each producer and partition of one connection, the node that its last batch went to.
#[derive(Debug, Default)]
pub(crate) struct Ways {
    batches: BTreeMap<Stream, Last>,
    /// The staged partitions whose next Fetch goes to the leader.
    pub(crate) referred: BTreeSet<TopicPartition>,
}

#[derive(Debug)]
struct Last {
    /// The first sequence of the batch behind it.
    next_sequence: i32,
    /// `None` if it was refused, or may be lost.
    node_id: Option<NodeId>,
}

impl Ways {
    /// Whether `records` would leave the way of the batch directly before them if they went to `leader`.
    pub(super) fn would_turn(
        &mut self,
        (topic, index): (TopicRef<'_>, i32),
        records: &[u8],
        leader: Result<NodeId, ErrorCode>,
    ) -> bool {
        let topic = match topic {
            TopicRef::Name(name) => TopicKey::of_name(name),
            TopicRef::Id(id) => TopicKey::Id(id),
        };
        let Ok(batch) = BatchHeader::parse(records) else {
            return false;
        };
        let Some(stream) = Stream::of(topic, PartitionIndex(index), &batch) else {
            return false;
        };
        let turns = self.batches.get(&stream).is_some_and(|last| {
            let is_behind = last.next_sequence == batch.base_sequence();
            is_behind && leader.is_ok_and(|leader| last.node_id != Some(leader))
        });
        if self.batches.len() >= MAX_STREAMS && !self.batches.contains_key(&stream) {
            self.batches.clear();
        }
        let last = Last {
            next_sequence: sequence_behind(&batch),
            node_id: leader.ok().filter(|_| !turns),
        };
        self.batches.insert(stream, last);
        turns
    }

    /// The tunnel to a node has ended, and what was in it may be lost.
    pub(crate) fn cut(&mut self, node_id: NodeId) {
        for last in self.batches.values_mut() {
            last.node_id.take_if(|it| *it == node_id);
        }
    }
}
