//! The offsets that a reader of a topic still needs, for which retention and compaction wait.
//!
//! They are a setting, so every replica has them with its metadata, and no failover loses them.

use super::TopicTable;
use super::topic_config::Topic;
use super::validate::list_items;
use crate::{Offset, PartitionIndex};

/// The effective values of `chronik.retention.hold.*`.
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
    /// The key of [`Self::offsets`].
    pub const OFFSETS: &str = "chronik.retention.hold.offsets";
    /// The key of [`Self::timestamp_ms`].
    pub const TIMESTAMP: &str = "chronik.retention.hold.timestamp";

    pub(super) fn of(topic: &Topic<'_>) -> Self {
        Self {
            offsets: list_items(&topic.text(Self::OFFSETS))
                .map(|it| it.parse().unwrap_or(0))
                .collect(),
            timestamp_ms: topic.number(Self::TIMESTAMP),
            ms: topic.number("chronik.retention.hold.ms"),
            bytes: topic.number("chronik.retention.hold.bytes"),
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

/// Whether a topic key has the state of a reader, and not the choice of an operator.
///
/// Such a key is described only on request, has no history, and outlasts a request that replaces all settings. So no tool copies it
/// to another topic, or removes it as drift.
#[must_use]
pub fn is_state_key(name: &str) -> bool {
    [
        TopicHold::OFFSETS,
        TopicHold::TIMESTAMP,
        TopicTable::ID,
        TopicTable::FLUSH,
        super::UNSET_DEFAULTS,
    ]
    .contains(&name)
}
