//! Bytes of a frame's header, which chains it to the one before; `docs/internals/formats/journal.md` draws them.

use bytes::BufMut;
use chronik_model::mutant;

use crate::codec::{Reader, Truncated};

/// Version of the journal. Those before it are read too, as they have the same layout: the third has its files in the
/// order of their numbers, the second also one batch in each APPEND, and the first no commits in bulk either.
pub const JOURNAL_FORMAT_VERSION: u16 = 4;
/// First bytes of every frame: "CHJL".
pub const FRAME_MAGIC: u32 = 0x4C4A_4843;
/// Bytes of a frame's header.
pub const FRAME_HEADER_BYTES: usize = 80;
/// Frames start and end on this boundary, the largest that direct writes ask for in practice.
pub const FRAME_ALIGNMENT: usize = 4096;

/// The first version whose frames name the next file.
const CHOSEN_FILES_VERSION: u16 = 4;

const CHECKSUM_AT: std::ops::Range<usize> = 44..48;

/// No incarnation, generation, id or number of a frame gets here in the life of a directory, and all
/// of them can be counted up from here.
pub(crate) const MAX_COUNTER: u64 = u64::MAX / 2;

/// What the next frame must continue: a frame is only valid behind the one it names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainLink {
    /// Start of the process that writes; every start writes a new one.
    pub incarnation: u64,
    /// Number of the next frame.
    pub sequence: u64,
    /// Checksum of the frame before it.
    pub previous_checksum: u32,
}

impl ChainLink {
    /// Where the chain of a new incarnation begins. The checksum is derived from the incarnation, so
    /// that no frame of an older one can be taken for its first.
    #[must_use]
    pub fn start(directory_id: &[u8; 16], incarnation: u64, sequence: u64) -> Self {
        let seed = crc32c::crc32c(directory_id);
        let previous_checksum = crc32c::crc32c_append(seed, &incarnation.to_le_bytes());
        Self {
            incarnation,
            sequence,
            previous_checksum,
        }
    }
}

/// A frame's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    /// The data directory; frames of another one are foreign.
    pub directory_id: [u8; 16],
    /// Place in the chain.
    pub link: ChainLink,
    /// CRC-32C of the whole frame, padding included, with this field zero.
    pub checksum: u32,
    /// Every frame up to this one was durable when this one was written.
    pub completed_sequence: u64,
    /// Frames below this one are no longer needed.
    pub trim_sequence: u64,
    /// Bytes of the whole frame, a multiple of [`FRAME_ALIGNMENT`].
    pub frame_bytes: u32,
    /// Bytes of operations behind the header.
    pub operation_bytes: u32,
    /// The ring file that goes on where this one ends. Before version 4 that is the one with the next number.
    pub next_file: Option<u32>,
}

/// Why bytes are not a frame of this journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameError {
    /// No magic, another directory, impossible lengths: never was a frame here.
    NotAFrame,
    /// A frame of a later format.
    UnknownVersion(u16),
    /// The checksum does not match: torn or damaged.
    BadChecksum,
}

impl FrameHeader {
    /// Reads and checks a header; the checksum is left to [`FrameHeader::verify`].
    ///
    /// # Errors
    /// Why it is no header of this journal.
    pub fn parse(bytes: &[u8], directory_id: &[u8; 16]) -> Result<Self, FrameError> {
        let header = Self::read(bytes).map_err(|Truncated| FrameError::NotAFrame)?;
        let (magic, version, mut header) = header;
        if magic != FRAME_MAGIC || header.directory_id != *directory_id {
            return Err(FrameError::NotAFrame);
        }
        if !(1..=JOURNAL_FORMAT_VERSION).contains(&version) {
            return Err(FrameError::UnknownVersion(version));
        }
        let frame_bytes = usize::try_from(header.frame_bytes).unwrap_or(0);
        let operations = usize::try_from(header.operation_bytes).unwrap_or(usize::MAX);
        let fits = operations.saturating_add(FRAME_HEADER_BYTES) <= frame_bytes;
        let counted = header.link.incarnation.max(header.link.sequence) <= MAX_COUNTER;
        if !fits || !counted || !frame_bytes.is_multiple_of(FRAME_ALIGNMENT) {
            return Err(FrameError::NotAFrame);
        }
        header.next_file.take_if(|_| version < CHOSEN_FILES_VERSION);
        Ok(header)
    }

