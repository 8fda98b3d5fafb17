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
            self.collect(received, items.len())
        })
    }

    fn collect<T>(
        &self,
        received: mpsc::Receiver<Result<(usize, T), CommandError>>,
        total: usize,
    ) -> Result<Vec<T>, CommandError> {
        let mut done = Vec::with_capacity(total);
        let mut tell_at = system::now() + PROGRESS_EVERY;
        loop {
            match received.recv_timeout(tell_at.saturating_duration_since(system::now())) {
                Ok(result) => done.push(result?),
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => {}
            }
            if system::now() >= tell_at {
                let ((verb, items), count) = (self.words, done.len());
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
