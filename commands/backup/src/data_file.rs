//! A data file: whole batches of one partition, back to back, as in a segment.

use chronik_model::batch::batches;
use chronik_objects::MAX_FILE_BYTES;
use serde::{Deserialize, Serialize};

use crate::digest::{SHA256_CHARACTERS, sha256_hex};

/// A file is closed before a batch would make it larger than this.
pub(crate) const FILE_BYTES: usize = 8 << 20;
/// So many small files at the end of a partition are joined.
pub(crate) const JOINED_FILES: usize = 16;

/// What a snapshot says of a data file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataFile {
    /// Base offset of the first batch.
    pub(crate) first: i64,
    /// The offset behind the last batch.
    pub(crate) end: i64,
    pub(crate) bytes: u64,
    /// Without transaction markers.
    pub(crate) records: u64,
    /// The lowest of the batches' largest timestamps, in ms since 1970.
    pub(crate) oldest_ms: Option<i64>,
    /// Leader epoch of the last batch.
    pub(crate) last_epoch: i32,
    /// Number of the snapshot for which it was written.
    pub(crate) snapshot: u64,
    pub(crate) sha256: String,
}

impl DataFile {
    /// Describes the bytes of a file.
    ///
    /// # Errors
    /// They are not whole batches in order, each with its checksum.
    pub(crate) fn of(bytes: &[u8], snapshot: u64) -> Result<Self, String> {
        let mut file = Self {
            first: -1,
            end: 0,
            bytes: bytes.len() as u64,
            records: 0,
            oldest_ms: None,
            last_epoch: -1,
            snapshot,
            sha256: sha256_hex(bytes),
        };
        let mut all = batches(bytes);
        for batch in &mut all {
            let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch));
            let header = *batch
                .map_err(|error| {
                    format!("the batch behind offset {} is damaged: {error}", file.end)
                })?
                .header();
            let base = header.base_offset().0;
            if !(file.end..i64::MAX / 4).contains(&base) {
                return Err(format!("offset {base} follows on {}", file.end));
            }
            if file.first < 0 {
                file.first = base;
            }
            (file.end, file.last_epoch) = (header.next_offset().0, header.leader_epoch().0);
            if !header.is_control() {
                file.records += u64::from(header.record_count().unsigned_abs());
            }
            let time = Some(header.max_timestamp()).filter(|time| *time >= 0);
            file.oldest_ms = file.oldest_ms.into_iter().chain(time).min();
        }
        if file.first < 0 || !all.rest().is_empty() {
            return Err(format!("the batch behind offset {} is cut off", file.end));
        }
        Ok(file)
    }

    /// Its key in the store, in the directory of its partition.
    pub(crate) fn key(&self, directory: &str) -> String {
        format!("{directory}/{}.log", self.stem())
    }

    /// The key of a file with transactional ids. To a version that does not know these it is a foreign file, which `prune` spares.
    pub(crate) fn key_of_ids(&self) -> String {
        format!("data/__transaction_state/{}.ids", self.stem())
    }

    fn stem(&self) -> String {
        let (first, end, snapshot) = (self.first, self.end, self.snapshot);
        format!("{first:020}.{end:020}.{snapshot}.{:.16}", self.sha256)
    }

    pub(crate) fn is_possible(&self) -> bool {
        self.first < self.end
            && self.bytes.max(self.records) <= MAX_FILE_BYTES
            && self.sha256.len() == SHA256_CHARACTERS
            && self.sha256.bytes().all(|it| it.is_ascii_hexdigit())
    }
}

/// The snapshot for which the file with this key was written, finished or not. `None` for a file of somebody else.
pub(crate) fn snapshot_of(key: &str) -> Option<u64> {
    let name = key.rsplit('/').next()?;
    let is_offset = |text: &str| text.len() == 20 && text.parse::<u64>().is_ok();
    match name.split('.').collect::<Vec<_>>()[..] {
        [first, end, snapshot, _, "log" | "ids", ..] if is_offset(first) && is_offset(end) => {
            snapshot.parse().ok()
        }
        _ => None,
    }
}

/// From which index on the files of a partition should become one. Each join at least quadruples the file that a byte is in,
/// so a byte is stored a few times at most.
pub(crate) fn join_from(files: &[DataFile]) -> Option<usize> {
    let from = files.len().checked_sub(JOINED_FILES)?;
    let sizes = files.iter().skip(from).map(|file| file.bytes);
    let (sum, largest) = (sizes.clone().sum::<u64>(), sizes.max()?);
    (sum <= FILE_BYTES as u64 && 4 * largest <= sum).then_some(from)
}

#[cfg(test)]
mod tests {
    use chronik_model::Offset;
    use chronik_model::batch::{BatchBuilder, BatchSpec};

    use super::*;

    fn batch(offset: i64, time_ms: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(offset),
            ..BatchSpec::default()
        });
        builder.append(time_ms, None, Some(b"value"), &[]).unwrap();
        builder.finish().unwrap()
    }

    #[test]
    fn a_file_is_whole_batches_in_order() {
        let bytes = [batch(3, 20), batch(7, 10)].concat();
        let file = DataFile::of(&bytes, 5).unwrap();
        assert_eq!(
            (file.first, file.end, file.records, file.oldest_ms),
            (3, 8, 2, Some(10))
        );
        assert_eq!(snapshot_of(&file.key("data/t-x/0")), Some(5));
        assert_eq!(snapshot_of("data/notes.of.5.people.log"), None);
        assert!(DataFile::of(&bytes[..bytes.len() - 1], 5).is_err());
        assert!(DataFile::of(&[batch(7, 0), batch(7, 0)].concat(), 5).is_err());
        assert!(DataFile::of(&[], 5).is_err());
    }

    #[test]
    fn a_slow_partition_has_few_files_and_is_stored_a_few_times() {
        let small = DataFile::of(&batch(0, 0), 1).unwrap();
        let (mut files, mut written) = (Vec::new(), 0);
        for _ in 0..4_320 {
            files.push(small.clone());
            if let Some(from) = join_from(&files) {
                let bytes = files.drain(from..).map(|file| file.bytes).sum();
                files.push(DataFile {
                    bytes,
                    ..small.clone()
                });
                written += bytes;
            }
            assert!(files.len() < 150, "{} files", files.len());
        }
        assert!(written < 6 * 4_320 * small.bytes, "{written} bytes");
    }
}
