//! JSON that keeps the order of its keys and the digits of its numbers. `serde_json` does either only with a feature, which
//! would change it for every crate of the workspace.

mod parser;
mod raw;
mod tree;

use std::fmt::{self, Write};

pub(crate) use self::parser::Syntax;
use self::parser::{Parser, Stop};
pub use self::raw::{RawJson, RawJsonError, unquoted};
use self::tree::Tree;
use crate::error::{PayloadError, shortened};
use crate::walk::Visitor;

/// The most values of a text that is held as a tree, and what to say of more.
const MAX_VALUES: (usize, &str) = (250_000, "it has more than 250000 values");
/// The same for a schema and its imports together.
const MAX_SCHEMA_VALUES: (usize, &str) = (
    100_000,
    "a schema and its references have at most 100000 values",
);

/// Parses the texts of one schema and of its imports, within one limit.
#[derive(Debug, Clone)]
pub(crate) struct SchemaTexts {
    syntax: Syntax,
    values_left: usize,
}

/// A JSON value. `{}` prints it without spaces, and `{:#}` indented. Strings are escaped as Java's Jackson does it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Json {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number as it was spelled.
    Number(String),
    /// A string without its escapes.
    Text(String),
    /// An array.
    Array(Vec<Self>),
    /// An object. A key that came twice has its first place and its last value.
    Object(Vec<(String, Self)>),
}

/// A text is no JSON.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no JSON at line {line}, column {column}: {reason}")]
pub struct JsonError {
    /// Counts from 1.
    pub line: usize,
    /// Counts characters from 1.
    pub column: usize,
    /// What is wrong there.
    pub reason: &'static str,
}

impl Json {
    /// Parses one value.
    ///
    /// # Errors
    /// The text is anything else, nests too deep, or has more than 250,000 values.
    pub fn parse(text: &str) -> Result<Self, JsonError> {
        let mut tree = Tree::new(MAX_VALUES.0, MAX_VALUES.1);
        grow(&mut tree, text, Syntax::Strict).map(|()| tree.finish())
    }

    /// As [`Self::parse`], for a record.
    pub(crate) fn of_payload(payload: &[u8]) -> Result<Self, PayloadError> {
        let mut tree = Tree::new(MAX_VALUES.0, MAX_VALUES.1);
        walk(payload, &mut tree).map(|()| tree.finish())
    }

    /// The value under `key`, if this is an object. It looks at each key in turn.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        let member = self.as_object()?.iter().find(|(name, _)| name == key);
        member.map(|(_, value)| value)
    }

    /// As [`Self::get`], to change the value.
    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Self::Object(members) = self else {
            return None;
        };
        members
            .iter_mut()
            .find(|it| it.0 == key)
            .map(|it| &mut it.1)
    }

    /// The text, if this is a string.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        let Self::Text(text) = self else { return None };
        Some(text)
    }

    /// The spelling, if this is a number.
    #[must_use]
    pub fn as_number(&self) -> Option<&str> {
        let Self::Number(text) = self else {
            return None;
        };
        Some(text)
    }

    /// The items, if this is an array.
    #[must_use]
    pub fn as_array(&self) -> Option<&[Self]> {
        let Self::Array(items) = self else {
            return None;
        };
        Some(items)
    }

    /// The members, if this is an object.
    #[must_use]
    pub fn as_object(&self) -> Option<&[(String, Self)]> {
        let Self::Object(members) = self else {
            return None;
        };
        Some(members)
    }

    /// Sorts the keys of every object.
    pub fn sort_keys(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort_keys),
            Self::Object(members) => {
                members.sort_by(|a, b| a.0.cmp(&b.0));
                members.iter_mut().for_each(|(_, it)| it.sort_keys());
            }
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::Text(_) => {}
        }
    }

    /// This value as an error may repeat it.
    pub(crate) fn quoted(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            Self::Text(text) => format!("\"{}\"", shortened(text)),
            Self::Number(text) => shortened(text),
            Self::Null | Self::Bool(_) => self.to_string(),
        }
    }

    fn print(&self, depth: usize, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(it) => write!(out, "{it}"),
            Self::Number(it) => out.write_str(it),
            Self::Text(it) => print_text(it, out),
            Self::Array(items) => {
                print_parts(['[', ']'], items.iter().map(|it| (None, it)), depth, out)
            }
            Self::Object(members) => {
                let parts = members.iter().map(|(key, it)| (Some(key.as_str()), it));
                print_parts(['{', '}'], parts, depth, out)
            }
        }
    }
}

impl SchemaTexts {
    pub(crate) const fn new(syntax: Syntax) -> Self {
        Self {
            syntax,
            values_left: MAX_SCHEMA_VALUES.0,
        }
    }

    pub(crate) fn parse(&mut self, text: &str) -> Result<Json, JsonError> {
        let mut tree = Tree::new(self.values_left, MAX_SCHEMA_VALUES.1);
        grow(&mut tree, text, self.syntax)?;
        self.values_left = tree.limit().0;
        Ok(tree.finish())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.print(0, out)
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<JsonError> for PayloadError {
    fn from(error: JsonError) -> Self {
        Self::new(match error.line {
            1 => format!("no JSON at column {}: {}", error.column, error.reason),
            _ => error.to_string(),
        })
    }
}

/// Hands a record to `visitor` as it is read. A key that comes twice is visited twice.
pub(crate) fn walk(payload: &[u8], visitor: &mut impl Visitor) -> Result<(), PayloadError> {
    let text = str::from_utf8(payload)
        .map_err(|it| PayloadError::new(format!("byte {} is not UTF-8", it.valid_up_to())))?;
    let mut parser = Parser::new(text, Syntax::Payload, visitor);
    parser.run().map_err(|stop| match stop {
        Stop::Syntax(reason) => parser.error(reason).into(),
        Stop::Refused(error) => error,
    })
}

fn grow(tree: &mut Tree, text: &str, syntax: Syntax) -> Result<(), JsonError> {
    let (_, too_many) = tree.limit();
    let mut parser = Parser::new(text, syntax, tree);
    parser.run().map_err(|stop| match stop {
        Stop::Syntax(reason) => parser.error(reason),
        Stop::Refused(_) => parser.error(too_many),
    })
}

fn print_parts<'a>(
    [open, close]: [char; 2],
    parts: impl Iterator<Item = (Option<&'a str>, &'a Json)>,
    depth: usize,
    out: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let new_line = |depth: usize, out: &mut fmt::Formatter<'_>| match out.alternate() {
        true => write!(out, "\n{:1$}", "", 2 * depth),
        false => Ok(()),
    };
    out.write_char(open)?;
    let mut any = false;
    for (key, value) in parts {
        if std::mem::replace(&mut any, true) {
            out.write_char(',')?;
        }
        new_line(depth + 1, out)?;
        if let Some(key) = key {
            print_text(key, out)?;
            out.write_str(if out.alternate() { ": " } else { ":" })?;
        }
        value.print(depth + 1, out)?;
    }
    if any {
        new_line(depth, out)?;
    }
    out.write_char(close)
}

fn print_text(text: &str, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    out.write_char('"')?;
    for char in text.chars() {
        match char {
            '"' | '\\' => write!(out, "\\{char}"),
            '\n' => out.write_str("\\n"),
            '\r' => out.write_str("\\r"),
            '\t' => out.write_str("\\t"),
            '\u{8}' => out.write_str("\\b"),
            '\u{c}' => out.write_str("\\f"),
            ..' ' => write!(out, "\\u{:04X}", u32::from(char)),
            _ => out.write_char(char),
        }?;
    }
    out.write_char('"')
}
