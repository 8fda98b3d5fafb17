//! The fields of a request, which are read in place. So numbers keep their digits, and a body takes no memory beyond itself.

use chronik_model::spelling::resembles;
use chronik_schema::json::RawJson;

use crate::refusal::{BAD_REQUEST, Done, Refusal, WRONG_FIELD};

/// What a caller may expect to have an effect, as a field or a parameter, beside the names that its route takes.
const NAMES_WITH_EFFECT: [&str; 13] = [
    "dry_run",
    "headers",
    "isolation_level",
    "key",
    "max_bytes",
    "offset",
    "partition",
    "partition_id",
    "timestamp",
    "topic",
    "topics",
    "topic_pattern",
    "validate_only",
];

/// The members of an object that are not null. Of two with one name the last counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fields<'a>(RawJson<'a>);

/// Finds the end of an object, an array or a string in a stream, which comes in parts and is not yet validated.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// The text of a string, or the spelling of anything else. Confluent takes `"1"` for `1`, and `true` for `"true"`.
pub(crate) fn word(json: RawJson<'_>) -> String {
    json.string().unwrap_or_else(|| json.as_str().to_owned())
}

/// Without the byte order mark that some editors and shells write.
pub(crate) fn unmarked(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

/// Whether a name means nothing in this API, even if it is misspelled. Such a name is meant for a gateway, a cache or the caller.
pub(crate) fn is_foreign(name: &str, taken: &[&str]) -> bool {
    !taken
        .iter()
        .chain(&NAMES_WITH_EFFECT)
        .any(|it| resembles(name, it))
}

/// The message about a field or a parameter that is not among those `taken`.
pub(crate) fn unknown(what: &str, name: &str, taken: &[&str]) -> String {
    match taken {
        [] => format!("unknown {what} {name:.64}: this route takes none"),
        _ => format!("unknown {what} {name:.64}: it takes {}", taken.join(", ")),
    }
}

/// The same text without spaces between its parts.
pub(crate) fn compact(json: RawJson<'_>) -> Vec<u8> {
    let text = json.as_str();
    let (mut scanner, mut bytes) = (Scanner::default(), Vec::with_capacity(text.len()));
    for byte in text.bytes() {
        if scanner.is_in_string || !byte.is_ascii_whitespace() {
            bytes.push(byte);
        }
        scanner.ends_with(byte);
    }
    bytes
}

impl<'a> Fields<'a> {
    pub(crate) fn of(object: RawJson<'a>) -> Done<Self> {
        match object.as_str().starts_with('{') {
            true => Ok(Self(object)),
            false => Err(Refusal::new(WRONG_FIELD, "expected an object")),
        }
    }

    /// Those of the body of a request. An empty body has none.
    pub(crate) fn of_body(bytes: &'a [u8]) -> Done<Self> {
        let bytes = unmarked(bytes);
        if bytes.trim_ascii().is_empty() {
            return Ok(Self(RawJson::trusted("{}")));
        }
        let not_json = |why| Refusal::new(BAD_REQUEST, format!("the body is no JSON: {why}"));
        let body = RawJson::parse(bytes).map_err(not_json)?;
        Self::of(body).map_err(|it| it.at("the body"))
    }

    /// Those with these names. Any other is refused, unless it [`is_foreign`] or empty.
    pub(crate) fn take<const N: usize>(self, names: [&'static str; N]) -> Done<[Field<'a>; N]> {
        self.read(names, |name, value| {
            value.is_empty() || is_foreign(name, &names)
        })
    }

    /// Refuses any other member. Data or a setting under a wrong name would be dropped, and the caller told that all went well.
    pub(crate) fn exactly<const N: usize>(self, names: [&'static str; N]) -> Done<[Field<'a>; N]> {
        self.read(names, |_, _| false)
    }

    /// Those with these names, of an object that describes more: callers name a partition by a whole record that they have read.
    pub(crate) fn pick<const N: usize>(self, names: [&'static str; N]) -> Done<[Field<'a>; N]> {
        self.read(names, |name, _| !names.iter().any(|it| resembles(name, it)))
    }

    fn read<const N: usize>(
        self,
        names: [&'static str; N],
        passes: impl Fn(&str, RawJson<'_>) -> bool,
    ) -> Done<[Field<'a>; N]> {
        let mut fields = names.map(|name| Field { name, value: None });
        for (name, value) in self.0.members() {
            let name = name.map(word).unwrap_or_default();
            let value = Some(value).filter(|it| it.as_str() != "null");
            match fields.iter_mut().find(|it| it.name == name) {
                Some(field) => field.value = value,
                None if value.is_none_or(|it| passes(&name, it)) => {}
                None => return Err(Refusal::new(WRONG_FIELD, unknown("field", &name, &names))),
            }
        }
        Ok(fields)
    }
}

/// A member of an object, which may be missing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Field<'a> {
    pub(crate) name: &'static str,
    pub(crate) value: Option<RawJson<'a>>,
}

impl<'a> Field<'a> {
    pub(crate) fn text(self) -> Done<Option<String>> {
        let text = |it: RawJson<'_>| it.string().ok_or_else(|| self.must_be("a string"));
        self.value.map(text).transpose()
    }

    /// A string that must be there.
    pub(crate) fn required_text(self) -> Done<String> {
        self.text()?.ok_or_else(|| self.must_be("given"))
    }

    /// `false` if it is missing.
    pub(crate) fn flag(self) -> Done<bool> {
        let flag = self
            .value
            .map_or(Some(false), |it| word(it).to_lowercase().parse().ok());
        flag.ok_or_else(|| self.must_be("true or false"))
    }

    /// A number from 0.
    pub(crate) fn long(self) -> Done<Option<i64>> {
        let long = |it: RawJson<'_>| {
            let number = word(it).parse().ok().filter(|it| *it >= 0);
            number.ok_or_else(|| self.must_be("a whole number from 0"))
        };
        self.value.map(long).transpose()
    }

    /// The same below 2^31.
    pub(crate) fn int(self) -> Done<Option<i32>> {
        let int = |it| i32::try_from(it).map_err(|_large| self.must_be("below 2147483648"));
        self.long()?.map(int).transpose()
    }

    /// The items of an array with at most so many. There are none if it is missing.
    pub(crate) fn items(self, most: usize) -> Done<Vec<RawJson<'a>>> {
        let Some(array) = self.value else {
            return Ok(Vec::new());
        };
        if !array.as_str().starts_with('[') {
            return Err(self.must_be("an array"));
        }
        let items: Vec<_> = array
            .members()
            .map(|(_, item)| item)
            .take(most + 1)
            .collect();
        match items.len() <= most {
            true => Ok(items),
            false => Err(self.must_be(&format!("an array of at most {most} items"))),
        }
    }

    pub(crate) fn must_be(self, what: &str) -> Refusal {
        Refusal::new(WRONG_FIELD, format!("{} must be {what}", self.name))
    }
}

impl Scanner {
    /// How many of these bytes belong to the value, if it ends in them.
    pub(crate) fn end_in(&mut self, bytes: &[u8]) -> Option<usize> {
        let last = bytes.iter().position(|it| self.ends_with(*it))?;
        Some(last + 1)
    }

    const fn ends_with(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        self.depth == 0 && !self.is_in_string
    }
}

#[cfg(test)]
mod tests {
    use super::{Fields, RawJson, Scanner, compact};

    #[test]
    fn fields_keep_their_spelling() {
        let body =
            br#" {"a": 1, "b" : [ 1.50 ,"x]\\", {"c":"\"}"},null] , "\u0061":1e400, "n":null} "#;
        let [a, b, n, z] = Fields::of_body(body)
            .unwrap()
            .take(["a", "b", "n", "z"])
            .unwrap();
        assert_eq!(a.value, Some(RawJson::trusted("1e400")));
        let items = ["1.50", r#""x]\\""#, r#"{"c":"\"}"}"#, "null"];
        assert_eq!(b.items(4).unwrap(), items.map(RawJson::trusted));
        assert!(b.items(3).is_err() && a.items(3).is_err() && a.long().is_err());
        assert_eq!((n.value, z.value), (None, None));
    }

    #[test]
    fn only_spaces_outside_of_strings_go() {
        let raw = RawJson::parse(b"{ \"a b\\\" \" :\n[ 1, 2 ] }").unwrap();
        assert_eq!(compact(raw), br#"{"a b\" ":[1,2]}"#);
    }

    #[test]
    fn a_value_ends_at_the_same_place_wherever_it_is_cut() {
        let value = br#"{"a":["\\","\"}",{}]}"#;
        let text = [&value[..], b" {}"].concat();
        for cut in 0..value.len() {
            let mut scanner = Scanner::default();
            assert_eq!(scanner.end_in(&text[..cut]), None);
            assert_eq!(scanner.end_in(&text[cut..]), Some(value.len() - cut));
        }
    }
}
