//! The records of a batch.
//!
//! ```text
//! length varint | attributes i8 (0) | timestamp delta varlong | offset delta varint
//! | key length varint (-1: null) | key | value length varint | value
//! | header count varint | { key length varint | key | value length varint | value }*
//! ```

use super::error::{BatchError, RecordError};
use super::header::BatchHeader;
use super::varint;
use super::view::BatchView;
use crate::Offset;
use crate::compression::{Codec, CompressionError, DecompressLimits, Decompressor};

/// One record in place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// Its position in the partition.
    pub offset: Offset,
    /// Milliseconds since the Unix epoch: the producer's, or the time of the append.
    pub timestamp: i64,
    /// The key; `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for null, the tombstone of compacted topics.
    pub value: Option<&'a [u8]>,
    /// The headers (KIP-82).
    pub headers: Headers<'a>,
}

/// A record that outlives its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedRecord {
    offset: Offset,
    timestamp: i64,
    key: Option<Box<[u8]>>,
    value: Option<Box<[u8]>>,
    header_count: i32,
    /// As they are encoded.
    headers: Box<[u8]>,
}

impl OwnedRecord {
    /// The record as it was read.
    #[must_use]
    pub fn view(&self) -> RecordView<'_> {
        RecordView {
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: Headers {
                count: self.header_count,
                rest: &self.headers,
            },
        }
    }

    /// The memory that it takes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let parts = self.key.iter().chain(&self.value).chain([&self.headers]);
        size_of::<Self>() + parts.map(|it| it.len()).sum::<usize>()
    }
}

impl From<&RecordView<'_>> for OwnedRecord {
    fn from(record: &RecordView<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(Box::from),
            value: record.value.map(Box::from),
            header_count: record.headers.count,
            headers: record.headers.rest.into(),
        }
    }
}

/// One header of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// The key; UTF-8 by convention, which is not checked.
    pub key: &'a [u8],
    /// The value; `None` for null.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record, an iterator; their framing was checked with the record's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Headers<'a> {
    count: i32,
    rest: &'a [u8],
}

impl<'a> Headers<'a> {
    /// Checks that these are exactly `count` headers.
    #[inline]
    fn check(mut self) -> Result<(), RecordError> {
        let count = self.count;
        // A header has at least two bytes.
        if usize::try_from(count).map_or(true, |count| count > self.rest.len() / 2) {
            return Err(RecordError::HeaderCount { count });
        }
        while self.count > 0 {
            self.take_header()?;
        }
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(RecordError::Length)
        }
    }

    fn take_header(&mut self) -> Result<Header<'a>, RecordError> {
        self.count -= 1;
        let key = take_bytes(&mut self.rest)?.ok_or(RecordError::HeaderKey)?;
        let value = take_bytes(&mut self.rest)?;
        Ok(Header { key, value })
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.count > 0 {
            self.take_header().ok()
        } else {
            None
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let count = usize::try_from(self.count).unwrap_or(0);
        (count, Some(count))
    }
}

impl ExactSizeIterator for Headers<'_> {}

/// The records of a batch, decompressed into `scratch` when they are compressed.
///
/// # Errors
/// [`BatchError::UnknownCodec`], and [`BatchError::Compression`] when the records do not decompress
/// within `limits`.
pub fn records<'a>(
    batch: &BatchView<'a>,
    scratch: &'a mut Decompressor,
    limits: DecompressLimits,
) -> Result<Records<'a>, BatchError> {
    let codec = batch.header().compression()?;
    let payload = batch.payload();
    let rest = match codec {
        Codec::None => payload,
        // An emptied batch keeps its codec bits but has nothing to decompress.
        Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd if payload.is_empty() => payload,
        Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd => {
            scratch.decompress(codec, payload, limits.for_input(payload.len()))?
        }
    };
    Ok(Records {
        header: *batch.header(),
        rest,
        index: 0,
        failed: false,
    })
}

