//! How much background work the disk gets at once (rule J28).
//!
//! A disk serves requests in about the order of their arrival, so a commit waits for all bytes that are queued before it.
//! Background work is therefore cut into pieces, and only a *window* of bytes is at the disk at any time:
//!
//! ```text
//! unpaced   [write-back, 8 MiB                    ][commit]
//! paced     [piece][piece][commit][piece][piece][commit][piece]...
//! ```
//!
//! The window settles at what the disk does in a few milliseconds. That keeps it busy, so an idle disk works at full speed.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_model::{Mono, mutant};

/// Cloud volumes count a request of up to this size as one operation.
pub const MIN_PIECE_BYTES: u64 = 256 << 10;
/// However late commits are, background work keeps two pieces: one is served while the next waits. On a disk that takes longer
/// for them than [`OWN_DELAY`], they have half the size.
const MIN_WINDOW_BYTES: u64 = 2 * MIN_PIECE_BYTES;
/// A disk that suddenly slows down delays one commit by this much.
pub const MAX_WINDOW_BYTES: u64 = 4 << 20;
/// A request is late when it takes this much longer than two of the quickest commits.
const TOLERATED_DELAY: Duration = Duration::from_millis(3);
/// However slow those are, it is late when it takes this much longer than one of them.
const LONGEST_DELAY: Duration = Duration::from_millis(20);
/// The most that the smallest window adds to a commit, on a disk of 50 MB/s.
const OWN_DELAY: Duration = Duration::from_millis(11);
/// The disk itself has become slower when so many small commits in a row take longer than that explains.
const SLOWER_COMMITS: u32 = 32;
/// After a late commit, so many steps of other work are followed by a pause.
const PAUSED_STEPS: u32 = 64;
/// A pause is so many times as long as its step.
const PAUSE_FACTOR: u32 = 3;

/// The window of one disk, and the pieces in it. `P` is what the host needs to wait for a piece.
#[derive(Debug)]
pub struct Pacer<P> {
    /// With their bytes and the times at which they began, oldest first.
    pieces: VecDeque<(P, u64, Mono)>,
    queued_bytes: u64,
    window_bytes: u64,
    /// The least time since the disk last became slower, because a recent one may include the very delay that is to be measured.
    quickest_commit: Option<Duration>,
    slower_commits: u32,
    pauses_left: u32,
}

impl<P> Default for Pacer<P> {
    fn default() -> Self {
        Self {
            pieces: VecDeque::new(),
            queued_bytes: 0,
            window_bytes: MIN_WINDOW_BYTES,
            quickest_commit: None,
            slower_commits: 0,
            pauses_left: 0,
        }
    }
}

impl<P> Pacer<P> {
    /// Most bytes of the next piece. A power of two.
    #[must_use]
    pub const fn piece_bytes(&self) -> u64 {
        1 << (self.window_bytes / 2).ilog2()
    }

    /// The oldest piece, if the window has no room for `bytes` more. Wait for it, call [`Pacer::end_oldest`], and ask again.
    #[must_use]
    pub fn blocker(&self, bytes: u64) -> Option<&P> {
        let is_full = self.queued_bytes + bytes > self.window_bytes && !mutant!(NothingIsPaced);
        let (oldest, ..) = self.pieces.front().filter(|_| is_full)?;
        Some(oldest)
    }

    /// The disk has finished the [blocker](Pacer::blocker). If the whole window was used up in good time, it grows.
    pub fn end_oldest(&mut self, now: Mono) {
        let (_, bytes, began) = self.pieces.pop_front().expect("a piece ends once");
        self.queued_bytes -= bytes;
        if !self.is_late(now.since(began)) {
            self.window_bytes = MAX_WINDOW_BYTES.min(self.window_bytes + bytes / 4);
        }
    }

    /// The disk has been given a piece.
    pub fn begin(&mut self, now: Mono, piece: P, bytes: u64) {
        assert!(bytes > 0, "empty pieces would never leave the window");
        self.queued_bytes += bytes;
        self.pieces.push_back((piece, bytes, now));
    }

    /// The journal has written a commit. A late one shrinks the window, but not below its own size: write-back then moves as
    /// many bytes as the journal takes, and the journal does not run full.
    pub fn committed(&mut self, bytes: u64, took: Duration) {
        self.note_time(bytes, took);
        if self.is_late(took) {
            self.pauses_left = PAUSED_STEPS;
            let least = if mutant!(WriteBackStarves) { 0 } else { bytes };
            let floor = match self.exceeds_own_delay(took) || self.window_bytes < MIN_WINDOW_BYTES {
                true => MIN_WINDOW_BYTES / 2,
                false => MIN_WINDOW_BYTES,
            };
            self.window_bytes = (self.window_bytes * 3 / 4)
                .max(least)
                .clamp(floor, MAX_WINDOW_BYTES);
        }
    }

    /// The pause after a step of work that no window limits: a device may serve nothing else during a discard, and a
    /// compaction takes a core.
    pub fn pause_after(&mut self, step: Duration) -> Duration {
        if self.pauses_left == 0 || mutant!(StepsNeverPause) {
            return Duration::ZERO;
        }
        self.pauses_left -= 1;
        step * PAUSE_FACTOR
    }

    /// Other users of a disk delay commits too. With the smallest window, work would then crawl and help nobody.
    fn note_time(&mut self, bytes: u64, took: Duration) {
        let mut quickest = self.quickest_commit.map_or(took, |it| it.min(took));
        let is_light = self.window_bytes <= MIN_WINDOW_BYTES && bytes <= MIN_PIECE_BYTES;
        let is_slower = is_light && self.exceeds_own_delay(took) && !mutant!(DiskNeverSlowsDown);
        self.slower_commits = if is_slower {
            self.slower_commits + 1
        } else {
            0
        };
        if self.slower_commits == SLOWER_COMMITS {
            (quickest, self.slower_commits) = (took.saturating_sub(OWN_DELAY), 0);
        }
        self.quickest_commit = Some(quickest);
    }

