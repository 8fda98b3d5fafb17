//! What one step of the coordinator has at hand.

use chronik_model::Now;
use chronik_model::rng::Rng;

use crate::group::Group;
use crate::group::config::GroupConfig;
use crate::group::response::GroupResponse;
use crate::group::timers::{TimerKey, Timers};
use crate::outcome::{Outcome, Record, Waiter};
use crate::topics::Topics;

/// Bytes that a batch needs besides its records.
const BATCH_OVERHEAD_BYTES: usize = 64;
/// Most bytes that a record needs in a batch besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// All that a group may use in a step besides its own state.
pub(crate) struct Step<'a> {
    /// The time.
    pub(crate) now: Now,
    /// The topics.
    pub(crate) topics: &'a dyn Topics,
    /// The outcome.
    pub(crate) out: &'a mut Outcome<GroupResponse>,
    /// The settings.
    pub(crate) config: &'a GroupConfig,
    /// The timers of all groups.
    pub(crate) timers: &'a mut Timers,
    /// Makes the ids of members.
    pub(crate) rng: &'a mut Rng,
    /// A group that changes its protocol leaves here what it has become.
    pub(crate) successor: Option<Box<dyn Group>>,
}

impl Step<'_> {
    /// Answers `waiter`.
    pub(crate) fn reply(&mut self, waiter: Waiter, response: GroupResponse) {
        self.out.replies.push((waiter, response));
    }

    /// Makes `key` due in `after_ms` from now.
    pub(crate) fn set_timer(&mut self, key: TimerKey, after_ms: impl Into<i64>) {
        self.timers.set(key, self.now.mono.plus_ms(after_ms.into()));
    }

    /// Whether a batch has room for `record` alone. One that has none must not take effect.
    pub(crate) fn fits(&self, record: &Record) -> bool {
        batch_bytes(std::slice::from_ref(record)) <= self.config.max_batch_bytes
    }

    /// Whether the batch of this step has room for `records`.
    pub(crate) fn has_room_for<'r>(&self, records: impl IntoIterator<Item = &'r Record>) -> bool {
        let bytes = records.into_iter().map(record_bytes);
        bytes.fold(batch_bytes(&self.out.records), usize::saturating_add)
            <= self.config.max_batch_bytes
    }
}

/// No batch of `records` is larger than this, in bytes.
pub(crate) fn batch_bytes(records: &[Record]) -> usize {
    records
        .iter()
        .map(record_bytes)
        .fold(BATCH_OVERHEAD_BYTES, usize::saturating_add)
}

/// No record takes more than this of a batch, in bytes.
pub(crate) fn record_bytes(record: &Record) -> usize {
    let value = record.value.as_ref().map_or(0, bytes::Bytes::len);
    record.key.len() + value + RECORD_OVERHEAD_BYTES
}
