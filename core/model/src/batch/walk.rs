//! Looking at the records of a produced batch without keeping them.
//!
//! Compressed records come piece by piece. Those that lie in one piece are looked at there; one that
//! crosses into the next is followed byte by byte, and its key and value are passed over.

use std::ops::Range;

use super::error::{BatchError, RecordError};
use super::{record, varint};
use crate::compression::Pieces;

/// What of a record decides whether it may be appended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seen {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) has_key: bool,
}

/// Walks `count` records, which must be all of a slice, and calls `look` with each.
#[inline]
pub(super) fn walk_slice(
    mut rest: &[u8],
    count: i32,
    mut look: impl FnMut(i32, Seen) -> Result<(), RecordError>,
) -> Result<(), BatchError> {
    for index in 0..count {
        let body = record::take_body(&mut rest);
        body.and_then(|mut body| see(&mut body))
            .and_then(|seen| look(index, seen))
            .map_err(|error| BatchError::Record { index, error })?;
    }
    match rest.len() {
        0 => Ok(()),
        trailing => Err(BatchError::TrailingRecordBytes { trailing }),
    }
}

/// Compressed records on their way past.
pub(super) struct Stream<'a, T> {
    pieces: Pieces<'a>,
    /// What of the newest piece is behind us.
    at: usize,
    /// Bytes of all pieces so far.
    payload_bytes: usize,
    /// Who gets every piece as well.
    taker: T,
}

/// Takes the pieces of a [`Stream`] on their way.
pub(super) trait Taker {
    fn take(&mut self, piece: &[u8]) -> Result<(), BatchError>;
}

/// Nobody.
impl Taker for () {
    fn take(&mut self, _piece: &[u8]) -> Result<(), BatchError> {
        Ok(())
    }
}

impl<'a, T: Taker> Stream<'a, T> {
    pub(super) const fn new(pieces: Pieces<'a>, taker: T) -> Self {
        Self {
            pieces,
            at: 0,
            payload_bytes: 0,
            taker,
        }
    }

    /// Walks `count` records, which must be all, and calls `look` with each. Returns the bytes that they
    /// have, and who took them.
    pub(super) fn walk(
        mut self,
        count: i32,
        mut look: impl FnMut(i32, Seen) -> Result<(), RecordError>,
    ) -> Result<(usize, T), BatchError> {
        let mut index = 0;
        while index < count {
            index = self.walk_piece(index..count, &mut look)?;
            if index < count {
                let seen = Across::new(&mut self).record();
                seen.and_then(|seen| look(index, seen).map_err(Broken::Record))
                    .map_err(|broken| broken.at(index))?;
                index += 1;
            }
        }
        // The end of the stream holds checks of its own.
        while self.rest().is_empty() {
            if !self.refill()? {
                return Ok((self.payload_bytes, self.taker));
            }
        }
        let trailing = self.rest().len();
        Err(BatchError::TrailingRecordBytes { trailing })
    }

    /// Walks the records that end in the newest piece, and returns the index of the next one.
    #[inline]
    fn walk_piece(
        &mut self,
        indexes: Range<i32>,
        look: &mut impl FnMut(i32, Seen) -> Result<(), RecordError>,
    ) -> Result<i32, BatchError> {
        let mut next = indexes.end;
        let mut rest = self.rest();
        for index in indexes {
            let seen = match record::take_body(&mut rest) {
                Ok(mut body) => see(&mut body),
                Err(RecordError::CutOff) => {
                    next = index;
                    break;
                }
                Err(error) => Err(error),
            };
            seen.and_then(|seen| look(index, seen))
                .map_err(|error| BatchError::Record { index, error })?;
        }
        self.at = self.pieces.bytes().len() - rest.len();
        Ok(next)
    }

    fn rest(&self) -> &[u8] {
        self.pieces.bytes().get(self.at..).unwrap_or_default()
    }

    fn refill(&mut self) -> Result<bool, BatchError> {
        let advanced = self.pieces.advance()?;
        self.at = 0;
        if !advanced {
            self.at = self.pieces.bytes().len();
            return Ok(false);
        }
        self.payload_bytes += self.pieces.bytes().len();
        self.taker.take(self.pieces.bytes())?;
        Ok(true)
    }
}

/// The bytes of one record behind its length.
trait Body {
    type Error: From<RecordError>;

    fn left_bytes(&self) -> usize;
    fn number(&mut self) -> Result<i64, Self::Error>;
    fn skip(&mut self, count: usize) -> Result<(), Self::Error>;
}

