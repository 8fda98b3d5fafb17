//! A file of pages with a checksum each, read and written as one stream of bytes.

/// Bytes of a page, its checksum included.
pub const PAGE_BYTES: usize = 4_096;
/// Bytes of the stream in one page.
pub(super) const PAYLOAD_BYTES: usize = PAGE_BYTES - 4;

/// One page as it is stored.
pub type Page = [u8; PAGE_BYTES];

/// Takes the pages of a new file in order.
pub type Sink<'a> = dyn FnMut(&Page) -> Result<(), Stopped> + 'a;

/// A file that is read page by page.
pub trait Pages {
    /// Fills in the page with this number, counted from 0.
    ///
    /// # Errors
    /// The file does not have it, or can not be read.
    fn read(&mut self, number: u64, page: &mut Page) -> Result<(), Damaged>;
}

/// A file is not the slice that it should be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Damaged;

/// A sink takes no more pages. Its owner knows why.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stopped;

/// Cuts a stream into pages.
pub(super) struct PageWriter<'a> {
    sink: &'a mut Sink<'a>,
    seed: u32,
    page: Page,
    position: u64,
}

/// Reads the stream. No byte leaves before the checksum of its page was compared.
pub(super) struct PageReader<P> {
    pages: P,
    seed: u32,
    page: Box<Page>,
    /// The number of that page, if it is sound.
    loaded: Option<u64>,
    /// The next byte of the stream.
    pub(super) position: u64,
    /// Pages that were read so far.
    pub(super) reads: usize,
}

impl<'a> PageWriter<'a> {
    pub(super) fn new(sink: &'a mut Sink<'a>, seed: u32) -> Self {
        Self {
            sink,
            seed,
            page: [0; PAGE_BYTES],
            position: 0,
        }
    }

    /// Bytes of the stream so far.
    pub(super) const fn position(&self) -> u64 {
        self.position
    }

    pub(super) fn put(&mut self, mut bytes: &[u8]) -> Result<(), Stopped> {
        while !bytes.is_empty() {
            let (number, at) = place(self.position);
            let (now, later) = bytes.split_at(bytes.len().min(PAYLOAD_BYTES - at));
            let (payload, stored) = self.page.split_at_mut(PAYLOAD_BYTES);
            let room = payload.split_at_mut(at).1;
            room.split_at_mut(now.len()).0.copy_from_slice(now);
            (bytes, self.position) = (later, self.position + now.len() as u64);
            if at + now.len() == PAYLOAD_BYTES {
                stored.copy_from_slice(&checksum(self.seed, number, payload));
                (self.sink)(&self.page)?;
            }
        }
        Ok(())
    }

    /// Puts zeros, and then these bytes at the very end of a page.
    pub(super) fn finish(mut self, last: &[u8]) -> Result<(), Stopped> {
        let used = place(self.position + last.len() as u64).1;
        self.put(&vec![0; (PAYLOAD_BYTES - used) % PAYLOAD_BYTES])?;
        self.put(last)
    }
}

impl<P: Pages> PageReader<P> {
    pub(super) fn new(pages: P, seed: u32) -> Self {
        Self {
            pages,
            seed,
            page: Box::new([0; PAGE_BYTES]),
            loaded: None,
            position: 0,
            reads: 0,
        }
    }

    #[inline]
    pub(super) fn fill(&mut self, mut bytes: &mut [u8]) -> Result<(), Damaged> {
        while !bytes.is_empty() {
            let (number, at) = place(self.position);
            if self.loaded != Some(number) {
                self.load(number)?;
            }
            let (now, later) = bytes.split_at_mut(bytes.len().min(PAYLOAD_BYTES - at));
            now.copy_from_slice(self.page.split_at(at).1.split_at(now.len()).0);
            (self.position, bytes) = (self.position + now.len() as u64, later);
        }
        Ok(())
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Damaged> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn load(&mut self, number: u64) -> Result<(), Damaged> {
        (self.loaded, self.reads) = (None, self.reads + 1);
        self.pages.read(number, &mut self.page)?;
        let (payload, stored) = self.page.split_at(PAYLOAD_BYTES);
        if stored != checksum(self.seed, number, payload) {
            return Err(Damaged);
        }
        self.loaded = Some(number);
        Ok(())
    }
}

/// The page of a byte of the stream, and its place there.
#[inline]
fn place(position: u64) -> (u64, usize) {
    let at = usize::try_from(position % PAYLOAD_BYTES as u64);
    (
        position / PAYLOAD_BYTES as u64,
        at.expect("a page is small"),
    )
}

/// A page in the wrong place or in the wrong file does not pass.
fn checksum(seed: u32, number: u64, payload: &[u8]) -> [u8; 4] {
    let placed = crc32c::crc32c_append(seed, &number.to_le_bytes());
    crc32c::crc32c_append(placed, payload).to_le_bytes()
}
