//! The text of `chronik.table.partition.spec`, which is that of Spark's `PARTITIONED BY`.

use std::fmt;

/// Each field multiplies the files of a commit.
const MAX_TERMS: usize = 8;
const FORM: &str = "Write () for no partitions, or up to 8 different fields such as region, day(created), \
    bucket(16, id) or truncate(2, name). The other transforms are year, month and hour";

/// One field of a partition spec, before its column is looked up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionTerm {
    /// With a dot after each struct around it.
    pub column: String,
    /// What the partition has of its value.
    pub transform: Transform,
}

/// A partition transform of Iceberg. It is displayed as in a table's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transform {
    /// The value itself.
    Identity,
    /// Years since 1970.
    Year,
    /// Months since 1970.
    Month,
    /// Days since 1970.
    Day,
    /// Hours since 1970.
    Hour,
    /// One of so many hash buckets; at least 1.
    Bucket(i32),
    /// So many characters, or a multiple of this number; at least 1.
    Truncate(i32),
}

impl PartitionTerm {
    /// The fields of a spec. `None` for an empty text, which chooses no spec.
    ///
    /// # Errors
    /// How a spec is written.
    pub fn parse_all(text: &str) -> Result<Option<Vec<Self>>, &'static str> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(None);
        }
        let bare = text.strip_prefix('(').and_then(|it| it.strip_suffix(')'));
        let (mut terms, mut is_inside) = (Vec::<Self>::new(), false);
        let ends_term = |it| {
            is_inside = it == '(' || (is_inside && it != ')');
            it == ',' && !is_inside
        };
        for part in bare.unwrap_or(text).trim().split_terminator(ends_term) {
            let term = Self::parse(part.trim()).ok_or(FORM)?;
            if terms.len() == MAX_TERMS || terms.iter().any(|it| it.repeats(&term)) {
                return Err(FORM);
            }
            terms.push(term);
        }
        Ok(Some(terms))
    }

    fn parse(text: &str) -> Option<Self> {
        let (name, arguments) = match text.strip_suffix(')') {
            Some(call) => call.split_once('(')?,
            None => ("identity", text),
        };
        let (number, column) = match arguments.split_once(',') {
            Some((number, column)) => (Some(number), column.trim()),
            None => (None, arguments.trim()),
        };
        let name = name.trim().to_ascii_lowercase();
        let is_of_name = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.');
        (!column.is_empty() && column.chars().all(is_of_name)).then_some(Self {
            transform: Transform::named(name.strip_suffix('s').unwrap_or(&name), number)?,
            column: column.to_owned(),
        })
    }

    /// Iceberg takes only one unit of time for a column.
    fn repeats(&self, other: &Self) -> bool {
        let (own, theirs) = (self.transform, other.transform);
        self.column == other.column && (own == theirs || (own.is_time() && theirs.is_time()))
    }
}

impl Transform {
    /// The one that is displayed so.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix(']').and_then(|it| it.split_once('[')) {
            Some((name, number)) => Self::named(name, Some(number)),
            None => Self::named(text, None),
        }
    }

    /// Whether it counts years, months, days or hours.
    #[must_use]
    pub const fn is_time(self) -> bool {
        matches!(self, Self::Year | Self::Month | Self::Day | Self::Hour)
    }

    fn named(name: &str, number: Option<&str>) -> Option<Self> {
        let number = number.map(|it| it.trim().parse::<i32>().unwrap_or(0));
        Some(match (name, number) {
            ("identity", None) => Self::Identity,
            ("year", None) => Self::Year,
            ("month", None) => Self::Month,
            ("day", None) => Self::Day,
            ("hour", None) => Self::Hour,
            ("bucket", Some(count @ 1..)) => Self::Bucket(count),
            ("truncate", Some(width @ 1..)) => Self::Truncate(width),
            _ => return None,
        })
    }
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bucket(count) => return write!(f, "bucket[{count}]"),
            Self::Truncate(width) => return write!(f, "truncate[{width}]"),
            Self::Identity => "identity",
            Self::Year => "year",
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
        })
    }
}
