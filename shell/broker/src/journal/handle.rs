//! How other threads wake the journal thread, or commit in its place.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use chronik_disk::journal_writers::Written;
use chronik_model::Mono;
use chronik_runtime::freeze::Beat;
use chronik_runtime::sync::lock;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::journal::{JournalStart, Linger};

use crate::hub::assert_no_shard_is_held;

use super::{FREE_SPACE_EVERY_BYTES, FREE_SPACE_RETRY, Journal};

/// What other threads have asked of the journal thread since its last turn.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// Some shard has something to write.
    pub(super) commit: bool,
    /// What the writers have done.
    pub(super) written: Vec<Written>,
    /// A checkpoint is durable: files before this point are free.
    pub(super) trim: Option<JournalStart>,
    /// The directory failed: nothing is trimmed any more.
    offline: bool,
    pub(super) stop: bool,
}

/// What ends the rest of the journal thread, beside trims and ends of writes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Rest {
    /// No commit may begin yet, so a mark does not end the rest.
    pub(super) is_held: bool,
    /// A stop waits for the writes under way.
    pub(super) is_writing: bool,
    pub(super) longest: Option<Duration>,
}

/// How other threads talk to the journal thread.
#[derive(Debug, Clone, Default)]
pub(crate) struct JournalHandle {
    pub(super) shared: Arc<Shared>,
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) wanted: Mutex<Wanted>,
    wake: Condvar,
    pub(super) beat: Beat,
    /// The journal thread is going to look at all shards, so a further mark need not lock `wanted` or wake it. The thread
    /// clears this before it looks: a frame that comes later is marked again.
    marked: AtomicBool,
    /// No other lock is taken while this one is held.
    linger: Mutex<Linger>,
    pub(super) used_files: AtomicU64,
    /// Bytes that were written since free space was looked at.
    pub(super) grown_bytes: AtomicU64,
    /// The last commit was quick. Event loops read this to decide whether they commit themselves, and a stale value
    /// costs only time.
    pub(super) quick: AtomicBool,
    /// The journal, for whoever commits. It is locked before any shard, and never waited for but by
    /// its own thread.
    pub(super) journal: Mutex<Option<Journal>>,
}

impl JournalHandle {
    /// Asks for a commit, as a shard has something to write. While a commit lingers, the fetcher makes it unasked.
    pub(crate) fn mark(&self) {
        if !self.linger().is_on() {
            self.wake();
        }
    }

    pub(super) fn wake(&self) {
        if !self.shared.marked.swap(true, Ordering::AcqRel) {
            self.shared.beat.call();
            lock(&self.shared.wanted).commit = true;
            self.shared.wake.notify_one();
        }
    }

