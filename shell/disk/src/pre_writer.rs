//! Writes journal files full of zeros in the background before the ring reaches them.
//!
//! A write into blocks that exist changes no metadata and is durable in half the time. What exists of a
//! file, or was taken by the ring, is one number: the ring writes below it without asking, and zeros are
//! written only behind it. A ring that comes to it waits for the piece being written and takes what it needs.
//!
//! The first commits of a new directory share the disk with this, so it keeps its distance: it stays so far
//! ahead as they need, and leaves large ones alone, which gain little. Files that only a burst needs are prepared
//! when there is one.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_storage::journal::ring::{Ring, ring_path};

use super::durability::{is_given_up, sync_data};
use super::file_io::{DIRECT_ALIGNMENT, write_all_at, write_all_direct};
use super::filesystem::{free_bytes, open_with_flags};
use super::pacing;
use super::spare::FREE_SPACE_RESERVE_BYTES;
use super::staging::Staging;

/// Most bytes of one write; the ring waits for at most one.
const PIECE_BYTES: usize = 1 << 20;
/// Pieces written and synced before the disk is left to others.
const PIECES_PER_TURN: usize = 8;
/// How long the disk is left to others.
const PAUSE: Duration = Duration::from_millis(5);
/// While the disk is nearly full, free space is looked at this often. What is left is for groups, and for deleting.
const FULL_PAUSE: Duration = Duration::from_millis(500);
/// How far ahead of the ring files are prepared while it is in use, and at any time those that only a burst needs.
const AHEAD_BYTES: u64 = 32 << 20;
/// Commits of this size take about as long where nothing is prepared.
const LARGE_WRITE_BYTES: u64 = 256 << 10;

/// The journal's files as both sides see them.
#[derive(Debug, Clone)]
pub(super) struct RingFiles {
    /// Directory above `journal/`.
    pub(super) data_dir: PathBuf,
    /// Number of files.
    pub(super) file_count: usize,
    /// Bytes of each file.
    pub(super) file_bytes: u64,
    /// The one that the ring writes first.
    pub(super) first_file: usize,
    /// Whether to write past the page cache.
    pub(super) direct: bool,
}

impl RingFiles {
    /// A byte of a file, counted over all files in the order in which the ring first comes to them: the one that it begins
    /// with, then the others.
    const fn place(&self, file: usize, position: u64) -> u64 {
        let before = if file == self.first_file {
            0
        } else if file < self.first_file {
            file + 1
        } else {
            file
        };
        before as u64 * self.file_bytes + position
    }

    /// All files in that order.
    fn in_order(&self) -> impl Iterator<Item = usize> + use<> {
        let first = self.first_file;
        let others = (0..self.file_count).filter(move |file| *file != first);
        std::iter::once(first).chain(others)
    }

    fn path(&self, file: usize) -> PathBuf {
        self.data_dir.join(ring_path(file))
    }
}

/// The background thread; dropping it stops and joins the thread.
#[derive(Debug)]
pub(super) struct PreWriter {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    ring: RingFiles,
    /// Bytes from the beginning of each file that exist or were taken by the ring.
    ready: Vec<AtomicU64>,
    /// Held while a piece is written.
    writing: Mutex<()>,
    /// The ring has written since this was last looked at.
    in_use: AtomicBool,
    /// How far it has come, as [`RingFiles::place`] counts.
    reached: AtomicU64,
    /// Bytes of that write.
    last_bytes: AtomicU64,
    /// Nothing is to be prepared until the ring comes so far.
    enough_until: AtomicU64,
    stopping: Mutex<bool>,
    wake: Condvar,
}

/// When a file is to be prepared further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Now,
    /// Once the ring leaves the disk alone, or is nearer.
    Later,
    /// Once the ring has come to this place.
    At(u64),
}

