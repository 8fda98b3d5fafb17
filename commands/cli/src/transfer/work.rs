//! Long work: threads as far as memory allows, a limit of bytes per second, and a line of progress now and then.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use chronik_client::system;
use chronik_runtime::sync::lock;

use crate::error::CommandError;
use crate::report::size;

/// Small items wait for round trips, so many run at once.
const MOST_THREADS: usize = 32;
/// Of the items that run at once.
const RUNNING_BYTES: u64 = 32 << 20;
/// A larger item counts as this: it holds one data file in memory at a time, or two while it joins small ones.
const LARGE_BYTES: u64 = 8 << 20;
/// The limits of a group of [`Work::run_in_groups`].
const GROUP_ITEMS: usize = 128;
const GROUP_BYTES: u64 = 8 << 20;
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// One pass over many items.
#[derive(Debug)]
pub struct Work {
    /// What happens to bytes, and what the items are: `copied`, `partitions`.
    words: (&'static str, &'static str),
    /// Bytes per second.
    rate: Option<u64>,
    /// When the bytes so far are paid for.
    paid_at: Mutex<Instant>,
    bytes: AtomicU64,
    has_failed: AtomicBool,
}

/// Hands out the places of items in their order, each when there is room for its bytes.
struct Turns {
    bytes: Vec<u64>,
    /// The next place, and the bytes of the items that run.
    state: Mutex<(usize, u64)>,
    ended: Condvar,
}

impl Work {
    /// `words` are for the line of progress: `("copied", "partitions")`. `rate` is in bytes per second.
    pub fn new(words: (&'static str, &'static str), rate: Option<u64>) -> Self {
        Self {
            words,
            rate,
            paid_at: Mutex::new(system::now()),
            bytes: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Bytes that were counted.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// What may be moved in one go: `most_bytes`, or less than the rate allows in a second.
    pub fn burst_bytes(&self, most_bytes: usize) -> usize {
        let rate = self.rate.and_then(|it| usize::try_from(it).ok());
        rate.map_or(most_bytes, |it| it.min(most_bytes))
    }

    /// Counts bytes, and waits as long as the rate asks.
    ///
    /// # Errors
    /// Another item has failed, so this one can stop.
    pub fn spend(&self, bytes: usize) -> Result<(), CommandError> {
        let bytes = bytes as u64;
        self.bytes.fetch_add(bytes, Relaxed);
        if let Some(rate) = self.rate {
            let cost = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
            let mut paid_at = self.paid_at.lock().unwrap_or_else(PoisonError::into_inner);
            let now = system::now();
            *paid_at = now.max(*paid_at) + cost;
            let wait = paid_at.saturating_duration_since(now);
            drop(paid_at);
            system::sleep(wait);
        }
        if self.has_failed.load(Relaxed) {
            return Err(CommandError::Failed("the run has ended".to_owned()));
        }
        Ok(())
    }

    /// Ends the items that run, and begins no more. Something else has failed, and the results do not count.
    pub fn abandon(&self) {
        self.has_failed.store(true, Relaxed);
    }

    /// The result of `each` for every item, in their order. Each thread has a `state` of its own. Each item counts as large.
    ///
    /// # Errors
    /// The first failure. No item is begun after it.
    pub fn run<I: Sync, S, T: Send>(
        &self,
        items: &[I],
        state: impl Fn() -> S + Sync,
        each: impl Fn(&mut S, &I) -> Result<T, CommandError> + Sync,
    ) -> Result<Vec<T>, CommandError> {
        self.run_by_size(items, |_| LARGE_BYTES, state, each)
    }

    /// [`Self::run`] with the more items at once, the fewer bytes they have.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn run_by_size<I: Sync, S, T: Send>(
        &self,
        items: &[I],
        bytes_of: impl Fn(&I) -> u64,
        state: impl Fn() -> S + Sync,
        each: impl Fn(&mut S, &I) -> Result<T, CommandError> + Sync,
    ) -> Result<Vec<T>, CommandError> {
        self.run_counted(items, |it| (1, bytes_of(it)), state, each)
    }

    /// [`Self::run_by_size`] for neighbours together, so that they can share round trips. A large item ends its group.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn run_in_groups<I: Sync, S>(
        &self,
        items: &[I],
        bytes_of: impl Fn(&I) -> u64,
        state: impl Fn() -> S + Sync,
        each: impl Fn(&mut S, &[I]) -> Result<(), CommandError> + Sync,
    ) -> Result<(), CommandError> {
        let most = items.len().div_ceil(MOST_THREADS).min(GROUP_ITEMS);
        let (mut count, mut bytes) = (0, 0);
        let groups = items.split_inclusive(|it| {
            (count, bytes) = (count + 1, bytes + bytes_of(it));
            let is_full = count >= most || bytes >= GROUP_BYTES;
            if is_full {
                (count, bytes) = (0, 0);
            }
            is_full
        });
        let each = |state: &mut S, group: &&[I]| each(state, group);
        let size_of = |group: &&[I]| (group.len(), group.iter().map(&bytes_of).sum());
        self.run_counted(&Vec::from_iter(groups), size_of, state, each)
            .map(drop)
    }

