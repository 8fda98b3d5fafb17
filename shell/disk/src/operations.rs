//! Carries out one operation on segment files.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use chronik_runtime::sync::lock;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::log::{FileKey, IndexKind};
use chronik_storage::request::{DiskData, DiskOp, PinnedFile, WriteWay};
use chronik_storage::select::{self, ReadFailure, Selection};

use super::background::Background;
use super::file_io::{self, disk_error};
use super::file_table::{Access, FileTable, SyncPlan};
use super::reclaimer::{self, Reclaimer};
use super::schedule::Work;
use super::{pacing, reservation};

/// Largest index file that is read back.
const MAX_INDEX_BYTES: u64 = 256 << 20;
/// A segment that grows is checked for its name after so many bytes, and at each sync.
const NAME_CHECK_BYTES: u64 = 256 << 10;
/// Shorter ranges are read.
const MIN_PINNED_BYTES: u64 = 32 << 10;

/// Carries out `op`. The lock on `files` is held to find handles, not while they are used.
///
/// # Errors
/// What the disk said, or that the bytes it brought back are damaged.
pub(super) fn execute(
    files: &Mutex<FileTable>,
    background: &Background,
    work: Work,
    op: DiskOp,
) -> Result<DiskData, DiskError> {
    match op {
        DiskOp::Write {
            file,
            position,
            buffers,
            way,
        } => {
            let pace = match way {
                WriteWay::Urgent => Pace::Later(background),
                WriteWay::Cached | WriteWay::Uncached => Pace::Now(work, way),
            };
            write(files, &file, position, &buffers, pace).map(|()| DiskData::Done)
        }
        DiskOp::Sync { file } => {
            let plan = lock(files).plan_sync(&file.log_path())?;
            sync(files, &plan).map(|()| DiskData::Done)
        }
        DiskOp::Read {
            file,
            selection,
            may_pin,
        } => read_batches(files, work, &file, &selection, may_pin),
        DiskOp::FindTimestamp { file, query } => with_reader(files, work, &file, |read| {
            select::find_timestamp(&query, read)
        })
        .map(DiskData::Timestamp),
        DiskOp::Compact { file, mut step } => {
            with_reader(files, work, &file, |read| step.run(read))?;
            Ok(DiskData::Compacted(step))
        }
        DiskOp::WriteIndex {
            file,
            kind,
            segment_bytes,
            bytes,
        } => {
            let segment = lock(files).opened(&file.log_path());
            let is_whole = |it: &Arc<File>| it.metadata().is_ok_and(|it| it.len() == segment_bytes);
            segment
                .filter(is_whole)
                .inspect(|it| reservation::release(it));
            write_index(files, &file.index_path(kind), &bytes).map(|()| DiskData::Done)
        }
        DiskOp::ReadIndex { file, kind, .. } => {
            read_index(files, &file.index_path(kind)).map(DiskData::File)
        }
        DiskOp::Truncate { file, length } => {
            truncate(files, &file, length).map(|()| DiskData::Done)
        }
        DiskOp::RemoveSegment { file } => {
            remove(files, &file.index_path(IndexKind::Aborted))?;
            remove_large(files, &background.reclaimer, &file.log_path())?;
            remove(files, &file.index_path(IndexKind::Offsets))?;
            sync_names(files, &file.directory).map(|()| DiskData::Done)
        }
        DiskOp::ReplaceFile {
            log_id: _,
            path,
            bytes,
        } => replace(files, &path, &bytes).map(|()| DiskData::Done),
        DiskOp::RemoveFile { log_id: _, path } => {
            remove(files, &path)?;
            sync_names(files, file_io::parent(&path)).map(|()| DiskData::Done)
        }
        DiskOp::RemoveLog {
            log_id: _,
            directory,
        } => remove_log(files, &background.reclaimer, &directory).map(|()| DiskData::Done),
    }
}

