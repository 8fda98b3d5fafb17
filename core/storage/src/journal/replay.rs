//! Reads a journal back: which frames were durable, and whether the end is torn or damaged.

mod read_ahead;

use chronik_model::{LogId, mutant};

use super::format::{ChainLink, FRAME_ALIGNMENT, FRAME_HEADER_BYTES, FrameError, FrameHeader};
use super::operation::{Operation, OperationError, Operations};
use super::ring::{JournalStart, ring_path};
use crate::disk::{Disk, DiskError, DiskErrorKind, Steady};
use read_ahead::ReadAhead;

/// What replay reports of a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replayed {
    /// Frames applied.
    pub frames: u64,
    /// Where the chain ended.
    pub end: JournalEnd,
}

/// Where the chain of frames ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalEnd {
    /// File of the first byte that is no frame of the chain.
    pub file: usize,
    /// Position of that byte.
    pub position: u64,
    /// File that would go on where this one ends.
    pub next_file: usize,
    /// What a frame there would have to continue.
    pub link: ChainLink,
    /// Whether the bytes there look like a frame that was being written.
    pub torn: bool,
}

/// Why a journal can not be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A frame that had been acknowledged is damaged: a later one vouches for it.
    #[error(
        "{path}: the frame at byte {position} (number {sequence}) is damaged although it had been acknowledged"
    )]
    Damaged {
        /// Ring file.
        path: String,
        /// Byte in it.
        position: u64,
        /// Number of the damaged frame.
        sequence: u64,
    },
    /// Nothing in the journal of such a directory would be taken for its own.
    #[error(
        "{path} belongs to the data directory {found}, but meta.properties says directory.id={expected}. Restore the meta.properties that belongs to these files, or start with an empty data directory"
    )]
    OtherDirectory {
        /// The checkpoint.
        path: String,
        /// The directory that it is of, as `meta.properties` writes it.
        found: String,
        /// The directory that it lies in.
        expected: String,
    },
    /// Written by a later version.
    #[error("{path}: the frame at byte {position}: {error}")]
    Unreadable {
        /// Ring file.
        path: String,
        /// Byte in it.
        position: u64,
        /// What is not understood.
        error: OperationError,
    },
    /// The journal's own format is of a later version.
    #[error("{path}: journal format version {version} needs a later version of Chronik")]
    UnknownVersion {
        /// Ring file.
        path: String,
        /// The version found.
        version: u16,
    },
}

/// A reader of the ring files of one directory.
#[derive(Debug)]
pub struct Replay {
    /// The data directory's id.
    pub directory_id: [u8; 16],
    /// Files in the ring.
    pub file_count: usize,
}

/// Takes one operation; the disk is the one that the journal is read from.
pub type Apply<'a> = dyn FnMut(&mut dyn Disk, LogId, Operation<'_>) -> Result<(), DiskError> + 'a;

/// Reads so many bytes from where a frame is looked for.
type Read<'a> = dyn FnMut(usize) -> Result<Vec<u8>, DiskError> + 'a;

struct Frame {
    header: FrameHeader,
    bytes: Vec<u8>,
}

impl Replay {
    /// Applies every operation from `start` to the end of the chain, in order.
    ///
    /// # Errors
    /// The disk fails, an acknowledged frame is damaged, or a later version wrote the journal.
    pub fn run(
        &self,
        disk: &mut dyn Disk,
        start: JournalStart,
        apply: &mut Apply<'_>,
    ) -> Result<Replayed, ReplayError> {
        let mut replayed = self.follow(disk, start, apply)?;
        replayed.end.torn = self.check_end(disk, &replayed.end)?;
        Ok(replayed)
    }

    /// Applies once more what [`Replay::run`] has found. Where the chain ends is not looked into again.
    ///
    /// # Errors
    /// The disk fails, or brings back another journal than before.
    pub fn again(
        &self,
        disk: &mut dyn Disk,
        start: JournalStart,
        before: &Replayed,
        apply: &mut Apply<'_>,
    ) -> Result<(), ReplayError> {
        let now = self.follow(disk, start, apply)?;
        if now.end.link == before.end.link {
            return Ok(());
        }
        let (path, position) = (ring_path(now.end.file), now.end.position);
        let detail = format!(
            "the journal ended at frame {} when it was read first, and now at {}, byte {position}",
            before.end.link.sequence, now.end.link.sequence
        );
        Err(DiskError::new(&path, DiskErrorKind::Failed, detail).into())
    }

