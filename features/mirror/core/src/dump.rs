//! The users of SCRAM in Kafka's metadata: in its files, or in the output of `kafka-dump-log --cluster-metadata-decoder`.
//!
//! ```text
//! Dumping /data/__cluster_metadata-0/00000000000000000075-0000000001.checkpoint
//! Snapshot end offset: 75, epoch: 1
//! | offset: 48 .. payload: {"type":"USER_SCRAM_CREDENTIAL_RECORD","version":0,"data":{"name":"ann",..}}
//! Dumping /data/__cluster_metadata-0/00000000000000000000.log
//! Log starting offset: 0
//! baseOffset: 81 lastOffset: 82 ..
//! | offset: 81 .. payload: {"type":"REMOVE_USER_SCRAM_CREDENTIAL_RECORD","version":0,"data":{"name":"ann",..}}
//! ```
//!
//! The files may come in any order: the result is the newest snapshot, and the log behind it.
//!
//! **Invariant:** no error quotes a line, because lines hold keys.

mod files;

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use bytes::Bytes;
use chronik_security::sasl::{ScramCredential, ScramHash, Secret};
use serde::Deserialize;

pub use files::MetadataFile;

/// A caller may split longer lines: no record of a user has so many bytes.
pub const MAX_LINE_BYTES: usize = 1 << 20;

/// A dump while it is read, by lines or by files. Lines that the tool did not print are skipped.
#[derive(Debug, Default)]
pub struct Dump {
    lines: u64,
    /// The files so far. Lines belong to the last one.
    files: Vec<File>,
    /// The first offset of the batch that is being read.
    batch_offset: i64,
    has_records: bool,
    /// The line of a snapshot's header, until its footer comes.
    open_snapshot: Option<u64>,
    /// The newest change of each credential; `None` is a removal.
    newest: BTreeMap<(String, ScramHash), (Position, Option<ScramCredential>)>,
}

/// What a dump holds.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Users {
    /// The credentials of each name.
    pub credentials: BTreeMap<String, BTreeMap<ScramHash, ScramCredential>>,
    /// Why they may be outdated, as a sentence.
    pub doubt: Option<&'static str>,
}

/// Why a dump is of no use. Lines count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DumpError {
    /// It is some other text, or a segment itself.
    #[error(
        "it has no metadata records. Name Kafka's directory __cluster_metadata-0, or the output of kafka-dump-log.sh --cluster-metadata-decoder"
    )]
    NoRecords,
    /// A record of a user can not be read.
    #[error(
        "the record in line {0} is cut off or damaged. Save the output of kafka-dump-log.sh again, without wrapping its lines"
    )]
    Damaged(u64),
    /// A name is not in the encoding of the file.
    #[error("the name in line {0} is neither UTF-8 nor UTF-16. Save the file as UTF-8")]
    Encoding(u64),
    /// Kafka's tool has found a wrong checksum.
    #[error("the batch in line {0} has a wrong checksum. Dump the metadata of another node")]
    Checksum(u64),
    /// A snapshot has no footer.
    #[error(
        "the snapshot that begins in line {0} is cut off. Save the whole output of kafka-dump-log.sh"
    )]
    CutSnapshot(u64),
    /// No file has these offsets, from the first to the second.
    #[error(
        "it lacks the offsets {0} to {1} of the metadata, which may change users. It needs the newest .checkpoint file and all .log files"
    )]
    Gap(i64, i64),
    /// A file of Kafka can not be read from this offset on.
    #[error("it is cut off or damaged at offset {0}. Take the metadata of another node")]
    DamagedFile(i64),
    /// A file is of another log, or of a later Kafka.
    #[error("the record at offset {0} is not Kafka's metadata as this version knows it")]
    UnknownRecord(i64),
}

#[derive(Debug)]
enum File {
    /// The state that all records before this offset have made.
    Snapshot(i64),
    /// A segment with its first offset, and its end if its batches are shown.
    Log(i64, Option<i64>),
}

/// An offset, and whether it is that of a record. A snapshot stands before the record at its end offset.
type Position = (i64, bool);

#[derive(Deserialize)]
struct Payload {
    data: Fields,
}

/// A removal has only the first two.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Fields {
    name: String,
    mechanism: i8,
    salt: String,
    stored_key: String,
    server_key: String,
    iterations: i32,
}

/// A credential before it is checked.
struct Keys {
    salt: Bytes,
    stored_key: Bytes,
    server_key: Bytes,
    iterations: i32,
}

impl Dump {
    /// Takes the next line.
    ///
    /// # Errors
    /// The line may be about a user and can not be read, or it shows that a file is damaged.
    pub fn line(&mut self, line: &str) -> Result<(), DumpError> {
        self.lines += 1;
        // Names and settings in a record may look like anything else, so records come first.
        if let Some(at) = line.find(RECORD) {
            self.has_records = true;
            let (front, json) = line.split_at(at);
            return self.record(number_behind(front, "offset: "), json);
        }
        if line.contains("SCRAM_CREDENTIAL_RECORD") || line.contains("\"storedKey\"") {
            return Err(DumpError::Damaged(self.lines));
        }
        if let Some(base) = number_behind(line, "baseOffset: ") {
            return self.batch(base, line);
        }
        if line.contains("SnapshotHeader {") {
            self.check_snapshot()?;
            self.open_snapshot = Some(self.lines);
        } else if line.contains("SnapshotFooter {") {
            self.open_snapshot = None;
        } else if let Some(end) = number_behind(line, "Snapshot end offset: ") {
            self.files.push(File::Snapshot(end));
        } else if line.contains("KRaft bootstrap snapshot") {
            self.files.push(File::Snapshot(0));
        } else if let Some(start) = number_behind(line, "Log starting offset: ")
            .or_else(|| number_behind(line, "Starting offset: "))
        {
            self.files.push(File::Log(start, None));
            self.batch_offset = start;
        }
        Ok(())
    }

