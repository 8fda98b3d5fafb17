//! Drops the records of batches that no topic takes, while their request arrives.
//!
//! The header of such a batch stays, and tells its size. So the request is answered as if it were whole.

use bytes::BytesMut;
use chronik_model::batch::HEADER_BYTES;

use super::{MAX_VERSION, by_id, is_flexible};
use crate::ApiKey;

/// The fields between two batches are looked for in so many bytes. That has room for two strings.
const MOST_FIELD_BYTES: usize = 128 << 10;

/// Follows one request through the buffer in which it arrives. It leaves alone what it does not understand.
#[derive(Debug)]
pub(crate) struct OversizedBatches {
    most_batch_bytes: usize,
    place: Place,
    /// Bytes from the place on that are dropped as they come.
    doomed_bytes: usize,
}

/// What comes next in a request, and where.
#[derive(Debug, Clone, Copy, Default)]
struct Place {
    at: usize,
    /// `None` before the header.
    version: Option<i16>,
    topics_left: usize,
    partitions_left: usize,
    /// Lists of tagged fields that end what came before.
    tags_left: usize,
}

/// The fields that have arrived behind a place. Each method gives `None` if they end too early.
struct Fields<'a> {
    rest: &'a [u8],
    is_flexible: bool,
}

impl OversizedBatches {
    pub(crate) fn new(most_batch_bytes: usize) -> Self {
        Self {
            most_batch_bytes: most_batch_bytes.max(HEADER_BYTES),
            place: Place::default(),
            doomed_bytes: 0,
        }
    }

    /// Shortens the beginning of a frame, which has grown since the last call.
    pub(crate) fn trim(&mut self, frame: &mut BytesMut) {
        loop {
            let at = self.place.at;
            let count = self.doomed_bytes.min(frame.len().saturating_sub(at));
            if count > 0 {
                frame.copy_within(at + count.., at);
                frame.truncate(frame.len() - count);
                self.doomed_bytes -= count;
            }
            if self.doomed_bytes > 0 || self.advance(frame).is_none() {
                return;
            }
        }
    }

    /// Goes behind the next fields, and behind what stays of their records.
    fn advance(&mut self, frame: &mut [u8]) -> Option<()> {
        let mut place = self.place;
        let end = frame.len().min(place.at.saturating_add(MOST_FIELD_BYTES));
        let is_compact = place.version.is_some_and(is_flexible);
        let mut fields = Fields {
            rest: frame.get(place.at..end)?,
            is_flexible: is_compact,
        };
        if !place.pass_to_records(&mut fields)? {
            place.at = end - fields.rest.len();
            self.place = place;
            return Some(());
        }
        let length_at = end - fields.rest.len();
        let bytes = fields.length::<4>()?;
        let records_at = end - fields.rest.len();
        place.at = records_at.checked_add(bytes)?;
        if bytes > self.most_batch_bytes {
            let header: [u8; HEADER_BYTES] = *fields.rest.first_chunk()?;
            let length = u8::try_from(HEADER_BYTES).ok()?;
            let stub = match is_compact {
                true => [&[length + 1][..], &header[..]].concat(),
                false => [&[0, 0, 0, length][..], &header[..]].concat(),
            };
            let stub_end = length_at + stub.len();
            frame.get_mut(length_at..stub_end)?.copy_from_slice(&stub);
            (self.doomed_bytes, place.at) = (place.at - stub_end, stub_end);
        }
        self.place = place;
        Some(())
    }
}

impl Place {
    /// Passes the header, tagged fields, or the beginning of a topic or a partition. Gives whether records come next.
    fn pass_to_records(&mut self, fields: &mut Fields<'_>) -> Option<bool> {
        let Some(version) = self.version else {
            return self.pass_header(fields).map(|()| false);
        };
        if self.tags_left > 0 {
            self.tags_left -= 1;
            return fields.skip_tags().map(|()| false);
        }
        let has_records = self.partitions_left > 0;
        if has_records {
            self.partitions_left -= 1;
            fields.take::<4>()?;
        } else {
            self.topics_left = self.topics_left.checked_sub(1)?;
            match by_id(version) {
                true => fields.skip(16)?,
                false => fields.skip_string()?,
            }
            self.partitions_left = fields.length::<4>()?;
        }
        self.tags_left = usize::from(has_records) + usize::from(self.partitions_left == 0);
        Some(has_records)
    }

    fn pass_header(&mut self, fields: &mut Fields<'_>) -> Option<()> {
        let key = i16::from_be_bytes(fields.take()?);
        let version = i16::from_be_bytes(fields.take()?);
        if key != ApiKey::Produce.code() || !(0..=MAX_VERSION).contains(&version) {
            return None;
        }
        // The correlation id, and the client id, which is never compact.
        fields.skip(4)?;
        fields.skip_string()?;
        fields.is_flexible = is_flexible(version);
        fields.skip_tags()?;
        if version >= 3 {
            fields.skip_string()?;
        }
        // `acks` and the timeout.
        fields.skip(6)?;
        (self.version, self.topics_left) = (Some(version), fields.length::<4>()?);
        Some(())
    }
}

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*taken)
    }

    fn skip(&mut self, bytes: usize) -> Option<()> {
        self.rest = self.rest.get(bytes..)?;
        Some(())
    }

    fn varint(&mut self) -> Option<usize> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.take()?;
            value |= usize::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    /// Of a string, an array or records, which has `N` bytes unless it is compact. Null has 0.
    fn length<const N: usize>(&mut self) -> Option<usize> {
        if self.is_flexible {
            return Some(self.varint()?.saturating_sub(1));
        }
        let bytes = self.take::<N>()?;
        let is_null = *bytes.first()? >= 0x80;
        let value = bytes.iter().fold(0, |sum, it| sum << 8 | usize::from(*it));
        Some(if is_null { 0 } else { value })
    }

    fn skip_string(&mut self) -> Option<()> {
        let bytes = self.length::<2>()?;
        self.skip(bytes)
    }

    fn skip_tags(&mut self) -> Option<()> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..count {
            self.varint()?;
            let bytes = self.varint()?;
            self.skip(bytes)?;
        }
        Some(())
    }
}
