//! `backup prune`: old snapshots go first, then the files that no snapshot needs. So an interruption breaks nothing.

use serde_json::json;

use crate::args::PruneArgs;
use crate::backup::Backup;
use crate::data_file::snapshot_of;
use crate::error::BackupError;
use crate::report::{Report, count, size};
use crate::work::Work;

pub(crate) fn run(args: &PruneArgs, backup: &Backup) -> Result<Report, BackupError> {
    let numbers = backup.existing_numbers()?;
    let newest = *numbers.last().expect("there is a snapshot");
    // A run that is under way writes its files for a later snapshot, and builds on the newest one.
    let mut unneeded = backup.data_files()?;
    unneeded.retain(|key, _| snapshot_of(key).is_some_and(|number| number <= newest));
    let mut old = Vec::new();
    for (at, number) in numbers.iter().enumerate() {
        let snapshot = backup.snapshot(*number).map_err(|error| {
            BackupError::Failed(format!("{error}. Nothing was removed: nobody knows which files it needs. Remove it by hand to give them up"))
        })?;
        // Only the oldest go, so that a gap in the numbers always is a loss.
        if old.len() == at && *number < newest && snapshot.time_ms < args.keep_since_ms {
            old.push(*number);
        } else {
            for (key, _) in snapshot.files() {
                unneeded.remove(&key);
            }
        }
    }
    let unneeded: Vec<_> = unneeded.into_iter().collect();
    if !args.dry_run {
        old.iter()
            .try_for_each(|number| backup.remove_snapshot(*number))?;
        let work = Work::new(("removed", "files"), None);
        work.run(
            &unneeded,
            || (),
            |(), (key, bytes)| {
                backup.remove(key)?;
                work.spend(usize::try_from(*bytes).unwrap_or(0))
            },
        )?;
    }
    let (bytes, kept) = (
        unneeded.iter().map(|(_, bytes)| bytes).sum(),
        numbers.len() - old.len(),
    );
    Ok(Report {
        summary: format!(
            "{} {} and {}, {}; kept: {}",
            if args.dry_run {
                "would remove"
            } else {
                "removed"
            },
            count(old.len(), "snapshot"),
            count(unneeded.len(), "data file"),
            size(bytes),
            count(kept, "snapshot"),
        ),
        figures: json!({"snapshots": old.len(), "files": unneeded.len(), "bytes": bytes, "kept": kept, "dry_run": args.dry_run}),
        notes: Vec::new(),
        fault: None,
    })
}
