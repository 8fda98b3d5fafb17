//! Threads that carry out operations on segment files, in the order of the `Schedule`.
//!
//! Each kind of `Work` has one thread. It gets more while operations are ready and all its threads are busy, and loses them
//! again after some idle seconds. So a disk that takes long for each operation has many under way, and a quick one few.
//!
//! ```text
//!  shards --submit--> [ schedule ] --> threads of each kind of work --+
//!     |                    |                                          +--> [ table of open files ]
//!     +-- execute_inline <-+-- is nothing in the way? ----------------+
//! ```
//!
//! The schedule has no limit of its own: each requesting machine has a limited number of operations outstanding.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use chronik_model::LogId;
use chronik_runtime::freeze::{Liveness, Role};
use chronik_runtime::log;
use chronik_runtime::sync::{lock, try_lock};
use chronik_storage::disk::DiskError;
use chronik_storage::request::{DiskData, DiskDone, DiskOp, DiskRequest, WriteWay};

use super::background::Background;
use super::file_table::FileTable;
use super::schedule::{Job, JobId, Schedule, Work};
use super::{operations, pacing, reservation};

/// A thread that had nothing to do for this long ends, unless it is the last one of its work.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// Told on a pool thread that an operation of a shard is done. Those that waited for it begin when this returns.
pub type Complete = Box<dyn Fn(usize, DiskDone) + Send + Sync>;

/// An urgent write that has its place in the order of its log. Later operations wait for [`DiskPool::execute_inline`].
#[derive(Debug)]
#[must_use = "nobody else carries it out"]
pub struct InlineWrite(JobId, Job);

/// How many threads a pool may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolSize {
    /// `chronik.disk.threads`: the most for each kind of work that somebody waits for.
    pub threads: usize,
    /// `chronik.cores`.
    pub cores: usize,
}

impl PoolSize {
    fn most_threads(self, work: Work) -> usize {
        let threads = match work {
            Work::Acks | Work::Replicas | Work::Readers => self.threads,
            // They copy into the page cache, which takes a core each.
            Work::Writes => (self.cores / 4).max(2).min(self.threads),
            // A commit waits at the disk behind all of these.
            Work::Syncs | Work::SmallSegments => self.threads / 4,
            Work::Compaction => 1,
        };
        threads.max(1)
    }
}

/// The pool. Dropping it carries out what is queued, and syncs what is dirty.
pub struct DiskPool(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// Wakes a compaction that pauses, and a pool that stops.
    changed: Condvar,
    files: Mutex<FileTable>,
    /// Writes share it. Who has it alone knows where each file ends.
    growth: RwLock<()>,
    size: PoolSize,
    background: Background,
    complete: Complete,
}

#[derive(Debug)]
struct State {
    schedule: Schedule,
    /// By [`Work`].
    crews: [Crew; Work::ALL.len()],
    /// The step of a compaction after which its thread pauses.
    pausing: Option<JobId>,
    is_stopping: bool,
}

/// The threads of one kind of work.
#[derive(Debug, Default)]
struct Crew {
    threads: usize,
    /// Those that carry out an operation.
    busy: usize,
    /// Those that sleep. The last one is woken first, so that the others can end.
    idle: Vec<Thread>,
}

impl fmt::Debug for DiskPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DiskPool").field(&self.0.state).finish()
    }
}

impl DiskPool {
    /// Starts a pool on the directory `data_dir`, which keeps up to `open_files` segments open.
    ///
    /// # Errors
    /// A thread can not be started.
    pub fn start(
        size: PoolSize,
        data_dir: PathBuf,
        complete: Complete,
        open_files: usize,
    ) -> io::Result<Self> {
        let pool = Self(Arc::new(Shared {
            state: Mutex::new(State {
                schedule: Schedule::default(),
                crews: Default::default(),
                pausing: None,
                is_stopping: false,
            }),
            changed: Condvar::new(),
            files: Mutex::new(FileTable::new(data_dir.into(), open_files)),
            growth: RwLock::new(()),
            size,
            background: Background::start()?,
            complete,
        }));
        for work in Work::ALL {
            pool.0.add_thread(&mut lock(&pool.0.state), work)?;
        }
        Ok(pool)
    }

