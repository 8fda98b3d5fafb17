//! Attached topics: clients are answered from the source's head alone, and all records come from its bucket.
//!
//! The local log is empty for ever. It is replicated as any other, and so elects the node that serves.

use chronik_controller::MetadataDelta;
use chronik_messages::{Asker, FetchPart, FetchedPart, PartitionAnswer, PartitionOp};
use chronik_model::tier::Head;
use chronik_model::{ErrorCode, LeaderEpoch, TopicPartition};
use chronik_protocol::own::registry::End;
use chronik_storage::LogSlot;
use chronik_tier::Failure;

use super::{OffsetQuery, Tiering};
use crate::features::TierContext;
use crate::operations::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
    NOTHING,
};
use crate::partition::check_epoch;
use crate::reads::Round;
use crate::replicas::Replicas;

/// A partition of an attached topic that this node leads.
#[derive(Debug, Clone, Copy)]
struct Served {
    slot: LogSlot,
    epoch: LeaderEpoch,
    head: Head,
}

impl Replicas {
    /// Whether the topic of a partition is attached.
    #[inline]
    pub(crate) fn is_attached(&self, partition: TopicPartition) -> bool {
        let view = self.try_view();
        view.is_some_and(|it| it.image.attachment(partition.topic_id).is_some())
    }

    /// Whether this node has a way to the bucket of a tiered or attached partition.
    pub(super) fn check_bucket(&self, partition: TopicPartition) -> Result<(), Failure> {
        let view = self.view();
        match view.image.attachment(partition.topic_id) {
            Some(it) if it.source.place_in(&view.static_broker).is_none() => {
                Err(Failure::Host(it.source.unlisted()))
            }
            None if !self.has_bucket() => Err(super::no_bucket()),
            Some(_) | None => Ok(()),
        }
    }

    /// Before its first head nobody knows the offsets of a partition, so clients have to ask again.
    fn served(&self, partition: TopicPartition, stated: LeaderEpoch) -> Result<Served, ErrorCode> {
        let slot = self.led_slot(partition);
        let slot = slot.filter(|slot| !self.led(*slot).has_resigned);
        let found = slot.zip(self.view().image.attached_head(partition));
        let (slot, head) = found.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let epoch = self.led(slot).replica.leader_epoch();
        check_epoch(stated, epoch)?;
        self.online(slot)?;
        Ok(Served { slot, epoch, head })
    }
}

impl Tiering {
    /// Reads for a consumer. All transactions in a bucket are decided, so both isolation levels end where it does.
    pub(crate) fn read_attached(
        &mut self,
        round: &mut Round<'_>,
        part: &FetchPart,
        cx: &mut TierContext<'_>,
    ) {
        let (replicas, partition) = (&mut *cx.replicas, part.partition);
        let mut fetched = FetchedPart::empty(part.part, ErrorCode::None);
        let served = replicas.served(partition, part.current_leader_epoch);
        let wanted = served.and_then(|Served { epoch, head, .. }| {
            fetched.log_start = head.start;
            (fetched.high_watermark, fetched.last_stable) = (head.end(), head.end());
            if !(head.start..=head.end()).contains(&part.offset) {
                return Err(ErrorCode::OffsetOutOfRange);
            }
            if let Err(failure) = replicas.check_bucket(partition) {
                self.warn(round.now, &failure, cx.out);
                return Err(ErrorCode::KafkaStorageError);
            }
            Ok((part.offset < head.end()).then_some((head, epoch)))
        });
        fetched.error = wanted.err().unwrap_or(ErrorCode::None);
        replicas.count_read(partition, &fetched);
        match wanted {
            Ok(Some(found)) => round.read_bucket(cx.config.id, found, part, fetched),
            Ok(None) | Err(_) => cx.reads.read(replicas, round, part, fetched, part.offset),
        }
    }

