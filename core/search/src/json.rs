//! The leaves of a JSON value with their paths, without a tree in memory.
//!
//! serde_json says whether a value is JSON, and decodes escapes. The walk is ours because its visitors get numbers as
//! floats, and a search needs their digits.

use std::borrow::Cow;

use serde::de::IgnoredAny;

/// What some editors and libraries write in front of UTF-8.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A value that a clause is held against.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Leaf<'a> {
    /// A decoded string, `true`, `false`, or bytes that are no JSON.
    Text(&'a [u8]),
    /// A number as it is written.
    Number(&'a str),
}

/// Text that is valid JSON.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Json<'a>(&'a str);

/// An object whose end has not come yet.
struct OpenObject {
    /// Length of the path that leads to it.
    path_bytes: usize,
    /// Arrays that are open directly in it.
    arrays: usize,
}

impl<'a> Json<'a> {
    /// `None` for bytes that are no JSON.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?;
        serde_json::from_str::<IgnoredAny>(text).ok()?;
        Some(Self(text.trim_ascii()))
    }

    /// The JSON of a record's value, also behind a byte order mark or the frame of a schema registry.
    pub(crate) fn of_value(value: &'a [u8]) -> Option<Self> {
        Self::parse(payload(value))
    }

    /// Text that a decoder has written.
    pub(crate) const fn trusted(text: &'a str) -> Self {
        Self(text)
    }

    pub(crate) const fn text(self) -> &'a str {
        self.0
    }

    /// The parts of an object, each with its name in quotes, or those of an array.
    pub(crate) fn members(self) -> impl Iterator<Item = (Option<&'a str>, Self)> {
        let mut rest = self.0;
        let is_object = take_token(&mut rest) == Some("{");
        std::iter::from_fn(move || {
            let name = is_object.then(|| take_token(&mut rest)).flatten();
            let value = take_value(&mut rest)?;
            take_token(&mut rest);
            Some((name, Self(value)))
        })
    }

    /// Whether `holds` is true of some leaf. A path has the names of objects with dots between them, and nothing for
    /// arrays. `null` is no leaf.
    pub(crate) fn any_leaf(self, mut holds: impl FnMut(&str, Leaf<'_>) -> bool) -> bool {
        let (mut rest, mut path) = (self.0, String::new());
        let mut open: Vec<OpenObject> = Vec::new();
        let mut expects_name = false;
        while let Some(token) = take_token(&mut rest) {
            match (token, open.last_mut()) {
                ("{", _) => open.push(OpenObject {
                    path_bytes: path.len(),
                    arrays: 0,
                }),
                ("}", Some(object)) => {
                    path.truncate(object.path_bytes);
                    open.pop();
                }
                ("[", Some(object)) => object.arrays += 1,
                ("]", Some(object)) => object.arrays -= 1,
                ("[" | "]" | "," | "null", _) => {}
                (name, Some(object)) if expects_name => {
                    path.truncate(object.path_bytes);
                    path.push_str(if path.is_empty() { "" } else { "." });
                    path.push_str(&decoded(name));
                }
                (leaf, _) => {
                    let is_found = match leaf.as_bytes() {
                        [b'"', ..] => holds(&path, Leaf::Text(decoded(leaf).as_bytes())),
                        b"true" | b"false" => holds(&path, Leaf::Text(leaf.as_bytes())),
                        _ => holds(&path, Leaf::Number(leaf)),
                    };
                    if is_found {
                        return true;
                    }
                }
            }
            expects_name =
                matches!(token, "{" | ",") && open.last().is_some_and(|it| it.arrays == 0);
        }
        false
    }
}

impl<'a> Leaf<'a> {
    /// Its text, or the digits of its number.
    pub(crate) const fn bytes(self) -> &'a [u8] {
        match self {
            Self::Text(text) => text,
            Self::Number(number) => number.as_bytes(),
        }
    }
}

/// Whether a record's value begins and ends as an object or an array does.
pub(crate) fn looks_like_json(value: &[u8]) -> bool {
    has_brackets(payload(value))
}

fn has_brackets(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii(), [b'{', .., b'}'] | [b'[', .., b']'])
}

/// A registry's frame is a 0 and an id of 4 bytes, or a 1 and one of 16. Behind it, a lone digit would be Avro.
fn payload(value: &[u8]) -> &[u8] {
    let framed = match value {
        [0, rest @ ..] => rest.get(4..),
        [1, rest @ ..] => rest.get(16..),
        _ => value.strip_prefix(BYTE_ORDER_MARK),
    };
    framed.filter(|it| has_brackets(it)).unwrap_or(value)
}

/// Splits the next value off valid JSON. `None` at the end of what holds it.
fn take_value<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_start_matches(|it: char| it == ':' || it.is_ascii_whitespace());
    let mut depth = 0_usize;
    loop {
        match take_token(rest)? {
            "{" | "[" => depth += 1,
            "}" | "]" => depth = depth.checked_sub(1)?,
            _ => {}
        }
        if depth == 0 {
            return text.get(..text.len() - rest.len());
        }
    }
}

/// Splits the next token off valid JSON. Colons are skipped.
fn take_token<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let is_between = |byte: u8| byte == b':' || byte.is_ascii_whitespace();
    let text = rest.get(rest.bytes().position(|it| !is_between(it))?..)?;
    let mut bytes = text.bytes();
    let length = match bytes.next()? {
        b'{' | b'}' | b'[' | b']' | b',' => 1,
        b'"' => {
            let mut is_escaped = false;
            2 + bytes.position(|byte| {
                let ends = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                ends
            })?
        }
        _ => bytes
            .position(|it| is_between(it) || b",]}".contains(&it))
            .map_or(text.len(), |more| 1 + more),
    };
    let (token, after) = text.split_at(length);
    *rest = after;
    Some(token)
}

/// What stands between the quotes. A string with half of a surrogate pair can not be decoded, and keeps its escapes.
pub(crate) fn decoded(quoted: &str) -> Cow<'_, str> {
    let raw = quoted.get(1..quoted.len() - 1);
    let raw = raw.expect("a string has two quotes");
    if !raw.contains('\\') {
        return Cow::Borrowed(raw);
    }
    serde_json::from_str(quoted).map_or(Cow::Borrowed(raw), Cow::Owned)
}
