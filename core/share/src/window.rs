//! The batches that a share-partition has read last. Members take a few records at a time, and one read serves many of them.

mod scan;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use chronik_model::batch::{
    self, BatchBuilder, BatchHeader, BatchSpec, BatchView, ControlKind, EndTxnMarker, OwnedRecord,
};
use chronik_model::compression::{Codec, DecompressLimits, Decompressor};
use chronik_model::{Mono, Offset, ProducerId, mutant};

use crate::partition::{Acquired, Loan, SharePartition, Span};

/// Most windows of a shard, and most bytes of all but the one in use.
const MAX_WINDOWS: usize = 64;
const MAX_WINDOW_BYTES: usize = 8 << 20;
/// Most windows of a share-partition whose records in flight lie far apart.
const MAX_OWN_WINDOWS: usize = 32;
/// A window that nobody uses gives its memory back after this time.
pub const KEEP_MS: i64 = 1_000;
/// A member that gets at most this part of a batch's records is sent a batch of those only.
const SMALL_PART: i64 = 4;
/// A batch of fewer bytes is sent whole.
const SMALL_BATCH_BYTES: usize = 1_024;
/// Members acknowledge the gaps inside a batch. Those of a batch that lacks more records than this are finished here.
const MAX_GAPS: i64 = 1_000;
/// A batch whose records take more memory is sent whole.
const MAX_OPEN_BYTES: usize = 4 << 20;

/// The windows of one shard, from the one that was used longest ago to the newest.
#[derive(Debug, Default)]
pub struct Windows(VecDeque<Window>);

/// All that a log has from one offset to the end of a batch.
#[derive(Debug)]
pub struct Window {
    /// The number of its share-partition.
    owner: u64,
    is_committed: bool,
    used_at: Mono,
    span: Span,
    pieces: Vec<Bytes>,
    batches: Vec<Batch>,
    /// The place of the batch that was last taken apart, and its records unless they are too many.
    opened: Option<(usize, Option<Vec<OwnedRecord>>)>,
    bytes: usize,
    opened_bytes: usize,
    unpacked: VecDeque<scan::Unpacked>,
}

#[derive(Debug)]
struct Batch {
    span: Span,
    /// How many of its records are for members.
    records: i64,
    /// The largest timestamp of them.
    latest_ms: i64,
    piece: usize,
    /// Where it lies in that piece.
    at: Range<usize>,
}

/// The batches of one loan.
#[derive(Debug)]
pub struct Parcel {
    /// Whole batches, in the order of their offsets.
    pub pieces: Vec<Bytes>,
    /// The size of them all.
    pub bytes: usize,
    /// The next batch does not fit.
    pub is_full: bool,
    /// The most that it may have.
    pub max_bytes: usize,
    /// Its first batch may be larger.
    pub at_least_one: bool,
}

impl Parcel {
    /// An empty parcel.
    #[must_use]
    pub const fn new(max_bytes: usize, at_least_one: bool) -> Self {
        Self {
            pieces: Vec::new(),
            bytes: 0,
            is_full: max_bytes == 0 && !at_least_one,
            max_bytes,
            at_least_one,
        }
    }

    fn push(&mut self, bytes: Bytes) {
        self.bytes += bytes.len();
        self.pieces.push(bytes);
    }
}

impl Windows {
    /// A window of a share-partition that has this offset, and was read with this isolation level.
    pub fn of(
        &mut self,
        now: Mono,
        owner: u64,
        is_committed: bool,
        offset: Offset,
    ) -> Option<&mut Window> {
        let fits =
            |it: &Window| (it.owner, it.is_committed) == (owner, is_committed) && it.has(offset);
        let place = self.0.iter().rposition(fits)?;
        if place + 1 < self.0.len() {
            let window = self.0.remove(place)?;
            self.0.push_back(window);
        }
        let window = self.0.back_mut()?;
        window.used_at = now;
        Some(window)
    }

    /// Drops all windows, unless they may stay. That is asked only if there are any.
    pub fn clear_unless(&mut self, may_stay: impl FnOnce() -> bool) {
        if !self.0.is_empty() && !may_stay() {
            self.0.clear();
        }
    }

    /// Takes the place of its owner's windows.
    pub fn replace(&mut self, window: Window) {
        self.remove(window.owner);
        self.add(window);
    }

    /// Keeps a window beside the others of its owner.
    pub fn add(&mut self, window: Window) {
        let is_own = |it: &Window| it.owner == window.owner;
        if self.0.iter().filter(|it| is_own(it)).count() >= MAX_OWN_WINDOWS
            && let Some(oldest) = self.0.iter().position(is_own)
        {
            self.0.remove(oldest);
        } else if self.0.len() >= MAX_WINDOWS {
            self.0.pop_front();
        }
        self.0.push_back(window);
    }

