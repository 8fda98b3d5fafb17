//! Whether a fetch waits while a record can be lent.
//!
//! A delivery count proves that nobody had a record before an attempt. Such a time, from when the record was due and its key
//! free, must not overlap for long with one in which a fetch has waited. This holds only while no fault has an effect, and few
//! clusters run for so long. So, with more slack, it also holds for a series of fetches that get nothing after the faults.
//!
//! Runs with a bucket, with an overload beside the group, or whose journal waits for slow trims, do not check it.

use std::collections::{BTreeMap, VecDeque};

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
    /// From when to when members have fetched without a pause.
    asked: (Mono, Mono),
    /// The end of that time in which they have got nothing, and the last one that was long.
    empty: Option<(Mono, Mono)>,
    stall: Option<(Mono, Mono)>,
    /// The offsets that may count against `share.partition.max.record.locks`, with the times of their deliveries.
    locked: BTreeMap<i64, Mono>,
    /// Up to this time they may have been as many as that.
    full_until: Mono,
    /// The offset behind the highest that was delivered.
    frontier: i64,
}

impl Waits {
    pub(super) fn acquired(&mut self, scene: &Scene<'_>, offset: i64) {
        self.frontier = self.frontier.max(offset + 1);
        self.locked.insert(offset, scene.now);
        if self.locked.len() >= scene.group.most_locks {
            self.full_until = Mono::MAX;
        }
    }

    /// An acknowledgement that was sent at this time has ended an attempt. A record in its back-off takes no lock.
    pub(super) fn unlocked(&mut self, scene: &Scene<'_>, offset: i64, sent: Mono) {
        if self.locked.get(&offset).is_some_and(|at| *at <= sent) {
            self.locked.remove(&offset);
        }
        if self.locked.len() < scene.group.most_locks {
            self.full_until = self.full_until.min(scene.now);
        }
    }

    pub(super) fn finished_below(&mut self, start: i64) {
        self.locked = self.locked.split_off(&start);
    }

    /// A fetch that was sent at this time is answered.
    fn fetched(&mut self, scene: &Scene<'_>, sent: Mono, is_empty: bool) {
        if self.asked.1.plus_ms(PAUSE_MS) < sent || self.asked.0 < scene.changed {
            (self.asked.0, self.empty) = (scene.now, None);
        }
        self.asked.1 = scene.now;
        let from = self.empty.map_or(scene.now, |it| it.0);
        self.empty = (is_empty && scene.healed < sent).then_some((from, sent));
        self.stall = self.empty.filter(|it| lasts(*it, STALL_MS)).or(self.stall);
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
        (self.waits).fetched(scene, request.sent, acquired.lent.is_empty());
        let steady_from = self.steady_from(scene);
        let calm_from = scene.calm_from.max(steady_from);
        // An answer waits for the acknowledgements of its request.
        let only_waits = request.is_sure && request.ask.acks.is_empty();
        let waited = (request.sent.max(calm_from), scene.now);
        let times = acquired.lent.iter().filter_map(|lent| {
            let since = self.available_since(scene, acquired, lent)?;
            Some((since.max(steady_from), lent.offset))
        });
        if let Some((since, offset)) = times.min() {
            if let Some(stall) = self.waits.stall {
                check(stall, (since, request.sent, offset), STALL_MS)?;
            }
            let since = since.max(calm_from);
            if only_waits {
                let write_ms = i64::from(scene.group.jobs.is_ordered) * LOCK_WRITE_MS;
                check(waited, (since, scene.now, offset), SLACK_MS + write_ms)?;
            }
            if lasts((since, request.sent), SLACK_MS) {
                keep(&mut self.waits.available, (since, request.sent, offset));
            }
        } else if acquired.lent.is_empty() && only_waits && lasts(waited, SLACK_MS) {
            keep(&mut self.waits.idle, waited);
        } else {
            return Ok(());
        }
        let check_all = |idle: &(Mono, Mono)| {
            let mut available = self.waits.available.iter();
            available.try_for_each(|available| check(*idle, *available, SLACK_MS))
        };
        self.waits.idle.iter().try_for_each(check_all)
    }

    /// From when on any member could surely have got what this one has got.
    fn available_since(&self, scene: &Scene<'_>, acquired: &Acquired, lent: &Lent) -> Option<Mono> {
        let mut since = match lent.count {
            1 => self.new_since(scene, acquired, lent)?,
            _ => self.rested_since(scene, lent)?,
        };
        // A last attempt waits for a fetch that is alone.
        if lent.count > 1 && lent.count == scene.group.delivery_limit && scene.is_cluster {
            return None;
        }
        if scene.group.jobs.is_ordered && scene.changed > Mono(0) {
            // A new leader waits for the locks of the last.
            since = since.max(
                self.waits
                    .asked
                    .0
                    .max(scene.changed)
                    .plus_ms(scene.group.lock_ms),
            );
        }
        if let Some((_, ended)) = self.lost.last() {
            // Records that nobody saw take locks, and hold their keys.
            let longest_ms = *scene.group.backoff_after(i16::MAX).end();
            since = since.max(ended.plus_ms(scene.group.lock_ms + longest_ms));
        }
        if scene.group.is_scanned() {
            let load_ms = LOAD_MS.max(scene.sight.end() * LOAD_MS_PER_RECORD);
            since = since.max(self.waits.asked.0.plus_ms(load_ms));
        }
        // A record that compaction has taken holds its key as a gap, which shows none.
        if scene.group.jobs.is_ordered && scene.is_compacted {
            return None;
        }
        if let Some(key) = lent.key.filter(|_| scene.group.jobs.is_ordered) {
            since = since.max(self.key_free_since(scene, key, lent.offset)?);
        }
        Some(since.max(self.waits.full_until))
    }

