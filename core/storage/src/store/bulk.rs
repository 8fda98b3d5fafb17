//! Commits of logs that are [in bulk](crate::log::bulk): write, sync, tell the journal.

use crate::journal::Operation;
use crate::log::{LogSlot, Mode};
use chronik_model::{LogId, Offset, mutant};

use super::{LogStore, Token};
use crate::log::bulk::BulkPoint;

impl LogStore {
    /// Takes the next step of a commit in bulk. What comes meanwhile is for the next one, and is written already
    /// where it is much.
    pub(super) fn push_bulk(&mut self, slot: LogSlot) {
        let log = self.held(slot);
        // A cut or a change of mode that is on its way goes first.
        let is_steady = log.switch.is_none() && log.cuts.is_empty();
        let Some(bulk) = log.bulk.filter(|_| is_steady) else {
            return;
        };
        if self.offline.is_some() {
            return;
        }
        let synced_end = if mutant!(BulkWithoutSync) {
            log.written_end()
        } else {
            log.synced_end()
        };
        if bulk.point.is_some() || self.outbox.is_syncing(log.log_id) {
            self.write_back_if_due(&[slot]);
        } else if synced_end > log.committed_end() {
            self.commit_until(slot, synced_end);
        } else if log.written_end() > log.committed_end() {
            self.sync_segments(slot);
        } else {
            self.write_back(slot, false);
        }
    }

    /// Has the journal say how far the log is durable without it.
    fn commit_until(&mut self, slot: LogSlot, end: Offset) {
        let log = self.held_mut(slot);
        assert_eq!(
            log.mode,
            Mode::Journaled,
            "only a log that journals is in bulk"
        );
        assert_ne!(
            log.log_id,
            LogId::METADATA,
            "metadata never goes past the journal"
        );
        let operation = Operation::recovery_point(log.recovery_point(), log.generation);
        let token = Token::Bulk(log.log_id).encode();
        let bulk = log.bulk.as_mut().expect("the log is in bulk");
        assert!(
            bulk.point.is_none(),
            "a log has one commit in bulk at a time"
        );
        let bytes = std::mem::take(&mut bulk.appended_bytes);
        bulk.point = Some(BulkPoint { end, bytes });
        self.open.vouch(bytes);
        self.journal_control(slot, &operation, Some(token));
    }

    /// A recovery point that commits in bulk is durable.
    pub(super) fn bulk_committed(&mut self, slot: LogSlot) {
        let bulk_bytes = self.limits.bulk_bytes;
        let log = self.held_mut(slot);
        log.bulk_committed(bulk_bytes);
        log.invariants();
        self.advanced.push(slot);
        self.push_bulk(slot);
    }
}
