//! A disk as recovery uses it, which runs before anything else does and reads and writes directly. Running machines emit
//! [requests](crate::request) instead. Paths are relative to the data directory and always use `/`.

mod steady;

use chronik_model::mutant;

pub use steady::Steady;

/// A failed disk operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {detail}")]
pub struct DiskError {
    /// The file, relative to the data directory.
    pub path: String,
    /// What kind of failure it was.
    pub kind: DiskErrorKind,
    /// The operating system's words, or ours.
    pub detail: String,
}

/// What a failed operation means for the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskErrorKind {
    /// No such file.
    NotFound,
    /// No space is left on the device, or no file can be opened: data stays in memory and the write is tried again.
    Full,
    /// The bytes that came back fail their checksum.
    Corrupt,
    /// Anything else.
    Failed,
}

impl DiskError {
    /// An error of `kind` on `path`.
    #[must_use]
    pub fn new(path: &str, kind: DiskErrorKind, detail: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            kind,
            detail: detail.into(),
        }
    }
}

/// A directory entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    /// File name without directory.
    pub name: String,
    /// Size in bytes; 0 for directories.
    pub bytes: u64,
    /// Whether it is a directory.
    pub is_directory: bool,
}

/// Paths that wait for [`Disk::sync_all`].
#[derive(Debug, Default)]
pub struct Unsynced {
    /// Files whose content has changed.
    pub files: Vec<String>,
    /// Directories whose names have changed.
    pub directories: Vec<String>,
}

/// Synchronous access to one data directory, used by recovery only.
pub trait Disk {
    /// Entries of a directory; an absent one is empty.
    ///
    /// # Errors
    /// The directory can not be read.
    fn list(&mut self, path: &str) -> Result<Vec<DirEntry>, DiskError>;
    /// Up to `length` bytes from `position`; fewer at the end of the file.
    ///
    /// # Errors
    /// The file is absent or can not be read.
    fn read(&mut self, path: &str, position: u64, length: usize) -> Result<Vec<u8>, DiskError>;
    /// Writes all of `bytes` at `position`; creates the file and its directories where absent.
    ///
    /// # Errors
    /// The write failed or was short.
    fn write(&mut self, path: &str, position: u64, bytes: &[u8]) -> Result<(), DiskError>;
    /// Cuts or extends the file to `length` bytes.
    ///
    /// # Errors
    /// The file is absent or can not be changed.
    fn truncate(&mut self, path: &str, length: u64) -> Result<(), DiskError>;
    /// Makes the file's content durable.
    ///
    /// # Errors
    /// The sync failed; the content must be taken for lost.
    fn sync(&mut self, path: &str) -> Result<(), DiskError>;
    /// Makes names in a directory durable.
    ///
    /// # Errors
    /// The sync failed.
    fn sync_directory(&mut self, path: &str) -> Result<(), DiskError>;
    /// Makes files durable, and then names in directories. A disk may work on many of them at once.
    ///
    /// # Errors
    /// A sync failed.
    fn sync_all(&mut self, unsynced: Unsynced) -> Result<(), DiskError> {
        unsynced.files.iter().try_for_each(|path| self.sync(path))?;
        unsynced
            .directories
            .iter()
            .try_for_each(|path| self.sync_directory(path))
    }
    /// Replaces `to` by `from` atomically.
    ///
    /// # Errors
    /// The rename failed.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError>;
    /// Removes a file or a directory with all it holds; absent is fine.
    ///
    /// # Errors
    /// The removal failed.
    fn remove(&mut self, path: &str) -> Result<(), DiskError>;
}

/// Writes `bytes` so that `path` holds either its old or its new content after a crash.
///
/// # Errors
/// Any of the steps failed; the old content is then still in place.
pub fn replace_file(disk: &mut dyn Disk, path: &str, bytes: &[u8]) -> Result<(), DiskError> {
    replace_in_pieces(disk, path, [bytes])
}

/// The same for a file that is too large to be in memory at once.
pub(crate) fn replace_in_pieces(
    disk: &mut dyn Disk,
    path: &str,
    pieces: impl IntoIterator<Item: AsRef<[u8]>>,
) -> Result<(), DiskError> {
    let temporary = format!("{path}.tmp");
    disk.remove(&temporary)?;
    let mut position = 0;
    let written = pieces.into_iter().try_for_each(|piece| {
        disk.write(&temporary, position, piece.as_ref())?;
        position += piece.as_ref().len() as u64;
        Ok(())
    });
    if mutant!(SkipCheckpointSync) {
        return written.and_then(|()| disk.rename(&temporary, path));
    }
    if let Err(error) = written.and_then(|()| disk.sync(&temporary)) {
        // On a full disk the part that was written has the space that a deletion needs. A start removes it in any case.
        drop(disk.remove(&temporary));
        return Err(error);
    }
    disk.rename(&temporary, path)?;
    // The directories on the way may be as new as the file.
    let mut below = path;
    while let Some((directory, _)) = below.rsplit_once('/') {
        disk.sync_directory(directory)?;
        below = directory;
    }
    disk.sync_directory("")
}
