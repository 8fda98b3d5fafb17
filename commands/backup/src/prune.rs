//! `backup prune`: old snapshots go first, then the files that no snapshot needs. So an interruption breaks nothing.

use std::collections::{BTreeMap, BTreeSet};

use chronik_cli::CommandError;
use chronik_cli::report::{Report, count, size, topics_by};
use chronik_cli::transfer::work::Work;
use chronik_model::IntoBTree;
use serde_json::json;

use crate::args::PruneArgs;
use crate::backup::Backup;
use crate::data_file::snapshot_of;
use crate::snapshot::Snapshot;

/// What goes, and what stays although it is old.
#[derive(Debug)]
struct Plan {
    /// Those that go, in order.
    snapshots: Vec<u64>,
    /// Those that go, with their sizes in bytes.
    files: Vec<(String, u64)>,
    /// How many snapshots stay.
    kept: usize,
    /// Topics that a young snapshot leaves out, each with the old one that stays for its newest copy.
    spared: BTreeMap<String, u64>,
    /// Topics of which no copy stays, each with the newest snapshot that has one.
    lost: BTreeMap<String, u64>,
}

pub(crate) fn run(args: &PruneArgs, backup: &Backup) -> Result<Report, CommandError> {
    let plan = plan(args, backup)?;
    if !args.dry_run {
        let oldest_spared = plan.spared.values().min();
        let last = plan.snapshots.last();
        if let Some(last) = last.filter(|last| oldest_spared.is_some_and(|it| it < last)) {
            backup.mark_pruned(*last)?;
        }
        for number in &plan.snapshots {
            backup.remove_snapshot(*number)?;
        }
        let work = Work::new(("removed", "files"), None);
        work.run_by_size(
            &plan.files,
            |_| 0,
            || (),
            |(), (key, bytes)| {
                backup.remove(key)?;
                work.spend(usize::try_from(*bytes).unwrap_or(0))
            },
        )?;
    }
    Ok(report(&plan, args.dry_run, backup.keeps_versions()))
}

fn plan(args: &PruneArgs, backup: &Backup) -> Result<Plan, CommandError> {
    let numbers = backup.existing_numbers()?;
    let newest = *numbers.last().expect("there is a snapshot");
    let read = |number| {
        backup.snapshot(number).map_err(|error| {
            CommandError::Failed(format!("{error}. Nothing was removed: nobody knows which files it needs. Remove it by hand to give them up"))
        })
    };
    // A run that is under way writes its files for a later snapshot, and builds on the newest one.
    let mut unneeded = backup.data_files()?;
    unneeded.retain(|key, _| snapshot_of(key).is_some_and(|number| number <= newest));
    let mut topics_kept = BTreeSet::new();
    let mut keep = |snapshot: &Snapshot| {
        for (key, _) in snapshot.files() {
            unneeded.remove(&key);
        }
        topics_kept.extend(snapshot.topics.iter().map(|it| it.name.clone()));
    };
    let (mut old, mut copies, mut left_out) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    for (at, number) in numbers.iter().copied().enumerate() {
        let snapshot = read(number)?;
        for topic in &snapshot.topics {
            // A copy with all partitions is better than a newer one without.
            let copy = (!topic.lacks_a_partition(), number);
            let best = copies.entry(topic.name.clone()).or_insert(copy);
            *best = copy.max(*best);
        }
        // Only the oldest go, so that a gap among the others always is a loss.
        if old.len() == at && number < newest && snapshot.time_ms < args.keep_since_ms {
            old.push(number);
        } else {
            keep(&snapshot);
            let partial = snapshot.topics.iter().filter(|it| it.lacks_a_partition());
            left_out.extend(partial.map(|it| it.name.clone()));
            left_out.extend(snapshot.unselected);
        }
    }
    let (spared, mut lost): (BTreeMap<_, _>, BTreeMap<_, _>) = copies
        .into_iter()
        .map(|(name, (_, number))| (name, number))
        .filter(|(_, number)| old.binary_search(number).is_ok())
        .partition(|(name, _)| left_out.contains(name));
    let staying: BTreeSet<_> = spared.values().into_btree();
    for number in &staying {
        keep(&read(**number)?);
    }
    old.retain(|number| !staying.contains(number));
    lost.retain(|name, _| !topics_kept.contains(name));
    Ok(Plan {
        kept: numbers.len() - old.len(),
        snapshots: old,
        files: unneeded
            .into_iter()
            .map(|(key, it)| (key, it.bytes))
            .collect(),
        spared,
        lost,
    })
}

fn report(plan: &Plan, is_dry_run: bool, keeps_versions: bool) -> Report {
    let verb = if is_dry_run {
        "would remove"
    } else {
        "removed"
    };
    let bytes = plan.files.iter().map(|(_, bytes)| bytes).sum();
    let grouped = |topics: &BTreeMap<String, u64>| {
        topics_by(topics.iter().map(|(name, number)| (name.as_str(), *number))).into_iter()
    };
    let spared = grouped(&plan.spared).map(|(number, topics)| {
        format!(
            "snapshot {number} stays: it has the newest copy of {topics}, which later runs left out"
        )
    });
    let lost = grouped(&plan.lost)
        .map(|(number, topics)| format!("{verb} the last copy of {topics}, in snapshot {number}"));
    let versions = keeps_versions.then(|| {
        "the bucket keeps versions, so this frees no space and erases no record until a lifecycle rule expires noncurrent versions".to_owned()
    });
    Report {
        summary: format!(
            "{verb} {} and {}, {}; kept: {}",
            count(plan.snapshots.len(), "snapshot"),
            count(plan.files.len(), "data file"),
            size(bytes),
            count(plan.kept, "snapshot"),
        ),
        figures: json!({
            "snapshots": plan.snapshots.len(), "files": plan.files.len(), "bytes": bytes, "kept": plan.kept,
            "dry_run": is_dry_run, "kept_for_topics": plan.spared, "removed_topics": plan.lost, "versioned": keeps_versions,
        }),
        notes: spared.chain(lost).chain(versions).collect(),
        fault: None,
    }
}
