//! Says whether a record matches a query. Nothing else decides that.

use std::cell::{OnceCell, RefCell};
use std::cmp::Ordering;
use std::ops::{Bound, RangeInclusive};

use chronik_model::PartitionIndex;
use chronik_model::calendar::date;
use chronik_schema::MAX_DEPTH;
use chronik_schema::json::RawJson;
use regex::bytes::Regex;

use crate::decoding::{Content, Opened, Part};
use crate::doubt::{Doubts, Obstacles};
use crate::json::{Leaf, any_leaf, json_of_value};
use crate::number::{compare, without_trailing_zeros};
use crate::query::{
    Clause, Field, Limit, MAX_CLAUSES, MAX_PHRASE_WORDS, Position, Query, QueryError, Test,
};
use crate::words::{folded, has_phrase, may_hide_ascii, words};

/// A needle of this length is rare enough.
const NEEDLE_BYTES: usize = 16;
/// Most clauses of a query that get a needle. Each takes time to make, and memory.
const MAX_NEEDLES: usize = 64;
/// What a clause keeps of its memory for the text of one field.
const PICKED_BYTES: usize = 4 << 10;

/// A query that is ready for many records.
#[derive(Debug)]
pub(crate) struct Matcher {
    root: Node,
    /// Those of all its clauses.
    obstacles: Obstacles,
    /// Those that some clause reads.
    parts: Vec<Part>,
}

#[derive(Debug)]
enum Node {
    AtLeast(usize, Vec<Self>),
    Not(Box<Self>),
    Within(Position, RangeInclusive<i64>),
    Has(Box<Probe>),
}

/// A test of one field.
#[derive(Debug)]
struct Probe {
    field: Field,
    test: Test,
    phrase: Vec<String>,
    /// See [`Field::bytes_in_hex`].
    spelled: Option<Vec<u8>>,
    obstacles: Obstacles,
    /// Is found in the raw bytes of every value that passes, unless they hide ASCII. Most values are neither parsed nor
    /// split into words.
    needle: Option<Regex>,
    /// The names in the path of its field. Most values with a schema are decoded only there.
    path: Option<Vec<String>>,
    picked: RefCell<Vec<u8>>,
}

/// A record while it is matched. Its value is parsed once at most.
struct Candidate<'a> {
    partition: PartitionIndex,
    opened: &'a Opened<'a>,
    json: OnceCell<Option<RawJson<'a>>>,
    /// Known once it has its answer.
    obstacles: Obstacles,
}

impl Matcher {
    /// # Errors
    /// The query has too many clauses, or too long a phrase.
    pub(crate) fn new(query: &Query) -> Result<Self, QueryError> {
        Self::counting_from(query, 0)
    }

    /// The same answers the slow way.
    #[cfg(test)]
    pub(crate) fn without_needles(query: &Query) -> Result<Self, QueryError> {
        Self::counting_from(query, MAX_NEEDLES)
    }

    /// Whether the record matches. It is in doubt if a clause that could not read it might have changed that.
    pub(crate) fn judge(&self, partition: PartitionIndex, record: &Opened<'_>) -> (bool, Doubts) {
        let mut candidate = Candidate {
            partition,
            opened: record,
            json: OnceCell::new(),
            obstacles: Obstacles::NONE,
        };
        let is_hit = self.root.holds(&candidate, false);
        let is_broken = matches!(candidate.json.get(), Some(None));
        candidate.obstacles = self.obstacles.met_in(record, is_broken);
        let is_sure = candidate.obstacles == Obstacles::NONE
            || self.root.holds(&candidate, !is_hit) == is_hit;
        match is_sure {
            true => (is_hit, Doubts::default()),
            false => (is_hit, candidate.obstacles.counted(record)),
        }
    }

    /// The parts of a record that have to be decoded for it.
    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    fn counting_from(query: &Query, mut clauses: usize) -> Result<Self, QueryError> {
        let root = Node::compile(query, &mut clauses)?;
        let obstacles = root.obstacles();
        let parts = Part::BOTH.into_iter().filter(|it| root.reads(*it));
        Ok(Self {
            parts: parts.collect(),
            root,
            obstacles,
        })
    }
}

impl Node {
    fn compile(query: &Query, clauses: &mut usize) -> Result<Self, QueryError> {
        if *clauses >= MAX_CLAUSES {
            return Err(QueryError::too_many_clauses());
        }
        let mut at_least = |count, parts: &[Query]| {
            *clauses += usize::from(parts.is_empty());
            let parts = parts.iter().map(|it| Self::compile(it, clauses));
            Ok(Self::AtLeast(count, parts.collect::<Result<_, _>>()?))
        };
        match query {
            Query::All(parts) => at_least(parts.len(), parts),
            Query::AtLeast(count, parts) => at_least(*count, parts),
            Query::Not(part) => Ok(Self::Not(Box::new(Self::compile(part, clauses)?))),
            Query::Is(clause) => {
                *clauses += 1;
                Ok(match clause {
                    Clause::Within(position, range) => Self::Within(*position, range.clone()),
                    Clause::Has(field, test) => {
                        Self::Has(Box::new(Probe::new(field, test, *clauses <= MAX_NEEDLES)?))
                    }
                })
            }
        }
    }

