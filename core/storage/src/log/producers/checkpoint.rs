//! The producers of a log in a checkpoint.

use bytes::{BufMut, BytesMut};

use super::ProducerTable;
use super::entry::{Entry, MIN_ENTRY_BYTES};
use super::producer::Producer;
use crate::codec::{Reader, Truncated, put_count};

/// Bytes of a producer's id and of its number of entries.
const MIN_PRODUCER_BYTES: usize = 12;

impl ProducerTable {
    /// Appends the table to a checkpoint.
    pub fn encode(&self, out: &mut BytesMut) {
        put_count(out, self.len());
        for (id, producer) in self.by_id() {
            out.put_i64_le(id.0);
            put_count(out, producer.entries().count());
            producer.entries().for_each(|entry| entry.encode(out));
        }
    }

    /// Reads a table back from a checkpoint of format `version`.
    ///
    /// # Errors
    /// The bytes end too early, or an entry is of an unknown kind.
    pub fn decode(reader: &mut Reader<'_>, version: u16) -> Result<Self, Truncated> {
        // These versions repeat the epoch of the newest entry, and have fields that were never used.
        let unused_bytes = match version {
            2 => 16,
            3 => 14,
            _ => 0,
        };
        let mut table = Self::default();
        for _ in 0..reader.count(MIN_PRODUCER_BYTES)? {
            let id = reader.i64()?;
            reader.bytes(unused_bytes)?;
            let mut producer = Producer::default();
            for _ in 0..reader.count(MIN_ENTRY_BYTES)? {
                let entry = if version >= 3 {
                    Entry::decode(reader)?
                } else {
                    Entry::decode_batch(reader, false)?
                };
                match entry {
                    Entry::Batch(batch) => producer.batches.push_back(batch),
                    Entry::Unsequenced(entry) => producer.unsequenced.push(entry),
                }
            }
            if producer.newest().is_some() {
                table.idle.insert(id, &producer);
            }
        }
        Ok(table)
    }
}
