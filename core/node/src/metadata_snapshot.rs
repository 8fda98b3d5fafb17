//! Reads the snapshots of the metadata at a start. `docs/internals/formats/metadata-snapshot.md` draws the bytes.

use bytes::Bytes;
use chronik_controller::{ConsensusSnapshot, OpenError, SnapshotError, decode_snapshot};
use chronik_messages::SnapshotId;
use chronik_model::Offset;
use chronik_quorum::Snapshots;
use chronik_storage::disk::{Disk, DiskError, DiskErrorKind};
use chronik_storage::store::METADATA_DIRECTORY;

use crate::obstacle::Obstacle;
use crate::start::StartError;

/// What a file is called while it is written.
const TEMPORARY_SUFFIX: &str = ".checkpoint.tmp";

/// What start-up found of snapshots.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) snapshots: Snapshots,
    pub(crate) newest: Option<ConsensusSnapshot>,
    /// What is wrong with each that was passed over.
    pub(crate) warnings: Vec<String>,
}

/// Reads the newest intact snapshot from which a log that begins at `log_start` can go on. What a
/// crash left half written is removed.
///
/// # Errors
/// The disk fails, or the log begins behind the end of every intact snapshot.
pub(crate) fn load(disk: &mut dyn Disk, log_start: Offset) -> Result<Found, StartError> {
    let mut found = Found::default();
    let mut ids = Vec::new();
    for entry in disk.list(METADATA_DIRECTORY)? {
        if entry.name.ends_with(TEMPORARY_SUFFIX) {
            disk.remove(&format!("{METADATA_DIRECTORY}/{}", entry.name))?;
        }
        ids.extend(SnapshotId::parse(&entry.name).map(|id| (id, entry.bytes)));
    }
    if !ids.is_empty() {
        // A kill may have come right after the rename of a snapshot, and the log will build on it (rule J4).
        disk.sync_directory(METADATA_DIRECTORY)?;
        disk.sync_directory("")?;
    }
    ids.sort_unstable();
    let mut of_later_version = None;
    for (id, bytes) in ids.iter().rev() {
        let reason = match read(disk, *id, *bytes) {
            Ok(snapshot) => {
                found.snapshots.intact.insert(0, *id);
                found.newest.get_or_insert(snapshot);
                continue;
            }
            Err(Unread::Disk(error)) if error.kind == DiskErrorKind::Full => {
                return Err(error.into());
            }
            Err(Unread::Disk(error)) => error.detail,
            Err(Unread::Content(error)) => {
                let reason = error.to_string();
                if matches!(&error, SnapshotError::Decode(it) if Obstacle::of_decoding(it) == Obstacle::LaterVersion)
                {
                    of_later_version = Some(OpenError::Snapshot(error));
                }
                reason
            }
        };
        found.snapshots.damaged.push(*id);
        found.warnings.push(format!("{}: {reason}", id.path()));
    }
    let reached = found.newest.as_ref().map_or(0, |newest| newest.index);
    if log_start.0.unsigned_abs() > reached {
        return Err(of_later_version.map_or_else(|| lost(&found, log_start).into(), Into::into));
    }
    for warning in &mut found.warnings {
        warning.push_str("; the metadata log has what it held, and replaces it");
    }
    Ok(found)
}

/// Why a snapshot is of no use.
enum Unread {
    Disk(DiskError),
    Content(SnapshotError),
}

fn read(disk: &mut dyn Disk, id: SnapshotId, bytes: u64) -> Result<ConsensusSnapshot, Unread> {
    let length = usize::try_from(bytes).unwrap_or(usize::MAX);
    let bytes = Bytes::from(disk.read(&id.path(), 0, length).map_err(Unread::Disk)?);
    let image = decode_snapshot(&bytes).map_err(Unread::Content)?;
    let SnapshotId { index, term } = id;
    if (image.offset(), image.term()) != (id.end(), term) {
        let (offset, term) = (image.offset(), image.term());
        let detail = format!("it is the snapshot of entry {offset} of term {term}");
        let error = DiskError::new(&id.path(), DiskErrorKind::Corrupt, detail);
        return Err(Unread::Disk(error));
    }
    Ok(ConsensusSnapshot { index, term, bytes })
}

/// Neither log nor snapshot has what the cluster looked like.
fn lost(found: &Found, log_start: Offset) -> DiskError {
    let newest = found.snapshots.damaged.iter().max();
    let path = newest.map_or_else(|| METADATA_DIRECTORY.to_owned(), |id| id.path());
    let wrong = found
        .warnings
        .first()
        .map_or("the snapshot before it is missing", String::as_str);
    let detail = format!(
        "the metadata log begins at offset {log_start}, and {wrong}. Topics and settings are not known without it: restore the file from a copy of this directory, or start with an empty data directory"
    );
    DiskError::new(&path, DiskErrorKind::Corrupt, detail)
}

#[cfg(test)]
mod tests {
    use chronik_model::rng::Rng;
    use chronik_sim_disk::{Crash, SimDisk};

    use super::*;

    const fn id(index: u64) -> SnapshotId {
        SnapshotId { index, term: 3 }
    }

    #[test]
    fn names_are_those_of_kafka_and_come_back() {
        let name = "00000000000000000123-0000000003.checkpoint";
        assert_eq!(id(123).file_name(), name);
        let check = |name, expected| assert_eq!(SnapshotId::parse(name), expected, "{name}");
        check(name, Some(id(123)));
        check("00000000000000000123-0000000003.checkpoint.tmp", None);
        check("123-3.checkpoint", None);
        check("00000000000000000123.log", None);
        check("-.checkpoint", None);
    }

    #[test]
    fn a_start_makes_the_name_of_a_snapshot_durable() {
        let (mut disk, path) = (SimDisk::default(), id(5).path());
        disk.write(&path, 0, b"killed before its directory was synced")
            .unwrap();
        disk.sync(&path).unwrap();
        let survives = |disk: &SimDisk| {
            let after = |seed| disk.after(Crash::Power, &mut Rng::new(seed));
            (0..32).all(|seed| after(seed).content(&path).is_some())
        };
        assert!(!survives(&disk));
        load(&mut disk, Offset::ZERO).unwrap();
        assert!(survives(&disk));
    }
}