/// Reads from a segment, or hands over the open file where the page cache has it all. What follows is likely to be wanted
/// next: it is read ahead here, or when the range of the file has been sent.
fn read_batches(
    files: &Mutex<FileTable>,
    work: Work,
    file: &FileKey,
    selection: &Selection,
    may_pin: bool,
) -> Result<DiskData, DiskError> {
    let handle = lock(files).open(&file.log_path(), Access::Read)?;
    let may_pin = may_pin && lock(files).may_lend();
    if may_pin && let Some(pinned) = pin(Arc::clone(&handle), selection) {
        return Ok(DiskData::Pinned(pinned));
    }
    let selected = with_reader(files, work, file, |read| {
        select::read_batches(selection, read)
    })?;
    let end = selected.position + selected.bytes.len() as u64;
    if !selected.is_next_too_large {
        pacing::read_ahead(&handle, end);
    }
    Ok(DiskData::Batches(selected))
}

/// Cuts a segment and makes that durable; its index no longer fits and goes. An absent segment is
/// as short as can be.
fn truncate(files: &Mutex<FileTable>, file: &FileKey, length: u64) -> Result<(), DiskError> {
    let path = file.log_path();
    remove(files, &file.index_path(IndexKind::Offsets))?;
    let opened = lock(files).open(&path, Access::Change);
    match opened {
        Ok(handle) => {
            let cut = handle.set_len(length);
            cut.map_err(|error| disk_error(&path, &error))?;
            let plan = lock(files).plan_sync(&path)?;
            sync(files, &plan)?;
        }
        Err(error) if error.kind == DiskErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    sync_names(files, &file.directory)
}

/// Makes removals in a directory durable; one that is gone has nothing to keep.
fn sync_names(files: &Mutex<FileTable>, directory: &str) -> Result<(), DiskError> {
    let full_path = lock(files).full_path(directory);
    match file_io::sync_directory(&full_path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(file_io::sync_error(directory, &error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// When written bytes are given to the disk.
#[derive(Clone, Copy)]
enum Pace<'a> {
    Now(Work, WriteWay),
    /// By another thread: an event loop must not wait for the pacer.
    Later(&'a Background),
}

/// Appends to a segment. Only its first bytes make the file: later ones would lie behind a hole.
fn write(
    files: &Mutex<FileTable>,
    file: &FileKey,
    position: u64,
    buffers: &[Bytes],
    pace: Pace<'_>,
) -> Result<(), DiskError> {
    let path = file.log_path();
    let full_path = || lock(files).full_path(&path);
    let failed = |error| disk_error(&path, &error);
    let access = if position == 0 {
        Access::Create
    } else {
        Access::Change
    };
    let handle = lock(files).open(&path, access)?;
    let length = buffers.iter().map(|buffer| buffer.len() as u64).sum();
    if !pacing::completed(position, length, NAME_CHECK_BYTES).is_empty() {
        file_io::check_name(&handle, &full_path()).map_err(failed)?;
    }
    reservation::reserve(&handle, position, length);
    match pace {
        Pace::Now(work, way) => {
            pacing::append(work, &handle, &full_path(), position, buffers).map(|()| {
                if way == WriteWay::Uncached {
                    pacing::evict_behind(&handle, position, length);
                }
            })
        }
        Pace::Later(background) => file_io::write_all_at(&handle, position, buffers).map(|()| {
            (background.write_out).written(&handle, full_path, position, length);
        }),
    }
    .map_err(failed)
}

fn sync(files: &Mutex<FileTable>, plan: &SyncPlan) -> Result<(), DiskError> {
    let result = plan.run();
    lock(files).finish_sync(plan, result)
}

/// The open file, if the bytes of the selection are in the page cache, and so many that copying them
/// would cost more than having them sent.
pub(crate) fn pin(file: Arc<File>, selection: &Selection) -> Option<PinnedFile> {
    let range = selection.start.position..selection.end_position;
    let is_worth_it = range.end.saturating_sub(range.start) >= MIN_PINNED_BYTES;
    if is_worth_it && file_io::is_cached(&file, range) {
        Some(file)
    } else {
        None
    }
}

fn with_reader<T>(
    files: &Mutex<FileTable>,
    work: Work,
    file: &FileKey,
    select: impl FnOnce(&mut select::ReadAt<'_>) -> Result<T, ReadFailure>,
) -> Result<T, DiskError> {
    let path = file.log_path();
    let handle = lock(files).open(&path, Access::Read)?;
    let full_path = lock(files).full_path(&path);
    let selected = select(&mut |position, length| {
        let read = pacing::read_for(work, &handle, &full_path, position, length).map(Bytes::from);
        read.map_err(|error| ReadFailure::Disk(disk_error(&path, &error)))
    });
    selected.map_err(|failure| match failure {
        ReadFailure::Disk(error) => error,
        ReadFailure::Corrupt { position, detail } => DiskError::new(
            &path,
            DiskErrorKind::Corrupt,
            format!("byte {position}: {detail}"),
        ),
    })
}

/// Index files are written once and read rarely: they stay out of the table of open files.
fn write_index(files: &Mutex<FileTable>, path: &str, bytes: &Bytes) -> Result<(), DiskError> {
    write_whole(files, path, bytes)
}

/// Writes a file from its beginning and makes it durable.
fn write_whole(files: &Mutex<FileTable>, path: &str, bytes: &Bytes) -> Result<(), DiskError> {
    let file = lock(files).create(path)?;
    file_io::write_all_at(&file, 0, &[bytes]).map_err(|error| disk_error(path, &error))?;
    let plan = lock(files).plan_sync_of(path, Arc::new(file));
    sync(files, &plan)
}

fn read_index(files: &Mutex<FileTable>, path: &str) -> Result<Bytes, DiskError> {
    let failed = |error: io::Error| disk_error(path, &error);
    let full_path = lock(files).full_path(path);
    let index = File::open(full_path).map_err(failed)?;
    let length = index.metadata().map_err(failed)?.len();
    if length > MAX_INDEX_BYTES {
        let detail =
            format!("{length} bytes are more than the {MAX_INDEX_BYTES} an index may have");
        return Err(DiskError::new(path, DiskErrorKind::Corrupt, detail));
    }
    file_io::read_at(&index, 0, usize::MAX)
        .map(Bytes::from)
        .map_err(failed)
}

/// Puts a whole file in the place of `path`, which keeps its content where this fails.
fn replace(files: &Mutex<FileTable>, path: &str, bytes: &Bytes) -> Result<(), DiskError> {
    let temporary = format!("{path}.tmp");
    remove(files, &temporary)?;
    let renamed = write_whole(files, &temporary, bytes).and_then(|()| {
        let (from, to) = {
            let mut files = lock(files);
            files.forget(path);
            (files.full_path(&temporary), files.full_path(path))
        };
        fs::rename(from, to).map_err(|error| disk_error(path, &error))
    });
    if renamed.is_err() {
        // Space is short, perhaps. What can not be removed now is at the next start.
        drop(remove(files, &temporary));
    }
    renamed?;
    // The directories on the way may be as new as the file.
    file_io::with_ancestors(file_io::parent(path))
        .try_for_each(|directory| sync_names(files, directory))
}

fn remove(files: &Mutex<FileTable>, path: &str) -> Result<(), DiskError> {
    let full_path = {
        let mut files = lock(files);
        files.forget(path);
        files.full_path(path)
    };
    file_io::remove(&full_path).map_err(|error| disk_error(path, &error))
}

fn remove_log(
    files: &Mutex<FileTable>,
    reclaimer: &Reclaimer,
    directory: &str,
) -> Result<(), DiskError> {
    let full_path = lock(files).full_path(directory);
    for name in large_files(&full_path) {
        remove_large(files, reclaimer, &format!("{directory}/{name}"))?;
    }
    lock(files).forget_directory(directory);
    remove(files, directory)?;
    sync_names(files, file_io::parent(directory))
}

/// Removes a file whose space may go back later.
fn remove_large(
    files: &Mutex<FileTable>,
    reclaimer: &Reclaimer,
    path: &str,
) -> Result<(), DiskError> {
    let (opened, full_path) = {
        let mut files = lock(files);
        (files.forget(path), files.full_path(path))
    };
    let file = opened.or_else(|| {
        let file = File::options().write(true).open(&full_path);
        file.ok().map(Arc::new)
    });
    file_io::remove(&full_path).map_err(|error| disk_error(path, &error))?;
    file.into_iter().for_each(|file| reclaimer.take(file));
    Ok(())
}

/// Names of the files in a directory whose space should not go back at once.
fn large_files(directory: &Path) -> Vec<String> {
    let is_large = |entry: &fs::DirEntry| {
        let facts = entry.metadata();
        facts.is_ok_and(|facts| facts.is_file() && facts.len() > reclaimer::STEP_BYTES)
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter(is_large).map(|entry| entry.file_name());
    names.filter_map(|name| name.into_string().ok()).collect()
}
