//! The metadata log as a partition log: one record batch per entry, so that it is stored, synced and
//! recovered by the same engine as everybody's records. This module reads it at a start.

use chronik_controller::{
    Entry, MetadataRecord, Recovered as RecoveredMetadata, decode_batch, decode_snapshot,
    members_of_snapshot,
};
use chronik_messages::{KnownTopics, hard_state_of};
use chronik_model::batch::{BatchView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_quorum::Snapshots;
use chronik_storage::checkpoint::Vote;
use chronik_storage::disk::{Disk, DiskError, DiskErrorKind, Steady};
use chronik_storage::log::PartitionLog;
use chronik_storage::store::METADATA_DIRECTORY;

use crate::metadata_snapshot;
use crate::start::StartError;

/// Bytes read at once: any entry (the controller allows 4 MiB of data) with what its batch adds.
const READ_BYTES: usize = (4 << 20) + (64 << 10);

/// What an earlier life left of the metadata.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    /// The newest snapshot and the entries behind it.
    pub(crate) recovered: RecoveredMetadata,
    /// All snapshots.
    pub(crate) snapshots: Snapshots,
    /// Things an operator should know, each a sentence naming the file.
    pub(crate) warnings: Vec<String>,
}

impl Loaded {
    /// What does not decode tells of none: the quorum refuses it.
    pub(crate) fn known_topics(&self) -> KnownTopics {
        let mut known = KnownTopics::default();
        let snapshot = self.recovered.snapshot.as_ref();
        if let Some(image) = snapshot.and_then(|it| decode_snapshot(&it.bytes).ok()) {
            known.created.extend(image.topics().map(|topic| topic.id));
        }
        let entries = self.recovered.entries.iter();
        for record in entries.flat_map(|entry| decode_batch(&entry.data).unwrap_or_default()) {
            if let MetadataRecord::TopicCreated { topic_id, .. } = record {
                known.created.insert(topic_id);
            } else if let MetadataRecord::TopicDeleted { topic_id } = record {
                known.deleted.insert(topic_id);
            }
        }
        known
    }
}

/// Reads the newest intact snapshot of the metadata and the log behind it. One of several voters may have got a snapshot
/// from another one, and have crashed before the log went on behind it.
///
/// # Errors
/// The disk fails, the log is damaged, or a snapshot is whose content the log no longer has.
pub(crate) fn load(
    disk: &mut dyn Disk,
    log: Option<&PartitionLog>,
    vote: Vote,
    is_alone: bool,
) -> Result<Loaded, StartError> {
    let disk = &mut Steady(disk);
    let (start, end) = log.map_or_else(Default::default, |log| (log.log_start, log.log_end));
    let found = metadata_snapshot::load(disk, start)?;
    let mut recovered = RecoveredMetadata {
        hard_state: hard_state_of(vote),
        snapshot: found.newest,
        ..Default::default()
    };
    let taken = snapshot_index(&recovered);
    let was_member = recovered
        .snapshot
        .as_ref()
        .is_some_and(|it| members_of_snapshot(&it.bytes).is_some());
    if end.0.unsigned_abs() < taken && is_alone && !was_member {
        let detail = format!(
            "the log ends at offset {end}, before its snapshot of {taken} entries: restore the directory from a copy"
        );
        let kind = DiskErrorKind::Corrupt;
        return Err(DiskError::new(METADATA_DIRECTORY, kind, detail).into());
    }
    if let Some(log) = log {
        load_entries(disk, log, &mut recovered)?;
    }
    Ok(Loaded {
        recovered,
        snapshots: found.snapshots,
        warnings: found.warnings,
    })
}

fn snapshot_index(recovered: &RecoveredMetadata) -> u64 {
    let snapshot = recovered.snapshot.as_ref();
    snapshot.map_or(0, |snapshot| snapshot.index)
}

/// Reads the entries that the snapshot does not have.
fn load_entries(
    disk: &mut dyn Disk,
    log: &PartitionLog,
    recovered: &mut RecoveredMetadata,
) -> Result<(), DiskError> {
    for segment in &log.segments {
        let path = log.file(segment.base_offset).log_path();
        let mut position = 0;
        while position < segment.bytes {
            let bytes = disk.read(&path, position, READ_BYTES)?;
            let read = read_entries(&bytes, recovered);
            let read = read.map_err(|(at, detail)| {
                let detail = format!("byte {}: {detail}", position + at as u64);
                DiskError::new(&path, DiskErrorKind::Corrupt, detail)
            })?;
            if read == 0 {
                let detail = format!("no metadata entry at byte {position}");
                return Err(DiskError::new(&path, DiskErrorKind::Corrupt, detail));
            }
            position += read as u64;
        }
    }
    Ok(())
}

/// Takes the whole batches at the front of `bytes` in, and returns their size, or the place of the
/// first one that is damaged and what is wrong with it.
fn read_entries(bytes: &[u8], recovered: &mut RecoveredMetadata) -> Result<usize, (usize, String)> {
    let mut read = 0;
    for view in batches(bytes) {
        let size = view
            .map_err(|error| error.to_string())
            .and_then(|view| read_entry(&view, recovered))
            .map_err(|detail| (read, detail))?;
        read += size;
    }
    Ok(read)
}

fn read_entry(view: &BatchView<'_>, recovered: &mut RecoveredMetadata) -> Result<usize, String> {
    view.check_crc().map_err(|error| error.to_string())?;
    let header = *view.header();
    let term = u64::try_from(header.leader_epoch().0).map_err(|error| error.to_string())?;
    if header.last_offset().0.unsigned_abs() < snapshot_index(recovered) {
        return Ok(header.size_bytes());
    }
    let mut scratch = Decompressor::default();
    let found = records(view, &mut scratch, DecompressLimits::default());
    for record in found.map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        let index = u64::try_from(record.offset.0 + 1).map_err(|error| error.to_string())?;
        let data = bytes::Bytes::copy_from_slice(record.value.unwrap_or_default());
        recovered.entries.push_back(Entry { term, index, data });
    }
    Ok(header.size_bytes())
}
