//! The offsets that a reader of a topic still needs, for which retention and compaction wait.
//!
//! They are metadata, so every replica has them, and no failover loses them.

use super::topic_config::Topic;
use crate::table::TableState;
use crate::{Offset, PartitionIndex};

/// The hold in a [`TableState`], with the bounds that the topic sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicHold {
    /// By partition, the first offset that is needed. Empty without a hold.
    pub offsets: Vec<i64>,
    /// When the reader has set them, in ms since 1970.
    pub timestamp_ms: i64,
    /// For how long they count from then on.
    pub ms: i64,
    /// The most that a partition keeps on a disk for their sake.
    pub bytes: u64,
}

impl TopicHold {
    pub(super) fn of(topic: &Topic<'_>) -> Self {
        Self {
            offsets: Vec::new(),
            timestamp_ms: 0,
            ms: topic.number("chronik.retention.hold.ms"),
            bytes: topic.number("chronik.retention.hold.bytes"),
        }
    }

    /// The hold of this state, within the same bounds.
    #[must_use]
    pub fn of_state(&self, state: &TableState) -> Self {
        Self {
            offsets: state.offsets.clone(),
            timestamp_ms: state.held_ms,
            ..*self
        }
    }

    /// Whether anything is held at the wall time `now_ms`.
    #[must_use]
    pub const fn is_in_force(&self, now_ms: i64) -> bool {
        !self.offsets.is_empty()
            && self.ms > 0
            && self.bytes > 0
            && now_ms.saturating_sub(self.timestamp_ms) < self.ms
    }

    /// The first offset that is held then. The reader has not seen a partition that it does not name, so it needs all of it.
    #[must_use]
    pub fn start(&self, partition: PartitionIndex, now_ms: i64) -> Option<Offset> {
        let index = usize::try_from(partition.0).ok()?;
        (self.is_in_force(now_ms)).then(|| Offset(self.offsets.get(index).copied().unwrap_or(0)))
    }
}
