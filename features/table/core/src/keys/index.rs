//! A map from hashes to rows that may be larger than the memory: recent entries in a tree, and the others in sorted runs.
//!
//! Runs are written once and in order, so a spill costs the log's disk no random writes.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use crate::TableResult;

/// The row of a key that was deleted.
pub(super) const NO_ROW: u64 = u64::MAX;
/// The round in which a record is read, and the next.
pub(super) const RECENT_ROUNDS: u32 = 2;
const RECORD_BYTES: usize = 40;

/// A hash and its entry in a run.
type Record = [u8; RECORD_BYTES];
type Entries<'a> = Box<dyn Iterator<Item = (u128, Entry)> + 'a>;
/// Records in the order of their hashes, in memory that the system can take back.
pub type Run = Box<dyn AsRef<[u8]>>;
/// Stores records as a run.
pub type Spill<'a> = &'a dyn Fn(&mut dyn Iterator<Item = [u8; 40]>) -> TableResult<Run>;

#[derive(Default)]
pub(super) struct Index {
    recent: BTreeMap<u128, Entry>,
    /// The oldest first. Each is more than twice as large as the next, so there are few.
    runs: Vec<Run>,
}

/// The last record of a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub row: u64,
    pub timestamp_ms: i64,
    pub partition: i32,
    pub round: u32,
}

impl Entry {
    /// Whether another partition may still have an older record of the key that was not read.
    pub(super) const fn is_recent(self, round: u32) -> bool {
        round.wrapping_sub(self.round) < RECENT_ROUNDS
    }
}

impl Index {
    pub(super) fn get(&self, hash: u128) -> Option<Entry> {
        let in_runs = || (self.runs.iter().rev()).find_map(|it| search(records(it), hash));
        self.recent.get(&hash).copied().or_else(in_runs)
    }

    pub(super) fn insert(&mut self, hash: u128, entry: Entry) {
        self.recent.insert(hash, entry);
    }

    pub(super) fn in_memory(&self) -> usize {
        self.recent.len()
    }

    /// Merges the recent entries and the runs of about their size into one run.
    pub(super) fn spill(&mut self, spill: Spill<'_>, round: u32) -> TableResult<()> {
        let mut entries: Entries<'_> = Box::new(self.recent.iter().map(|it| (*it.0, *it.1)));
        let (mut count, mut kept) = (self.recent.len(), self.runs.len());
        for run in self.runs.iter().rev().map(records) {
            if run.len() > 2 * count {
                break;
            }
            (entries, count, kept) = (merged(entries, run), count + run.len(), kept - 1);
        }
        // A deleted key has an entry for as long as an older run may have its row, or its timestamp counts.
        let run = spill(
            &mut entries
                .filter(|it| kept > 0 || it.1.row != NO_ROW || it.1.is_recent(round))
                .map(encode),
        )?;
        self.runs.truncate(kept);
        self.runs.push(run);
        self.recent.clear();
        Ok(())
    }
}

impl fmt::Debug for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys and {} runs", self.recent.len(), self.runs.len())
    }
}

fn records(run: &Run) -> &[Record] {
    (**run).as_ref().as_chunks().0
}

/// Hashes are spread evenly, so interpolation finds one among millions in about five steps.
fn search(mut records: &[Record], hash: u128) -> Option<Entry> {
    let top = |hash: u128| hash >> 64;
    let (mut lowest, mut highest) = (0, top(u128::MAX));
    while !records.is_empty() {
        let at = (top(hash) - lowest) * records.len() as u128 / (highest - lowest + 1);
        let at = usize::try_from(at).ok()?;
        let (found, entry) = decode(&records[at]);
        match found.cmp(&hash) {
            Ordering::Equal => return Some(entry),
            Ordering::Less => (records, lowest) = (&records[at + 1..], top(found)),
            Ordering::Greater => (records, highest) = (&records[..at], top(found)),
        }
    }
    None
}

fn merged<'a>(newer: Entries<'a>, older: &'a [Record]) -> Entries<'a> {
    let (mut newer, mut older) = (newer.peekable(), older.iter().map(decode).peekable());
    Box::new(std::iter::from_fn(move || {
        let Some(&(hash, _)) = newer.peek() else {
            return older.next();
        };
        let earlier = older.next_if(|it| it.0 <= hash).filter(|it| it.0 < hash);
        earlier.or_else(|| newer.next())
    }))
}

fn encode((hash, entry): (u128, Entry)) -> Record {
    let mut record = [0; RECORD_BYTES];
    record[..16].copy_from_slice(&hash.to_le_bytes());
    record[16..24].copy_from_slice(&entry.row.to_le_bytes());
    record[24..32].copy_from_slice(&entry.timestamp_ms.to_le_bytes());
    record[32..36].copy_from_slice(&entry.partition.to_le_bytes());
    record[36..].copy_from_slice(&entry.round.to_le_bytes());
    record
}

fn decode(record: &Record) -> (u128, Entry) {
    fn at<const N: usize>(record: &Record, start: usize) -> [u8; N] {
        *record[start..]
            .first_chunk()
            .expect("a record has its fields")
    }
    let entry = Entry {
        row: u64::from_le_bytes(at(record, 16)),
        timestamp_ms: i64::from_le_bytes(at(record, 24)),
        partition: i32::from_le_bytes(at(record, 32)),
        round: u32::from_le_bytes(at(record, 36)),
    };
    (u128::from_le_bytes(at(record, 0)), entry)
}
