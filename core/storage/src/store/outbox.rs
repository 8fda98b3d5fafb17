//! The disk operations of a store, from request to completion.
//!
//! **Invariants:** each operation completes once. A log has at most one write-back under way.

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;

use chronik_model::{IntoBTree, LogId, Offset};
use rustc_hash::{FxHashMap, FxHashSet};

use super::Pending;
use crate::log::LogSlot;
use crate::request::{DiskOp, DiskRequest, DiskToken, Priority};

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
    /// The reads of batches under way, each with the most that it covers.
    reading: FxHashMap<DiskToken, u64>,
    /// The writes and syncs that an acknowledgement waits for.
    awaited: BTreeSet<DiskToken>,
    /// By log: its newest other write or sync.
    unhurried: FxHashMap<LogId, DiskToken>,
    /// See [`Outbox::hurry`]. The host has not taken these yet.
    hurried: Vec<LogId>,
    next_token: u64,
}

impl Outbox {
    pub(super) fn request(
        &mut self,
        op: DiskOp,
        pending: Pending,
        priority: Priority,
        is_awaited: bool,
    ) {
        if let Pending::Write { log_id, .. } = pending {
            let is_only = self.writing.insert(log_id);
            assert!(is_only, "a log has one write-back at a time");
        }
        if let Pending::Sync { log_id, .. } = pending {
            *self.syncing.entry(log_id).or_default() += 1;
        }
        let token = DiskToken(self.next_token);
        self.next_token += 1;
        if let Pending::Write { log_id, .. } | Pending::Sync { log_id, .. } = pending {
            if is_awaited {
                self.awaited.insert(token);
            } else {
                self.unhurried.insert(log_id, token);
            }
        }
        if let DiskOp::Read { selection, .. } = &op {
            self.reading.insert(token, selection.most_bytes());
        }
        self.pending.insert(token, pending);
        self.requests.push(DiskRequest {
            token,
            op,
            priority,
        });
    }

    /// An acknowledgement waits for what the log has asked for already.
    pub(super) fn hurry(&mut self, log_id: LogId) {
        if let Some(token) = self.unhurried.remove(&log_id) {
            self.hurried.push(log_id);
            (self.awaited).extend(self.pending.contains_key(&token).then_some(token));
        }
    }

    #[inline]
    pub(super) fn oldest_awaited(&self) -> Option<DiskToken> {
        self.awaited.first().copied()
    }

    pub(super) fn newest_awaited(&self) -> Option<DiskToken> {
        self.awaited.last().copied()
    }

    /// The logs whose writes or syncs an acknowledgement waits for.
    pub(super) fn awaited_logs(&self) -> BTreeSet<LogSlot> {
        let slots = self.awaited.iter().filter_map(|token| {
            let (Pending::Write { slot, .. } | Pending::Sync { slot, .. }) =
                self.pending.get(token)?
            else {
                return None;
            };
            Some(*slot)
        });
        slots.into_btree()
    }

    pub(super) fn reading_bytes(&self) -> u64 {
        self.reading.values().sum()
    }

    pub(super) fn take_hurried(&mut self) -> Vec<LogId> {
        std::mem::take(&mut self.hurried)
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
        self.reading.remove(&token);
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
        if let Pending::Write { log_id, .. } | Pending::Sync { log_id, .. } = pending {
            self.awaited.remove(&token);
            if !self.is_writing(log_id) && !self.is_syncing(log_id) {
                self.unhurried.remove(&log_id);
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
