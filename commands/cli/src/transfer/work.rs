//! Long work: a few threads, a limit of bytes per second, and a line of progress now and then.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use chronik_client::system;

use crate::error::CommandError;
use crate::report::size;

/// Each holds one data file in memory, or two while it joins small ones.
const THREADS: usize = 4;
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

    /// The result of `each` for every item, in their order. Each thread has a `state` of its own.
    ///
    /// # Errors
    /// The first failure. No item is begun after it.
    pub fn run<I: Sync, S, T: Send>(
        &self,
        items: &[I],
        state: impl Fn() -> S + Sync,
        each: impl Fn(&mut S, &I) -> Result<T, CommandError> + Sync,
    ) -> Result<Vec<T>, CommandError> {
        self.run_counted(items, |_| 1, state, each)
    }

    /// [`Self::run`] for neighbours together, so that they can share round trips. A large item ends its group.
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
        let most = items.len().div_ceil(THREADS).min(GROUP_ITEMS);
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
        self.run_counted(&Vec::from_iter(groups), |it| it.len(), state, each)
            .map(drop)
    }

    /// In the line of progress, an item stands for `count_of` things.
    fn run_counted<I: Sync, S, T: Send>(
        &self,
        items: &[I],
        count_of: impl Fn(&I) -> usize,
        state: impl Fn() -> S + Sync,
        each: impl Fn(&mut S, &I) -> Result<T, CommandError> + Sync,
    ) -> Result<Vec<T>, CommandError> {
        if system::is_simulated() {
            let mut state = state();
            return items.iter().map(|it| each(&mut state, it)).collect();
        }
        let next = AtomicUsize::new(0);
        let (results, received) = mpsc::sync_channel(THREADS);
        let serve = |results: mpsc::SyncSender<_>| {
            let mut state = state();
            while !self.has_failed.load(Relaxed) {
                let index = next.fetch_add(1, Relaxed);
                let Some(item) = items.get(index) else { break };
                let result = each(&mut state, item);
                let is_failure = result.is_err();
                drop(results.send(result.map(|done| (index, done))));
                // Only now, so that the cause arrives before the failures that follow from it.
                self.has_failed.fetch_or(is_failure, Relaxed);
            }
        };
        thread::scope(|scope| {
            for results in std::iter::repeat_n(results, THREADS) {
                let worker = thread::Builder::new().name("backup".to_owned());
                let started = worker.spawn_scoped(scope, || serve(results));
                started.map_err(|error| {
                    CommandError::Failed(format!("cannot start a thread: {error}"))
                })?;
            }
            self.collect(received, &Vec::from_iter(items.iter().map(count_of)))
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
