//! Decompression piece by piece: however much a batch holds, little of it is in memory at a time.

use std::fmt;
use std::io::Read;
use std::ops::Range;

use flate2::bufread::MultiGzDecoder;

use super::decompress::KEEP_BYTES;
use super::zstd_codec::{ZstdDecoder, ZstdFrames};
use super::{Codec, CompressionError, lz4, snappy};

/// What decoders use again from batch to batch.
#[derive(Default)]
pub(super) struct Tools {
    /// Bytes of all pieces so far.
    pub(super) unpacked_bytes: u64,
    piece: Piece,
    zstd: Option<ZstdDecoder>,
}

#[cfg(test)]
impl Tools {
    pub(super) fn held_bytes(&self) -> usize {
        let of_zstd = self.zstd.as_ref().map_or(0, ZstdDecoder::held_bytes);
        self.piece.buffer.capacity() + of_zstd
    }
}

/// The output of a decoder, of which the newest piece can be looked at.
pub struct Pieces<'a> {
    codec: Codec,
    source: Source<'a>,
    piece: &'a mut Piece,
    unpacked_bytes: &'a mut u64,
    left_bytes: usize,
    limit_bytes: usize,
}

enum Source<'a> {
    /// The next piece, and the newest.
    Plain(Option<&'a [u8]>, &'a [u8]),
    Gzip(Box<MultiGzDecoder<&'a [u8]>>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Blocks<'a>),
    Zstd(ZstdFrames<'a>),
}

impl<'a> Pieces<'a> {
    pub(super) fn open(
        tools: &'a mut Tools,
        codec: Codec,
        input: &'a [u8],
        limit_bytes: usize,
    ) -> Result<Self, CompressionError> {
        let source = match codec {
            Codec::None => Source::Plain(Some(input), &[]),
            Codec::Gzip => Source::Gzip(Box::new(MultiGzDecoder::new(input))),
            Codec::Snappy => Source::Snappy(snappy::Blocks::of(input)),
            Codec::Lz4 => {
                let blocks = lz4::Blocks::open(input);
                Source::Lz4(blocks.map_err(|stop| stop.told(codec, limit_bytes))?)
            }
            Codec::Zstd => {
                Source::Zstd(ZstdFrames::open(tools.zstd.get_or_insert_default(), input))
            }
        };
        Ok(Self {
            codec,
            source,
            piece: &mut tools.piece,
            unpacked_bytes: &mut tools.unpacked_bytes,
            left_bytes: limit_bytes,
            limit_bytes,
        })
    }

    /// Replaces the newest piece by the next one, or says that there is none: then the input has ended
    /// as its codec wants it to, and no further call may follow.
    ///
    /// # Errors
    /// Those of [`Decompressor::decompress`](super::Decompressor::decompress).
    pub fn advance(&mut self) -> Result<bool, CompressionError> {
        let (piece, left) = (&mut *self.piece, self.left_bytes);
        let advanced = match &mut self.source {
            Source::Plain(next, newest) => {
                *newest = next.take().unwrap_or_default();
                match newest.len() {
                    0 => Ok(false),
                    count if count > left => Err(Stop::Full),
                    _ => Ok(true),
                }
            }
            Source::Gzip(decoder) => gunzip(decoder, piece, left),
            Source::Snappy(blocks) => blocks.advance(piece, left),
            Source::Lz4(blocks) => blocks.advance(piece, left),
            Source::Zstd(frames) => frames.advance(piece, left),
        };
        let advanced = advanced.map_err(|stop| stop.told(self.codec, self.limit_bytes))?;
        if advanced {
            let count = self.bytes().len();
            self.left_bytes -= count;
            *self.unpacked_bytes += count as u64;
        }
        Ok(advanced)
    }

    /// The newest piece; empty before the first.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match &self.source {
            Source::Plain(_, newest) => newest,
            Source::Gzip(_) | Source::Snappy(_) | Source::Lz4(_) | Source::Zstd(_) => {
                self.piece.bytes()
            }
        }
    }

    /// Whether Java's consumers can not unpack the input, though others can: LZ4 blocks that refer to those
    /// before them.
    #[must_use]
    pub const fn is_foreign_to_java(&self) -> bool {
        matches!(&self.source, Source::Lz4(blocks) if blocks.are_linked())
    }

    /// Bytes that may follow the newest piece.
    #[must_use]
    pub const fn left_bytes(&self) -> usize {
        self.left_bytes
    }

    /// What is said when more would follow.
    #[must_use]
    pub const fn exceeded(&self) -> CompressionError {
        CompressionError::LimitExceeded {
            codec: self.codec,
            limit_bytes: self.limit_bytes,
        }
    }
}

