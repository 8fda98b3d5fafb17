//! The commits that are being written, and when the next one may begin (rule J24).
//!
//! A quick disk gets one commit at a time. A slow one is mostly far away, and takes several writes at once, each as slowly
//! as one alone. There a record need not wait for the end of the write before its own:
//!
//! ```text
//! quick   [1][2][3]            slow   [1         ][5         ]
//!                                        [2         ]
//!                                           [3         ]
//!                                              [4         ]
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use chronik_model::{Mono, mutant};

use super::commit::Commit;
use super::threshold::BulkThreshold;

/// Most commits under way.
pub const MAX_UNDERWAY: usize = 4;
/// The time of a larger write says more about its size than about the disk.
pub const SMALL_COMMIT_BYTES: u64 = 256 << 10;
/// A disk is slow when its small writes take longer than the first time, and until one takes less than the second.
const SLOW: (Duration, Duration) = (Duration::from_micros(800), Duration::from_micros(600));
/// A write that takes less than that proves the disk quick for so many more. On a machine that is short of CPU most writes
/// look slow, and overlap would take still more of it.
const QUICK_WRITES: u32 = 32;
/// Commits begin at least this far apart. Cloud disks limit the writes per second, usually to 3,000.
const LEAST_SPACING: Duration = Duration::from_micros(500);
/// A disk works off a queue if so many more of the overlapping writes were late than on time.
const QUEUE_STRIKES: u32 = 16;
/// Such a disk gets one commit at a time for this long.
const QUEUE_PAUSE: Duration = Duration::from_secs(10);

/// The commits whose writes have begun and not ended.
#[derive(Debug, Default)]
pub struct Underway {
    /// In the order of the chain.
    writes: VecDeque<Write>,
    pace: Pace,
    threshold: BulkThreshold,
}

#[derive(Debug)]
struct Write {
    commit: Commit,
    began: Mono,
    /// No other commit was under way when it began.
    is_alone: bool,
    is_written: bool,
}

/// What the times of small writes say about the disk.
#[derive(Debug, Default)]
struct Pace {
    /// What a write takes by itself. It falls quickly and rises slowly, so a busy machine does not look like a slow disk.
    alone: Duration,
    is_slow: bool,
    /// What is left of [`QUICK_WRITES`].
    quick_writes: u32,
    strikes: u32,
    /// No commits overlap before this time.
    single_until: Mono,
}

impl Underway {
    /// Whether all commits are durable and taken.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Whether a synchronous write takes far longer than a message to another node.
    #[must_use]
    pub const fn is_slow(&self) -> bool {
        self.pace.is_slow
    }

    /// A log with this many bytes on their way to the journal should [bypass it](super::threshold).
    #[must_use]
    pub const fn bulk_bytes(&self) -> u64 {
        self.threshold.bytes()
    }

    /// From when the next commit may begin; `None` until one under way has ended.
    #[must_use]
    pub fn next_begin(&self) -> Option<Mono> {
        let Some(last) = self.writes.back() else {
            return Some(Mono(0));
        };
        let spacing = self.pace.spacing(last.began);
        let spacing = spacing.filter(|_| self.writes.len() < MAX_UNDERWAY)?;
        Some(last.began + spacing)
    }

    /// The host begins to write a commit.
    pub fn begin(&mut self, now: Mono, commit: Commit) -> &Commit {
        assert!(self.writes.len() < MAX_UNDERWAY, "a commit waits its turn");
        let write = self.writes.push_back_mut(Write {
            commit,
            began: now,
            is_alone: self.writes.is_empty(),
            is_written: false,
        });
        &write.commit
    }

    /// The commits whose writes have not returned.
    pub fn writing(&self) -> impl Iterator<Item = &Commit> {
        let writes = self.writes.iter().filter(|write| !write.is_written);
        writes.map(|write| &write.commit)
    }

    /// All writes of the commit with this [number](Commit::number) have returned. Returns the commit, and how long it took.
    pub fn written(&mut self, now: Mono, number: u64) -> (&Commit, Duration) {
        let write = self.writes.iter_mut();
        let mut write = write.filter(|it| it.commit.number() == number && !it.is_written);
        let write = write.next().expect("a commit is written once");
        write.is_written = true;
        let took = now.since(write.began);
        let bytes = write.commit.bytes();
        if write.commit.vouches() {
            self.threshold.note_vouching(took);
        }
        self.threshold.note(now, bytes, took, self.pace.alone);
        if bytes <= SMALL_COMMIT_BYTES {
            self.pace.note(now, took, write.is_alone);
        }
        (&write.commit, took)
    }

    /// The oldest commit, if it is written. A later one waits for it: replay ends at the first frame that is missing.
    pub fn take_durable(&mut self) -> Option<Commit> {
        let is_overtaken =
            mutant!(LaterCommitVouches) && self.writes.iter().any(|it| it.is_written);
        let write = self.writes.pop_front_if(|it| it.is_written || is_overtaken);
        write.map(|write| write.commit)
    }
}

impl Pace {
    fn note(&mut self, now: Mono, took: Duration, is_alone: bool) {
        if self.alone.is_zero() {
            self.alone = took.min(SLOW.1);
        } else if took < self.alone {
            self.alone = (self.alone * 3 + took) / 4;
        } else if is_alone {
            self.alone += took.saturating_sub(self.alone).min(self.alone) / 8;
        }
        // Overlapping writes are compared with that time, so it has to be learnt first.
        let is_learnt = took <= self.alone * 5 / 4;
        self.quick_writes = match took <= SLOW.1 {
            true => QUICK_WRITES,
            false => self.quick_writes.saturating_sub(1),
        };
        self.is_slow =
            self.quick_writes == 0 && (self.is_slow || (is_learnt && self.alone > SLOW.0));
        if is_alone {
            return;
        }
        let is_late = took > self.alone * 5 / 2;
        self.strikes = (self.strikes).saturating_add_signed(if is_late { 1 } else { -1 });
        if self.strikes >= QUEUE_STRIKES {
            (self.strikes, self.single_until) = (0, now + QUEUE_PAUSE);
        }
    }

    /// The time from the begin of one commit to that of the next, if they may overlap.
    fn spacing(&self, now: Mono) -> Option<Duration> {
        let shares = u32::try_from(MAX_UNDERWAY).expect("they are few");
        (self.is_slow && self.single_until <= now).then(|| (self.alone / shares).max(LEAST_SPACING))
    }
}

#[cfg(test)]
mod tests;
