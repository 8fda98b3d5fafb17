//! The journal thread: takes what the shards have waiting, writes it with one synchronous write,
//! tells them, and starts over. The commit interval is the disk's own latency. On a slow disk the thread hands small
//! commits to writers, and begins the next one when [`Underway`] says so.
//!
//! A journaled record is durable once the write of its commit has returned, and those of all earlier commits: see
//! [`Journal::written`]. No shard hears of a frame as committed before that. Batches of lazy logs and of logs in bulk,
//! and those too large for the journal, are written to their segment only.
//!
//! While the thread waits, an event loop may take its place: for a few records, waking the thread and
//! being woken by it would take as long as the write.
//!
//! Invariants:
//! - Only the thread that has locked the [`Journal`] commits, and it holds no shard's lock when it begins. Writer threads
//!   only write commits that already have their place in the ring.
//! - Another thread commits only while no write is under way, and never waits for room in the ring.
//! - Shards hear of commits in the order in which these were placed, whichever write returns first.
//! - After a failed write nothing is written or reported as durable: the disk may have dropped anything.

mod handle;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_disk::filesystem::free_bytes;
use chronik_disk::inodes::Inodes;
use chronik_disk::journal_files::JournalFiles;
use chronik_disk::journal_writers::JournalWriters;
use chronik_disk::pacing;
use chronik_disk::spare::Spare;
use chronik_memory::{Kind, Lease};
use chronik_metrics::JournalCounters;
use chronik_model::usage::StateKind;
use chronik_model::{Mono, Now, mutant};
use chronik_node::{DirectoryInput, ShardInput, ShardReply};
use chronik_runtime::freeze::Role;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::journal::underway::SMALL_COMMIT_BYTES;
use chronik_storage::journal::{Commit, JournalStart, Ring, RingError, Underway, Waiting};

use crate::hub::Hub;
pub(crate) use handle::JournalHandle;
use handle::{Rest, Waited, Wanted};

/// Free space is looked at whenever segments have taken this much. Another process may have taken most of it
/// meanwhile, and to look costs a microsecond.
const FREE_SPACE_EVERY_BYTES: u64 = 4 << 20;
/// While the disk is full, free space is looked at this often.
const FREE_SPACE_RETRY: Duration = Duration::from_millis(500);
/// While the journal is written, it is checked this often that nobody has removed its file.
const NAME_CHECK: Duration = Duration::from_secs(1);
/// An event loop commits itself only on a disk that takes no longer for it than this.
const QUICK_COMMIT: Duration = Duration::from_micros(500);
/// The same for the loop that replicates, if the commit was small. It has a standby, and more to gain.
const LIGHT_COMMIT: Duration = Duration::from_millis(3);

/// The ring, its files and the commits under way. Whoever commits has locked it.
#[derive(Debug)]
pub(crate) struct Journal {
    hub: Arc<Hub>,
    handle: JournalHandle,
    ring: Ring,
    files: JournalFiles,
    underway: Underway,
    /// The memory of each commit under way.
    leases: VecDeque<Lease>,
    writers: JournalWriters,
    counters: Arc<JournalCounters>,
    data_dir: PathBuf,
    spare: Spare,
    next_name_check: Mono,
    /// What shards had when they were told of the last commit: it goes first.
    next: Waiting,
    /// Empty, with memory that is used again: what shards answer to a commit.
    replies: Vec<ShardReply>,
    /// The directory machine was asked for a checkpoint that frees ring files, and has not answered.
    trimming: bool,
    /// Frames wait until [`Underway`] lets the next commit begin.
    is_held: bool,
    /// The last commit has left frames in `next`, which could not be placed.
    is_short_of_room: bool,
    /// Free space is below the reserve, so the shards refuse produce requests.
    disk_full: bool,
    /// The server stops, so no commit is left to another thread.
    is_stopping: bool,
    /// Another thread commits. It must not wait for a trim, which only the journal's own thread is sure to get.
    is_lent: bool,
    /// A write failed: nothing is written any more.
    failed: bool,
}

