//! Threads that carry out operations on segment files, those of one log in order.
//!
//! A log belongs to one worker by its id. The worker takes operations from its queue one by one. It reads and
//! writes itself, and hands over what waits for the disk to settle to a thread beside it: later reads and writes
//! overtake that, unless it changes what is there (`Turn`).
//!
//! An urgent write may be carried out by the caller instead, but only while the worker has nothing
//! of that log, queued or under way; and until it is done, the worker takes nothing of that log.
//!
//! ```text
//!  event loops --submit--> [ queue | logs busy | logs held ] --> worker thread --> settling thread
//!       |                             |                               |                  |
//!       +-- execute_inline -- free? --+                               |                  |
//!       |                                                             |                  |
//!       +-----------------> [ table of open files ] <-----------------+------------------+
//! ```
//!
//! The queue has no limit of its own: each requesting machine has a limited number of operations
//! outstanding.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use chronik_model::LogId;
use chronik_runtime::freeze::{Beat, Role};
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_storage::disk::DiskError;
use chronik_storage::request::{DiskData, DiskDone, DiskOp, DiskRequest, Turn};

use super::background::Background;
use super::file_table::FileTable;
use super::{operations, pacing};

/// Workers of a pool where nothing else is asked for.
pub const DEFAULT_WORKERS: usize = 2;
/// Writes that take less than this in all are told together. One that waits for the pacer takes longer.
const MAX_HOLD: Duration = Duration::from_millis(1);

/// Told on a pool thread which operations of which shard are done.
pub type Complete = Arc<dyn Fn(usize, Vec<DiskDone>) + Send + Sync>;

/// The pool. Dropping it carries out what is queued, syncs what is dirty and joins the threads.
#[derive(Debug)]
pub struct DiskPool {
    workers: Vec<Arc<Worker>>,
    threads: Vec<JoinHandle<()>>,
}

impl DiskPool {
    /// Starts `workers` (at least one) on the directory `data_dir`. Each keeps up to `open_files` segments open.
    ///
    /// # Errors
    /// A thread can not be started.
    pub fn start(
        workers: usize,
        data_dir: PathBuf,
        complete: Complete,
        open_files: usize,
    ) -> io::Result<Self> {
        let root = data_dir.into();
        let mut pool = Self {
            workers: Vec::new(),
            threads: Vec::new(),
        };
        let background = Background::start()?;
        for index in 0..workers.max(1) {
            let worker = Arc::new(Worker {
                queue: Mutex::new(Queue::default()),
                changed: Condvar::new(),
                files: Mutex::new(FileTable::new(Arc::clone(&root), open_files)),
                background: background.clone(),
                complete: Arc::clone(&complete),
            });
            pool.workers.push(Arc::clone(&worker));
            let (settling, handed_over) = channel();
            let thread = thread::Builder::new().name(format!("settle-{index}"));
            let beside = Arc::clone(&worker);
            pool.threads
                .push(thread.spawn(move || beside.settle(&handed_over))?);
            let thread = thread::Builder::new().name(format!("disk-{index}"));
            pool.threads
                .push(thread.spawn(move || worker.run(&settling))?);
        }
        Ok(pool)
    }

    /// Queues operations of one shard. Those of one log are carried out in the order given, behind
    /// those submitted before.
    pub fn submit(&self, shard: usize, requests: Vec<DiskRequest>) {
        let mut shares: Vec<Vec<Job>> = Vec::new();
        shares.resize_with(self.workers.len(), Vec::new);
        for request in requests {
            if let Some(share) = shares.get_mut(self.place(request.op.log_id())) {
                share.push(Job { shard, request });
            }
        }
        for (worker, share) in self.workers.iter().zip(shares) {
            if !share.is_empty() {
                worker.enqueue(lock(&worker.queue), share);
            }
        }
    }

