//! Whether a fetch waits while a record is available to it.
//!
//! A delivery count proves that nobody had a record between two attempts. Such a time must not overlap for long with one in which
//! a fetch has waited. This holds only while no fault has an effect.
//!
//! Runs with a bucket do not check it.

use std::collections::{BTreeSet, VecDeque};

use chronik_model::Mono;

use super::locks::{Queue, Request};
use super::{Finding, Scene};
use crate::checker::Rule;
use crate::history::{Acquired, Lent, Verdict};

/// The waiting fetches and the waiting records of one partition of one group.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The last long times in which a fetch has got nothing.
    idle: VecDeque<(Mono, Mono)>,
    /// The last long times in which an offset was available.
    available: VecDeque<(Mono, Mono, i64)>,
    /// Offsets that were delivered, and may count against `share.partition.max.record.locks`.
    unfinished: BTreeSet<i64>,
    /// Up to this time they may have been as many as that.
    full_until: Mono,
    /// The offset behind the highest that was delivered.
    frontier: i64,
}

impl Waits {
    pub(super) fn acquired(&mut self, scene: &Scene<'_>, offset: i64) {
        self.frontier = self.frontier.max(offset + 1);
        self.unfinished.insert(offset);
        if self.unfinished.len() >= scene.group.most_locks {
            self.full_until = Mono::MAX;
        }
    }

    pub(super) fn finished(&mut self, scene: &Scene<'_>, offset: i64) {
        self.unfinished.remove(&offset);
        if self.unfinished.len() < scene.group.most_locks {
            self.full_until = self.full_until.min(scene.now);
        }
    }

    pub(super) fn finished_below(&mut self, start: i64) {
        self.unfinished = self.unfinished.split_off(&start);
    }
}

impl Queue {
    /// Takes what a fetch has got, before [`Queue::lends`] does. Without records, it has got none of any partition.
    pub(super) fn check_wait(
        &mut self,
        scene: &Scene<'_>,
        request: &Request,
        acquired: &Acquired,
    ) -> Finding {
        let calm_from = scene.calm_from.max(self.steady_from(scene));
        // An answer waits for the acknowledgements of its request.
        let only_waits = request.is_sure && request.ask.acks.is_empty();
        let waited = (request.sent.max(calm_from), scene.now);
        let times = acquired.lent.iter().filter_map(|lent| {
            let since = self.available_since(scene, acquired, lent)?;
            Some((since.max(calm_from), lent.offset))
        });
        let waits = if let Some((since, offset)) = times.min() {
            if only_waits {
                check(waited, (since, scene.now, offset))?;
            }
            if is_long((since, request.sent)) {
                keep(&mut self.waits.available, (since, request.sent, offset));
            }
            &self.waits
        } else if acquired.lent.is_empty() && only_waits && is_long(waited) {
            keep(&mut self.waits.idle, waited);
            &self.waits
        } else {
            return Ok(());
        };
        let check_all = |idle: &(Mono, Mono)| {
            let mut available = waits.available.iter();
            available.try_for_each(|available| check(*idle, *available))
        };
        waits.idle.iter().try_for_each(check_all)
    }

    /// From when on any member could surely have got what this one has got.
    fn available_since(&self, scene: &Scene<'_>, acquired: &Acquired, lent: &Lent) -> Option<Mono> {
        let steady_from = self.steady_from(scene);
        if lent.count == 1 {
            let waits_for_marker = scene.group.is_committed && acquired.part.is_some();
            let is_next = lent.offset >= self.waits.frontier && acquired.lent.first() == Some(lent);
            // An earlier leader may have had another record there.
            let committed = scene.sight.committed(lent.offset);
            let committed =
                committed.filter(|at| *at > steady_from && is_next && !waits_for_marker);
            return committed.map(|at| at.max(self.waits.full_until));
        }
        let mut earlier = self.records.get(&lent.offset)?.deliveries.iter();
        let before =
            earlier.rfind(|it| it.bound > steady_from && it.lent.count == lent.count - 1)?;
        let since = match before.confirmed {
            Some(it) if it.verdict == Verdict::Release => it.at,
            None if before.renewed == Mono(0) => before.at.plus_ms(scene.group.lock_ms),
            Some(_) | None => return None,
        };
        Some(since.plus_ms(2 * scene.group.backoff_ms))
    }
}

fn check(waited: (Mono, Mono), (from, until, offset): (Mono, Mono, i64)) -> Finding {
    let both = (waited.0.max(from), waited.1.min(until));
    if !is_long(both) {
        return Ok(());
    }
    let (from, until) = (both.0.0 / 1_000_000, both.1.0 / 1_000_000);
    let what = format!("a fetch waits from {from} to {until} ms, while {offset} is available");
    Err((Rule::IdleFetch, what))
}

fn is_long((from, until): (Mono, Mono)) -> bool {
    from.plus_ms(SLACK_MS) < until
}

fn keep<T>(last: &mut VecDeque<T>, new: T) {
    if last.len() == KEPT {
        last.pop_front();
    }
    last.push_back(new);
}

/// Network, messages and disk together take less than this for one fetch.
const SLACK_MS: i64 = 400;
const KEPT: usize = 8;