impl Journal {
    pub(crate) fn new(
        hub: Arc<Hub>,
        ring: Ring,
        files: JournalFiles,
        counters: Arc<JournalCounters>,
        data_dir: PathBuf,
        spare: Spare,
    ) -> Self {
        let handle = hub.journal.clone();
        // So that the first commit checks the free space: the disk may be full from the start.
        let grown = &handle.shared.grown_bytes;
        grown.store(FREE_SPACE_EVERY_BYTES, Ordering::Relaxed);
        Self {
            hub,
            handle,
            ring,
            files,
            underway: Underway::default(),
            leases: VecDeque::new(),
            writers: JournalWriters::default(),
            counters,
            data_dir,
            spare,
            next_name_check: Mono(0),
            next: Waiting::default(),
            replies: Vec::new(),
            trimming: false,
            is_held: false,
            is_short_of_room: false,
            disk_full: false,
            is_stopping: false,
            is_lent: false,
            failed: false,
        }
    }

    /// Commits until it is told to stop, or a write fails. Returns where the next start begins to write, or `None`
    /// after a failure.
    pub(crate) fn run(self) -> Option<JournalStart> {
        let handle = self.handle.clone();
        let place = &handle.shared.journal;
        *lock(place) = Some(self);
        let mut rest = Rest::default();
        let beat = handle.shared.beat.watch(Role::Vital);
        loop {
            beat.rest();
            let mut wanted = handle.wait(rest);
            beat.work();
            let mut place = lock(place);
            let mut journal = place.take().expect("only this thread takes the journal");
            journal.turn(&mut wanted);
            rest = journal.rest();
            let is_done = journal.next.is_empty() && !rest.is_writing && !handle.has_work();
            if journal.failed || (wanted.stop && is_done) {
                // The place stays empty, so no other thread commits behind the end that is returned.
                return (!journal.failed).then(|| journal.ring.successor());
            }
            *place = Some(journal);
            drop(place);
            handle.tell_waiting_loop();
        }
    }

    /// What the thread waits for until its next turn.
    fn rest(&self) -> Rest {
        let is_writing = !self.underway.is_empty();
        let wait = |from: Mono| from.since(self.hub.clock.mono());
        let (is_held, longest) = match self.underway.next_begin() {
            _ if !is_writing => (false, self.disk_full.then_some(FREE_SPACE_RETRY)),
            // Frames that were left over wait for room, which only comes when nothing is under way.
            Some(_) if self.is_short_of_room => (true, None),
            from => (self.is_held, from.filter(|_| self.is_held).map(wait)),
        };
        Rest {
            is_held,
            is_writing,
            longest,
        }
    }

    fn turn(&mut self, wanted: &mut Wanted) {
        assert!(!self.is_lent, "another thread has not finished its commit");
        self.is_stopping = wanted.stop;
        // Finished writes and trims come first, as both make room for the next commit.
        for (number, result) in wanted.written.drain(..) {
            match result {
                _ if self.failed => {}
                Ok(()) => self.written(number),
                Err(error) => self.fail(&error),
            }
        }
        if let Some(start) = wanted.trim {
            self.ring.trim(start);
            self.trimming = false;
        }
        if !self.failed && self.commit(&mut || ()) {
            self.look_at_free_space();
            self.ask_for_trim();
        }
    }

    /// A commit in which nothing has to be waited for but the disk. Whatever else is due is left to the
    /// journal's own thread. Returns `false` if nothing was tried.
    fn commit_for_a_loop(&mut self, before_write: &mut dyn FnMut()) -> bool {
        if self.needs_own_thread() || !self.underway.is_empty() {
            return false;
        }
        self.is_lent = !mutant!(LentJournalWaitsForTrim);
        if self.commit(before_write) {
            self.ask_for_trim();
        }
        self.is_lent = false;
        if self.failed || self.is_short_of_room || self.handle.is_free_space_due() {
            self.handle.mark();
        }
        true
    }

    /// Whether the next commit may have to wait for more than a quick write.
    const fn needs_own_thread(&self) -> bool {
        self.failed
            || self.trimming
            || self.disk_full
            || self.is_stopping
            || self.underway.is_slow()
    }

    /// Commits what waits. Returns `false` if a write has failed, which ends the journal.
    fn commit(&mut self, before_write: &mut dyn FnMut()) -> bool {
        if let Err(error) = self.write_all(before_write) {
            self.fail(&error);
        }
        !self.failed
    }

