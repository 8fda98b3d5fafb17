//! Whether the disk has room for more appends (rule J9).
//!
//! **Invariants:** the promised bytes are the unwritten bytes of all logs. A write that found no space is reported to
//! the store's owner, and retried when the owner asks.

use std::collections::BTreeSet;

use chronik_model::LogId;

/// What the owner of a store has found on the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FreeSpace {
    /// Any log may grow.
    #[default]
    Enough,
    /// Free space is below the reserve, so producers are refused.
    Low {
        /// What the store may still append for coordinators, until it is told anew.
        allowed_bytes: u64,
        /// The same for what compactions of their logs write.
        compaction_bytes: u64,
    },
}

/// What one store knows of the room on its disk.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// Bytes that are appended, but not in the segment files.
    promised_bytes: u64,
    /// What the owner has said last, less what was appended since.
    free: FreeSpace,
    /// A write found no space, and none has succeeded since.
    is_exhausted: bool,
    /// The owner has not heard of the last such write.
    is_unreported: bool,
    /// The last such write has not been retried.
    wants_retry: bool,
    /// The logs without records whose empty file found no space.
    fileless: BTreeSet<LogId>,
}

impl Space {
    /// Whether producers are refused.
    pub(super) const fn is_short(&self) -> bool {
        matches!(self.free, FreeSpace::Low { .. }) || self.is_exhausted
    }

    /// Whether coordinators are refused too.
    pub(super) const fn is_used_up(&self) -> bool {
        matches!(
            self.free,
            FreeSpace::Low {
                allowed_bytes: 0,
                ..
            }
        ) || self.is_exhausted
    }

    /// Whether a compaction may write, which `takes_reserve` or not.
    pub(super) const fn allows_compaction(&self, takes_reserve: bool) -> bool {
        let has_room = match self.free {
            FreeSpace::Enough => true,
            FreeSpace::Low {
                compaction_bytes, ..
            } => takes_reserve && compaction_bytes > 0,
        };
        has_room && !self.is_exhausted
    }

    pub(super) const fn note_compacted(&mut self, bytes: u64) {
        if let FreeSpace::Low {
            compaction_bytes, ..
        } = &mut self.free
        {
            *compaction_bytes = compaction_bytes.saturating_sub(bytes);
        }
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    pub(super) const fn set_free(&mut self, free: FreeSpace) {
        self.free = free;
    }

    /// A segment write found no space.
    pub(super) const fn write_failed(&mut self) {
        (self.is_exhausted, self.is_unreported, self.wants_retry) = (true, true, true);
    }

    /// The empty file that names the end of a log found no space.
    pub(super) fn name_failed(&mut self, log_id: LogId) {
        self.fileless.insert(log_id);
        self.write_failed();
    }

    pub(super) fn take_fileless(&mut self) -> BTreeSet<LogId> {
        std::mem::take(&mut self.fileless)
    }

    /// A write has succeeded, or none is left to retry.
    pub(super) const fn end_exhaustion(&mut self) {
        self.is_exhausted = false;
    }

    pub(super) const fn take_unreported(&mut self) -> bool {
        std::mem::replace(&mut self.is_unreported, false)
    }

    pub(super) const fn take_retry(&mut self) -> bool {
        std::mem::replace(&mut self.wants_retry, false)
    }

    pub(super) const fn promised_bytes(&self) -> u64 {
        self.promised_bytes
    }

    pub(super) const fn promise(&mut self, bytes: u64) {
        self.promised_bytes += bytes;
        if let FreeSpace::Low { allowed_bytes, .. } = &mut self.free {
            *allowed_bytes = allowed_bytes.saturating_sub(bytes);
        }
    }

    /// Promised bytes were written, truncated or deleted.
    pub(super) fn release(&mut self, bytes: u64) {
        assert!(bytes <= self.promised_bytes, "bytes are released once");
        self.promised_bytes -= bytes;
    }
}
