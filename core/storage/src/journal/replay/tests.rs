//! Which frame a damaged journal is refused for.
//!
//! Files of two frames each; frame `n` lies in file `n / 2`.

use chronik_model::{LogId, Offset};

use super::read_ahead::{AHEAD_BYTES, ReadAhead};
use super::{JournalEnd, Replay, ReplayError, Replayed};
use crate::disk::{DirEntry, Disk, DiskError, DiskErrorKind};
use crate::journal::format::{ChainLink, FRAME_ALIGNMENT};
use crate::journal::ring::{JournalStart, Ring, ring_path};
use crate::journal::{OpenFrame, Operation, SealedFrame};

const DIRECTORY_ID: [u8; 16] = [3; 16];
const FILES: usize = 3;
const FRAME_BYTES: usize = FRAME_ALIGNMENT;
const FILE_BYTES: usize = 2 * FRAME_BYTES;

/// Ring files that can only be read.
struct Files(Vec<Vec<u8>>);

impl Files {
    /// What commits of so many frames each leave.
    fn written(start: JournalStart, commits: &[usize]) -> Self {
        let mut files = Self(vec![Vec::new(); FILES]);
        let mut ring = Ring::new(DIRECTORY_ID, FILES, FILE_BYTES as u64, start);
        files.commit(&mut ring, commits);
        files
    }

    fn commit(&mut self, ring: &mut Ring, commits: &[usize]) {
        for frames in commits {
            let mut frames: Vec<SealedFrame> = (0..*frames).map(|_| frame()).collect();
            let plan = ring.plan(&mut frames).unwrap();
            for write in plan.writes {
                let file = &mut self.0[write.file];
                assert_eq!(file.len() as u64, write.position);
                file.extend_from_slice(&write.buffers.concat());
            }
            ring.completed();
        }
    }

    /// Makes of them what an earlier version wrote: the same frames, none of which names the next file.
    fn age(&mut self, version: u8) {
        let mut previous: Option<[u8; 4]> = None;
        for frame in self
            .0
            .iter_mut()
            .flat_map(|file| file.chunks_mut(FRAME_BYTES))
        {
            frame[4] = version;
            frame[72..76].fill(0);
            if let Some(previous) = previous {
                frame[40..44].copy_from_slice(&previous);
            }
            frame[44..48].fill(0);
            let checksum = crc32c::crc32c(frame).to_le_bytes();
            frame[44..48].copy_from_slice(&checksum);
            previous = Some(checksum);
        }
    }

    fn damage(&mut self, frame: usize) {
        self.0[frame / 2][frame % 2 * FRAME_BYTES + FRAME_BYTES / 2] ^= 1;
    }
}

fn frame() -> SealedFrame {
    let mut open = OpenFrame::default();
    let start_offset = Offset(1);
    open.control(LogId(1), &Operation::LogStart { start_offset }, None);
    open.seal().remove(0)
}

impl Disk for Files {
    fn read(&mut self, path: &str, position: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let file = (0..FILES).find(|file| ring_path(*file) == path);
        let bytes = file
            .map(|file| &self.0[file])
            .filter(|bytes| !bytes.is_empty());
        let bytes = bytes.ok_or_else(|| DiskError::new(path, DiskErrorKind::NotFound, ""))?;
        let from = usize::try_from(position).unwrap().min(bytes.len());
        let end = from.saturating_add(length).min(bytes.len());
        Ok(bytes[from..end].to_vec())
    }

    fn list(&mut self, _path: &str) -> Result<Vec<DirEntry>, DiskError> {
        unreachable!("replay knows its files")
    }

    fn write(&mut self, _path: &str, _position: u64, _bytes: &[u8]) -> Result<(), DiskError> {
        unreachable!("replay only reads")
    }

    fn truncate(&mut self, _path: &str, _length: u64) -> Result<(), DiskError> {
        unreachable!("replay only reads")
    }

    fn sync(&mut self, _path: &str) -> Result<(), DiskError> {
        unreachable!("replay only reads")
    }

    fn sync_directory(&mut self, _path: &str) -> Result<(), DiskError> {
        unreachable!("replay only reads")
    }

    fn rename(&mut self, _from: &str, _to: &str) -> Result<(), DiskError> {
        unreachable!("replay only reads")
    }

    fn remove(&mut self, _path: &str) -> Result<(), DiskError> {
        unreachable!("replay only reads")
    }
}

const REPLAY: Replay = Replay {
    directory_id: DIRECTORY_ID,
    file_count: FILES,
};

fn start() -> JournalStart {
    JournalStart {
        file: 0,
        link: ChainLink::start(&DIRECTORY_ID, 1, 100),
    }
}

fn replay_damaged(commits: &[usize], damaged: usize) -> Result<Replayed, ReplayError> {
    let mut files = Files::written(start(), commits);
    files.damage(damaged);
    REPLAY.run(&mut files, start(), &mut |_, _, _| Ok(()))
}

