//! What is searched for, whichever way it was written.

use std::ops::{Bound, RangeInclusive};

use serde::{Deserialize, Serialize};

use crate::logs::Topic;

/// Most clauses of a query.
pub(crate) const MAX_CLAUSES: usize = 1_024;
/// Most levels of brackets or of `bool` in each other.
pub(crate) const MAX_DEPTH: usize = 32;
/// Longest text of a clause.
pub(crate) const MAX_TEXT_BYTES: usize = 32 << 10;
/// Most bytes of names and texts in all clauses together.
pub(crate) const MAX_QUERY_BYTES: usize = 256 << 10;
/// Most words of a phrase. The work for a record grows with them.
pub(crate) const MAX_PHRASE_WORDS: usize = 64;

/// A condition on one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// Every one of these holds. Without any, every record matches.
    All(Vec<Self>),
    /// So many of these hold, or more.
    AtLeast(usize, Vec<Self>),
    /// This does not hold.
    Not(Box<Self>),
    /// A clause.
    Is(Clause),
}

/// A condition without parts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Clause {
    /// Some value of the field passes the test.
    Has(Field, Test),
    /// A number of the record lies in this range.
    Within(Position, RangeInclusive<i64>),
}

/// Where in a record values are taken from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    /// The key, the values of the headers, and [`Self::Value`].
    Any,
    /// Every leaf of a JSON value, or any other value as one text.
    Value,
    /// The leaves under this JSON path.
    Path(String),
    /// The same, named `PATH.keyword`. The empty path is a value without fields.
    Keyword(String),
    /// The key.
    Key,
    /// The values of the headers with this name.
    Header(String),
}

/// A number that every record has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// Milliseconds since 1970.
    Timestamp,
    /// The index of its partition.
    Partition,
    /// Its offset.
    Offset,
}

/// What is asked of one value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Test {
    /// It has the words of this text in a row, or is this number.
    Phrase(String),
    /// As [`Self::Phrase`], and the last word may go on.
    PhrasePrefix(String),
    /// It is this text or number.
    Equals(String),
    /// It begins with this text.
    StartsWith(String),
    /// It lies between a lower and an upper limit.
    Between(Bound<Limit>, Bound<Limit>),
    /// It is there.
    Exists,
}

/// An end of a range, which also says how values are compared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// With numbers, and with strings that are numbers.
    Number(String),
    /// Milliseconds since 1970: with dates of ISO 8601, and with numbers.
    Time(i64),
    /// With strings, byte by byte.
    Text(String),
}

/// Why a query is refused, in a sentence for who wrote it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct QueryError(pub String);

impl QueryError {
    /// An error that begins with a quote of what was written, cut short if that is long.
    pub(crate) fn about(text: &str, what: &str) -> Self {
        let more = if text.chars().count() > 60 { "..." } else { "" };
        Self(format!("[{text:.60}{more}] {what}"))
    }

    pub(crate) fn too_deep() -> Self {
        Self(format!("the query has more than {MAX_DEPTH} levels"))
    }

    pub(crate) fn too_many_clauses() -> Self {
        Self(format!(
            "the query has more than {MAX_CLAUSES} clauses: divide it"
        ))
    }
}

impl Field {
    /// The bytes that a test also finds in a key or a header: those that its text spells as `0x00ff`.
    pub(crate) fn bytes_in_hex(&self, test: &Test) -> Option<Vec<u8>> {
        let (Self::Key | Self::Header(_), Test::Equals(text)) = (self, test) else {
            return None;
        };
        let digits = text.strip_prefix("0x").filter(|it| !it.is_empty())?;
        let digit = |it: Option<&u8>| char::from(*it?).to_digit(16);
        let byte = |it: &[u8]| u8::try_from(16 * digit(it.first())? + digit(it.get(1))?).ok();
        digits.as_bytes().chunks(2).map(byte).collect()
    }
}

impl Query {
    /// The records with a timestamp in this range of milliseconds since 1970.
    #[must_use]
    pub const fn during(ms: RangeInclusive<i64>) -> Self {
        Self::Is(Clause::Within(Position::Timestamp, ms))
    }

    /// # Errors
    /// It asks only for partitions that none of these topics has. To find no record would hide that slip.
    pub fn check_partitions(&self, topics: &[Topic]) -> Result<(), QueryError> {
        let first = *self.bounds(Position::Partition).start();
        let most = topics.iter().map(|it| it.partitions).max();
        match most.filter(|most| usize::try_from(first).is_ok_and(|it| it >= *most)) {
            Some(most) if first < i64::MAX => Err(QueryError(format!(
                "there is no partition {first}: the last is {}",
                most.saturating_sub(1)
            ))),
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) const fn has(field: Field, test: Test) -> Self {
        Self::Is(Clause::Has(field, test))
    }

    pub(crate) fn all(parts: Vec<Self>) -> Self {
        <[Self; 1]>::try_from(parts).map_or_else(Self::All, |[only]| only)
    }

    pub(crate) fn any(parts: Vec<Self>) -> Self {
        <[Self; 1]>::try_from(parts).map_or_else(|parts| Self::AtLeast(1, parts), |[only]| only)
    }

    pub(crate) fn negated(self) -> Self {
        Self::Not(Box::new(self))
    }

    /// A range outside of which no record matches.
    pub(crate) fn bounds(&self, of: Position) -> RangeInclusive<i64> {
        let ends = |part: &Self| part.bounds(of).into_inner();
        let (first, last) = match self {
            Self::Is(Clause::Within(position, range)) if *position == of => return range.clone(),
            Self::Is(_) | Self::Not(_) | Self::AtLeast(0, _) => (i64::MIN, i64::MAX),
            Self::All(parts) => parts
                .iter()
                .map(ends)
                .fold((i64::MIN, i64::MAX), |a, b| (a.0.max(b.0), a.1.min(b.1))),
            Self::AtLeast(_, parts) => parts
                .iter()
                .map(ends)
                .fold((i64::MAX, i64::MIN), |a, b| (a.0.min(b.0), a.1.max(b.1))),
        };
        first..=last
    }
}