    /// Takes what is asked of a partition of an attached topic. False for what is answered as for any other topic.
    pub(crate) fn operate_attached(
        &mut self,
        asker: Asker,
        partition: TopicPartition,
        op: &PartitionOp,
        cx: &mut TierContext<'_>,
    ) -> bool {
        let served = |stated| cx.replicas.served(partition, stated);
        let answer = match *op {
            PartitionOp::Size
            | PartitionOp::Producers
            | PartitionOp::PreviewRetention(_)
            | PartitionOp::DescribeShare(..)
            | PartitionOp::ChangeShare(_)
            | PartitionOp::WriteMarker(_) => return false,
            PartitionOp::ListOffset {
                timestamp,
                is_committed,
                current_leader_epoch,
                timeout_ms,
            } => {
                let query = OffsetQuery {
                    asker,
                    timestamp,
                    is_committed,
                    timeout_ms,
                };
                self.list_attached_offset(partition, current_leader_epoch, query, cx)
            }
            // An offset in a bucket keeps its record for ever, so no reader has gone another way.
            PartitionOp::EpochEnd {
                epoch,
                current_leader_epoch,
            } => served(current_leader_epoch).map(|it| {
                let is_known = (LeaderEpoch(0)..=it.epoch).contains(&epoch);
                let found = is_known.then(|| (epoch, it.head.end()));
                Some(PartitionAnswer::EpochEnd(found))
            }),
            PartitionOp::Registry(None) => served(LeaderEpoch::NONE).map(|it| {
                Some(PartitionAnswer::RegistryEnd(Box::new(End {
                    topic_id: partition.topic_id,
                    leader_epoch: it.epoch,
                    offset: it.head.end(),
                })))
            }),
            PartitionOp::DeleteRecords { .. }
            | PartitionOp::Restore(_)
            | PartitionOp::Mirror(_)
            | PartitionOp::Ends
            | PartitionOp::Registry(Some(_)) => Err(ErrorCode::PolicyViolation),
        };
        if let Some(answer) = answer.unwrap_or_else(|it| Some(PartitionAnswer::Failed(it))) {
            cx.out.answer(asker, answer);
        }
        true
    }

    /// ListOffsets of a client that has stated this leader epoch. With `None` the answer comes later.
    pub(crate) fn list_attached_offset(
        &mut self,
        partition: TopicPartition,
        stated: LeaderEpoch,
        query: OffsetQuery,
        cx: &mut TierContext<'_>,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let served = cx.replicas.served(partition, stated)?;
        if query.timestamp < 0 && query.timestamp != MAX_TIMESTAMP {
            return served.edge(query.timestamp).map(Some);
        }
        self.list_offset(served.slot, &served.head, query, cx)
    }
}

/// Lets the consumers of attached partitions look again whose heads a view has changed.
pub(super) fn follow_attached(delta: &MetadataDelta, cx: &mut TierContext<'_>) {
    if !cx.replicas.view().image.has_attachments() {
        return;
    }
    let changed = match delta.reset {
        true => Vec::from_iter(cx.replicas.held().map(|(partition, _)| partition)),
        false => Vec::from_iter(delta.heads_changed.iter().copied()),
    };
    for partition in changed {
        if cx.replicas.is_attached(partition) {
            cx.reads.wake_consumers(partition, true, cx.out);
        }
    }
}

impl Served {
    /// The answer of ListOffsets for a special timestamp.
    fn edge(&self, timestamp: i64) -> Result<PartitionAnswer, ErrorCode> {
        let head = &self.head;
        let (offset, leader_epoch) = match timestamp {
            EARLIEST => (head.start, LeaderEpoch::NONE),
            LATEST | EARLIEST_LOCAL | EARLIEST_PENDING_UPLOAD => (head.end(), self.epoch),
            LATEST_TIERED if head.has_records() => (head.all.end - 1, head.last_epoch),
            LATEST_TIERED => return Ok(NOTHING),
            _ => return Err(ErrorCode::InvalidRequest),
        };
        Ok(PartitionAnswer::Offset {
            offset,
            timestamp_ms: -1,
            leader_epoch,
        })
    }
}
