//! Which snapshots of the metadata are kept, and how far the log goes back.
//!
//! ```text
//!        older snapshot        newer snapshot
//!              v                     v
//!  - trimmed - |------ the log -------------------|
//! ```
//!
//! The log reaches back to the older of two snapshots, so that the newer one may be damaged.

use chronik_controller::ConsensusSnapshot;
use chronik_messages::{MetadataTrim, SnapshotId, SnapshotInstall};
use chronik_model::Offset;

/// Snapshots that are kept.
const KEPT: usize = 2;

/// The snapshots that there are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Snapshots {
    /// Those that can be read, oldest first.
    pub intact: Vec<SnapshotId>,
    /// Those that can not. They go with the next snapshot.
    pub damaged: Vec<SnapshotId>,
}

impl Snapshots {
    /// One of another voter takes the place of all that this node has.
    pub(crate) fn install(&mut self, snapshot: ConsensusSnapshot) -> SnapshotInstall {
        let ConsensusSnapshot { index, term, bytes } = snapshot;
        let id = SnapshotId { index, term };
        let mut remove = std::mem::take(&mut self.damaged);
        remove.append(&mut self.intact);
        remove.retain(|other| *other != id);
        self.intact.push(id);
        SnapshotInstall { id, bytes, remove }
    }

    /// A new one is durable: what it makes superfluous.
    pub(crate) fn add(&mut self, id: SnapshotId) -> MetadataTrim {
        self.damaged.retain(|damaged| *damaged != id);
        self.intact.retain(|intact| *intact < id);
        self.intact.push(id);
        let superfluous = self.intact.len().saturating_sub(KEPT);
        let mut remove = std::mem::take(&mut self.damaged);
        remove.extend(self.intact.drain(..superfluous));
        let oldest = self.intact.first().filter(|_| self.intact.len() == KEPT);
        MetadataTrim {
            start: oldest.map_or(Offset::ZERO, |oldest| oldest.end()),
            remove,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn id(index: u64) -> SnapshotId {
        SnapshotId { index, term: 3 }
    }

    #[test]
    fn the_log_reaches_back_to_the_older_of_two_snapshots() {
        let mut snapshots = Snapshots {
            intact: Vec::new(),
            damaged: vec![id(5)],
        };
        let mut check = |index, start, remove: &[u64]| {
            let expected = MetadataTrim {
                start: Offset(start),
                remove: remove.iter().copied().map(id).collect(),
            };
            assert_eq!(snapshots.add(id(index)), expected, "{index}");
        };
        check(10, 0, &[5]);
        check(20, 10, &[]);
        check(30, 20, &[10]);
        check(40, 30, &[20]);
    }
}
