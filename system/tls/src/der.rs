//! ASN.1 values, as far as certificates and stores need them. Some writers of PKCS12 leave lengths open, as BER allows.

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const UTC_TIME: u8 = 0x17;
pub(super) const GENERALIZED_TIME: u8 = 0x18;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
/// `[0]` around other values; `[n]` is this plus n.
pub(super) const EXPLICIT: u8 = 0xa0;

/// The bit of a tag that says that other values are inside.
const CONSTRUCTED: u8 = 0x20;
/// Values of open length inside each other.
const MAX_DEPTH: u8 = 24;

/// Values in a row. A method that returns `None` has found something else, and has not moved.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

/// One value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Value<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// With tag and length.
    pub(super) whole: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn any(&mut self) -> Option<Value<'a>> {
        self.nested(0)
    }

    pub(super) fn value(&mut self, tag: u8) -> Option<Value<'a>> {
        (self.0.first() == Some(&tag)).then(|| self.any())?
    }

    /// The content of the next value.
    pub(super) fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        Some(self.value(tag)?.content)
    }

    /// The values inside the next one.
    pub(super) fn enter(&mut self, tag: u8) -> Option<Self> {
        self.take(tag).map(Reader)
    }

    /// A small number that is not negative.
    pub(super) fn number(&mut self) -> Option<u32> {
        let digits = self.take(INTEGER)?;
        digits.first().filter(|first| **first < 0x80)?;
        digits.iter().try_fold(0_u32, |sum, digit| {
            sum.checked_mul(256)?.checked_add(u32::from(*digit))
        })
    }

    /// A string of bits that is whole bytes.
    pub(super) fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BIT_STRING)?.strip_prefix(&[0])
    }

    /// A string of bytes under any tag, which may come in parts.
    pub(super) fn octets(&mut self) -> Option<Vec<u8>> {
        let value = self.any()?;
        if value.tag & CONSTRUCTED == 0 {
            return Some(value.content.to_vec());
        }
        let (mut parts, mut all) = (Reader(value.content), Vec::new());
        while !parts.is_empty() {
            all.extend_from_slice(parts.take(OCTET_STRING)?);
        }
        Some(all)
    }

    fn nested(&mut self, depth: u8) -> Option<Value<'a>> {
        let ([tag, first], rest) = self.0.split_first_chunk()?;
        let (content, rest) = match *first {
            0..0x80 => rest.split_at_checked(usize::from(*first))?,
            0x80 if tag & CONSTRUCTED != 0 && depth < MAX_DEPTH => {
                let mut inner = Reader(rest);
                while !inner.0.starts_with(&[0, 0]) {
                    inner.nested(depth + 1)?;
                }
                (&rest[..rest.len() - inner.0.len()], &inner.0[2..])
            }
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let length = digits.iter().fold(0, |sum, it| sum << 8 | usize::from(*it));
                rest.split_at_checked(length)?
            }
            _ => return None,
        };
        let whole = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Some(Value {
            tag: *tag,
            content,
            whole,
        })
    }
}

/// Whether these are values whose lengths are all stated in the fewest bytes, as DER demands.
pub(super) fn is_der(bytes: &[u8]) -> bool {
    let mut left = vec![Reader(bytes)];
    while let Some(mut values) = left.pop() {
        let Some(value) = values.any() else {
            return false;
        };
        if let [_, 0x80, ..] | [_, 0x81, 0..0x80, ..] | [_, 0x82..=0xff, 0, ..] = value.whole {
            return false;
        }
        let inner = (value.tag & CONSTRUCTED != 0).then_some(Reader(value.content));
        left.extend(
            inner
                .into_iter()
                .chain([values])
                .filter(|it| !it.is_empty()),
        );
    }
    true
}

/// An object identifier as `1.2.840`.
pub(super) fn dotted(oid: &[u8]) -> Option<String> {
    oid.last().filter(|last| **last < 0x80)?;
    let (mut text, mut arc) = (String::new(), 0_u128);
    for byte in oid {
        arc = arc.checked_mul(128)? | u128::from(byte & 0x7f);
        if *byte >= 0x80 {
            continue;
        }
        if text.is_empty() {
            let first = (arc / 40).min(2);
            text = first.to_string();
            arc -= first * 40;
        }
        text += &format!(".{}", std::mem::take(&mut arc));
    }
    Some(text)
}

/// A value of up to 255 bytes.
pub(super) fn write(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let content = parts.concat();
    let length = u8::try_from(content.len()).ok()?;
    let head: &[u8] = if length < 0x80 {
        &[tag, length]
    } else {
        &[tag, 0x81, length]
    };
    Some([head, &content].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_lengths_and_strings_in_parts_are_read() {
        let bytes = b"\x30\x80\x24\x80\x04\x01a\x04\x02bc\0\0\x02\x02\x01\x00\0\0";
        let mut inner = Reader(bytes).enter(SEQUENCE).unwrap();
        assert_eq!(inner.octets().unwrap(), b"abc");
        assert_eq!(inner.number(), Some(256));
        assert!(inner.is_empty());
        for end in 0..bytes.len() {
            assert!(Reader(&bytes[..end]).any().is_none());
        }
        assert!(Reader(&b"\x30\x80".repeat(100_000)).any().is_none());
    }
}
