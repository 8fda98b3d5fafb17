//! JSON that keeps the order of its keys and the digits of its numbers. `serde_json` does either only with a feature, which
//! would change it for every crate of the workspace.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Write};

use crate::error::{PayloadError, shortened};
use crate::walk::{Budget, Leaf, MAX_DEPTH, Visitor, deeper};

/// The most arrays and objects inside each other. One level of an Avro schema takes four.
const MAX_NESTING: usize = 4 * MAX_DEPTH + 8;

/// A JSON value. `{}` prints it without spaces, and `{:#}` indented. Strings are escaped as Java's Jackson does it.
#[derive(Debug, Clone, PartialEq, Eq)]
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
    /// The text is anything else, or nests too deep.
    pub fn parse(text: &str) -> Result<Self, JsonError> {
        Parser::run(text, false)
    }

    /// As [`Self::parse`], with `//` and `/* */` comments, which Avro's parser for Java takes.
    pub(crate) fn parse_with_comments(text: &str) -> Result<Self, JsonError> {
        Parser::run(text, true)
    }

    /// The value under `key`, if this is an object. It looks at each key in turn.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        let member = self.as_object()?.iter().find(|(name, _)| name == key);
        member.map(|(_, value)| value)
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

    /// Hands this value, which is at `depth`, to `visitor`.
    pub(crate) fn walk(
        &self,
        depth: usize,
        budget: &mut Budget,
        visitor: &mut impl Visitor,
    ) -> Result<(), PayloadError> {
        budget.spend(1)?;
        match self {
            Self::Null => visitor.leaf(Leaf::Null),
            Self::Bool(it) => visitor.leaf(Leaf::Bool(*it)),
            Self::Number(it) => visitor.leaf(Leaf::Number(it)),
            Self::Text(it) => visitor.leaf(Leaf::Text(it)),
            Self::Array(items) => {
                let depth = deeper(depth)?;
                visitor.begin_array()?;
                for (index, item) in items.iter().enumerate() {
                    let walked = item.walk(depth, budget, visitor);
                    walked.map_err(|it| it.in_item(index))?;
                }
                visitor.end_array()
            }
            Self::Object(members) => {
                let depth = deeper(depth)?;
                visitor.begin_object()?;
                for (key, value) in members {
                    visitor.key(key)?;
                    let walked = value.walk(depth, budget, visitor);
                    walked.map_err(|it| it.in_field(key))?;
                }
                visitor.end_object()
            }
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

struct Parser<'a> {
    rest: &'a str,
    comments: bool,
}

type Parsed<T> = Result<T, &'static str>;

impl<'a> Parser<'a> {
    fn run(text: &'a str, comments: bool) -> Result<Json, JsonError> {
        let mut parser = Self {
            rest: text,
            comments,
        };
        let value = parser.value(0).and_then(|value| {
            parser.skip_space();
            let whole = parser.rest.is_empty();
            whole.then_some(value).ok_or("text follows the value")
        });
        value.map_err(|reason| {
            let before = text.split_at(text.len() - parser.rest.len()).0;
            JsonError {
                line: before.split('\n').count(),
                column: before.chars().rev().take_while(|it| *it != '\n').count() + 1,
                reason,
            }
        })
    }

    fn value(&mut self, depth: usize) -> Parsed<Json> {
        if depth > MAX_NESTING {
            return Err("it has too many levels");
        }
        self.skip_space();
        match self.rest.as_bytes().first() {
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.array(depth + 1),
            Some(b'"') => Ok(Json::Text(self.text()?.into_owned())),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take("null") => Ok(Json::Null),
            _ if self.take("true") => Ok(Json::Bool(true)),
            _ if self.take("false") => Ok(Json::Bool(false)),
            Some(_) => Err("expected a value"),
            None => Err("the text ends early"),
        }
    }

    fn array(&mut self, depth: usize) -> Parsed<Json> {
        self.take("[");
        let mut items = Vec::new();
        while !self.take("]") {
            if !items.is_empty() && !self.take(",") {
                return Err("expected , or ]");
            }
            items.push(self.value(depth)?);
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Parsed<Json> {
        self.take("{");
        let mut members: Vec<(String, Json)> = Vec::new();
        let mut places = BTreeMap::new();
        while !self.take("}") {
            if !members.is_empty() && !self.take(",") {
                return Err("expected , or }");
            }
            let key = self.text()?;
            if !self.take(":") {
                return Err("expected :");
            }
            let value = self.value(depth)?;
            let place = *places.entry(key.clone()).or_insert(members.len());
            match members.get_mut(place) {
                Some(member) => member.1 = value,
                None => members.push((key.into_owned(), value)),
            }
        }
        Ok(Json::Object(members))
    }

    fn text(&mut self) -> Parsed<Cow<'a, str>> {
        if !self.take("\"") {
            return Err("expected a key in double quotes");
        }
        let mut text = String::new();
        loop {
            let special = |it: u8| matches!(it, b'"' | b'\\' | ..b' ');
            let end = self.rest.bytes().position(special);
            let (plain, rest) = self.rest.split_at(end.ok_or("the string has no end")?);
            self.rest = rest;
            if let Some(rest) = rest.strip_prefix('"') {
                self.rest = rest;
                return Ok(match text.is_empty() {
                    true => Cow::Borrowed(plain),
                    false => Cow::Owned(text + plain),
                });
            }
            self.rest = rest
                .strip_prefix('\\')
                .ok_or("a control character needs an escape")?;
            text.push_str(plain);
            text.push(self.escape().ok_or("a wrong escape")?);
        }
    }

    fn escape(&mut self) -> Option<char> {
        let (letter, rest) = self.rest.split_at_checked(1)?;
        self.rest = rest;
        Some(match letter {
            "\"" | "\\" | "/" => letter.chars().next()?,
            "n" => '\n',
            "r" => '\r',
            "t" => '\t',
            "b" => '\u{8}',
            "f" => '\u{c}',
            "u" => {
                let first = self.code_unit()?;
                char::from_u32(first.into()).or_else(|| {
                    self.rest = self.rest.strip_prefix("\\u")?;
                    char::decode_utf16([first, self.code_unit()?]).next()?.ok()
                })?
            }
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        let (digits, rest) = self.rest.split_at_checked(4)?;
        self.rest = rest;
        let unit = u16::from_str_radix(digits, 16).ok();
        unit.filter(|_| !digits.starts_with('+'))
    }

    fn number(&mut self) -> Parsed<Json> {
        fn digits(text: &str) -> Parsed<&str> {
            let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
            (rest.len() < text.len())
                .then_some(rest)
                .ok_or("a wrong number")
        }
        let rest = self.rest.strip_prefix('-').unwrap_or(self.rest);
        let mut rest = rest.strip_prefix('0').map_or_else(|| digits(rest), Ok)?;
        if let Some(fraction) = rest.strip_prefix('.') {
            rest = digits(fraction)?;
        }
        if let Some(exponent) = rest.strip_prefix(['e', 'E']) {
            rest = digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))?;
        }
        let (number, rest) = self.rest.split_at(self.rest.len() - rest.len());
        self.rest = rest;
        Ok(Json::Number(number.to_owned()))
    }

    /// Skips space, and then `word` if it is there.
    fn take(&mut self, word: &str) -> bool {
        self.skip_space();
        let rest = self.rest.strip_prefix(word);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn skip_space(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
            if !self.comments {
                return;
            }
            let block = self
                .rest
                .strip_prefix("/*")
                .and_then(|it| it.split_once("*/"));
            self.rest = match (block, self.rest.strip_prefix("//")) {
                (Some((_, rest)), _) => rest,
                (None, Some(line)) => line.split_once('\n').map_or("", |it| it.1),
                (None, None) => return,
            };
        }
    }
}
