//! What a shard does by the clock: retention, compaction, `flush.ms`, forgetting idle producers.
//! Deadlines exist only for something that waits.

use std::collections::{BTreeMap, BTreeSet};

use chronik_messages::{ClusterView, PartitionAnswer, RetentionPreview, index_bytes};
use chronik_model::{Mono, Now};
use chronik_storage::LogSlot;
use chronik_storage::compaction::{Committed, CompactionSettings};
use chronik_storage::log::{PartitionLog, Retention};

use super::wall_clock::WallClock;
use super::{Shard, ShardOutputs};

/// When to look next.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    retention: Option<Mono>,
    compaction: Option<Mono>,
    /// The node stops: neither of the two is armed again.
    is_stopping: bool,
    pub(super) clock: WallClock,
    /// When logs that do not journal are synced: those that have something to sync.
    flush: BTreeMap<LogSlot, Mono>,
    flush_order: BTreeSet<(Mono, LogSlot)>,
}

impl Deadlines {
    pub(super) fn next(&self) -> Option<Mono> {
        let flush = self.flush_order.first().map(|(due, _)| *due);
        let cleanup = self.retention.into_iter().chain(self.compaction);
        cleanup.chain(flush).min()
    }

    /// Ends retention and compaction for a stop. They would remove segments that the last checkpoint names.
    pub(super) const fn stop_cleanup(&mut self) {
        self.is_stopping = true;
        (self.retention, self.compaction) = (None, None);
    }

    /// Syncs a log at `due`, if nothing asks for it sooner.
    fn flush_by(&mut self, slot: LogSlot, due: Mono) {
        let known = self.flush.get(&slot);
        if known.is_none_or(|known| due < *known) {
            self.flushed(slot);
            self.flush.insert(slot, due);
            self.flush_order.insert((due, slot));
        }
    }

    fn flush_due(&self, now: Mono) -> impl Iterator<Item = LogSlot> + '_ {
        let due = self
            .flush_order
            .iter()
            .take_while(move |(due, _)| *due <= now);
        due.map(|(_, slot)| *slot)
    }

    /// A log has nothing left to sync, or is gone.
    pub(super) fn flushed(&mut self, slot: LogSlot) {
        if let Some(due) = self.flush.remove(&slot) {
            let was_ordered = self.flush_order.remove(&(due, slot));
            assert!(was_ordered, "both tables have the same deadlines");
        }
    }
}

impl Shard {
    /// Arms the checks of retention and compaction if a log of this shard can lose something to them.
    pub(super) fn schedule_retention(&mut self, now: Now, slot: LogSlot) {
        if self.maintenance.is_stopping {
            return;
        }
        self.schedule_compaction(now, slot);
        self.maintenance.clock.start(now);
        let Some(log) = self.store.log(slot) else {
            return;
        };
        let bounded = log.config.retention_ms.is_some() || log.config.retention_bytes.is_some();
        let empty = log.segments.iter().all(|segment| segment.bytes == 0);
        let deletes = bounded && log.config.cleanup_delete && !empty;
        // Idle producers are forgotten by the way.
        let is_due = deletes || !log.producers.is_empty();
        if is_due && self.maintenance.retention.is_none() {
            self.maintenance.retention = Some(now.mono.plus_ms(self.check_interval_ms()));
        }
    }

    /// Acts on new settings of the broker. A shorter interval does not wait for the look that the former one has set.
    pub(super) fn follow_settings(&mut self, now: Mono, view: &ClusterView) {
        let check = now.plus_ms(self.check_interval_ms());
        let backoff = now.plus_ms(view.broker.log_cleaner_backoff_ms.max(1));
        let deadlines = &mut self.maintenance;
        deadlines.retention = deadlines.retention.map(|due| due.min(check));
        deadlines.compaction = deadlines.compaction.map(|due| due.min(backoff));
        self.store
            .set_index_bytes(if view.layers().is_live("chronik.memory.bytes") {
                index_bytes(view.broker.memory_bytes, usize::from(self.config.count))
            } else {
                self.config.limits.index_bytes
            });
    }

    /// What the next check would delete of a log under other settings, and under its own.
    pub(super) fn preview_retention(
        &mut self,
        now: Now,
        slot: LogSlot,
        retention: Retention,
        out: &mut ShardOutputs,
    ) -> PartitionAnswer {
        let (wall_ms, leapt) = self.maintenance.clock.read(now);
        out.warnings.extend(leapt);
        let log = self.held_log(slot);
        let present = log.config.retention().preview(log, wall_ms);
        PartitionAnswer::Retention(Box::new(RetentionPreview {
            expired: retention.preview(log, wall_ms),
            bytes_expired_now: present.map_or(0, |it| it.bytes),
            log_bytes: log.segments.iter().map(|segment| segment.bytes).sum(),
        }))
    }

    /// Only a log that has something to compact arms the check.
    fn schedule_compaction(&mut self, now: Now, slot: LogSlot) {
        let armed = self.maintenance.compaction.is_some();
        if armed || !self.store.log(slot).is_some_and(PartitionLog::may_compact) {
            return;
        }
        let backoff = self.compaction_settings();
        let backoff = backoff.map(|settings| now.mono.plus_ms(settings.backoff_ms));
        self.maintenance.compaction = backoff;
    }

