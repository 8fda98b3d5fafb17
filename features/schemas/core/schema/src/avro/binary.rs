//! Avro's numbers and strings as bytes.

use crate::error::PayloadError;

/// The bytes that are not yet read.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    /// A zigzag varint.
    #[inline]
    pub(crate) fn long(&mut self) -> Result<i64, PayloadError> {
        let mut bits = 0_u64;
        for shift in (0..64).step_by(7) {
            let [byte] = *self.array()?;
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && (shift < 63 || byte < 2) {
                return Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
            }
        }
        Err(PayloadError::new("a number has more than 64 bits"))
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i32, PayloadError> {
        let long = self.long()?;
        let int = i32::try_from(long).ok();
        int.ok_or_else(|| PayloadError::new(format!("{long} is too large for an int")))
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<&'a [u8; N], PayloadError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(bytes)
    }

    #[inline]
    pub(super) fn fixed(&mut self, length: usize) -> Result<&'a [u8], PayloadError> {
        self.0.split_off(..length).ok_or_else(ends_early)
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], PayloadError> {
        let length = usize::try_from(self.long()?).ok();
        self.fixed(length.ok_or_else(|| PayloadError::new("a length is negative"))?)
    }

    #[inline]
    pub(super) fn text(&mut self) -> Result<&'a str, PayloadError> {
        let text = str::from_utf8(self.bytes()?).ok();
        text.ok_or_else(|| PayloadError::new("a string is not UTF-8"))
    }
}

/// Appends a zigzag varint.
pub(crate) fn write_long(number: i64, out: &mut Vec<u8>) {
    let mut bits = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while bits >= 0x80 {
        out.push(bits.to_le_bytes()[0] | 0x80);
        bits >>= 7;
    }
    out.push(bits.to_le_bytes()[0]);
}

/// Appends a length, a count or an index.
pub(super) fn write_count(count: usize, out: &mut Vec<u8>) {
    write_long((count as u64).cast_signed(), out);
}

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

#[cold]
fn ends_early() -> PayloadError {
    PayloadError::new("the payload ends early")
}
