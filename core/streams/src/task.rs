//! Tasks, and the lists in which they travel.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::streams::{Numbered, Roles};

/// One partition of the sources of one subtopology.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    /// The subtopology's id.
    pub subtopology: Arc<str>,
    /// The partition.
    pub partition: i32,
}

impl Task {
    /// The tasks of a list.
    pub fn all_of(list: &Numbered) -> impl Iterator<Item = Self> {
        list.iter().flat_map(|(id, partitions)| {
            let id: Arc<str> = id.as_str().into();
            partitions.iter().map(move |partition| Self {
                subtopology: Arc::clone(&id),
                partition: *partition,
            })
        })
    }
}

/// What a member does with a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It processes the records.
    Active,
    /// It keeps a copy of the state.
    Standby,
}

/// The tasks of one member.
pub type Tasks = BTreeMap<Task, Role>;

/// Sorted tasks as a list.
pub fn numbered<'a>(tasks: impl Iterator<Item = &'a Task>) -> Numbered {
    let mut list = Numbered::new();
    for task in tasks {
        match list.last_mut() {
            Some((id, partitions)) if **id == *task.subtopology => partitions.push(task.partition),
            Some(_) | None => list.push((task.subtopology.to_string(), vec![task.partition])),
        }
    }
    list
}

/// One list for each role.
#[must_use]
pub fn roles(tasks: &Tasks) -> Roles {
    let list = |role| numbered(tasks.iter().filter(|it| *it.1 == role).map(|it| it.0));
    Roles {
        active: list(Role::Active),
        standby: list(Role::Standby),
        warmup: Numbered::new(),
    }
}
