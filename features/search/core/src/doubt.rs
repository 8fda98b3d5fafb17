//! Records that a query can not read as it should, so that their answer may be wrong.

use std::ops::{AddAssign, BitOr};

use serde::{Deserialize, Serialize};

use crate::decoding::Opened;
use crate::json::looks_like_json;
use crate::query::{Field, Test};

/// So many first bytes say whether a key or a value is binary.
const SAMPLE_BYTES: usize = 256;

/// How many records were judged without being understood. One record may count several times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Doubts {
    /// The query asks for a field, and the value is no JSON.
    pub(crate) unparsed: u64,
    /// A binary key or value was searched as text.
    pub(crate) binary: u64,
    /// In place of those two: the key or value names a schema, and can not be decoded.
    #[serde(default)]
    pub(crate) undecoded: u64,
}

/// A set of what keeps clauses from reading a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Obstacles(u8);

impl Doubts {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl AddAssign for Doubts {
    fn add_assign(&mut self, more: Self) {
        self.unparsed = self.unparsed.saturating_add(more.unparsed);
        self.binary = self.binary.saturating_add(more.binary);
        self.undecoded = self.undecoded.saturating_add(more.undecoded);
    }
}

impl Obstacles {
    pub(crate) const NONE: Self = Self(0);
    pub(crate) const ALL: Self = Self(7);
    const NO_JSON: Self = Self(1);
    const BINARY_VALUE: Self = Self(2);
    const BINARY_KEY: Self = Self(4);

    /// Those that matter to a clause.
    pub(crate) fn of_clause(field: &Field, test: &Test) -> Self {
        match field {
            Field::Path(path) | Field::Keyword(path) if !path.is_empty() => Self::NO_JSON,
            _ if *test == Test::Exists => Self::NONE,
            Field::Any => Self::BINARY_VALUE | Self::BINARY_KEY,
            Field::Value => Self::BINARY_VALUE,
            Field::Key => Self::BINARY_KEY,
            Field::Path(_) | Field::Keyword(_) | Field::Header(_) => Self::NONE,
        }
    }

    /// Those of these that a record has. Its value is not parsed for this: `is_broken` says that a parse has failed.
    #[inline]
    pub(crate) fn met_in(self, record: &Opened<'_>, is_broken: bool) -> Self {
        let is_text = |it: &&[u8]| !it.is_empty() && (is_broken || !looks_like_json(it));
        let text = record.value.seen().filter(is_text);
        let met = |one: Self, is_met: &dyn Fn() -> bool| match self.meets(one) && is_met() {
            true => one,
            false => Self::NONE,
        };
        met(Self::NO_JSON, &|| text.is_some())
            | met(Self::BINARY_VALUE, &|| text.is_some_and(is_binary))
            | met(Self::BINARY_KEY, &|| {
                record.key.seen().is_some_and(is_binary)
            })
            | Self(self.0 & Self::of_undecoded(record).0)
    }

    /// A part that is not decoded has these, whatever its bytes look like.
    #[inline]
    fn of_undecoded(record: &Opened<'_>) -> Self {
        let of = |is_undecoded, these| if is_undecoded { these } else { Self::NONE };
        of(record.key.is_undecoded(), Self::BINARY_KEY)
            | of(
                record.value.is_undecoded(),
                Self::NO_JSON | Self::BINARY_VALUE,
            )
    }

    pub(crate) const fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// The terms by which the index knows the blocks that have them.
    pub(crate) fn terms(self) -> impl Iterator<Item = u64> {
        let each = [Self::NO_JSON, Self::BINARY_VALUE, Self::BINARY_KEY].into_iter();
        each.filter(move |it| self.meets(*it)).map(|it| it.0.into())
    }

    /// One record with these.
    pub(crate) fn counted(self, record: &Opened<'_>) -> Doubts {
        let undecoded = Self::of_undecoded(record);
        let others = Self(self.0 & !undecoded.0);
        Doubts {
            unparsed: others.meets(Self::NO_JSON).into(),
            binary: others.meets(Self::BINARY_VALUE | Self::BINARY_KEY).into(),
            undecoded: self.meets(undecoded).into(),
        }
    }
}

impl BitOr for Obstacles {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Whether the first bytes are no UTF-8, or have a control character that is no white space.
fn is_binary(bytes: &[u8]) -> bool {
    let sample = bytes.get(..SAMPLE_BYTES).unwrap_or(bytes);
    let is_control = |it: u8| (it < b' ') & (it != b'\t') & (it != b'\n') & (it != b'\r');
    // Without an early end the compiler makes vector instructions of this.
    sample.iter().fold(false, |has, it| has | is_control(*it))
        || str::from_utf8(sample)
            .is_err_and(|it| it.error_len().is_some() || sample.len() == bytes.len())
}
