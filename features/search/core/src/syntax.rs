//! Query strings, a part of Lucene's syntax: `customer:4711 AND (failed OR "timed out") -status:retry* total:>=100`.
//!
//! NOT binds before AND, AND before a blank, and a blank before OR. What Lucene has beyond this is refused: to read it
//! as words would find other records than were meant.

use std::ops::Bound;

use crate::clause::{Scope, Target};
use crate::hint::Hints;
use crate::query::{MAX_DEPTH, Query, QueryError};
use crate::words::words;

/// What joins two clauses with only a blank between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// Both must hold.
    And,
    /// One is enough.
    Or,
}

/// How a query string is read.
#[derive(Debug, Clone, Copy)]
pub struct Syntax<'a> {
    /// What a blank means.
    pub operator: Operator,
    /// Where a clause without a field looks; `*` is everywhere.
    pub fields: &'a [&'a str],
    /// What `now` stands for, in milliseconds since 1970.
    pub now_ms: i64,
}

impl Syntax<'_> {
    /// Reads a query string, and says where it may be meant otherwise.
    ///
    /// # Errors
    /// The text breaks the syntax or a limit. The error quotes the place.
    pub fn parse(&self, text: &str) -> Result<(Query, Hints), QueryError> {
        let scope = Scope::new(self.now_ms);
        Ok((self.parse_in(text, &scope)?, scope.hints().take()))
    }

    /// The same, as a part of a larger query.
    pub(crate) fn parse_in(&self, text: &str, scope: &Scope) -> Result<Query, QueryError> {
        let targets = self.fields.iter().map(|it| Target::new(it, scope));
        let targets = targets.collect::<Result<Vec<_>, _>>()?;
        let mut parser = Parser {
            operator: self.operator,
            scope,
            rest: text,
            depth: 0,
        };
        let query = parser.alternatives(&targets)?;
        if parser.is_at_end() {
            Ok(query)
        } else {
            Err(parser.error("closes a bracket that is not open"))
        }
    }
}

struct Parser<'a> {
    operator: Operator,
    scope: &'a Scope,
    rest: &'a str,
    depth: usize,
}

/// A part of a query, and whether it was marked as one that must hold: by `+`, or by a negation.
struct Marked {
    query: Query,
    is_required: bool,
}

