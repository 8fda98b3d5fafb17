//! Which thread of the streams group runs which task.

use std::collections::BTreeMap;

use chronik_model::Mono;

use super::excuse::Excuse;
use super::groups::Owners;
use super::rule::{Rule, Violation};
use crate::actor::ActorId;
use crate::history::Running;

/// What each thread has said last.
#[derive(Debug, Default)]
pub(super) struct Threads {
    running: BTreeMap<ActorId, Running>,
    /// What has happened how often.
    pub(super) counts: BTreeMap<&'static str, u64>,
}

impl Threads {
    /// A thread runs these tasks from now on. `owners` knows whom a deposed coordinator has answered.
    pub(super) fn runs(
        &mut self,
        (at, actor): (Mono, ActorId),
        now: &Running,
        owners: &mut Owners,
    ) -> Result<(), Violation> {
        let before = self.running.insert(actor, now.clone()).unwrap_or_default();
        for (name, tasks, before) in [
            ("active tasks taken", &now.active, &before.active),
            ("standby tasks taken", &now.standby, &before.standby),
        ] {
            let taken = tasks.iter().filter(|task| !before.contains(task)).count();
            *self.counts.entry(name).or_default() += taken as u64;
        }
        let others = self
            .running
            .iter()
            .filter(|(other, it)| **other != actor && it.until.min(now.until) > at);
        for (other, its) in others {
            let Some(task) = shared(now, its) else {
                continue;
            };
            let is_misled = [actor, *other]
                .iter()
                .any(|it| owners.misled.get(it).is_some_and(|until| *until >= at));
            if !owners.excuses.grant(Excuse::MisledMember, is_misled) {
                let what = format!(
                    "task {task} is with actor {}, which has {now:?}, and with actor {}, which has {its:?}",
                    actor.0, other.0
                );
                return Err(Violation::new(Rule::TaskTwice, at, what));
            }
        }
        Ok(())
    }

    /// The group is gone with everything else.
    pub(super) fn wiped(&mut self) {
        self.running.clear();
    }
}

/// A task that both have active, or that both have in one process.
fn shared<'a>(one: &'a Running, other: &Running) -> Option<&'a String> {
    if one.process != other.process {
        return one.active.iter().find(|task| other.active.contains(task));
    }
    let mut tasks = one.active.iter().chain(&one.standby);
    tasks.find(|task| other.active.contains(task) || other.standby.contains(task))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process, an active task, a standby task, and the end of the lease.
    type Told = (u64, &'static str, &'static str, u64);

    #[test]
    fn a_task_is_active_once_and_in_a_process_once() {
        let check = |first: Told, second: Told, is_broken: bool| {
            let (mut threads, owners) = (Threads::default(), &mut Owners::default());
            let mut tell = |actor, (process, active, standby, until): Told| {
                let (active, standby) = (vec![active.to_owned()], vec![standby.to_owned()]);
                let running = Running {
                    process,
                    active,
                    standby,
                    until: Mono(until),
                };
                threads.runs((Mono(5), ActorId(actor)), &running, owners)
            };
            tell(1, first).unwrap();
            assert_eq!(tell(2, second).is_err(), is_broken, "{first:?} {second:?}");
        };
        check((1, "a", "b", 9), (2, "a", "c", 9), true);
        check((1, "a", "b", 5), (2, "a", "c", 9), false);
        check((1, "a", "b", 9), (2, "b", "a", 9), false);
        check((1, "a", "b", 9), (1, "c", "a", 9), true);
        check((1, "a", "b", 9), (1, "c", "b", 9), true);
        check((1, "a", "b", 9), (1, "c", "d", 9), false);
    }
}
