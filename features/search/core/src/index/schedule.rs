//! When the gaps of a shelf are worth a slice. Until then a search scans them.

use std::time::Duration;

use chronik_model::{Mono, Offset};

/// So many bytes are indexed at once.
const MANY_BYTES: u64 = 16 << 20;
/// Fewer bytes than these make a slice once in [`LONGEST_WAIT`], so that a trickle does not make a file of each record.
const FEW_BYTES: u64 = 256 << 10;
/// A log that has not grown for this long is indexed to its end.
const QUIET: Duration = Duration::from_millis(500);
/// No record waits longer. A log also rests this long after a failure.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// A log rests this long when the schema registry has not answered.
const REGISTRY_WAIT: Duration = Duration::from_secs(5);

/// Decides when the next slice is built. There is one for each log.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The high watermark, and since when it stands there.
    end: (Offset, Mono),
    waits_since: Option<Mono>,
    next_small_slice: Mono,
    rests_until: Mono,
}

impl Schedule {
    /// Whether to build a slice now, for a log with this high watermark and `unindexed_bytes` above 0.
    pub fn take_turn(&mut self, now: Mono, end: Offset, unindexed_bytes: u64) -> bool {
        if self.end.0 != end {
            self.end = (end, now);
        }
        let waited = now.since(*self.waits_since.get_or_insert(now));
        let is_small = unindexed_bytes < FEW_BYTES;
        let is_quiet =
            now.since(self.end.1) >= QUIET && (!is_small || self.next_small_slice <= now);
        let is_due = unindexed_bytes >= MANY_BYTES || is_quiet || waited >= LONGEST_WAIT;
        if is_due {
            self.waits_since = None;
        }
        if is_due && is_small {
            self.next_small_slice = now + LONGEST_WAIT;
        }
        is_due
    }

    /// Whether the log is left alone after a failure.
    #[must_use]
    pub fn is_resting(&self, now: Mono) -> bool {
        now < self.rests_until
    }

    /// Its log could not be read, or a slice not written.
    pub fn note_failure(&mut self, now: Mono) {
        self.rests_until = now + LONGEST_WAIT;
    }

    /// The schema registry has not answered. The turn that this has cost does not count.
    pub fn note_no_registry(&mut self, now: Mono) {
        (self.rests_until, self.next_small_slice) = (now + REGISTRY_WAIT, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a log gets a slice. It is looked at each second, and has a new record every `every` seconds.
    fn turns(every: u64, record_bytes: u64) -> Vec<u64> {
        let (mut schedule, mut end, mut bytes) = (Schedule::default(), Offset::ZERO, 0);
        let is_due = |second: &u64| {
            if second.is_multiple_of(every) {
                (end, bytes) = (end.next(), bytes + record_bytes);
            }
            let now = Mono::default() + Duration::from_secs(*second);
            let is_due = bytes > 0 && schedule.take_turn(now, end, bytes);
            bytes *= u64::from(!is_due);
            is_due
        };
        (0..70).filter(is_due).collect()
    }

    #[test]
    fn slices_follow_a_flood_and_a_pause_but_not_each_record_of_a_trickle() {
        assert_eq!(turns(1, 1 << 20), [15, 31, 47, 63]);
        assert_eq!(turns(20, 1 << 20), [1, 21, 41, 61]);
        assert_eq!(turns(1, 100), [30, 61]);
        assert_eq!(turns(2, 100), [1, 31, 61]);
    }
}
