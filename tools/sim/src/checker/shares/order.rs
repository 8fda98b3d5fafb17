//! Order by key: no two records of a key are held at once, and none is delivered after a later one.
//!
//! A key goes on only when the finish of its record is durable, so the order also binds later leaders. So do its locks, from level
//! 4 on, however the leader has changed.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::Mono;

use super::locks::{Delivery, Queue, Suspicion};
use super::{Finding, Scene};
use crate::checker::{Excuse, Rule};

/// The delivered records of one partition of one group, by their keys.
#[derive(Debug, Default)]
pub(super) struct Keys {
    offsets: BTreeSet<(u64, i64)>,
    /// The offset that was delivered last.
    last: BTreeMap<u64, i64>,
}

impl Queue {
    /// The last delivery of a record with this key.
    pub(super) fn last_of_key(&self, key: u64) -> Option<&Delivery> {
        let last = self.deliveries(*self.keys.last.get(&key)?).last();
        last.filter(|it| it.lent.key == Some(key))
    }

    /// Takes a delivery before its record does.
    pub(super) fn check_order(
        &mut self,
        scene: &Scene<'_>,
        new: &Delivery,
        suspicions: &mut Vec<Suspicion>,
    ) -> Finding {
        let Some(key) = new.lent.key.filter(|_| scene.group.jobs.is_ordered) else {
            return Ok(());
        };
        let offset = new.lent.offset;
        let from = scene.sight.timeline.ordered_from(scene.group.number);
        if new.bound > from {
            let last = self.last_of_key(key);
            // One leader's attempts at one record have rules of their own.
            let is_other = |it: &Delivery| it.lent.offset != offset || it.bound <= scene.changed;
            if let Some(old) = last.filter(|it| it.bound > from && is_other(it)) {
                suspicions.extend(self.check_overlap(scene, old, new)?);
            }
            let later = self.keys.offsets.range((key, offset + 1)..=(key, i64::MAX));
            let later = later.take(MOST_COMPARED);
            let later = later.filter_map(|it| self.deliveries(it.1).last());
            // Another record may have taken the offset since.
            let later = later.filter(|it| it.lent.key == Some(key));
            for old in later.filter(|it| it.bound > from && it.at < new.bound) {
                self.check_overtaken(scene, old, new, from)?;
            }
        }
        self.keys.offsets.insert((key, offset));
        self.keys.last.insert(key, offset);
        Ok(())
    }

    /// Returns what is wrong if the session of `old` still lives.
    fn check_overlap(
        &self,
        scene: &Scene<'_>,
        old: &Delivery,
        new: &Delivery,
    ) -> Result<Option<Suspicion>, (Rule, String)> {
        let (held, offset) = (old.lent.offset, new.lent.offset);
        let what = || format!("{offset} is delivered while a member holds {held} of its key");
        if (old.holder, old.at) == (new.holder, new.at) {
            return Err((Rule::KeyOverlap, what()));
        }
        let (is_steady, timeline) = (old.bound > self.steady_from(scene), &scene.sight.timeline);
        let is_stored =
            scene.is_durable && old.bound > self.settled(scene) && timeline.stores_locks(old.bound);
        let overlaps = (is_steady || is_stored) && old.at < new.bound && old.is_locked(new.at);
        let is_ahead =
            || !old.is_locked(new.at.plus_ms(timeline.spread_ms(old.bound) + ROUNDING_MS));
        let is_wrong = overlaps
            && !(scene.excuses).grant(Excuse::PassedByLogStart, held < scene.sight.start)
            && !(scene.excuses).grant(Excuse::Superseded, scene.is_compacted && !is_steady)
            && !(scene.excuses).grant(Excuse::ClockAhead, !is_steady && is_ahead());
        Ok(is_wrong.then(|| (old.holder, Rule::KeyOverlap, what())))
    }

    /// `old` is of a higher offset, and was received before `new` was asked for.
    fn check_overtaken(
        &self,
        scene: &Scene<'_>,
        old: &Delivery,
        new: &Delivery,
        ordered_from: Mono,
    ) -> Finding {
        let (offset, sight) = (new.lent.offset, scene.sight);
        let steady_from = self.steady_from(scene);
        let is_steady = old.bound > steady_from;
        let mut earlier = self.deliveries(offset).iter();
        // Nothing waits for the finish of a record that was lent without order.
        let binds_all = scene.is_durable && earlier.clone().all(|it| it.bound > ordered_from);
        if !(is_steady || binds_all) || self.may_be_cancelled(offset) {
            return Ok(());
        }
        // A waiting record joins its key when it is due.
        let committed = sight.committed(offset).unwrap_or(Mono(0));
        let was_due_first = new.lent.timestamp_ms <= old.lent.timestamp_ms
            && sight.committed(old.lent.offset) > Some(ordered_from);
        let had_joined = !sight.timeline.had_delay(scene.group.number, committed)
            || was_due_first
            || earlier.any(|it| it.bound > steady_from && it.at < old.bound);
        if !had_joined
            || (scene.excuses).grant(Excuse::ResetOffsets, old.bound <= self.settled(scene))
            || (scene.excuses).grant(Excuse::PassedByLogStart, offset < sight.start)
            || (scene.excuses).grant(Excuse::Superseded, scene.is_compacted && !is_steady)
        {
            return Ok(());
        }
        let what = format!("{offset} is delivered after {} of its key", old.lent.offset);
        Err((Rule::KeyOrder, what))
    }
}

/// A record is compared with so many of the next ones of its key.
const MOST_COMPARED: usize = 16;
/// A stored time may be so much too early.
const ROUNDING_MS: i64 = 4;