    /// Writes everything that waits: as one commit, or as several where the ring has no room for it
    /// at once. What may not begin yet goes on waiting. `before_write` is called when followers can have the frames.
    fn write_all(&mut self, before_write: &mut dyn FnMut()) -> Result<(), DiskError> {
        assert!(!self.failed, "the journal is written after a failure");
        let shards = self.hub.shard_numbers();
        (self.is_held, self.is_short_of_room) = (false, false);
        if !self.may_begin() {
            // With frames waiting, the thread sleeps until they may begin. Without, the next mark has to wake it.
            let wants = |shard| self.hub.wants_commit(usize::from(shard));
            self.is_held = !self.next.is_empty() || shards.into_iter().any(wants);
            return Ok(());
        }
        let mut waiting = std::mem::take(&mut self.next);
        for shard in shards {
            // A shard in `next` was sealed a moment ago, and is not locked again. On a slow disk that may be long ago,
            // and what it has appended since would wait for a whole write.
            if !waiting.has(shard) || self.underway.is_slow() {
                waiting.add(shard, self.hub.seal(usize::from(shard)));
            }
        }
        while !waiting.is_empty() {
            self.counters.queued(waiting.batches());
            let Some(commit) = self.place(&mut waiting)? else {
                // A write in this loop may have put newer frames into `next`. Each shard's frames stay in their order.
                waiting.append(std::mem::take(&mut self.next));
                (self.next, self.is_short_of_room) = (waiting, true);
                return Ok(());
            };
            self.show_to_followers(&commit);
            before_write();
            self.write(commit)?;
        }
        if !self.next.is_empty() {
            // These frames have left their shards, so nobody else asks for their commit.
            self.handle.mark();
        }
        Ok(())
    }

    fn may_begin(&self) -> bool {
        let is_due = |from| from <= self.hub.clock.mono();
        self.underway.is_empty() || self.underway.next_begin().is_some_and(is_due)
    }

    /// Lets followers fetch the frames during the write, so that their syncs overlap this one.
    fn show_to_followers(&self, commit: &Commit) {
        let hub = &self.hub;
        for (owner, frame) in commit.writing(|owner| hub.has_followers(usize::from(owner))) {
            hub.step_shard(usize::from(owner), ShardInput::Writing(frame));
        }
    }

    /// Writes a commit. On a slow disk a small one goes to a writer thread, so that the next can begin beside it.
    fn write(&mut self, commit: Commit) -> Result<(), DiskError> {
        let bytes = usize::try_from(commit.bytes()).unwrap_or(usize::MAX);
        (self.leases).push_back(self.hub.memory.take(Kind::Journal, bytes));
        let is_slow = self.underway.is_slow();
        let now = self.hub.clock.mono();
        if let Some(write) = commit
            .writes()
            .first()
            .filter(|_| self.next_name_check <= now)
        {
            self.next_name_check = now + NAME_CHECK;
            self.files.check_name(write.file)?;
        }
        let commit = self.underway.begin(now, commit);
        let done = || {
            let handle = self.handle.clone();
            move |written| handle.written(written)
        };
        if is_slow && self.writers.start(&mut self.files, commit, done)? {
            return Ok(());
        }
        for write in commit.writes() {
            self.files.write(write)?;
        }
        let number = commit.number();
        self.written(number);
        Ok(())
    }

    /// The writes of a commit have returned. Tells the shards of every commit that is durable by that.
    fn written(&mut self, number: u64) {
        let (now, known) = (self.hub.clock.now(), self.underway.bulk_bytes());
        let (commit, took) = self.underway.written(now.mono, number);
        let (bytes, shared) = (commit.bytes(), &self.handle.shared);
        let is_light = took <= LIGHT_COMMIT && bytes <= SMALL_COMMIT_BYTES;
        shared.quick.store(took <= QUICK_COMMIT, Ordering::Relaxed);
        shared.light.store(is_light, Ordering::Relaxed);
        self.counters.committed(commit.batches(), bytes, took);
        // The ring's files have a fixed size. It is the later write to the segments that takes this much space.
        let grown = &self.handle.shared.grown_bytes;
        grown.fetch_add(bytes, Ordering::Relaxed);
        pacing::committed(bytes, took);
        let bulk_bytes = self.underway.bulk_bytes();
        if bulk_bytes != known {
            self.tell_all(|| ShardInput::BulkBytes(bulk_bytes));
        }
        // Recovery stops at the first missing frame, so a commit counts only when all before it are written too.
        while let Some(commit) = self.underway.take_durable() {
            let lease = self.leases.pop_front();
            drop(lease.expect("each commit under way has a lease"));
            let is_left = is_light
                && !self.is_lent
                && !self.needs_own_thread()
                && self.handle.has_waiting_loop();
            self.tell_shards(now, commit, is_left);
        }
        if self.underway.is_empty() {
            assert!(self.leases.is_empty(), "a lease outlives its commit");
            self.counters.queued(0);
        }
    }

