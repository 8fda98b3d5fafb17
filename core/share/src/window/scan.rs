//! A window shows the timestamps and keys of its records to a [`Scan`].

use chronik_model::Offset;
use chronik_model::batch::{self, RecordView};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::share_change::key_hash;

use super::{Batch, Window};
use crate::partition::{Scan, Seen, SharePartition, Span};

/// Most records of a batch that are noted at once.
const MAX_SEEN: u16 = 16_384;
/// A window keeps so many of these notes, as the next due record is often in the same batch.
const MAX_UNPACKED: usize = 4;

/// All records of some offsets of one batch. A scan that has room for few takes them little by little.
#[derive(Debug)]
pub(super) struct Unpacked {
    span: Span,
    records: Vec<Seen>,
}

impl Unpacked {
    pub(super) fn memory_bytes(&self) -> usize {
        self.records.capacity() * size_of::<Seen>()
    }
}

impl Window {
    /// Shows a scan its next batch, or the gap before that. The window must [have](Self::has) the scan's first offset.
    pub fn show(&mut self, machine: &mut SharePartition, scan: &Scan) {
        let from = scan.span().start;
        let place = self.batches.partition_point(|it| it.span.end <= from);
        let Batch {
            span,
            records,
            latest_ms,
            ..
        } = self.batch(place);
        let (end, latest_ms) = (span.end.min(scan.span().end), *latest_ms);
        if *records <= 0 {
            return machine.scanned(scan, end, &[]);
        }
        if from < span.start {
            return machine.scanned(scan, span.start.min(end), &[]);
        }
        if machine.scanned_unopened(scan, end, latest_ms) {
            return;
        }
        if !self.unpacked.iter().any(|it| it.span.contains(&from)) {
            let unpacked = self
                .unpack(place, from)
                .unwrap_or_else(|| unreadable(from, end));
            self.unpacked.truncate(MAX_UNPACKED - 1);
            self.unpacked.push_front(unpacked);
        }
        let unpacked = self.unpacked.iter().find(|it| it.span.contains(&from));
        let Unpacked { span, records } = unpacked.expect("it was just unpacked");
        let end = end.min(span.end);
        let place_of = |offset| records.partition_point(|it| it.offset < offset);
        let inside = records.get(place_of(from)..place_of(end));
        machine.scanned(scan, end, inside.expect("they are sorted"));
    }

    /// `None` if the batch is damaged. Only one record at a time is in memory.
    fn unpack(&self, place: usize, from: Offset) -> Option<Unpacked> {
        let Batch {
            span,
            piece,
            at,
            latest_ms,
            ..
        } = self.batch(place);
        let is_small = span.end.since(span.start) < MAX_SEEN.into();
        let from = if is_small { span.start } else { from };
        // The topic's limit was checked when the batch came, and may have been lowered since.
        let bytes = self.slice((*piece, at.clone()));
        let (batch, limits) = (
            batch::verify(&bytes).ok()?,
            DecompressLimits::of_topic(usize::MAX),
        );
        let (mut records, mut next) = (Vec::new(), from);
        let note = |_, record: &RecordView<'_>| {
            if (next..span.end).contains(&record.offset) {
                // Scans pass over batches by their headers, so a record must not be later than its header says.
                records.push(Seen {
                    offset: record.offset,
                    timestamp_ms: record.timestamp.min(*latest_ms).max(-1),
                    key: record.key.map(key_hash),
                });
                next = record.offset.next();
            }
            records.len() < MAX_SEEN.into()
        };
        batch::each_record(
            &batch,
            &mut Decompressor::new(),
            (limits, limits.max_bytes),
            note,
        )
        .ok()?;
        let end = if records.len() < MAX_SEEN.into() {
            span.end
        } else {
            next
        };
        Some(Unpacked {
            span: from..end,
            records,
        })
    }
}

/// The offsets of a batch that can not be unpacked count as due and without a key. So they reach a member, whose client reports it.
fn unreadable(from: Offset, end: Offset) -> Unpacked {
    let end = end.min(from + i64::from(MAX_SEEN));
    let records = (from.0..end.0).map(|offset| Seen {
        offset: Offset(offset),
        timestamp_ms: -1,
        key: None,
    });
    Unpacked {
        span: from..end,
        records: records.collect(),
    }
}
