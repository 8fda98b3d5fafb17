//! The journal's ring of files: each write is durable when it returns.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_runtime::log;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::journal::ring::{RING_DIRECTORY, RingWrite, ring_path};

use super::durability::sync_data;
use super::file_io::{DIRECT_ALIGNMENT, disk_error, sync_directory, sync_error, write_all_at};
use super::filesystem::{self, DURABLE_WRITES, FilesystemKind, is_refusal, open_with_flags};
use super::pre_writer::{PreWriter, RingFiles, fill_beginning};
use super::staging::Staging;

/// Bytes that are prepared before the first commit may come.
const FIRST_BYTES: u64 = 8 << 20;

/// The ring files, opened when the ring first reaches them.
#[derive(Debug)]
pub struct JournalFiles {
    ring: RingFiles,
    filesystem: FilesystemKind,
    files: Vec<Option<RingFile>>,
    staging: Staging,
    pre_writer: PreWriter,
}

/// A file that belongs to the ring.
#[derive(Debug)]
enum RingFile {
    /// Opened for `DURABLE_WRITES`.
    Direct(Arc<File>),
    /// Through the page cache, synced behind each write.
    Buffered(Arc<File>),
}

impl JournalFiles {
    /// Finds out how the filesystem wants to be written, makes missing files and starts to prepare
    /// them, from the one that is written first on. What the files hold is not touched, so that it can be
    /// replayed before or after.
    ///
    /// # Errors
    /// The directory can not be examined, made or written.
    pub fn open(
        data_dir: &Path,
        file_count: usize,
        file_bytes: u64,
        first_file: usize,
    ) -> io::Result<Self> {
        fs::create_dir_all(data_dir)?;
        let filesystem = filesystem::probe(data_dir)?;
        let ring = RingFiles {
            data_dir: data_dir.to_owned(),
            file_count,
            file_bytes,
            first_file,
            direct: filesystem == FilesystemKind::Direct,
        };
        Self::open_as(ring, filesystem)
    }

    fn open_as(ring: RingFiles, filesystem: FilesystemKind) -> io::Result<Self> {
        create_files(&ring)?;
        let mut files = Vec::new();
        files.resize_with(ring.file_count, || None);
        let pre_writer = PreWriter::start(ring.clone())?;
        Ok(Self {
            ring,
            filesystem,
            files,
            staging: Staging::new()?,
            pre_writer,
        })
    }

    /// How the files are written, as found out at the start.
    pub const fn filesystem(&self) -> &FilesystemKind {
        &self.filesystem
    }

    /// Writes consecutive frames, which are durable on return.
    ///
    /// # Errors
    /// The write or its sync failed: any part of it may or may not be on the disk, and the journal
    /// must not be written again by this process.
    pub fn write(&mut self, write: &RingWrite) -> Result<(), DiskError> {
        let path = || ring_path(write.file);
        self.claim(write)?;
        let opened = opened(&mut self.files, &mut self.ring, write.file);
        let file = match opened.map_err(|error| disk_error(&path(), &error))? {
            RingFile::Direct(file) => {
                match self.staging.write(file, write.position, &write.buffers) {
                    Err(error) if is_refusal(&error) => {
                        let reopened = self.fall_back(write.file);
                        reopened.map_err(|error| disk_error(&path(), &error))?
                    }
                    written => return written.map_err(|error| disk_error(&path(), &error)),
                }
            }
            RingFile::Buffered(file) => file,
        };
        write_buffered(file, &path(), write.position, &write.buffers)
    }

    /// The file of a write that another thread is to make; `None` if it is written through the page cache. Of two syncs at
    /// once only one would hear of an error. Also `None` for the first write of a file, which shows whether it takes direct ones.
    ///
    /// # Errors
    /// The file can not be opened.
    pub(super) fn lend(&mut self, write: &RingWrite) -> Result<Option<Arc<File>>, DiskError> {
        self.claim(write)?;
        let opened = opened(&mut self.files, &mut self.ring, write.file);
        match opened.map_err(|error| disk_error(&ring_path(write.file), &error))? {
            RingFile::Direct(file) if write.position > 0 => Ok(Some(Arc::clone(file))),
            RingFile::Direct(_) | RingFile::Buffered(_) => Ok(None),
        }
    }

    /// Checks that a file which was written still has its name, so that a start finds it.
    ///
    /// # Errors
    /// Another process has removed or moved it.
    pub fn check_name(&self, index: usize) -> Result<(), DiskError> {
        let Some(Some(RingFile::Direct(file) | RingFile::Buffered(file))) = self.files.get(index)
        else {
            return Ok(());
        };
        let path = ring_path(index);
        super::file_io::check_name(file, &self.ring.data_dir.join(&path))
            .map_err(|error| disk_error(&path, &error))
    }

