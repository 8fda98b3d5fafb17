//! What `doctor --backup` reads of a backup.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_cli::CommandError;
use chronik_cli::doctor::NewestSnapshot;
use chronik_model::IntoBTree;

use crate::backup::Backup;
use crate::snapshot::Snapshot;

/// The newest snapshot in a place, if it has any. Its data files are listed, and none is read.
///
/// # Errors
/// The place or the snapshot can not be read.
pub fn newest(place: &str, timeout: Duration) -> Result<Option<NewestSnapshot>, CommandError> {
    let backup = Backup::at(place, timeout)?;
    let Some(number) = backup.numbers()?.pop() else {
        return Ok(None);
    };
    let snapshot = backup.snapshot(number)?;
    // It may be pruned, and `verify` tells of damage.
    let before = backup.snapshot(number.saturating_sub(1)).ok();
    let readable = backup.readable_files()?;
    let unreadable = snapshot
        .files()
        .filter(|(key, file)| readable.get(key) != Some(&file.bytes));
    let unreadable_files = unreadable.map(|it| it.0).collect();
    Ok(Some(NewestSnapshot {
        unreadable_files,
        number,
        time_ms: snapshot.time_ms,
        missing: snapshot.missing(),
        missed_offsets: before.map_or(0, |it| offsets_between(&it, &snapshot)),
        cluster_id: snapshot.cluster_id,
    }))
}

fn offsets_between(before: &Snapshot, after: &Snapshot) -> u64 {
    let earlier = before.topics.iter().map(|it| ((&it.name, &it.id), it));
    let earlier: BTreeMap<_, _> = earlier.into_btree();
    let pairs = after.topics.iter().filter_map(|topic| {
        let old = earlier.get(&(&topic.name, &topic.id))?;
        Some(old.partitions.iter().zip(&topic.partitions))
    });
    let gaps = (pairs.flatten()).map(|(old, new)| new.start.saturating_sub(old.end));
    gaps.fold(0, |sum: u64, gap| {
        sum.saturating_add(u64::try_from(gap).unwrap_or(0))
    })
}
