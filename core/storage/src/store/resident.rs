//! The buffers that the tails of a store's logs point into. They are evicted oldest first.
//!
//! **Invariants:** the total is the sum of all buffers. No buffer waits for a truncated offset to be written.

use std::collections::VecDeque;

use chronik_model::{LogId, Offset};

use crate::log::LogSlot;

/// Logs that are written back at a time to free a buffer. Each finished write looks at all of them, and a frame may have thousands.
pub(super) const EVICTED_TOGETHER: usize = 128;

/// A log with batches in a buffer, and the last offset of those.
pub(super) type Share = (LogSlot, LogId, Offset);

/// A frame, or a run that went past the journal.
#[derive(Debug)]
struct Buffer {
    bytes: usize,
    /// Its place in the node's [`Cache::Tail`](chronik_memory::Cache::Tail).
    stamp: u64,
    shares: Vec<Share>,
}

/// The buffers that hold the tails of one store, oldest first.
#[derive(Debug, Default)]
pub(super) struct Resident {
    buffers: VecDeque<Buffer>,
    bytes: usize,
    /// For how many shares all buffers have room.
    share_room: usize,
}

impl Resident {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// What the lists take, without the batches.
    pub(super) fn list_bytes(&self) -> usize {
        self.buffers.capacity() * size_of::<Buffer>() + self.share_room * size_of::<Share>()
    }

    pub(super) fn push(&mut self, bytes: usize, stamp: u64, mut shares: Vec<Share>) {
        assert!(
            shares.is_sorted_by(|one, next| one.0 < next.0),
            "a log has one share of a buffer"
        );
        // The list may have had an entry for each batch.
        if shares.capacity() > 4 * shares.len() {
            shares.shrink_to_fit();
        }
        self.share_room += shares.capacity();
        self.bytes += bytes;
        self.buffers.push_back(Buffer {
            bytes,
            stamp,
            shares,
        });
    }

    #[inline]
    pub(super) fn oldest_stamp(&self) -> Option<u64> {
        self.buffers.front().map(|buffer| buffer.stamp)
    }

    /// The logs that are next to drop the oldest buffer.
    pub(super) fn oldest(&self) -> &[Share] {
        let buffer = self
            .buffers
            .front()
            .expect("resident bytes lie in a buffer");
        buffer
            .shares
            .rchunks(EVICTED_TOGETHER)
            .next()
            .unwrap_or_default()
    }

    /// The shares of the buffers that go next, within an eighth of all bytes.
    pub(super) fn next_oldest(&self) -> impl Iterator<Item = &Share> {
        let mut room = self.bytes / 8;
        let buffers = self.buffers.iter().skip(1).take_while(move |buffer| {
            let fits = buffer.bytes <= room;
            room = room.saturating_sub(buffer.bytes);
            fits
        });
        buffers.flat_map(|buffer| &buffer.shares)
    }

    /// Those logs have dropped the oldest buffer. It goes with its last log.
    pub(super) fn pop(&mut self) {
        let buffer = self.buffers.front_mut().expect("a buffer is evicted once");
        buffer
            .shares
            .truncate(buffer.shares.len().saturating_sub(EVICTED_TOGETHER));
        if buffer.shares.is_empty() {
            self.bytes -= buffer.bytes;
            self.share_room -= buffer.shares.capacity();
            self.buffers.pop_front();
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_of_many_batches_keeps_room_only_for_its_logs() {
        let (mut resident, mut shares) = (Resident::default(), Vec::with_capacity(10_000));
        shares.push((LogSlot(0), LogId(1), Offset::ZERO));
        resident.push(10, 0, shares);
        assert_eq!(resident.share_room, 1);
        resident.pop();
        assert_eq!(resident.share_room, 0);
    }

    #[test]
    fn a_buffer_counts_until_each_of_its_logs_has_dropped_it_once() {
        for count in [0, 1, 128, 300] {
            let shares: Vec<Share> = (0..count)
                .map(|slot| (LogSlot(slot), LogId(1), Offset::ZERO))
                .collect();
            let (mut resident, mut dropped) = (Resident::default(), Vec::new());
            resident.push(10, 0, shares.clone());
            while resident.bytes() > 0 {
                assert!(resident.oldest().len() <= EVICTED_TOGETHER);
                dropped.extend_from_slice(resident.oldest());
                resident.pop();
            }
            dropped.sort_unstable();
            assert_eq!(dropped, shares);
        }
    }
}
