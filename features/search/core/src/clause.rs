//! Clauses from the name of a field and a text. The field decides what the text means.

use std::cell::{Cell, RefCell};
use std::ops::{Bound, RangeInclusive};

use crate::hint::Hints;
use crate::number::is_number;
use crate::query::{
    Clause, Field, Limit, MAX_CLAUSES, MAX_QUERY_BYTES, MAX_TEXT_BYTES, Position, Query,
    QueryError, Test,
};
use crate::syntax::Operator;
use crate::time::{looks_like_time, parse_time};
use crate::words::runs;

/// What all clauses of one query share. They are counted before they are made: a short query can name many.
#[derive(Debug)]
pub(crate) struct Scope {
    /// What `now` stands for, in milliseconds since 1970.
    now_ms: i64,
    clauses: Cell<usize>,
    bytes: Cell<usize>,
    hints: RefCell<Hints>,
}

/// A field that a query names.
#[derive(Debug, Clone)]
pub(crate) struct Target<'a> {
    kind: Kind,
    name_bytes: usize,
    scope: &'a Scope,
}

#[derive(Debug, Clone)]
enum Kind {
    /// Searched by its words.
    Words(Field),
    /// Searched by its whole value.
    Whole(Field),
    Position(Position),
    /// `PARTITION:OFFSET`.
    Id,
}

impl Scope {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self {
            now_ms,
            clauses: Cell::new(0),
            bytes: Cell::new(0),
            hints: RefCell::default(),
        }
    }

    pub(crate) const fn now_ms(&self) -> i64 {
        self.now_ms
    }

    pub(crate) const fn hints(&self) -> &RefCell<Hints> {
        &self.hints
    }
}

impl<'a> Target<'a> {
    /// The field with this name; `*` is any.
    pub(crate) fn new(name: &str, scope: &'a Scope) -> Result<Self, QueryError> {
        let keyword = name.strip_suffix(".keyword");
        let kind = match keyword.unwrap_or(name) {
            "*" if keyword.is_none() => Kind::Words(Field::Any),
            "@timestamp" => Kind::Position(Position::Timestamp),
            "_partition" => Kind::Position(Position::Partition),
            "_offset" => Kind::Position(Position::Offset),
            "_id" => Kind::Id,
            "_key" => Kind::Whole(Field::Key),
            "_value" if keyword.is_some() => Kind::Whole(Field::Keyword(String::new())),
            "_value" => Kind::Words(Field::Value),
            "_index" => return Err(QueryError::about(name, "is no field: name the topics")),
            path if path.is_empty() || path.contains('*') => {
                return Err(QueryError::about(
                    name,
                    "is no field: name one, or * for all",
                ));
            }
            path => match (path.strip_prefix("_headers."), keyword) {
                (Some(header), _) => Kind::Whole(Field::Header(header.to_owned())),
                (None, Some(_)) => Kind::Whole(Field::Keyword(path.to_owned())),
                (None, None) => Kind::Words(Field::Path(path.to_owned())),
            },
        };
        Ok(Self {
            kind,
            name_bytes: name.len(),
            scope,
        })
    }

    /// Whether only the words of a text count.
    pub(crate) const fn is_by_words(&self) -> bool {
        matches!(self.kind, Kind::Words(_))
    }

    /// Whether it is a JSON path, searched by its words.
    pub(crate) const fn is_path(&self) -> bool {
        matches!(self.kind, Kind::Words(Field::Path(_)))
    }

    /// The words of the text in a row, or the whole value.
    pub(crate) fn phrase(&self, text: &str) -> Result<Query, QueryError> {
        self.count(&[text])?;
        match &self.kind {
            Kind::Words(field) => Ok(Query::has(field.clone(), Test::Phrase(text.to_owned()))),
            Kind::Whole(field) => Ok(Query::has(field.clone(), Test::Equals(text.to_owned()))),
            Kind::Position(_) => self.between(Bound::Included(text), Bound::Included(text)),
            Kind::Id => id(text),
        }
    }

    /// Any or all words of the text, wherever they stand.
    pub(crate) fn words(&self, text: &str, operator: Operator) -> Result<Query, QueryError> {
        if !self.is_by_words() || is_number(text) {
            return self.phrase(text);
        }
        let parts = runs(text)
            .map(|word| self.phrase(word))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(match operator {
            Operator::And if !parts.is_empty() => Query::all(parts),
            Operator::And | Operator::Or => Query::any(parts),
        })
    }

    /// The whole value. One word in small letters also finds that word, as in a text field of Elasticsearch.
    pub(crate) fn term(&self, text: &str) -> Result<Query, QueryError> {
        let is_word = runs(text).eq([text]) && !text.contains(char::is_uppercase);
        match &self.kind {
            Kind::Words(field) if !is_word => {
                self.count(&[text])?;
                Ok(Query::has(field.clone(), Test::Equals(text.to_owned())))
            }
            Kind::Words(_) | Kind::Whole(_) | Kind::Position(_) | Kind::Id => self.phrase(text),
        }
    }

