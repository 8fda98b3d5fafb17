//! Reads a file that ends with its CRC-32C, without having all of it in memory.

use bytes::{Buf, BytesMut};

use crate::codec::{Reader, Truncated};

/// Values from consecutive pieces. None may be relied on before [`PieceReader::ends_with_checksum`].
pub(super) struct PieceReader<I> {
    pieces: I,
    unread: BytesMut,
    /// Of what was read.
    checksum: u32,
    /// Bytes of the longest value so far. The next is tried with as many at hand, so that few are decoded twice.
    longest: usize,
}

impl<I: Iterator<Item: AsRef<[u8]>>> PieceReader<I> {
    pub(super) fn new(pieces: I) -> Self {
        Self {
            pieces,
            unread: BytesMut::new(),
            checksum: 0,
            longest: 1,
        }
    }

    /// `None` if `decode` fails with all that is left of the file.
    pub(super) fn read<T>(
        &mut self,
        decode: impl Fn(&mut Reader<'_>) -> Result<T, Truncated>,
    ) -> Option<T> {
        self.fill(self.longest);
        loop {
            let mut reader = Reader::new(&self.unread);
            if let Ok(value) = decode(&mut reader) {
                let length = self.unread.len() - reader.rest().len();
                self.longest = self.longest.max(length);
                self.advance(length);
                return Some(value);
            }
            if !self.fill(2 * self.unread.len()) {
                return None;
            }
        }
    }

    /// Skips to the last four bytes, and compares them with the checksum of all before.
    pub(super) fn ends_with_checksum(mut self) -> bool {
        loop {
            self.advance(self.unread.len().saturating_sub(size_of::<u32>()));
            if !self.fill(self.unread.len() + 1) {
                return *self.unread == self.checksum.to_le_bytes();
            }
        }
    }

    fn advance(&mut self, length: usize) {
        self.checksum = crc32c::crc32c_append(self.checksum, self.unread.split_at(length).0);
        self.unread.advance(length);
    }

    /// Takes pieces until `length` bytes are at hand. Returns whether any came.
    fn fill(&mut self, length: usize) -> bool {
        let before = self.unread.len();
        while self.unread.len() < length
            && let Some(piece) = self.pieces.next()
        {
            self.unread.extend_from_slice(piece.as_ref());
        }
        self.unread.len() > before
    }
}
