//! `backup list` and `backup verify`.

use std::collections::BTreeMap;

use chronik_cli::report::{Report, count, size};
use chronik_cli::transfer::work::Work;
use chronik_cli::{CommandError, CommandResult, Output, Table};
use chronik_model::calendar;
use serde::Serialize;
use serde_json::json;

use crate::backup::Backup;
use crate::data_file::{DataFile, snapshot_of};
use crate::snapshot::Snapshot;

/// A row of `backup list`. A damaged snapshot has no figures.
#[derive(Debug, Default, Serialize)]
struct ListedSnapshot {
    snapshot: u64,
    time: Option<String>,
    topics: Option<usize>,
    partitions: Option<usize>,
    groups: Option<usize>,
    bytes: Option<u64>,
    new_bytes: Option<u64>,
    leaves_out: Vec<String>,
}

pub(crate) fn list(backup: &Backup) -> CommandResult {
    let mut rows = Vec::new();
    for number in backup.existing_numbers()? {
        rows.push(match backup.snapshot(number) {
            Ok(snapshot) => listed(number, &snapshot),
            Err(error @ CommandError::Damaged { .. }) => ListedSnapshot {
                snapshot: number,
                leaves_out: vec![format!("everything: {error}")],
                ..ListedSnapshot::default()
            },
            Err(error) => return Err(error),
        });
    }
    let table = Table::new(&rows)
        .fields(&["snapshot", "time", "topics", "partitions", "groups"])
        .column("bytes", |it| it.bytes.map(size))
        .column("new_bytes", |it| it.new_bytes.map(size))
        .fields(&["leaves_out"]);
    Ok(Output::new(&rows, table.lines()))
}

fn listed(number: u64, snapshot: &Snapshot) -> ListedSnapshot {
    let unselected = Some(snapshot.unselected.len()).filter(|it| *it > 0);
    let unselected = unselected.map(|it| format!("{} not selected", count(it, "topic")));
    let missing = unselected.into_iter().chain(snapshot.missing());
    ListedSnapshot {
        snapshot: number,
        time: Some(calendar::format(snapshot.time_ms)),
        topics: Some(snapshot.topics.len()),
        partitions: Some(snapshot.partitions().count()),
        groups: Some(snapshot.group_count()),
        bytes: Some(snapshot.bytes()),
        new_bytes: Some(snapshot.new_bytes()),
        leaves_out: missing.chain(snapshot.held_back()).collect(),
    }
}

/// A data file with the first and the last snapshot that need it.
type Needed = (DataFile, u64, u64);

/// Reads every snapshot, and every file that one of them needs.
pub(crate) fn verify(backup: &Backup) -> Result<Report, CommandError> {
    let numbers = backup.existing_numbers()?;
    let mut problems = Vec::new();
    let mut needed: BTreeMap<String, Needed> = BTreeMap::new();
    let pruned = backup.pruned_up_to()?;
    let is_loss = |pair: &&[u64]| pair[0].max(pruned) < pair[1] - 1;
    for pair in numbers.windows(2).filter(is_loss) {
        problems.push(format!(
            "a snapshot between {} and {} is missing",
            pair[0], pair[1]
        ));
    }
    for number in &numbers {
        match backup.snapshot(*number) {
            Ok(snapshot) => {
                for (key, file) in snapshot.files() {
                    needed
                        .entry(key)
                        .or_insert_with(|| (file.clone(), *number, 0))
                        .2 = *number;
                }
            }
            Err(error @ CommandError::Damaged { .. }) => problems.push(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    let needed: Vec<_> = needed.into_iter().collect();
    let work = Work::new(("read", "files"), None);
    let check =
        |(): &mut (), (key, (file, first, last)): &(String, Needed)| match backup.read(key, file) {
            Ok(bytes) => work.spend(bytes.len()).map(|()| None),
            Err(error @ CommandError::Damaged { .. }) => Ok(Some(format!(
                "{error}; snapshots {first} to {last} need it"
            ))),
            Err(error) => Err(error),
        };
    let found = work.run_by_size(&needed, |(_, it)| it.0.bytes, || (), check)?;
    problems.extend(found.into_iter().flatten());

    let is_sound = problems.is_empty();
    let fault = (!is_sound).then(|| {
        let problems = count(problems.len(), "problem");
        format!(
            "{} has {problems}. Write a snapshot that needs no old file with: backup create --full",
            backup.place
        )
    });
    let later = backup
        .data_files()?
        .into_keys()
        .filter_map(|key| snapshot_of(&key))
        .max();
    let later = later.filter(|it| Some(it) > numbers.last());
    let mut notes = problems;
    notes.extend(later.map(|it| format!("there are files for snapshot {it}, but no such snapshot: it is being written, was interrupted, or is lost")));
    Ok(Report {
        summary: format!(
            "{}, {}, {}: {}",
            count(numbers.len(), "snapshot"),
            count(needed.len(), "data file"),
            size(work.bytes()),
            if is_sound {
                "all as written"
            } else {
                "NOT as written"
            }
        ),
        figures: json!({"sound": is_sound, "snapshots": numbers.len(), "files": needed.len(), "bytes": work.bytes()}),
        notes,
        fault,
    })
}