    fn claim(&self, write: &RingWrite) -> Result<(), DiskError> {
        let length: u64 = write.buffers.iter().map(|buffer| buffer.len() as u64).sum();
        let end = write.position.saturating_add(length);
        if write.file >= self.ring.file_count || end > self.ring.file_bytes {
            let detail = format!("a write up to byte {end} is outside of the ring");
            return Err(DiskError::new(
                &ring_path(write.file),
                DiskErrorKind::Failed,
                detail,
            ));
        }
        debug_assert!((write.position | length).is_multiple_of(DIRECT_ALIGNMENT as u64));
        self.pre_writer.claim(write.file, write.position..end);
        Ok(())
    }

    /// Goes on without direct writes, with the same file and all that are opened later.
    fn fall_back(&mut self, index: usize) -> io::Result<&File> {
        self.ring.direct = false;
        let file = self
            .files
            .get_mut(index)
            .ok_or(io::ErrorKind::InvalidInput)?;
        log!(
            WARN,
            file = ring_path(index),
            "direct write refused; the journal is written buffered"
        );
        match file.insert(open_file(&mut self.ring, index)?) {
            RingFile::Direct(file) | RingFile::Buffered(file) => Ok(file),
        }
    }
}

/// The file, which is opened where it has not been yet.
fn opened<'a>(
    files: &'a mut [Option<RingFile>],
    ring: &mut RingFiles,
    index: usize,
) -> io::Result<&'a RingFile> {
    let slot = files.get_mut(index).ok_or(io::ErrorKind::InvalidInput)?;
    if slot.is_none() {
        *slot = Some(match open_file(ring, index) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(super::file_io::removed()),
            opened => opened,
        }?);
    }
    slot.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into())
}

fn open_file(ring: &mut RingFiles, index: usize) -> io::Result<RingFile> {
    let path = path_of(ring, index);
    if ring.direct {
        match open_with_flags(&path, DURABLE_WRITES, false) {
            Err(error) if is_refusal(&error) => ring.direct = false,
            opened => return opened.map(|file| RingFile::Direct(Arc::new(file))),
        }
    }
    open_with_flags(&path, 0, false).map(|file| RingFile::Buffered(Arc::new(file)))
}

fn write_buffered(
    file: &File,
    path: &str,
    position: u64,
    buffers: &[Bytes],
) -> Result<(), DiskError> {
    write_all_at(file, position, buffers).map_err(|error| disk_error(path, &error))?;
    sync_data(file).map_err(|error| sync_error(path, &error))
}

/// Makes files that are absent, and their names durable: of a lost file the frames would be lost.
fn create_files(ring: &RingFiles) -> io::Result<()> {
    let directory = ring.data_dir.join(RING_DIRECTORY);
    fs::create_dir_all(&directory)?;
    for index in 0..ring.file_count {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(super::secrets::FILE_MODE)
            .open(path_of(ring, index))?;
    }
    sync_directory(&directory)?;
    sync_directory(&ring.data_dir)?;
    fill_beginning(ring, FIRST_BYTES)
}

