//! Records that are due and unfinished, but not in flight. In the ranges they count as finished, as waiting ones do.

use chronik_model::Offset;
use chronik_model::codec::own::{Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Decode, Encode};

use super::{Chunk, MAX_STRETCHES, Stretch};
use crate::partition::Span;

/// The records of a share-partition that wait in the log for their key, for the end of a back-off, or for room.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The keys whose records come into flight only as the earlier ones are finished.
    pub keys: Vec<ParkedKey>,
    /// Records in a back-off, and those behind them.
    pub chunks: Vec<Chunk>,
    /// In a write or an update: the chunks are left out, because they are those that are stored.
    pub keeps_chunks: bool,
    /// How many of the waiting records were due at the last count.
    pub due: u64,
}

/// A key with records that wait in the log. A *sweep* brings those into flight that `goal` has and `taken` has not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParkedKey {
    /// The XXH3 hash of the key.
    pub hash: u64,
    /// Its records that had been in flight when the sweep began.
    pub taken: Frontier,
    /// Its records that have been when the sweep ends.
    pub goal: Frontier,
    /// What is left of the sweep.
    pub unread: Part,
    /// Its records that are due, and that `goal` does not have. They are for the next sweep.
    pub later: Part,
}

/// The records that a share-partition had found due at some moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Frontier {
    /// Those that it had then.
    pub stretches: Vec<Stretch>,
    /// It had not looked at the offsets from this one on.
    pub end: Offset,
}

/// Offsets among which a key has records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Part {
    /// The offsets.
    pub span: Span,
    /// How many records they are.
    pub records: u64,
}

impl Backlog {
    /// The offsets that have all records of its keys and chunks; `None` without any.
    #[must_use]
    pub fn span(&self) -> Option<Span> {
        let parts = self.keys.iter().flat_map(ParkedKey::parts);
        let spans = parts.map(|it| it.span.clone());
        let spans = spans.chain(self.chunks.iter().map(|it| it.span().clone()));
        spans.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
    }

    /// How many records its keys and chunks have.
    #[must_use]
    pub fn records(&self) -> u64 {
        let of_keys = self.keys.iter().map(ParkedKey::records);
        (of_keys.chain(self.chunks.iter().map(Chunk::records))).fold(0, u64::saturating_add)
    }

    /// About what its keys and chunks take when they are stored.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let of_keys = self.keys.iter().map(ParkedKey::bytes);
        of_keys.chain(self.chunks.iter().map(Chunk::bytes)).sum()
    }

    /// Takes the stored chunks, if it has left them out.
    pub fn fill_in(&mut self, stored: Vec<Chunk>) {
        if std::mem::take(&mut self.keeps_chunks) {
            self.chunks = stored;
        }
    }

    /// Forgets the offsets outside `span`.
    pub fn keep(&mut self, span: &Span) {
        for key in &mut self.keys {
            key.keep(span);
        }
        self.keys.retain(|it| it.parts().next().is_some());
        let outside = [Offset::ZERO..span.start, span.end..Offset(i64::MAX)];
        for gone in outside {
            self.chunks.retain_mut(|it| {
                it.remove(&gone);
                it.records() > 0
            });
        }
    }
}

impl ParkedKey {
    /// Those that have offsets.
    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        [&self.unread, &self.later]
            .into_iter()
            .filter(|it| !it.span.is_empty())
    }

    /// How many of its records wait in the log.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.unread.records.saturating_add(self.later.records)
    }

    /// About what it takes when it is stored.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        40 + 16 * (self.taken.stretches.len() + self.goal.stretches.len())
    }

    /// Forgets the offsets outside `span`. Returns how many records are known to be among them.
    pub fn keep(&mut self, span: &Span) -> u64 {
        for frontier in [&mut self.taken, &mut self.goal] {
            frontier.end = frontier.end.min(span.end);
        }
        self.unread.keep(span).saturating_add(self.later.keep(span))
    }
}

impl Frontier {
    /// Whether it has the record with this offset and timestamp.
    #[must_use]
    pub fn has(&self, offset: Offset, timestamp_ms: i64) -> bool {
        let waits = |it: &Stretch| it.span.contains(&offset) && timestamp_ms > it.cursor_ms;
        offset < self.end && !self.stretches.iter().any(waits)
    }

