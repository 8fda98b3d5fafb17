//! When a shard asks one leader, and for which partitions.

use std::collections::BTreeMap;

use chronik_model::{LeaderEpoch, Mono, Offset, TopicPartition};
use chronik_storage::LogSlot;

/// A partition that failed is asked for again after this time, which doubles up to the last. The first one is short: after
/// an election a follower often knows the result a moment before the leader does.
const FIRST_BACKOFF_MS: i64 = 2;
const LAST_BACKOFF_MS: i64 = 500;
/// Up to this back-off a retry replaces the Fetch that waits. Later ones go with the next Fetch.
const URGENT_BACKOFF_MS: i64 = 256;

/// A partition that another node leads.
#[derive(Debug, Clone, Copy)]
pub(super) struct Followed {
    pub(super) slot: LogSlot,
    pub(super) leader_epoch: LeaderEpoch,
    /// The log start that was taken over from this leader.
    pub(super) log_start: Offset,
    pub(super) is_start_durable: bool,
    /// Fetches leave it out until the back-off has passed.
    pub(super) is_paused: bool,
}

impl Followed {
    pub(super) const fn new(slot: LogSlot, leader_epoch: LeaderEpoch) -> Self {
        Self {
            slot,
            leader_epoch,
            log_start: Offset::ZERO,
            is_start_durable: true,
            is_paused: false,
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    pub(super) partitions: BTreeMap<TopicPartition, Followed>,
    /// Number of the last Fetch.
    number: i32,
    /// The Fetch whose answer counts, if there is one.
    awaited: Option<i32>,
    /// That Fetch left out no partition.
    is_complete: bool,
    /// When paused partitions resume.
    resume_at: Option<Mono>,
    backoff_ms: i64,
    has_warned: bool,
}

impl Fetcher {
    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.resume_at
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.awaited.is_some()
    }

    /// The Fetch on its way does not name the partition in this epoch, so a new one replaces it.
    pub(super) fn add(&mut self, partition: TopicPartition, followed: Followed) {
        let known = self.partitions.insert(partition, followed);
        assert!(known.is_none(), "{partition:?} is followed twice");
        (self.awaited, self.backoff_ms) = (None, 0);
        self.resume_if_due(Mono::MAX);
    }

    /// A Fetch leaves. Returns its number.
    pub(super) fn begin(&mut self) -> i32 {
        assert!(self.awaited.is_none(), "one Fetch counts at a time");
        self.number = self.number.wrapping_add(1);
        self.is_complete = self.resume_at.is_none();
        *self.awaited.insert(self.number)
    }

    /// A Fetch is over. Returns whether its answer counts.
    pub(super) fn end(&mut self, number: i32) -> bool {
        self.awaited.take_if(|awaited| *awaited == number).is_some()
    }

    /// An answer is dealt with. If every partition was well, the trouble is over.
    pub(super) const fn note_answer(&mut self) {
        if self.is_complete && self.resume_at.is_none() {
            (self.backoff_ms, self.has_warned) = (0, false);
        }
    }

    /// The line, unless the operator has heard of this trouble already.
    pub(super) fn first_warning(&mut self, line: String) -> Option<String> {
        (!std::mem::replace(&mut self.has_warned, true)).then_some(line)
    }

    pub(super) fn pause(&mut self, now: Mono, partition: TopicPartition) {
        let followed = self.partitions.get_mut(&partition);
        followed.expect("only a followed partition fails").is_paused = true;
        self.back_off(now);
    }

    pub(super) fn pause_all(&mut self, now: Mono) {
        self.set_paused(true);
        self.back_off(now);
    }

    pub(super) fn resume_if_due(&mut self, now: Mono) {
        if self.resume_at.take_if(|due| *due <= now).is_some() {
            self.set_paused(false);
            self.awaited
                .take_if(|_| self.backoff_ms <= URGENT_BACKOFF_MS);
        }
    }

    fn set_paused(&mut self, is_paused: bool) {
        for followed in self.partitions.values_mut() {
            followed.is_paused = is_paused;
        }
    }

    fn back_off(&mut self, now: Mono) {
        if self.resume_at.is_none() {
            self.backoff_ms = (self.backoff_ms * 2).clamp(FIRST_BACKOFF_MS, LAST_BACKOFF_MS);
            self.resume_at = Some(now.plus_ms(self.backoff_ms));
        }
    }
}
