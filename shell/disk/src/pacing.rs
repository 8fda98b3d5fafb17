//! Reads and writes of segments, at the pace that the [`Pacer`] allows.
//!
//! They go through the page cache, so a piece is begun with a hint to the kernel, and waited for only when the window is
//! full. Pacing makes nothing durable and reports no failure of the disk: the next sync or read does both.
//!
//! A process has one data directory, and so one pacer for all its threads.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Condvar, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chronik_runtime::clock::Clock;
use chronik_runtime::sync::lock;
use chronik_storage::journal::threshold::MIN_BULK_BYTES;
use chronik_storage::pacer::{MAX_WINDOW_BYTES, MIN_PIECE_BYTES, Pacer};
use rustix::fs::{Advice, fadvise};

use super::durability::is_given_up;
use super::file_io;
use super::schedule::Work;

/// Pages leave the cache in parts of this size. The kernel keeps a large page that a part does not cover.
const EVICTED_PART_BYTES: u64 = 2 << 20;

/// Never locked while the disk is waited for: commits tell it their times.
static PACER: LazyLock<Mutex<Pacer<Piece>>> = LazyLock::new(Mutex::default);
/// By [`Work`]: held by the one thread that stands in line for it. So a piece waits for at most one of each other kind of
/// work, however many threads that has.
static SPEAKERS: [Mutex<()>; Work::ALL.len()] = [const { Mutex::new(()) }; Work::ALL.len()];
/// That line: the numbers that were drawn, and those that were served.
static LINE: (Mutex<(u64, u64)>, Condvar) = (Mutex::new((0, 0)), Condvar::new());
static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::start);

/// Bytes of a file that are on their way between the page cache and the disk.
#[derive(Debug, Clone)]
struct Piece {
    /// Not a handle: that would keep the space of a removed file.
    path: Arc<Path>,
    range: Range<u64>,
    direction: Direction,
}

#[derive(Debug, Clone, Copy)]
enum Direction {
    Read,
    Write,
}

/// Tells the pacer that the journal has written a commit.
pub fn committed(bytes: u64, took: Duration) {
    lock(&PACER).committed(bytes, took);
}

/// See [`Pacer::pause_after`].
pub(crate) fn pause_after(step: Duration) -> Duration {
    lock(&PACER).pause_after(step)
}

/// Most bytes that background work may give the disk in one request.
pub(crate) fn piece_bytes() -> u64 {
    lock(&PACER).piece_bytes()
}

/// Like [`file_io::read_at`]. Bytes that are in the page cache wait for nothing.
///
/// # Errors
/// The operating system's.
pub fn read_at(file: &File, path: &Path, position: u64, length: usize) -> io::Result<Vec<u8>> {
    read_for(Work::Readers, file, path, position, length)
}

/// [`read_at`] for any kind of work.
pub(crate) fn read_for(
    work: Work,
    file: &File,
    path: &Path,
    position: u64,
    length: usize,
) -> io::Result<Vec<u8>> {
    let end = position.saturating_add(length as u64);
    let range = position..end.min(file.metadata()?.len());
    if !range.is_empty() && !file_io::is_cached(file, range.clone()) {
        transfer(work, file, path, range, Direction::Read);
    }
    file_io::read_at(file, position, length)
}

/// Has the disk read one piece from `position` on, while the reader is busy with what it has. Does not wait.
/// A disk that gets halved pieces has no time for one outside the window.
pub fn read_ahead(file: &File, position: u64) {
    let bytes = piece_bytes();
    if bytes >= MIN_PIECE_BYTES {
        Direction::Read.begin(file, &(position..position.saturating_add(bytes)));
    }
}

