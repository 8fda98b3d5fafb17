//! Space that is reserved for a start on a full disk (rule J9).
//!
//! A start writes what only the journal has to the segments, and a checkpoint. Free space is no reserve for that: any
//! process can take it. So a file holds blocks. They lie behind its end, so that copies of the directory do without them.
//! A running server never gives them up, because whatever fills the disk would take them too.
//!
//! Both that file and the free space below which Produce is refused grow with the state of the node.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use chronik_runtime::log;
use chronik_storage::checkpoint::CHECKPOINT_PATHS;
use rustix::fs::{FallocateFlags, fallocate};

use super::durability::is_given_up;
use super::file_io::sync_directory;
use super::filesystem::{free_bytes, open_with_flags, total_bytes};
use super::inodes::Inodes;

/// The least of [`Spare::reserve_bytes`].
pub const FREE_SPACE_RESERVE_BYTES: u64 = 64 * MIB;

/// Coordinators may take so much of it. The rest is for the metadata log and for deletions.
const FOR_COORDINATORS_BYTES: u64 = FREE_SPACE_RESERVE_BYTES / 2;
/// A compaction of their logs may take so much more, until it has ended. So it can give them room again.
const FOR_COMPACTION_BYTES: u64 = FREE_SPACE_RESERVE_BYTES / 8;
const SPARE_FILE: &str = ".spare";
const MIB: u64 = 1 << 20;
/// What a small journal may hold that the segments lack, and the first blocks of the next journal file.
const LEAST_BYTES: u64 = 32 * MIB;
/// The spare space for the journal is at most one part in this many of the filesystem.
const DISK_SHARE: u64 = 16;
/// It grows only while this much stays free above the reserve, so that it never is why Produce is refused at once.
const LEFT_TO_PRODUCERS_BYTES: u64 = 16 * MIB;
/// What a producer takes in a checkpoint, once for each replica that knows it: one batch and one marker.
const PRODUCER_BYTES: u64 = 70;
/// What a replica takes before its records: its directory, the last block of its segment, and its part of a checkpoint.
const REPLICA_BYTES: u64 = 9 << 10;
/// What stays free when a start takes it back: for metadata, and for the last bytes of segments that are to be deleted.
const LEFT_AFTER_START_BYTES: u64 = 8 * MIB;
/// Unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;

/// The space that is reserved on the data disk. Where the filesystem can not allocate ahead, there is none.
#[derive(Debug)]
pub struct Spare {
    data_dir: PathBuf,
    journal_bytes: u64,
    /// For what the journal holds. 0 if the filesystem can not allocate ahead.
    wanted_bytes: u64,
    /// For the next checkpoint, and for files that the logs do not have yet.
    state_bytes: u64,
    held_bytes: u64,
    /// What [`Spare::release`] has given up.
    released_bytes: u64,
}

impl Spare {
    /// Finds what a directory with a journal of this size has reserved.
    pub fn find(data_dir: &Path, journal_bytes: u64) -> Self {
        let found = fs::metadata(data_dir.join(SPARE_FILE));
        let mut spare = Self {
            state_bytes: 0,
            data_dir: data_dir.to_owned(),
            journal_bytes,
            wanted_bytes: wanted_bytes(journal_bytes, total_bytes(data_dir).unwrap_or(0)),
            held_bytes: found.map_or(0, |it| it.blocks().saturating_mul(STAT_BLOCK_BYTES)),
            released_bytes: 0,
        };
        spare.follow_state(0, 0);
        spare
    }

    /// Takes the size of the checkpoints from their files, or from the node's numbers of producers and replicas if those
    /// have outgrown the files.
    pub fn follow_state(&mut self, producers: u64, replicas: u64) {
        let size = |name| fs::metadata(self.data_dir.join(name)).map_or(0, |it| it.len());
        let sizes = CHECKPOINT_PATHS.map(size);
        let next = sizes.into_iter().fold(producers * PRODUCER_BYTES, u64::max);
        // A checkpoint is written beside both files. When it has replaced the smaller one, the next needs as much again.
        let growth = next - sizes.into_iter().fold(next, u64::min);
        self.state_bytes = next + growth + replicas * REPLICA_BYTES;
    }

    /// Produce is refused when free space falls below what is promised to the segments plus this.
    pub const fn reserve_bytes(&self) -> u64 {
        FREE_SPACE_RESERVE_BYTES + self.state_bytes
    }

    /// Coordinators are refused in the same way below this.
    pub const fn last_reserve_bytes(&self) -> u64 {
        self.reserve_bytes() - FOR_COORDINATORS_BYTES
    }

    /// A compaction of their logs is given up below this.
    pub const fn compaction_reserve_bytes(&self) -> u64 {
        self.last_reserve_bytes() - FOR_COMPACTION_BYTES
    }

