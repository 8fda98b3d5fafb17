//! The words, strings and signs of Protobuf text, and the escapes of its strings.

use std::fmt::Write;

/// Gives each word, each string with its quotes, and each sign. Dots belong to words. Comments are left out.
#[derive(Debug, Clone)]
pub(super) struct Tokens<'a>(pub &'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let mut text = self.0.trim_start();
        while let Some(rest) = after_comment(text) {
            text = rest.trim_start();
        }
        let in_word = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '.';
        let end = match text.chars().next()? {
            quote @ ('"' | '\'') => {
                let mut escaped = true;
                let closes = |it: char| {
                    // The parser goes on after a string that a line ends.
                    let closes = (it == quote && !escaped) || it == '\n';
                    escaped = it == '\\' && !escaped;
                    closes
                };
                text.find(closes).map(|at| at + 1)
            }
            first if in_word(first) => text.find(|it| !in_word(it)),
            sign => Some(sign.len_utf8()),
        };
        let (token, rest) = text.split_at(end.unwrap_or(text.len()));
        self.0 = rest;
        Some(token)
    }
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
        let (radix, most) = rest.next_if_eq(&b'x').map_or((8, 3), |_| (16, 2));
        let mut value = None;
        for _ in 0..most {
            let Some(digit) = rest.peek().and_then(|it| char::from(*it).to_digit(radix)) else {
                break;
            };
            rest.next();
            value = Some(value.unwrap_or(0) * radix + digit);
        }
        bytes.extend(match value {
            Some(value) => u8::try_from(value).ok(),
            None => rest.next().map(|letter| match letter {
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

fn after_comment(text: &str) -> Option<&str> {
    let (body, end) = match text.strip_prefix("/*") {
        Some(body) => (body, "*/"),
        None => (
            text.strip_prefix("//").or_else(|| text.strip_prefix('#'))?,
            "\n",
        ),
    };
    Some(body.split_once(end).map_or("", |it| it.1))
}
