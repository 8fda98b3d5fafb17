//! The envelope of all objects but `log`: magic, version, body and checksum.

use bytes::{BufMut, Bytes, BytesMut};
use chronik_model::codec::field::Field;
use chronik_model::codec::own::{LongList, Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Decode, Encode};
use chronik_model::tier::Link;

/// Version of every object that has an envelope.
pub const BUCKET_FORMAT_VERSION: u16 = 1;
/// No larger object with an envelope is written or asked for.
pub const MAX_SEALED_BYTES: u32 = 256 << 20;
/// Where the body begins.
pub(crate) const BODY_AT: usize = 6;

/// Why bytes are not the object that they should be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The bytes have changed, or some are missing.
    #[error("its checksum is wrong")]
    Checksum,
    /// They are whole, but of another kind or of another object.
    #[error("it is another object than was asked for")]
    Other,
    /// A later release has written them.
    #[error("it has the format {0}: upgrade this node")]
    Version(u16),
    /// The body can not be read.
    #[error(transparent)]
    Malformed(#[from] WireError),
    /// The body contradicts itself.
    #[error("{0}")]
    Invalid(&'static str),
}

/// The content of an object with an envelope. Reading never panics, and takes memory only for bytes that are there.
pub trait Sealed: Field {
    /// Its first bytes.
    const MAGIC: [u8; 4];

    /// Checks what the readers of the value rely on.
    ///
    /// # Errors
    /// The rule that it breaks.
    fn check(&self) -> Result<(), &'static str>;

    /// The whole object.
    fn seal(&self) -> Bytes {
        assert_eq!(self.check(), Ok(()), "what is written can be read");
        let mut out = BytesMut::new();
        out.put_slice(&Self::MAGIC);
        out.put_u16(BUCKET_FORMAT_VERSION);
        self.write(&mut Writer::new(&mut out, false));
        out.put_u32(crc32c::crc32c(&out));
        out.freeze()
    }

    /// Reads a whole object.
    ///
    /// # Errors
    /// What is wrong with it.
    fn open(bytes: &Bytes) -> Result<Self, FormatError> {
        let (covered, checksum) = bytes.split_last_chunk().ok_or(FormatError::Checksum)?;
        if crc32c::crc32c(covered) != u32::from_be_bytes(*checksum) {
            return Err(FormatError::Checksum);
        }
        let rest = covered.strip_prefix(&Self::MAGIC);
        let (version, body) =
            (rest.and_then(<[u8]>::split_first_chunk)).ok_or(FormatError::Other)?;
        let version = u16::from_be_bytes(*version);
        if version != BUCKET_FORMAT_VERSION {
            return Err(FormatError::Version(version));
        }
        let value = Self::decode(&bytes.slice_ref(body))?;
        value.check().map_err(FormatError::Invalid)?;
        Ok(value)
    }

    /// Reads the object that `link` names.
    ///
    /// # Errors
    /// What is wrong with it.
    fn open_linked(bytes: &Bytes, link: &Link) -> Result<Self, FormatError> {
        let value = Self::open(bytes)?;
        let is_it = bytes.len() as u64 == u64::from(link.bytes) && checksum(bytes) == link.checksum;
        is_it.then_some(value).ok_or(FormatError::Other)
    }
}

/// A list that may have more elements than a topic has partitions: up to a million.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Many<T>(pub Vec<T>);

impl<T> Default for Many<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Field> Encode<Writer<'_>> for Many<T> {
    fn write(&self, out: &mut Writer<'_>) {
        LongList.write(&self.0, out);
    }
}

impl<T: Field> Decode<Reader<'_>> for Many<T> {
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        LongList.read(input).map(Self)
    }
}

/// The checksum that a sealed object ends with.
pub(crate) fn checksum(sealed: &[u8]) -> u32 {
    sealed.last_chunk().map_or(0, |it| u32::from_be_bytes(*it))
}

pub(crate) const fn require(holds: bool, rule: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(rule) }
}
