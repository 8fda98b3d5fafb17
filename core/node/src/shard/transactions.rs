//! The way of markers to their partitions.

use chronik_coordinator::Markers;
use chronik_model::LeaderEpoch;

use super::Shard;

impl Shard {
    pub(in crate::shard) fn deliver_markers(&mut self, _job: u64, _: LeaderEpoch, _: Markers) {}

    pub(in crate::shard) fn cancel_markers(&mut self, _job: u64) {}
}
