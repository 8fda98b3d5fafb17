//! Frames while they are filled, written, and kept as the hot tail.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use chronik_model::LogId;

use super::format::{FRAME_ALIGNMENT, FRAME_HEADER_BYTES};
use super::operation::{Operation, extend_append};
use crate::log::LogSlot;
use crate::log::placement::Placement;

/// Bytes allocated at once for frames; a larger batch gets a chunk of its own.
pub const CHUNK_BYTES: usize = 1 << 20;
/// What is left of a chunk below this is given up rather than filled with tiny frames.
const MIN_REMAINDER_BYTES: usize = 16 << 10;

/// Batches inside a frame that follow each other in their segment. They lie back to back in the frame too, so that one
/// slice of it is what readers get and what the segment takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrameEntry {
    /// The log, by identity.
    pub log_id: LogId,
    /// The log, by place in its store.
    pub slot: LogSlot,
    /// Where the batches lie in the frame.
    pub range: Range<usize>,
    /// Where they stand in their log.
    pub placement: Placement,
    /// How many there are.
    pub batches: u64,
}

impl FrameEntry {
    /// Whether a batch that is put behind the entry in the frame is behind it in the segment too.
    fn is_followed_by(&self, log_id: LogId, next: &Placement) -> bool {
        self.log_id == log_id && self.placement.is_followed_by(self.range.len(), next)
    }
}

/// The frame that a shard fills until the journal takes it.
///
/// ```text
/// chunk   |<- header space ->|<- operations ... ->|<- padding ->|<- next frame ...
///         ^ 4 KiB boundary                                      ^ 4 KiB boundary
/// ```
#[derive(Debug)]
pub struct OpenFrame {
    chunk: BytesMut,
    chunk_bytes: usize,
    entries: Vec<FrameEntry>,
    controls: Vec<u64>,
    vouched_bytes: u64,
    full: Vec<SealedFrame>,
}

/// A frame that is complete but for its header, which the journal writes.
#[derive(Debug)]
pub struct SealedFrame {
    /// Header space, operations and padding.
    pub bytes: BytesMut,
    /// Bytes of the operations.
    pub operation_bytes: usize,
    /// The batches in it, in order.
    pub entries: Vec<FrameEntry>,
    /// Tokens of control operations in it, told when it is durable.
    pub controls: Vec<u64>,
    /// Bytes in segments of which only its recovery points say that they are durable.
    pub vouched_bytes: u64,
}

impl SealedFrame {
    /// How many batches it has.
    #[must_use]
    pub fn batches(&self) -> u64 {
        self.entries.iter().map(|entry| entry.batches).sum()
    }
}

/// A frame that has its place in the ring, and is not durable yet.
#[derive(Debug)]
pub struct WritingFrame {
    /// Header, operations and padding, shared with the write.
    pub bytes: Bytes,
    /// The batches in it.
    pub entries: Vec<FrameEntry>,
}

/// A frame that is durable.
#[derive(Debug)]
pub struct CommittedFrame {
    /// Its number in the chain.
    pub sequence: u64,
    /// Header, operations and padding: the hot tail slices its batches out of here.
    pub bytes: Bytes,
    /// The batches in it.
    pub entries: Vec<FrameEntry>,
    /// Tokens of the control operations in it.
    pub controls: Vec<u64>,
}

impl Default for OpenFrame {
    fn default() -> Self {
        Self::new(CHUNK_BYTES)
    }
}

impl OpenFrame {
    /// One that closes frames before they have `chunk_bytes`, but for a batch that is larger.
    #[must_use]
    pub fn new(chunk_bytes: usize) -> Self {
        Self {
            chunk: BytesMut::new(),
            chunk_bytes,
            entries: Vec::new(),
            controls: Vec::new(),
            vouched_bytes: 0,
            full: Vec::new(),
        }
    }

