//! A marker at the leader: check, append, answer when it is below the high watermark.

use std::collections::BTreeSet;

use chronik_messages::{Asker, PartitionAnswer, SentMarker, TRANSACTIONS_TOPIC, error_code};
use chronik_model::batch::Marker;
use chronik_model::{ErrorCode, Mono, Now, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::log::producers::MarkerTry;

use crate::mirror::LedMirror;
use crate::parked::{Parked, ParkedAnswer};
use crate::replicas::Replicas;
use crate::{Shard, ShardOutputs};

/// How long a coordinator's marker waits for followers. Then the other markers of its call are answered, before the caller
/// gives up the connection, and this one is sent again.
const FOLLOWERS_MS: i64 = 5_000;

/// The logs at which markers may be waiting for followers.
#[derive(Debug, Default)]
pub(super) struct Replicating {
    slots: BTreeSet<LogSlot>,
    /// No wait times out before this.
    pub(super) expire_at: Option<Mono>,
}

impl Replicating {
    fn note(&mut self, slot: LogSlot, deadline: Mono) {
        self.slots.insert(slot);
        self.expire_at = self.expire_at.into_iter().chain([deadline]).min();
    }

    /// Refuses the markers that have waited too long.
    pub(super) fn expire(&mut self, now: Mono, replicas: &mut Replicas, out: &mut ShardOutputs) {
        if self.expire_at.is_none_or(|at| at > now) {
            return;
        }
        for slot in std::mem::take(self).slots {
            // A leader that has resigned has refused all that waited.
            let led = replicas.partition_mut(slot);
            if let Some(next) = led.and_then(|led| led.parked.expire(now, out)) {
                self.note(slot, next);
            }
        }
    }
}

impl Shard {
    pub(crate) fn write_marker(
        &mut self,
        now: Now,
        asker: Asker,
        partition: TopicPartition,
        sent: &SentMarker,
        out: &mut ShardOutputs,
    ) {
        if let Some(answer) = self.replicas.marker_at_copy(partition, sent) {
            return out.answer(asker, answer);
        }
        let (slot, offset) = match self.replicas.append_marker(now, partition, sent) {
            Ok(appended) => appended,
            Err(error) => return out.answer(asker, PartitionAnswer::Failed(error)),
        };
        let marker = &sent.marker;
        self.coordinate(out)
            .see_marker(slot, marker.producer_id, marker.kind);
        self.replicas.setbacks().see_marker(partition, marker);
        self.txn.waits.see_marker(partition, marker);
        let until = offset.next();
        let is_limited = sent.dispatch.is_some() && self.replicas.led(slot).replica.has_followers();
        let deadline = is_limited.then(|| now.mono.plus_ms(FOLLOWERS_MS));
        if let Some(deadline) = deadline {
            self.txn.replicating.note(slot, deadline);
        }
        let parked = &mut self.replicas.led_mut(slot).parked;
        parked.park(Parked::Answer(ParkedAnswer {
            asker,
            answer: PartitionAnswer::LogEnd(until),
            until,
            deadline,
        }));
    }
}

impl Replicas {
    /// A mirrored log has the source's markers only, and an attached one has none. A coordinator is done with it, as with a deleted one (rule C2).
    fn marker_at_copy(
        &self,
        partition: TopicPartition,
        sent: &SentMarker,
    ) -> Option<PartitionAnswer> {
        let led = self.led(self.led_slot(partition)?);
        let is_copy = led.has_mirror(LedMirror::is_copy) && !mutant!(MirroredTakesMarkers);
        let is_copy = is_copy || self.is_attached(partition);
        (is_copy && led.is_open()).then(|| match sent.dispatch {
            Some(_) => PartitionAnswer::LogEnd(led.replica.high_watermark()),
            None => PartitionAnswer::Failed(ErrorCode::PolicyViolation),
        })
    }

    /// Whether an administrator's marker may have a higher epoch than the producer's coordinator. The partition would then
    /// refuse that coordinator's markers.
    fn may_fence_coordinator(&self, slot: LogSlot, marker: &Marker) -> bool {
        let topic = self.view().image.topic_by_name(TRANSACTIONS_TOPIC);
        let coordinators = topic.into_iter().flat_map(|it| &it.partitions);
        let oldest = coordinators.map(|it| it.leader_epoch.0).min();
        let producers = &self.held_log(slot).producers;
        let known = producers.coordinator_epoch(marker.producer_id);
        marker.coordinator_epoch > known.max(oldest).unwrap_or(0)
    }

    fn append_marker(
        &mut self,
        now: Now,
        partition: TopicPartition,
        SentMarker { marker, dispatch }: &SentMarker,
    ) -> Result<(LogSlot, Offset), ErrorCode> {
        let slot = self.led_slot(partition);
        let slot = slot.filter(|slot| self.led(*slot).is_open());
        let slot = slot.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let led = self.led(slot);
        let leader_epoch = led.replica.leader_epoch();
        let marker_try = dispatch.map(|it| MarkerTry {
            leader_epoch: it.leader_epoch.0,
            coordinator_epoch: marker.coordinator_epoch,
            number: it.number,
        });
        if let Some(found) = marker_try {
            let producers = &self.held_log(slot).producers;
            let is_overtaken = producers.has_later_try(marker.producer_id, found);
            if found.leader_epoch != leader_epoch.0
                || (is_overtaken && !mutant!(LateMarkerAccepted))
            {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        if dispatch.is_none() && self.may_fence_coordinator(slot, marker) {
            return Err(ErrorCode::InvalidRequest);
        }
        if !led.replica.has_min_isr() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        self.store
            .check_writable_by_coordinator(slot)
            .map_err(|error| error_code::of_store(&error))?;
        self.store.end_run();
        let offset = self
            .store
            .append_marker(slot, marker, leader_epoch, now.latest_ms())
            .map_err(|error| error_code::of_marker(&error))?;
        // Under protocol 2 the log tells a late copy by its epoch.
        if let Some(newest) = marker_try.filter(|_| marker.transaction_version < 2) {
            self.store.note_marker_try(slot, marker.producer_id, newest);
        }
        Ok((slot, offset))
    }
}