    fn obstacles(&self) -> Obstacles {
        match self {
            Self::AtLeast(_, parts) => parts
                .iter()
                .fold(Obstacles::NONE, |all, it| all | it.obstacles()),
            Self::Not(part) => part.obstacles(),
            Self::Within(..) => Obstacles::NONE,
            Self::Has(probe) => probe.obstacles,
        }
    }

    fn reads(&self, part: Part) -> bool {
        match self {
            Self::AtLeast(_, parts) => parts.iter().any(|it| it.reads(part)),
            Self::Not(inner) => inner.reads(part),
            Self::Within(..) => false,
            Self::Has(probe) => match probe.field {
                Field::Any => true,
                Field::Value | Field::Path(_) | Field::Keyword(_) => part == Part::Value,
                Field::Key => part == Part::Key,
                Field::Header(_) => false,
            },
        }
    }

    /// With `is_hopeful`, a clause holds if one of the candidate's obstacles is in its way. NOT turns that round.
    fn holds(&self, candidate: &Candidate<'_>, is_hopeful: bool) -> bool {
        match self {
            Self::AtLeast(count, parts) if *count == parts.len() => {
                parts.iter().all(|it| it.holds(candidate, is_hopeful))
            }
            Self::AtLeast(count, parts) => {
                let holding = parts.iter().filter(|it| it.holds(candidate, is_hopeful));
                holding.take(*count).count() == *count
            }
            Self::Not(part) => !part.holds(candidate, !is_hopeful),
            Self::Within(position, range) => range.contains(&match position {
                Position::Timestamp => candidate.opened.record.timestamp,
                Position::Partition => candidate.partition.0.into(),
                Position::Offset => candidate.opened.record.offset.0,
            }),
            Self::Has(probe) => {
                (is_hopeful && probe.obstacles.meets(candidate.obstacles)) || probe.holds(candidate)
            }
        }
    }
}

impl Probe {
    fn new(field: &Field, test: &Test, has_needle: bool) -> Result<Self, QueryError> {
        let (text, is_phrase) = match test {
            Test::Phrase(text) | Test::PhrasePrefix(text) => (text.as_str(), true),
            Test::Equals(text) | Test::StartsWith(text) => (text.as_str(), false),
            Test::Between(..) | Test::Exists => ("", false),
        };
        let phrase = words(text.as_bytes()).filter(|_| is_phrase);
        let phrase: Vec<String> = phrase.map(|it| folded(it).collect()).collect();
        if phrase.len() > MAX_PHRASE_WORDS {
            let what = format!("has more than {MAX_PHRASE_WORDS} words: search for fewer");
            return Err(QueryError::about(text, &what));
        }
        let sought = match is_phrase && !text.is_ascii() {
            true => &phrase.join(" "),
            false => text,
        };
        let path = match field {
            Field::Path(path) | Field::Keyword(path) if has_needle && !path.is_empty() => {
                Some(path.splitn(MAX_DEPTH + 2, '.').map(str::to_owned).collect())
            }
            Field::Path(_)
            | Field::Keyword(_)
            | Field::Any
            | Field::Value
            | Field::Key
            | Field::Header(_) => None,
        };
        Ok(Self {
            path,
            picked: RefCell::default(),
            field: field.clone(),
            test: test.clone(),
            needle: has_needle.then(|| needle(sought)).flatten(),
            phrase,
            spelled: field.bytes_in_hex(test),
            obstacles: Obstacles::of_clause(field, test),
        })
    }

    fn holds(&self, candidate: &Candidate<'_>) -> bool {
        let Opened { record, key, value } = candidate.opened;
        let passes = |bytes: Option<&[u8]>| bytes.is_some_and(|it| self.passes(Leaf::Text(it)));
        let mut headers = record.headers;
        match &self.field {
            Field::Any => {
                self.in_value(candidate, |_| true)
                    || self.in_key(key)
                    || headers.any(|it| passes(it.value))
                    || self.names_record_in(value)
                    || self.names_record_in(key)
            }
            Field::Value => self.in_value(candidate, |_| true) || self.names_record_in(value),
            Field::Path(wanted) => self.in_value(candidate, |path| self.is_at(path, wanted)),
            Field::Keyword(wanted) => self.in_value(candidate, |path| {
                self.is_at(path, wanted) || path.strip_suffix(".keyword") == Some(wanted.as_str())
            }),
            Field::Key => self.in_key(key),
            Field::Header(name) => headers.any(|it| it.key == name.as_bytes() && passes(it.value)),
        }
    }

    /// An object exists if any leaf under it does.
    fn is_at(&self, path: &str, wanted: &str) -> bool {
        let below = path.strip_prefix(wanted);
        below.is_some_and(|it| it.is_empty() || (self.test == Test::Exists && it.starts_with('.')))
    }