/// Calls `look` with the index of each record and the record, until it returns false. Unlike with [`records`], only one
/// piece of a compressed batch is in memory at a time, and the record that reaches into it.
///
/// # Errors
/// Those of [`records`] and its items. A compressed record of more than `most_record_bytes` exceeds a limit.
#[inline]
pub fn each_record(
    batch: &BatchView<'_>,
    scratch: &mut Decompressor,
    (limits, most_record_bytes): (DecompressLimits, usize),
    mut look: impl FnMut(i32, &RecordView<'_>) -> bool,
) -> Result<(), BatchError> {
    let (header, payload) = (batch.header(), batch.payload());
    let codec = header.compression()?;
    let mut pieces = scratch.pieces(codec, payload, limits.for_input(payload.len()))?;
    let (mut index, mut carried) = (0, Vec::new());
    while index < header.record_count() {
        if !pieces.advance()? {
            let error = RecordError::CutOff;
            return Err(BatchError::Record { index, error });
        }
        let is_joined = !carried.is_empty();
        let mut rest = pieces.bytes();
        if is_joined {
            carried.extend_from_slice(rest);
            rest = &carried;
        }
        while index < header.record_count() {
            let mut after = rest;
            match take_record(header, &mut after) {
                Ok((_, record)) if look(index, &record) => (index, rest) = (index + 1, after),
                Ok(_) => return Ok(()),
                // The next piece has its end.
                Err(RecordError::CutOff) if after.len() == rest.len() => break,
                Err(error) => return Err(BatchError::Record { index, error }),
            }
        }
        let left = rest.len();
        if left > most_record_bytes {
            let limit_bytes = most_record_bytes;
            return Err(CompressionError::LimitExceeded { codec, limit_bytes }.into());
        }
        if is_joined {
            carried.drain(..carried.len() - left);
        } else {
            carried = rest.to_vec();
        }
    }
    Ok(())
}

/// Iterator of [`records`]; an error is its last item.
#[derive(Debug, Clone)]
pub struct Records<'a> {
    header: BatchHeader,
    rest: &'a [u8],
    index: i32,
    failed: bool,
}

impl<'a> Records<'a> {
    /// Bytes of the records not returned yet, decompressed.
    #[must_use]
    pub const fn unread_bytes(&self) -> usize {
        self.rest.len()
    }

    /// The next record and its offset delta, or the end.
    #[inline]
    pub(super) fn advance(&mut self) -> Result<Option<(i32, RecordView<'a>)>, BatchError> {
        let index = self.index;
        if index >= self.header.record_count() {
            let trailing = self.rest.len();
            let whole = trailing == 0;
            return if whole {
                Ok(None)
            } else {
                Err(BatchError::TrailingRecordBytes { trailing })
            };
        }
        self.index += 1;
        let record = take_record(&self.header, &mut self.rest);
        record
            .map(Some)
            .map_err(|error| BatchError::Record { index, error })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let record = self.advance().transpose()?;
        self.failed = record.is_err();
        Some(record.map(|(_, record)| record))
    }
}

impl std::iter::FusedIterator for Records<'_> {}

#[inline]
fn take_record<'a>(
    header: &BatchHeader,
    rest: &mut &'a [u8],
) -> Result<(i32, RecordView<'a>), RecordError> {
    let [_attributes, body @ ..] = take_body(rest)? else {
        return Err(RecordError::Length);
    };
    let body = &mut &*body;
    let timestamp_delta = varint::take_i64(body)?;
    let offset_delta = varint::take_i32(body)?;
    let key = take_bytes(body)?;
    let value = take_bytes(body)?;
    let headers = Headers {
        count: varint::take_i32(body)?,
        rest: body,
    };
    headers.check()?;
    let record = RecordView {
        offset: header.base_offset() + i64::from(offset_delta),
        timestamp: header.timestamp_of(timestamp_delta),
        key,
        value,
        headers,
    };
    Ok((offset_delta, record))
}

/// Splits a record off the front, without its length. After an error `rest` is as before.
#[inline]
pub(super) fn take_body<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], RecordError> {
    let mut after = *rest;
    let length = varint::take_i32(&mut after)?;
    let length = usize::try_from(length).map_err(|_negative| RecordError::Length)?;
    let Some((body, tail)) = after.split_at_checked(length) else {
        return Err(RecordError::CutOff);
    };
    *rest = tail;
    Ok(body)
}

/// Splits a length and its bytes off the front; `None` for null, which any negative length means.
#[inline]
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RecordError> {
    let Ok(length) = usize::try_from(varint::take_i32(rest)?) else {
        return Ok(None);
    };
    // `ok_or` would take both slices through memory, in parts that the processor has to wait for.
    let Some((bytes, tail)) = rest.split_at_checked(length) else {
        return Err(RecordError::CutOff);
    };
    *rest = tail;
    Ok(Some(bytes))
}