    /// It has all records before this offset.
    #[must_use]
    pub fn whole_before(&self) -> Offset {
        let first = self.stretches.first();
        first.map_or(self.end, |it| it.span.start.min(self.end))
    }
}

impl Part {
    /// Forgets the offsets outside `span`. Returns how many records are known to be among them.
    pub fn keep(&mut self, span: &Span) -> u64 {
        let (start, end) = (self.span.start.max(span.start), self.span.end.min(span.end));
        let gone = (self.records).saturating_sub(end.since(start).max(0).unsigned_abs());
        self.span = if start < end {
            start..end
        } else {
            Span::default()
        };
        self.records -= gone;
        gone
    }
}

impl Encode<Writer<'_>> for Backlog {
    fn write(&self, out: &mut Writer<'_>) {
        out.long_length(self.keys.len());
        for key in &self.keys {
            out.i64(key.hash.cast_signed());
            write_frontier(out, &key.taken);
            write_frontier(out, &key.goal);
            for part in [&key.unread, &key.later] {
                write_span(out, &part.span);
                write_number(out, part.records.cast_signed());
            }
        }
        out.long_length(self.chunks.len());
        for chunk in &self.chunks {
            write_number(out, chunk.span().start.0);
            out.i16(chunk.attempts);
            out.i64(chunk.until_ms);
            out.bytes(chunk.runs());
        }
        out.i8(self.keeps_chunks.into());
        write_number(out, self.due.cast_signed());
    }
}

impl Decode<Reader<'_>> for Backlog {
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut found = Self::default();
        for _ in 0..input.array_len(size_of::<u64>())? {
            found.keys.push(ParkedKey {
                hash: input.i64()?.cast_unsigned(),
                taken: read_frontier(input)?,
                goal: read_frontier(input)?,
                unread: read_part(input)?,
                later: read_part(input)?,
            });
        }
        for _ in 0..input.array_len(size_of::<i64>())? {
            let (first, attempts, until_ms) = (read_number(input)?, input.i16()?, input.i64()?);
            let chunk = Chunk::of_runs(Offset(first), &input.bytes()?, attempts, until_ms);
            let (field, value) = ("chunk", attempts.into());
            (found.chunks).push(chunk.ok_or(WireError::InvalidValue { field, value })?);
        }
        found.keeps_chunks = input.i8()? != 0;
        found.due = read_number(input)?.unsigned_abs();
        Ok(found)
    }
}

fn write_frontier(out: &mut Writer<'_>, frontier: &Frontier) {
    write_number(out, frontier.end.0);
    out.long_length(frontier.stretches.len());
    for it in &frontier.stretches {
        write_span(out, &it.span);
        out.i64(it.cursor_ms);
    }
}

fn read_frontier(input: &mut Reader<'_>) -> Result<Frontier, WireError> {
    let (end, mut stretches) = (Offset(read_number(input)?), Vec::new());
    let (count, limit) = (input.array_len(size_of::<i64>())?, MAX_STRETCHES);
    if count > limit {
        return Err(WireError::TooManyElements { count, limit });
    }
    for _ in 0..count {
        let (span, cursor_ms) = (read_span(input)?, input.i64()?);
        stretches.push(Stretch { span, cursor_ms });
    }
    Ok(Frontier { stretches, end })
}

fn read_part(input: &mut Reader<'_>) -> Result<Part, WireError> {
    let (span, records) = (read_span(input)?, read_number(input)?.unsigned_abs());
    Ok(Part { span, records })
}

fn write_span(out: &mut Writer<'_>, span: &Span) {
    write_number(out, span.start.0);
    write_number(out, span.end.since(span.start));
}

fn read_span(input: &mut Reader<'_>) -> Result<Span, WireError> {
    let (start, len) = (read_number(input)?, read_number(input)?);
    Ok(Offset(start)..Offset(start.saturating_add(len)))
}

/// Of a number that is not negative: the bits above the low 32, then those.
fn write_number(out: &mut Writer<'_>, number: i64) {
    for half in [number.max(0) >> 32, number.max(0) & i64::from(u32::MAX)] {
        out.unsigned_varint(u32::try_from(half).expect("it has 32 bits"));
    }
}

fn read_number(input: &mut Reader<'_>) -> Result<i64, WireError> {
    let (high, low) = (input.unsigned_varint()?, input.unsigned_varint()?);
    Ok((i64::from(high & (u32::MAX >> 1)) << 32) | i64::from(low))
}