    /// The same for a first attempt, without regard to locks and keys.
    fn new_since(&self, scene: &Scene<'_>, acquired: &Acquired, lent: &Lent) -> Option<Mono> {
        let waits_for_marker = scene.group.is_committed && acquired.part.is_some();
        if waits_for_marker || scene.sight.end() > MOST_UNFINISHED {
            return None;
        }
        let committed = scene.sight.committed(lent.offset)?;
        // Otherwise an earlier leader may have had another record there.
        let is_steady = committed > self.steady_from(scene);
        if !scene.group.is_scanned() {
            let is_next = lent.offset >= self.waits.frontier && acquired.lent.first() == Some(lent);
            return (is_steady && is_next).then_some(committed);
        }
        let due = (scene.sight.timeline).due_since(scene.group.number, lent.timestamp_ms?);
        (is_steady || scene.is_durable).then(|| committed.max(due))
    }

    /// The same for a later attempt. The back-off follows a release, and a lock that has run out.
    fn rested_since(&self, scene: &Scene<'_>, lent: &Lent) -> Option<Mono> {
        let steady_from = self.steady_from(scene);
        let mut earlier = self.deliveries(lent.offset).iter();
        let before =
            earlier.rfind(|it| it.bound > steady_from && it.lent.count == lent.count - 1)?;
        let since = match before.confirmed {
            Some(it) if it.verdict == Verdict::Release => it.at,
            None if before.renewed == Mono(0) => before.at.plus_ms(scene.group.lock_ms),
            Some(_) | None => return None,
        };
        let longest_ms = *scene.group.backoff_after(before.lent.count).end();
        // A load goes by the clock, and by the stored end.
        let is_known =
            longest_ms == 0 || scene.sight.timeline.spread_ms(before.bound) < SLACK_MS / 4;
        is_known.then(|| since.plus_ms(longest_ms))
    }

    /// From when on no other record of its key has surely held this offset up.
    fn key_free_since(&self, scene: &Scene<'_>, key: u64, offset: i64) -> Option<Mono> {
        // Both finish records without an acknowledgement.
        let cancels = self.cancels.iter().map(|it| it.ended);
        let since = cancels.fold(scene.sight.moved, Mono::max);
        match self.last_of_key(key).filter(|it| it.lent.offset != offset) {
            Some(last) => {
                let accepted = last.confirmed.filter(|it| it.verdict == Verdict::Accept);
                accepted.map(|it| it.at.max(since))
            }
            None => Some(since),
        }
    }
}

fn check(waited: (Mono, Mono), (from, until, offset): (Mono, Mono, i64), slack_ms: i64) -> Finding {
    let both = (waited.0.max(from), waited.1.min(until));
    if !lasts(both, slack_ms) {
        return Ok(());
    }
    let (from, until) = (both.0.0 / 1_000_000, both.1.0 / 1_000_000);
    let what = format!("a member waits from {from} to {until} ms, while {offset} is available");
    Err((Rule::IdleFetch, what))
}

fn lasts((from, until): (Mono, Mono), ms: i64) -> bool {
    from.plus_ms(ms) < until
}

fn keep<T>(last: &mut VecDeque<T>, new: T) {
    if last.len() == KEPT {
        last.pop_front();
    }
    last.push_back(new);
}

/// Network, messages and disk together take less than this for one fetch.
const SLACK_MS: i64 = 400;
/// The same for a series of fetches, right after the faults.
const STALL_MS: i64 = 2_000;
/// With order by key, records are sent once their locks are stored. That write may wait for the one before it.
const LOCK_WRITE_MS: i64 = 2 * SLACK_MS;
/// A longer time without a fetch ends a series.
const PAUSE_MS: i64 = 1_500;
/// A leader has read the times and the keys of its records so long after members have begun to fetch.
const LOAD_MS: i64 = 2_000;
/// With a few records in each segment and a slow disk, a long log takes longer.
const LOAD_MS_PER_RECORD: i64 = 4;
/// With so many unfinished records a partition takes no more, or leaves some in the log and has to read them again.
const MOST_UNFINISHED: i64 = 16_000;
const KEPT: usize = 8;
