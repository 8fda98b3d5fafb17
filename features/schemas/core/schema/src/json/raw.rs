//! JSON that is read in place. No tree is built, so numbers keep their digits and a text takes no memory beyond itself.
//!
//! This is the fast path of search and of the REST proxy. A text is validated once, and afterwards only split into tokens.
//! `serde_json` validates it, because that skips a value without recursion and without decoding strings. The parser of
//! schemas does both, and so has to limit the depth.

use std::borrow::Cow;

use serde::de::IgnoredAny;

/// The text of one value that is known to be JSON, without spaces around it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RawJson<'a>(&'a str);

/// Why bytes are no [`RawJson`].
#[derive(Debug, thiserror::Error)]
pub enum RawJsonError {
    /// They are not UTF-8.
    #[error(transparent)]
    Encoding(#[from] std::str::Utf8Error),
    /// They are another text.
    #[error(transparent)]
    Syntax(#[from] serde_json::Error),
}

impl<'a> RawJson<'a> {
    /// Validates one value.
    ///
    /// # Errors
    /// The bytes are anything else.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Result<Self, RawJsonError> {
        let text = str::from_utf8(bytes)?;
        serde_json::from_str::<IgnoredAny>(text)?;
        Ok(Self(text.trim_ascii()))
    }

    /// Text that needs no validation, such as a decoder has written.
    pub const fn trusted(text: &'a str) -> Self {
        Self(text)
    }

    /// The value as it is spelled.
    pub const fn as_str(self) -> &'a str {
        self.0
    }

    /// Whether it is null, or an empty string, array or object, as clients send for what is not set.
    pub fn is_empty(self) -> bool {
        matches!(self.0, "null" | "\"\"")
            || (self.0.starts_with(['[', '{']) && matches!(self.tokens().nth(1), Some("]" | "}")))
    }

    /// The text without its escapes, if this is a string that can be decoded.
    pub fn string(self) -> Option<String> {
        serde_json::from_str(self.0).ok()
    }

    /// The members of an object, each with its name, or the items of an array.
    pub fn members(self) -> impl Iterator<Item = (Option<Self>, Self)> {
        let mut rest = self.0;
        let is_object = take_token(&mut rest) == Some("{");
        std::iter::from_fn(move || {
            let name = is_object.then(|| take_token(&mut rest)).flatten();
            let value = take_value(&mut rest)?;
            take_token(&mut rest);
            Some((name.map(Self), Self(value)))
        })
    }

    /// Brackets, commas, strings in their quotes, numbers and literals. Colons are skipped.
    #[inline]
    pub fn tokens(self) -> impl Iterator<Item = &'a str> {
        let mut rest = self.0;
        std::iter::from_fn(move || take_token(&mut rest))
    }
}

/// What stands between the quotes of a token. A string with half of a surrogate pair can not be decoded, and keeps its escapes.
#[inline]
pub fn unquoted(quoted: &str) -> Cow<'_, str> {
    let raw = quoted.get(1..quoted.len() - 1);
    let raw = raw.expect("a string has two quotes");
    if !raw.contains('\\') {
        return Cow::Borrowed(raw);
    }
    serde_json::from_str(quoted).map_or(Cow::Borrowed(raw), Cow::Owned)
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
#[inline]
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
