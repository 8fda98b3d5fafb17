//! The settings of a log.

use super::{CompactionConfig, Mode};

/// The settings of a topic that its logs obey.
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `retention.ms`; `None` keeps for ever.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`; `None` keeps all.
    pub retention_bytes: Option<u64>,
    /// `flush.messages`: 1 journals before the acknowledgement.
    pub flush_messages: u64,
    /// `flush.ms` of logs that do not journal.
    pub flush_ms: Option<i64>,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u64,
    /// Whether `cleanup.policy` deletes old segments.
    pub cleanup_delete: bool,
    /// Retention is off only until a restore or a mirror ends.
    pub is_retention_put_off: bool,
    /// How `cleanup.policy` compacts, if it does.
    pub compact: Option<CompactionConfig>,
    /// `remote.storage.enable`: retention and compaction work in the other tier, and leave the segments alone.
    pub is_tiered: bool,
    /// `chronik.search.enable`: each replica reads its own segments.
    pub is_indexed: bool,
}

impl LogConfig {
    /// What a log has before its topic is known: during recovery, where the settings only decide in which
    /// places replayed batches roll to a new segment.
    pub(crate) const UNKNOWN: Self = Self {
        segment_bytes: 1 << 30,
        segment_ms: i64::MAX,
        retention_ms: None,
        retention_bytes: None,
        flush_messages: 1,
        flush_ms: None,
        index_interval_bytes: 4096,
        cleanup_delete: true,
        is_retention_put_off: false,
        compact: None,
        is_tiered: false,
        is_indexed: false,
    };

    /// The mode that `flush.messages` asks for.
    #[must_use]
    pub const fn mode(&self) -> Mode {
        if self.flush_messages <= 1 {
            Mode::Journaled
        } else {
            Mode::Lazy
        }
    }

    /// Age in ms at which a segment closes. Segments of compacted logs close early enough for
    /// `max.compaction.lag.ms`, as the one that takes appends is never compacted.
    #[must_use]
    pub fn roll_ms(&self) -> i64 {
        let lag = self.compact.map_or(i64::MAX, |compact| compact.max_lag_ms);
        self.segment_ms.min(lag)
    }
}