impl PreWriter {
    /// Starts to fill the files that are shorter than they will be.
    ///
    /// # Errors
    /// The thread can not be started.
    pub(super) fn start(ring: RingFiles) -> io::Result<Self> {
        let shared = Arc::new(Shared::new(ring));
        if is_given_up() {
            return Ok(Self {
                shared,
                thread: None,
            });
        }
        let thread = thread::Builder::new()
            .name("journal-prepare".to_owned())
            .spawn({
                let shared = Arc::clone(&shared);
                move || {
                    // The ring can do without; it will tell of a disk that is full or broken.
                    if let Err(error) = shared.run() {
                        log!(WARN, %error, "journal files are not prepared ahead");
                    }
                }
            })?;
        Ok(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// The ring is about to write these bytes of a file; on return nothing here writes to them any more.
    pub(super) fn claim(&self, file: usize, bytes: Range<u64>) {
        let Some(ready) = self.shared.ready.get(file) else {
            return;
        };
        self.shared.note(file, &bytes);
        if ready.load(Ordering::Acquire) < bytes.end {
            let writing = lock(&self.shared.writing);
            ready.fetch_max(bytes.end, Ordering::AcqRel);
            drop(writing);
        }
    }

    /// Bytes of a file that the ring may write without asking.
    #[cfg(test)]
    pub(super) fn ready(&self, file: usize) -> u64 {
        self.shared.ready[file].load(Ordering::Acquire)
    }

    /// Waits until all files are full, which no ring that uses them in turns brings about.
    #[cfg(test)]
    pub(super) fn finish(&mut self) {
        self.thread.take().unwrap().join().unwrap();
    }
}

impl Drop for PreWriter {
    fn drop(&mut self) {
        *lock(&self.shared.stopping) = true;
        self.shared.wake.notify_all();
        if self
            .thread
            .take()
            .is_some_and(|thread| thread.join().is_err())
        {
            log!(ERROR, "the thread that prepares journal files panicked");
        }
    }
}

impl Shared {
    fn new(ring: RingFiles) -> Self {
        let length = |file| fs::metadata(ring.path(file)).map_or(0, |found| found.len());
        Self {
            ready: (0..ring.file_count)
                .map(length)
                .map(AtomicU64::new)
                .collect(),
            writing: Mutex::default(),
            in_use: AtomicBool::new(false),
            reached: AtomicU64::new(0),
            last_bytes: AtomicU64::new(0),
            enough_until: AtomicU64::new(u64::MAX),
            stopping: Mutex::new(false),
            wake: Condvar::new(),
            ring,
        }
    }

    /// Fills files, in turns, until all of them are full.
    fn run(&self) -> io::Result<()> {
        let zeros = Staging::new()?;
        while let Some(file) = self.next_short() {
            let is_stopped = match self.wanted(file) {
                Wanted::Now if free_bytes(&self.ring.data_dir)? < FREE_SPACE_RESERVE_BYTES => {
                    self.pause(FULL_PAUSE)
                }
                Wanted::Now => {
                    self.fill_some(file, &zeros)?;
                    self.pause(PAUSE)
                }
                Wanted::Later => self.pause(PAUSE),
                Wanted::At(place) => self.sleep_until(place),
            };
            if is_stopped {
                return Ok(());
            }
        }
        Ok(())
    }

    /// The first file that is not full.
    fn next_short(&self) -> Option<usize> {
        let mut files = self.ring.in_order();
        files.find(|file| self.ready_of(*file) < self.ring.file_bytes)
    }

    /// One turn at one file.
    fn fill_some(&self, file: usize, zeros: &Staging) -> io::Result<()> {
        let opened = open(&self.ring, file)?;
        for _ in 0..PIECES_PER_TURN {
            if self.wanted(file) != Wanted::Now || self.ready_of(file) >= self.ring.file_bytes {
                break;
            }
            let writing = lock(&self.writing);
            let start = self.ready_of(file);
            let end = write_zeros(&self.ring, &opened, start, self.ring.file_bytes, zeros)?;
            if let Some(ready) = self.ready.get(file) {
                ready.store(end, Ordering::Release);
            }
            drop(writing);
        }
        sync_data(&opened)
    }

    fn ready_of(&self, file: usize) -> u64 {
        let ready = self.ready.get(file);
        ready.map_or(u64::MAX, |ready| ready.load(Ordering::Acquire))
    }

    /// Notes a write of the ring.
    fn note(&self, file: usize, bytes: &Range<u64>) {
        let place = self.ring.place(file, bytes.end);
        self.reached.fetch_max(place, Ordering::Relaxed);
        self.last_bytes
            .store(bytes.end - bytes.start, Ordering::Relaxed);
        self.in_use.store(true, Ordering::Relaxed);
        if place >= self.enough_until.load(Ordering::Relaxed) {
            // It sleeps, or has not begun to; the next write says it again.
            drop(lock(&self.stopping));
            self.wake.notify_all();
        }
    }

    /// When more of this file, the first that is not full, is to be prepared.
    fn wanted(&self, file: usize) -> Wanted {
        let prepared = self.ring.place(file, self.ready_of(file));
        let ahead = prepared.saturating_sub(self.reached.load(Ordering::Relaxed));
        let in_turns = Ring::usual_files(self.ring.file_count) as u64 * self.ring.file_bytes;
        if prepared >= in_turns && ahead >= AHEAD_BYTES {
            return Wanted::At(prepared - AHEAD_BYTES + 1);
        }
        let is_large = self.last_bytes.load(Ordering::Relaxed) >= LARGE_WRITE_BYTES;
        if self.in_use.load(Ordering::Relaxed) && (is_large || ahead >= AHEAD_BYTES) {
            return Wanted::Later;
        }
        Wanted::Now
    }

    /// Waits until the ring comes to a place; true when the thread is to end.
    fn sleep_until(&self, place: u64) -> bool {
        let stopping = lock(&self.stopping);
        self.enough_until.store(place, Ordering::Relaxed);
        let is_enough =
            |stopping: &mut bool| !*stopping && self.reached.load(Ordering::Relaxed) < place;
        let waited = self.wake.wait_while(stopping, is_enough);
        self.enough_until.store(u64::MAX, Ordering::Relaxed);
        *waited.unwrap_or_else(PoisonError::into_inner)
    }

    /// Leaves the disk to others for a while; true when the thread is to end.
    fn pause(&self, time: Duration) -> bool {
        self.in_use.store(false, Ordering::Relaxed);
        let stopping = lock(&self.stopping);
        let waited = self
            .wake
            .wait_timeout_while(stopping, time, |stopping| !*stopping);
        *waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

fn open(ring: &RingFiles, file: usize) -> io::Result<File> {
    let flags = if ring.direct { libc::O_DIRECT } else { 0 };
    open_with_flags(&ring.path(file), flags, false)
}

/// Writes one piece of zeros behind `start`, up to `end` at most, and returns where it ended.
fn write_zeros(
    ring: &RingFiles,
    file: &File,
    start: u64,
    end: u64,
    zeros: &Staging,
) -> io::Result<u64> {
    let start = start.next_multiple_of(DIRECT_ALIGNMENT as u64);
    let rest = end.saturating_sub(start).min(pacing::piece_bytes());
    let length = usize::try_from(rest).unwrap_or(usize::MAX).min(PIECE_BYTES);
    let piece = zeros.area().get(..length).unwrap_or_default();
    let write = if ring.direct {
        write_all_direct
    } else {
        write_all_at
    };
    write(file, start, &[piece])?;
    Ok(start + length as u64)
}

/// Fills the file that is written first up to `end` in the calling thread.
///
/// # Errors
/// The file is absent or can not be written.
pub(super) fn fill_beginning(ring: &RingFiles, end: u64) -> io::Result<()> {
    let file = open(ring, ring.first_file)?;
    let (mut ready, end) = (file.metadata()?.len(), end.min(ring.file_bytes));
    if ready >= end || is_given_up() {
        return Ok(());
    }
    let zeros = Staging::new()?;
    while ready < end {
        ready = write_zeros(ring, &file, ready, end, &zeros)?;
    }
    sync_data(&file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(file_count: usize, file_bytes: u64) -> Shared {
        Shared::new(RingFiles {
            data_dir: tempfile::tempdir().unwrap().path().to_owned(),
            file_count,
            file_bytes,
            first_file: 1,
            direct: false,
        })
    }

    #[test]
    fn a_claim_waits_for_the_piece_being_written() {
        let pre_writer = PreWriter {
            shared: Arc::new(shared(2, 8192)),
            thread: None,
        };
        let written = AtomicBool::new(false);
        let writing = lock(&pre_writer.shared.writing);
        thread::scope(|scope| {
            scope.spawn(|| {
                pre_writer.claim(0, 0..4096);
                assert!(written.load(Ordering::Acquire), "claimed too early");
            });
            while !pre_writer.shared.in_use.load(Ordering::Relaxed) {
                thread::yield_now();
            }
            // Time for a claim that does not wait to be caught.
            for _ in 0..1000 {
                thread::yield_now();
            }
            written.store(true, Ordering::Release);
            drop(writing);
        });
        assert_eq!(pre_writer.ready(0), 4096);
    }

    #[test]
    fn a_ring_in_use_is_left_alone_but_for_what_it_needs_soon() {
        const FILE_BYTES: u64 = 4 * AHEAD_BYTES;
        let shared = shared(3, FILE_BYTES);
        let check = |file: usize, ready, expected| {
            shared.ready[file].store(ready, Ordering::Relaxed);
            assert_eq!(shared.wanted(file), expected, "{file} {ready}");
        };
        check(1, 0, Wanted::Now);
        shared.note(1, &(0..4096));
        check(1, AHEAD_BYTES, Wanted::Now);
        check(1, AHEAD_BYTES + 4096, Wanted::Later);
        // The file behind is needed next, whatever is written again.
        shared.note(1, &(FILE_BYTES - 4096..FILE_BYTES));
        shared.note(1, &(0..4096));
        check(0, 0, Wanted::Now);
        check(0, AHEAD_BYTES, Wanted::Later);
        check(2, 0, Wanted::Later);
        shared.note(0, &(0..LARGE_WRITE_BYTES));
        check(0, LARGE_WRITE_BYTES, Wanted::Later);
        assert!(!shared.pause(PAUSE));
        check(0, LARGE_WRITE_BYTES, Wanted::Now);
    }

    #[test]
    fn files_for_bursts_are_prepared_when_there_is_one() {
        let shared = shared(64, AHEAD_BYTES);
        let in_turns = Ring::usual_files(64);
        assert_eq!(shared.wanted(in_turns - 1), Wanted::Now);
        let place = (in_turns as u64 - 1) * AHEAD_BYTES + 1;
        assert_eq!(shared.wanted(in_turns), Wanted::At(place));
        thread::scope(|scope| {
            let sleeper = scope.spawn(|| shared.sleep_until(place));
            while shared.enough_until.load(Ordering::Relaxed) != place {
                thread::yield_now();
            }
            shared.note(in_turns - 1, &(0..1));
            assert!(!sleeper.join().unwrap());
        });
        assert!(!shared.pause(PAUSE));
        assert_eq!(shared.wanted(in_turns), Wanted::Now);
    }

    #[test]
    fn the_file_that_the_ring_writes_comes_first_and_then_the_others_in_order() {
        let (shared, zeros) = (shared(3, 3 << 20), Staging::new().unwrap());
        fs::create_dir_all(shared.ring.path(0).parent().unwrap()).unwrap();
        (0..3).for_each(|file| drop(File::create(shared.ring.path(file)).unwrap()));
        let check = |expected: Option<usize>| assert_eq!(shared.next_short(), expected);
        for file in [1, 0, 2] {
            check(Some(file));
            shared.fill_some(file, &zeros).unwrap();
        }
        check(None);
        let lengths = [0, 1, 2].map(|file| fs::metadata(shared.ring.path(file)).unwrap().len());
        assert_eq!(lengths, [3 << 20; 3]);
        fs::remove_dir_all(&shared.ring.data_dir).unwrap();
    }
}
