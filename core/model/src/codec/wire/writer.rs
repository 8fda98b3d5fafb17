//! Writing primitives onto a buffer.

use bytes::BytesMut;

/// Appends fields of one message to a buffer.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut BytesMut,
    flexible: bool,
}

impl<'a> Writer<'a> {
    /// The longest string that Kafka's clients accept, in bytes.
    pub const MAX_STRING_BYTES: usize = 32_767;

    /// A writer that appends to `out`.
    #[must_use]
    pub fn new(out: &'a mut BytesMut, flexible: bool) -> Self {
        Self { out, flexible }
    }

    /// Whether lengths are compact and structs end in tagged fields.
    #[must_use]
    pub const fn is_flexible(&self) -> bool {
        self.flexible
    }

    /// Bytes that are in the buffer so far.
    #[must_use]
    #[inline]
    pub fn position(&self) -> usize {
        self.out.len()
    }

    /// An `int8`.
    #[inline]
    pub fn i8(&mut self, value: i8) {
        self.put(&value.to_be_bytes());
    }

    /// An `int16`.
    #[inline]
    pub fn i16(&mut self, value: i16) {
        self.put(&value.to_be_bytes());
    }

    /// An `int32`.
    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.put(&value.to_be_bytes());
    }

    /// An `int64`.
    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.put(&value.to_be_bytes());
    }

    /// A `uuid` from its 16 bytes.
    pub fn uuid(&mut self, value: [u8; 16]) {
        self.put(&value);
    }

    /// An `unsigned varint`.
    #[inline]
    pub fn unsigned_varint(&mut self, value: u32) {
        match u8::try_from(value) {
            Ok(byte @ ..0x80) => self.put(&[byte]),
            Ok(_) | Err(_) => self.long_varint(value),
        }
    }

    #[cold]
    fn long_varint(&mut self, mut value: u32) {
        loop {
            let [.., low] = (value & 0x7f).to_be_bytes();
            value >>= 7;
            if value == 0 {
                return self.put(&[low]);
            }
            self.put(&[low | 0x80]);
        }
    }

    /// A zigzag `varint`.
    pub fn varint(&mut self, value: i32) {
        self.unsigned_varint(((value << 1) ^ (value >> 31)).cast_unsigned());
    }

    /// A string; what exceeds [`Self::MAX_STRING_BYTES`] is cut off, since only texts written for
    /// people can be that long.
    pub fn string(&mut self, value: &str) {
        let value = truncated(value);
        if self.flexible {
            self.compact_length(value.len());
        } else {
            self.i16(i16::try_from(value.len()).unwrap_or(i16::MAX));
        }
        self.put(value.as_bytes());
    }

    /// A string or null.
    #[inline]
    pub fn nullable_string(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.string(value),
            None if self.flexible => self.put(&[0]),
            None => self.i16(-1),
        }
    }

    /// Bytes with their length.
    pub fn bytes(&mut self, value: &[u8]) {
        self.long_length(value.len());
        self.put(value);
    }

    /// Bytes with their length, or null.
    pub fn nullable_bytes(&mut self, value: Option<&[u8]>) {
        match value {
            Some(value) => self.bytes(value),
            None => self.null_array(),
        }
    }

    /// The length of bytes that follow from elsewhere, or the number of elements that follow.
    /// Saturates past 2 GiB; sealing the frame then fails.
    #[inline]
    pub fn long_length(&mut self, length: usize) {
        if self.flexible {
            self.compact_length(length);
        } else {
            self.i32(i32::try_from(length).unwrap_or(i32::MAX));
        }
    }

    /// The null array, which is also how null bytes look.
    pub fn null_array(&mut self) {
        if self.flexible {
            self.put(&[0]);
        } else {
            self.i32(-1);
        }
    }

    /// The number of tagged fields that follow; nothing in versions without them.
    #[inline]
    pub fn tag_count(&mut self, count: u32) {
        if self.flexible {
            self.unsigned_varint(count);
        }
    }

    /// One tagged field, whose value `write` produces. Only flexible versions have them.
    pub fn tag(&mut self, tag: u32, write: impl FnOnce(&mut Writer<'_>)) {
        let start = self.begin_tag(tag);
        write(self);
        self.end_tag(start);
    }

    /// Writes the tag, and one byte as room for the size. Gives the position of the value.
    pub(crate) fn begin_tag(&mut self, tag: u32) -> usize {
        assert!(
            self.flexible,
            "tagged fields exist in flexible versions only"
        );
        self.unsigned_varint(tag);
        self.put(&[0]);
        self.position()
    }

    /// Puts the size before the value that begins at `start`.
    pub(crate) fn end_tag(&mut self, start: usize) {
        let size = self.position() - start;
        if let (Ok(size @ 0..0x80), Some(room)) = (u8::try_from(size), self.out.get_mut(start - 1))
        {
            *room = size;
            return;
        }
        // The size needs more than its one byte, so the value moves.
        let value = self.out.split_off(start).to_vec();
        self.out.truncate(start - 1);
        self.unsigned_varint(u32::try_from(size).unwrap_or(u32::MAX));
        self.put(&value);
    }

    /// The methods of `BufMut` are calls into another crate, which copy a number as if its length were unknown.
    #[inline]
    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    #[inline]
    fn compact_length(&mut self, length: usize) {
        self.unsigned_varint(u32::try_from(length).unwrap_or(u32::MAX).saturating_add(1));
    }
}

/// The longest prefix that fits and ends between characters.
fn truncated(value: &str) -> &str {
    let end = value.floor_char_boundary(Writer::MAX_STRING_BYTES);
    value.get(..end).unwrap_or(value)
}