    /// Whether the phrase names a record that is the branch of a union. A word of the namespace alone would find all events.
    fn names_record_in(&self, content: &Content<'_>) -> bool {
        let is_named = |full: &str| {
            let simple = full.rsplit('.').next().filter(|_| self.phrase.len() == 1);
            self.passes(Leaf::Text(simple.unwrap_or(full).as_bytes()))
        };
        !self.phrase.is_empty() && content.record_names().into_iter().any(is_named)
    }

    /// Each leaf of a decoded key counts as a key.
    fn in_key(&self, key: &Content<'_>) -> bool {
        match key.decoded() {
            Some(json) => any_leaf(json, |_, leaf| self.passes(Leaf::Text(leaf.bytes()))),
            None => key.bytes().is_some_and(|it| self.passes(Leaf::Text(it))),
        }
    }

    fn in_value(&self, candidate: &Candidate<'_>, is_meant: impl Fn(&str) -> bool) -> bool {
        let content = &candidate.opened.value;
        if self.field_fails(content) {
            return false;
        }
        let Some(value) = content.bytes().filter(|it| self.may_pass(it)) else {
            return false;
        };
        let parse = || content.decoded().or_else(|| json_of_value(value));
        match candidate.json.get_or_init(parse) {
            Some(json) => any_leaf(*json, |path, leaf| is_meant(path) && self.passes(leaf)),
            None => is_meant("") && self.passes(Leaf::Text(value)),
        }
    }

    /// Whether the field alone shows that a value with a schema does not pass.
    #[inline]
    fn field_fails(&self, content: &Content<'_>) -> bool {
        let (Some(path), picked) = (&self.path, &mut *self.picked.borrow_mut()) else {
            return false;
        };
        if !content.pick(path, picked) {
            return false;
        }
        let has_leaf = |text| any_leaf(RawJson::trusted(text), |_, leaf| self.passes(leaf));
        let may_pass = self.may_pass(picked) && str::from_utf8(picked).ok().is_none_or(has_leaf);
        picked.clear();
        picked.shrink_to(PICKED_BYTES);
        !may_pass
    }

    #[inline]
    fn may_pass(&self, text: &[u8]) -> bool {
        self.needle.as_ref().is_none_or(|it| it.is_match(text)) || may_hide_ascii(text)
    }

    fn passes(&self, leaf: Leaf<'_>) -> bool {
        match (&self.test, leaf) {
            (Test::Phrase(text) | Test::Equals(text), Leaf::Number(number)) => {
                without_trailing_zeros(number) == without_trailing_zeros(text)
            }
            (Test::PhrasePrefix(text) | Test::StartsWith(text), Leaf::Number(number)) => {
                number.starts_with(text.as_str())
            }
            (Test::Phrase(_), Leaf::Text(bytes)) => has_phrase(bytes, &self.phrase, false),
            (Test::PhrasePrefix(_), Leaf::Text(bytes)) => has_phrase(bytes, &self.phrase, true),
            (Test::Equals(text), Leaf::Text(bytes)) => {
                bytes == text.as_bytes() || self.spelled.as_deref() == Some(bytes)
            }
            (Test::StartsWith(text), Leaf::Text(bytes)) => bytes.starts_with(text.as_bytes()),
            (Test::Between(lower, upper), _) => {
                is_inside(leaf, lower, Ordering::Greater) && is_inside(leaf, upper, Ordering::Less)
            }
            (Test::Exists, _) => true,
        }
    }
}

/// The longest run of ASCII letters and digits in the text, in any case. JSON may hide any character behind `\u`.
fn needle(text: &str) -> Option<Regex> {
    let runs = without_trailing_zeros(text).split(|it: char| !it.is_ascii_alphanumeric());
    let run = runs.max_by_key(|it| it.len()).filter(|it| !it.is_empty())?;
    let pattern = format!(r"(?i-u:{run:.NEEDLE_BYTES$})|\\u");
    Some(Regex::new(&pattern).expect("letters and digits are a pattern"))
}

/// Whether the leaf lies on the inner side of a limit. A leaf that can not be compared with it does not.
fn is_inside(leaf: Leaf<'_>, limit: &Bound<Limit>, inner: Ordering) -> bool {
    match limit {
        Bound::Included(limit) => order(leaf, limit).is_some_and(|it| it != inner.reverse()),
        Bound::Excluded(limit) => order(leaf, limit) == Some(inner),
        Bound::Unbounded => true,
    }
}

fn order(leaf: Leaf<'_>, limit: &Limit) -> Option<Ordering> {
    match (leaf, limit) {
        (Leaf::Number(number), Limit::Number(limit)) => compare(number, limit),
        (Leaf::Number(number), Limit::Time(ms)) => Some(number.parse::<i64>().ok()?.cmp(ms)),
        (Leaf::Number(_), Limit::Text(_)) => None,
        (Leaf::Text(text), Limit::Number(limit)) => compare(str::from_utf8(text).ok()?, limit),
        (Leaf::Text(text), Limit::Time(ms)) => {
            Some(date(str::from_utf8(text).ok()?)?.start().cmp(ms))
        }
        (Leaf::Text(text), Limit::Text(limit)) => Some(text.cmp(limit.as_bytes())),
    }
}