    /// Queues operations of one shard, behind those submitted before. The writes and syncs of the `hurried` logs become urgent.
    pub fn submit(&self, shard: usize, requests: Vec<DiskRequest>, hurried: &[LogId]) {
        self.submit_or_begin(shard, requests, hurried, None);
    }

    /// The same, but urgent writes are added to `inline` for the caller to carry out. One is queued all the same if it has
    /// to wait for an earlier operation of its log, or if opening its file could block on a sync.
    pub fn submit_or_begin(
        &self,
        shard: usize,
        requests: Vec<DiskRequest>,
        hurried: &[LogId],
        mut inline: Option<&mut Vec<InlineWrite>>,
    ) {
        let mut state = lock(&self.0.state);
        for request in requests {
            let job = Job { shard, request };
            if let Some(inline) = &mut inline
                && let DiskOp::Write {
                    file,
                    way: WriteWay::Urgent,
                    ..
                } = &job.request.op
                && try_lock(&self.0.files).is_some_and(|it| it.has_room_for(&file.log_path()))
                && let Some(id) = state.schedule.begin_write(job.request.op.log_id())
            {
                inline.push(InlineWrite(id, job));
            } else {
                state.schedule.push(job);
            }
        }
        hurried.iter().for_each(|it| state.schedule.hurry(*it));
        self.0.call_threads(state);
    }

    /// Carries out a write in the calling thread. Returns its shard and its outcome.
    #[inline]
    pub fn execute_inline(&self, write: InlineWrite) -> (usize, DiskDone) {
        let InlineWrite(id, Job { shard, request }) = write;
        let (token, result) = (request.token, self.0.execute(Work::Acks, request.op));
        let mut state = lock(&self.0.state);
        state.schedule.finish(id);
        self.0.call_threads(state);
        (shard, DiskDone { token, result })
    }

    /// Answers a read with its open file, if it may be and nothing has to be waited for. What is read
    /// was written before, and nothing that is queued changes it: there is no order to keep.
    #[inline]
    pub fn pin(&self, request: &DiskRequest) -> Option<DiskDone> {
        let DiskOp::Read {
            file,
            selection,
            may_pin: true,
        } = &request.op
        else {
            return None;
        };
        let mut files = try_lock(&self.0.files)?;
        let opened = files
            .opened(&file.log_path())
            .filter(|_| files.may_lend())?;
        drop(files);
        let pinned = operations::pin(opened, selection)?;
        Some(DiskDone {
            token: request.token,
            result: Ok(DiskData::Pinned(pinned)),
        })
    }

    /// Gives back the space behind the ends of the segments that have grown since the last call. We reserve some there, and
    /// XFS reserves more by itself. No segment is written meanwhile.
    pub fn release_reserved_space(&self) {
        let _no_writes = (self.0.growth.write()).unwrap_or_else(PoisonError::into_inner);
        let grown = lock(&self.0.files).take_grown();
        grown.iter().for_each(|file| reservation::release(file));
    }
}

impl Drop for DiskPool {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.is_stopping = true;
        self.0.call_threads(state);
        let has_threads = |state: &mut State| state.crews.iter().any(|crew| crew.threads > 0);
        drop(self.0.changed.wait_while(lock(&self.0.state), has_threads));
        if let Err(error) = lock(&self.0.files).close_all() {
            log!(ERROR, %error, "segment files could not be synced at shutdown");
        }
    }
}

impl State {
    fn is_over(&self) -> bool {
        self.is_stopping && self.schedule.is_empty()
    }
}

