//! When a replica drops segments that the bucket has. Each replica decides for its own disk.

use chronik_messages::{Leadership, Message, TierNews};
use chronik_model::config::TopicTiering;
use chronik_model::tier::{Heads, Piece};
use chronik_model::{Mono, Now, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;
use chronik_tier::replica::{Eviction, Space};
use chronik_tier::round::Retention;

use super::outline;
use crate::maintenance::check_interval_ms;
use crate::{Shard, ShardOutputs};

/// The time between two looks while the disk is short.
const SHORT_INTERVAL_MS: i64 = 1_000;
/// A smaller segment is not closed for the sake of space.
const MIN_ROLL_BYTES: u64 = 1 << 20;

impl Shard {
    /// Arms the next look at all tiered replicas, if there are any. A shorter interval does not wait for the longer one.
    pub(super) fn schedule_eviction(&mut self, now: Mono) {
        if self.tiering.replicas.is_empty() || self.maintenance.is_stopping() {
            self.tiering.evict_at = None;
            return;
        }
        let mut interval_ms = check_interval_ms(&self.replicas);
        if self.replicas.space >= Space::Short {
            interval_ms = interval_ms.min(SHORT_INTERVAL_MS);
        }
        let next = now.plus_ms(interval_ms);
        let at = self.tiering.evict_at.map_or(next, |at| at.min(next));
        self.tiering.evict_at = Some(at);
        self.tiering.arm(at);
    }

    pub(super) fn evict_all(&mut self, now: Now, out: &mut ShardOutputs) {
        for partition in Vec::from_iter(self.tiering.replicas.keys().copied()) {
            self.evict(now, partition, out);
        }
        self.tiering.evict_at = None;
        self.schedule_eviction(now.mono);
    }

    /// Drops of one replica what is deleted, and what is due and published. Closes the active segment if its turn has come.
    pub(super) fn evict(&mut self, now: Now, partition: TopicPartition, out: &mut ShardOutputs) {
        let slot = self.replicas.slot_of(partition);
        let slot = slot.expect("a tiered replica has a log");
        // The settings in a view from before the registration may be outdated. A stop needs the segments to stay as they are.
        let may_act = self.replicas.view().is_current && !self.maintenance.is_stopping();
        if !may_act || self.replicas.online(slot).is_err() {
            return;
        }
        self.apply_log_start(slot, out);
        let (eviction, _) = self.eviction(now, partition, out);
        let wall_ms = eviction.wall_ms;
        let end = self.replicas.settled_end(slot);
        // This only dates the segments without timestamps, and those with one in the future.
        self.replicas
            .store
            .retain(slot, Now { wall_ms, ..now }, end);
        let Some(heads) = self.replicas.heads(partition).copied() else {
            return;
        };
        if self.replicas.is_leaving(partition) {
            return self.maintenance.remove_emptied(&mut self.replicas, slot);
        }
        self.evict_closed(slot, &heads, &eviction);
        if closes_active(&eviction, self.replicas.held_log(slot)) {
            self.replicas.store.roll(slot);
            self.evict_closed(slot, &heads, &eviction);
        }
        let led_in = self.tiering.replicas.get(&partition);
        if let Some(epoch) = led_in.and_then(|it| it.led_in)
            && eviction.space >= Space::Short
            && heads.is_published()
            && is_urgent(
                &eviction,
                self.replicas.held_log(slot),
                heads.committed.end(),
            )
        {
            let news = TierNews::Hurry(Leadership { partition, epoch });
            out.messages.push(Message::Tier(news));
        }
    }

    fn evict_closed(&mut self, slot: LogSlot, heads: &Heads, eviction: &Eviction) {
        let log = self.replicas.held_log(slot);
        let end = self.replicas.settled_end(slot);
        let eviction = Eviction {
            local_bytes: log.local_bytes(),
            ..*eviction
        };
        let closed = local_pieces(log, eviction.wall_ms);
        let start = eviction.local_start(heads, &outline(log, end), closed);
        let start = if mutant!(EvictsWithoutHead) {
            end
        } else {
            start
        };
        self.replicas.store.evict(slot, start.min(end));
    }

    /// What says when a tiered replica evicts, and the settings of its topic.
    pub(super) fn eviction(
        &mut self,
        now: Now,
        partition: TopicPartition,
        out: &mut ShardOutputs,
    ) -> (Eviction, TopicTiering) {
        let (wall_ms, leapt) = self.maintenance.clock.read(now);
        out.warnings.extend(leapt);
        let tiering = self
            .replicas
            .view()
            .topic_config(partition.topic_id)
            .tiering;
        let tiering = tiering.expect("the topic is tiered");
        let slot = self.replicas.slot_of(partition);
        let log = self.replicas.held_log(slot.expect("a replica has a log"));
        let eviction = Eviction {
            is_admitted: self.is_admitted(),
            retention: Retention {
                ms: tiering.local_retention_ms,
                bytes: tiering.local_retention_bytes,
            },
            local_bytes: log.local_bytes(),
            space: self.replicas.space,
            yield_ms: self.tiering.yield_ms,
            wall_ms,
        };
        (eviction, tiering)
    }
}

/// The closed segments of a log, oldest first.
pub(super) fn closed_pieces(log: &PartitionLog, wall_ms: i64) -> impl Iterator<Item = Piece> {
    log.closed_segments(wall_ms).map(|it| Piece {
        end: it.end,
        bytes: it.bytes,
        newest_ms: it.newest_ms,
    })
}

/// The same with the ages that local retention goes by.
pub(super) fn local_pieces(log: &PartitionLog, wall_ms: i64) -> impl Iterator<Item = Piece> {
    log.closed_segments(wall_ms).map(|it| Piece {
        end: it.end,
        bytes: it.bytes,
        newest_ms: it.locally_newest_ms,
    })
}

/// Whether a closed segment would be evicted if the bucket had it. The bucket ends at `uploaded_end`.
pub(super) fn is_urgent(eviction: &Eviction, log: &PartitionLog, uploaded_end: Offset) -> bool {
    let mut bytes = log.local_bytes();
    let mut due = local_pieces(log, eviction.wall_ms).take_while(|piece| {
        let is_due = piece.end <= log.local_start || eviction.wants_to_drop(*piece, bytes);
        bytes = bytes.saturating_sub(piece.bytes);
        is_due
    });
    due.any(|piece| piece.end > uploaded_end)
}

/// Whether the active segment would go if it were closed. While another one waits before it, only its age counts. Otherwise
/// each look during an outage of the store would leave a small segment.
fn closes_active(eviction: &Eviction, log: &PartitionLog) -> bool {
    let active = log.segments.back().filter(|it| it.bytes > 0);
    let Some(active) = active.filter(|_| log.cuts.is_empty()) else {
        return false;
    };
    let piece = Piece {
        end: log.log_end,
        bytes: active.bytes,
        newest_ms: active
            .locally_newest_ms(eviction.wall_ms)
            .unwrap_or(i64::MIN),
    };
    let mut retention = eviction.retention;
    let is_next = active.base_offset <= log.local_start;
    retention.bytes = retention.bytes.filter(|_| is_next);
    retention.takes(piece, piece.bytes, eviction.wall_ms)
        || (is_next && eviction.space >= Space::Short && piece.bytes >= MIN_ROLL_BYTES)
}
