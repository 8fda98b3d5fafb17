//! The thread that counts what clients keep in memory, and tells the shards which kinds are at their limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use chronik_metrics::LoopCounters;
use chronik_model::usage::{StateKind, StateUsage};
use chronik_node::UsageCursor;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_status::{Level, StateReport};

use crate::allocator::release_free_memory;
use crate::hub::Hub;

/// The pause after a count is so many times as long as the count, within these bounds.
const PAUSE_FACTOR: u32 = 100;
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// A warning that still holds is repeated after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// Counts the state of one node.
pub(super) struct StateCounter {
    hub: Arc<Hub>,
    loops: Vec<Arc<LoopCounters>>,
    /// `chronik.memory.state.bytes`.
    limit_bytes: usize,
    /// When the log last told of a kind, and whether clients were refused.
    warned: BTreeMap<(String, bool), Instant>,
}

impl StateCounter {
    pub(super) const fn new(
        hub: Arc<Hub>,
        loops: Vec<Arc<LoopCounters>>,
        limit_bytes: usize,
    ) -> Self {
        Self {
            hub,
            loops,
            limit_bytes,
            warned: BTreeMap::new(),
        }
    }

    /// Counts again whenever `activity` says that the server has worked.
    pub(super) fn run(mut self, activity: &Receiver<()>) {
        loop {
            let began = Instant::now();
            let usage = self.count();
            let pause = (began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
            let (full, reports) = (usage.full(), StateReport::all_of(&usage));
            let shards = (0..self.hub.shard_count()).filter_map(|it| self.hub.shard(it));
            shards.for_each(|mut shard| shard.refuse_more_of(&full));
            *lock(&self.hub.state) = usage;
            self.warn(reports);
            if full.contains(&StateKind::Producers) && self.forget_producers() > 0 {
                continue;
            }
            thread::sleep(pause);
            release_free_memory();
            // Scrapes and the other services free memory too, and `activity` does not tell of them.
            while let Err(error) = activity.recv_timeout(MAX_PAUSE) {
                match error {
                    RecvTimeoutError::Timeout => release_free_memory(),
                    RecvTimeoutError::Disconnected => return,
                }
            }
        }
    }

    fn count(&self) -> StateUsage {
        let (hub, mut usage) = (&self.hub, StateUsage::default());
        for index in 0..hub.shard_count() {
            let (mut cursor, mut since) = (UsageCursor::default(), Instant::now());
            while hub
                .shard(index)
                .is_some_and(|it| it.add_usage(&mut cursor, &mut usage))
            {
                let_others_lock(&mut since);
            }
        }
        for [count, bytes] in self.loops.iter().map(|it| it.sessions()) {
            usage.of(StateKind::Sessions).add(count, bytes);
        }
        hub.connections.add_usage(usage.of(StateKind::Connections));
        hub.services.all().for_each(|it| it.add_usage(&mut usage));
        usage.set_limit(self.limit_bytes);
        usage
    }

    /// Takes from the replicas with at least half as many producers as the largest. Returns how many are forgotten.
    fn forget_producers(&self) -> usize {
        let mut replicas = Vec::new();
        for index in 0..self.hub.shard_count() {
            let found = self
                .hub
                .shard(index)
                .map(|it| it.replicas_with_many_producers());
            replicas.extend(
                found
                    .into_iter()
                    .flatten()
                    .map(|(count, partition)| (count, index, partition)),
            );
        }
        let most = replicas.iter().map(|(count, ..)| *count).max().unwrap_or(0);
        replicas.retain(|(count, ..)| *count >= most / 2);
        let mut since = Instant::now();
        let forgotten = replicas.into_iter().filter_map(|(_, index, partition)| {
            let_others_lock(&mut since);
            Some(self.hub.shard(index)?.forget_longest_idle(partition))
        });
        forgotten.sum()
    }

    fn warn(&mut self, reports: Vec<StateReport>) {
        let Some(view) = self.hub.view() else { return };
        self.warned.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        for report in reports {
            if let Some(finding) = report.finding(view.node_id.0)
                && let Some(advice) = finding.advice
            {
                let subject = (report.kind, finding.level == Level::Problem);
                self.warned.entry(subject).or_insert_with(|| {
                    log!(WARN, "{}. {advice}", finding.message);
                    Instant::now()
                });
            }
        }
    }
}

/// A lock is not fair: a thread that takes it again at once comes before those that have waited.
/// So this sleeps if it has been a while `since` it did.
fn let_others_lock(since: &mut Instant) {
    const TURN: Duration = Duration::from_micros(200);
    if since.elapsed() >= TURN {
        thread::sleep(TURN / 2);
        *since = Instant::now();
    }
}