    /// Drops the oldest windows until all fit, but for the newest of one owner. They count as replies in the memory budget, so
    /// they get at most half of what the tail may have.
    pub fn shrink(&mut self, owner: u64, tail_bytes: usize) {
        let size = |it: &Window| {
            it.bytes
                + it.opened_bytes
                + it.unpacked
                    .iter()
                    .map(scan::Unpacked::memory_bytes)
                    .sum::<usize>()
        };
        let in_use = self.0.iter().rposition(|it| it.owner == owner);
        let others = self.0.iter().enumerate().filter(|it| Some(it.0) != in_use);
        let (mut bytes, mut places) = (others.map(|it| size(it.1)).sum::<usize>(), 0..);
        self.0.retain(|it| {
            let stays = places.next() == in_use || bytes <= MAX_WINDOW_BYTES.min(tail_bytes / 2);
            bytes -= if stays { 0 } else { size(it) };
            stays
        });
    }

    /// Drops all windows.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Drops the windows of a share-partition.
    pub fn remove(&mut self, owner: u64) {
        self.0.retain(|it| it.owner != owner);
    }

    /// Drops the windows that nobody uses. Returns when the next one is due.
    pub fn expire(&mut self, now: Mono) -> Option<Mono> {
        self.0.retain(|it| now < it.used_at.plus_ms(KEEP_MS));
        (!self.0.is_empty()).then(|| now.plus_ms(KEEP_MS))
    }
}

impl Window {
    /// What a read from this offset has found, with the producers and first offsets of the aborted transactions in it.
    /// `None` if that is no batch.
    pub fn new(
        now: Mono,
        (owner, is_committed): (u64, bool),
        from: Offset,
        pieces: Vec<Bytes>,
        aborted: impl IntoIterator<Item = (ProducerId, Offset)>,
    ) -> Option<Self> {
        let mut aborted = aborted.into_iter().peekable();
        let (mut aborting, mut batches) = (BTreeSet::new(), Vec::new());
        for (piece, at, batch) in batches_of(&pieces) {
            let header = batch.header();
            while let Some((producer_id, _)) = aborted.next_if(|it| it.1 <= header.last_offset()) {
                aborting.insert(producer_id);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id());
            let marker = is_aborted.then(|| EndTxnMarker::of_batch(&batch)).flatten();
            if marker.is_some_and(|it| it.kind == ControlKind::Abort) {
                aborting.remove(&header.producer_id());
            }
            let is_void = header.is_control() || (is_aborted && !mutant!(AbortedRecordLent));
            batches.push(Batch {
                span: header.base_offset()..header.next_offset(),
                records: if is_void {
                    0
                } else {
                    header.record_count().into()
                },
                latest_ms: header.max_timestamp(),
                piece,
                at,
            });
        }
        let span = from.min(batches.first()?.span.start)..batches.last()?.span.end;
        let bytes = pieces.iter().map(Bytes::len).sum();
        span.contains(&from).then_some(Self {
            owner,
            is_committed,
            used_at: now,
            span,
            pieces,
            batches,
            opened: None,
            bytes,
            opened_bytes: 0,
            unpacked: VecDeque::new(),
        })
    }

    /// Whether it tells what the log has at this offset.
    #[must_use]
    pub fn has(&self, offset: Offset) -> bool {
        self.span.contains(&offset)
    }

    /// Offers a loan the batches before `end`, and adds those to the parcel of which it takes something.
    pub fn pack(
        &mut self,
        machine: &mut SharePartition,
        loan: &mut Loan,
        end: Offset,
        parcel: &mut Parcel,
    ) {
        // The places of the batches, and how many offsets the loan has of each.
        let mut chosen: Vec<(usize, i64)> = Vec::new();
        let (mut bytes, known) = (parcel.bytes, self.span.start..self.span.end.min(end));
        while let Some(offset) = machine.next_wanted(loan).filter(|it| known.contains(it)) {
            let place = self.batches.partition_point(|it| it.span.end <= offset);
            let span = match self.records_from(place, offset) {
                Ok(span) => span,
                Err(gap) => {
                    machine.skip(gap);
                    continue;
                }
            };
            if chosen.last().is_none_or(|(last, _)| *last != place) {
                let is_first = bytes == 0 && parcel.at_least_one;
                bytes += self.batch(place).at.len();
                parcel.is_full = bytes > parcel.max_bytes && !is_first;
                if parcel.is_full {
                    break;
                }
                chosen.push((place, 0));
            }
            chosen.last_mut().expect("it was just chosen").1 += machine.offer(span, loan);
        }
        chosen.retain(|(_, count)| *count > 0);
        self.wrap(&chosen, loan.taken(), parcel);
    }

    /// The offsets to offer of the first batch that ends behind `offset`. Fails with the gap that comes before them.
    fn records_from(&mut self, place: usize, offset: Offset) -> Result<Span, Span> {
        let (span, records) = (self.batch(place).span.clone(), self.batch(place).records);
        if records <= 0 {
            return Err(offset..span.end);
        }
        if offset < span.start {
            return Err(offset..span.start);
        }
        let is_sparse = span.end.since(span.start) - records > MAX_GAPS;
        let Some(records) = is_sparse.then(|| self.open(place)).flatten() else {
            return Ok(span);
        };
        let next = records.get(records.partition_point(|it| it.view().offset < offset));
        match next.map_or(span.end, |it| it.view().offset.clamp(offset, span.end)) {
            next if next == offset => Ok(offset..offset.next()),
            next => Err(offset..next),
        }
    }

