//! Avro's object container file.

use std::collections::BTreeMap;

use super::binary::{Reader, write_bytes, write_count, write_long};
use crate::error::PayloadError;

const MAGIC: &[u8; 4] = b"Obj\x01";

/// The parts of a container file. The codec is its user's matter.
#[derive(Debug)]
pub struct Container<'a> {
    /// The header, with `avro.schema` and `avro.codec`.
    pub metadata: BTreeMap<&'a str, &'a [u8]>,
    /// What follows the header and each block.
    pub marker: [u8; 16],
    /// Each with its count of values, and their compressed bytes.
    pub blocks: Vec<(i64, &'a [u8])>,
}

impl<'a> Container<'a> {
    /// Splits a file.
    ///
    /// # Errors
    /// It is no container file, or is cut off.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, PayloadError> {
        let mut reader = Reader(bytes);
        if reader.array()? != MAGIC {
            return Err(PayloadError::new("it is no Avro file"));
        }
        let mut metadata = BTreeMap::new();
        while let count @ (..=-1 | 1..) = reader.long()? {
            if count < 0 {
                reader.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                metadata.insert(reader.text()?, reader.bytes()?);
            }
        }
        let (marker, mut blocks) = (*reader.array()?, Vec::new());
        while !reader.0.is_empty() {
            blocks.push((reader.long()?, reader.bytes()?));
            if *reader.array()? != marker {
                return Err(PayloadError::new("a block lacks its marker"));
            }
        }
        Ok(Self {
            metadata,
            marker,
            blocks,
        })
    }

    /// The file.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        write_count(self.metadata.len(), &mut out);
        for (key, value) in &self.metadata {
            write_bytes(key.as_bytes(), &mut out);
            write_bytes(value, &mut out);
        }
        out.push(0);
        out.extend(self.marker);
        for (count, bytes) in &self.blocks {
            write_long(*count, &mut out);
            write_bytes(bytes, &mut out);
            out.extend(self.marker);
        }
        out
    }

    /// The decompressed values of a block as one payload, whose schema is an array of them.
    #[must_use]
    pub fn as_array(count: i64, values: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        write_long(count, &mut out);
        out.extend(values);
        out.extend((count != 0).then_some(0));
        out
    }
}
