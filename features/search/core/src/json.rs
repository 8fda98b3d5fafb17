//! The leaves of a JSON value with their paths, without a tree in memory.

use chronik_schema::json::{RawJson, unquoted};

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

/// An object whose end has not come yet.
struct OpenObject {
    /// Length of the path that leads to it.
    path_bytes: usize,
    /// Arrays that are open directly in it.
    arrays: usize,
}

/// The JSON of a record's value, also behind a byte order mark or the frame of a schema registry.
pub(crate) fn json_of_value(value: &[u8]) -> Option<RawJson<'_>> {
    RawJson::parse(payload(value)).ok()
}

/// Whether `holds` is true of some leaf. A path has the names of objects with dots between them, and nothing for
/// arrays. `null` is no leaf.
pub(crate) fn any_leaf(json: RawJson<'_>, mut holds: impl FnMut(&str, Leaf<'_>) -> bool) -> bool {
    let mut path = String::new();
    let mut open: Vec<OpenObject> = Vec::new();
    let mut expects_name = false;
    for token in json.tokens() {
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
                path.push_str(&unquoted(name));
            }
            (leaf, _) => {
                let is_found = match leaf.as_bytes() {
                    [b'"', ..] => holds(&path, Leaf::Text(unquoted(leaf).as_bytes())),
                    b"true" | b"false" => holds(&path, Leaf::Text(leaf.as_bytes())),
                    _ => holds(&path, Leaf::Number(leaf)),
                };
                if is_found {
                    return true;
                }
            }
        }
        expects_name = matches!(token, "{" | ",") && open.last().is_some_and(|it| it.arrays == 0);
    }
    false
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
