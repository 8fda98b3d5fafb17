//! Makes one slice of neighbours, so that a query has few files to look into.

use chronik_model::IntoBTree;

use super::pages::{Damaged, Pages, Sink, Stopped};
use super::reader::{Entry, SliceReader};
use super::slice::Slice;
use super::writer::{Origin, SliceWriter};

/// Why a merge has no result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeError {
    /// This one of the slices is damaged.
    Damaged(Slice),
    /// The sink has stopped.
    Stopped,
}

/// One of the slices, at its next term.
struct Part<'a, P> {
    reader: SliceReader<'a, P>,
    /// Blocks of the slices before it.
    first_block: u32,
    next: Option<Entry>,
}

/// Writes one slice for those of [`super::Shelf::next_merge`]. It holds a page of each, and the blocks of one term.
///
/// # Errors
/// See [`MergeError`].
pub fn merge<P: Pages>(
    slices: &[Slice],
    mut open: impl FnMut(&Slice) -> Result<P, Damaged>,
    sink: &mut Sink<'_>,
) -> Result<Slice, MergeError> {
    let expected_bytes = slices.iter().map(Slice::file_bytes).sum();
    let mut writer = SliceWriter::new(joined(slices), expected_bytes, sink);
    let (mut parts, mut first_block) = (Vec::new(), 0);
    for slice in slices {
        let damaged = |Damaged| MergeError::Damaged(slice.clone());
        let opened = open(slice).and_then(|pages| SliceReader::open(slice, pages));
        let mut reader = opened.map_err(damaged)?;
        for block in 0..slice.blocks {
            writer.block(reader.start_of(block).map_err(damaged)?)?;
        }
        reader.go_to_first_entry();
        parts.push(Part {
            next: reader.next_entry().map_err(damaged)?,
            reader,
            first_block,
        });
        first_block += slice.blocks;
    }
    let mut blocks = Vec::new();
    while let Some(term) = parts.iter().filter_map(|it| Some(it.next?.term)).min() {
        blocks.clear();
        for part in &mut parts {
            let taken = part.take(term, &mut blocks);
            taken.map_err(|Damaged| MergeError::Damaged(part.reader.slice().clone()))?;
        }
        writer.term(term, &blocks)?;
    }
    Ok(writer.finish()?)
}

impl<P: Pages> Part<'_, P> {
    /// Adds its blocks of this term, if that is its next one.
    #[inline]
    fn take(&mut self, term: u64, blocks: &mut Vec<u32>) -> Result<(), Damaged> {
        let Some(entry) = self.next.filter(|it| it.term == term) else {
            return Ok(());
        };
        self.reader
            .blocks(entry, |block| blocks.push(self.first_block + block))?;
        self.next = self.reader.next_entry()?;
        match self.next {
            Some(next) if next.term <= term => Err(Damaged),
            Some(_) | None => Ok(()),
        }
    }
}

impl From<Stopped> for MergeError {
    fn from(Stopped: Stopped) -> Self {
        Self::Stopped
    }
}

fn joined(slices: &[Slice]) -> Origin {
    let (Some(first), Some(last)) = (slices.first(), slices.last()) else {
        panic!("a merge has slices");
    };
    assert!(
        slices.is_sorted_by(|one, next| one.offsets.end == next.offsets.start),
        "only neighbours are merged"
    );
    Origin {
        partition: first.partition,
        offsets: first.offsets.start..last.offsets.end,
        epoch: last.epoch,
        facts: slices.iter().flat_map(Slice::facts).copied().into_btree(),
        log_bytes: slices
            .iter()
            .fold(0, |sum, it| sum.saturating_add(it.log_bytes)),
    }
}
