//! Fetch: how far each partition may be read, and what a follower's position means for its leader.

use chronik_messages::{FetchPart, FetchParts, FetchedPart};
use chronik_model::{ErrorCode, LeaderEpoch, Now, Offset, mutant};
use chronik_replication::{LONGEST_STANDSTILL, Position};
use chronik_storage::LogSlot;

use super::following::epoch_end;
use super::mirror::LedMirror;
use super::partition::check_epoch;
use super::replicas::Replicas;
use super::{Shard, ShardOutputs};

impl Shard {
    pub(super) fn fetch(&mut self, now: Now, mut fetch: FetchParts, out: &mut ShardOutputs) {
        if let Some(follower) = fetch.replica {
            self.note_attendance(now, follower, fetch.ticket);
        }
        let mut round = self.reads.begin(now.mono, &mut fetch);
        let fetch = round.fetch;
        for part in &fetch.parts {
            let round = &mut round;
            if fetch.replica.is_none() && self.replicas.is_attached(part.partition) {
                self.with_tiering(now, out, move |it, cx| it.read_attached(round, part, cx));
                continue;
            }
            let mut fetched = FetchedPart::empty(part.part, ErrorCode::None);
            let bound = self.prepare(now, part, fetch, &mut fetched, out);
            let replicas = &mut self.replicas;
            replicas.count_read(part.partition, &fetched);
            if self.tiering.has(part.partition) {
                self.with_tiering(now, out, move |it, cx| {
                    it.read(round, part, fetched, bound, cx)
                });
            } else {
                self.reads.read(replicas, round, part, fetched, bound);
            }
        }
        self.reads.end(&self.replicas, round, out);
    }

    /// Fills in everything about a partition but its records. Returns the bound for reading them.
    fn prepare(
        &mut self,
        now: Now,
        part: &FetchPart,
        fetch: &FetchParts,
        fetched: &mut FetchedPart,
        out: &mut ShardOutputs,
    ) -> Offset {
        let replicas = &self.replicas;
        let Some(slot) = replicas.led_slot(part.partition) else {
            // However long a session is, the leader goes on without a silent follower after this time.
            let lease = replicas.try_view().map(|it| it.broker.cluster.lease());
            let excess = lease.unwrap_or_default().saturating_sub(LONGEST_STANDSTILL);
            let has_lease = self.resignations.has_lease(now.mono + excess);
            let bound = replicas.bound_at_follower(part, fetch, has_lease, fetched);
            fetched.error = bound.err().unwrap_or(ErrorCode::None);
            return isolated(fetch, fetched, bound);
        };
        let replica = fetch
            .replica
            .filter(|_| part.current_leader_epoch != LeaderEpoch::NONE);
        let follower = replica.filter(|(node, _)| replicas.led(slot).replica.is_followed_by(*node));
        let mut bound = replicas.bounds(slot, part, follower.is_some(), fetched);
        if replica.is_some() && follower.is_none() {
            // The node has heard of a move before this one has. As a consumer it would escape the throttle.
            bound = bound.and(Err(ErrorCode::UnknownLeaderEpoch));
        }
        fetched.error = bound.err().unwrap_or(ErrorCode::None);
        let is_deleted =
            bound == Err(ErrorCode::OffsetOutOfRange) && part.offset < fetched.log_start;
        if is_deleted && follower.is_some() {
            replicas.add_base_of_deleted(slot, fetched);
        }
        let rack = fetch
            .rack
            .as_deref()
            .filter(|_| bound.is_ok() && fetched.diverging.is_none());
        if let Some(near) =
            rack.and_then(|rack| replicas.preferred_replica(slot, part.offset, rack))
        {
            (fetched.preferred_replica, fetched.more) = (Some(near), true);
            return part.offset;
        }
        if let Some(follower) = follower.filter(|_| bound.is_ok() && fetched.diverging.is_none()) {
            let position = Position {
                log_start: part.log_start,
                end: part.offset,
            };
            self.pushes.note_fetch(follower.0, part.partition);
            self.follower_has(now, slot, follower, position, out);
            fetched.high_watermark = self.replicas.led(slot).replica.high_watermark();
            let log = self.replicas.held_log(slot);
            fetched.last_stable = log.last_stable_offset(fetched.high_watermark);
            // A new log start is news, too.
            fetched.more = part.log_start < fetched.log_start;
        }
        let bound = isolated(fetch, fetched, bound);
        let replicas = &self.replicas;
        if replicas.led(slot).has_resigned && follower.is_none() && fetched.error.is_none() {
            let is_hanging = replicas.store.is_hanging() || self.reads.has_abandoned();
            let would_hang = is_hanging && part.offset < replicas.held_log(slot).tail_start();
            if part.offset >= bound || would_hang {
                // If there is more, another replica has it (rule L3).
                (fetched.error, fetched.diverging) = (ErrorCode::NotLeaderOrFollower, None);
                return part.offset;
            }
        }
        bound
    }
}

