//! A disk with a throughput, and the server's pacer in front of it.
//!
//! It only says how long things take. Reads and writes share the throughput, and are served in the order of their arrival.
//! All bytes here are those of a real disk: see [`Throughput::scale`].

use std::collections::BTreeMap;

use chronik_model::{LogId, Mono};
use chronik_node::DiskLap;
use chronik_storage::journal::format::FRAME_ALIGNMENT;
use chronik_storage::pacer::{MIN_PIECE_BYTES, Pacer};
use chronik_storage::request::DiskOp;

use crate::actor::BrokerId;
use crate::run::Throughput;

/// 3,000 operations per second.
const OPERATION_NS: u64 = 333_333;
/// The way to the volume and back.
const DELAY_NS: u64 = 500_000;

/// The queue of one volume.
#[derive(Debug)]
pub(super) struct Volume {
    scale: u64,
    bytes_per_s: u64,
    file_ns: u64,
    free_at: Mono,
    /// A piece is the time at which it is done.
    pacer: Pacer<Mono>,
    /// Bytes of the first operation of each log that the volume has not been given yet.
    left: BTreeMap<LogId, u64>,
}

impl Volume {
    pub(super) fn new(throughput: Throughput, broker: BrokerId) -> Self {
        let factor = if throughput.faster == Some(broker) {
            2
        } else {
            1
        };
        Self {
            scale: throughput.scale,
            bytes_per_s: throughput.disk_bytes_per_s * factor,
            file_ns: throughput.file_ns,
            free_at: Mono(0),
            pacer: Pacer::default(),
            left: BTreeMap::new(),
        }
    }

    /// Turns simulated bytes into those that they stand for: the rules for slow disks are made for real sizes.
    pub(super) const fn enlarge(&self, lap: &mut DiskLap) {
        lap.durable_bytes *= self.scale;
        lap.read_bytes *= self.scale;
        lap.queued_bytes *= self.scale;
    }

    /// When a commit that begins now is done.
    pub(super) fn commit(&mut self, now: Mono, bytes: u64) -> Mono {
        // Padding stands for no more than itself.
        let padding = bytes.min(FRAME_ALIGNMENT as u64);
        let bytes = (bytes - padding) * self.scale + padding;
        let done = self.submit(now, bytes);
        self.pacer.committed(bytes, done.since(now));
        done
    }

    /// Goes on with the first operation of a log. Returns when to call again, or `None` if it is done.
    pub(super) fn advance(&mut self, now: Mono, op: &DiskOp) -> Option<Mono> {
        let mut left = self.left.remove(&op.log_id()).unwrap_or_else(|| {
            if is_file_work(op) {
                self.free_at = Mono(self.free_at.max(now).0 + self.file_ns);
            }
            // Whatever moves no records costs one operation.
            (record_bytes(op) * self.scale).max(1)
        });
        let mut next = None;
        while left > 0 {
            let bytes = left.min(self.pacer.piece_bytes());
            match self.pacer.blocker(bytes).copied() {
                // The server's readers have turns of their own, however many logs are written.
                Some(_) if matches!(op, DiskOp::Read { .. }) => {
                    (left, next) = (left - bytes, Some(self.submit(now, bytes)));
                    break;
                }
                Some(done) if done <= now => self.pacer.end_oldest(now),
                Some(done) => {
                    next = Some(done);
                    break;
                }
                None => {
                    let done = self.submit(now, bytes);
                    self.pacer.begin(now, done, bytes);
                    (left, next) = (left - bytes, Some(done));
                }
            }
        }
        self.left.extend(next.map(|_| (op.log_id(), left)));
        next
    }

    fn submit(&mut self, now: Mono, bytes: u64) -> Mono {
        let transfer_ns = bytes * 1_000_000_000 / self.bytes_per_s;
        let cost_ns = transfer_ns.max(bytes.div_ceil(MIN_PIECE_BYTES) * OPERATION_NS);
        self.free_at = Mono(self.free_at.max(now).0 + cost_ns);
        Mono(self.free_at.0 + DELAY_NS)
    }
}

/// The bytes that an operation moves, if nothing is in the page cache.
fn record_bytes(op: &DiskOp) -> u64 {
    if let DiskOp::Write { buffers, .. } = op {
        buffers.iter().map(|buffer| buffer.len() as u64).sum()
    } else if let DiskOp::Read { selection, .. } = op {
        selection.most_bytes()
    } else {
        0
    }
}

/// Whether an operation creates or syncs a file.
const fn is_file_work(op: &DiskOp) -> bool {
    matches!(
        op,
        DiskOp::Write { position: 0, .. }
            | DiskOp::Sync { .. }
            | DiskOp::WriteIndex { .. }
            | DiskOp::ReplaceFile { .. }
    )
}
