//! Properties files.

use std::collections::BTreeMap;

use encoding_rs::{Encoding, UTF_8};
use java_properties::{LineContent, PropertiesIter};

use chronik_model::IntoBTree;

/// A key with its value. That may be a password, so `Debug` leaves it out.
#[derive(Clone, PartialEq, Eq)]
pub struct Property {
    /// Where it begins, from 1.
    pub line: usize,
    /// The key, without blanks around it.
    pub key: String,
    /// The value as Java reads it: each byte is a letter of Latin-1.
    pub value: String,
    /// The value read as UTF-8, if it is UTF-8 and that makes a difference.
    pub as_utf8: Option<String>,
}

impl std::fmt::Debug for Property {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} in line {}", self.key, self.line)
    }
}

impl Property {
    /// What to tell somebody who has written UTF-8 where [`Self::value`] counts. It does not quote the value.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        self.as_utf8.as_ref().map(|_| format!(
            "{} is written in UTF-8 and read as Latin-1, as in Kafka, so each letter beyond ASCII becomes several others. Write such letters as \\uXXXX, in the files of server and clients alike",
            self.key
        ))
    }
}

/// The number of a line that can not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {0} is no property: four hexadecimal digits must follow \\u; write \\\\ for a backslash"
)]
pub struct NoProperty(pub usize);

/// The properties of a file in their order. A byte order mark, which Java does not know, names another encoding than Latin-1.
///
/// # Errors
/// An escape is malformed.
pub fn read_properties(bytes: &[u8]) -> Result<Vec<Property>, NoProperty> {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return parse(&encoding.decode(bytes).0);
    }
    // The library's own Latin-1 is Windows-1252, which has other letters for 27 bytes.
    let mut properties = parse(&bytes.iter().copied().map(char::from).collect::<String>())?;
    let utf8 = parse(&String::from_utf8_lossy(bytes)).unwrap_or_default();
    let mut utf8: BTreeMap<_, _> = utf8.into_iter().map(|it| (it.line, it.value)).into_btree();
    for property in &mut properties {
        property.as_utf8 = utf8
            .remove(&property.line)
            .filter(|it| *it != property.value && !it.contains(char::REPLACEMENT_CHARACTER));
    }
    Ok(properties)
}

fn parse(text: &str) -> Result<Vec<Property>, NoProperty> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n") + "\n";
    let lines: Vec<&str> = text.lines().collect();
    // The library looks for escapes in comments too, and Java does not.
    let is_comment = |number: usize| {
        let line = lines.get(number.wrapping_sub(1));
        line.is_some_and(|it| it.trim_start().starts_with(['#', '!']))
    };
    let mut properties = Vec::new();
    for read in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        let read = read.map(|it| (it.line_number(), it.consume_content()));
        match read.map_err(|error| error.line_number().unwrap_or(0)) {
            Ok((line, LineContent::KVPair(key, value))) => properties.push(Property {
                line,
                key: key.trim().to_owned(),
                value,
                as_utf8: None,
            }),
            Err(line) if !is_comment(line) => return Err(NoProperty(line)),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(properties)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_letters_of_latin_1() {
        let check = |bytes: &[u8], value: &str, as_utf8: Option<&str>| {
            let [found] = read_properties(bytes).unwrap().try_into().unwrap();
            assert_eq!((&*found.key, &*found.value), ("a", value));
            assert_eq!(found.as_utf8.as_deref(), as_utf8);
            assert_eq!(found.warning().is_some(), as_utf8.is_some());
        };
        check(b"a=gr\xfcn", "gr\u{fc}n", None);
        check(b"a=gr\\u00fcn", "gr\u{fc}n", None);
        check(b"a=\\u00c3\\u00bc", "\u{c3}\u{bc}", None);
        check(b"a=\xc3\xbc", "\u{c3}\u{bc}", Some("\u{fc}"));
        check(b"#\xfc\na=\xc3\x9f", "\u{c3}\u{9f}", Some("\u{df}"));
        check(b"\xef\xbb\xbfa=\xc3\xbc", "\u{fc}", None);
        check(b"\xff\xfea\0=\0\xfc\0", "\u{fc}", None);
    }

    #[test]
    fn only_properties_have_escapes() {
        let lines = |text: &str| {
            let properties = read_properties(text.as_bytes());
            properties.map(|all| all.iter().map(|it| it.line).collect::<Vec<_>>())
        };
        assert_eq!(lines("# C:\\users\r\na=1\rb=2\\"), Ok(vec![2, 3]));
        assert_eq!(lines("#\na=C:\\users"), Err(NoProperty(2)));
    }
}
