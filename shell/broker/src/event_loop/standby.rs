//! The thread of an event loop makes small writes itself, and a standby serves its loops if one is late (rule J25).
//!
//! ```text
//! loop      read - append - send pushes - write ......................... - reply, report
//! standby                                       look - look - serves the loops -
//! ```
//!
//! The writes are small commits, and the segments of lazy logs. Either can hang, and a node that answers nobody meanwhile
//! can not send its clients to the next leader.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use chronik_runtime::freeze::{Beat, Role};
use chronik_runtime::log;
use chronik_runtime::sync::{lock, try_lock};

use super::threads::Loops;
use crate::hub::{Hub, LoopMessage};
use crate::journal::Permit;

/// The standby takes the loops when it finds the same write twice, this far apart.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// Loops that one of two threads serves.
struct Shared {
    /// Their own thread unlocks them only while it writes.
    loops: Mutex<Loops>,
    index: usize,
    hub: Arc<Hub>,
    /// Counts the beginnings and the ends of those writes, so it is odd during one.
    writes: AtomicU64,
    /// The standby sleeps without a timer, so that an idle node does not wake.
    is_parked: AtomicBool,
    has_ended: AtomicBool,
}

/// Serves the loops until they are told to stop.
pub(super) fn run(loops: Loops) -> Loops {
    let shared = Shared {
        index: loops.index(),
        hub: Arc::clone(&loops.hub),
        loops: Mutex::new(loops),
        writes: AtomicU64::new(0),
        is_parked: AtomicBool::new(false),
        has_ended: AtomicBool::new(false),
    };
    // The standby keeps the loop's own beat going, so the freeze detector needs another one for the write.
    let write = Beat::default().watch_as(format!("loop-{}-write", shared.index), Role::Vital);
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("standby".to_owned());
        match builder.spawn_scoped(scope, || shared.stand_by(&write)) {
            Ok(standby) => {
                shared.serve(standby.thread());
                shared.has_ended.store(true, Ordering::SeqCst);
                standby.thread().unpark();
            }
            Err(error) => {
                log!(WARN, %error, "no thread for an event loop's standby: small requests take longer");
                shared.serve_without_writes(&mut lock(&shared.loops), || true);
            }
        }
    });
    (shared.loops.into_inner()).unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    fn serve(&self, standby: &Thread) {
        let mut loops = lock(&self.loops);
        let (mut writes, mut done) = (Vec::new(), Vec::new());
        while !loops.is_stopped() {
            let mut now = loops.begin_turn(Some(&mut writes));
            loop {
                let turn = loops.end_requests(now, Some(&mut writes));
                while !writes.is_empty() {
                    self.begin_write(loops, standby);
                    // No shard is told before all have returned: this thread would keep its replies during a later write.
                    done.extend(writes.drain(..).map(|it| self.hub.write(it)));
                    loops = self.end_write();
                    now = loops.written(&mut done, &mut writes);
                }
                let permit = turn.and_then(|turn| self.hub.journal.ask(Some(turn)));
                loops.send(now);
                let Some(permit) = permit else { break };
                loops = self.commit(permit, loops, standby);
                now = loops.take_messages();
            }
            loops.finish_turn(now);
            loops.review_threads(now);
        }
    }

    /// Commits on this thread. Followers get their batches before the write.
    fn commit<'a>(
        &'a self,
        permit: Permit<'_>,
        loops: MutexGuard<'a, Loops>,
        standby: &Thread,
    ) -> MutexGuard<'a, Loops> {
        let mut held = Some(loops);
        permit.commit(&mut || {
            let mut loops = held.take().expect("a commit has one write");
            let now = loops.take_messages();
            loops.send(now);
            self.begin_write(loops, standby);
        });
        held.unwrap_or_else(|| self.end_write())
    }

    /// Unlocks the loops, so that the standby can take them.
    fn begin_write(&self, loops: MutexGuard<'_, Loops>, standby: &Thread) {
        loops.count_as_busy(self.hub.clock.now(), false);
        drop(loops);
        self.writes.fetch_add(1, Ordering::SeqCst);
        if self.is_parked.load(Ordering::SeqCst) {
            standby.unpark();
        }
    }

    fn end_write(&self) -> MutexGuard<'_, Loops> {
        self.writes.fetch_add(1, Ordering::SeqCst);
        let loops = try_lock(&self.loops).unwrap_or_else(|| {
            // The standby has the loops, and may sleep in them.
            self.begin_another_turn();
            lock(&self.loops)
        });
        loops.count_as_busy(self.hub.clock.now(), true);
        loops
    }

    fn stand_by(&self, write: &Beat) {
        let mut seen = 0;
        while !self.has_ended.load(Ordering::SeqCst) {
            let writes = self.writes.load(Ordering::SeqCst);
            let is_same = || self.writes.load(Ordering::SeqCst) == writes;
            if std::mem::replace(&mut seen, writes) != writes {
                thread::sleep(LOOK_INTERVAL);
                continue;
            }
            if writes % 2 == 1
                && let Some(mut loops) = try_lock(&self.loops)
            {
                write.work();
                // The loop's thread may not have asked for the commit of its turn yet.
                self.begin_another_turn();
                self.serve_without_writes(&mut loops, is_same);
                write.rest();
            }
            // The flag comes before the last look: a write that begins after that finds it.
            self.is_parked.store(true, Ordering::SeqCst);
            if is_same() {
                thread::park();
            }
            self.is_parked.store(false, Ordering::SeqCst);
        }
    }

    /// Leaves all writes to the journal's thread and the disk pool.
    fn serve_without_writes(&self, loops: &mut Loops, goes_on: impl Fn() -> bool) {
        while goes_on() && !loops.is_stopped() {
            let now = loops.begin_turn(None);
            if loops.end_requests(now, None).is_some() {
                self.hub.journal.mark();
            }
            loops.send(now);
            loops.finish_turn(now);
        }
    }

    fn begin_another_turn(&self) {
        self.hub.loops()[self.index].send([LoopMessage::Commit]);
    }
}
