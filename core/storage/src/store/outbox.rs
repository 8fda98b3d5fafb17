//! The disk operations of a store, from request to completion.
//!
//! **Invariants:** each operation completes once. A log has at most one write-back under way.

use std::collections::hash_map::Entry;

use chronik_model::{LogId, Offset};
use rustc_hash::{FxHashMap, FxHashSet};

use super::Pending;
use crate::request::{DiskOp, DiskRequest, DiskToken};

/// The disk operations of one store that have not completed.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Requests that the host has not taken yet.
    requests: Vec<DiskRequest>,
    pending: FxHashMap<DiskToken, Pending>,
    /// Logs with a write-back under way.
    writing: FxHashSet<LogId>,
    /// Logs with syncs under way, and how many.
    syncing: FxHashMap<LogId, usize>,
    next_token: u64,
}

impl Outbox {
    pub(super) fn request(&mut self, op: DiskOp, pending: Pending) {
        if let Pending::Write { log_id, .. } = pending {
            let is_only = self.writing.insert(log_id);
            assert!(is_only, "a log has one write-back at a time");
        }
        if let Pending::Sync { log_id, .. } = pending {
            *self.syncing.entry(log_id).or_default() += 1;
        }
        let token = DiskToken(self.next_token);
        self.next_token += 1;
        self.pending.insert(token, pending);
        self.requests.push(DiskRequest { token, op });
    }

    pub(super) fn take_requests(&mut self) -> Vec<DiskRequest> {
        std::mem::take(&mut self.requests)
    }

    /// An operation is done. Returns its purpose.
    pub(super) fn complete(&mut self, token: DiskToken) -> Pending {
        let pending = self
            .pending
            .remove(&token)
            .expect("an operation completes once");
        if let Pending::Write { log_id, .. } = pending {
            let was_writing = self.writing.remove(&log_id);
            assert!(was_writing, "a write-back is listed until it is done");
        }
        if let Pending::Sync { log_id, .. } = pending
            && let Entry::Occupied(mut count) = self.syncing.entry(log_id)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        pending
    }

    /// A log ends at `end` now: see [`Pending::truncate`].
    pub(super) fn truncate(&mut self, log_id: LogId, end: Offset) {
        self.pending
            .values_mut()
            .for_each(|pending| pending.truncate(log_id, end));
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.writing.is_empty()
    }

    pub(super) fn is_writing(&self, log_id: LogId) -> bool {
        self.writing.contains(&log_id)
    }

    pub(super) fn is_syncing(&self, id: LogId) -> bool {
        self.syncing.contains_key(&id)
    }
}
