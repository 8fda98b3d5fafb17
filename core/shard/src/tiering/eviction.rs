//! When a replica drops segments that the bucket has. Each replica decides for its own disk.

use chronik_messages::{Leadership, Message, TierNews};
use chronik_model::config::TopicTiering;
use chronik_model::tier::{Heads, Piece};
use chronik_model::{Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;
use chronik_tier::replica::{Eviction, Space};
use chronik_tier::round::Retention;

use super::log_start::apply_log_start;
use super::{Tiering, outline};
use crate::features::TierContext;
use crate::maintenance::check_interval_ms;
use crate::replicas::Replicas;

/// The time between two looks while the disk is short.
const SHORT_INTERVAL_MS: i64 = 1_000;
/// A smaller segment is not closed for the sake of space.
const MIN_ROLL_BYTES: u64 = 1 << 20;

impl Tiering {
    /// Arms the next look at all tiered replicas, if there are any. A shorter interval does not wait for the longer one.
    pub(super) fn schedule_eviction(&mut self, cx: &TierContext<'_>) {
        if self.partitions.is_empty() || cx.maintenance.is_stopping() {
            self.evict_at = None;
            return;
        }
        let mut interval_ms = check_interval_ms(cx.replicas);
        if cx.replicas.space >= Space::Short {
            interval_ms = interval_ms.min(SHORT_INTERVAL_MS);
        }
        let next = cx.now.mono.plus_ms(interval_ms);
        let at = self.evict_at.map_or(next, |at| at.min(next));
        self.evict_at = Some(at);
        self.arm(at);
    }

    pub(super) fn evict_all(&mut self, cx: &mut TierContext<'_>) {
        for partition in Vec::from_iter(self.partitions.keys().copied()) {
            self.evict(partition, cx);
        }
        self.evict_at = None;
        self.schedule_eviction(cx);
    }

    /// Drops of one replica what is deleted, and what is due and published. Closes the active segment if its turn has come.
    pub(super) fn evict(&mut self, partition: TopicPartition, cx: &mut TierContext<'_>) {
        let slot = cx.replicas.slot_of(partition);
        let slot = slot.expect("a tiered replica has a log");
        // The settings in a view from before the registration may be outdated. A stop needs the segments to stay as they are.
        let may_act = cx.replicas.view().is_current && !cx.maintenance.is_stopping();
        if !may_act || cx.replicas.online(slot).is_err() {
            return;
        }
        apply_log_start(slot, cx);
        let (eviction, _) = self.eviction(partition, cx);
        let wall_ms = eviction.wall_ms;
        let end = cx.replicas.settled_end(slot);
        // This only dates the segments without timestamps, and those with one in the future.
        cx.replicas
            .store
            .retain(slot, cx.now.with_earliest(wall_ms), end);
        let Some(heads) = cx.replicas.heads(partition).copied() else {
            return;
        };
        if cx.replicas.is_leaving(partition) {
            return cx.maintenance.remove_emptied(cx.replicas, slot);
        }
        evict_closed(cx.replicas, slot, &heads, &eviction);
        if closes_active(&eviction, cx.replicas.held_log(slot)) {
            cx.replicas.store.roll(slot);
            evict_closed(cx.replicas, slot, &heads, &eviction);
        }
        let led_in = self.partitions.get(&partition);
        if let Some(epoch) = led_in.and_then(|it| it.led_in)
            && eviction.space >= Space::Short
            && heads.is_published()
            && is_urgent(&eviction, cx.replicas.held_log(slot), heads.committed.end())
        {
            let news = TierNews::Hurry(Leadership { partition, epoch });
            cx.out.messages.push(Message::Tier(news));
        }
    }

    /// What says when a tiered replica evicts, and the settings of its topic.
    pub(super) fn eviction(
        &self,
        partition: TopicPartition,
        cx: &mut TierContext<'_>,
    ) -> (Eviction, TopicTiering) {
        let wall_ms = cx.maintenance.clock.read(cx.now, cx.replicas, cx.out);
        let tiering = cx.replicas.view().topic_config(partition.topic_id).tiering;
        let tiering = tiering.expect("the topic is tiered");
        let slot = cx.replicas.slot_of(partition);
        let log = cx.replicas.held_log(slot.expect("a replica has a log"));
        let eviction = Eviction {
            is_admitted: self.is_admitted(cx.replicas),
            retention: Retention {
                ms: tiering.local_retention_ms,
                bytes: tiering.local_retention_bytes,
            },
            local_bytes: log.local_bytes(),
            space: cx.replicas.space,
            yield_ms: self.yield_ms,
            wall_ms,
        };
        (eviction, tiering)
    }
}

fn evict_closed(replicas: &mut Replicas, slot: LogSlot, heads: &Heads, eviction: &Eviction) {
    let log = replicas.held_log(slot);
    let end = replicas.settled_end(slot);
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
    replicas.store.evict(slot, start.min(end));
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
