//! Where batches lie, for a reader on another thread that opens the files itself.
//!
//! What it reads belongs to the log if the log's generation is the same afterwards.

use bytes::Bytes;
use chronik_model::Offset;

use super::{FileKey, PartitionLog, SegmentId};
use crate::select::{Boundary, Selection};

/// The next batches of a log.
#[derive(Debug)]
pub enum Stored {
    /// In memory; a piece may hold several. There are none while a file is still to be cut.
    Memory(Vec<Bytes>),
    /// In a segment.
    File {
        /// The segment.
        file: FileKey,
        /// What to read of it.
        selection: Selection,
        /// Where the log goes on if the selection is empty. `None` if that is not known yet.
        next_segment: Option<Offset>,
    },
}

/// Where such a reader has stopped. It spares the search for a batch in a segment whose index is not in memory.
#[derive(Debug, Clone, Copy)]
pub struct Bookmark {
    /// The generation of the log at that read.
    pub generation: u32,
    /// The segment that was read.
    pub segment: SegmentId,
    /// Behind the last batch that was used.
    pub boundary: Boundary,
}

impl PartitionLog {
    /// The batches from the one that holds `from` on that end before `bound`: about `max_bytes`, and one at least. Both
    /// offsets lie between the log start and the stable end.
    #[must_use]
    pub fn stored(
        &self,
        (from, bound): (Offset, Offset),
        max_bytes: usize,
        bookmark: Option<Bookmark>,
    ) -> Stored {
        if !self.cuts.is_empty() {
            return Stored::Memory(Vec::new());
        }
        if from >= self.tail_start() {
            return Stored::Memory(self.in_tail(from, bound, max_bytes));
        }
        let segment = self.segment_of(from).expect("a log has a segment");
        let floor = segment.index.floor(from, segment.base_offset);
        let marked = bookmark
            .filter(|it| it.generation == self.generation && it.segment == segment.id())
            .map(|it| it.boundary)
            .filter(|it| (floor.offset..=from).contains(&it.offset));
        let mut bases = self.segments.iter().map(|later| later.base_offset);
        let next = bases.find(|base| *base > segment.base_offset);
        Stored::File {
            file: self.file_of(segment.id()),
            selection: Selection {
                from,
                bound,
                start: marked.unwrap_or(floor),
                end_position: segment.written_bytes,
                offsets: self.offsets_of(segment),
                max_bytes,
                at_least_one: true,
            },
            next_segment: next.filter(|next| *next <= bound && segment.unwritten_bytes() == 0),
        }
    }

    fn in_tail(&self, mut from: Offset, bound: Offset, mut room: usize) -> Vec<Bytes> {
        let mut pieces = Vec::new();
        for run in self.tail.readable(from) {
            let (piece, next) = run.select(from, bound, room, pieces.is_empty());
            (from, room) = (next, room.saturating_sub(piece.len()));
            pieces.extend(Some(piece).filter(|it| !it.is_empty()));
            if next <= run.last_offset {
                break;
            }
        }
        pieces
    }
}
