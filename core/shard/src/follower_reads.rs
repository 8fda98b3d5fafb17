//! Consumers that read from followers (KIP-392): which replica a leader names, and what a follower serves.

use chronik_messages::{FetchPart, FetchParts, FetchedPart};
use chronik_model::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;

use super::partition::check_epoch;
use super::replicas::Replicas;

impl Replicas {
    /// The log that a Fetch may read here, and its leader epoch. A follower outside the ISR may be far behind, so it
    /// serves nobody.
    pub(super) fn readable(&self, partition: TopicPartition) -> Option<(LogSlot, LeaderEpoch)> {
        if let Some(slot) = self.led_slot(partition) {
            return Some((slot, self.led(slot).replica.leader_epoch()));
        }
        let view = self.try_view().filter(|view| view.is_live())?;
        let topic = view.image.topic(partition.topic_id);
        let state = topic
            .filter(|it| !it.is_restoring())?
            .partition(partition.partition)?;
        let slot = self.slot_of(partition)?;
        let is_in_sync = state.leader.is_some() && state.isr.contains(&view.node_id);
        // With a disk that hangs, this node can not learn that it has left the ISR.
        let has_disk = self.store.offline().is_none() && !self.store.is_hanging();
        let is_sound = has_disk && self.held_log(slot).failed.is_none();
        (is_in_sync && is_sound).then_some((slot, state.leader_epoch))
    }

    /// Where a consumer's read ends at a follower. Any consumer may take the follower of a staged topic for the leader.
    pub(super) fn bound_at_follower(
        &self,
        part: &FetchPart,
        fetch: &FetchParts,
        has_lease: bool,
        fetched: &mut FetchedPart,
    ) -> Result<Offset, ErrorCode> {
        let is_staged = (self.try_view()).is_some_and(|it| it.is_staged(part.partition.topic_id));
        let serves = match is_staged {
            true => fetch.replica.is_none(),
            false => fetch.rack.is_some(),
        };
        // Without a lease it may have left the ISR, and missed a deletion.
        let serves = serves && (has_lease || mutant!(CutOffFollowerStandsIn));
        let found = self.readable(part.partition).filter(|_| serves);
        let (slot, leader_epoch) = found.ok_or(ErrorCode::NotLeaderOrFollower)?;
        check_epoch(part.current_leader_epoch, leader_epoch)?;
        let log = self.held_log(slot);
        // Only the leader can say where a history has gone another way.
        if part.last_fetched_epoch.0 >= 0 {
            let (epoch, end) = super::following::epoch_end(log, part.last_fetched_epoch);
            if epoch < part.last_fetched_epoch || end < part.offset {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        (fetched.high_watermark, fetched.log_start) = (log.high_watermark(), log.log_start);
        fetched.last_stable = log.last_stable_offset(fetched.high_watermark);
        let is_evicted = (log.log_start..log.local_start).contains(&part.offset);
        if (log.local_start..=log.log_end).contains(&part.offset)
            || (is_evicted && self.head(part.partition).is_some())
        {
            return Ok(fetched.high_watermark);
        }
        // A consumer that takes this node for the leader would reset its position, which the leader may well have.
        // It may do so for minutes after staging was switched off.
        let may_be_shown = is_staged || self.view().broker.staging.has_bucket;
        let has_rack = fetch.rack.as_ref().is_some_and(|it| !it.is_empty());
        let knows_leader = (part.current_leader_epoch != LeaderEpoch::NONE || has_rack)
            && (!may_be_shown || mutant!(FollowerSaysOutOfRange));
        Err(if knows_leader {
            ErrorCode::OffsetOutOfRange
        } else {
            ErrorCode::NotLeaderOrFollower
        })
    }

    /// The follower to which a leader sends a consumer: in its rack, in sync, and furthest ahead. A leader in that rack
    /// serves the consumer itself.
    pub(super) fn preferred_replica(
        &self,
        slot: LogSlot,
        offset: Offset,
        rack: &str,
    ) -> Option<NodeId> {
        let view = self.try_view()?;
        let is_near = |node_id: NodeId| {
            let broker = view.image.broker(node_id);
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        if !view.broker.selects_replica_by_rack || is_near(view.node_id) {
            return None;
        }
        let able = self
            .led(slot)
            .replica
            .in_sync_positions()
            .filter(|(node_id, has)| {
                is_near(*node_id) && (has.log_start..=has.end).contains(&offset)
            });
        able.max_by_key(|(_, has)| has.end)
            .map(|(node_id, _)| node_id)
    }
}