    /// Applies the chain of frames. Whether its end is torn is left open.
    fn follow(
        &self,
        disk: &mut dyn Disk,
        start: JournalStart,
        apply: &mut Apply<'_>,
    ) -> Result<Replayed, ReplayError> {
        let mut link = start.link;
        let (mut file, mut position, mut frames) = (start.file, 0, 0);
        let mut next_file = start.next_file();
        let mut ahead = ReadAhead::default();
        loop {
            let mut found = self.next_in_chain(disk, &mut ahead, (file, position), link)?;
            if found.is_none() && position > 0 {
                found = self.next_in_chain(disk, &mut ahead, (next_file, 0), link)?;
                if found.is_some() {
                    (file, position) = (next_file, 0);
                }
            }
            let Some(frame) = found else { break };
            apply_frame(disk, &frame, (file, position), apply)?;
            frames += 1;
            position += frame.bytes.len() as u64;
            link.sequence += 1;
            link.previous_checksum = frame.header.checksum;
            next_file = self.behind(file, &frame.header);
        }
        let end = JournalEnd {
            file,
            position,
            next_file,
            link,
            torn: false,
        };
        Ok(Replayed { frames, end })
    }

    /// The file that goes on where this one ends, as a frame in it says.
    fn behind(&self, file: usize, header: &FrameHeader) -> usize {
        let named = header.next_file.and_then(|next| usize::try_from(next).ok());
        named
            .filter(|next| *next < self.file_count)
            .unwrap_or_else(|| (file + 1) % self.file_count.max(1))
    }

    /// Whether frames show that a newer checkpoint than the one that starts here was written: what
    /// replay would need from here on may be overwritten.
    ///
    /// # Errors
    /// The disk fails.
    pub fn is_outdated(
        &self,
        disk: &mut dyn Disk,
        start: JournalStart,
    ) -> Result<bool, ReplayError> {
        let known = (start.link.incarnation, start.link.sequence);
        let mut firsts = self.first_frames(disk)?.into_iter();
        Ok(firsts.any(|(_, first)| (first.link.incarnation, first.trim_sequence) > known))
    }

    /// The oldest file of the newest incarnation from which replay can start, for when no checkpoint is left to say so.
    ///
    /// Trimmed files count too, since they know producers and the vote. But one that breaks off before the last trim is
    /// not damage: the ring was writing over it, and a crash has left its old first frame.
    ///
    /// # Errors
    /// The disk fails, or a later version wrote the journal.
    pub fn find_start(&self, disk: &mut dyn Disk) -> Result<Option<JournalStart>, ReplayError> {
        let mut firsts = self.first_frames(disk)?;
        firsts.sort_by_key(|(_, first)| (first.link.incarnation, first.link.sequence));
        let Some((newest_file, newest)) = firsts.pop() else {
            return Ok(None);
        };
        firsts.retain(|(_, first)| first.link.incarnation == newest.link.incarnation);
        for (file, FrameHeader { link, .. }) in firsts {
            let start = JournalStart { file, link };
            let end = self.follow(disk, start, &mut |_, _, _| Ok(()))?.end;
            if end.link.sequence >= newest.trim_sequence {
                return Ok(Some(start));
            }
        }
        Ok(Some(JournalStart {
            file: newest_file,
            link: newest.link,
        }))
    }

    /// Each file that begins with an intact frame, and the header of that frame.
    fn first_frames(&self, disk: &mut dyn Disk) -> Result<Vec<(usize, FrameHeader)>, ReplayError> {
        let mut firsts = Vec::new();
        for file in 0..self.file_count {
            let first = self.frame_at(&mut Steady(disk), file, 0)?;
            firsts.extend(first.map(|frame| (file, frame.header)));
        }
        Ok(firsts)
    }

    fn next_in_chain(
        &self,
        disk: &mut dyn Disk,
        ahead: &mut ReadAhead,
        (file, position): (usize, u64),
        link: ChainLink,
    ) -> Result<Option<Frame>, ReplayError> {
        let follows = |frame: &Frame| {
            frame.header.link == link || (position > 0 && mutant!(StaleLapReplayed))
        };
        let path = ring_path(file);
        let mut read = |length| ahead.read(disk, &path, position, length);
        let once = self.frame(&path, &mut read)?.filter(follows);
        if once.is_some() {
            return Ok(once);
        }
        // What is taken for the end is written over, so one bad reading must not decide it.
        let again = self.frame_at(&mut Steady(disk), file, position)?;
        Ok(again.filter(follows))
    }

    fn frame_at(
        &self,
        disk: &mut dyn Disk,
        file: usize,
        position: u64,
    ) -> Result<Option<Frame>, ReplayError> {
        let path = ring_path(file);
        self.frame(&path, &mut |length| disk.read(&path, position, length))
    }

    fn frame(&self, path: &str, read: &mut Read<'_>) -> Result<Option<Frame>, ReplayError> {
        let Some(header) = self.header(path, read)? else {
            return Ok(None);
        };
        let bytes = read(usize::try_from(header.frame_bytes).unwrap_or(0))?;
        Ok(header
            .verify(&bytes)
            .is_ok()
            .then_some(Frame { header, bytes }))
    }