/// Appends buffers to a file that ends at `position`, and has the disk write them. Otherwise they would pile up in the page
/// cache, and a sync would give them to the disk all at once.
///
/// # Errors
/// As [`file_io::write_all_at`].
pub(crate) fn append(
    work: Work,
    file: &File,
    path: &Path,
    position: u64,
    buffers: &[Bytes],
) -> io::Result<()> {
    let length: u64 = buffers.iter().map(|buffer| buffer.len() as u64).sum();
    if length < MIN_BULK_BYTES {
        // Small writes gather in the page cache until they fill a piece.
        file_io::write_all_at(file, position, buffers)?;
        write_out(
            work,
            file,
            path,
            completed(position, length, MIN_PIECE_BYTES),
        );
        return Ok(());
    }
    // Each piece is a write of its own. The kernel makes pages as large as the write, and gives the disk only whole ones.
    for piece in pieces(position..position + length) {
        let slices = slices(buffers, piece.start - position..piece.end - position);
        file_io::write_all_at(file, piece.start, &slices)?;
        write_out(work, file, path, piece);
    }
    Ok(())
}

/// Follows an [`append`] that nobody is going to read. Takes out of the page cache what lies a window behind it, which the
/// disk has written by now. The next appends then get those pages, and take none from files that are read.
pub(crate) fn evict_behind(file: &File, position: u64, length: u64) {
    let parts = completed(position, length, EVICTED_PART_BYTES);
    let [start, end] = [parts.start, parts.end].map(|it| it.saturating_sub(MAX_WINDOW_BYTES));
    if let Some(length) = NonZeroU64::new(end - start) {
        let _advice = fadvise(file, start, Some(length), Advice::DontNeed);
    }
}

/// Has the disk write a range that is in the page cache.
pub(crate) fn write_out(work: Work, file: &File, path: &Path, range: Range<u64>) {
    if !is_given_up() {
        transfer(work, file, path, range, Direction::Write);
    }
}

/// The same without pacing, for a start: there are no commits yet.
pub(crate) fn write_out_at_once(file: &File, range: &Range<u64>) {
    if !is_given_up() {
        Direction::Write.begin(file, range);
    }
}

/// The parts of `part_bytes` that an append of `length` bytes brings to their end.
pub(crate) const fn completed(position: u64, length: u64, part_bytes: u64) -> Range<u64> {
    let end = position.saturating_add(length);
    position - position % part_bytes..end - end % part_bytes
}

/// Begins each piece of a range as soon as the window has room for it.
fn transfer(work: Work, file: &File, path: &Path, range: Range<u64>, direction: Direction) {
    for range in pieces(range) {
        let bytes = range.end - range.start;
        let blocker = || lock(&PACER).blocker(bytes).cloned();
        let _speaker = lock(&SPEAKERS[work as usize]);
        let _turn = Admission::wait();
        while let Some(oldest) = blocker() {
            oldest.wait();
            lock(&PACER).end_oldest(CLOCK.mono());
        }
        direction.begin(file, &range);
        let piece = Piece {
            path: path.into(),
            range,
            direction,
        };
        lock(&PACER).begin(CLOCK.mono(), piece, bytes);
    }
}

/// The turn of the one thread that waits for room in the window. A lock would not do: a thread that takes it again at once
/// comes before those that have waited.
struct Admission;

impl Admission {
    fn wait() -> Self {
        let mut numbers = lock(&LINE.0);
        let own = numbers.0;
        numbers.0 += 1;
        drop(LINE.1.wait_while(numbers, |(_, served)| *served != own));
        Self
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut numbers = lock(&LINE.0);
        numbers.1 += 1;
        if numbers.0 != numbers.1 {
            LINE.1.notify_all();
        }
    }
}

/// Cuts a range at multiples of the size of a piece, so that no page is written twice.
fn pieces(mut rest: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || {
        (!rest.is_empty()).then(|| {
            let end = (rest.start + 1)
                .next_multiple_of(piece_bytes())
                .min(rest.end);
            std::mem::replace(&mut rest.start, end)..end
        })
    })
}

