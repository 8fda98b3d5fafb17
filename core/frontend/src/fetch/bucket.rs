//! A Fetch whose records are on their way from the bucket (KIP-405).
//!
//! It is answered as soon as it has anything to give. With nothing it waits up to `remote.fetch.max.wait.ms`, even if its
//! own wait is shorter. The loads go on when it ends.

use chronik_messages::{FetchedPart, InBucket, ShardId, Ticket};
use chronik_model::Mono;

use super::FetchSlot;
use crate::Timers;

impl FetchSlot {
    /// A round has ended in which a shard may have turned to the bucket. Returns such a shard.
    #[cold]
    pub(super) fn wait_for_bucket(
        &mut self,
        ticket: Ticket,
        until: Mono,
        timers: &mut Timers,
    ) -> Option<ShardId> {
        if let Some(own) = self.prolong(until) {
            timers.disarm(own, ticket);
            timers.arm(until, ticket);
        }
        self.bucket_shard()
    }

    /// A shard that has turned to the bucket in the last round.
    fn bucket_shard(&self) -> Option<ShardId> {
        let is_of_bucket = |found: &FetchedPart| found.bucket != InBucket::No;
        let mut parts = self.wanted.iter().zip(&self.found);
        let (wanted, _) = parts.find(|(_, found)| found.as_ref().is_some_and(is_of_bucket))?;
        Some(ShardId::of(wanted.partition?, self.shard_count))
    }

    /// Waits up to `until` if there is nothing but loads. Returns the deadline that this replaces. It happens once.
    fn prolong(&mut self, until: Mono) -> Option<Mono> {
        let mut parts = self.found.iter().flatten();
        let is_loading = parts.any(|part| part.bucket == InBucket::Loading);
        if !is_loading || self.bytes() > 0 || std::mem::replace(&mut self.is_wait_final, true) {
            return None;
        }
        let is_watching = self.watches && !self.expired;
        self.min_bytes = self.min_bytes.max(1);
        if is_watching && self.deadline >= Some(until) {
            return None;
        }
        // The shards watch from the next round on.
        self.moved |= !is_watching;
        (self.watches, self.expired, self.min_bytes) = (true, false, 1);
        self.deadline.replace(until)
    }
}