    /// Carries out an urgent write in the calling thread and returns its outcome.
    ///
    /// `None`: it was queued as by [`Self::submit`], because it has to wait for an earlier operation
    /// of its log, because opening its file could block on a sync, or because it is no write.
    /// Execution is in order in either case; but an earlier operation's completion, already handed
    /// to the callback, may be looked at later than the outcome returned here.
    #[inline]
    pub fn execute_inline(&self, shard: usize, request: DiskRequest) -> Option<DiskDone> {
        let log_id = request.op.log_id();
        let worker = self.workers.get(self.place(log_id))?;
        let request = worker.claim(shard, request)?;
        let result = worker.execute(request.op);
        worker.release(log_id);
        Some(DiskDone {
            token: request.token,
            result,
        })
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
        let worker = self.workers.get(self.place(file.log_id))?;
        let mut files = worker.files.try_lock().ok()?;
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

    fn place(&self, log_id: LogId) -> usize {
        // Ids are dealt in sequence, so the remainder spreads them evenly.
        usize::try_from(log_id.0 % self.workers.len().max(1) as u64).unwrap_or_default()
    }
}

impl Drop for DiskPool {
    fn drop(&mut self) {
        for worker in &self.workers {
            lock(&worker.queue).stopping = true;
            worker.changed.notify_one();
        }
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                log!(ERROR, "a disk thread panicked");
            }
        }
    }
}

struct Worker {
    queue: Mutex<Queue>,
    /// Something can be taken from the queue, or the pool stops.
    changed: Condvar,
    files: Mutex<FileTable>,
    background: Background,
    complete: Complete,
}

#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// Operations of each log that are queued or under way in the worker.
    busy: HashMap<LogId, usize>,
    /// Logs with an operation under way in another thread that all later ones wait for.
    held: Vec<LogId>,
    stopping: bool,
}

#[derive(Debug)]
struct Job {
    shard: usize,
    request: DiskRequest,
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("queue", &self.queue)
            .finish_non_exhaustive()
    }
}

impl Worker {
    /// Reads and writes, and hands over the rest, until the pool stops.
    fn run(&self, settling: &Sender<Job>) {
        let mut done = Completions::default();
        let beat = Beat::default().watch(Role::Background);
        while let Some(job) = self.take(&mut done, &beat) {
            beat.work();
            let quick = matches!(job.request.op, DiskOp::Write { .. });
            if !quick {
                // Nobody hears of what came behind a write before they hear of the write.
                done.deliver(&self.complete);
            }
            if job.request.op.turn() != Turn::Flowing {
                lock(&self.queue).handed_over(&job.request.op);
                // It ends after this one, unless it panicked.
                drop(settling.send(job));
                continue;
            }
            let Job { shard, request } = job;
            let log_id = request.op.log_id();
            let (began, compacts) = (Instant::now(), matches!(request.op, DiskOp::Compact { .. }));
            let held_since = *done.since.get_or_insert(began);
            let result = self.execute(request.op);
            if compacts {
                beat.rest();
                self.pause(pacing::pause_after(began.elapsed()));
            }
            lock(&self.queue).finished(log_id);
            done.push(
                shard,
                DiskDone {
                    token: request.token,
                    result,
                },
            );
            if !quick || held_since.elapsed() >= MAX_HOLD {
                done.deliver(&self.complete);
            }
        }
    }

    /// Any other operation ends the pause. So nothing waits for it, and compaction keeps up with a log that grows fast.
    fn pause(&self, time: Duration) {
        let is_idle = |queue: &mut Queue| queue.jobs.is_empty() && !queue.stopping;
        drop(
            self.changed
                .wait_timeout_while(lock(&self.queue), time, is_idle),
        );
    }

    /// Carries out what the worker hands over, in the same order, and closes all files behind the last of it.
    fn settle(&self, handed_over: &Receiver<Job>) {
        let beat = Beat::default().watch(Role::Background);
        for Job { shard, request } in handed_over {
            beat.work();
            let (log_id, turn) = (request.op.log_id(), request.op.turn());
            let done = DiskDone {
                token: request.token,
                result: self.execute(request.op),
            };
            (self.complete)(shard, vec![done]);
            if turn == Turn::Exclusive {
                self.release(log_id);
            }
            beat.rest();
        }
        if let Err(error) = lock(&self.files).close_all() {
            log!(ERROR, %error, "segment files could not be synced at shutdown");
        }
    }

    fn execute(&self, op: DiskOp) -> Result<DiskData, DiskError> {
        operations::execute(&self.files, &self.background, op)
    }

    /// The next operation, delivering what is done before waiting for one; `None` at the end.
    fn take(&self, done: &mut Completions, beat: &Beat) -> Option<Job> {
        let mut queue = lock(&self.queue);
        loop {
            if let Some(job) = queue.next() {
                return Some(job);
            }
            if queue.stopping && queue.jobs.is_empty() {
                drop(queue);
                done.deliver(&self.complete);
                return None;
            }
            if done.since.is_none() {
                beat.rest();
                queue = self
                    .changed
                    .wait(queue)
                    .unwrap_or_else(PoisonError::into_inner);
            } else {
                drop(queue);
                done.deliver(&self.complete);
                queue = lock(&self.queue);
            }
        }
    }

