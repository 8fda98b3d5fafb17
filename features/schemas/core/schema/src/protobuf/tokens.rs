//! The words, strings and signs of Protobuf text, and the escapes of its strings.

use std::fmt::Write;

/// Gives each word, each string with its quotes, and each sign. Dots and dashes belong to words. Comments are left out.
#[derive(Debug, Clone)]
pub(super) struct Tokens<'a>(pub &'a str);

impl Tokens<'_> {
    /// Goes past white space and comments. Says whether Wire would too: it knows no `#`, and only the usual white space.
    pub(super) fn skip_gap(&mut self) -> bool {
        let mut is_usual = true;
        loop {
            let text = self.0.trim_start_matches([' ', '\t', '\r', '\n']);
            self.0 = text.trim_start();
            is_usual &= self.0.len() == text.len() && !text.starts_with('#');
            match after_comment(self.0) {
                Some(rest) => self.0 = rest,
                None => return is_usual,
            }
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        self.skip_gap();
        let text = self.0;
        let end = match text.chars().next()? {
            quote @ ('"' | '\'') => {
                let mut escaped = true;
                let closes = |it: char| {
                    let closes = it == quote && !escaped;
                    escaped = it == '\\' && !escaped;
                    closes
                };
                text.find(closes).map(|at| at + 1)
            }
            // A comment that is not closed is the last token.
            '/' if text.starts_with("/*") => None,
            first if in_word(first) => Some(word_bytes(text)),
            sign => Some(sign.len_utf8()),
        };
        let (token, rest) = text.split_at(end.unwrap_or(text.len()));
        self.0 = rest;
        Some(token)
    }
}

/// Whether `text` is one word or number.
pub(super) fn is_word(text: &str) -> bool {
    !text.is_empty() && word_bytes(text) == text.len()
}

/// Whether `text` is a name for protoc.
pub(super) fn is_identifier(text: &str) -> bool {
    text.starts_with(|it: char| !it.is_ascii_digit())
        && text
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'_')
}

/// What stands between the quotes of a token. `None` if it is no string, or is not closed.
pub(super) fn unquoted(token: &str) -> Option<&str> {
    let between = |quote| token.strip_prefix(quote)?.strip_suffix(quote);
    between('"').or_else(|| between('\''))
}

/// Whether protoc and Wire both know all escapes of a string.
pub(super) fn has_only_common_escapes(mut body: &str) -> bool {
    while let Some((_, escape)) = body.split_once('\\') {
        match escape.as_bytes() {
            [b'x' | b'X', digit, ..] if digit.is_ascii_hexdigit() => {}
            [letter, ..] if b"abfnrtv?\\'\"0123".contains(letter) => {}
            _ => return false,
        }
        body = escape.split_at(1).1;
    }
    true
}

/// `bytes` as they stand between double quotes.
pub(super) fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    let octal = |bytes: &[u8], text: &mut String| {
        bytes.iter().for_each(|it| _ = write!(text, "\\{it:03o}"));
    };
    for chunk in bytes.utf8_chunks() {
        for char in chunk.valid().chars() {
            match char {
                '"' | '\\' => text.extend(['\\', char]),
                '\n' => text.push_str("\\n"),
                _ if char.is_control() => {
                    octal(char.encode_utf8(&mut [0; 4]).as_bytes(), &mut text)
                }
                _ => text.push(char),
            }
        }
        octal(chunk.invalid(), &mut text);
    }
    text
}

/// The bytes of a string without its quotes, with the escapes of C.
pub(super) fn unescape(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text.bytes().peekable();
    while let Some(byte) = rest.next() {
        if byte != b'\\' {
            bytes.push(byte);
            continue;
        }
        let mark = rest.next_if(|it| b"xXuU".contains(it));
        let (radix, most) = match mark {
            Some(b'u') => (16, 4),
            Some(b'U') => (16, 8),
            Some(_) => (16, 2),
            None => (8, 3),
        };
        let mut value = None;
        for _ in 0..most {
            let Some(digit) = rest.peek().and_then(|it| char::from(*it).to_digit(radix)) else {
                break;
            };
            rest.next();
            value = Some(value.unwrap_or(0) * radix + digit);
        }
        if let Some(code) = value.filter(|it| *it > 0xff || matches!(mark, Some(b'u' | b'U'))) {
            let char = char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER);
            bytes.extend(char.encode_utf8(&mut [0; 4]).bytes());
            continue;
        }
        bytes.extend(match value {
            Some(value) => u8::try_from(value).ok(),
            None => mark.or_else(|| rest.next()).map(|letter| match letter {
                b'a' => 7,
                b'b' => 8,
                b't' => b'\t',
                b'n' => b'\n',
                b'v' => 11,
                b'f' => 12,
                b'r' => b'\r',
                _ => letter,
            }),
        });
    }
    bytes
}

fn in_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '_' | '.' | '-')
}

/// The length of the word at the start of `text`. Only a number such as `1e+5` has a plus.
fn word_bytes(text: &str) -> usize {
    let end = |rest: &str| text.len() - rest.trim_start_matches(in_word).len();
    let plain = end(text);
    let longer = text
        .split_at(plain)
        .1
        .strip_prefix('+')
        .filter(|_| plain > 0)
        .map(end);
    let is_number = |end: &usize| {
        text.split_at(*end)
            .0
            .trim_end_matches(['f', 'F'])
            .parse::<f64>()
            .is_ok()
    };
    longer.filter(is_number).unwrap_or(plain)
}

fn after_comment(text: &str) -> Option<&str> {
    if let Some(body) = text.strip_prefix("/*") {
        return body.split_once("*/").map(|it| it.1);
    }
    let body = text.strip_prefix("//").or_else(|| text.strip_prefix('#'))?;
    Some(body.split_once('\n').map_or("", |it| it.1))
}
