//! Whether a restored partition is its backup: what a leader has acknowledged stays, and readers find exactly those records
//! at those offsets.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use chronik_model::Mono;

use super::excuse::{Excuse, Excuses};
use super::rule::{Rule, Violation};
use super::stairs::Stairs;
use crate::history::{Happening, Place, ReadBack, RestoreFact, Value};

/// Counters that a range has to move.
const NAMES: [&str; 4] = [
    "restore-appends",
    "restore-closed-to-readers",
    "restore-read-back",
    "restore-resumed",
];

/// The counter of what was checked, or what is wrong.
type Verdict = Result<Option<&'static str>, String>;

/// Checks that a restored partition has exactly the records of its backup.
#[derive(Debug, Default)]
pub(super) struct Restore {
    /// `None` before the topic exists, and when it is gone with the only disk.
    target: Option<Target>,
    now: Mono,
    /// Empty in a run without a restore.
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) excuses: Excuses,
}

#[derive(Debug)]
struct Target {
    place: Place,
    start: i64,
    records: Vec<(i64, Value)>,
    /// The ends that leaders have acknowledged.
    ends: Stairs,
    /// A process has died since the last acknowledgement.
    is_interrupted: bool,
    /// It was opened, and has not been read since the faults ended.
    is_owed: bool,
    /// Offsets that damage to the only disk may have made unreadable.
    damaged: Vec<Range<i64>>,
    /// A start of the only broker has met that damage.
    may_be_offline: bool,
    /// The only broker has lost its checkpoints, so deleted records may be there again.
    is_rebuilt: bool,
}

impl Restore {
    /// Takes the next fact. `binding` turns the time of an Append into the time that binds its answer.
    pub(super) fn take(
        &mut self,
        at: Mono,
        fact: &RestoreFact,
        binding: impl Fn(Place, Mono) -> Mono,
    ) -> Result<(), Violation> {
        self.now = at;
        if self.counts.is_empty() {
            self.counts = NAMES.map(|name| (name, 0)).into();
        }
        let verdict = match (fact, &mut self.target) {
            (
                RestoreFact::Begins {
                    place,
                    start,
                    records,
                },
                target,
            ) => {
                *target = Some(Target::new(*place, *start, records.clone()));
                Ok(None)
            }
            (RestoreFact::GivesUp, target) => {
                let may_be_offline = target.take().is_some_and(|it| it.may_be_offline);
                let is_excused = self.excuses.grant(Excuse::OfflineAtDamage, may_be_offline);
                let what = || "the topic can not be filled or read after the faults".to_owned();
                is_excused.then_some(None).ok_or_else(what)
            }
            (_, None) => Ok(None),
            (RestoreFact::Reached { asked, end }, Some(target)) => {
                target.reached(at, binding(target.place, *asked), *end)
            }
            (RestoreFact::Probed { is_served: true }, Some(_)) => {
                Err("a consumer is served before the topic is opened".to_owned())
            }
            (RestoreFact::Probed { is_served: false }, Some(_)) => {
                Ok(Some("restore-closed-to-readers"))
            }
            (RestoreFact::Opens, Some(target)) => {
                target.is_owed = true;
                Ok(None)
            }
            (RestoreFact::ReadBack(read), Some(target)) => target.read_back(read, &self.excuses),
        };
        if let Some(name) = verdict.map_err(|what| Violation::new(Rule::Restore, at, what))? {
            *self.counts.entry(name).or_default() += 1;
        }
        Ok(())
    }

    /// What one broker of a cluster loses is no excuse.
    pub(super) fn happened(&mut self, happening: &Happening, is_alone: bool) {
        let Some(target) = &mut self.target else {
            return;
        };
        target.is_interrupted |= matches!(happening, Happening::Died { .. });
        if !is_alone {
            return;
        }
        if let Happening::Damaged(place, offsets) = happening
            && *place == target.place
        {
            target.damaged.push(offsets.clone());
        }
        if let Happening::Offline(place, end) = happening {
            let is_met = target.damaged.iter().any(|it| it.start <= *end);
            target.may_be_offline |= *place == target.place && is_met;
        }
        target.is_rebuilt |= *happening == Happening::Rebuilt;
        if (self.excuses).grant(Excuse::RemovedTopic, *happening == Happening::Wiped) {
            self.target = None;
        }
    }

    /// The history is over.
    pub(super) fn finish(&self) -> Result<(), Violation> {
        if self.target.as_ref().is_some_and(|it| it.is_owed) {
            let what = "nobody could read the restored topic to its end".to_owned();
            return Err(Violation::new(Rule::Restore, self.now, what));
        }
        Ok(())
    }
}

impl Target {
    fn new(place: Place, start: i64, records: Vec<(i64, Value)>) -> Self {
        Self {
            place,
            start,
            records,
            ends: Stairs::default(),
            is_interrupted: false,
            is_owed: false,
            damaged: Vec::new(),
            may_be_offline: false,
            is_rebuilt: false,
        }
    }

    /// An empty log may forget where it begins: only records count.
    fn reached(&mut self, at: Mono, asked: Mono, end: i64) -> Verdict {
        let known = self.ends.before(asked);
        if !self.between(end, known).is_empty() {
            return Err(format!(
                "the log ends at {end}, after {known} was acknowledged"
            ));
        }
        self.ends.raise(at, end);
        Ok(Some(if std::mem::take(&mut self.is_interrupted) {
            "restore-resumed"
        } else {
            "restore-appends"
        }))
    }

    fn read_back(&mut self, read: &ReadBack, excuses: &Excuses) -> Verdict {
        let end = self.records.last().map_or(self.start, |(last, _)| last + 1);
        let is_back = self.is_rebuilt && read.start < self.start;
        let starts = read.start == self.start || excuses.grant(Excuse::LostCheckpoints, is_back);
        if read.place != self.place || !starts || read.end != end {
            return Err(format!(
                "{} is {} to {}, and the backup {} to {end}",
                read.place, read.start, read.end, self.start
            ));
        }
        let mut found = read.records.iter().peekable();
        for due in self.between(read.start, end) {
            let is_damaged = self.damaged.iter().any(|it| it.contains(&due.0));
            if found.next_if_eq(&due).is_none() && !excuses.grant(Excuse::DamagedBatch, is_damaged)
            {
                let found = found.peek();
                return Err(format!("{found:?} comes where the backup has {due:?}"));
            }
        }
        if let Some(surplus) = found.next() {
            return Err(format!("the backup does not have {surplus:?}"));
        }
        self.is_owed &= !read.is_last;
        Ok(Some("restore-read-back"))
    }

    /// The records of the backup from an offset up to another.
    fn between(&self, from: i64, until: i64) -> &[(i64, Value)] {
        let [from, until] = [from, until].map(|at| self.records.partition_point(|it| it.0 < at));
        self.records.get(from..until).unwrap_or_default()
    }
}
