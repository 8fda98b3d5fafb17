//! The terms that a block must have if one of its records is to match a query.

use serde::{Deserialize, Serialize};

use super::terms;
use crate::doubt::Obstacles;
use crate::number::is_number;
use crate::query::{Clause, Field, Query, Test};
use crate::words::words;

/// Most terms of a plan. Further clauses exclude nothing.
pub(super) const MAX_TERMS: usize = 1_024;
/// Most terms of one clause.
const MAX_CLAUSE_TERMS: usize = 8;
/// Most levels of a query that a plan follows. Deeper clauses exclude nothing.
const MAX_LEVELS: usize = 24;

/// A condition on the terms of a block. It holds for each block that has a hit, and may hold for others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Plan {
    /// The block has this term.
    Term(u64),
    /// Every one of these holds.
    All(Vec<Self>),
    /// One of these holds.
    Any(Vec<Self>),
}

impl Plan {
    /// `None` if an index can exclude no block. With `seeks_doubts` it also holds where a record may be in doubt.
    pub(crate) fn of(query: &Query, seeks_doubts: bool) -> Option<Self> {
        Self::of_part(query, seeks_doubts, MAX_LEVELS, &mut { MAX_TERMS })
    }

    /// How many terms it names. An empty list counts as one: it takes work too.
    pub(super) fn terms(&self) -> usize {
        match self {
            Self::Term(_) => 1,
            Self::All(parts) | Self::Any(parts) => {
                parts.iter().map(Self::terms).sum::<usize>().max(1)
            }
        }
    }

    fn of_part(query: &Query, seeks_doubts: bool, levels: usize, room: &mut usize) -> Option<Self> {
        let levels = levels.checked_sub(1)?;
        let plan = |part| Self::of_part(part, seeks_doubts, levels, room);
        match query {
            Query::Not(_) | Query::AtLeast(0, _) | Query::Is(Clause::Within(..)) => None,
            Query::AtLeast(count, parts) if *count != parts.len() => {
                parts.iter().map(plan).collect::<Option<_>>().map(Self::Any)
            }
            Query::All(parts) | Query::AtLeast(_, parts) => {
                Self::all(parts.iter().filter_map(plan).collect())
            }
            Query::Is(Clause::Has(field, test)) => {
                let obstacles = Obstacles::of_clause(field, test).terms();
                let mut any: Vec<_> = obstacles.filter(|_| seeks_doubts).map(Self::Term).collect();
                any.extend((field.bytes_in_hex(test)).map(|it| Self::Term(terms::of_whole(&it))));
                let mut terms = needed(field, test);
                terms.truncate(MAX_CLAUSE_TERMS.min(room.saturating_sub(any.len())));
                let count = terms.len() + any.len();
                any.push(Self::all(terms.into_iter().map(Self::Term).collect())?);
                *room -= count;
                Some(<[_; 1]>::try_from(any).map_or_else(Self::Any, |[only]| only))
            }
        }
    }

    fn all(mut parts: Vec<Self>) -> Option<Self> {
        match parts.len() {
            0 | 1 => parts.pop(),
            _ => Some(Self::All(parts)),
        }
    }
}

/// Terms that every record has which passes the test. Those of long words come first: they are likely to be rare.
fn needed(field: &Field, test: &Test) -> Vec<u64> {
    let mut needed: Vec<&str> = match (field, test) {
        (Field::Key | Field::Header(_), Test::Equals(text)) => {
            return vec![terms::of_whole(text.as_bytes())];
        }
        (_, Test::Phrase(text) | Test::Equals(text)) => {
            // `12.50` finds the number `12.5`, and `12.0` finds `12`.
            let number = text.split_once('.').filter(|_| is_number(text));
            words(number.map_or(text.as_str(), |it| it.0).as_bytes()).collect()
        }
        (_, Test::PhrasePrefix(text) | Test::StartsWith(text)) => {
            let mut whole: Vec<_> = words(text.as_bytes()).collect();
            whole.pop();
            whole
        }
        (_, Test::Between(..) | Test::Exists) => Vec::new(),
    };
    needed.sort_by_key(|word| std::cmp::Reverse(word.len()));
    needed.into_iter().map(terms::of_word).collect()
}
