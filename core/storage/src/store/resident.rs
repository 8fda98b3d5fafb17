//! The buffers that the tails of a store's logs point into. They are evicted oldest first.
//!
//! **Invariants:** the total is the sum of all buffers. No buffer waits for a truncated offset to be written.

use std::collections::VecDeque;

use chronik_model::{LogId, Offset};

use crate::log::LogSlot;

/// A log with batches in a buffer, and the last offset of those.
pub(super) type Share = (LogSlot, LogId, Offset);

/// A frame, or a run that went past the journal.
#[derive(Debug)]
struct Buffer {
    bytes: usize,
    shares: Vec<Share>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Resident {
    buffers: VecDeque<Buffer>,
    bytes: usize,
}

impl Resident {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, bytes: usize, shares: Vec<Share>) {
        assert!(
            shares.is_sorted_by(|one, next| one.0 < next.0),
            "a log has one share of a buffer"
        );
        self.bytes += bytes;
        self.buffers.push_back(Buffer { bytes, shares });
    }

    /// The logs that use the oldest buffer.
    pub(super) fn oldest(&self) -> &[Share] {
        &self
            .buffers
            .front()
            .expect("resident bytes lie in a buffer")
            .shares
    }

    /// The logs have dropped the oldest buffer.
    pub(super) fn pop(&mut self) {
        self.bytes -= self
            .buffers
            .pop_front()
            .expect("a buffer is evicted once")
            .bytes;
    }

    /// A log ends at `end` now.
    pub(super) fn truncate(&mut self, log_id: LogId, end: Offset) {
        for buffer in &mut self.buffers {
            buffer
                .shares
                .retain(|(_, other, last)| *other != log_id || *last < end);
        }
    }

    pub(super) fn adds_up(&self) -> bool {
        self.bytes
            == self
                .buffers
                .iter()
                .map(|buffer| buffer.bytes)
                .sum::<usize>()
    }
}
