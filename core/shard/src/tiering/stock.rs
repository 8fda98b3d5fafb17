//! What the tiered replicas of a shard have on the disk, and what keeps it there: for the status, and for a short disk.

use chronik_messages::{Message, Stock, TierNews};
use chronik_model::tier::{Head, Heads};
use chronik_model::{Now, TopicPartition};
use chronik_status::{Gap, HeldBack, MOST_NAMED};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;
use chronik_tier::replica::{Eviction, Space};
use chronik_tier::round::Limits;

use super::eviction::local_pieces;
use super::log_start::start_of;
use super::{Taking, Tiering, outline};
use crate::features::TierContext;
use crate::replicas::Replicas;

/// An upload is overdue after two task intervals, and not before this time.
const LEAST_GRACE_MS: u64 = 10_000;

/// Records behind some offset of a log.
#[derive(Debug, Clone, Copy)]
struct Backlog {
    bytes: u64,
    waited_ms: u64,
}

impl Tiering {
    /// Tells the remote machine.
    pub(super) fn take_stock(&self, cx: &mut TierContext<'_>) {
        let mut stock = Stock::default();
        for partition in self.partitions.keys().copied() {
            let slot = cx.replicas.slot_of(partition);
            let slot = slot.filter(|it| cx.replicas.online(*it).is_ok());
            let Some((slot, heads)) = slot.zip(cx.replicas.heads(partition).copied()) else {
                continue;
            };
            let (eviction, tiering) = self.eviction(partition, cx);
            if eviction.space == Space::Short && !cx.replicas.is_leaving(partition) {
                add_evictable(cx.replicas, slot, &heads, &eviction, &mut stock);
            }
            stock.local_bytes += eviction.local_bytes;
            let held_back = held_back(cx.now, cx.replicas, slot).filter(|_| tiering.copies);
            let is_uploaded = tiering.copies && held_back.is_none();
            let backlog = backlog(cx.now, cx.replicas.held_log(slot), &heads);
            let is_overdue = is_due(cx.replicas, backlog, 2) && backlog.waited_ms >= LEAST_GRACE_MS;
            stock.pinned_bytes += backlog.bytes;
            stock.falls_behind |= is_overdue;
            if cx.replicas.partition_of(slot).is_some() {
                *stock.waiting_bytes.entry(partition.topic_id).or_default() += backlog.bytes;
                stock.overdue_partitions += u64::from(is_overdue && is_uploaded);
                stock.lag_ms = stock
                    .lag_ms
                    .max(if tiering.copies { backlog.waited_ms } else { 0 });
                stock.gaps.extend(gap(cx.replicas, slot, &heads.committed));
                stock.held_back.extend(held_back);
            }
        }
        let replicas = self.partitions.iter();
        let unserved = replicas.filter(|it| it.1.taking.is_some_and(Taking::has_failed));
        let named =
            unserved.map(|(it, _)| format!("{}-{}", topic_of(cx.replicas, *it), it.partition.0));
        stock.unserved = named.take(MOST_NAMED).collect();
        let stuck = self
            .returns
            .stuck(cx.replicas)
            .map(|(it, why)| format!("{}-{}: {why}", topic_of(cx.replicas, it), it.partition.0));
        stock.stuck_returns = stuck.take(MOST_NAMED).collect();
        stock.gaps.truncate(MOST_NAMED);
        stock.held_back.truncate(MOST_NAMED);
        let news = TierNews::Stock(cx.config.id, Box::new(stock));
        cx.out.messages.push(Message::Tier(news));
    }
}

/// A segment goes only after those before it, whatever its own timestamps say.
fn add_evictable(
    replicas: &Replicas,
    slot: LogSlot,
    heads: &Heads,
    eviction: &Eviction,
    stock: &mut Stock,
) {
    let log = replicas.held_log(slot);
    let safe_end = eviction.safe_end(heads, &outline(log, replicas.settled_end(slot)));
    let mut newest_ms = i64::MIN;
    for piece in local_pieces(log, eviction.wall_ms).take_while(|it| it.end <= safe_end) {
        newest_ms = newest_ms.max(piece.newest_ms);
        stock.evictable.push((newest_ms, piece.bytes));
    }
}

/// Whether a round would upload these records, and so many rounds have passed them by.
fn is_due(replicas: &Replicas, backlog: Backlog, rounds: u32) -> bool {
    let settings = &replicas.view().broker.remote;
    let patience_ms = settings.task_interval.saturating_mul(rounds).as_millis();
    let is_wanted =
        backlog.bytes >= Limits::default().object_bytes || replicas.space >= Space::Short;
    let held_ms = if is_wanted {
        0
    } else {
        settings.upload_ms.unsigned_abs()
    };
    backlog.bytes > 0 && u128::from(backlog.waited_ms) > u128::from(held_ms) + patience_ms
}

fn held_back(now: Now, replicas: &Replicas, slot: LogSlot) -> Option<HeldBack> {
    let (led, log) = (replicas.partition_of(slot)?, replicas.held_log(slot));
    let open = log.open_transactions().min_by_key(|it| it.first_offset)?;
    let backlog = Backlog {
        bytes: log.least_bytes_from(open.first_offset).max(1),
        waited_ms: since(now, led.beginnings.of(&open)),
    };
    is_due(replicas, backlog, 1).then(|| HeldBack {
        topic: topic_of(replicas, log.partition),
        partition: log.partition.partition.0,
        producer_id: open.producer_id.0,
        transactional_id: None,
        start_offset: open.first_offset.0,
        open_ms: backlog.waited_ms,
        bytes: backlog.bytes,
    })
}

fn gap(replicas: &Replicas, slot: LogSlot, head: &Head) -> Option<Gap> {
    let log = replicas.held_log(slot);
    let from = head.end().max(start_of(head, log));
    (from < log.local_start).then(|| Gap {
        topic: topic_of(replicas, log.partition),
        partition: log.partition.partition.0,
        from: from.0,
        to: log.local_start.0,
    })
}

fn topic_of(replicas: &Replicas, partition: TopicPartition) -> String {
    let topic = replicas.view().image.topic(partition.topic_id);
    topic.map_or_else(|| partition.topic_id.to_string(), |it| it.name.to_string())
}

/// What no catalog has. It waits since the last upload that left nothing, unless its first record is younger.
fn backlog(now: Now, log: &PartitionLog, heads: &Heads) -> Backlog {
    let head = heads.published.unwrap_or(heads.committed);
    let from = head.end().max(heads.committed.start).max(log.local_start);
    if log.log_end <= from {
        return Backlog {
            bytes: 0,
            waited_ms: 0,
        };
    }
    let first_ms = log.time_bound(from).filter(|ms| *ms <= now.wall_ms);
    Backlog {
        bytes: log.least_bytes_from(from).max(1),
        waited_ms: since(now, head.uploaded_ms.max(first_ms.unwrap_or(0))),
    }
}

fn since(now: Now, wall_ms: i64) -> u64 {
    now.wall_ms.saturating_sub(wall_ms).max(0).unsigned_abs()
}
