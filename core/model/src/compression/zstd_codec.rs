//! Zstandard.

use zstd::zstd_safe::{self, DCtx, DParameter, InBuffer, OutBuffer, ResetDirective};

use super::decompress::most_held_bytes;
use super::pieces::{PIECE_BYTES, Piece, Stop};
use super::{Codec, CompressionError};

pub(super) fn compress(level: Option<i32>, input: &[u8]) -> Result<Vec<u8>, CompressionError> {
    let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
    zstd::bulk::compress(input, level).map_err(|error| CompressionError::encode(Codec::Zstd, error))
}

/// A decoder state with its window, kept from batch to batch.
pub(super) struct ZstdDecoder(DCtx<'static>);

impl Default for ZstdDecoder {
    fn default() -> Self {
        Self(DCtx::create())
    }
}

#[cfg(test)]
impl ZstdDecoder {
    pub(super) fn held_bytes(&self) -> usize {
        self.0.sizeof()
    }
}

/// Frames that follow each other are one stream.
pub(super) struct ZstdFrames<'a> {
    decoder: &'a mut ZstdDecoder,
    input: InBuffer<'a>,
    /// A frame has begun, or has to.
    is_open: bool,
    /// Bytes that may still come once a frame had a window above [`WINDOW_LOG`]: no more of it is filled.
    left_of_wide: Option<usize>,
}

/// A large window is not kept until the next batch comes.
impl Drop for ZstdFrames<'_> {
    fn drop(&mut self) {
        if self.decoder.0.sizeof() > KEEP_STATE_BYTES {
            *self.decoder = ZstdDecoder::default();
        }
    }
}

impl<'a> ZstdFrames<'a> {
    pub(super) fn open(decoder: &'a mut ZstdDecoder, input: &'a [u8]) -> Self {
        Self {
            decoder,
            input: InBuffer::around(input),
            is_open: true,
            left_of_wide: None,
        }
    }

    pub(super) fn advance(&mut self, piece: &mut Piece, left: usize) -> Result<bool, Stop> {
        if self.input.pos() == 0 {
            self.begin(WINDOW_LOG)?;
        }
        let most = left.min(self.left_of_wide.unwrap_or(left));
        // One byte more than may be tells whether there is more.
        let mut room = OutBuffer::around(piece.room(PIECE_BYTES.min(most.saturating_add(1))));
        while room.pos() < room.capacity() && (self.is_open || !self.at_end()) {
            let before = (self.input.pos(), room.pos());
            match self.decoder.0.decompress_stream(&mut room, &mut self.input) {
                Ok(hint) => self.is_open = hint != 0,
                Err(WINDOW_TOO_LARGE) if self.left_of_wide.is_none() => {
                    self.left_of_wide = Some(most_held_bytes(self.input.src.len()));
                    self.begin(WIDEST_WINDOW_LOG)?;
                    continue;
                }
                Err(code) => return Err(zstd_safe::get_error_name(code).into()),
            }
            if self.is_open && before == (self.input.pos(), room.pos()) {
                return Err("the frame is cut off".into());
            }
        }
        let count = room.pos();
        if count > left {
            return Err(Stop::Full);
        }
        if count > most {
            return Err(Stop::Held(most_held_bytes(self.input.src.len())));
        }
        if let Some(wide) = &mut self.left_of_wide {
            *wide -= count;
        }
        piece.fill(count);
        Ok(count > 0)
    }

    fn at_end(&self) -> bool {
        self.input.pos() >= self.input.src.len()
    }

    /// Makes the decoder ready for a frame whose window is no larger than this.
    fn begin(&mut self, window_log: u32) -> Result<(), Stop> {
        let context = &mut self.decoder.0;
        let ready = context
            .reset(ResetDirective::SessionOnly)
            .and_then(|_| context.set_parameter(DParameter::WindowLogMax(window_log)));
        ready
            .map(drop)
            .map_err(|code| zstd_safe::get_error_name(code).into())
    }
}

/// Windows up to 32 MiB are what every level but the last two asks for.
const WINDOW_LOG: u32 = 25;
/// The largest window that any decoder of the library takes unasked, among them that of Kafka.
const WIDEST_WINDOW_LOG: u32 = 27;
/// A state with a larger window than 8 MiB is not kept.
const KEEP_STATE_BYTES: usize = 10 * 1024 * 1024;

/// `-ZSTD_error_frameParameter_windowTooLarge`, the form in which zstd returns its errors.
const WINDOW_TOO_LARGE: usize = 0_usize.wrapping_sub(16);
