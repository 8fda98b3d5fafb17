//! Files that are to be removed: those of deleted logs, and segments that retention or compaction has dropped.
//!
//! **Invariants:** no file is removed before the journal has the reason (rules J6, J10). The journal keeps a deletion
//! or a replacement until its files are gone.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_model::LogId;
use rustc_hash::FxHashMap;

use crate::checkpoint::LogCheckpoint;
use crate::log::FileKey;

/// Segments whose files are removed once one operation is durable in the journal.
#[derive(Debug)]
pub(super) struct Doomed {
    pub(super) files: Vec<FileKey>,
    /// Generation that their log entered when compaction replaced them; `None` for a new log start.
    pub(super) replaced_by: Option<u32>,
}

/// The files of one store that wait for their removal.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// Deleted logs that still have files. Each has its entry for checkpoints until its DELETE is durable.
    deleted: BTreeMap<LogId, Option<LogCheckpoint>>,
    /// For each log in the order of the journal.
    doomed: FxHashMap<LogId, VecDeque<Doomed>>,
    /// Files that compaction has replaced, and that the disk is removing.
    replaced: usize,
}

impl Removals {
    /// Whether a clean stop has nothing to wait for.
    pub(super) fn is_idle(&self) -> bool {
        self.deleted.is_empty() && self.replaced == 0
    }

    /// Whether a trim has to wait for the disk.
    pub(super) fn is_removing(&self) -> bool {
        self.replaced > 0 || self.deleted.values().any(Option::is_none)
    }

    /// Deleted logs that a checkpoint still has to name.
    pub(super) fn checkpoints(&self) -> impl Iterator<Item = &LogCheckpoint> {
        self.deleted.values().flatten()
    }

    /// The journal was given the DELETE of a log.
    pub(super) fn delete(&mut self, log: LogCheckpoint) {
        self.doomed.remove(&log.log_id);
        let earlier = self.deleted.insert(log.log_id, Some(log));
        assert!(earlier.is_none(), "a log id is deleted once");
    }

    /// The DELETE of a log is durable. Returns the directory to remove.
    pub(super) fn deletion_journaled(&mut self, log_id: LogId) -> Arc<str> {
        let log = self.deleted.get_mut(&log_id).and_then(Option::take);
        log.expect("a deletion waits for the journal").directory
    }

    /// The disk has removed the directory of a log, or failed to.
    pub(super) fn deletion_done(&mut self, log_id: LogId) {
        let state = self.deleted.remove(&log_id);
        assert_eq!(state, Some(None), "a deletion is journaled first");
    }

    /// The journal was given an operation that drops segments.
    pub(super) fn doom(&mut self, log_id: LogId, doomed: Doomed) {
        assert!(
            doomed.files.iter().all(|file| file.log_id == log_id),
            "a log removes its own files only"
        );
        self.doomed.entry(log_id).or_default().push_back(doomed);
    }

    /// The oldest such operation of a log is durable.
    pub(super) fn take_doomed(&mut self, log_id: LogId) -> Doomed {
        let oldest = self.doomed.get_mut(&log_id).and_then(VecDeque::pop_front);
        oldest.expect("dropped segments wait for the journal")
    }

    /// The disk was asked to remove so many files that compaction has replaced.
    pub(super) const fn begin_replaced(&mut self, files: usize) {
        self.replaced += files;
    }

    /// The disk has removed one of them. After a failure the next start removes it.
    pub(super) fn end_replaced(&mut self) {
        assert!(self.replaced > 0, "the removal was requested");
        self.replaced -= 1;
    }
}