#[test]
fn a_frame_that_was_acknowledged_is_named_by_its_own_file() {
    let check = |commits: &[usize], damaged: usize| match replay_damaged(commits, damaged) {
        Err(ReplayError::Damaged {
            path,
            position,
            sequence,
        }) => {
            let byte = (damaged % 2 * FRAME_BYTES) as u64;
            assert_eq!((path, position), (ring_path(damaged / 2), byte));
            assert_eq!(sequence, 100 + damaged as u64);
        }
        other => panic!("{commits:?} without {damaged}: {other:?}"),
    };
    check(&[1, 1], 0);
    // The last of its file: the first of the next one vouches for it.
    check(&[1, 1, 1], 1);
    // The first of its file: only one behind it vouches.
    check(&[1, 1, 1, 1], 2);
    // The last of its file, written together with the first of the next one, which can not vouch.
    check(&[1, 2, 1], 1);
    check(&[2, 1, 1, 1], 1);
    // Written together with what lies before it.
    check(&[3, 1], 2);
    check(&[4, 1], 3);
}

#[test]
fn without_a_checkpoint_only_a_trimmed_file_may_break_off() {
    let replayed_without = |damaged: Option<usize>| {
        let mut files = Files(vec![Vec::new(); FILES]);
        let mut ring = Ring::new(DIRECTORY_ID, FILES, FILE_BYTES as u64, start());
        files.commit(&mut ring, &[1, 1, 1]);
        ring.trim(ring.wanted_trim().unwrap());
        files.commit(&mut ring, &[1, 1, 1]);
        if let Some(frame) = damaged {
            files.damage(frame);
        }
        let found = REPLAY.find_start(&mut files).unwrap().unwrap();
        match REPLAY.run(&mut files, found, &mut |_, _, _| Ok(())) {
            Ok(replayed) => Ok(replayed.frames),
            Err(ReplayError::Damaged { sequence, .. }) => Err(sequence),
            Err(other) => panic!("{other}"),
        }
    };
    assert_eq!(replayed_without(None), Ok(6));
    assert_eq!(replayed_without(Some(1)), Ok(4));
    assert_eq!(replayed_without(Some(2)), Err(102));
    assert_eq!(replayed_without(Some(3)), Err(103));
}

#[test]
fn what_nothing_vouches_for_is_where_the_journal_ends() {
    let check = |commits: &[usize], damaged: usize, end: (usize, usize), torn: bool| {
        let replayed = replay_damaged(commits, damaged).unwrap();
        let JournalEnd {
            file,
            position,
            torn: found,
            ..
        } = replayed.end;
        assert_eq!(replayed.frames, damaged as u64, "{commits:?}");
        assert_eq!((file, position), (end.0, (end.1 * FRAME_BYTES) as u64));
        assert_eq!(found, torn, "{commits:?} without {damaged}");
    };
    check(&[1], 0, (0, 0), true);
    check(&[1, 1], 1, (0, 1), true);
    check(&[1, 2], 1, (0, 1), true);
    // The frame is looked for behind the last one, in the file before.
    check(&[1, 1, 1], 2, (0, 2), false);
    check(&[1, 1, 2], 2, (0, 2), false);
    check(&[1, 1, 2], 3, (1, 1), true);
}

#[test]
fn files_that_do_not_name_the_next_one_are_in_order() {
    for version in 1..=3 {
        let mut files = Files::written(start(), &[1; 5]);
        files.age(version);
        let replayed = REPLAY.run(&mut files, start(), &mut |_, _, _| Ok(()));
        let replayed = replayed.unwrap();
        assert_eq!(
            (replayed.frames, replayed.end.file),
            (5, 2),
            "version {version}"
        );
        assert_eq!(replayed.end.next_file, 0);
    }
}

#[test]
fn a_journal_that_has_changed_since_it_was_read_is_refused() {
    let mut files = Files::written(start(), &[1, 1, 1]);
    let nothing = &mut |_: &mut dyn Disk, _, _: Operation<'_>| Ok(());
    let before = REPLAY.run(&mut files, start(), nothing).unwrap();
    let mut again = |files: &mut Files| REPLAY.again(files, start(), &before, nothing);
    again(&mut files).unwrap();
    files.damage(2);
    let error = again(&mut files).unwrap_err().to_string();
    assert!(
        error.contains("frame 103") && error.contains("now at 102"),
        "{error}"
    );
}

#[test]
fn what_is_read_ahead_is_what_the_file_has() {
    let word = |index: u32| index.to_le_bytes();
    let words = u32::try_from(AHEAD_BYTES).unwrap() / 4 * 3;
    let mut files = Files(vec![
        (0..words).flat_map(word).collect(),
        vec![7; 9000],
        vec![],
    ]);
    let mut ahead = ReadAhead::default();
    let mut check = |file: usize, position: usize, length: usize| {
        let (path, at) = (ring_path(file), position as u64);
        let expected = files.read(&path, at, length);
        let read = ahead.read(&mut files, &path, at, length);
        assert!(read == expected, "{length} bytes of {path} from {position}");
    };
    for position in (0..3 * AHEAD_BYTES).step_by(AHEAD_BYTES / 8) {
        check(0, position, 80);
        check(0, position, AHEAD_BYTES / 8);
    }
    check(0, 0, 2 * AHEAD_BYTES);
    check(0, AHEAD_BYTES, 4 * AHEAD_BYTES);
    check(1, 8192, 80);
    check(1, 8192, 4096);
    check(2, 0, 80);
    check(1, 0, 80);
}
