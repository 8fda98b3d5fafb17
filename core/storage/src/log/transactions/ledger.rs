//! The transactions of a log up to one offset: which are open, which have just ended, and which were aborted.

use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, BytesMut};
use chronik_model::batch::{BatchHeader, ControlKind, EndTxnMarker};
use chronik_model::usage::tree_bytes;
use chronik_model::{Offset, ProducerId, mutant};

use super::aborted::{ABORTED_BYTES, AbortedTransaction, overlapping};
use crate::codec::{Reader, Truncated, put_count};

/// Ended transactions that are kept only because a crash may lose their markers. Without them a start rereads a part of the log.
const MAX_ENDED: usize = 4_096;
/// Bytes of an open transaction in a checkpoint.
const OPEN_BYTES: usize = 24;

/// A transaction without a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// First offset of its first batch.
    pub first_offset: Offset,
    /// Largest timestamp of that batch in ms; -1 if it is not known.
    pub timestamp_ms: i64,
}

/// What one batch does to the transaction of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    pub(super) producer_id: ProducerId,
    pub(super) base_offset: Offset,
    pub(super) timestamp_ms: i64,
    /// `None` for data.
    pub(super) marker: Option<EndTxnMarker>,
}

/// The transactions of one log, as of one offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    /// By first offset.
    open: BTreeMap<Offset, OpenTransaction>,
    first_offsets: BTreeMap<ProducerId, Offset>,
    /// Transactions whose markers may still be taken back, each with the offset of its marker, in that order.
    ended: VecDeque<(OpenTransaction, Offset)>,
    /// Aborted transactions that a segment without a list overlaps, in the order of their markers.
    aborted: Vec<AbortedTransaction>,
    /// Behind the newest marker that has left `ended`. A truncation below it may reopen transactions that are forgotten.
    pub(super) exact_from: Offset,
    /// Most offsets that ever lay between the first record of a transaction and its marker.
    pub(super) longest: i64,
}

impl OpenTransaction {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_i64_le(self.producer_id.0);
        out.put_i64_le(self.first_offset.0);
        out.put_i64_le(self.timestamp_ms);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        Ok(Self {
            producer_id: ProducerId(reader.i64()?),
            first_offset: Offset(reader.i64()?),
            timestamp_ms: reader.i64()?,
        })
    }
}

impl Event {
    /// `None` for a batch outside of transactions, and for a control batch without a marker.
    pub(super) fn of(header: &BatchHeader, marker: Option<EndTxnMarker>) -> Option<Self> {
        if !header.is_transactional() || !header.has_producer_id() {
            return None;
        }
        (marker.is_some() || !header.is_control()).then(|| Self {
            producer_id: header.producer_id(),
            base_offset: header.base_offset(),
            timestamp_ms: header.max_timestamp(),
            marker,
        })
    }
}

