//! Topics that a snapshot leaves out, and the other snapshots that have them.

use std::collections::{BTreeMap, BTreeSet};

use chronik_cli::CommandError;
use chronik_cli::report::{Report, topics_by};
use chronik_cli::transfer::selection::Selection;
use chronik_model::IntoBTree;
use serde_json::json;

use crate::backup::Backup;
use crate::snapshot::{Snapshot, Topic};

/// So many snapshots are read for any topic. Further ones are read only for a topic that has data files: one that is
/// excluded from every run must not make each restore read them all.
const NEAR_SNAPSHOTS: usize = 100;

/// For each topic that a snapshot leaves out, another snapshot that has it, if there is one.
#[derive(Debug)]
pub(crate) struct Elsewhere<'a>(BTreeMap<&'a str, Option<u64>>);

impl<'a> Elsewhere<'a> {
    /// For each selected topic that `snapshot` leaves out: the newest earlier snapshot that has it, or else the next one.
    pub(crate) fn find(
        backup: &Backup,
        snapshot: &'a Snapshot,
        selection: &Selection,
    ) -> Result<Self, CommandError> {
        let unselected = snapshot.unselected.iter().map(String::as_str);
        let mut sought: BTreeSet<_> = unselected.filter(|it| selection.has(it)).into_btree();
        let mut found: BTreeMap<_, _> = sought.iter().map(|name| (*name, None)).into_btree();
        if sought.is_empty() {
            return Ok(Self(found));
        }
        let mut numbers = backup.numbers()?;
        numbers.sort_unstable_by_key(|it| (*it >= snapshot.number, it.abs_diff(snapshot.number)));
        for (at, number) in numbers.into_iter().enumerate() {
            if at == NEAR_SNAPSHOTS {
                let stored = backup.data_files()?;
                sought.retain(|name| {
                    let start = Topic::directory_start(name);
                    let next = stored.range(start.clone()..).next();
                    next.is_some_and(|(key, _)| key.starts_with(&start))
                });
            }
            if sought.is_empty() {
                break;
            }
            let other = match backup.snapshot(number) {
                Err(CommandError::Damaged { .. }) => continue,
                other => other?,
            };
            let copied = other.topics.iter().filter_map(|it| sought.take(&*it.name));
            found.extend(copied.map(|name| (name, Some(number))));
        }
        Ok(Self(found))
    }

    /// One line for each snapshot to turn to.
    pub(crate) fn notes(&self) -> Vec<String> {
        let note = |(number, topics)| match number {
            Some(number) => format!(
                "this snapshot leaves out {topics}: restore from --snapshot {number} with --topic"
            ),
            None => format!("this snapshot leaves out {topics}, and no other has the records"),
        };
        let all = self.0.iter().map(|(name, number)| (*name, *number));
        topics_by(all).into_iter().map(note).collect()
    }

    /// Adds what a restore or a drill of `snapshot` has not brought back, and each `--exclude` without effect.
    pub(crate) fn report(&self, snapshot: &Snapshot, selection: &Selection, report: &mut Report) {
        let names = snapshot.topics.iter().map(|it| &it.name);
        let idle = selection.idle_exclusions(names.chain(&snapshot.unselected).map(String::as_str));
        report.notes.extend(self.notes().into_iter().chain(idle));
        report.figures["left_out"] = json!(self.0);
    }
}
