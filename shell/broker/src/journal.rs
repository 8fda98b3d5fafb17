//! Writes the journal: takes what the shards have waiting, writes it with one synchronous write, and tells them. The
//! commit interval is the disk's own latency. On a slow disk small commits go to writer threads, and overlap.
//!
//! Nothing is decided here. The [`Scheduler`](chronik_storage::journal::Scheduler) says who commits and when: the
//! journal's thread, or an event loop. [`Commits`] says what is written, and what is durable.
//!
//! A journaled record is durable once the write of its commit has returned, and those of all earlier commits: see
//! [`Journal::written`]. No shard hears of a frame as committed before that. Batches of lazy logs and of logs in bulk,
//! and those too large for the journal, are written to their segment only.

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
use chronik_memory::{Kind, Reservation};
use chronik_metrics::JournalCounters;
use chronik_model::Mono;
use chronik_model::usage::StateKind;
use chronik_node::{DirectoryInput, ShardInput, ShardReply};
use chronik_runtime::freeze::Role;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_storage::disk::DiskError;
use chronik_storage::journal::scheduler::{End, Input, News, Outlook};
use chronik_storage::journal::{Commit, Commits, JournalStart, Ring};
use chronik_storage::store::FreeSpace;

use crate::allocator::Turnover;
use crate::hub::Hub;
use crate::load::measure_disk;
pub(crate) use handle::{JournalHandle, Permit};

/// Free space is looked at whenever segments have taken this much. Another process may have taken most of it
/// meanwhile, and to look costs a microsecond.
const FREE_SPACE_EVERY_BYTES: u64 = 4 << 20;
/// While the disk is full, free space is looked at this often.
const FREE_SPACE_RETRY: Duration = Duration::from_millis(500);
/// While the journal is written, it is checked this often that nobody has removed its file.
const NAME_CHECK: Duration = Duration::from_secs(1);

