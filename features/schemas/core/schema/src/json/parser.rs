//! Reads JSON text, and tells a [`Visitor`] its parts. It allocates only for a string with escapes.

use std::borrow::Cow;

use super::JsonError;
use crate::error::PayloadError;
use crate::walk::{Leaf, MAX_DEPTH, Visitor, deeper};

/// The most arrays and objects inside each other. One level of an Avro schema takes four.
const MAX_NESTING: usize = 4 * MAX_DEPTH + 8;

/// What a text may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// JSON, of which nothing is lost.
    Strict,
    /// Also `//` and `/* */`, which Avro's parser for Java takes.
    Comments,
    /// A record. It has at most [`MAX_DEPTH`] levels. Half of a surrogate pair, which JavaScript writes, is read as U+FFFD.
    Payload,
}

/// Why a text was not read to its end.
pub(super) enum Stop {
    Syntax(&'static str),
    Refused(PayloadError),
}

pub(super) struct Parser<'a, V> {
    text: &'a str,
    rest: &'a str,
    syntax: Syntax,
    visitor: &'a mut V,
}

type Parsed<T = ()> = Result<T, Stop>;

impl<'a, V: Visitor> Parser<'a, V> {
    pub(super) const fn new(text: &'a str, syntax: Syntax, visitor: &'a mut V) -> Self {
        Self {
            text,
            rest: text,
            syntax,
            visitor,
        }
    }

    /// Reads the one value of the text.
    pub(super) fn run(&mut self) -> Parsed {
        self.value(0)?;
        self.skip_space();
        Ok(self
            .rest
            .is_empty()
            .then_some(())
            .ok_or("text follows the value")?)
    }

    /// An error at the place where it stopped.
    pub(super) fn error(&self, reason: &'static str) -> JsonError {
        let before = self.text.split_at(self.text.len() - self.rest.len()).0;
        JsonError {
            line: before.split('\n').count(),
            column: before.chars().rev().take_while(|it| *it != '\n').count() + 1,
            reason,
        }
    }

    fn value(&mut self, depth: usize) -> Parsed {
        if depth > MAX_NESTING {
            return Err("it has too many levels".into());
        }
        self.skip_space();
        let text;
        let leaf = match self.rest.as_bytes().first() {
            Some(b'{') => return self.object(self.inside(depth)?),
            Some(b'[') => return self.array(self.inside(depth)?),
            Some(b'"') => {
                text = self.string()?;
                Leaf::Text(&text)
            }
            Some(b'-' | b'0'..=b'9') => Leaf::Number(self.number()?),
            _ if self.take("null") => Leaf::Null,
            _ if self.take("true") => Leaf::Bool(true),
            _ if self.take("false") => Leaf::Bool(false),
            Some(_) => return Err("expected a value".into()),
            None => return Err("the text ends early".into()),
        };
        Ok(self.visitor.leaf(leaf)?)
    }

    fn inside(&self, depth: usize) -> Result<usize, PayloadError> {
        match self.syntax {
            Syntax::Payload => deeper(depth),
            Syntax::Strict | Syntax::Comments => Ok(depth + 1),
        }
    }

    fn array(&mut self, depth: usize) -> Parsed {
        self.take("[");
        self.visitor.begin_array()?;
        let mut index = 0;
        while !self.take("]") {
            if index > 0 && !self.take(",") {
                return Err("expected , or ]".into());
            }
            self.value(depth)
                .map_err(|it| it.within(|it| it.in_item(index)))?;
            index += 1;
        }
        Ok(self.visitor.end_array()?)
    }

    fn object(&mut self, depth: usize) -> Parsed {
        self.take("{");
        self.visitor.begin_object()?;
        let mut has_members = false;
        while !self.take("}") {
            if std::mem::replace(&mut has_members, true) && !self.take(",") {
                return Err("expected , or }".into());
            }
            let key = self.string()?;
            if !self.take(":") {
                return Err("expected :".into());
            }
            self.visitor.key(&key)?;
            self.value(depth)
                .map_err(|it| it.within(|it| it.in_field(&key)))?;
        }
        Ok(self.visitor.end_object()?)
    }

    fn string(&mut self) -> Parsed<Cow<'a, str>> {
        if !self.take("\"") {
            return Err("expected a key in double quotes".into());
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
        match letter {
            "\"" | "\\" | "/" => letter.chars().next(),
            "n" => Some('\n'),
            "r" => Some('\r'),
            "t" => Some('\t'),
            "b" => Some('\u{8}'),
            "f" => Some('\u{c}'),
            "u" => self.code_point(),
            _ => None,
        }
    }

    /// The character of the digits after `\u`, and of a second escape if they are half of a pair.
    fn code_point(&mut self) -> Option<char> {
        let (first, rest) = code_unit(self.rest)?;
        self.rest = rest;
        let of_pair = || {
            let (second, rest) = code_unit(rest.strip_prefix("\\u")?)?;
            let char = char::decode_utf16([first, second]).next()?.ok()?;
            self.rest = rest;
            Some(char)
        };
        let char = char::from_u32(first.into()).or_else(of_pair);
        char.or_else(|| (self.syntax == Syntax::Payload).then_some(char::REPLACEMENT_CHARACTER))
    }

    fn number(&mut self) -> Parsed<&'a str> {
        let rest = self.rest.strip_prefix('-').unwrap_or(self.rest);
        let mut rest = rest
            .strip_prefix('0')
            .map_or_else(|| after_digits(rest), Ok)?;
        if let Some(fraction) = rest.strip_prefix('.') {
            rest = after_digits(fraction)?;
        }
        if let Some(exponent) = rest.strip_prefix(['e', 'E']) {
            rest = after_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))?;
        }
        let (number, rest) = self.rest.split_at(self.rest.len() - rest.len());
        self.rest = rest;
        Ok(number)
    }

    /// Skips space, and then `word` if it is there.
    #[inline]
    fn take(&mut self, word: &str) -> bool {
        self.skip_space();
        let rest = self.rest.strip_prefix(word);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    #[inline]
    fn skip_space(&mut self) {
        if let Some(..=b' ' | b'/') = self.rest.as_bytes().first() {
            self.rest = after_space(self.rest, self.syntax);
        }
    }
}

impl Stop {
    fn within(self, step: impl FnOnce(PayloadError) -> PayloadError) -> Self {
        match self {
            Self::Refused(error) => Self::Refused(step(error)),
            Self::Syntax(_) => self,
        }
    }
}

impl From<&'static str> for Stop {
    fn from(reason: &'static str) -> Self {
        Self::Syntax(reason)
    }
}

impl From<PayloadError> for Stop {
    fn from(error: PayloadError) -> Self {
        Self::Refused(error)
    }
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text
        .split_at_checked(4)
        .filter(|it| !it.0.starts_with('+'))?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

fn after_digits(text: &str) -> Parsed<&str> {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    Ok((rest.len() < text.len())
        .then_some(rest)
        .ok_or("a wrong number")?)
}

fn after_space(mut text: &str, syntax: Syntax) -> &str {
    loop {
        text = text.trim_start_matches([' ', '\t', '\n', '\r']);
        if syntax != Syntax::Comments {
            return text;
        }
        let block = text.strip_prefix("/*").and_then(|it| it.split_once("*/"));
        text = match (block, text.strip_prefix("//")) {
            (Some((_, rest)), _) => rest,
            (None, Some(line)) => line.split_once('\n').map_or("", |it| it.1),
            (None, None) => return text,
        };
    }
}
