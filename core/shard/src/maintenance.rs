//! What a shard does by the clock: retention, compaction, `flush.ms`, forgetting idle producers.
//! Deadlines exist only for something that waits.

use std::collections::{BTreeMap, BTreeSet};

use chronik_memory::{Line, Place, Reservation};
use chronik_messages::{Leadership, Message, PartitionAnswer, RetentionPreview, TierNews};
use chronik_model::{IntoBTree, Mono, Now, TopicPartition};
use chronik_storage::LogSlot;
use chronik_storage::compaction::{Committed, CompactionSettings};
use chronik_storage::log::producers::Expiring;
use chronik_storage::log::{PartitionLog, Retention};

use super::ShardOutputs;
use super::hold;
use super::job_holds::JobHolds;
use super::replicas::Replicas;
use super::state_calls::StateAnswer;
use super::wall_clock::WallClock;

/// When a shard looks at its logs next.
#[derive(Debug, Default)]
pub(super) struct Maintenance {
    retention: Option<Mono>,
    compaction: Option<Mono>,
    /// A full disk does not hurry compactions before this time.
    pub(super) next_hurry: Mono,
    table: KeyTable,
    /// The node stops: neither of the two is armed again.
    is_stopping: bool,
    pub(super) clock: WallClock,
    pub(super) jobs: JobHolds,
    /// When logs that do not journal are synced: those that have something to sync.
    flush: BTreeMap<LogSlot, Mono>,
    flush_order: BTreeSet<(Mono, LogSlot)>,
}

/// The node has one table of keys for compaction, as Kafka has with one cleaner thread. Shards take turns, one log each.
#[derive(Debug, Default)]
enum KeyTable {
    #[default]
    Unwanted,
    Awaited(Place),
    Held(Reservation),
}

impl Maintenance {
    pub(super) fn next(&self) -> Option<Mono> {
        let flush = self.flush_order.first().map(|(due, _)| *due);
        let cleanup = self.retention.into_iter().chain(self.compaction);
        cleanup.chain(flush).chain(self.jobs.deadline()).min()
    }

