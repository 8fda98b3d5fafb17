//! How threads step the journal's [`Scheduler`], and obey it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};

use chronik_disk::spare::FREE_SPACE_RESERVE_BYTES;
use chronik_model::Mono;
use chronik_runtime::clock::Clock;
use chronik_runtime::freeze::Liveness;
use chronik_runtime::sync::{lock, try_lock};
use chronik_storage::journal::scheduler::{End, Input, LoopTurn, News, Order, Outlook};
use chronik_storage::journal::{JournalStart, Scheduler};

use crate::hub::{LoopHandle, LoopMessage, assert_no_shard_is_held};

use super::{FREE_SPACE_EVERY_BYTES, Journal};

/// How threads talk to the journal.
#[derive(Debug, Clone)]
pub(crate) struct JournalHandle {
    pub(super) shared: Arc<Shared>,
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    /// No other lock is taken under it.
    pub(super) scheduler: Mutex<Scheduler>,
    wake: Condvar,
    /// Of the journal's thread. It is called and put to rest under the scheduler's lock, so no call outlasts its work.
    pub(super) liveness: Liveness,
    loops: OnceLock<Vec<Arc<LoopHandle>>>,
    pub(super) used_files: AtomicU64,
    /// Bytes that were written since free space was looked at.
    pub(super) grown_bytes: AtomicU64,
    /// See [`JournalHandle::reserve_bytes`].
    pub(super) reserve_bytes: AtomicU64,
    /// Only the thread that the scheduler lets commit locks it, so nobody waits here.
    pub(super) journal: Mutex<Option<Journal>>,
}

/// The scheduler has told an event loop to commit.
#[derive(Debug)]
#[must_use = "nobody else commits meanwhile"]
pub(crate) struct Permit<'a>(&'a JournalHandle);

impl JournalHandle {
    pub(crate) fn new(is_in_cluster: bool) -> Self {
        let shared = Shared {
            scheduler: Mutex::new(Scheduler::new(is_in_cluster)),
            // So that the first commit checks the free space: the disk may be full from the start.
            grown_bytes: AtomicU64::new(FREE_SPACE_EVERY_BYTES),
            reserve_bytes: AtomicU64::new(FREE_SPACE_RESERVE_BYTES),
            ..Shared::default()
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    pub(crate) fn set_loops(&self, loops: Vec<Arc<LoopHandle>>) {
        assert!(self.shared.loops.set(loops).is_ok(), "loops start twice");
    }

    /// Asks for a commit, as a shard has something to write. An event loop that describes its turn may be told to make it.
    pub(crate) fn ask(&self, turn: Option<LoopTurn>) -> Option<Permit<'_>> {
        (self.step(Input::Wanted(turn)) == Some(Order::Commit)).then_some(Permit(self))
    }

    /// Asks for a commit that another thread makes.
    pub(crate) fn mark(&self) {
        assert!(self.ask(None).is_none(), "only a loop commits itself");
    }

    /// Frees the ring files before a checkpoint that is durable.
    pub(crate) fn trim(&self, start: JournalStart) {
        self.step(Input::Trimmed(start));
    }

    /// The directory failed: nobody is to wait for room.
    pub(crate) fn directory_failed(&self) {
        self.step(Input::End(End::Offline));
    }

    /// Ends the thread once nothing waits.
    pub(crate) fn stop(&self) {
        self.step(Input::End(End::Stop));
    }

    /// Counts bytes that go to segments. They can fill the disk while the journal is idle, so enough of them wake its thread.
    pub(crate) fn segments_grow(&self, bytes: u64) {
        let before = self.shared.grown_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before < FREE_SPACE_EVERY_BYTES && before + bytes >= FREE_SPACE_EVERY_BYTES {
            self.step(Input::Wake);
        }
    }

    /// Has the journal thread look whether the disk is full.
    pub(crate) fn look_at_free_space(&self) {
        self.segments_grow(FREE_SPACE_EVERY_BYTES);
    }

    /// The free space below which Produce is refused, beside what is promised to the segments.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.shared.reserve_bytes.load(Ordering::Relaxed)
    }

    /// Ring files that can not be trimmed yet.
    pub(crate) fn used_files(&self) -> u64 {
        self.shared.used_files.load(Ordering::Relaxed)
    }

    pub(super) fn is_free_space_due(&self) -> bool {
        self.shared.grown_bytes.load(Ordering::Relaxed) >= FREE_SPACE_EVERY_BYTES
    }

    /// Steps the scheduler, and wakes whom it names.
    pub(super) fn step(&self, input: Input) -> Option<Order> {
        let mut scheduler = lock(&self.shared.scheduler);
        let order = scheduler.step(input);
        if order == Some(Order::WakeThread) {
            self.shared.liveness.call();
        }
        drop(scheduler);
        match order? {
            Order::WakeThread => self.shared.wake.notify_one(),
            Order::WakeLoop(index) => self.wake_loop(index),
            Order::Commit => {}
        }
        order
    }

    /// The journal's thread has finished a commit. It need not wake itself, as it [waits](Self::wait) next.
    pub(super) fn done(&self, outlook: Outlook) {
        let order = lock(&self.shared.scheduler).step(Input::Done(outlook));
        if let Some(Order::WakeLoop(index)) = order {
            self.wake_loop(index);
        }
    }

    /// Waits until the journal's thread is to commit. At `wake_at` it wants to in any case.
    pub(super) fn wait(&self, clock: &Clock, mut wake_at: Option<Mono>) -> News {
        let (mut scheduler, wake) = (lock(&self.shared.scheduler), &self.shared.wake);
        loop {
            let now = clock.mono();
            if wake_at.take_if(|at| *at <= now).is_some() {
                scheduler.step(Input::Wake);
            }
            if let Some(news) = scheduler.begin(now) {
                return news;
            }
            self.shared.liveness.rest();
            scheduler = match scheduler.deadline().into_iter().chain(wake_at).min() {
                Some(at) => {
                    let waited = wake.wait_timeout(scheduler, at.since(now));
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
                None => wake.wait(scheduler).unwrap_or_else(PoisonError::into_inner),
            };
        }
    }

    fn wake_loop(&self, index: usize) {
        let loops = self
            .shared
            .loops
            .get()
            .expect("a loop that waits has started");
        loops[index].send([LoopMessage::Commit]);
    }
}

impl Permit<'_> {
    /// Commits on the calling thread. `before_write` is called if there is a write, once the pushes are in the inboxes.
    pub(crate) fn commit(self, before_write: &mut dyn FnMut()) {
        assert_no_shard_is_held("the journal");
        let mut place = try_lock(&self.0.shared.journal).expect("one thread commits at a time");
        let journal = place.as_mut().expect("no loop commits after the end");
        journal.commit(None, before_write);
        let outlook = journal.outlook();
        drop(place);
        self.0.step(Input::Done(outlook));
    }
}