    fn enqueue(&self, mut queue: MutexGuard<'_, Queue>, jobs: Vec<Job>) {
        for job in jobs {
            queue.push(job);
        }
        // Woken before, the worker would find the queue locked and sleep again.
        drop(queue);
        self.changed.notify_one();
    }

    /// Hands the request back if the calling thread may carry it out now; else queues it.
    fn claim(&self, shard: usize, request: DiskRequest) -> Option<DiskRequest> {
        let log_id = request.op.log_id();
        let mut queue = lock(&self.queue);
        if queue.is_free(log_id) && self.is_quick(&request.op) {
            queue.held.push(log_id);
            return Some(request);
        }
        self.enqueue(queue, vec![Job { shard, request }]);
        None
    }

    fn release(&self, log_id: LogId) {
        let mut queue = lock(&self.queue);
        queue.held.retain(|other| *other != log_id);
        if !queue.jobs.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Whether `op` is a write that finds its file open, or room for it.
    fn is_quick(&self, op: &DiskOp) -> bool {
        let DiskOp::Write { file, .. } = op else {
            return false;
        };
        match self.files.try_lock() {
            Ok(files) => files.has_room_for(&file.log_path()),
            Err(TryLockError::WouldBlock | TryLockError::Poisoned(_)) => false,
        }
    }
}

impl Queue {
    fn push(&mut self, job: Job) {
        *self.busy.entry(job.request.op.log_id()).or_default() += 1;
        self.jobs.push_back(job);
    }

    fn is_free(&self, log_id: LogId) -> bool {
        !self.busy.contains_key(&log_id) && !self.held.contains(&log_id)
    }

    /// The first operation that may begin: a log that is held holds up no other.
    fn next(&mut self) -> Option<Job> {
        let is_held = |job: &Job| self.held.contains(&job.request.op.log_id());
        let place = self.jobs.iter().position(|job| !is_held(job))?;
        self.jobs.remove(place)
    }

    fn handed_over(&mut self, op: &DiskOp) {
        if op.turn() == Turn::Exclusive {
            self.held.push(op.log_id());
        }
        self.finished(op.log_id());
    }

    fn finished(&mut self, log_id: LogId) {
        if let Some(count) = self.busy.get_mut(&log_id) {
            *count -= 1;
            if *count == 0 {
                self.busy.remove(&log_id);
            }
        }
    }
}

/// Completions of quick operations, told together.
#[derive(Debug, Default)]
struct Completions {
    by_shard: BTreeMap<usize, Vec<DiskDone>>,
    /// When the first of them began.
    since: Option<Instant>,
}

impl Completions {
    fn push(&mut self, shard: usize, done: DiskDone) {
        self.by_shard.entry(shard).or_default().push(done);
    }

    fn deliver(&mut self, complete: &Complete) {
        self.since = None;
        for (shard, done) in std::mem::take(&mut self.by_shard) {
            complete(shard, done);
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_storage::request::DiskToken;

    use super::*;

    fn job(log: u64) -> Job {
        let op = DiskOp::RemoveLog {
            log_id: LogId(log),
            directory: Arc::from("d"),
        };
        Job {
            shard: 0,
            request: DiskRequest {
                token: DiskToken(0),
                op,
            },
        }
    }

    #[test]
    fn a_held_log_holds_up_its_own_operations_and_an_inline_write_waits_for_all_of_them() {
        let mut queue = Queue::default();
        queue.held.push(LogId(1));
        let check = |queue: &mut Queue, next: Option<u64>, free: [bool; 2]| {
            let taken = queue.next().map(|job| job.request.op.log_id());
            assert_eq!(taken, next.map(LogId));
            assert_eq!([queue.is_free(LogId(1)), queue.is_free(LogId(2))], free);
        };
        check(&mut queue, None, [false, true]);
        for log in [1, 2, 1] {
            queue.push(job(log));
        }
        check(&mut queue, Some(2), [false, false]);
        check(&mut queue, None, [false, false]);
        queue.finished(LogId(2));
        queue.held.clear();
        check(&mut queue, Some(1), [false, true]);
        queue.finished(LogId(1));
        check(&mut queue, Some(1), [false, true]);
        queue.finished(LogId(1));
        check(&mut queue, None, [true, true]);
        assert!(queue.busy.is_empty());
    }
}
