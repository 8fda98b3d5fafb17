//! The inodes of the data disk, and how many replicas they are enough for (rule J9).
//!
//! A replica gets its directory and its first segment only when its records leave the journal, or at the next start. So
//! their inodes are promised from its creation on.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use chronik_storage::store::TOPICS_DIRECTORY;

use super::filesystem::counts_inodes;

/// The directory and the first segment of a replica.
const FIRST_INODES: u64 = 2;
/// What stays free for each replica: its next segment.
const ROLL_INODES: u64 = 1;
/// What a new replica has to leave free beyond that, so that its first sealed segment and index do not stop producers.
const GROWTH_INODES: u64 = 2;
/// One part in so many of all inodes stays free too, within these bounds: for checkpoints, the journal, internal topics,
/// and the segments that begin between two looks.
const RESERVE_SHARE: u64 = 16;
const RESERVE_INODES: (u64, u64) = (32, 16_384);

/// One look at a filesystem whose inodes can run out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Inodes {
    free: u64,
    total: u64,
    /// Replicas that have their directories. 0 where the filesystem does not tell.
    directories: u64,
}

impl Inodes {
    /// `None` if the filesystem makes inodes as it needs them, or can not be examined.
    #[must_use]
    pub fn of(data_dir: &Path) -> Option<Self> {
        let found = rustix::fs::statvfs(data_dir).ok()?;
        if found.f_files == 0 || !counts_inodes(data_dir) {
            return None;
        }
        // Each directory in it links to it, beside its own name and its `.`.
        let topics = data_dir.join(TOPICS_DIRECTORY).metadata();
        Some(Self {
            free: found.f_favail,
            total: found.f_files,
            directories: topics.map_or(0, |it| it.nlink().saturating_sub(2)),
        })
    }

    /// What is left to unprivileged processes.
    #[must_use]
    pub const fn free(self) -> u64 {
        self.free
    }

    /// Whether a node with so many replicas has to refuse records.
    #[must_use]
    pub fn are_short(self, replicas: u64) -> bool {
        self.free < self.reserve() + self.promised(replicas) + replicas * ROLL_INODES
    }

    /// Whether it has to refuse coordinators too. They leave half of the reserve.
    #[must_use]
    pub fn are_used_up(self, replicas: u64) -> bool {
        self.free < self.reserve() / 2 + self.promised(replicas)
    }

    /// The most replicas that the node may be given, with those that it has.
    #[must_use]
    pub fn replica_limit(self) -> u64 {
        let usable = self.free.saturating_add(self.directories * FIRST_INODES);
        usable.saturating_sub(self.reserve()) / (FIRST_INODES + ROLL_INODES + GROWTH_INODES)
    }

    const fn promised(self, replicas: u64) -> u64 {
        replicas.saturating_sub(self.directories) * FIRST_INODES
    }

    fn reserve(self) -> u64 {
        (self.total / RESERVE_SHARE).clamp(RESERVE_INODES.0, RESERVE_INODES.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn inodes(free: u64, directories: u64) -> Inodes {
        Inodes {
            free,
            total: 320,
            directories,
        }
    }

    #[test]
    fn the_limit_is_the_same_before_and_after_replicas_get_their_files() {
        let limits = [inodes(282, 0), inodes(242, 20), inodes(182, 50)].map(Inodes::replica_limit);
        assert_eq!(limits, [50; 3]);
        assert_eq!(inodes(10, 0).replica_limit(), 0);
    }

    #[test]
    fn records_are_refused_while_a_start_still_has_its_inodes() {
        assert!(!inodes(182, 0).are_short(50) && inodes(181, 0).are_short(50));
        assert!(!inodes(82, 50).are_short(50) && inodes(81, 50).are_short(50));
        assert!(!inodes(116, 0).are_used_up(50) && inodes(115, 0).are_used_up(50));
    }
}