/// Memory for a large piece is not kept until the next batch comes.
impl Drop for Pieces<'_> {
    fn drop(&mut self) {
        self.piece.clear();
    }
}

impl fmt::Debug for Pieces<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pieces")
            .field("codec", &self.codec)
            .field("left_bytes", &self.left_bytes)
            .finish_non_exhaustive()
    }
}

/// Why a decoder gives nothing more.
pub(super) enum Stop {
    /// There is more than may be.
    Full,
    /// So many bytes of output may be held at once, and the input asks for more.
    Held(usize),
    /// Bytes follow the end of what the codec writes.
    Trailing,
    /// The input is not what the codec writes.
    Corrupt(String),
}

impl Stop {
    pub(super) fn corrupt(detail: impl fmt::Display) -> Self {
        Self::Corrupt(detail.to_string())
    }

    fn told(self, codec: Codec, limit_bytes: usize) -> CompressionError {
        match self {
            Self::Full => CompressionError::LimitExceeded { codec, limit_bytes },
            Self::Held(limit_bytes) => CompressionError::LimitExceeded { codec, limit_bytes },
            Self::Trailing => CompressionError::Trailing { codec },
            Self::Corrupt(detail) => CompressionError::Corrupt { codec, detail },
        }
    }
}

impl From<&str> for Stop {
    fn from(detail: &str) -> Self {
        Self::corrupt(detail)
    }
}

/// The newest piece, behind as much of what came before it as its codec may refer to. The buffer stays
/// initialized, so that using it again costs nothing.
#[derive(Default)]
pub(super) struct Piece {
    buffer: Vec<u8>,
    range: Range<usize>,
}

impl Piece {
    fn clear(&mut self) {
        self.range = 0..0;
        if self.buffer.len() > KEEP_BYTES {
            self.buffer.truncate(KEEP_BYTES);
            self.buffer.shrink_to_fit();
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.buffer.get(self.range.clone()).unwrap_or_default()
    }

    /// Forgets the piece, and gives room for one of up to `count` bytes. [`Piece::fill`] has to follow.
    pub(super) fn room(&mut self, count: usize) -> &mut [u8] {
        self.room_behind(0, count).1
    }

    /// Like [`Piece::room`], with the newest `history` bytes in front, as far as there are so many.
    pub(super) fn room_behind(&mut self, history: usize, count: usize) -> (&[u8], &mut [u8]) {
        let end = self.range.end;
        let kept = end.min(history);
        self.buffer.copy_within(end - kept..end, 0);
        let wanted = kept + count;
        if self.buffer.len() < wanted {
            self.buffer.reserve_exact(wanted - self.buffer.len());
            self.buffer.resize(wanted, 0);
        }
        self.range = kept..kept;
        let (history, fresh) = self.buffer.split_at_mut(kept);
        (history, fresh.get_mut(..count).unwrap_or_default())
    }

    /// So many bytes of the room are the piece.
    pub(super) fn fill(&mut self, count: usize) {
        self.range.end = self.range.start + count;
    }
}

/// Concatenated members are one stream, as for Java's `GZIPInputStream`.
fn gunzip(
    decoder: &mut MultiGzDecoder<&[u8]>,
    piece: &mut Piece,
    left: usize,
) -> Result<bool, Stop> {
    // One byte more than may be tells whether there is more.
    let room = piece.room(PIECE_BYTES.min(left.saturating_add(1)));
    let mut count = 0;
    while let Some(rest) = room.get_mut(count..).filter(|rest| !rest.is_empty()) {
        match decoder.read(rest).map_err(Stop::corrupt)? {
            0 => break,
            fresh => count += fresh,
        }
    }
    if count > left {
        return Err(Stop::Full);
    }
    piece.fill(count);
    Ok(count > 0)
}

/// Bytes of a piece where the codec has no blocks of its own: what fits a processor's cache.
pub(super) const PIECE_BYTES: usize = 64 * 1024;