fn path_of(ring: &RingFiles, index: usize) -> PathBuf {
    ring.data_dir.join(ring_path(index))
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    const BLOCK: usize = DIRECT_ALIGNMENT;
    const FILE_BYTES: u64 = 3 << 20;

    /// `blocks` blocks of `byte`.
    fn buffer(byte: u8, blocks: usize) -> Bytes {
        vec![byte; blocks * BLOCK].into()
    }

    fn write(file: usize, position: usize, buffers: Vec<Bytes>) -> RingWrite {
        RingWrite {
            file,
            position: position as u64,
            buffers,
        }
    }

    fn content(data_dir: &Path, file: usize) -> Vec<u8> {
        fs::read(data_dir.join(ring_path(file))).unwrap()
    }

    fn open_as(data_dir: &Path, file_count: usize, filesystem: FilesystemKind) -> JournalFiles {
        let ring = RingFiles {
            data_dir: data_dir.to_owned(),
            file_count,
            file_bytes: FILE_BYTES,
            first_file: 1,
            direct: filesystem == FilesystemKind::Direct,
        };
        JournalFiles::open_as(ring, filesystem).unwrap()
    }

    fn buffered() -> FilesystemKind {
        FilesystemKind::Buffered("asked for".to_owned())
    }

    #[test]
    fn what_is_written_is_in_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let probed = filesystem::probe(directory.path()).unwrap();
        for (name, kind) in [("probed", probed), ("buffered", buffered())] {
            let data_dir = directory.path().join(name);
            fs::create_dir(&data_dir).unwrap();
            let mut files = open_as(&data_dir, 3, kind);
            files
                .write(&write(2, BLOCK, vec![buffer(1, 1), buffer(2, 3)]))
                .unwrap();
            files.write(&write(0, 0, vec![buffer(3, 1)])).unwrap();
            files.write(&write(2, 0, vec![buffer(4, 1)])).unwrap();
            let blocks: Vec<u8> = content(&data_dir, 2)
                .iter()
                .step_by(BLOCK)
                .copied()
                .take(5)
                .collect();
            assert_eq!(blocks, [4, 1, 2, 2, 2]);
            let first = content(&data_dir, 0);
            assert_eq!(first.iter().filter(|byte| **byte == 3).count(), BLOCK);
            assert_eq!(first[..BLOCK], [3; BLOCK]);
        }
    }

    #[test]
    fn a_refused_direct_write_is_done_buffered() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = open_as(directory.path(), 3, FilesystemKind::Direct);
        // Takes a number, and answers EINVAL to everything else.
        let refusing = File::options()
            .write(true)
            .open("/proc/self/coredump_filter");
        files.files[0] = Some(RingFile::Direct(refusing.unwrap().into()));
        files.write(&write(0, 0, vec![buffer(7, 2)])).unwrap();
        assert!(!files.ring.direct);
        files
            .write(&write(0, 2 * BLOCK, vec![buffer(8, 1)]))
            .unwrap();
        files.write(&write(1, 0, vec![buffer(9, 1)])).unwrap();
        let blocks: Vec<u8> = content(directory.path(), 0)
            .iter()
            .step_by(BLOCK)
            .copied()
            .take(3)
            .collect();
        assert_eq!(blocks, [7, 7, 8]);
        assert_eq!(content(directory.path(), 1)[..BLOCK], [9; BLOCK]);
    }

    #[test]
    fn writes_stay_inside_the_ring() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = JournalFiles::open(directory.path(), 3, FILE_BYTES, 0).unwrap();
        let end = usize::try_from(FILE_BYTES).unwrap();
        let mut check = |file, position, fits| {
            let result = files.write(&write(file, position, vec![buffer(1, 1)]));
            assert_eq!(result.is_ok(), fits, "file {file}, byte {position}");
        };
        check(0, end - BLOCK, true);
        check(0, end, false);
        check(3, 0, false);
    }

    #[test]
    fn files_are_filled_once_and_their_content_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = |file| directory.path().join(ring_path(file));
        for kind in [filesystem::probe(directory.path()).unwrap(), buffered()] {
            // Left by earlier runs: full, cut short in the middle, and with an odd length.
            fs::create_dir_all(directory.path().join("journal")).unwrap();
            fs::write(path(1), vec![1; 3 << 20]).unwrap();
            fs::write(path(2), vec![2; 5 * BLOCK]).unwrap();
            fs::write(path(3), vec![3; BLOCK + 1]).unwrap();
            let mut files = open_as(directory.path(), 5, kind);
            files.pre_writer.finish();
            for (file, kept) in [(0, 0), (1, 3 << 20), (2, 5 * BLOCK), (3, BLOCK + 1), (4, 0)] {
                let mut expected = vec![u8::try_from(file).unwrap(); kept];
                expected.resize(usize::try_from(FILE_BYTES).unwrap(), 0);
                assert!(content(directory.path(), file) == expected, "file {file}");
            }
        }
    }

    #[test]
    fn the_beginning_of_what_is_written_first_is_ready_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let files = JournalFiles::open(directory.path(), 3, 2 * FIRST_BYTES, 2).unwrap();
        assert!(files.pre_writer.ready(2) >= FIRST_BYTES);
        assert!(content(directory.path(), 2).len() >= usize::try_from(FIRST_BYTES).unwrap());
    }

    #[test]
    fn what_the_ring_writes_is_never_overwritten() {
        const FILES: usize = 6;
        let directory = tempfile::tempdir().unwrap();
        for kind in [filesystem::probe(directory.path()).unwrap(), buffered()] {
            let directory = tempfile::tempdir_in(directory.path()).unwrap();
            let mut files = open_as(directory.path(), FILES, kind);
            let barrier = Barrier::new(FILES - 1);
            thread::scope(|scope| {
                for file in 1..FILES {
                    let (files, barrier) = (&files, &barrier);
                    scope.spawn(move || {
                        barrier.wait();
                        // Some are slow enough for the other side to get ahead, and some are not.
                        overwrite(files, file, 3 << (2 * (file - 1)));
                    });
                }
            });
            files.pre_writer.finish();
            for file in 1..FILES {
                assert!(
                    content(directory.path(), file)
                        .iter()
                        .all(|byte| *byte == 0xaa),
                    "file {file}"
                );
            }
        }
    }

    /// Writes all of a file as the ring does, so many blocks at once.
    fn overwrite(files: &JournalFiles, file: usize, blocks: usize) {
        let mut ring = files.ring.clone();
        let (RingFile::Direct(opened) | RingFile::Buffered(opened)) =
            open_file(&mut ring, file).unwrap();
        let step = (blocks * BLOCK) as u64;
        // A direct write needs aligned memory, which not every allocator gives.
        let memory = buffer(0xaa, blocks + 1);
        let aligned = &memory[memory.as_ptr().align_offset(BLOCK)..][..blocks * BLOCK];
        for start in (0..FILE_BYTES / step).map(|number| number * step) {
            files.pre_writer.claim(file, start..start + step);
            write_all_at(&opened, start, &[aligned]).unwrap();
        }
    }
}
