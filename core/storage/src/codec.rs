//! Bounded little-endian reading and writing for our own on-disk formats.

use bytes::BufMut;
use chronik_model::codec::little_endian::{self, Dialect, Malformed};

/// The bytes ended before the value did, or a count promised more than there is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the data ends in the middle of a value")]
pub struct Truncated;

impl From<Malformed> for Truncated {
    fn from(_: Malformed) -> Self {
        Self
    }
}

/// The formats of a data directory.
#[derive(Debug, Clone, Copy)]
pub struct OnDisk;

impl Dialect for OnDisk {
    type Error = Truncated;
    const SHORT_STRINGS: bool = true;
}

/// Reads values off the front of a slice.
pub type Reader<'a> = little_endian::Reader<'a, OnDisk>;

/// Appends a string with a two-byte length; longer ones are cut, which no caller's names reach.
pub fn put_string(out: &mut impl BufMut, text: &str) {
    let text = text.get(..text.floor_char_boundary(usize::from(u16::MAX)));
    let text = text.unwrap_or_default();
    out.put_u16_le(u16::try_from(text.len()).unwrap_or(u16::MAX));
    out.put_slice(text.as_bytes());
}

/// Appends a four-byte element count.
pub fn put_count(out: &mut impl BufMut, count: usize) {
    out.put_u32_le(u32::try_from(count).unwrap_or(u32::MAX));
}