impl Replicas {
    /// [`Shard::prepare`] for a read of the shard itself, from a partition that it serves as the leader.
    pub(super) fn prepare_own(
        &self,
        part: &FetchPart,
        fetch: &FetchParts,
        fetched: &mut FetchedPart,
    ) -> Offset {
        let slot = self
            .led_slot(part.partition)
            .ok_or(ErrorCode::NotLeaderOrFollower);
        let bound = slot.and_then(|slot| self.bounds(slot, part, false, fetched));
        fetched.error = bound.err().unwrap_or(ErrorCode::None);
        isolated(fetch, fetched, bound)
    }

    /// Where reading ends: consumers see what is committed, followers what the leader has begun to write.
    /// Inlined in spite of its other callers, as every Fetch passes here.
    #[inline(always)]
    pub(super) fn bounds(
        &self,
        slot: LogSlot,
        part: &FetchPart,
        is_follower: bool,
        fetched: &mut FetchedPart,
    ) -> Result<Offset, ErrorCode> {
        let (led, log) = (self.led(slot), self.held_log(slot));
        if led.is_restoring && !is_follower && !mutant!(ClosedTopicServed) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let replica = &led.replica;
        let current = replica.leader_epoch();
        let is_old =
            mutant!(OldPositionCounts) && is_follower && part.current_leader_epoch < current;
        if !is_old {
            check_epoch(part.current_leader_epoch, current)?;
        }
        if log.failed.is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let high_watermark = replica.high_watermark();
        fetched.high_watermark = high_watermark;
        fetched.last_stable = log.last_stable_offset(high_watermark);
        fetched.log_start = log.log_start;
        if part.offset > log.log_end && !is_follower && led.has_mirror(LedMirror::may_lag) {
            // The source may have this offset, unless the log shows that the consumer's epoch is over.
            let latest = log.epochs.latest();
            if part.last_fetched_epoch.0 < 0 || Some(part.last_fetched_epoch) >= latest {
                return Ok(high_watermark);
            }
        }
        if !is_follower && part.last_fetched_epoch > current {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if part.last_fetched_epoch.0 >= 0 && !is_old && !mutant!(LogsNotCompared) {
            let (epoch, end) = epoch_end(log, part.last_fetched_epoch);
            let diverges = epoch < part.last_fetched_epoch || end < part.offset;
            fetched.diverging = diverges.then_some((epoch, end));
        }
        if fetched.diverging.is_some() && (is_follower || part.offset >= log.log_start) {
            return Ok(part.offset);
        }
        let gone = part.offset < log.log_start && !mutant!(DeletedRecordsServed);
        // After an election the high watermark may lie before what consumers have read.
        let end = if replica.has_followers() {
            log.log_end
        } else {
            high_watermark
        };
        let is_ahead = part.offset > end.max(log.log_start);
        // New records will begin behind the offset of this consumer.
        let awaits_gap = part.offset <= led.gap_end || led.has_mirror(LedMirror::is_opening);
        if gone || (is_ahead && (is_follower || !awaits_gap)) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if is_follower {
            return Ok(log.replicable_end());
        }
        if mutant!(FetchBeyondHighWatermark) {
            return Ok(log.log_end);
        }
        Ok(high_watermark)
    }
}

/// With `read_committed` a read ends at the last stable offset.
fn isolated(fetch: &FetchParts, fetched: &FetchedPart, bound: Result<Offset, ErrorCode>) -> Offset {
    match bound.unwrap_or(Offset::ZERO) {
        bound if fetch.is_committed => bound.min(fetched.last_stable),
        bound => bound,
    }
}
