//! The fields of a request, which are read in place. So numbers keep their digits, and a body takes no memory beyond itself.

use chronik_schema::json::RawJson;

use crate::refusal::{BAD_REQUEST, Done, Refusal, WRONG_FIELD};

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
        if bytes.trim_ascii().is_empty() {
            return Ok(Self(RawJson::trusted("{}")));
        }
        let not_json = |why| Refusal::new(BAD_REQUEST, format!("the body is no JSON: {why}"));
        let body = RawJson::parse(bytes).map_err(not_json)?;
        Self::of(body).map_err(|it| it.at("the body"))
    }

    /// Those with these names, in one pass.
    pub(crate) fn take<const N: usize>(self, names: [&'static str; N]) -> [Field<'a>; N] {
        let mut fields = names.map(|name| Field { name, value: None });
        self.fill(&mut fields);
        fields
    }

    /// Refuses any other member. Data under a wrong name would be dropped, and the caller told that all went well.
    pub(crate) fn only(self, names: &[&str]) -> Done<Self> {
        for (name, value) in self.members() {
            if value.as_str() != "null" && !names.contains(&name.as_str()) {
                let why = format!("unknown field {name:.64}: it takes {}", names.join(", "));
                return Err(Refusal::new(WRONG_FIELD, why));
            }
        }
        Ok(self)
    }

    /// As [`Self::take`], where there may be no others.
    pub(crate) fn exactly<const N: usize>(self, names: [&'static str; N]) -> Done<[Field<'a>; N]> {
        Ok(self.only(&names)?.take(names))
    }

    fn members(self) -> impl Iterator<Item = (String, RawJson<'a>)> {
        let members = self.0.members();
        members.filter_map(|(name, value)| Some((word(name?), value)))
    }

    fn fill(self, fields: &mut [Field<'a>]) {
        for (name, value) in self.members() {
            if let Some(field) = fields.iter_mut().find(|it| it.name == name) {
                field.value = Some(value).filter(|it| it.as_str() != "null");
            }
        }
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
        let [a, b, n, z] = Fields::of_body(body).unwrap().take(["a", "b", "n", "z"]);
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
