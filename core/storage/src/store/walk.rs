//! The store's own way through a log, batch by batch, from the files and from memory.

use bytes::Bytes;
use chronik_model::Offset;
use chronik_model::batch::{BatchView, batches};

use crate::log::{Bookmark, PartitionLog, Stored};
use crate::request::DiskOp;
use crate::select::{Boundary, Selected};

/// Bytes of one read.
const WALK_BYTES: usize = 512 << 10;

/// A pass of the store over the batches of one log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Walk {
    /// All batches that end below were seen.
    pub(super) at: Offset,
    bookmark: Option<Bookmark>,
    /// Where the log goes on if the read that is under way finds nothing.
    behind_file: Offset,
}

/// What comes next on a walk.
#[derive(Debug)]
pub(super) enum Stride {
    Memory(Vec<Bytes>),
    /// Its result goes to [`Walk::arrived`].
    Disk(DiskOp),
    /// Nothing can be read now.
    Halt,
}

impl Walk {
    pub(super) const fn new(at: Offset) -> Self {
        Self {
            at,
            bookmark: None,
            behind_file: at,
        }
    }

    /// The next batches below `end`.
    pub(super) fn plan(&mut self, log: &PartitionLog, end: Offset) -> Stride {
        let bound = end.min(log.stable_end());
        if self.at >= bound {
            return Stride::Halt;
        }
        let (file, selection) = match log.stored((self.at, bound), WALK_BYTES, self.bookmark) {
            Stored::Memory(pieces) if pieces.is_empty() => return Stride::Halt,
            Stored::Memory(pieces) => return Stride::Memory(pieces),
            Stored::File {
                file, selection, ..
            } => (file, selection),
        };
        let next_segment = log.next_base(file.segment.base_offset).unwrap_or(bound);
        self.behind_file = next_segment.min(bound).min(log.tail_start());
        self.bookmark = Some(Bookmark {
            generation: log.generation,
            segment: file.segment,
            boundary: selection.start,
        });
        Stride::Disk(DiskOp::Read {
            file,
            selection,
            may_pin: false,
        })
    }

    /// The batches of a read, for [`Walk::pass`].
    pub(super) fn arrived(&mut self, selected: Selected) -> Vec<Bytes> {
        if selected.bytes.is_empty() {
            self.at = self.at.max(self.behind_file);
        } else if let Some(bookmark) = &mut self.bookmark {
            bookmark.boundary = Boundary {
                position: selected.position + selected.bytes.len() as u64,
                offset: selected.next_offset,
            };
        }
        vec![selected.bytes]
    }

    /// Shows checked batches to `take`, and goes on behind them.
    pub(super) fn pass(&mut self, pieces: &[Bytes], mut take: impl FnMut(&BatchView<'_>)) {
        for batch in pieces.iter().flat_map(|piece| batches(piece)).flatten() {
            take(&batch);
            self.at = batch.header().next_offset();
        }
    }
}
