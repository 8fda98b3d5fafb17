//! Which partition has a round when: by its time, in order, and only so many at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use chronik_model::{Mono, TopicPartition};

/// Rounds of each [`Line`] that run at once. Every new leader lists its folder and reads its root.
pub(super) const MAX_ROUNDS: usize = 32;

/// The round that commits a first head makes no request to the store. So it must not wait behind those that hang there.
/// Nor must a round of the registry's topic, for which the others may be waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Line {
    First,
    Later,
}

/// A partition is due at a time, or stands in a line, or is active.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    due: BTreeMap<TopicPartition, Mono>,
    by_time: BTreeSet<(Mono, TopicPartition)>,
    /// Each may name partitions that have left it.
    lines: [VecDeque<TopicPartition>; 2],
    lined_up: BTreeSet<TopicPartition>,
    active: [BTreeSet<TopicPartition>; 2],
}

impl Schedule {
    /// Takes a partition from wherever it is, and makes it due at `at`.
    pub(super) fn plan(&mut self, partition: TopicPartition, at: Mono) {
        self.remove(partition);
        self.due.insert(partition, at);
        self.by_time.insert((at, partition));
    }

    /// Makes a partition due at `at`, if it was due later. The result is whether it waits for a time at all.
    pub(super) fn advance(&mut self, partition: TopicPartition, at: Mono) -> bool {
        let due = self.due.get(&partition).copied();
        due.inspect(|due| self.plan(partition, at.min(*due)))
            .is_some()
    }

    pub(super) fn remove(&mut self, partition: TopicPartition) {
        if let Some(at) = self.due.remove(&partition) {
            self.by_time.remove(&(at, partition));
        }
        self.lined_up.remove(&partition);
        for active in &mut self.active {
            active.remove(&partition);
        }
    }

    /// The next partition whose round may begin. It is active from now on.
    pub(super) fn next(
        &mut self,
        now: Mono,
        line_of: impl Fn(TopicPartition) -> Line,
    ) -> Option<TopicPartition> {
        while let Some((_, partition)) = self.by_time.first().copied().filter(|it| it.0 <= now) {
            self.remove(partition);
            self.lined_up.insert(partition);
            let [first, later] = &mut self.lines;
            match line_of(partition) {
                Line::First => first.push_back(partition),
                Line::Later => later.push_back(partition),
            }
        }
        for (line, active) in self.lines.iter_mut().zip(&mut self.active) {
            while active.len() < MAX_ROUNDS
                && let Some(partition) = line.pop_front()
            {
                if self.lined_up.remove(&partition) {
                    active.insert(partition);
                    return Some(partition);
                }
            }
        }
        None
    }

    pub(super) fn active(&self) -> impl Iterator<Item = TopicPartition> {
        self.active.iter().flatten().copied()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.by_time.first().map(|it| it.0)
    }
}