    /// The beginning of a word, or of the whole value.
    pub(crate) fn prefix(&self, text: &str) -> Result<Query, QueryError> {
        if text.is_empty() {
            return self.exists();
        }
        self.count(&[text])?;
        let (field, test) = match &self.kind {
            Kind::Words(field) => (field, Test::PhrasePrefix(text.to_owned())),
            Kind::Whole(field) => (field, Test::StartsWith(text.to_owned())),
            Kind::Position(_) | Kind::Id => {
                return Err(QueryError::about(
                    text,
                    "is a prefix of a number: use a range",
                ));
            }
        };
        Ok(Query::has(field.clone(), test))
    }

    /// Any value. Every record has [`Field::Any`], even one of nothing but nulls.
    pub(crate) fn exists(&self) -> Result<Query, QueryError> {
        self.count(&[])?;
        Ok(match &self.kind {
            Kind::Words(Field::Any) | Kind::Position(_) | Kind::Id => Query::All(Vec::new()),
            Kind::Words(field) | Kind::Whole(field) => Query::has(field.clone(), Test::Exists),
        })
    }

    /// A value between two limits.
    pub(crate) fn range(
        &self,
        lower: Bound<&str>,
        upper: Bound<&str>,
    ) -> Result<Query, QueryError> {
        self.count(&[lower, upper].map(|limit| match limit {
            Bound::Included(text) | Bound::Excluded(text) => text,
            Bound::Unbounded => "",
        }))?;
        self.between(lower, upper)
    }

    /// Counts a clause with these texts.
    fn count(&self, texts: &[&str]) -> Result<(), QueryError> {
        if let Some(text) = texts.iter().find(|it| it.len() > MAX_TEXT_BYTES) {
            let what = format!("has more than {MAX_TEXT_BYTES} bytes: search for its beginning");
            return Err(QueryError::about(text, &what));
        }
        let Scope { clauses, bytes, .. } = self.scope;
        clauses.update(|count| count + 1);
        bytes.update(|sum| sum + self.name_bytes + texts.iter().map(|it| it.len()).sum::<usize>());
        if clauses.get() > MAX_CLAUSES {
            return Err(QueryError::too_many_clauses());
        }
        if bytes.get() > MAX_QUERY_BYTES {
            let reason =
                format!("the clauses have more than {MAX_QUERY_BYTES} bytes: divide the query");
            return Err(QueryError(reason));
        }
        Ok(())
    }

    fn between(&self, lower: Bound<&str>, upper: Bound<&str>) -> Result<Query, QueryError> {
        match &self.kind {
            Kind::Words(field) | Kind::Whole(field) => {
                let test = Test::Between(self.limit(lower, first)?, self.limit(upper, last)?);
                Ok(Query::has(field.clone(), test))
            }
            Kind::Position(position) => {
                let span = |text: &str| match (position, text.parse()) {
                    (Position::Timestamp, _) => parse_time(text, self.scope.now_ms),
                    (_, Ok(number)) => Ok(number..=number),
                    (_, Err(_)) => Err(QueryError::about(text, "is no whole number")),
                };
                let range = first(try_map(lower, span)?)..=last(try_map(upper, span)?);
                Ok(Query::Is(Clause::Within(*position, range)))
            }
            Kind::Id => Err(QueryError::about("_id", "has no order: use _offset")),
        }
    }

    fn limit(
        &self,
        bound: Bound<&str>,
        end: fn(Bound<RangeInclusive<i64>>) -> i64,
    ) -> Result<Bound<Limit>, QueryError> {
        Ok(match bound {
            Bound::Included(text) | Bound::Excluded(text) if looks_like_time(text) => {
                let span = try_map(bound, |text| parse_time(text, self.scope.now_ms))?;
                Bound::Included(Limit::Time(end(span)))
            }
            Bound::Included(_) | Bound::Excluded(_) | Bound::Unbounded => {
                bound.map(|text| match is_number(text) {
                    true => Limit::Number(text.to_owned()),
                    false => Limit::Text(text.to_owned()),
                })
            }
        })
    }
}

/// The record `PARTITION:OFFSET`.
pub(crate) fn id(text: &str) -> Result<Query, QueryError> {
    let at = |position, number: &str| {
        let number = number.parse().ok()?;
        Some(Query::Is(Clause::Within(position, number..=number)))
    };
    let parts = text.split_once(':').and_then(|(partition, offset)| {
        Some(vec![
            at(Position::Partition, partition)?,
            at(Position::Offset, offset)?,
        ])
    });
    parts
        .map(Query::All)
        .ok_or_else(|| QueryError::about(text, "is no id: write PARTITION:OFFSET"))
}

/// The first number that a lower limit lets through.
fn first(lower: Bound<RangeInclusive<i64>>) -> i64 {
    match lower {
        Bound::Included(span) => *span.start(),
        Bound::Excluded(span) => span.end().saturating_add(1),
        Bound::Unbounded => i64::MIN,
    }
}

/// The last number that an upper limit lets through.
fn last(upper: Bound<RangeInclusive<i64>>) -> i64 {
    match upper {
        Bound::Included(span) => *span.end(),
        Bound::Excluded(span) => span.start().saturating_sub(1),
        Bound::Unbounded => i64::MAX,
    }
}

fn try_map<T>(
    bound: Bound<&str>,
    parse: impl Fn(&str) -> Result<T, QueryError>,
) -> Result<Bound<T>, QueryError> {
    Ok(match bound {
        Bound::Included(text) => Bound::Included(parse(text)?),
        Bound::Excluded(text) => Bound::Excluded(parse(text)?),
        Bound::Unbounded => Bound::Unbounded,
    })
}
