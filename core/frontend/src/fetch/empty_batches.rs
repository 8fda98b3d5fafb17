//! Keeps batches without records from consumers whose Fetch is older than version 12.
//!
//! Compaction leaves more such batches than Kafka's does (rules J17 and J19). `kafka-go` panics on two in a row, and
//! `kafkajs` and `kafka-python` 2.0 do not get past a response that has no others. Followers, mirrors and backups need
//! them, and ask in a newer version.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use chronik_messages::{FetchedPart, InBucket, ReplyPiece};
use chronik_model::batch::{BatchHeader, batches};

use super::FetchSlot;

/// The first version that gets every batch.
const ALL_BATCHES_VERSION: i16 = 12;
/// Bounds the reads of a Fetch whose limit takes only a few headers at a time.
const MOST_EXTRA_ROUNDS: u8 = 32;

/// The reads of one Fetch that found only empty batches.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    rounds: u8,
    /// The last batch that was skipped, by the place of its partition in the request.
    last: BTreeMap<u32, Bytes>,
}

impl FetchSlot {
    pub(super) const fn omits_empty_batches(&self) -> bool {
        self.version < ALL_BATCHES_VERSION && self.replica.is_none()
    }

    /// Takes the empty batches out of a round. Returns whether another round has to read the records behind them.
    pub(super) fn skip_empty_batches(&mut self) -> bool {
        let mut reads_on = false;
        for (wanted, found) in self.wanted.iter_mut().zip(&mut self.found) {
            let found = found.as_mut().expect("the round has ended");
            remove_empty_batches(found);
            let end = match self.is_committed {
                true => found.last_stable,
                false => found.high_watermark,
            };
            if let [ReplyPiece::Memory(batch)] = found.records.as_slice()
                && let Ok(header) = BatchHeader::parse(batch)
                && header.record_count() == 0
                && header.next_offset() < end
                && self.skipped.rounds < MOST_EXTRA_ROUNDS
            {
                // A copy does not hold the buffer of the read.
                let batch = Bytes::copy_from_slice(batch);
                self.skipped.last.insert(found.part, batch);
                (wanted.offset, reads_on) = (header.next_offset(), true);
            }
        }
        self.skipped.rounds += u8::from(reads_on);
        reads_on
    }

    /// Answers with the skipped batch where the bucket has not delivered what follows it. Otherwise each Fetch could
    /// spend its wait on loading that batch again.
    pub(super) fn restore_skipped_batches(&mut self) {
        for (part, batch) in std::mem::take(&mut self.skipped.last) {
            if let Some(Some(found)) = self.found.get_mut(part as usize)
                && found.bucket == InBucket::Loading
            {
                (found.bytes, found.records) = (batch.len(), vec![ReplyPiece::Memory(batch)]);
            }
        }
    }
}

/// The last batch stays in any case, as it tells the consumer where to go on. What stays is not copied, because the memory
/// budget counts the buffer of the read.
fn remove_empty_batches(found: &mut FetchedPart) {
    let mut pieces = std::mem::take(&mut found.records).into_iter();
    while let Some(piece) = pieces.next() {
        let ReplyPiece::Memory(bytes) = piece else {
            found.records.push(piece);
            continue;
        };
        let mut keep = |range: Range<usize>| {
            if !range.is_empty() {
                found.records.push(ReplyPiece::Memory(bytes.slice(range)));
            }
        };
        let (mut kept_from, mut at) = (0, 0);
        for batch in batches(&bytes).flatten() {
            let end = at + batch.bytes().len();
            let is_last = end == bytes.len() && pieces.as_slice().is_empty();
            if batch.header().record_count() == 0 && !is_last {
                keep(kept_from..at);
                found.bytes -= end - at;
                kept_from = end;
            }
            at = end;
        }
        keep(kept_from..bytes.len());
    }
}
