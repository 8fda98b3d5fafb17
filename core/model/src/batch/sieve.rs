//! Choosing records by their keys, in a batch that is too large to be unpacked as a whole. Only one key is in memory at a time.

use super::builder::seal;
use super::error::{BatchError, RecordError};
use super::header::{BatchHeader, HEADER_BYTES};
use super::patch::{BatchMut, put};
use super::varint;
use super::view::BatchView;
use super::walk::Broken;
use crate::Offset;
use crate::compression::{CompressionError, DecompressLimits, Decompressor, Packer, Pieces};

const RECORD_COUNT_AT: usize = 57;
const MAX_KEY_BYTES: usize = DecompressLimits::COMPACTION.max_bytes;

/// What compaction needs to know of a record.
#[derive(Debug, Clone, Copy)]
pub struct Keyed<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp in ms.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Whether it is no tombstone.
    pub has_value: bool,
}

/// Calls `look` with each record of a compressed batch.
///
/// # Errors
/// The records can not be read, or a key is too large.
pub fn each_key(
    batch: &BatchView<'_>,
    scratch: &mut Decompressor,
    mut look: impl FnMut(Keyed<'_>),
) -> Result<(), BatchError> {
    let mut keep = |record: Keyed<'_>| {
        look(record);
        false
    };
    sieve(batch, scratch, &mut keep, &mut |_| Ok(()))
}

/// The same batch with only the records that `keep` chooses, of which there is at least one.
///
/// # Errors
/// Those of [`each_key`], and the records can not be compressed again.
pub fn with_chosen(
    batch: &BatchView<'_>,
    scratch: &mut Decompressor,
    keep: impl Fn(Keyed<'_>) -> bool,
) -> Result<Vec<u8>, BatchError> {
    let codec = batch.header().compression()?;
    let header = batch.bytes().get(..HEADER_BYTES).unwrap_or_default();
    let mut packer = Packer::new(codec, None, header.to_vec())?;
    let (mut count, mut newest_ms) = (0_i32, i64::MIN);
    let mut choose = |record: Keyed<'_>| {
        let is_kept = keep(record);
        if is_kept {
            (count, newest_ms) = (count + 1, newest_ms.max(record.timestamp));
        }
        is_kept
    };
    sieve(batch, scratch, &mut choose, &mut |it| packer.write(it))?;
    let mut output = packer.finish()?;
    if let Some(header) = output.first_chunk_mut::<HEADER_BYTES>() {
        put(header, RECORD_COUNT_AT, count.to_be_bytes());
    }
    seal(&mut output, codec).map_err(|error| CompressionError::Encode {
        codec,
        detail: error.to_string(),
    })?;
    BatchMut::new(&mut output)?.correct_max_timestamp(newest_ms);
    Ok(output)
}

type Keep<'a> = &'a mut dyn FnMut(Keyed<'_>) -> bool;
type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), CompressionError>;

/// Gives `sink` the bytes of the records that `keep` chooses.
fn sieve(
    batch: &BatchView<'_>,
    scratch: &mut Decompressor,
    keep: Keep<'_>,
    sink: Sink<'_>,
) -> Result<(), BatchError> {
    let header = batch.header();
    let mut input = Input {
        pieces: scratch.pieces(header.compression()?, batch.payload(), usize::MAX / 2)?,
        at: 0,
    };
    let mut head = Vec::new();
    for index in 0..header.record_count() {
        head.clear();
        let passed = input.record(header, &mut head, &mut *keep, &mut *sink);
        passed.map_err(|broken| broken.at(index))?;
    }
    Ok(())
}

struct Input<'a> {
    pieces: Pieces<'a>,
    /// What of the newest piece is read.
    at: usize,
}

impl Input<'_> {
    /// `head` takes the record up to the length of its value.
    fn record(
        &mut self,
        header: &BatchHeader,
        head: &mut Vec<u8>,
        keep: Keep<'_>,
        sink: Sink<'_>,
    ) -> Result<(), Broken> {
        let length = usize::try_from(self.number(head)?).or(Err(RecordError::Length))?;
        let end = length.saturating_add(head.len());
        // Its attributes.
        self.copy(1, head)?;
        let timestamp = header.timestamp_of(self.number(head)?);
        let offset_delta = i32::try_from(self.number(head)?).or(Err(RecordError::Varint))?;
        let key_bytes = usize::try_from(self.number(head)?).ok();
        if key_bytes > Some(MAX_KEY_BYTES) {
            return Err(RecordError::Length.into());
        }
        let key_at = head.len();
        self.copy(key_bytes.unwrap_or(0), head)?;
        let has_value = self.number(head)? >= 0;
        let left = end.checked_sub(head.len()).ok_or(RecordError::Length)?;
        let record = Keyed {
            offset: header.base_offset() + i64::from(offset_delta),
            timestamp,
            key: key_bytes.and_then(|bytes| head.get(key_at..key_at + bytes)),
            has_value,
        };
        if !keep(record) {
            return self.pass(left, &mut |_| Ok(()));
        }
        sink(head).map_err(|error| Broken::Batch(error.into()))?;
        self.pass(left, sink)
    }

    fn number(&mut self, head: &mut Vec<u8>) -> Result<i64, Broken> {
        varint::assemble(|| {
            self.copy(1, head)?;
            Ok(head.last().copied().unwrap_or_default())
        })
    }

    fn copy(&mut self, count: usize, head: &mut Vec<u8>) -> Result<(), Broken> {
        self.pass(count, &mut |bytes| {
            head.extend_from_slice(bytes);
            Ok(())
        })
    }

    fn pass(&mut self, mut count: usize, sink: Sink<'_>) -> Result<(), Broken> {
        let broken = |error: CompressionError| Broken::Batch(error.into());
        while count > 0 {
            if self.at == self.pieces.bytes().len() {
                if !self.pieces.advance().map_err(broken)? {
                    return Err(RecordError::CutOff.into());
                }
                self.at = 0;
            }
            let rest = self.pieces.bytes().get(self.at..).unwrap_or_default();
            let part = rest.get(..count).unwrap_or(rest);
            sink(part).map_err(broken)?;
            self.at += part.len();
            count -= part.len();
        }
        Ok(())
    }
}
