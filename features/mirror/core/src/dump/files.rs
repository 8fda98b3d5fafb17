//! The same from the files of Kafka's `__cluster_metadata-0`: snapshots (KIP-630) and segments of the log (KIP-631).

use bytes::Bytes;
use chronik_model::batch::{BatchView, records};
use chronik_model::codec::{Input, kafka, wire};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::fields;
use chronik_security::sasl::ScramHash;

use super::{Dump, DumpError, File, Keys};

/// Each value begins with this, its type and the type's version.
const FRAME_VERSION: u32 = 1;
const USER_SCRAM_CREDENTIAL: u32 = 11;
const REMOVE_USER_SCRAM_CREDENTIAL: u32 = 22;
/// The key of the control record that ends a snapshot.
const SNAPSHOT_FOOTER: &[u8] = &[0, 0, 0, 4];

/// One file while its batches are added to a [`Dump`].
#[derive(Debug)]
pub struct MetadataFile<'a> {
    dump: &'a mut Dump,
    /// The base offset that the next batch must have. No checksum covers it.
    next_offset: i64,
    lacks_footer: bool,
    scratch: Decompressor,
}

/// How both records begin.
struct User {
    name: String,
    mechanism: i8,
}

fields! { kafka:
    bare User { name, mechanism }
    struct Keys { salt, stored_key, server_key, iterations }
}

impl Dump {
    /// Begins the file of this name. `None` if it is neither a segment nor a finished snapshot.
    pub fn file(&mut self, name: &str) -> Option<MetadataFile<'_>> {
        let offset = |text: &str| i64::try_from(text.parse::<u64>().ok()?).ok();
        let (file, next_offset) = match name.split_once('.')? {
            (start, "log") => (File::Log(offset(start)?, offset(start)), offset(start)?),
            (id, "checkpoint") => (File::Snapshot(offset(id.split_once('-')?.0)?), 0),
            _ => return None,
        };
        let lacks_footer = matches!(file, File::Snapshot(_));
        self.files.push(file);
        Some(MetadataFile {
            dump: self,
            next_offset,
            lacks_footer,
            scratch: Decompressor::new(),
        })
    }

    /// `None` if it is no metadata record, or one about a user that can not be read.
    fn value(&mut self, offset: i64, value: &[u8]) -> Option<()> {
        let value = Bytes::copy_from_slice(value);
        let mut input =
            kafka::Reader::new(wire::Reader::new(&value, true), 0, kafka::Limit::PerList);
        let mut number = || input.unsigned_varint().ok();
        let is_set = match (number()?, number()?, number()?) {
            (FRAME_VERSION, USER_SCRAM_CREDENTIAL, 0) => true,
            (FRAME_VERSION, REMOVE_USER_SCRAM_CREDENTIAL, 0) => false,
            (_, USER_SCRAM_CREDENTIAL | REMOVE_USER_SCRAM_CREDENTIAL, _) => return None,
            (frame, ..) => return (frame == FRAME_VERSION).then_some(()),
        };
        let User { name, mechanism } = input.read().ok()?;
        let hash = ScramHash::from_code(mechanism)?;
        let credential = match is_set {
            true => Some(Keys::credential(&input.read().ok()?, hash)?),
            false => None,
        };
        self.change(offset, (name, hash), credential);
        Some(())
    }
}

impl MetadataFile<'_> {
    /// Takes the next batch.
    ///
    /// # Errors
    /// It is damaged, or has other records than Kafka's metadata.
    pub fn batch(&mut self, batch: &BatchView<'_>) -> Result<(), DumpError> {
        let (header, damaged) = (batch.header(), DumpError::DamagedFile(self.next_offset));
        if batch.check_crc().is_err() || header.base_offset().0 != self.next_offset {
            return Err(damaged);
        }
        for record in
            records(batch, &mut self.scratch, DecompressLimits::default()).or(Err(damaged))?
        {
            let record = record.or(Err(damaged))?;
            if header.is_control() {
                self.lacks_footer &= record.key != Some(SNAPSHOT_FOOTER);
                continue;
            }
            let read = record
                .value
                .and_then(|it| self.dump.value(record.offset.0, it));
            read.ok_or(DumpError::UnknownRecord(record.offset.0))?;
            self.dump.has_records = true;
        }
        self.next_offset = header.next_offset().0;
        if let Some(File::Log(_, end)) = self.dump.files.last_mut() {
            *end = Some(self.next_offset);
        }
        Ok(())
    }

    /// Ends the file.
    ///
    /// # Errors
    /// It is a snapshot that lacks its end.
    pub fn finish(self) -> Result<(), DumpError> {
        match self.lacks_footer {
            true => Err(DumpError::DamagedFile(self.next_offset)),
            false => Ok(()),
        }
    }
}
