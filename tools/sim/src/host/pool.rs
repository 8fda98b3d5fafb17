//! The disk pool: operations of one log in order, those of different logs side by side.

use std::collections::BTreeMap;

use chronik_model::LogId;
use chronik_model::rng::Rng;
use chronik_sim_disk::{DiskQueue, SimDisk};
use chronik_storage::request::{DiskDone, DiskOp, DiskRequest};

/// The waiting disk operations of one process, in a queue for each log.
/// The first operation of every queue is under way, and what may overtake it.
#[derive(Debug, Default)]
pub(super) struct Pool {
    pub(super) queues: BTreeMap<(u16, LogId), DiskQueue>,
}

impl Pool {
    /// Queues an operation. True when it is the first of its log, and begins now.
    pub(super) fn submit(&mut self, shard: u16, request: DiskRequest) -> bool {
        let queue = self.queues.entry((shard, request.op.log_id()));
        let queue = queue.or_default();
        queue.push(request);
        queue.len() == 1
    }

    /// The oldest operation of a log.
    pub(super) fn first(&self, shard: u16, log: LogId) -> Option<&DiskOp> {
        Some(&self.queues.get(&(shard, log))?.underway().next()?.op)
    }

    /// Carries out an operation of a log; also says whether another one begins now.
    pub(super) fn carry_out(
        &mut self,
        disk: &mut SimDisk,
        shard: u16,
        log: LogId,
        overtakes: impl FnOnce() -> bool,
    ) -> Option<(DiskRequest, DiskDone, bool)> {
        let queue = self.queues.get_mut(&(shard, log))?;
        let request = queue.take(overtakes)?;
        let more = !queue.is_empty();
        if !more {
            self.queues.remove(&(shard, log));
        }
        let done = DiskDone {
            token: request.token,
            result: disk.carry_out(&request.op),
        };
        Some((request, done, more))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }

    /// The process dies in the middle: what is under way is done in part. True when something was.
    pub(super) fn die(&self, disk: &mut SimDisk, rng: &mut Rng) -> bool {
        let underway: Vec<_> = self.queues.values().flat_map(DiskQueue::underway).collect();
        for request in &underway {
            disk.carry_out_in_part(&request.op, rng);
        }
        !underway.is_empty()
    }
}

/// A short name for what an operation does.
pub(super) const fn name(op: &DiskOp) -> &'static str {
    match op {
        DiskOp::Write { .. } => "write",
        DiskOp::Sync { .. } => "sync",
        DiskOp::Read { .. } => "read",
        DiskOp::FindTimestamp { .. } => "timestamp search",
        DiskOp::Compact { .. } => "compaction step",
        DiskOp::WriteIndex { .. } => "index write",
        DiskOp::ReadIndex { .. } => "index read",
        DiskOp::Truncate { .. } => "truncation",
        DiskOp::RemoveSegment { .. } => "removal of a segment",
        DiskOp::ReplaceFile { .. } => "replacement of a file",
        DiskOp::RemoveFile { .. } => "removal of a file",
        DiskOp::RemoveLog { .. } => "removal",
    }
}
