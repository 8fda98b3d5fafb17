//! The thread that counts what clients keep in memory, and tells the shards which kinds are at their limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use chronik_model::usage::{StateKind, StateUsage};
use chronik_node::{PRODUCER_RETRY_TIME, UsageCursor};
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_status::{FindingLevel, StateReport};

use super::inodes::InodeWatch;
use crate::allocator::release_free_memory;
use crate::hub::Hub;
use crate::load::LoadWatch;

/// The pause after a count is so many times as long as the count, within these bounds.
const PAUSE_FACTOR: u32 = 100;
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// While the state grows by one part in so many of its limit between two counts, the pause is so many times shorter.
const FAST_GROWTH_SHARE: usize = 256;
const FAST_PAUSE_DIVISOR: u32 = 10;
/// If producers take too much, those whose transaction has ended are forgotten after this idle time, then after half of it,
/// and so on, until the rest fits.
const FIRST_IDLE_TIME: Duration = Duration::from_secs(12 * 3_600);
/// A warning that still holds is repeated after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// Counts the state of one node.
pub(super) struct StateCounter {
    hub: Arc<Hub>,
    /// `chronik.memory.state.bytes`.
    limit_bytes: usize,
    /// When the log last told of a subject, and whether clients were refused.
    warned: BTreeMap<(String, bool), Instant>,
}

impl StateCounter {
    pub(super) const fn new(hub: Arc<Hub>, limit_bytes: usize) -> Self {
        Self {
            hub,
            limit_bytes,
            warned: BTreeMap::new(),
        }
    }

    /// Counts again whenever `activity` says that the server has worked. It looks at the `inodes` and the `load` whenever it wakes.
    pub(super) fn run(
        mut self,
        activity: &Receiver<()>,
        mut inodes: InodeWatch,
        mut load: LoadWatch,
    ) {
        let (mut idle_time, mut last_bytes) = (FIRST_IDLE_TIME, 0);
        loop {
            let began = Instant::now();
            let usage = self.count();
            let pause = (began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
            if usage.has_too_many_producers(self.limit_bytes) && self.forget_producers(idle_time) {
                if idle_time > PRODUCER_RETRY_TIME {
                    idle_time /= 2;
                    continue;
                }
            } else {
                idle_time = FIRST_IDLE_TIME;
            }
            let (full, reports) = (usage.full(), StateReport::all_of(&usage));
            let shards = (0..self.hub.shard_count()).filter_map(|it| self.hub.shard(it));
            for mut shard in shards {
                shard.refuse_more_of(&full);
                shard.end_count(&usage, self.limit_bytes);
            }
            let bytes = usage.total_bytes();
            let growth = bytes.saturating_sub(std::mem::replace(&mut last_bytes, bytes));
            *lock(&self.hub.state) = usage;
            inodes.look(&self.hub);
            load.look(&self.hub);
            self.warn(reports);
            if growth > self.limit_bytes / FAST_GROWTH_SHARE {
                thread::sleep(pause / FAST_PAUSE_DIVISOR);
                continue;
            }
            if self.is_wanted_within(pause, &mut load) {
                continue;
            }
            release_free_memory();
            // Scrapes and the other services free memory too, and `activity` does not tell of them.
            while let Err(error) = activity.recv_timeout(MAX_PAUSE) {
                match error {
                    RecvTimeoutError::Timeout => release_free_memory(),
                    RecvTimeoutError::Disconnected => return,
                }
                inodes.look(&self.hub);
                load.look(&self.hub);
            }
        }
    }

    /// Sleeps until the pause is over, or a shard wants the next count. The reports of the `load` go on meanwhile.
    fn is_wanted_within(&self, pause: Duration, load: &mut LoadWatch) -> bool {
        (0..pause.as_secs()).any(|_| {
            thread::sleep(Duration::from_secs(1));
            load.look(&self.hub);
            let mut shards = (0..self.hub.shard_count()).filter_map(|it| self.hub.shard(it));
            shards.any(|shard| shard.wants_count())
        })
    }

    fn count(&self) -> StateUsage {
        let hub = &self.hub;
        let of_teams = hub.view().map(|it| StateUsage::of_teams(it.image.teams()));
        let mut usage = of_teams.unwrap_or_default();
        for index in 0..hub.shard_count() {
            if let Some(mut shard) = hub.shard(index) {
                shard.begin_count();
            }
            let (mut cursor, mut since) = (UsageCursor::default(), Instant::now());
            while hub
                .shard(index)
                .is_some_and(|it| it.add_usage(&mut cursor, &mut usage))
            {
                let_others_lock(&mut since);
            }
        }
        hub.sessions.add_usage(usage.of(StateKind::Sessions));
        hub.connections.add_usage(usage.of(StateKind::Connections));
        hub.services.all().for_each(|it| it.add_usage(&mut usage));
        usage.set_limit(self.limit_bytes);
        usage
    }

    /// Has all replicas forget the producers whose transaction has ended this long ago. Returns false if they may not yet.
    fn forget_producers(&self, idle_time: Duration) -> bool {
        let (hub, mut since, mut has_run) = (&self.hub, Instant::now(), false);
        for index in 0..hub.shard_count() {
            let next = |after| {
                (hub.shard(index)?).forget_idle_producers(hub.clock.now(), idle_time, after)
            };
            for _replica in std::iter::successors(next(None), |done| next(Some(*done))) {
                has_run = true;
                let_others_lock(&mut since);
            }
        }
        has_run
    }

    fn warn(&mut self, reports: Vec<StateReport>) {
        let Some(view) = self.hub.view() else { return };
        self.warned.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        for report in reports {
            if let Some(finding) = report.finding(view.node_id.0)
                && let Some(advice) = finding.advice
            {
                let subject = (report.kind, finding.level == FindingLevel::Problem);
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
pub(crate) fn let_others_lock(since: &mut Instant) {
    const TURN: Duration = Duration::from_micros(200);
    if since.elapsed() >= TURN {
        thread::sleep(TURN / 2);
        *since = Instant::now();
    }
}
