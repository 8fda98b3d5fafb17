//! The bytes that each topic has moved between racks, or has not had to.

use std::collections::BTreeMap;

use chronik_model::staging::{RackBytes, RackCount};
use chronik_model::{Mono, TopicId};

use super::Replicas;

const MINUTE_NANOS: u64 = 60_000_000_000;

/// Since the start, also of topics of which this shard has no replica.
#[derive(Debug, Default)]
pub(crate) struct RackCounts {
    counters: BTreeMap<(TopicId, RackBytes), Counter>,
    /// Of the step in hand.
    pub(crate) now: Mono,
}

#[derive(Debug, Default)]
struct Counter {
    total: u64,
    minute: u64,
    /// What was counted while the topic was staged: in that minute, and in the one before.
    staged: [u64; 2],
}

impl Replicas {
    pub(crate) fn count_rack_bytes(&mut self, topic: TopicId, kind: RackBytes, bytes: u64) {
        if bytes > 0 {
            let is_staged = self.try_view().is_some_and(|it| it.is_staged(topic));
            let counts = &mut self.rack_counts;
            let counter = counts.counters.entry((topic, kind)).or_default();
            counter.add(counts.now, bytes, is_staged);
        }
    }
}

impl RackCounts {
    pub(crate) fn all(&self) -> impl Iterator<Item = (TopicId, RackBytes, RackCount)> {
        let counters = self.counters.iter();
        counters.map(|((topic, kind), it)| (*topic, *kind, it.at(self.now)))
    }

    pub(super) fn retain(&mut self, exists: impl Fn(TopicId) -> bool) {
        self.counters.retain(|(topic, _), _| exists(*topic));
    }
}

impl Counter {
    fn add(&mut self, now: Mono, bytes: u64, is_staged: bool) {
        self.total += bytes;
        if is_staged {
            let [this, last] = self.staged_at(now);
            (self.minute, self.staged) = (now.0 / MINUTE_NANOS, [this + bytes, last]);
        }
    }

    fn at(&self, now: Mono) -> RackCount {
        RackCount {
            total: self.total,
            recent: self.staged_at(now).iter().sum(),
        }
    }

    const fn staged_at(&self, now: Mono) -> [u64; 2] {
        match (now.0 / MINUTE_NANOS).saturating_sub(self.minute) {
            0 => self.staged,
            1 => [0, self.staged[0]],
            _ => [0, 0],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_recent_for_one_to_two_minutes_and_only_if_their_topic_was_staged() {
        let at = |seconds: i64| Mono(0).plus_ms(seconds * 1_000);
        let mut counter = Counter::default();
        counter.add(at(10), 1_000, false);
        counter.add(at(59), 1, true);
        counter.add(at(60), 10, true);
        let recent = [60, 119, 120, 179, 180].map(|it| counter.at(at(it)).recent);
        assert_eq!(recent, [11, 11, 10, 10, 0]);
        counter.add(at(600), 100, true);
        let RackCount { total, recent } = counter.at(at(600));
        assert_eq!((total, recent), (1_111, 100));
    }
}