    /// Ends retention and compaction for a stop. They would remove segments that the last checkpoint names.
    pub(super) fn stop_cleanup(&mut self) {
        self.is_stopping = true;
        (self.retention, self.compaction) = (None, None);
        self.table = KeyTable::Unwanted;
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Looks for a log to compact now, without the back-off.
    pub(super) fn hurry_compaction(&mut self, now: Mono) {
        self.compaction = (!self.is_stopping).then_some(now);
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

    /// Arms the checks of retention and compaction if a log of this shard can lose something to them.
    fn schedule_retention(&mut self, now: Now, replicas: &Replicas, slot: LogSlot) {
        if self.is_stopping {
            return;
        }
        self.schedule_compaction(now, replicas, slot);
        self.clock.start(now);
        let Some(log) = replicas.store.log(slot) else {
            return;
        };
        let bounded = log.config.retention_ms.is_some() || log.config.retention_bytes.is_some();
        let empty = log.segments.iter().all(|segment| segment.bytes == 0);
        let deletes = bounded && log.config.cleanup_delete && !empty;
        // Idle producers are forgotten by the way.
        let is_due = deletes || !log.producers.is_empty();
        if is_due && self.retention.is_none() {
            self.retention = Some(now.mono.plus_ms(check_interval_ms(replicas)));
        }
    }

    /// Acts on new settings of the broker. A shorter interval does not wait for the look that the former one has set.
    pub(super) fn follow_settings(&mut self, now: Mono, replicas: &Replicas) {
        let view = replicas.view();
        let check = now.plus_ms(check_interval_ms(replicas));
        let backoff = now.plus_ms(view.broker.log_cleaner_backoff_ms.max(1));
        self.retention = self.retention.map(|due| due.min(check));
        self.compaction = self.compaction.map(|due| due.min(backoff));
    }

    /// A state coordinator has told how far a share group has come. What has waited for that is looked at again.
    pub(super) fn jobs_answered(
        &mut self,
        now: Mono,
        replicas: &Replicas,
        answer: StateAnswer,
        out: &mut ShardOutputs,
    ) {
        /// The answers about other partitions come meanwhile.
        const GATHER_MS: i64 = 50;
        let partition = answer.key.partition;
        if !self.jobs.answered(now, answer) {
            return;
        }
        let soon = now.plus_ms(GATHER_MS);
        self.retention = self.retention.map(|due| due.min(soon));
        self.compaction = self.compaction.map(|due| due.min(soon));
        let led = replicas.led_slot(partition);
        if let Some(slot) = led.filter(|it| replicas.held_log(*it).config.is_tiered) {
            let epoch = replicas.led(slot).replica.leader_epoch();
            let news = TierNews::Hurry(Leadership { partition, epoch });
            out.messages.push(Message::Tier(news));
        }
    }

    /// What the next check would delete of a log under other settings, and under its own.
    pub(super) fn preview_retention(
        &mut self,
        now: Now,
        replicas: &Replicas,
        slot: LogSlot,
        retention: Retention,
        out: &mut ShardOutputs,
    ) -> PartitionAnswer {
        let wall_ms = self.clock.read(now, replicas, out);
        let log = replicas.held_log(slot);
        if let Some(head) = replicas.head(log.partition) {
            let preview = super::tiering::preview_retention(log, &head, retention, wall_ms);
            return PartitionAnswer::Retention(Box::new(preview));
        }
        let present = log.config.retention().preview(log, wall_ms);
        PartitionAnswer::Retention(Box::new(RetentionPreview {
            expired: retention.preview(log, wall_ms),
            bytes_expired_now: present.map_or(0, |it| it.bytes),
            log_bytes: log.segments.iter().map(|segment| segment.bytes).sum(),
            counted_from_ms: log.counted_from_ms(wall_ms),
        }))
    }

    /// Only a log that has something to compact arms the check.
    fn schedule_compaction(&mut self, now: Now, replicas: &Replicas, slot: LogSlot) {
        let (armed, store) = (self.compaction.is_some(), &replicas.store);
        if armed || !store.log(slot).is_some_and(PartitionLog::may_compact) {
            return;
        }
        let backoff = compaction_settings(replicas);
        let backoff = backoff.map(|settings| now.mono.plus_ms(settings.backoff_ms));
        self.compaction = backoff;
    }

    /// Takes the next step of a compaction, if it is time for one. Without a lease, the ISRs of the view may be outdated.
    pub(super) fn compact(
        &mut self,
        now: Now,
        has_lease: bool,
        replicas: &mut Replicas,
        out: &mut ShardOutputs,
    ) {
        let is_due = self.compaction.is_some_and(|due| due <= now.mono);
        if (is_due && self.take_table(replicas)) || replicas.store.compaction_is_ready() {
            // Tombstones go by the clock that expiry goes by.
            let wall_ms = self.clock.read(now, replicas, out);
            let slots = replicas.held().map(|(_, slot)| slot);
            let compacted: BTreeMap<_, _> = slots
                .filter_map(|slot| {
                    let now = (now.mono, wall_ms);
                    Some((
                        slot,
                        committed_to_compact(replicas, &mut self.jobs, slot, now)?,
                    ))
                })
                .into_btree();
            let committed = |slot| {
                let mut committed: Committed = *compacted.get(&slot)?;
                committed.is_on_all_replicas &= has_lease;
                Some(committed)
            };
            let now = now.with_earliest(wall_ms);
            let settings = compaction_settings(replicas);
            self.compaction =
                settings.and_then(|settings| replicas.store.compact(now, &settings, &committed));
        }
        if let KeyTable::Held(reservation) = &mut self.table {
            match replicas.store.compaction_bytes() {
                Some(bytes) => reservation.resize(bytes as u64),
                None => self.table = KeyTable::Unwanted,
            }
        }
        let warnings = replicas.store.take_compaction_warnings();
        let reports = replicas.store.take_compaction_reports();
        // Every step comes by here, and nearly always both are empty.
        if !warnings.is_empty() || !reports.is_empty() {
            out.warnings.extend(warnings);
            out.notes.extend(reports.iter().map(ToString::to_string));
        }
    }

    /// Whether this shard has the node's table of keys. If not, it stands in line for it, and has no deadline meanwhile.
    fn take_table(&mut self, replicas: &Replicas) -> bool {
        let memory = replicas.store.memory();
        if matches!(self.table, KeyTable::Unwanted) {
            self.table = match memory.node().ask(Line::Compaction, memory.waiter(), 0) {
                Ok(room) => KeyTable::Held(room.reservation),
                Err(place) => KeyTable::Awaited(place),
            };
        }
        let is_held = matches!(self.table, KeyTable::Held(_));
        self.compaction.take_if(|_| !is_held);
        is_held
    }

    /// The memory budget has woken the shard: it may be its turn to compact.
    pub(super) fn look_at_memory(&mut self, now: Mono) {
        if let KeyTable::Awaited(place) = &self.table
            && let Some(room) = place.take()
        {
            (self.table, self.compaction) = (KeyTable::Held(room.reservation), Some(now));
        }
    }

    /// A log was written or synced: `flush.ms` counts from the first write that is not synced.
    #[inline]
    pub(super) fn note_written(&mut self, now: Now, replicas: &mut Replicas, slot: LogSlot) {
        /// As often as a sync that takes its time is looked after at most.
        const SHORTEST_INTERVAL_MS: i64 = 10;
        match replicas.store.flush_interval_ms(slot) {
            Some(interval) => {
                let due = now.mono.plus_ms(interval.max(SHORTEST_INTERVAL_MS));
                self.flush_by(slot, due);
            }
            None => self.flushed(slot),
        }
        self.schedule_retention(now, replicas, slot);
        self.remove_emptied(replicas, slot);
    }

    /// Gives back the space of segments whose records are all deleted.
    #[inline]
    pub(super) fn remove_emptied(&self, replicas: &mut Replicas, slot: LogSlot) {
        if !self.is_stopping {
            replicas.store.remove_emptied(slot);
        }
    }

    /// Does what is due. Returns the led partitions that have a new log start.
    pub(super) fn maintain(
        &mut self,
        now: Now,
        replicas: &mut Replicas,
        out: &mut ShardOutputs,
    ) -> Vec<TopicPartition> {
        let due: Vec<LogSlot> = self.flush_due(now.mono).collect();
        for slot in due {
            self.flushed(slot);
            replicas.store.flush(slot);
            // Until the sync is done, in case something keeps it from being asked for.
            self.note_written(now, replicas, slot);
        }
        if self.retention.take_if(|due| *due <= now.mono).is_none() {
            return Vec::new();
        }
        replicas.setbacks().age(now.mono);
        let mut shortened = Vec::new();
        let wall_ms = self.clock.read(now, replicas, out);
        let trusted = now.with_earliest(wall_ms);
        let expiration = replicas
            .try_view()
            .map_or(i64::MAX, |view| view.broker.producer_id_expiration_ms);
        let slots: Vec<LogSlot> = replicas.held().map(|(_, slot)| slot).collect();
        for slot in slots {
            // Followers take over the log start of their leader.
            if let Some(led) = replicas.partition_of(slot) {
                let visible_end = led.replica.high_watermark();
                let held = hold::retention_end(replicas, slot, wall_ms);
                let log = replicas.held_log(slot);
                let takes = log.config.retention().preview(log, wall_ms).is_some();
                let jobs = takes.then(|| self.jobs.end((now.mono, wall_ms), replicas, slot));
                let end = held
                    .into_iter()
                    .chain(jobs.flatten())
                    .fold(visible_end, Ord::min);
                let before = log.log_start;
                replicas.store.retain(slot, trusted, end);
                let log = replicas.held_log(slot);
                shortened.extend((log.log_start != before).then_some(log.partition));
            }
            let since_ms = wall_ms.saturating_sub(expiration);
            replicas
                .store
                .expire_producers(slot, wall_ms, (Expiring::All, since_ms));
            self.schedule_retention(now, replicas, slot);
        }
        shortened
    }
}

/// What a compaction may use; `None` while it is switched off.
fn compaction_settings(replicas: &Replicas) -> Option<CompactionSettings> {
    /// Enough for a few thousand keys.
    const MIN_MAP_BYTES: u64 = 64 << 10;
    /// Beyond any disk: Kafka's way to say that there is no limit.
    const NO_LIMIT: f64 = 1e15;
    let broker = &replicas.try_view()?.broker;
    if !broker.log_cleaner_enable || broker.log_cleaner_threads == 0 {
        return None;
    }
    let most = replicas.store.memory().node().table_share();
    let map_bytes = broker.log_cleaner_dedupe_buffer_bytes.min(most);
    let rate = broker.log_cleaner_io_max_bytes_per_second;
    Some(CompactionSettings {
        map_bytes: usize::try_from(map_bytes.max(MIN_MAP_BYTES)).unwrap_or(usize::MAX),
        bytes_per_second: (rate < NO_LIMIT).then_some(rate),
        backoff_ms: broker.log_cleaner_backoff_ms.max(1),
    })
}

/// `None` for a log that is not to be compacted now.
fn committed_to_compact(
    replicas: &Replicas,
    jobs: &mut JobHolds,
    slot: LogSlot,
    (now, wall_ms): (Mono, i64),
) -> Option<Committed> {
    // Settings and ISRs of a view from before the registration may be outdated.
    let view = replicas.try_view().filter(|view| view.is_current)?;
    let log = replicas.held_log(slot);
    log.config.compact?;
    let state = view.image.partition(log.partition);
    let end = replicas.committed_end(slot);
    let has_closed = !log.config.is_tiered && log.segments.len() > 1;
    let held = has_closed.then(|| jobs.end((now, wall_ms), replicas, slot));
    let committed = Committed {
        end: held.flatten().map_or(end, |it| it.min(end)),
        is_on_all_replicas: state.is_some_and(|it| it.isr.len() == it.replicas.len()),
        takes_reserve: replicas.is_internal(slot),
    };
    Some(hold::to_compact(replicas, log, committed, wall_ms))
}

pub(super) fn check_interval_ms(replicas: &Replicas) -> i64 {
    const DEFAULT_MS: i64 = 300_000;
    let view = replicas.try_view();
    view.map_or(DEFAULT_MS, |view| {
        view.broker.log_retention_check_interval_ms
    })
    .max(1)
}