    /// `size_of` says for how many things an item stands in the line of progress, and how many bytes it has.
    fn run_counted<I: Sync, S, T: Send>(
        &self,
        items: &[I],
        size_of: impl Fn(&I) -> (usize, u64),
        state: impl Fn() -> S + Sync,
        each: impl Fn(&mut S, &I) -> Result<T, CommandError> + Sync,
    ) -> Result<Vec<T>, CommandError> {
        if system::is_simulated() {
            let mut state = state();
            return items.iter().map(|it| each(&mut state, it)).collect();
        }
        let (counts, bytes): (Vec<_>, Vec<_>) = items.iter().map(size_of).unzip();
        let turns = Turns::new(bytes);
        let (results, received) = mpsc::sync_channel(MOST_THREADS);
        let serve = |results: mpsc::SyncSender<_>| {
            let mut state = state();
            while let Some(index) = turns.begin(&self.has_failed) {
                let result = each(&mut state, &items[index]);
                let is_failure = result.is_err();
                drop(results.send(result.map(|done| (index, done))));
                // Only now, so that the cause arrives before the failures that follow from it.
                self.has_failed.fetch_or(is_failure, Relaxed);
                turns.end(index);
            }
        };
        thread::scope(|scope| {
            for results in std::iter::repeat_n(results, turns.threads()) {
                let worker = thread::Builder::new().name("backup".to_owned());
                let started = worker.spawn_scoped(scope, || serve(results));
                started.map_err(|error| {
                    CommandError::Failed(format!("cannot start a thread: {error}"))
                })?;
            }
            self.collect(received, &counts)
        })
    }

    fn collect<T>(
        &self,
        received: mpsc::Receiver<Result<(usize, T), CommandError>>,
        counts: &[usize],
    ) -> Result<Vec<T>, CommandError> {
        let mut done: Vec<(usize, T)> = Vec::with_capacity(counts.len());
        let mut tell_at = system::now() + PROGRESS_EVERY;
        loop {
            match received.recv_timeout(tell_at.saturating_duration_since(system::now())) {
                Ok(result) => done.push(result?),
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => {}
            }
            if system::now() >= tell_at {
                let ((verb, items), total) = (self.words, counts.iter().sum::<usize>());
                let count: usize = done.iter().map(|it| counts[it.0]).sum();
                crate::tell(&match self.bytes() {
                    0 => format!("{count} of {total} {items} {verb}"),
                    bytes => format!("{} {verb}, {count} of {total} {items} done", size(bytes)),
                });
                tell_at = system::now() + PROGRESS_EVERY;
            }
        }
        done.sort_unstable_by_key(|(index, _)| *index);
        Ok(done.into_iter().map(|(_, result)| result).collect())
    }
}

/// The results of two pieces of work that share their round trips. A simulation has no threads, and does `beside` first.
///
/// # Errors
/// No thread can be started.
pub fn both<A: Send, B>(
    beside: impl FnOnce() -> A + Send,
    own: impl FnOnce() -> B,
) -> Result<(A, B), CommandError> {
    if system::is_simulated() {
        return Ok((beside(), own()));
    }
    thread::scope(|scope| {
        let worker = thread::Builder::new().name("beside".to_owned());
        let started = worker.spawn_scoped(scope, beside);
        let started = started
            .map_err(|error| CommandError::Failed(format!("cannot start a thread: {error}")))?;
        let own = own();
        let beside = started
            .join()
            .unwrap_or_else(|it| std::panic::resume_unwind(it));
        Ok((beside, own))
    })
}

impl Turns {
    fn new(mut bytes: Vec<u64>) -> Self {
        bytes.iter_mut().for_each(|it| *it = LARGE_BYTES.min(*it));
        Self {
            bytes,
            state: Mutex::default(),
            ended: Condvar::new(),
        }
    }

    /// No more than can run at once, as each has connections of its own.
    fn threads(&self) -> usize {
        let mut smallest = self.bytes.clone();
        smallest.sort_unstable();
        let mut sum = 0;
        let fitting = smallest.iter().take(MOST_THREADS).take_while(|it| {
            sum += **it;
            sum <= RUNNING_BYTES
        });
        fitting.count()
    }

    /// `None` after the last item, and once the work `has_failed`.
    fn begin(&self, has_failed: &AtomicBool) -> Option<usize> {
        let is_full = |(next, running): &mut (usize, u64)| {
            (self.bytes.get(*next)).is_some_and(|it| *running + it > RUNNING_BYTES)
        };
        let state = self.ended.wait_while(lock(&self.state), is_full);
        let (next, running) = &mut *state.unwrap_or_else(PoisonError::into_inner);
        *running += self
            .bytes
            .get(*next)
            .filter(|_| !has_failed.load(Relaxed))?;
        *next += 1;
        Some(*next - 1)
    }

    fn end(&self, place: usize) {
        lock(&self.state).1 -= self.bytes[place];
        self.ended.notify_all();
    }
}