#[inline]
fn see<B: Body>(body: &mut B) -> Result<Seen, B::Error> {
    if body.left_bytes() == 0 {
        return Err(RecordError::Length.into());
    }
    // Its attributes.
    body.skip(1)?;
    let timestamp_delta = body.number()?;
    let offset_delta = int(body)?;
    let has_key = skip_bytes(body)?;
    skip_bytes(body)?;
    skip_headers(body)?;
    if body.left_bytes() > 0 {
        return Err(RecordError::Length.into());
    }
    Ok(Seen {
        timestamp_delta,
        offset_delta,
        has_key,
    })
}

#[inline]
fn skip_headers<B: Body>(body: &mut B) -> Result<(), B::Error> {
    let count = int(body)?;
    // A header has at least two bytes.
    if usize::try_from(count).map_or(true, |count| count > body.left_bytes() / 2) {
        return Err(RecordError::HeaderCount { count }.into());
    }
    for _ in 0..count {
        if !skip_bytes(body)? {
            return Err(RecordError::HeaderKey.into());
        }
        skip_bytes(body)?;
    }
    Ok(())
}

/// Passes over a length and its bytes; false for null, which any negative length means.
#[inline]
fn skip_bytes<B: Body>(body: &mut B) -> Result<bool, B::Error> {
    let Ok(length) = usize::try_from(int(body)?) else {
        return Ok(false);
    };
    body.skip(length)?;
    Ok(true)
}

#[inline]
fn int<B: Body>(body: &mut B) -> Result<i32, B::Error> {
    let number = body.number()?;
    i32::try_from(number).map_err(|_out_of_range| RecordError::Varint.into())
}

impl Body for &[u8] {
    type Error = RecordError;

    #[inline]
    fn left_bytes(&self) -> usize {
        self.len()
    }

    #[inline]
    fn number(&mut self) -> Result<i64, RecordError> {
        varint::take_i64(self)
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Result<(), RecordError> {
        *self = self.get(count..).ok_or(RecordError::CutOff)?;
        Ok(())
    }
}

/// A record that lies in several pieces.
struct Across<'s, 'a, T> {
    stream: &'s mut Stream<'a, T>,
    left_bytes: usize,
}

/// What is broken: the record, or what it lies in.
pub(super) enum Broken {
    Record(RecordError),
    Batch(BatchError),
}

impl From<RecordError> for Broken {
    fn from(error: RecordError) -> Self {
        Self::Record(error)
    }
}

impl Broken {
    pub(super) fn at(self, index: i32) -> BatchError {
        match self {
            Self::Record(error) => BatchError::Record { index, error },
            Self::Batch(error) => error,
        }
    }
}

impl<'s, 'a, T: Taker> Across<'s, 'a, T> {
    const fn new(stream: &'s mut Stream<'a, T>) -> Self {
        Self {
            stream,
            left_bytes: usize::MAX,
        }
    }

    fn record(mut self) -> Result<Seen, Broken> {
        let length = usize::try_from(int(&mut self)?).map_err(|_negative| RecordError::Length)?;
        let pieces = &self.stream.pieces;
        // Nothing more is unpacked of a record that can not be whole within the limit.
        if length > self.stream.rest().len().saturating_add(pieces.left_bytes()) {
            return Err(Broken::Batch(pieces.exceeded().into()));
        }
        self.left_bytes = length;
        see(&mut self)
    }

    /// Makes sure that there is a byte to be read.
    fn reach(&mut self) -> Result<(), Broken> {
        while self.stream.rest().is_empty() {
            if !self.stream.refill().map_err(Broken::Batch)? {
                return Err(RecordError::CutOff.into());
            }
        }
        Ok(())
    }

    fn byte(&mut self) -> Result<u8, Broken> {
        self.left_bytes = self.left_bytes.checked_sub(1).ok_or(RecordError::CutOff)?;
        self.reach()?;
        let byte = self.stream.rest().first().copied();
        self.stream.at += 1;
        byte.ok_or(Broken::Record(RecordError::CutOff))
    }
}

impl<T: Taker> Body for Across<'_, '_, T> {
    type Error = Broken;

    fn left_bytes(&self) -> usize {
        self.left_bytes
    }

    fn number(&mut self) -> Result<i64, Broken> {
        varint::assemble(|| self.byte())
    }

    fn skip(&mut self, count: usize) -> Result<(), Broken> {
        let left = self.left_bytes.checked_sub(count);
        self.left_bytes = left.ok_or(RecordError::CutOff)?;
        let mut ahead = count;
        while ahead > 0 {
            self.reach()?;
            let step = ahead.min(self.stream.rest().len());
            self.stream.at += step;
            ahead -= step;
        }
        Ok(())
    }
}