impl Shared {
    /// Sees to it that each ready operation has a thread, as far as the limits allow.
    fn call_threads(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let mut woken = Vec::new();
        for work in Work::ALL {
            let ready = if state.is_over() {
                usize::MAX
            } else {
                state.schedule.ready(work)
            };
            loop {
                let may_grow = !state.is_over()
                    && self.size.most_threads(work) > state.crews[work as usize].threads;
                let crew = &mut state.crews[work as usize];
                if crew.threads - crew.busy - crew.idle.len() >= ready {
                    break;
                }
                if let Some(thread) = crew.idle.pop() {
                    woken.push(thread);
                } else if !may_grow || self.add_thread(&mut state, work).is_err() {
                    // The threads that are there come round.
                    break;
                }
            }
        }
        if state
            .pausing
            .is_some_and(|id| state.is_stopping || state.schedule.has_later(id))
        {
            self.changed.notify_all();
        }
        // Woken before, they would find the schedule locked and sleep again.
        drop(state);
        woken.iter().for_each(Thread::unpark);
    }

    fn add_thread(self: &Arc<Self>, state: &mut State, work: Work) -> io::Result<()> {
        // A node that can not write its segments soon takes no request any more. A large sync may take long on a sound disk.
        let (name, role) = match work {
            Work::Acks => ("disk-acks", Role::Vital),
            Work::Replicas => ("disk-replicas", Role::Background),
            Work::Readers => ("disk-readers", Role::Background),
            Work::Writes => ("disk-writes", Role::Vital),
            Work::Syncs => ("disk-syncs", Role::Background),
            Work::Compaction => ("disk-compaction", Role::Background),
            Work::SmallSegments => ("disk-segments", Role::Background),
        };
        let shared = Arc::clone(self);
        let thread = thread::Builder::new().name(name.to_owned());
        thread.spawn(move || shared.run(work, role))?;
        state.crews[work as usize].threads += 1;
        Ok(())
    }

    fn run(self: &Arc<Self>, work: Work, role: Role) {
        let liveness = Liveness::default().watch(role);
        let mut finished = None;
        while let Some((id, Job { shard, request })) = self.next(work, finished) {
            liveness.work();
            let (began, token) = (Instant::now(), request.token);
            let result = self.execute(work, request.op);
            if work == Work::Compaction {
                liveness.rest();
                self.pause(id, pacing::pause_after(began.elapsed()));
            }
            (self.complete)(shard, DiskDone { token, result });
            liveness.rest();
            finished = Some(id);
        }
    }

    /// Finishes an operation, and waits for the next one. `None` ends the thread.
    fn next(self: &Arc<Self>, work: Work, finished: Option<JobId>) -> Option<(JobId, Job)> {
        let (mut state, since) = (lock(&self.state), Instant::now());
        if let Some(id) = finished {
            state.schedule.finish(id);
            state.crews[work as usize].busy -= 1;
        }
        loop {
            let (next, is_over) = (state.schedule.take(work), state.is_over());
            let crew = &mut state.crews[work as usize];
            let is_last = crew.threads == 1;
            let ends = next.is_none() && (is_over || (!is_last && since.elapsed() >= IDLE_TIME));
            if ends {
                crew.threads -= 1;
                self.changed.notify_all();
            } else if next.is_some() {
                crew.busy += 1;
            } else {
                crew.idle.push(thread::current());
            }
            self.call_threads(state);
            if ends || next.is_some() {
                return next;
            }
            match is_last {
                true => thread::park(),
                false => thread::park_timeout(IDLE_TIME),
            }
            state = lock(&self.state);
            let (idle, own) = (&mut state.crews[work as usize].idle, thread::current().id());
            idle.retain(|thread| thread.id() != own);
        }
    }

    /// Another operation of its log ends the pause. So nothing waits for it, and compaction keeps up with a log that grows fast.
    fn pause(&self, id: JobId, time: Duration) {
        if time.is_zero() {
            return;
        }
        let mut state = lock(&self.state);
        state.pausing = Some(id);
        let is_idle = |state: &mut State| !state.schedule.has_later(id) && !state.is_stopping;
        let waited = self.changed.wait_timeout_while(state, time, is_idle);
        waited.unwrap_or_else(PoisonError::into_inner).0.pausing = None;
    }

    fn execute(&self, work: Work, op: DiskOp) -> Result<DiskData, DiskError> {
        let changes_length = matches!(op, DiskOp::Write { .. } | DiskOp::Truncate { .. });
        let _growth = changes_length.then(|| self.growth.read());
        operations::execute(&self.files, &self.background, work, op)
    }
}