impl Ledger {
    /// About what it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        tree_bytes::<(Offset, OpenTransaction, ProducerId, Offset)>(self.open.len())
            + self.ended.capacity() * size_of::<(OpenTransaction, Offset)>()
            + self.aborted.capacity() * size_of::<AbortedTransaction>()
    }

    /// Takes in the next batch of the log. A marker without an open transaction changes nothing.
    pub(super) fn apply(&mut self, event: &Event) {
        let (producer_id, offset) = (event.producer_id, event.base_offset);
        let Some(marker) = event.marker else {
            return self.begin(OpenTransaction {
                producer_id,
                first_offset: offset,
                timestamp_ms: event.timestamp_ms,
            });
        };
        let first = self.first_offsets.remove(&producer_id);
        let Some(transaction) = first.and_then(|first| self.open.remove(&first)) else {
            return;
        };
        self.longest = self.longest.max(offset.since(transaction.first_offset));
        self.ended.push_back((transaction, offset));
        if marker.kind == ControlKind::Abort {
            self.aborted.push(AbortedTransaction {
                producer_id,
                first_offset: transaction.first_offset,
                marker_offset: offset,
            });
        }
    }

    /// Opens a transaction, unless its producer has one.
    pub(super) fn begin(&mut self, transaction: OpenTransaction) {
        let (producer_id, first) = (transaction.producer_id, transaction.first_offset);
        if !self.first_offsets.contains_key(&producer_id) && !self.open.contains_key(&first) {
            self.first_offsets.insert(producer_id, first);
            self.open.insert(first, transaction);
        }
    }

    pub(super) fn open(&self) -> impl Iterator<Item = OpenTransaction> {
        self.open.values().copied()
    }

    pub(super) fn first_offset_of(&self, producer_id: ProducerId) -> Option<Offset> {
        self.first_offsets.get(&producer_id).copied()
    }

    /// The transactions with records below `offset` and no marker there, as far as they are not settled.
    pub(super) fn open_at(&self, offset: Offset) -> impl Iterator<Item = OpenTransaction> {
        let before = self.ended.partition_point(|(_, marker)| *marker < offset);
        let ended = self.ended.range(before..).map(|(it, _)| *it);
        let open = self.open.range(..offset).map(|(_, it)| *it);
        open.chain(ended.filter(move |it| it.first_offset < offset))
    }

    /// First offset of the oldest transaction without a marker below `high_watermark`, or that if it is lower (rule X1).
    #[inline]
    pub(super) fn stable_end(&self, high_watermark: Offset) -> Offset {
        let mut end = high_watermark;
        if let Some((first, _)) = self.open.first_key_value() {
            end = end.min(*first);
        }
        for (transaction, marker) in self.ended.iter().rev() {
            if *marker < high_watermark || mutant!(StableBeforeMarkerCommitted) {
                break;
            }
            end = end.min(transaction.first_offset);
        }
        end
    }

    /// The aborted transactions in memory that overlap `[from, end)`.
    pub(super) fn aborted_in(
        &self,
        from: Offset,
        end: Offset,
    ) -> impl Iterator<Item = AbortedTransaction> {
        overlapping(&self.aborted, from..end, self.longest)
    }

    /// Number of aborted transactions in memory with markers from `offset` on.
    pub(super) fn aborted_since(&self, offset: Offset) -> usize {
        self.aborted.len() - self.aborted.partition_point(|it| it.marker_offset < offset)
    }

    pub(super) const fn has_aborted(&self) -> bool {
        !self.aborted.is_empty()
    }

    pub(crate) const fn longest(&self) -> i64 {
        self.longest
    }

    /// A list of the log has a transaction with so many offsets between its first record and its marker.
    pub(crate) fn note_span(&mut self, offsets: i64) {
        self.longest = self.longest.max(offsets);
    }

    /// Whether the log never had a transaction.
    pub(super) fn is_untouched(&self) -> bool {
        self.open.is_empty() && self.longest == 0
    }

    /// Forgets ended transactions. No crash or truncation removes markers below `final_end`, and those below
    /// `high_watermark` do not hold the last stable offset any more.
    pub(super) fn settle(&mut self, final_end: Offset, high_watermark: Offset) {
        while let Some((_, marker)) = self.ended.front().copied() {
            let is_excess = self.ended.len() > MAX_ENDED && marker < high_watermark;
            if marker >= final_end && !is_excess {
                return;
            }
            self.ended.pop_front();
            self.exact_from = self.exact_from.max(marker.next());
        }
    }

    /// Forgets the transactions with markers below `end`. The segments there have lists, are compacted, or are gone.
    pub(crate) fn forget_before(&mut self, end: Offset) {
        self.settle(end, end);
        let gone = self.aborted.partition_point(|it| it.marker_offset < end);
        if gone > 0 {
            self.aborted.drain(..gone);
            self.aborted.shrink_to_fit();
        }
    }

    /// Takes back all that it knows of offsets from `end` on. A transaction that loses only its marker is open again.
    pub(super) fn truncate(&mut self, end: Offset) {
        for gone in self.open.split_off(&end).values() {
            self.first_offsets.remove(&gone.producer_id);
        }
        let kept = self.ended.partition_point(|(_, marker)| *marker < end);
        let ended = self.ended.split_off(kept).into_iter().map(|(it, _)| it);
        let kept = self.aborted.partition_point(|it| it.marker_offset < end);
        let aborted = self.aborted.split_off(kept).into_iter();
        let aborted = aborted.map(|it| OpenTransaction {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
            timestamp_ms: -1,
        });
        for transaction in ended.chain(aborted).filter(|it| it.first_offset < end) {
            self.begin(transaction);
        }
    }

    /// Forgets the open transactions that begin below `start`.
    pub(super) fn forget_open_before(&mut self, start: Offset) {
        self.open.retain(|first, _| *first >= start);
        self.first_offsets.retain(|_, first| *first >= start);
    }

    /// Whether all that it knows lies below `end`.
    pub(super) fn lies_below(&self, end: Offset) -> bool {
        let open = self.open.last_key_value().map(|(first, _)| *first);
        let ended = self.ended.back().map(|(_, marker)| *marker);
        let aborted = self.aborted.last().map(|it| it.marker_offset);
        open.max(ended).max(aborted) < Some(end)
    }

    pub(super) fn encode(&self, out: &mut BytesMut) {
        out.put_i64_le(self.exact_from.0);
        out.put_i64_le(self.longest);
        put_count(out, self.open.len());
        self.open().for_each(|it| it.encode(out));
        put_count(out, self.ended.len());
        for (transaction, marker) in &self.ended {
            transaction.encode(out);
            out.put_i64_le(marker.0);
        }
        put_count(out, self.aborted.len());
        self.aborted.iter().for_each(|it| it.encode(out));
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        let mut ledger = Self {
            exact_from: Offset(reader.i64()?),
            longest: reader.i64()?,
            ..Self::default()
        };
        for _ in 0..reader.count(OPEN_BYTES)? {
            ledger.begin(OpenTransaction::decode(reader)?);
        }
        for _ in 0..reader.count(OPEN_BYTES + size_of::<Offset>())? {
            let transaction = OpenTransaction::decode(reader)?;
            ledger.ended.push_back((transaction, Offset(reader.i64()?)));
        }
        for _ in 0..reader.count(ABORTED_BYTES)? {
            ledger.aborted.push(AbortedTransaction::decode(reader)?);
        }
        let is_possible = ledger.longest >= 0
            && ledger.ended.iter().is_sorted_by_key(|(_, marker)| *marker)
            && ledger.aborted.is_sorted_by_key(|it| it.marker_offset);
        is_possible.then_some(ledger).ok_or(Truncated)
    }
}