    fn is_late(&self, took: Duration) -> bool {
        let quickest = self.quickest_commit.unwrap_or_default();
        took > quickest + LONGEST_DELAY.min(quickest + TOLERATED_DELAY)
    }

    fn exceeds_own_delay(&self, took: Duration) -> bool {
        self.quickest_commit.is_some_and(|it| took > it + OWN_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk that serves one request after another. Each then takes `delay_us` to come back.
    #[derive(Default)]
    struct Queue {
        mb_per_s: u64,
        delay_us: u64,
        free_at_us: u64,
        now_us: u64,
        pacer: Pacer<u64>,
    }

    impl Queue {
        fn new(mb_per_s: u64, delay_us: u64) -> Self {
            let mut disk = Self {
                mb_per_s,
                delay_us,
                ..Self::default()
            };
            disk.pacer.committed(1, Duration::from_micros(delay_us));
            disk
        }

        /// Returns when the request is back.
        fn submit(&mut self, bytes: u64) -> u64 {
            self.free_at_us = self.free_at_us.max(self.now_us) + bytes / self.mb_per_s;
            self.free_at_us + self.delay_us
        }

        /// Endless background work for 10 s, beside one commit after another. Returns its MB/s, and the last commit's time.
        fn work(&mut self, commit_bytes: u64) -> (u64, Duration) {
            const TIME_US: u64 = 10_000_000;
            let end_us = self.now_us + TIME_US;
            let (mut moved, mut committed_at, mut took) = (0, 0, Duration::ZERO);
            while self.free_at_us < end_us {
                if commit_bytes > 0 && committed_at <= self.now_us {
                    committed_at = self.submit(commit_bytes);
                    took = Duration::from_micros(committed_at - self.now_us);
                    self.pacer.committed(commit_bytes, took);
                }
                let bytes = self.pacer.piece_bytes();
                while let Some(done_at) = self.pacer.blocker(bytes) {
                    self.now_us = self.now_us.max(*done_at);
                    self.pacer.end_oldest(Mono(self.now_us * 1_000));
                }
                let done_at = self.submit(bytes);
                self.pacer.begin(Mono(self.now_us * 1_000), done_at, bytes);
                moved += bytes;
            }
            (moved / TIME_US, took)
        }
    }

    #[test]
    fn j28_steps_pause_only_after_a_late_commit() {
        let (mut pacer, step) = (Pacer::<()>::default(), Duration::from_millis(1));
        let mut paused_after = |commit_ms| {
            pacer.committed(4_096, Duration::from_millis(commit_ms));
            let pauses = (0..1_000).map(|_| pacer.pause_after(step));
            pauses.sum::<Duration>().as_millis()
        };
        assert_eq!([1, 6, 5].map(&mut paused_after), [0, 192, 0]);
    }

    chronik_model::killed_by!(StepsNeverPause, j28_steps_pause_only_after_a_late_commit);

    #[test]
    fn j28_disks_of_any_kind_work_at_full_speed_and_commits_wait_little() {
        for (mb_per_s, delay_us) in [(125, 500), (1_000, 500), (3_000, 50), (200, 5_000)] {
            for commit_bytes in [0, 4_096] {
                let (speed, took) = Queue::new(mb_per_s, delay_us).work(commit_bytes);
                assert!(speed >= mb_per_s * 9 / 10, "{speed} of {mb_per_s} MB/s");
                let most = Duration::from_micros(2 * delay_us + 6_000);
                assert!(took <= most, "{took:?} at {mb_per_s} MB/s");
            }
        }
    }

    #[test]
    fn j28_a_very_slow_disk_gets_smaller_pieces() {
        let (speed, took) = Queue::new(40, 500).work(4_096);
        assert!(speed >= 36, "{speed} MB/s");
        assert!(took <= Duration::from_millis(8), "{took:?}");
    }

    #[test]
    fn j28_work_yields_when_others_take_the_disk_and_speeds_up_when_they_leave() {
        let mut disk = Queue::new(2_000, 500);
        for mb_per_s in [2_000, 50, 2_000] {
            disk.mb_per_s = mb_per_s;
            let (speed, took) = disk.work(4_096);
            assert!(speed >= mb_per_s * 9 / 10, "{speed} of {mb_per_s} MB/s");
            assert!(took <= Duration::from_millis(12), "{took:?}");
        }
    }

    #[test]
    fn j28_work_does_not_crawl_when_others_delay_every_request() {
        let mut disk = Queue::new(125, 500);
        disk.delay_us = 30_000;
        let (speed, took) = disk.work(4_096);
        let crawl = MIN_WINDOW_BYTES / disk.delay_us;
        assert!(speed >= 3 * crawl, "{speed} MB/s");
        assert!(took < Duration::from_micros(2 * disk.delay_us), "{took:?}");
    }

    chronik_model::killed_by!(
        DiskNeverSlowsDown,
        j28_work_does_not_crawl_when_others_delay_every_request
    );

    #[test]
    fn j28_write_back_gets_half_of_a_disk_that_commits_would_fill() {
        let (speed, _) = Queue::new(120, 500).work(4 << 20);
        assert!(speed >= 59, "{speed} MB/s");
    }

    chronik_model::killed_by!(
        WriteBackStarves,
        j28_write_back_gets_half_of_a_disk_that_commits_would_fill
    );
}