    pub(crate) fn linger(&self) -> MutexGuard<'_, Linger> {
        lock(&self.shared.linger)
    }

    /// Makes a commit that has lingered long enough. A fetcher calls this after each turn, with no lock held.
    pub(crate) fn commit_if_due(&self, now: Mono) {
        if self.linger().claim(now) {
            self.try_commit();
            self.linger().release();
            // Marks were ignored while the commit lingered, and their frames may have missed it.
            self.mark();
        }
    }

    /// Commits on the calling thread what the shards have waiting, if nobody else does and the disk is
    /// quick. Otherwise returns `false`, and [`JournalHandle::mark`] is due. Called with no lock held.
    pub(crate) fn commit_here(&self) -> bool {
        let is_quick = self.shared.quick.load(Ordering::Relaxed);
        let is_marked = self.shared.marked.load(Ordering::Acquire);
        is_quick && !is_marked && !self.linger().is_on() && self.try_commit()
    }

    fn try_commit(&self) -> bool {
        assert_no_shard_is_held("the journal");
        let mut place = self.shared.journal.try_lock().ok();
        let journal = place.as_mut().and_then(|place| place.as_mut());
        journal.is_some_and(Journal::commit_for_a_loop)
    }

    /// Waits until there is something to do.
    pub(super) fn wait(&self, rest: Rest) -> Wanted {
        let (wanted, wake) = (lock(&self.shared.wanted), &self.shared.wake);
        if rest.is_held {
            // A timer or the end of a write ends this wait, and `write_all` then asks every shard. So marks may be dropped.
            self.shared.marked.store(true, Ordering::Release);
        }
        let rests = |it: &mut Wanted| {
            let is_called = (it.commit && !rest.is_held) || (it.stop && !rest.is_writing);
            !is_called && it.trim.is_none() && it.written.is_empty()
        };
        let mut wanted = match rest.longest {
            Some(longest) => {
                let waited = wake.wait_timeout_while(wanted, longest, rests);
                waited.unwrap_or_else(|it| it.into_inner()).0
            }
            None => (wake.wait_while(wanted, rests)).unwrap_or_else(|it| it.into_inner()),
        };
        self.shared.marked.store(false, Ordering::Release);
        Wanted {
            commit: std::mem::take(&mut wanted.commit),
            written: std::mem::take(&mut wanted.written),
            trim: wanted.trim.take(),
            offline: wanted.offline,
            stop: wanted.stop,
        }
    }

    /// Waits for a trim, or until free space is to be checked again. Fails if the server stops or its directory is
    /// offline, as no trim can come then.
    pub(super) fn wait_for_trim(&self) -> Result<Waited, DiskError> {
        let wanted = lock(&self.shared.wanted);
        let nothing_yet =
            |wanted: &mut Wanted| wanted.trim.is_none() && !wanted.offline && !wanted.stop;
        let waited = (self.shared.wake).wait_timeout_while(wanted, FREE_SPACE_RETRY, nothing_yet);
        let (mut wanted, timeout) = waited.unwrap_or_else(|it| it.into_inner());
        if let Some(start) = wanted.trim.take() {
            return Ok(Waited::Trimmed(start));
        }
        if timeout.timed_out() {
            return Ok(Waited::InVain);
        }
        let reason = "no room, and nothing is trimmed any more";
        Err(DiskError::new("journal", DiskErrorKind::Failed, reason))
    }

    pub(super) fn written(&self, written: Written) {
        self.shared.beat.call();
        lock(&self.shared.wanted).written.push(written);
        self.shared.wake.notify_one();
    }

    pub(super) fn has_work(&self) -> bool {
        let wanted = lock(&self.shared.wanted);
        wanted.commit || wanted.trim.is_some()
    }

    /// Frees the ring files before a checkpoint that is durable.
    pub(crate) fn trim(&self, start: JournalStart) {
        lock(&self.shared.wanted).trim = Some(start);
        self.shared.wake.notify_one();
    }

    /// Counts bytes that go to segments. They can fill the disk while the journal is idle, so enough of them wake its thread.
    pub(crate) fn segments_grow(&self, bytes: u64) {
        let before = self.shared.grown_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before < FREE_SPACE_EVERY_BYTES && before + bytes >= FREE_SPACE_EVERY_BYTES {
            self.wake();
        }
    }

    /// Has the journal thread look whether the disk is full.
    pub(crate) fn look_at_free_space(&self) {
        self.segments_grow(FREE_SPACE_EVERY_BYTES);
    }

    pub(super) fn is_free_space_due(&self) -> bool {
        self.shared.grown_bytes.load(Ordering::Relaxed) >= FREE_SPACE_EVERY_BYTES
    }

    /// The directory failed: nobody is to wait for room.
    pub(crate) fn directory_failed(&self) {
        lock(&self.shared.wanted).offline = true;
        self.shared.wake.notify_one();
    }

    /// Ends the thread once nothing waits.
    pub(crate) fn stop(&self) {
        lock(&self.shared.wanted).stop = true;
        self.shared.wake.notify_one();
    }

    /// Ring files that can not be trimmed yet.
    pub(crate) fn used_files(&self) -> u64 {
        self.shared.used_files.load(Ordering::Relaxed)
    }
}

/// What waiting for a trim came to.
#[derive(Debug)]
pub(super) enum Waited {
    /// The ring has room before this.
    Trimmed(JournalStart),
    /// Nothing happened for a while.
    InVain,
}