    fn header(&self, path: &str, read: &mut Read<'_>) -> Result<Option<FrameHeader>, ReplayError> {
        match read(FRAME_HEADER_BYTES) {
            Err(error) if error.kind == DiskErrorKind::NotFound => Ok(None),
            bytes => self.parse(path, &bytes?),
        }
    }

    fn parse(&self, path: &str, bytes: &[u8]) -> Result<Option<FrameHeader>, ReplayError> {
        match FrameHeader::parse(bytes, &self.directory_id) {
            Ok(header) => Ok(Some(header)),
            Err(FrameError::NotAFrame | FrameError::BadChecksum) => Ok(None),
            Err(FrameError::UnknownVersion(version)) => Err(ReplayError::UnknownVersion {
                path: path.to_owned(),
                version,
            }),
        }
    }

    /// Tells a torn end from a damaged middle: a valid later frame of the same incarnation whose
    /// completed sequence covers the first unreadable one proves that it had been acknowledged.
    fn check_end(&self, disk: &mut dyn Disk, end: &JournalEnd) -> Result<bool, ReplayError> {
        let JournalEnd {
            file,
            position,
            next_file: next,
            link,
            ..
        } = *end;
        let path = ring_path(file);
        let step = FRAME_ALIGNMENT as u64;
        let vouches = |frame: &Frame| {
            frame.header.link.incarnation == link.incarnation
                && frame.header.link.sequence > link.sequence
                && frame.header.completed_sequence >= link.sequence
        };
        let damaged = |file, position| ReplayError::Damaged {
            path: ring_path(file),
            position,
            sequence: link.sequence,
        };
        let torn = self
            .header(&path, &mut |length| disk.read(&path, position, length))?
            .is_some_and(|header| header.link == link);
        if self.vouched(disk, (file, position + step), link, &vouches)? {
            return Err(damaged(file, position));
        }
        // The unreadable frame may be the last of its file, or the first of the next one.
        let first = self.frame_at(disk, next, 0)?;
        if first.as_ref().is_some_and(vouches) {
            return Err(damaged(file, position));
        }
        if self.vouched(disk, (next, step), link, &vouches)? {
            // A first frame that is whole and later lies behind the unreadable one, though it was
            // written too early to vouch for it.
            let is_later = |frame: &Frame| {
                frame.header.link.incarnation == link.incarnation
                    && frame.header.link.sequence > link.sequence
            };
            let lies_before = first.as_ref().is_some_and(is_later);
            return Err(if lies_before {
                damaged(file, position)
            } else {
                damaged(next, 0)
            });
        }
        for other in (0..self.file_count).filter(|other| ![file, next].contains(other)) {
            if self
                .frame_at(disk, other, 0)?
                .is_some_and(|frame| vouches(&frame))
            {
                return Err(damaged(file, position));
            }
        }
        Ok(torn)
    }

    /// Whether a frame of one file, from a byte on, vouches for the one that is sought.
    fn vouched(
        &self,
        disk: &mut dyn Disk,
        (file, from): (usize, u64),
        link: ChainLink,
        vouches: &dyn Fn(&Frame) -> bool,
    ) -> Result<bool, ReplayError> {
        const READ_BYTES: usize = 1 << 20;
        let path = ring_path(file);
        let mut position = from;
        loop {
            let bytes = match disk.read(&path, position, READ_BYTES) {
                Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(false),
                bytes => bytes?,
            };
            for block in bytes.chunks(FRAME_ALIGNMENT) {
                // Frames of earlier laps are many; their headers are enough to pass over them.
                let header = self.parse(&path, block)?;
                let later = header.is_some_and(|header| header.link.sequence > link.sequence);
                if later
                    && self
                        .frame_at(disk, file, position)?
                        .is_some_and(|frame| vouches(&frame))
                {
                    return Ok(true);
                }
                position += FRAME_ALIGNMENT as u64;
            }
            if bytes.len() < READ_BYTES {
                return Ok(false);
            }
        }
    }
}

fn apply_frame(
    disk: &mut dyn Disk,
    frame: &Frame,
    (file, position): (usize, u64),
    apply: &mut Apply<'_>,
) -> Result<(), ReplayError> {
    let end = usize::try_from(frame.header.operation_bytes).unwrap_or(0) + FRAME_HEADER_BYTES;
    let operations = frame.bytes.get(FRAME_HEADER_BYTES..end).unwrap_or_default();
    for operation in Operations::new(operations) {
        let (log_id, operation) = operation.map_err(|error| ReplayError::Unreadable {
            path: ring_path(file),
            position,
            error,
        })?;
        apply(disk, log_id, operation)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