    fn tell_all(&self, input: impl Fn() -> ShardInput) {
        for shard in self.hub.shard_numbers() {
            self.hub.step_shard(usize::from(shard), input());
        }
    }

    /// Places what there is room for; waits for a trim while there is none. `None` if commits under way have to end first,
    /// or the journal's own thread has to wait.
    fn place(&mut self, waiting: &mut Waiting) -> Result<Option<Commit>, DiskError> {
        if !self.may_begin() {
            return Ok(None);
        }
        loop {
            // On a full disk this wait may be long. The freeze detector must not take it for a deadlock.
            self.handle.shared.beat.progress();
            let placed = waiting.place(&mut self.ring);
            let placed = placed.map_err(|error| misfit(&error))?;
            if placed.is_some() || !self.underway.is_empty() || self.is_lent {
                return Ok(placed);
            }
            // The ring is full, and only a checkpoint frees files.
            self.ask_for_trim();
            match self.handle.wait_for_trim()? {
                Waited::Trimmed(start) => {
                    self.ring.trim(start);
                    self.trimming = false;
                }
                Waited::InVain => self.look_at_free_space(),
            }
        }
    }

    /// Tells shards what is durable, and takes their next frames under the same lock. If the next commit `is_left` to an
    /// event loop, the frames stay open, so that more batches join them.
    fn tell_shards(&mut self, now: Now, commit: Commit, is_left: bool) {
        for (owner, frame) in commit.complete(&mut self.ring) {
            let replies = &mut self.replies;
            let (hub, shard) = (&self.hub, usize::from(owner));
            if is_left {
                hub.step_shard_locally(now, shard, ShardInput::Committed(frame), replies);
            } else {
                self.next
                    .add(owner, hub.committed(now, shard, frame, replies));
            }
        }
        self.hub.deliver(&mut self.replies);
    }

    /// Once enough of the ring is used, asks the shards to do without all but its newest file.
    fn ask_for_trim(&mut self) {
        let (used, _) = self.ring.usage();
        self.handle
            .shared
            .used_files
            .store(used as u64, Ordering::Relaxed);
        if self.trimming {
            return;
        }
        if let Some(start) = self.ring.wanted_trim() {
            self.trimming = true;
            self.hub.tell_directory(DirectoryInput::TrimWanted(start));
        }
    }

    fn look_at_free_space(&mut self) {
        if !self.handle.is_free_space_due() && !self.disk_full {
            return;
        }
        self.handle.shared.grown_bytes.store(0, Ordering::Relaxed);
        if let Some(remote) = self.hub.remote.get().filter(|_| !self.disk_full) {
            remote.look_at_free_space();
        }
        let mut state = lock(&self.hub.state);
        let [producers, replicas] =
            [StateKind::Producers, StateKind::Partitions].map(|it| state.of(it).count as u64);
        drop(state);
        self.spare.follow_state(producers, replicas);
        let Some((mut free, mut unpromised)) = self.free_space() else {
            return;
        };
        if unpromised < self.spare.reserve_bytes() {
            self.hub.release_reserved_space();
            (free, unpromised) = self.free_space().unwrap_or((free, unpromised));
        }
        self.spare.grow(unpromised);
        let lacks_bytes = unpromised < self.spare.reserve_bytes();
        let short = Inodes::of(&self.data_dir).filter(|it| it.are_short(replicas));
        let full = lacks_bytes || short.is_some();
        if full == self.disk_full {
            return;
        }
        self.disk_full = full;
        if let Some(inodes) = short.filter(|_| !lacks_bytes) {
            log!(
                ERROR,
                free_inodes = inodes.free(),
                "disk almost out of inodes: produce is refused, reads and deletes go on"
            );
        } else if full {
            log!(
                ERROR,
                free_bytes = free,
                "disk almost full: produce is refused, reads and deletes go on"
            );
        } else {
            log!(
                INFO,
                free_bytes = free,
                "space is back: produce is accepted"
            );
        }
        self.tell_all(|| ShardInput::DiskFull(full));
    }