    fn read(bytes: &[u8]) -> Result<(u32, u16, Self), Truncated> {
        let mut reader = Reader::new(bytes);
        let magic = reader.u32()?;
        let version = reader.u16()?;
        let _flags = reader.u16()?;
        let directory_id = reader.id()?;
        let incarnation = reader.u64()?;
        let sequence = reader.u64()?;
        let previous_checksum = reader.u32()?;
        let header = Self {
            directory_id,
            link: ChainLink {
                incarnation,
                sequence,
                previous_checksum,
            },
            checksum: reader.u32()?,
            completed_sequence: reader.u64()?,
            trim_sequence: reader.u64()?,
            frame_bytes: reader.u32()?,
            operation_bytes: reader.u32()?,
            next_file: Some(reader.u32()?),
        };
        Ok((magic, version, header))
    }

    /// Writes the header over the space kept free at the front of a sealed frame, checksum included,
    /// and returns that checksum.
    pub fn write(&self, frame: &mut [u8]) -> u32 {
        assert!(
            frame.len() >= FRAME_HEADER_BYTES,
            "a frame has room for its header"
        );
        self.put(frame.split_at_mut(FRAME_HEADER_BYTES).0);
        let checksum = chronik_model::checksum::crc32c(frame);
        let space = frame.get_mut(CHECKSUM_AT).expect("it is in the header");
        space.copy_from_slice(&checksum.to_le_bytes());
        checksum
    }

    fn put(&self, mut header: &mut [u8]) {
        header.put_u32_le(FRAME_MAGIC);
        header.put_u16_le(JOURNAL_FORMAT_VERSION);
        header.put_u16_le(0);
        header.put_slice(&self.directory_id);
        header.put_u64_le(self.link.incarnation);
        header.put_u64_le(self.link.sequence);
        header.put_u32_le(self.link.previous_checksum);
        header.put_u32_le(0);
        header.put_u64_le(self.completed_sequence);
        header.put_u64_le(self.trim_sequence);
        header.put_u32_le(self.frame_bytes);
        header.put_u32_le(self.operation_bytes);
        header.put_u32_le(self.next_file.unwrap_or_default());
        header.fill(0);
    }

    /// Checks the checksum over the whole frame.
    ///
    /// # Errors
    /// [`FrameError::BadChecksum`], also when bytes are missing.
    pub fn verify(&self, frame: &[u8]) -> Result<(), FrameError> {
        let whole = usize::try_from(self.frame_bytes).is_ok_and(|bytes| frame.len() == bytes);
        let before = frame.get(..CHECKSUM_AT.start).filter(|_| whole);
        let after = frame.get(CHECKSUM_AT.end..);
        let (Some(before), Some(after)) = (before, after) else {
            return Err(FrameError::BadChecksum);
        };
        let checksum = crc32c::crc32c_append(crc32c::crc32c(before), &[0; 4]);
        let checksum = crc32c::crc32c_append(checksum, after);
        if checksum != self.checksum && !mutant!(FrameChecksumIgnored) {
            return Err(FrameError::BadChecksum);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Vec<u8> {
        let header = FrameHeader {
            directory_id: [1; 16],
            link: ChainLink {
                incarnation: 2,
                sequence: 3,
                previous_checksum: 4,
            },
            checksum: 0,
            completed_sequence: 2,
            trim_sequence: 1,
            frame_bytes: 4096,
            operation_bytes: 10,
            next_file: Some(7),
        };
        let mut frame = vec![0xAB; 4096];
        header.write(&mut frame);
        frame
    }

    #[test]
    fn files_are_in_order_before_version_4() {
        let mut frame = frame();
        for (version, next_file) in [(1, None), (2, None), (3, None), (4, Some(7))] {
            frame[4] = version;
            let header = FrameHeader::parse(&frame, &[1; 16]).unwrap();
            assert_eq!(header.next_file, next_file, "version {version}");
        }
    }

    #[test]
    fn one_changed_byte_anywhere_breaks_the_frame() {
        let mut frame = frame();
        let check = |frame: &[u8]| {
            FrameHeader::parse(frame, &[1; 16]).and_then(|header| header.verify(frame))
        };
        assert_eq!(check(&frame), Ok(()));
        for position in (0..4096).filter(|position| !(6..8).contains(position)) {
            frame[position] ^= 1;
            assert!(check(&frame).is_err(), "byte {position}");
            frame[position] ^= 1;
        }
    }
}