    /// The users at the end of the dump.
    ///
    /// # Errors
    /// It is no dump, or a part of it is missing.
    pub fn finish(self) -> Result<Users, DumpError> {
        if !self.has_records {
            return Err(DumpError::NoRecords);
        }
        self.check_snapshot()?;
        let (mut snapshot_end, mut logs) = (0, Vec::new());
        for file in &self.files {
            match *file {
                File::Snapshot(end) => snapshot_end = end.max(snapshot_end),
                File::Log(start, end) => logs.push(start..end.unwrap_or(i64::MAX)),
            }
        }
        let doubt = if self.files.is_empty() {
            Some(
                "The dump does not name its files, so its records count in the order of their lines.",
            )
        } else {
            logs.is_empty()
                .then_some("The dump has no .log file, so it lacks the changes since its snapshot.")
        };
        check_gaps(snapshot_end, logs)?;
        let mut credentials: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for ((name, hash), ((offset, _), credential)) in self.newest {
            // What is older than the snapshot, and not in it, was removed.
            if let Some(credential) = credential.filter(|_| offset >= snapshot_end) {
                credentials
                    .entry(name)
                    .or_default()
                    .insert(hash, credential);
            }
        }
        Ok(Users { credentials, doubt })
    }

    fn batch(&mut self, base: i64, line: &str) -> Result<(), DumpError> {
        if line.contains("isvalid: false") {
            return Err(DumpError::Checksum(self.lines));
        }
        if let Some(File::Log(_, end)) = self.files.last_mut() {
            self.batch_offset = base;
            *end = number_behind(line, "lastOffset: ").map(|last| last.saturating_add(1));
        }
        Ok(())
    }

    fn record(&mut self, offset: Option<i64>, json: &str) -> Result<(), DumpError> {
        let damaged = DumpError::Damaged(self.lines);
        let (kind, _) = json[RECORD.len()..].split_once('"').ok_or(damaged)?;
        let is_set = match kind {
            "USER_SCRAM_CREDENTIAL_RECORD" => true,
            "REMOVE_USER_SCRAM_CREDENTIAL_RECORD" => false,
            _ => return Ok(()),
        };
        let mut values = serde_json::Deserializer::from_str(json).into_iter::<Payload>();
        let fields = values.next().and_then(Result::ok).ok_or(damaged)?.data;
        if fields.name.contains(char::REPLACEMENT_CHARACTER) {
            return Err(DumpError::Encoding(self.lines));
        }
        let hash = ScramHash::from_code(fields.mechanism).filter(|_| !fields.name.is_empty());
        let hash = hash.ok_or(damaged)?;
        let credential = is_set.then(|| {
            fields
                .keys()
                .and_then(|it| it.credential(hash))
                .ok_or(damaged)
        });
        let credential = credential.transpose()?;
        // With --skip-record-metadata only batches have offsets. Within one, the later line wins.
        self.change(
            offset.unwrap_or(self.batch_offset),
            (fields.name, hash),
            credential,
        );
        Ok(())
    }

    /// Sets or removes a credential at this offset of the last file, unless a later change is known.
    fn change(
        &mut self,
        offset: i64,
        key: (String, ScramHash),
        credential: Option<ScramCredential>,
    ) {
        let position = match self.files.last() {
            Some(File::Snapshot(end)) => (*end, false),
            Some(File::Log(..)) => (offset, true),
            None => (0, false),
        };
        if self.newest.get(&key).is_none_or(|it| it.0 <= position) {
            self.newest.insert(key, (position, credential));
        }
    }

    fn check_snapshot(&self) -> Result<(), DumpError> {
        self.open_snapshot
            .map_or(Ok(()), |line| Err(DumpError::CutSnapshot(line)))
    }
}

impl Fields {
    fn keys(&self) -> Option<Keys> {
        let bytes = |text| BASE64.decode(text).ok().map(Bytes::from);
        Some(Keys {
            salt: bytes(&self.salt)?,
            stored_key: bytes(&self.stored_key)?,
            server_key: bytes(&self.server_key)?,
            iterations: self.iterations,
        })
    }
}

impl Keys {
    fn credential(&self, hash: ScramHash) -> Option<ScramCredential> {
        let key_bytes = match hash {
            ScramHash::Sha256 => 32,
            ScramHash::Sha512 => 64,
        };
        let key = |bytes: &Bytes| (bytes.len() == key_bytes).then(|| Secret::new(bytes));
        Some(ScramCredential {
            salt: Secret::new(&self.salt),
            iterations: u32::try_from(self.iterations).ok().filter(|it| *it > 0)?,
            stored_key: key(&self.stored_key)?,
            server_key: key(&self.server_key)?,
        })
    }
}

/// The logs must follow on the snapshot, and on each other.
fn check_gaps(mut covered: i64, mut logs: Vec<Range<i64>>) -> Result<(), DumpError> {
    logs.sort_by_key(|it| it.start);
    for log in logs {
        if log.start > covered {
            return Err(DumpError::Gap(covered, log.start - 1));
        }
        covered = covered.max(log.end);
    }
    Ok(())
}

fn number_behind(line: &str, label: &str) -> Option<i64> {
    let (_, rest) = line.split_once(label)?;
    let mut words = rest.split(|it: char| !it.is_ascii_digit());
    words.next()?.parse().ok()
}

/// How the JSON of each metadata record begins.
const RECORD: &str = "{\"type\":\"";

#[cfg(test)]
mod tests;