/// A range of the bytes of buffers that lie back to back.
fn slices(buffers: &[Bytes], range: Range<u64>) -> Vec<&[u8]> {
    let mut start = 0;
    let slices = buffers.iter().filter_map(|buffer| {
        let within = |at: u64| usize::try_from(at.saturating_sub(start)).unwrap_or(usize::MAX);
        let slice = buffer.get(within(range.start)..within(range.end).min(buffer.len()));
        start += buffer.len() as u64;
        slice
    });
    slices.collect()
}

impl Direction {
    fn begin(self, file: &File, range: &Range<u64>) {
        match self {
            Self::Read => {
                let length = NonZeroU64::new(range.end - range.start);
                let _advice = fadvise(file, range.start, length, Advice::WillNeed);
            }
            Self::Write => sync_file_range(file, range, libc::SYNC_FILE_RANGE_WRITE),
        }
    }
}

impl Piece {
    /// Returns when the disk is done with it, or at once if the file is gone.
    fn wait(&self) {
        // The file must be opened anew. The kernel reports a failed write once to each open file, and a wait on the writer's
        // would take that report away from its sync.
        let Ok(file) = File::open(&self.path) else {
            return;
        };
        match self.direction {
            Direction::Read => drop(file.read_at(&mut [0], self.range.end - 1)),
            Direction::Write => {
                sync_file_range(&file, &self.range, libc::SYNC_FILE_RANGE_WAIT_BEFORE);
            }
        }
    }
}

/// No library that we use has a safe sync_file_range(2).
fn sync_file_range(file: &File, range: &Range<u64>, flags: libc::c_uint) {
    let (Ok(start), Ok(end)) = (i64::try_from(range.start), i64::try_from(range.end)) else {
        return;
    };
    #[expect(unsafe_code, reason = "a system call without a safe wrapper")]
    // SAFETY: the descriptor is open for as long as `file` is borrowed, and the call takes no memory.
    let _advice = unsafe { libc::sync_file_range(file.as_raw_fd(), start, end - start, flags) };
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::file_io::is_cached;

    fn drop_from_cache(file: &File) {
        file.sync_all().unwrap();
        fadvise(file, 0, None, Advice::DontNeed).unwrap();
    }

    #[test]
    fn buffers_of_any_size_are_appended_and_read_back_whole() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let (file, path) = (named.as_file(), named.path());
        let mut rest = Bytes::from((0..251).collect::<Vec<u8>>().repeat(30_000));
        let mut expected = Vec::new();
        for sizes in [[0, 0, 0], [5, 0, 9], [262_130, 1, 5_000_000], [70_000; 3]] {
            let buffers = sizes.map(|size| rest.split_to(size));
            append(Work::Writes, file, path, expected.len() as u64, &buffers).unwrap();
            expected.extend(buffers.concat());
        }
        drop_from_cache(file);
        assert!(read_at(file, path, 3, usize::MAX).unwrap() == expected[3..]);
        assert!(read_at(file, path, 1 << 40, 9).unwrap().is_empty());
    }

    #[test]
    fn one_piece_is_read_ahead_and_no_more() {
        let file = tempfile::tempfile().unwrap();
        file_io::read_ahead_by_hand(&file);
        file_io::write_all_at(&file, 0, &vec![vec![7; 1 << 20]; 8]).unwrap();
        drop_from_cache(&file);
        // A file system in memory has nothing to read ahead.
        let forgets = !is_cached(&file, 0..1);

        read_ahead(&file, 0);
        let deadline = Instant::now() + Duration::from_secs(20);
        while !is_cached(&file, 0..MIN_PIECE_BYTES) {
            assert!(Instant::now() < deadline, "nothing was read ahead");
            std::thread::sleep(Duration::from_millis(1));
        }
        let behind = 4 << 20;
        assert!(!forgets || !is_cached(&file, behind..behind + 1));
    }

    #[test]
    fn every_part_is_complete_once() {
        let appends = [(0, 9), (9, 1), (10, 0), (10, 5), (15, 10), (25, 30)];
        let parts = appends.map(|(position, length)| completed(position, length, 10));
        assert_eq!(parts, [0..0, 0..10, 10..10, 10..10, 10..20, 20..50]);
    }
}
