//! A limit for lines of the log that repeat.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Keeps a repeated message from filling the log: the first of its kind passes, the others are
/// counted until `interval` has passed.
#[derive(Debug)]
pub struct RepeatLimit<K> {
    interval: Duration,
    kinds: BTreeMap<K, Kind>,
}

#[derive(Debug)]
struct Kind {
    last: Instant,
    suppressed: u64,
}

impl<K: Ord> RepeatLimit<K> {
    /// Most kinds that are remembered at once.
    pub(crate) const MAX_KINDS: usize = 256;

    /// Lets one message of each kind through in each `interval`.
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            kinds: BTreeMap::new(),
        }
    }

    /// `Some(n)` if a message of this kind is to be written now, after `n` were held back; `None`
    /// to hold it back. While too many kinds are fresh, new kinds are held back uncounted.
    pub fn admit(&mut self, kind: K, now: Instant) -> Option<u64> {
        if let Some(known) = self.kinds.get_mut(&kind) {
            if now.saturating_duration_since(known.last) < self.interval {
                known.suppressed = known.suppressed.saturating_add(1);
                return None;
            }
            known.last = now;
            return Some(std::mem::take(&mut known.suppressed));
        }
        if self.kinds.len() >= Self::MAX_KINDS {
            let interval = self.interval;
            self.kinds
                .retain(|_, kind| now.saturating_duration_since(kind.last) < interval);
        }
        if self.kinds.len() >= Self::MAX_KINDS {
            return None;
        }
        self.kinds.insert(
            kind,
            Kind {
                last: now,
                suppressed: 0,
            },
        );
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_counted_instead_of_written() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut limit = RepeatLimit::new(Duration::from_secs(10));
        let steps = [
            ("a", 0, Some(0)),
            ("a", 1, None),
            ("b", 1, Some(0)),
            ("a", 9, None),
            ("a", 10, Some(2)),
            ("a", 11, None),
        ];
        for (kind, second, expected) in steps {
            assert_eq!(
                limit.admit(kind, at(second)),
                expected,
                "{kind} at {second} s"
            );
        }
    }

    #[test]
    fn memory_for_kinds_is_bounded() {
        let start = Instant::now();
        let mut limit = RepeatLimit::new(Duration::from_secs(10));
        for kind in 0..RepeatLimit::<usize>::MAX_KINDS {
            assert_eq!(limit.admit(kind, start), Some(0));
        }
        assert_eq!(limit.admit(usize::MAX, start), None);
        assert_eq!(
            limit.admit(usize::MAX, start + Duration::from_secs(10)),
            Some(0)
        );
        assert_eq!(limit.kinds.len(), 1);
    }
}