    /// Takes the next step of a compaction, if it is time for one.
    pub(super) fn compact(&mut self, now: Now, out: &mut ShardOutputs) {
        let due = self.maintenance.compaction;
        if due.is_some_and(|due| due <= now.mono) || self.store.compaction_is_ready() {
            let slots = self.logs.values().map(|open| open.slot);
            let compacted: BTreeMap<_, _> = slots
                .filter_map(|slot| Some((slot, self.committed_to_compact(slot)?)))
                .collect();
            let committed = |slot| compacted.get(&slot).copied();
            // Tombstones go by the clock that expiry goes by.
            let (wall_ms, leap) = self.maintenance.clock.read(now);
            out.warnings.extend(leap);
            let now = Now { wall_ms, ..now };
            let settings = self.compaction_settings();
            self.maintenance.compaction =
                settings.and_then(|settings| self.store.compact(now, &settings, &committed));
        }
        out.warnings.extend(self.store.take_compaction_warnings());
        let reports = self.store.take_compaction_reports();
        out.notes.extend(reports.iter().map(ToString::to_string));
    }

    /// `None` for a log that is not to be compacted now.
    fn committed_to_compact(&self, slot: LogSlot) -> Option<Committed> {
        // Settings and ISRs of a view from before the registration may be outdated.
        let view = self.view.as_ref().filter(|view| view.is_current)?;
        let log = self.held_log(slot);
        log.config.compact?;
        let state = view.image.partition(log.partition);
        Some(Committed {
            end: (self.high_watermark(slot)).unwrap_or_else(|| log.high_watermark()),
            is_on_all_replicas: state.is_some_and(|it| it.isr.len() == it.replicas.len()),
        })
    }

    /// What a shard may use for compaction; `None` while it is switched off.
    fn compaction_settings(&self) -> Option<CompactionSettings> {
        /// Maps of keys take up to one part in this many of the broker's memory.
        const MAP_SHARE: u64 = 16;
        /// Enough for a few thousand keys.
        const MIN_MAP_BYTES: u64 = 64 << 10;
        /// Beyond any disk: Kafka's way to say that there is no limit.
        const NO_LIMIT: f64 = 1e15;
        let broker = &self.view.as_ref()?.broker;
        if !broker.log_cleaner_enable || broker.log_cleaner_threads == 0 {
            return None;
        }
        let shards = self.config.count.max(1);
        let asked = broker.log_cleaner_dedupe_buffer_bytes;
        let map_bytes = asked.min(broker.memory_bytes / MAP_SHARE) / u64::from(shards);
        let rate = broker.log_cleaner_io_max_bytes_per_second;
        Some(CompactionSettings {
            map_bytes: usize::try_from(map_bytes.max(MIN_MAP_BYTES)).unwrap_or(usize::MAX),
            bytes_per_second: (rate < NO_LIMIT).then_some(rate / f64::from(shards)),
            backoff_ms: broker.log_cleaner_backoff_ms.max(1),
        })
    }

    fn check_interval_ms(&self) -> i64 {
        const DEFAULT_MS: i64 = 300_000;
        let view = self.view.as_ref();
        view.map_or(DEFAULT_MS, |view| {
            view.broker.log_retention_check_interval_ms
        })
        .max(1)
    }

    /// A log was written or synced: `flush.ms` counts from the first write that is not synced.
    pub(super) fn note_written(&mut self, now: Now, slot: LogSlot) {
        /// As often as a sync that takes its time is looked after at most.
        const SHORTEST_INTERVAL_MS: i64 = 10;
        match self.store.flush_interval_ms(slot) {
            Some(interval) => {
                let due = now.mono.plus_ms(interval.max(SHORTEST_INTERVAL_MS));
                self.maintenance.flush_by(slot, due);
            }
            None => self.maintenance.flushed(slot),
        }
        self.schedule_retention(now, slot);
        self.remove_emptied(slot);
    }

    /// Gives back the space of segments whose records are all deleted.
    pub(super) fn remove_emptied(&mut self, slot: LogSlot) {
        if !self.maintenance.is_stopping {
            self.store.remove_emptied(slot);
        }
    }

    pub(super) fn maintain(&mut self, now: Now, out: &mut ShardOutputs) {
        let due: Vec<LogSlot> = self.maintenance.flush_due(now.mono).collect();
        for slot in due {
            self.maintenance.flushed(slot);
            self.store.flush(slot);
            // Until the sync is done, in case something keeps it from being asked for.
            self.note_written(now, slot);
        }
        if self
            .maintenance
            .retention
            .is_some_and(|due| due <= now.mono)
        {
            self.maintenance.retention = None;
            self.setbacks.age(now.mono);
            self.retain_all(now, out);
        }
    }

    fn retain_all(&mut self, now: Now, out: &mut ShardOutputs) {
        let (wall_ms, leapt) = self.maintenance.clock.read(now);
        out.warnings.extend(leapt);
        let trusted = Now { wall_ms, ..now };
        let expiration = self
            .view
            .as_ref()
            .map_or(i64::MAX, |view| view.broker.producer_id_expiration_ms);
        let slots: Vec<LogSlot> = self.logs.values().map(|open| open.slot).collect();
        for slot in slots {
            // Followers take over the log start of their leader.
            if let Some(visible_end) = self.high_watermark(slot) {
                let before = self.held_log(slot).log_start;
                self.store.retain(slot, trusted, visible_end);
                let log = self.held_log(slot);
                if log.log_start != before {
                    self.wake_followers(log.partition, out);
                }
            }
            self.store
                .expire_producers(slot, wall_ms, wall_ms.saturating_sub(expiration));
            self.schedule_retention(now, slot);
        }
    }
}
