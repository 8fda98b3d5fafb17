//! When the controller takes a snapshot, and what follows once it is written.

use chronik_model::Mono;

use super::{Controller, SnapshotProgress, index_of};
use crate::consensus::ConsensusSnapshot;
use crate::controller_io::ControllerOutput;
use crate::snapshot::encode_snapshot;

impl Controller {
    /// There is one only while something has changed since the last snapshot.
    pub(super) fn snapshot_deadline(&self) -> Option<Mono> {
        let interval_ms = self.config.snapshots.interval_ms?;
        let since = self.snapshots.since?;
        let waits = !self.halted && self.snapshots.writing.is_none();
        waits.then(|| since.plus_ms(interval_ms))
    }

    pub(super) fn snapshot_if_due(&mut self, now: Mono, out: &mut Vec<ControllerOutput>) {
        if self.halted || self.snapshots.entries == 0 {
            return;
        }
        self.snapshots.since.get_or_insert(now);
        let policy = self.config.snapshots;
        let large =
            self.snapshots.entries >= policy.entries || self.snapshots.bytes >= policy.bytes;
        let due = large || self.snapshot_deadline().is_some_and(|due| due <= now);
        if !due || self.snapshots.writing.is_some() {
            return;
        }
        let snapshot = ConsensusSnapshot {
            index: index_of(self.image.offset()),
            term: self.image.term(),
            bytes: encode_snapshot(&self.image),
        };
        debug_assert!(
            snapshot.index <= self.consensus.last_index(),
            "a snapshot is ahead of the log"
        );
        self.snapshots = SnapshotProgress {
            writing: Some(snapshot.clone()),
            ..SnapshotProgress::default()
        };
        out.push(ControllerOutput::Snapshot(snapshot));
    }

    pub(super) fn snapshot_failed(&mut self, index: u64) {
        let failed = |snapshot: &mut ConsensusSnapshot| snapshot.index == index;
        drop(self.snapshots.writing.take_if(failed));
    }

    pub(super) fn snapshot_persisted(&mut self, index: u64, out: &mut Vec<ControllerOutput>) {
        let written = self
            .snapshots
            .writing
            .take_if(|snapshot| snapshot.index == index);
        if let Some(snapshot) = written {
            self.consensus.compact(snapshot);
            out.push(ControllerOutput::TruncateBefore {
                index: index.saturating_add(1),
            });
        }
    }
}