/// The commits, and what it takes to write them. Whoever commits has locked it.
#[derive(Debug)]
pub(crate) struct Journal {
    hub: Arc<Hub>,
    handle: JournalHandle,
    commits: Commits,
    files: JournalFiles,
    /// The memory of each commit under way.
    reservations: VecDeque<Reservation>,
    writers: JournalWriters,
    counters: Arc<JournalCounters>,
    data_dir: PathBuf,
    spare: Spare,
    next_name_check: Mono,
    /// Empty, with memory that is used again: what shards answer to a commit.
    replies: Vec<ShardReply>,
    /// Free space is below the reserve, so the shards refuse produce requests.
    disk_full: bool,
    /// They refuse coordinators too.
    is_used_up: bool,
    /// It is near the reserve, so they refuse the records of moves.
    pauses_copies: bool,
    /// The most that producers have had left since the shards last heard of it.
    most_room_bytes: u64,
    turnover: Turnover,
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
        Self {
            handle: hub.journal.clone(),
            hub,
            commits: Commits::new(ring),
            files,
            reservations: VecDeque::new(),
            writers: JournalWriters::default(),
            counters,
            data_dir,
            spare,
            next_name_check: Mono(0),
            replies: Vec::new(),
            disk_full: false,
            is_used_up: false,
            pauses_copies: false,
            most_room_bytes: 0,
            turnover: Turnover::default(),
        }
    }

    /// The journal's thread. It commits until it is told to stop, or a write fails. Returns where the next start begins
    /// to write, or `None` after a failure.
    pub(crate) fn run(self) -> Option<JournalStart> {
        let hub = Arc::clone(&self.hub);
        let (handle, shared) = (&hub.journal, &hub.journal.shared);
        *lock(&shared.journal) = Some(self);
        let (liveness, mut wake_at) = (shared.liveness.watch(Role::Vital), None);
        loop {
            let news = handle.wait(&hub.clock, wake_at);
            liveness.work();
            let is_stopping = news.end == Some(End::Stop);
            let mut place = lock(&shared.journal);
            let journal = place.as_mut().expect("only this thread takes the journal");
            journal.turn(news);
            let commits = &journal.commits;
            let is_over = is_stopping && commits.is_idle() && !lock(&shared.scheduler).has_work();
            if is_over || commits.has_failed() {
                // The scheduler hears of no end of this commit, so it lets nobody write behind it.
                return place.take().and_then(|it| it.commits.successor());
            }
            wake_at = (journal.disk_full || journal.pauses_copies)
                .then(|| hub.clock.mono() + FREE_SPACE_RETRY);
            let outlook = journal.outlook();
            drop(place);
            handle.done(outlook);
        }
    }

    fn turn(&mut self, news: News) {
        // Finished writes and trims come first, as both make room for the next commit.
        for (number, result) in news.written {
            match result {
                _ if self.commits.has_failed() => {}
                Ok(()) => self.written(number),
                Err(error) => self.fail(&error),
            }
        }
        if let Some(start) = news.trim {
            self.commits.trim(start);
            self.tell_load();
        }
        if !self.commits.has_failed() {
            self.commit(news.end, &mut || ());
            self.look_at_free_space();
        }
    }

    /// Makes one commit, if one can begin. `before_write` is called when followers can have its frames.
    fn commit(&mut self, end: Option<End>, before_write: &mut dyn FnMut()) {
        let hub = &self.hub;
        let seal = |shard| hub.seal(usize::from(shard));
        let placed = (self.commits).place(hub.clock.mono(), end, hub.shard_numbers(), seal);
        let written = placed.and_then(|placed| {
            let Some(commit) = placed else { return Ok(()) };
            (self.counters).queued(commit.batches() + self.commits.waiting().batches());
            self.show_to_followers(&commit);
            before_write();
            self.write(commit)
        });
        if let Err(error) = written {
            return self.fail(&error);
        }
        if self.commits.underway().is_empty() {
            assert!(self.reservations.is_empty(), "memory outlives its commit");
            self.counters.queued(self.commits.waiting().batches());
        }
        let (used, _) = self.commits.ring().usage();
        (self.handle.shared.used_files).store(used as u64, Ordering::Relaxed);
        if let Some(start) = self.commits.wanted_trim() {
            self.hub.tell_directory(DirectoryInput::TrimWanted(start));
        }
    }

    fn outlook(&self) -> Outlook {
        let wants_commit = |shard| self.hub.wants_commit(shard);
        (self.commits).outlook(|| (0..self.hub.shard_count()).any(wants_commit))
    }

    /// Lets followers fetch the frames during the write, so that their syncs overlap this one.
    fn show_to_followers(&self, commit: &Commit) {
        let hub = &self.hub;
        for (owner, frame) in commit.writing(|owner| hub.has_followers(usize::from(owner))) {
            hub.step_shard(usize::from(owner), ShardInput::Writing(frame));
        }
    }

    /// Writes a commit, or has a writer thread do so if the next one is to begin beside it.
    fn write(&mut self, commit: Commit) -> Result<(), DiskError> {
        let bytes = usize::try_from(commit.bytes()).unwrap_or(usize::MAX);
        (self.reservations).push_back(self.hub.memory.take(Kind::Journal, bytes));
        let now = self.hub.clock.mono();
        if let Some(write) = commit
            .writes()
            .first()
            .filter(|_| self.next_name_check <= now)
        {
            self.next_name_check = now + NAME_CHECK;
            self.files.check_name(write.file)?;
        }
        let (commit, overlaps) = self.commits.begin(now, commit);
        let done = || {
            let handle = self.handle.clone();
            move |written| _ = handle.step(Input::Written(written))
        };
        if overlaps && self.writers.start(&mut self.files, commit, done)? {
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
        let now = self.hub.clock.now();
        let (commit, took) = self.commits.written(now.mono, number);
        let bytes = commit.bytes();
        self.counters.committed(commit.batches(), bytes, took);
        // The ring's files have a fixed size. It is the later write to the segments that takes this much space.
        self.handle.segments_grow(bytes);
        pacing::committed(bytes, took);
        self.tell_load();
        let is_left =
            self.commits.is_light() && lock(&self.handle.shared.scheduler).has_waiting_loop();
        while let Some(frames) = self.commits.take_durable() {
            let reservation = self.reservations.pop_front();
            drop(reservation.expect("each commit under way has a reservation"));
            for (owner, frame) in frames {
                let (hub, shard, replies) = (&self.hub, usize::from(owner), &mut self.replies);
                if is_left {
                    hub.step_shard_locally(now, shard, ShardInput::Committed(frame), replies);
                } else {
                    (self.commits).add(owner, hub.committed(now, shard, frame, replies));
                }
            }
            self.hub.deliver(&mut self.replies);
        }
    }

    fn tell_load(&mut self) {
        if let Some(load) = self.commits.take_load() {
            self.tell_all(|| ShardInput::JournalLoad(load));
        }
    }

    fn tell_all(&self, input: impl Fn() -> ShardInput) {
        for shard in self.hub.shard_numbers() {
            self.hub.step_shard(usize::from(shard), input());
        }
    }

    fn look_at_free_space(&mut self) {
        if !self.handle.is_free_space_due() && !self.disk_full && !self.pauses_copies {
            return;
        }
        let grown_bytes = self.handle.shared.grown_bytes.swap(0, Ordering::Relaxed);
        self.turnover.add(grown_bytes);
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
        self.pace_copies();
        self.follow_room(unpromised.saturating_sub(self.spare.reserve_bytes()));
        let lacks_bytes = unpromised < self.spare.reserve_bytes();
        let short = Inodes::of(&self.data_dir).filter(|it| it.are_short(replicas));
        let full = lacks_bytes || short.is_some();
        let was_full = std::mem::replace(&mut self.disk_full, full);
        if full != was_full {
            log_change(full, free, short.filter(|_| !lacks_bytes));
        }
        let left_above = |reserve: u64| match short.is_some_and(|it| it.are_used_up(replicas)) {
            true => 0,
            false => unpromised.saturating_sub(reserve),
        };
        // Each shard keeps to its part, so that no burst between two looks takes more. Only one of them compacts at a time.
        let allowed_bytes =
            left_above(self.spare.last_reserve_bytes()) / self.hub.shard_count() as u64;
        let low = FreeSpace::Low {
            allowed_bytes,
            compaction_bytes: left_above(self.spare.compaction_reserve_bytes()),
        };
        let is_used_up = full && allowed_bytes == 0;
        if !std::mem::replace(&mut self.is_used_up, is_used_up) && is_used_up {
            log!(
                ERROR,
                free_bytes = free,
                "disk full: commits, joins and transactions are refused too, reads and deletes go on"
            );
        }
        if full {
            self.tell_all(|| ShardInput::FreeSpace(low));
        } else if was_full {
            self.tell_all(|| ShardInput::FreeSpace(FreeSpace::Enough));
        }
    }

    /// Tells the shards whenever producers have lost a quarter of their room.
    fn follow_room(&mut self, room_bytes: u64) {
        if room_bytes < self.most_room_bytes / 4 * 3 {
            self.most_room_bytes = room_bytes;
            self.tell_all(|| ShardInput::Room(room_bytes / self.hub.shard_count() as u64));
        }
        self.most_room_bytes = self.most_room_bytes.max(room_bytes);
    }

    /// Moves stop before producers are refused (rule P6). The controller would hear of the disk too late for that.
    fn pace_copies(&mut self) {
        let reserve = &self.handle.shared.reserve_bytes;
        reserve.store(self.spare.reserve_bytes(), Ordering::Relaxed);
        let disk = (self.hub.links()).and_then(|_| measure_disk(&self.hub, &self.data_dir));
        let pauses = disk.is_some_and(|it| it.pauses_copies());
        if std::mem::replace(&mut self.pauses_copies, pauses) != pauses {
            self.tell_all(|| ShardInput::PauseCopies(pauses));
        }
    }

    /// Free bytes of the disk, and those of them that the segments are not going to take.
    fn free_space(&self) -> Option<(u64, u64)> {
        let free = free_bytes(&self.data_dir).ok()?;
        Some((free, free.saturating_sub(self.hub.memory.unwritten())))
    }

    fn fail(&mut self, error: &DiskError) {
        self.commits.fail();
        self.counters.failed();
        let failed = DirectoryInput::Failed(error.to_string());
        self.hub.tell_directory(failed);
    }
}

/// Tells that producers are refused, or no longer. There are `inodes` if only those are short.
fn log_change(is_full: bool, free_bytes: u64, inodes: Option<Inodes>) {
    if let Some(inodes) = inodes {
        log!(
            ERROR,
            free_inodes = inodes.free(),
            "disk almost out of inodes: produce is refused, reads and deletes go on"
        );
    } else if is_full {
        log!(
            ERROR,
            free_bytes = free_bytes,
            "disk almost full: produce is refused, reads and deletes go on"
        );
    } else {
        log!(
            INFO,
            free_bytes = free_bytes,
            "space is back: produce is accepted"
        );
    }
}