impl Parser<'_> {
    fn alternatives(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        let mut parts = vec![self.sequence(targets)?];
        while self.take_word("OR") || self.take_word("||") {
            parts.push(self.sequence(targets)?);
        }
        Ok(Query::any(parts))
    }

    /// Parts with blanks between them. As in Lucene, a part with `+` makes the unmarked ones optional under OR.
    fn sequence(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        let (mut required, mut optional) = (Vec::new(), Vec::new());
        loop {
            let part = self.conjunction(targets)?;
            if part.is_required || self.operator == Operator::And {
                required.push(part.query);
            } else {
                optional.push(part.query);
            }
            let ends = self.is_at_end() || self.rest.starts_with(')');
            if ends || self.is_at_word("OR") || self.is_at_word("||") {
                break;
            }
        }
        if !optional.is_empty() && required.iter().all(|it| matches!(it, Query::Not(_))) {
            required.push(Query::any(optional));
        }
        Ok(Query::all(required))
    }

    fn conjunction(&mut self, targets: &[Target<'_>]) -> Result<Marked, QueryError> {
        let first = self.marked(targets)?;
        let mut parts = vec![first.query];
        while self.take_word("AND") || self.take_word("&&") {
            parts.push(self.marked(targets)?.query);
        }
        Ok(Marked {
            is_required: first.is_required || parts.len() > 1,
            query: Query::all(parts),
        })
    }

    fn marked(&mut self, targets: &[Target<'_>]) -> Result<Marked, QueryError> {
        let is_negated = self.take_word("NOT") || self.take("-") || self.take("!");
        let is_required = is_negated || self.take("+");
        let query = self.with_field(targets)?;
        Ok(Marked {
            query: if is_negated { query.negated() } else { query },
            is_required,
        })
    }

    fn with_field(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        let operators = ["AND", "OR", "NOT", "&&", "||"];
        if operators.into_iter().any(|it| self.is_at_word(it)) {
            return Err(self.error("has an operator where a word belongs"));
        }
        let before = self.rest;
        let raw = self.take_until(|it| it == ':' || ends_term(it));
        let Some(value) = self.rest.strip_prefix(':') else {
            self.scope.hints().borrow_mut().note_words(raw);
            self.rest = before;
            return self.value(targets);
        };
        let name = unescaped(raw);
        self.rest = value;
        if before
            .split(ends_term)
            .next()
            .is_some_and(is_time_or_address)
        {
            // The name of a field may be a number too.
            let in_field = Target::new(&name, self.scope).and_then(|it| self.term(&[it]));
            self.rest = before;
            return Ok(Query::any(
                [self.term(targets)?].into_iter().chain(in_field).collect(),
            ));
        }
        if name == "_exists_" {
            let name = unescaped(self.take_until(ends_term));
            return Target::new(&name, self.scope)?.exists();
        }
        if self.is_at_end() {
            let what = "names a field, and lacks a word. To find this text, put it in quotes";
            return Err(QueryError::about(before, what));
        }
        let target = Target::new(&name, self.scope)?;
        let may_be_text = target.is_path()
            && !self
                .rest
                .starts_with(|it| ends_term(it) || "<>*".contains(it));
        let query = self.value(&[target])?;
        if may_be_text {
            let part = before.split_at(before.len() - self.rest.len()).0;
            self.scope
                .hints()
                .borrow_mut()
                .note_field(&name, part.trim_end_matches('*'));
        }
        Ok(query)
    }

    fn value(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        if self.take("(") {
            return self.group(targets);
        }
        if self.rest.starts_with(['[', '{']) {
            return self.range(targets);
        }
        for sign in [">=", "<=", ">", "<"] {
            if self.take(sign) {
                let text = self.limit()?;
                let (limit, none) = (bound(&text, sign.ends_with('=')), Bound::Unbounded);
                return clause(targets, |it| match sign.starts_with('>') {
                    true => it.range(limit, none),
                    false => it.range(none, limit),
                });
            }
        }
        match self.quoted()? {
            Some(text) => clause(targets, |it| it.phrase(searchable(it, &text)?)),
            None => self.term(targets),
        }
    }

    fn group(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(QueryError::too_deep());
        }
        let query = self.alternatives(targets)?;
        self.depth -= 1;
        match self.take(")") {
            true => Ok(query),
            false => Err(self.error("lacks a closing bracket")),
        }
    }

    /// `[1 TO 5]` has its ends, and `{1 TO 5}` has not. `*` is no end.
    fn range(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        let wrong = self.error("is no range: write [FIRST TO LAST], or put it in quotes");
        let has_lower = self.take("[") || !self.take("{");
        let lower = self.limit()?;
        if !self.take_word("TO") {
            return Err(wrong);
        }
        let upper = self.limit()?;
        let has_upper = self.take("]");
        if !has_upper && !self.take("}") {
            return Err(wrong);
        }
        let (lower, upper) = (bound(&lower, has_lower), bound(&upper, has_upper));
        clause(targets, |it| it.range(lower, upper))
    }

    fn limit(&mut self) -> Result<String, QueryError> {
        match self.quoted()? {
            Some(text) => Ok(text),
            None => match self.take_until(ends_term) {
                "" => Err(self.error("lacks the end of a range")),
                text => Ok(unescaped(text)),
            },
        }
    }

    fn term(&mut self, targets: &[Target<'_>]) -> Result<Query, QueryError> {
        let missing = self.error("lacks a word");
        let before = self.rest;
        let raw = self.take_until(|it| ends_term(it) || "*?~^".contains(it));
        let is_prefix = self.rest.starts_with('*');
        self.rest = self.rest.strip_prefix('*').unwrap_or(self.rest);
        if has_signs_of_a_pattern(raw) || self.rest.starts_with(|it| !ends_term(it)) {
            let what = "looks like a pattern. Only a * at the end of a word is served. To find this text, put it in quotes";
            return Err(QueryError::about(before, what));
        }
        let text = unescaped(raw);
        match (text.as_str(), is_prefix) {
            ("", false) => Err(missing),
            ("", true) => clause(targets, |it| it.exists()),
            (text, false) => clause(targets, |it| it.phrase(searchable(it, text)?)),
            (text, true) => clause(targets, |it| it.prefix(searchable(it, text)?)),
        }
    }
}

/// The characters.
impl<'a> Parser<'a> {
    fn quoted(&mut self) -> Result<Option<String>, QueryError> {
        if !self.take("\"") {
            return Ok(None);
        }
        let text = self.take_until(|it| it == '"');
        let rest = self.rest.strip_prefix('"');
        self.rest = rest.ok_or_else(|| QueryError::about(text, "lacks its closing quote"))?;
        Ok(Some(unescaped(text)))
    }

    /// The text before the first such character that has no backslash.
    fn take_until(&mut self, ends: impl Fn(char) -> bool) -> &'a str {
        let mut is_escaped = false;
        let end = self.rest.find(|it| {
            let is_end = !is_escaped && ends(it);
            is_escaped = !is_escaped && it == '\\';
            is_end
        });
        let (taken, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn take(&mut self, sign: &str) -> bool {
        self.rest = self.rest.trim_start();
        let rest = self.rest.strip_prefix(sign);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take_word(&mut self, word: &str) -> bool {
        self.is_at_word(word) && self.take(word)
    }

    fn is_at_word(&mut self, word: &str) -> bool {
        self.rest = self.rest.trim_start();
        let rest = self.rest.strip_prefix(word);
        rest.is_some_and(|rest| rest.chars().next().is_none_or(ends_term))
    }

    fn is_at_end(&mut self) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.is_empty()
    }

    fn error(&self, what: &str) -> QueryError {
        match self.rest {
            "" => QueryError(format!("the end of the query {what}")),
            rest => QueryError::about(rest, what),
        }
    }
}

/// The clause for each of the fields; one of them must hold.
fn clause(
    targets: &[Target<'_>],
    make: impl Fn(&Target<'_>) -> Result<Query, QueryError>,
) -> Result<Query, QueryError> {
    let parts = targets.iter().map(make).collect::<Result<_, _>>()?;
    Ok(Query::any(parts))
}

/// Refuses a text of which no word would be left to search for.
fn searchable<'a>(target: &Target<'_>, text: &'a str) -> Result<&'a str, QueryError> {
    if target.is_by_words() && words(text.as_bytes()).next().is_none() {
        let what = "has no letter or digit. For a whole value, search in FIELD.keyword";
        return Err(QueryError::about(text, what));
    }
    Ok(text)
}

fn bound(text: &str, is_included: bool) -> Bound<&str> {
    match (text, is_included) {
        ("*", _) => Bound::Unbounded,
        (_, true) => Bound::Included(text),
        (_, false) => Bound::Excluded(text),
    }
}

/// Whether a term with a colon is like `12:30`, `2026-12-24T10:00Z`, `10.0.0.1:9092`, `aa:bb:cc` or `fe80::1`.
fn is_time_or_address(term: &str) -> bool {
    let is_no_name =
        term.starts_with(|it: char| it.is_ascii_digit()) || term.matches(':').count() > 1;
    let fits = |it: char| it.is_ascii_hexdigit() || ":.,+-TZ".contains(it);
    is_no_name && !term.ends_with(':') && term.chars().all(fits)
}

/// Whether a term has what only regular expressions have: `/a/`, `a|b`, `a.+` or `\d`.
fn has_signs_of_a_pattern(term: &str) -> bool {
    let mut characters = term.chars().peekable();
    while let Some(character) = characters.next() {
        let is_sign = match character {
            '\\' => characters.next().is_some_and(|it| "bdswBDSW".contains(it)),
            '.' => characters.peek() == Some(&'+'),
            other => other == '|',
        };
        if is_sign {
            return true;
        }
    }
    term.starts_with('/')
}

fn ends_term(character: char) -> bool {
    character.is_whitespace() || "()[]{}\"".contains(character)
}

fn unescaped(text: &str) -> String {
    let mut characters = text.chars();
    let next = || match characters.next()? {
        '\\' => characters.next(),
        other => Some(other),
    };
    std::iter::from_fn(next).collect()
}