    /// Whether nothing waits for the journal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunk.len() <= FRAME_HEADER_BYTES && self.full.is_empty()
    }

    /// Bytes that wait for the journal.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let full: usize = self.full.iter().map(|frame| frame.bytes.len()).sum();
        full + self.chunk.len()
    }

    /// Copies one batch in and returns its bytes for patching.
    pub fn append(
        &mut self,
        (slot, log_id): (LogSlot, LogId),
        placement: Placement,
        batch: &[u8],
    ) -> &mut [u8] {
        self.make_room(batch.len());
        let end = self.chunk.len();
        let last = self.entries.last_mut();
        let last = last.filter(|last| last.range.end == end);
        match last.filter(|last| last.is_followed_by(log_id, &placement)) {
            Some(last) => {
                let last_offset = placement.last_offset;
                extend_append(&mut self.chunk, last.range.start, last_offset, batch);
                last.range.end = self.chunk.len();
                last.placement.last_offset = last_offset;
                last.batches += 1;
            }
            None => {
                let operation = Operation::Append {
                    base_offset: placement.base_offset,
                    last_offset: placement.last_offset,
                    batches: batch,
                };
                operation.write(log_id, &mut self.chunk);
                self.entries.push(FrameEntry {
                    log_id,
                    slot,
                    range: self.chunk.len() - batch.len()..self.chunk.len(),
                    placement,
                    batches: 1,
                });
            }
        }
        let start = self.chunk.len() - batch.len();
        self.chunk
            .get_mut(start..)
            .expect("the batch was just copied")
    }

    /// Adds an operation without a batch; `token` comes back when it is durable.
    pub fn control(&mut self, log_id: LogId, operation: &Operation<'_>, token: Option<u64>) {
        self.make_room(operation.state_bytes());
        operation.write(log_id, &mut self.chunk);
        self.controls.extend(token);
    }

    /// Has `token` told when what was added last is durable.
    pub fn tell(&mut self, token: u64) {
        assert!(
            self.chunk.len() > FRAME_HEADER_BYTES,
            "a token follows its operation"
        );
        self.controls.push(token);
    }

    /// The recovery point that was added last commits so many bytes in bulk.
    pub const fn vouch(&mut self, bytes: u64) {
        self.vouched_bytes += bytes;
    }

    /// Takes everything that waits, in order.
    pub fn seal(&mut self) -> Vec<SealedFrame> {
        self.close();
        std::mem::take(&mut self.full)
    }

    fn make_room(&mut self, batch_bytes: usize) {
        // An operation's own header and a directory name fit in one block.
        let needed = batch_bytes + FRAME_ALIGNMENT;
        if self.chunk.is_empty() {
            self.start(needed);
        } else if self.chunk.capacity() - self.chunk.len() < needed + FRAME_ALIGNMENT {
            self.close();
            self.start(needed);
        }
    }

    fn start(&mut self, needed: usize) {
        assert!(
            self.entries.is_empty() && self.controls.is_empty(),
            "batches and tokens leave with their own frame"
        );
        let needed = needed + FRAME_HEADER_BYTES + FRAME_ALIGNMENT;
        if self.chunk.capacity() < needed.max(MIN_REMAINDER_BYTES) {
            let bytes = needed.max(self.chunk_bytes);
            self.chunk = BytesMut::with_capacity(bytes.next_multiple_of(FRAME_ALIGNMENT));
        }
        self.chunk.resize(FRAME_HEADER_BYTES, 0);
    }

    fn close(&mut self) {
        if self.chunk.len() <= FRAME_HEADER_BYTES {
            return;
        }
        let operation_bytes = self.chunk.len() - FRAME_HEADER_BYTES;
        self.chunk
            .resize(self.chunk.len().next_multiple_of(FRAME_ALIGNMENT), 0);
        // The next frame is likely to take as many.
        let next_entries = Vec::with_capacity(self.entries.len());
        self.full.push(SealedFrame {
            bytes: self.chunk.split(),
            operation_bytes,
            entries: std::mem::replace(&mut self.entries, next_entries),
            controls: std::mem::take(&mut self.controls),
            vouched_bytes: std::mem::take(&mut self.vouched_bytes),
        });
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::Offset;

    use super::*;
    use crate::journal::operation::Operations;

    /// Appends a batch of one record at a place.
    fn append(frame: &mut OpenFrame, offset: i64, (segment, position): (i64, u64), batch: &[u8]) {
        let placement = Placement {
            base_offset: Offset(offset),
            last_offset: Offset(offset),
            segment: Offset(segment),
            position,
            generation: 0,
        };
        let copied = frame.append((LogSlot(0), LogId(1)), placement, batch);
        assert_eq!(copied, batch);
    }

    #[test]
    fn frames_fill_whole_blocks() {
        let mut frame = OpenFrame::default();
        for size in [1, 5000, CHUNK_BYTES, 3 * CHUNK_BYTES, 10] {
            append(&mut frame, 0, (0, 0), &vec![7; size]);
            append(&mut frame, 0, (0, 0), &[8; 100]);
            let sealed = frame.seal();
            assert!(!sealed.is_empty());
            for sealed in sealed {
                assert_eq!(sealed.bytes.len() % FRAME_ALIGNMENT, 0);
                for entry in &sealed.entries {
                    let batch = &sealed.bytes[entry.range.clone()];
                    assert!(batch.iter().all(|byte| *byte == 7 || *byte == 8));
                }
            }
            assert!(frame.is_empty());
        }
    }

    #[test]
    fn batches_that_follow_each_other_are_one_entry() {
        let mut frame = OpenFrame::default();
        append(&mut frame, 5, (0, 100), b"one");
        append(&mut frame, 6, (0, 103), b"three");
        // Another segment, a gap in the file, a gap in the offsets, and something else in between.
        append(&mut frame, 7, (7, 108), b"new");
        append(&mut frame, 8, (7, 112), b"gap");
        append(&mut frame, 10, (7, 115), b"later");
        frame.control(LogId(1), &Operation::Delete, None);
        append(&mut frame, 11, (7, 120), b"behind");
        let sealed = frame.seal().remove(0);
        let entries = sealed.entries.iter();
        let found: Vec<_> = entries
            .map(|entry| (entry.batches, &sealed.bytes[entry.range.clone()]))
            .collect();
        let expected: [(u64, &[u8]); 5] = [
            (2, b"onethree"),
            (1, b"new"),
            (1, b"gap"),
            (1, b"later"),
            (1, b"behind"),
        ];
        assert_eq!(found, expected);
        let operations = &sealed.bytes[FRAME_HEADER_BYTES..][..sealed.operation_bytes];
        let first = Operations::new(operations).next().unwrap();
        let append = Operation::Append {
            base_offset: Offset(5),
            last_offset: Offset(6),
            batches: b"onethree",
        };
        assert_eq!(first, Ok((LogId(1), append)));
    }
}
