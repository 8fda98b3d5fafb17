//! Whether a start would know which partition a log id stands for (rule J6).
//!
//! **Invariant:** before the journal gets an operation of a log, it has the log's OPEN, or the log has a file.

use super::PartitionLog;

/// Where the meaning of a log id is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    /// Nowhere: nothing of the log was ever journaled.
    Unopened,
    /// In the journal, or in the name of the log's directory.
    Named,
    /// In checkpoints only, which may be lost.
    Checkpointed,
}

impl PartitionLog {
    /// Whether anything of the log was ever journaled.
    pub(crate) fn is_opened(&self) -> bool {
        self.naming != Naming::Unopened
    }

    /// A start has found the log.
    pub(crate) const fn note_recovered(&mut self) {
        self.naming = Naming::Named;
    }

    /// Whether the caller has to journal an OPEN before the next operation.
    pub(crate) fn take_open_due(&mut self) -> bool {
        std::mem::replace(&mut self.naming, Naming::Named) != Naming::Named
    }

    /// The journal drops the log's OPEN. Returns whether another one is needed, because the log has no file.
    pub(crate) fn note_open_trimmed(&mut self) -> bool {
        let is_needed = self.is_opened() && self.unwritten_file().is_some();
        if is_needed {
            self.naming = Naming::Checkpointed;
        }
        is_needed
    }
}
