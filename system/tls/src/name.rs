//! Distinguished names as Java's `X500Principal.getName()` writes them. ACLs of Kafka's users hold exactly this text.

use super::der::{OID, Reader, SEQUENCE, SET, Value, dotted};

/// The attributes that RFC 2253 has a word for. All others, the e-mail address too, are written as numbers.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];
const COMMON_NAME: &str = "2.5.4.3";
const MAIL_ADDRESS: &str = "1.2.840.113549.1.9.1";

/// The text of a name, given with its tag and length; `None` if the bytes are no name.
#[must_use]
pub fn rfc_2253(name: &[u8]) -> Option<String> {
    let written = |part: &Vec<(String, Value<'_>)>| {
        let attributes = part.iter().map(|(oid, value)| attribute(oid, value));
        attributes.collect::<Vec<_>>().join("+")
    };
    let parts: Vec<String> = parts(name)?.iter().rev().map(written).collect();
    Some(parts.join(","))
}

/// The most specific common name.
pub(super) fn common_name(name: &[u8]) -> Option<String> {
    let mut attributes = parts(name)?.into_iter().flatten();
    text(&attributes.rfind(|(oid, _)| oid == COMMON_NAME)?.1)
}

/// The values of `emailAddress`.
pub(super) fn mail_addresses(name: &[u8]) -> impl Iterator<Item = String> {
    let attributes = parts(name).into_iter().flatten().flatten();
    attributes.filter_map(|(oid, value)| text(&value).filter(|_| oid == MAIL_ADDRESS))
}

fn parts(name: &[u8]) -> Option<Vec<Vec<(String, Value<'_>)>>> {
    let (mut sets, mut parts) = (Reader(name).enter(SEQUENCE)?, Vec::new());
    while !sets.is_empty() {
        let (mut set, mut part) = (sets.enter(SET)?, Vec::new());
        while !set.is_empty() {
            let mut pair = set.enter(SEQUENCE)?;
            part.push((dotted(pair.take(OID)?)?, pair.any()?));
        }
        parts.push(part);
    }
    Some(parts)
}

fn attribute(oid: &str, value: &Value<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|it| it.0 == oid).map(|it| it.1);
    if let Some((keyword, text)) = keyword.zip(text(value)) {
        return format!("{keyword}={}", escaped(&text));
    }
    let hex: String = value.whole.iter().map(|it| format!("{it:02x}")).collect();
    format!("{}=#{hex}", keyword.unwrap_or(oid))
}

/// `None` also for bytes that are not of their encoding: two names must never have one text.
fn text(value: &Value<'_>) -> Option<String> {
    match value.tag {
        // UTF8String.
        0x0c => String::from_utf8(value.content.to_vec()).ok(),
        // PrintableString, T61String, IA5String and GeneralString.
        0x13 | 0x14 | 0x16 | 0x1b => Some(value.content.iter().map(|it| char::from(*it)).collect()),
        // BMPString.
        0x1e => {
            let (pairs, []) = value.content.as_chunks() else {
                return None;
            };
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let start = text.len() - text.trim_start_matches(BLANKS).len();
    let inner = start..text.trim_end_matches(BLANKS).len();
    let mut written = String::new();
    for (place, letter) in text.char_indices() {
        if letter == '\0' {
            written += "\\00";
            continue;
        }
        if ",=+<>#;\"\\".contains(letter) || !inner.contains(&place) {
            written.push('\\');
        }
        written.push(letter);
    }
    written
}

#[cfg(test)]
mod tests {
    use super::super::der::write;
    use super::*;

    const CN: &[u8] = b"\x55\x04\x03";
    const OU: &[u8] = b"\x55\x04\x0b";
    const MAIL: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01";

    /// Its type, the tag of its value, and the value.
    type Attribute<'a> = (&'a [u8], u8, &'a [u8]);

    fn check(parts: &[&[Attribute<'_>]], expected: &str) {
        let der = |tag, content: &[u8]| write(tag, &[content]).unwrap();
        let pair = |(oid, tag, value): &Attribute<'_>| {
            der(SEQUENCE, &[der(OID, oid), der(*tag, value)].concat())
        };
        let set = |part: &&[_]| der(SET, &part.iter().flat_map(pair).collect::<Vec<_>>());
        let name = der(SEQUENCE, &parts.iter().flat_map(set).collect::<Vec<_>>());
        assert_eq!(rfc_2253(&name).unwrap(), expected);
    }

    #[test]
    fn names_are_written_as_java_writes_them() {
        check(&[&[(OU, 0x13, b"x")], &[(CN, 0x0c, b"a")]], "CN=a,OU=x");
        check(&[&[(CN, 0x0c, b"a"), (OU, 0x0c, b"x")]], "CN=a+OU=x");
        check(&[&[(CN, 0x0c, b" a,OU=b #\0 ")]], r"CN=\ a\,OU\=b \#\00\ ");
        check(
            &[&[(MAIL, 0x16, b"a@b")]],
            "1.2.840.113549.1.9.1=#1603614062",
        );
        check(&[&[(CN, 0x1e, b"\0a\0\xe4")]], "CN=a\u{e4}");
        check(&[&[(CN, 0x0c, b"\xff")]], "CN=#0c01ff");
        check(&[], "");
    }
}
