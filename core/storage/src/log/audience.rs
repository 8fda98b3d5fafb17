//! Whether anybody is going to read a log's new bytes from its segments (rule J34).

use super::{Mode, PartitionLog};

/// Who reads a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// It leads, so consumers and followers may come at any time.
    Anybody,
    /// It follows, and has not been read since it began to.
    Nobody,
    /// It follows, and consumers of its rack read it.
    Consumers,
}

impl Audience {
    /// The log has got a batch from its leader.
    pub(crate) fn note_copy(&mut self) {
        if *self == Self::Anybody {
            *self = Self::Nobody;
        }
    }

    /// Batches of the log are read.
    pub(crate) fn note_read(&mut self) {
        if *self == Self::Nobody {
            *self = Self::Consumers;
        }
    }
}

impl PartitionLog {
    /// Whether its bytes may leave the page cache. Each replica of a compacted or indexed log reads its own segments, and so
    /// does a coordinator that takes over. A lazy log acknowledges from the page cache.
    pub(crate) fn is_unread(&self) -> bool {
        self.audience == Audience::Nobody
            && self.config.compact.is_none()
            && !self.config.is_indexed
            && self.mode == Mode::Journaled
    }
}