    /// Free bytes of the disk, and those of them that the segments are not going to take.
    fn free_space(&self) -> Option<(u64, u64)> {
        let free = free_bytes(&self.data_dir).ok()?;
        Some((free, free.saturating_sub(self.hub.memory.unwritten())))
    }

    /// Ends the journal. A write is never repeated: after an error nobody knows what the disk has kept.
    fn fail(&mut self, error: &DiskError) {
        self.failed = true;
        self.counters.failed();
        let failed = DirectoryInput::Failed(error.to_string());
        self.hub.tell_directory(failed);
    }
}

/// The error for a frame that is larger than a file of the ring. A ring that is only full is no error.
fn misfit(error: &RingError) -> DiskError {
    DiskError::new("journal", DiskErrorKind::Failed, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use chronik_model::{LogId, Offset};
    use chronik_runtime::clock::Clock;
    use chronik_storage::LogSlot;
    use chronik_storage::journal::format::FRAME_ALIGNMENT;
    use chronik_storage::journal::{ChainLink, OpenFrame, SealedFrame};
    use chronik_storage::log::placement::Placement;

    use super::*;
    use chronik_memory::Memory;

    /// A journal without shards, which has room for two frames.
    fn small_journal(data_dir: &Path) -> Journal {
        let (id, file_count, file_bytes) = ([3; 16], 3, FRAME_ALIGNMENT as u64);
        let link = ChainLink::start(&id, 1, 1);
        let (handle, memory) = (JournalHandle::default(), Memory::new(1 << 30, 0));
        let events = std::sync::mpsc::channel().0;
        Journal::new(
            Arc::new(Hub::new(
                Clock::start(),
                Vec::new(),
                handle,
                memory,
                Default::default(),
                events,
            )),
            Ring::new(id, file_count, file_bytes, JournalStart { file: 0, link }),
            JournalFiles::open(data_dir, file_count, file_bytes, 0).unwrap(),
            Arc::default(),
            data_dir.to_owned(),
            Spare::find(data_dir, 0),
        )
    }

    fn frame() -> Vec<SealedFrame> {
        let placement = Placement {
            base_offset: Offset::ZERO,
            last_offset: Offset::ZERO,
            segment: Offset::ZERO,
            position: 0,
            generation: 0,
        };
        let mut open = OpenFrame::default();
        open.append((LogSlot(0), LogId(1)), placement, b"batch");
        open.seal()
    }

    #[test]
    fn only_its_own_thread_waits_for_the_trim_of_a_full_journal() {
        let data_dir = tempfile::tempdir().unwrap();
        let mut journal = small_journal(data_dir.path());
        let handle = journal.handle.clone();
        // Otherwise the first look at free space would wake the thread too.
        handle.shared.grown_bytes.store(0, Ordering::Relaxed);
        while journal.ring.plan(&mut frame()).is_ok() {
            journal.ring.completed();
        }
        journal.next.add(0, frame());
        // A thread that waits finds this trim at once, and takes it.
        handle.trim(journal.ring.wanted_trim().unwrap());

        assert!(journal.commit_for_a_loop(&mut || ()));
        assert!(lock(&handle.shared.wanted).trim.is_some());
        assert!(lock(&handle.shared.wanted).commit, "nobody is woken");
        assert_eq!(journal.next.batches(), 1);
        assert!(!journal.commit_for_a_loop(&mut || ()));

        assert!(journal.commit(&mut || ()));
        assert!(journal.next.is_empty());
        assert_eq!(journal.ring.last_sequence(), 3);
    }
    chronik_model::killed_by!(
        LentJournalWaitsForTrim,
        only_its_own_thread_waits_for_the_trim_of_a_full_journal
    );
}
