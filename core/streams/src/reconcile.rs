//! How a member gets from the tasks that it has to those that it shall have.
//!
//! It first gives up what it shall not have, at its old epoch. A change of role counts as that, too. Then it moves to the epoch
//! of the target, and takes each of its tasks as soon as that is free.

use std::collections::BTreeMap;

use chronik_model::IntoBTree;

use crate::task::{Role, Task, Tasks};

/// Tasks with their role, and the member epoch from which on the member has them. That of a standby task is 0.
pub type Held = BTreeMap<Task, (Role, i32)>;

/// How far a member is on its way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Progress {
    /// It has all of the target of its epoch.
    #[default]
    Stable,
    /// It has to give up tasks.
    Revoking,
    /// Others have to give up tasks.
    Waiting,
}

/// What a member has been told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    /// Its member epoch.
    pub epoch: i32,
    /// The one that it had before the last change.
    pub previous_epoch: i32,
    /// What it waits for.
    pub progress: Progress,
    /// It may run these.
    pub assigned: Held,
    /// It may still run these, and has been told to stop.
    pub revoking: Held,
}

impl Current {
    /// Whether it has all of the target of that epoch, and nothing else.
    #[must_use]
    pub fn has_reached(&self, target_epoch: i32) -> bool {
        self.progress == Progress::Stable && self.epoch == target_epoch
    }

    /// The assigned tasks without their epochs.
    #[must_use]
    pub fn tasks(&self) -> Tasks {
        (self
            .assigned
            .iter()
            .map(|(task, (role, _))| (task.clone(), *role)))
        .into_btree()
    }

    /// All tasks that it may be running.
    pub fn held(&self) -> impl Iterator<Item = (&Task, &(Role, i32))> {
        self.assigned.iter().chain(&self.revoking)
    }

    /// The next step towards a target, if the member can make one. `reported` is what it says that it runs. `is_free` says
    /// whether the other members let it have a task in a role.
    #[must_use]
    pub fn next(
        &self,
        (target_epoch, target): (i32, &Tasks),
        reported: Option<&Tasks>,
        is_free: impl Fn(&Task, Role) -> bool,
    ) -> Option<Self> {
        let runs_any = |tasks: &Held| {
            let runs = |task| reported.is_none_or(|reported| reported.contains_key(task));
            tasks.keys().any(runs)
        };
        if self.has_reached(target_epoch) || runs_any(&self.revoking) {
            return None;
        }
        let (assigned, revoking): (Held, Held) = (self.assigned.clone().into_iter())
            .partition(|(task, (role, _))| target.get(task) == Some(role));
        let mut next = Self {
            epoch: self.epoch,
            previous_epoch: self.epoch,
            progress: Progress::Revoking,
            assigned,
            revoking,
        };
        if runs_any(&next.revoking) {
            return Some(next);
        }
        next.revoking.clear();
        (next.epoch, next.progress) = (target_epoch, Progress::Stable);
        for (task, role) in target {
            if next.assigned.contains_key(task) {
                continue;
            }
            if is_free(task, *role) {
                let since = if *role == Role::Active {
                    target_epoch
                } else {
                    0
                };
                next.assigned.insert(task.clone(), (*role, since));
            } else {
                next.progress = Progress::Waiting;
            }
        }
        let stands_still = (next.epoch, next.progress, &next.assigned)
            == (self.epoch, self.progress, &self.assigned);
        (!stands_still).then_some(next)
    }
}
