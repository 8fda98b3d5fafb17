//! Committed offsets.

mod commit;
mod delete;
mod fetch;
mod pending;
pub(crate) mod record;
mod store;
mod transactional;

use chronik_model::ErrorCode;

use super::Step;
use super::request::{CommitOffsets, CommittedPartition, OffsetsFence};
pub(crate) use pending::Pending;
pub(crate) use store::{GroupOffsets, Offsets};

/// What a group decides about its offsets: who may commit, fetch and delete them, and when they expire. Each check returns
/// the code that refuses the request.
pub(crate) trait OffsetRules {
    /// Whether members are known to read `topic`, or may be.
    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// From when on the retention of an offset counts that was committed at `commit_ms`; none while
    /// offsets of this group do not expire.
    fn retention_base_ms(&self, commit_ms: i64) -> Option<i64>;

    /// Checks a whole OffsetCommit. It may count as a heartbeat.
    fn admit_commit(&self, step: &mut Step<'_>, request: &CommitOffsets) -> Result<(), ErrorCode>;

    /// Checks the member that a TxnOffsetCommit names. That request may come during a rebalance, and is no heartbeat.
    fn check_transactional_commit(&self, fence: &OffsetsFence) -> Result<(), ErrorCode>;

    /// Checks one partition of a commit that has passed as a whole.
    fn check_commit_partition(
        &self,
        _fence: &OffsetsFence,
        _partition: &CommittedPartition,
    ) -> Result<(), ErrorCode> {
        Ok(())
    }

    /// Checks an OffsetFetch that says who asks.
    fn check_fetch(&self, _fence: &OffsetsFence) -> Result<(), ErrorCode> {
        Ok(())
    }

    /// Checks a whole OffsetDelete.
    fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        Ok(())
    }
}
