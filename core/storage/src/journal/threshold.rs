//! From how many bytes on a log bypasses the journal (rule J29).
//!
//! To bypass it saves a second write of the bytes, and costs a sync of the segment: more operations, one after another, and
//! more CPU time. For small amounts that pays only while the disk is short of bytes. Large commits show when it is.

use std::time::Duration;

use chronik_model::{Mono, mutant};

use super::underway::SMALL_COMMIT_BYTES;

/// The threshold of a disk that has bytes to spare. With a low one, many small requests have 0.4 of the speed there.
pub const MAX_BULK_BYTES: u64 = 1 << 20;
/// A sync writes some blocks of the filesystem's own, so less than this saves little. A full batch of Java's client is a
/// little short of 16 KiB.
pub const MIN_BULK_BYTES: u64 = 12 << 10;
/// What a sync takes of a disk's time, at the 3,000 operations per second that cloud volumes usually allow. One is for the
/// batches. Logs that are synced together share the two of the filesystem's own commit.
const SYNC_COST: Duration = Duration::from_micros(500);
/// A large commit has waited for bytes if it took this long, and as long as four small ones.
const LATE: Duration = Duration::from_millis(5);
/// On such a disk small commits wait too. So it is enough that a large one takes this much longer.
const MUCH_LATER: Duration = Duration::from_millis(20);
/// The disk is short of bytes if late commits take half of a period. Fewer also come from a machine that is short of CPU.
const PERIOD: Duration = Duration::from_millis(250);
/// One stall is no shortage.
const MIN_LATE_COMMITS: u32 = 3;
/// Logs in bulk leave no large commits to learn from. So the threshold doubles after this time, unless their small
/// commits have been late for a tenth of it: those have waited behind the bytes of segments.
const MEMORY: Duration = Duration::from_secs(10);

/// The threshold of one disk.
#[derive(Debug)]
pub(super) struct BulkThreshold {
    /// The least, or a power of two, so that shards rarely have to be told.
    bytes: u64,
    set_at: Option<Mono>,
    late: LateCommits,
    /// The time of the late commits of logs in bulk, since the threshold was set.
    late_in_bulk: Duration,
}

/// The late commits of one period. A period lasts for as long as they take half of it.
#[derive(Debug, Default)]
struct LateCommits {
    since: Mono,
    count: u32,
    bytes: u64,
    took: Duration,
}

impl Default for BulkThreshold {
    fn default() -> Self {
        Self {
            bytes: MAX_BULK_BYTES,
            set_at: None,
            late: LateCommits::default(),
            late_in_bulk: Duration::ZERO,
        }
    }
}

impl BulkThreshold {
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// A commit of `bytes` is written, on a disk that takes `small_write` for a small one.
    pub(super) fn note(&mut self, now: Mono, bytes: u64, took: Duration, small_write: Duration) {
        let is_large = bytes > SMALL_COMMIT_BYTES;
        let late = (small_write * 4).min(small_write + MUCH_LATER).max(LATE);
        let age = self.set_at.map_or(Duration::ZERO, |at| now.since(at));
        if is_large && took >= late && !mutant!(ScarceBytesWrittenTwice) {
            self.note_late(now, bytes, took);
        } else if is_large || age >= MEMORY {
            let is_still_short = self.late_in_bulk > age / 10;
            self.set(now, self.bytes * if is_still_short { 1 } else { 2 });
        }
    }

    /// A commit for logs in bulk is written.
    pub(super) fn note_vouching(&mut self, took: Duration) {
        if took >= LATE {
            self.late_in_bulk += took;
        }
    }

    fn note_late(&mut self, now: Mono, bytes: u64, took: Duration) {
        let late = &mut self.late;
        if late.count == 0 || now.since(late.since) > PERIOD.max((late.took + took) * 2) {
            *late = LateCommits {
                since: now,
                ..LateCommits::default()
            };
        }
        late.count += 1;
        late.bytes += bytes;
        late.took += took;
        if late.count >= MIN_LATE_COMMITS && late.took >= PERIOD / 2 {
            let of_a_sync = u128::from(late.bytes) * SYNC_COST.as_micros() / late.took.as_micros();
            self.set(now, u64::try_from(of_a_sync).unwrap_or(u64::MAX));
        }
    }

    fn set(&mut self, now: Mono, bytes: u64) {
        self.bytes = MIN_BULK_BYTES.max(1 << bytes.clamp(1, MAX_BULK_BYTES).ilog2());
        (self.set_at, self.late) = (Some(now), LateCommits::default());
        self.late_in_bulk = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2,000 KiB in 30 ms, without a pause.
    const SATURATED: [(u32, u64, u32); 5] = [(0, 2_000, 30); 5];

    /// The threshold in KiB after these commits. Each has a pause before it in ms, its KiB and its time in ms.
    fn threshold(small_write_ms: u32, commits: &[(u32, u64, u32)]) -> u64 {
        let ms = |count: u32| Duration::from_millis(count.into());
        let (mut threshold, mut now) = (BulkThreshold::default(), Mono(0));
        for &(pause, kib, took) in commits {
            now = now + ms(pause + took);
            threshold.note(now, kib << 10, ms(took), ms(small_write_ms));
        }
        threshold.bytes() >> 10
    }

    #[test]
    fn j29_the_threshold_falls_on_a_disk_that_is_short_of_bytes() {
        assert_eq!(threshold(1, &SATURATED), 32);
        assert_eq!(threshold(1, &[(0, 8_000, 400); 3]), 12);
        assert_eq!(threshold(40, &[(0, 700, 110); 3]), 12);
    }

    chronik_model::killed_by!(
        ScarceBytesWrittenTwice,
        j29_the_threshold_falls_on_a_disk_that_is_short_of_bytes
    );

    #[test]
    fn j29_it_stays_on_a_fast_disk_a_distant_one_and_a_busy_machine() {
        assert_eq!(threshold(0, &[(0, 20_000, 8); 50]), 1_024);
        assert_eq!(threshold(10, &[(0, 500, 12); 50]), 1_024);
        assert_eq!(threshold(1, &[(0, 8, 500); 50]), 1_024);
        assert_eq!(threshold(1, &[(30, 500, 10); 50]), 1_024);
        assert_eq!(threshold(1, &[(0, 500, 900)]), 1_024);
    }

    #[test]
    fn j29_it_rises_after_a_timely_commit_and_with_time() {
        let after = |commit| threshold(1, &[&SATURATED[..], &[commit]].concat());
        let commits = [(0, 500, 2), (9_000, 4, 1), (10_000, 4, 1)];
        assert_eq!(commits.map(after), [64, 32, 64]);
    }

    #[test]
    fn j29_it_stays_low_while_logs_in_bulk_keep_the_disk_busy() {
        let after_a_minute = |took_ms| {
            let (mut threshold, took) = (BulkThreshold::default(), Duration::from_millis(took_ms));
            threshold.set(Mono(0), MIN_BULK_BYTES);
            for ms in (0..61_000).step_by(50) {
                threshold.note_vouching(took);
                threshold.note(Mono(0).plus_ms(ms), 4_096, took, took);
            }
            threshold.bytes() >> 10
        };
        assert_eq!([2, 15].map(after_a_minute), [512, 12]);
    }
}
