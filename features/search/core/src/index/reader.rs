//! Reads the terms and blocks of a slice. It believes nothing that the footer does not allow.

use chronik_model::Offset;

use super::pages::{Damaged, PageReader, Pages};
use super::slice::Slice;
use super::terms::TERM_BITS;

/// A reader of the terms and blocks of one slice.
pub(super) struct SliceReader<'a, P> {
    slice: &'a Slice,
    stream: PageReader<P>,
    list: Vec<u8>,
}

/// A term whose blocks come next in the stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) term: u64,
    /// Twice the only block plus one, or twice the bytes of the list.
    head: u32,
}

impl<'a, P: Pages> SliceReader<'a, P> {
    /// Compares the footer: another slice may have taken the name.
    pub(super) fn open(slice: &'a Slice, pages: P) -> Result<Self, Damaged> {
        let mut stream = PageReader::new(pages, slice.seed());
        let (offsets, file_bytes) = (slice.offsets(), slice.file_bytes());
        if Slice::read_footer(slice.partition, offsets, file_bytes, &mut stream)? != *slice {
            return Err(Damaged);
        }
        Ok(Self {
            slice,
            stream,
            list: Vec::new(),
        })
    }

    pub(super) const fn slice(&self) -> &'a Slice {
        self.slice
    }

    /// Pages that were read so far.
    pub(super) const fn reads(&self) -> usize {
        self.stream.reads
    }

    /// The first offset of a block. Behind the last block it is the end of the slice.
    pub(super) fn start_of(&mut self, block: u32) -> Result<Offset, Damaged> {
        if block >= self.slice.blocks {
            return Ok(self.slice.offsets.end);
        }
        self.stream.position = 8 * u64::from(block);
        let start = Offset(i64::from_le_bytes(self.stream.array()?));
        self.slice
            .offsets
            .contains(&start)
            .then_some(start)
            .ok_or(Damaged)
    }

    /// Gives the blocks of a term.
    pub(super) fn find(&mut self, term: u64, each: impl FnMut(u32)) -> Result<(), Damaged> {
        if term >> TERM_BITS != 0 {
            return Ok(());
        }
        self.stream.position = u64::from(self.slice.terms_end) + 4 * self.slice.bucket_of(term);
        self.stream.position = u32::from_le_bytes(self.stream.array()?).into();
        while let Some(entry) = self.next_entry()?.filter(|it| it.term <= term) {
            if entry.term == term {
                return self.blocks(entry, each);
            }
            self.stream.position += u64::from(entry.list_bytes());
        }
        Ok(())
    }

    pub(super) const fn go_to_first_entry(&mut self) {
        self.stream.position = self.slice.terms_start();
    }

    /// [`Self::blocks`] has to follow before the next entry.
    #[inline]
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>, Damaged> {
        if self.stream.position >= self.slice.terms_end.into() {
            return Ok(None);
        }
        let [a, b, c, d, e] = self.stream.array()?;
        let term = u64::from_le_bytes([a, b, c, d, e, 0, 0, 0]);
        let head = varint(|| self.stream.array().map(|[byte]| byte))?;
        Ok(Some(Entry { term, head }))
    }

    /// Gives the blocks of the entry that was just read. They rise.
    #[inline]
    pub(super) fn blocks(
        &mut self,
        entry: Entry,
        mut each: impl FnMut(u32),
    ) -> Result<(), Damaged> {
        let count = self.slice.blocks;
        let mut give = |block| (block < count).then(|| each(block)).ok_or(Damaged);
        if entry.head & 1 == 1 {
            return give(entry.head >> 1);
        }
        // A step over n blocks takes n bytes at most.
        if entry.list_bytes() > count {
            return Err(Damaged);
        }
        self.list.resize(entry.list_bytes() as usize, 0);
        self.stream.fill(&mut self.list)?;
        let (mut bytes, mut before) = (self.list.iter(), None);
        while bytes.len() > 0 {
            let block = before.unwrap_or(0) + varint(|| bytes.next().copied().ok_or(Damaged))?;
            if before.replace(block) == Some(block) {
                return Err(Damaged);
            }
            give(block)?;
        }
        Ok(())
    }
}

impl Entry {
    const fn list_bytes(self) -> u32 {
        if self.head & 1 == 1 {
            0
        } else {
            self.head >> 1
        }
    }
}

/// A number of 28 bits at most.
#[inline]
fn varint(mut next: impl FnMut() -> Result<u8, Damaged>) -> Result<u32, Damaged> {
    let mut number = 0;
    for shift in [0, 7, 14, 21] {
        let byte = next()?;
        number |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(Damaged)
}
