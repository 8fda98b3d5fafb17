//! The controller's node deletes the objects that their writers have left (rule Z7).
//!
//! It touches no name but those of staging, so the place may have other files. Another cluster's objects there are gone
//! within a second, and so are never seen twice.

use std::collections::BTreeSet;

use chronik_model::staging::ObjectId;
use chronik_model::{IntoBTree, Mono, mutant};
use chronik_tier::{ObjectData, ObjectError, ObjectOp};

use super::Context;
use super::store::Job;

pub(super) const INTERVAL_MS: i64 = 600_000;
/// Names in one listing. Any others have their turn when these are gone.
const MOST_LISTED: usize = 10_000;

/// What the last listing has shown.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    interval_ms: i64,
    due: Option<Mono>,
    seen: BTreeSet<ObjectId>,
    /// They go one at a time, so that no write waits for a thread.
    to_delete: Vec<ObjectId>,
    /// A listing or a deletion is under way.
    is_busy: bool,
}

impl Sweep {
    pub(super) fn new(interval_ms: i64) -> Self {
        Self {
            interval_ms,
            ..Self::default()
        }
    }

    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.due
    }

    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        let next = cx.now.plus_ms(self.interval_ms);
        if cx.now < *self.due.get_or_insert(next) {
            return;
        }
        self.due = Some(next);
        let is_controller = cx.view.controller == Some(cx.view.node_id);
        if is_controller && !self.is_busy && !mutant!(LeftObjectsStay) {
            self.is_busy = true;
            let op = ObjectOp::List {
                prefix: ObjectId::FOLDER.to_owned(),
                after: String::new(),
                limit: MOST_LISTED,
            };
            cx.ask(op, Job::List);
        }
    }

    pub(super) fn listed(&mut self, cx: &mut Context<'_>, result: Result<ObjectData, ObjectError>) {
        if let Ok(ObjectData::Listing(listed)) = result {
            let found = listed.iter().filter_map(|it| ObjectId::parse(&it.name));
            let before = std::mem::replace(&mut self.seen, found.into_btree());
            self.to_delete = self.seen.intersection(&before).copied().collect();
        }
        self.delete_next(cx);
    }

    pub(super) fn delete_next(&mut self, cx: &mut Context<'_>) {
        let next = self.to_delete.pop();
        self.is_busy = next.is_some();
        if let Some(object) = next {
            cx.delete(object, Job::Sweep);
        }
    }
}