    /// Gives the space up if a start may need it. No start writes much more than the journal holds, and a checkpoint.
    pub fn release(&mut self) {
        // Before the replay, only what was reserved tells how many logs and producers there are.
        let enough = self
            .journal_bytes
            .saturating_add(self.reserve_bytes().max(self.held_bytes));
        let has_room = free_bytes(&self.data_dir).is_ok_and(|free| free >= enough)
            // The checkpoint needs the file's inode.
            && !Inodes::of(&self.data_dir).is_some_and(|it| it.are_short(0));
        if self.held_bytes == 0 || has_room {
            return;
        }
        let removed = fs::remove_file(self.data_dir.join(SPARE_FILE));
        // Some filesystems hand blocks out again only once their release is durable.
        match removed.and_then(|()| sync_directory(&self.data_dir)) {
            Ok(()) => self.released_bytes = std::mem::take(&mut self.held_bytes),
            Err(error) => log!(WARN, %error, "the space of {SPARE_FILE} can not be used"),
        }
    }

    /// Takes back what the start has left of it.
    pub fn take_back(&mut self) {
        let released = std::mem::take(&mut self.released_bytes);
        let free = free_bytes(&self.data_dir).unwrap_or(0);
        self.add(released.min(free.saturating_sub(LEFT_AFTER_START_BYTES)));
    }

    /// Adds what is missing, as far as `unpromised_bytes` of free space allow.
    pub fn grow(&mut self, unpromised_bytes: u64) {
        self.add(unpromised_bytes.saturating_sub(self.reserve_bytes() + LEFT_TO_PRODUCERS_BYTES));
    }

    fn add(&mut self, most_bytes: u64) {
        let missing = (self.wanted_bytes + self.state_bytes).saturating_sub(self.held_bytes);
        let bytes = missing.min(most_bytes) / MIB * MIB;
        if bytes == 0 || self.wanted_bytes == 0 || is_given_up() {
            return;
        }
        let allocate = |file: File| {
            fallocate(file, FallocateFlags::KEEP_SIZE, 0, self.held_bytes + bytes)
                .map_err(io::Error::from)
        };
        match open_with_flags(&self.data_dir.join(SPARE_FILE), 0, true).and_then(allocate) {
            Ok(()) => self.held_bytes += bytes,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                log!(
                    INFO,
                    "this filesystem reserves no space for a start on a full disk"
                );
                self.wanted_bytes = 0;
            }
            // The next look at free space tries again.
            Err(error) => log!(DEBUG, %error, "no space is reserved for a start"),
        }
    }
}

/// A quarter of the journal is in use but for bursts.
fn wanted_bytes(journal_bytes: u64, disk_bytes: u64) -> u64 {
    (journal_bytes / 4)
        .max(LEAST_BYTES)
        .min(disk_bytes / DISK_SHARE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spare_space_follows_the_journal_and_leaves_small_disks_alone() {
        let check = |journal, disk, expected| {
            assert_eq!(wanted_bytes(journal * MIB, disk * MIB), expected * MIB);
        };
        check(1_024, 100_000, 256);
        check(32, 100_000, 32);
        check(32, 256, 16);
    }

    #[test]
    fn the_reserve_has_room_for_the_next_checkpoints() {
        let directory = tempfile::tempdir().unwrap();
        let check = |files: [u64; 2], producers, expected| {
            for (name, bytes) in CHECKPOINT_PATHS.into_iter().zip(files) {
                let file = File::create(directory.path().join(name)).unwrap();
                file.set_len(bytes).unwrap();
            }
            let mut spare = Spare::find(directory.path(), 0);
            spare.follow_state(producers, 0);
            assert_eq!(spare.reserve_bytes() - FREE_SPACE_RESERVE_BYTES, expected);
        };
        check([700, 700], 1, 700);
        check([700, 500], 1, 900);
        check([700, 500], 20, 2_300);
    }

    #[test]
    fn it_grows_only_beside_the_room_for_producers_and_is_found_again() {
        let directory = tempfile::tempdir().unwrap();
        let found = || Spare::find(directory.path(), 0);
        let mut spare = found();
        spare.grow(FREE_SPACE_RESERVE_BYTES + LEFT_TO_PRODUCERS_BYTES);
        assert_eq!(found().held_bytes, 0);
        spare.grow(FREE_SPACE_RESERVE_BYTES + LEFT_TO_PRODUCERS_BYTES + 2 * MIB);
        assert_eq!(found().held_bytes / MIB, spare.held_bytes / MIB);
        assert_eq!(spare.held_bytes, spare.wanted_bytes.min(2 * MIB));
    }
}