    /// Batches that follow each other in memory leave as one piece.
    fn wrap(&mut self, chosen: &[(usize, i64)], taken: &[Acquired], parcel: &mut Parcel) {
        let mut run: Option<(usize, Range<usize>)> = None;
        for (place, count) in chosen {
            let part = self.small_part(*place, *count, taken);
            let Batch { piece, at, .. } = self.batch(*place);
            let goes_on = |it: &(usize, Range<usize>)| (it.0, it.1.end) == (*piece, at.start);
            if let Some(ended) = run.take_if(|it| part.is_some() || !goes_on(it)) {
                parcel.push(self.slice(ended));
            }
            match part {
                Some(part) => parcel.push(part),
                None => run.get_or_insert_with(|| (*piece, at.clone())).1.end = at.end,
            }
        }
        if let Some(ended) = run {
            parcel.push(self.slice(ended));
        }
    }

    /// A batch that has only the records of a loan, as compaction would leave it. `None` if the whole batch does as well.
    fn small_part(&mut self, place: usize, count: i64, taken: &[Acquired]) -> Option<Bytes> {
        let Batch {
            records, piece, at, ..
        } = self.batch(place);
        let whole_bytes = at.len();
        if count * SMALL_PART > *records || whole_bytes < SMALL_BATCH_BYTES {
            return None;
        }
        let header = BatchHeader::parse(self.pieces.get(*piece)?.get(at.clone())?).ok()?;
        let mut builder = BatchBuilder::new(BatchSpec {
            codec: Codec::None,
            ..BatchSpec::of(&header)?
        });
        let records = self.open(place)?;
        for Acquired { first, last, .. } in taken {
            let rest = records.get(records.partition_point(|it| it.view().offset < *first)..)?;
            let views = rest.iter().map(OwnedRecord::view);
            for it in views.take_while(|it| it.offset <= *last) {
                (builder.append_at(it.offset, it.timestamp, it.key, it.value, it.headers)).ok()?;
            }
        }
        builder.extend_to(header.last_offset()).ok()?;
        let part = builder.finish().ok()?;
        (part.len() < whole_bytes).then(|| part.into())
    }

    /// The records of a batch. `None` if they are too many, or can not be read.
    fn open(&mut self, place: usize) -> Option<&[OwnedRecord]> {
        if self
            .opened
            .as_ref()
            .is_none_or(|(known, _)| *known != place)
        {
            let Batch { piece, at, .. } = self.batch(place);
            let records = take_apart(&self.slice((*piece, at.clone())));
            let sizes = records.iter().flatten().map(OwnedRecord::size_bytes);
            self.opened_bytes = sizes.sum();
            self.opened = Some((place, records));
        }
        self.opened.as_ref()?.1.as_deref()
    }

    fn batch(&self, place: usize) -> &Batch {
        self.batches.get(place).expect("the window has this batch")
    }

    fn slice(&self, (piece, at): (usize, Range<usize>)) -> Bytes {
        self.pieces
            .get(piece)
            .expect("a batch has a piece")
            .slice(at)
    }
}

/// Each batch with its piece and its bytes there. Nothing follows bytes that are no batch: their offsets would look like a gap.
#[must_use]
pub fn batches_of(pieces: &[Bytes]) -> Vec<(usize, Range<usize>, BatchView<'_>)> {
    let mut found = Vec::new();
    for (piece, bytes) in pieces.iter().enumerate() {
        let mut end = 0;
        for batch in batch::batches(bytes).map_while(Result::ok) {
            let start = end;
            end += batch.bytes().len();
            found.push((piece, start..end, batch));
        }
        if end < bytes.len() {
            break;
        }
    }
    found
}

/// A damaged batch gives nothing: it has to reach the member with its own checksum.
fn take_apart(bytes: &[u8]) -> Option<Vec<OwnedRecord>> {
    let (batch, mut scratch) = (batch::verify(bytes).ok()?, Decompressor::new());
    let limits = DecompressLimits {
        max_bytes: MAX_OPEN_BYTES,
        ..DecompressLimits::default()
    };
    let (mut records, mut size) = (Vec::new(), 0);
    let keep = |_, record: &batch::RecordView<'_>| {
        records.push(OwnedRecord::from(record));
        size += records.last().map_or(0, OwnedRecord::size_bytes);
        size <= MAX_OPEN_BYTES
    };
    batch::each_record(&batch, &mut scratch, (limits, MAX_OPEN_BYTES), keep).ok()?;
    (size <= MAX_OPEN_BYTES).then_some(records)
}
