//! A store in a directory. A file is written and synced under another name, and then renamed.

mod once;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use chronik_tier::{ObjectData, ObjectError, ObjectOp};
use tempfile::NamedTempFile;

use crate::store::User;
use crate::{MAX_FILE_BYTES, Store, Stored};

/// A store in a local directory.
#[derive(Debug)]
pub(crate) struct Directory {
    root: PathBuf,
    /// Of new files, before the umask.
    mode: u32,
}

impl Directory {
    pub(crate) fn new(root: &str, user: User) -> Self {
        Self {
            root: root.into(),
            mode: if user == User::Table { 0o666 } else { 0o600 },
        }
    }

    fn path(&self, key: &str) -> io::Result<PathBuf> {
        std::path::absolute(self.root.join(key))
    }
}

impl Store for Directory {
    fn once(&self, op: &ObjectOp, _: Duration) -> Result<ObjectData, ObjectError> {
        self.try_once(op)
    }

    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let Some(file) = present(File::open(self.root.join(key)))? else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        let Some(file) = present(File::open(self.root.join(key)))? else {
            return Ok(None);
        };
        let mut bytes =
            vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, range.start)?;
        Ok(Some(bytes))
    }

    fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(key)?;
        replace(written_beside(&path, bytes, self.mode)?, &path)
    }

    fn put_new(&self, key: &str, bytes: &[u8]) -> io::Result<bool> {
        let path = self.path(key)?;
        create(written_beside(&path, bytes, self.mode)?, &path)
    }

    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, Stored>> {
        let mut found = BTreeMap::new();
        let mut unread = vec![directory.to_owned()];
        while let Some(directory) = unread.pop() {
            for entry in present(fs::read_dir(self.root.join(&directory)))?
                .into_iter()
                .flatten()
            {
                let entry = entry?;
                let key = format!("{directory}/{}", entry.file_name().to_string_lossy());
                // Another run may rename or remove it meanwhile.
                match present(entry.metadata())? {
                    Some(about) if about.is_dir() => unread.push(key),
                    Some(about) => {
                        let (bytes, is_archived) = (about.len(), false);
                        found.insert(key, Stored { bytes, is_archived });
                    }
                    None => {}
                }
            }
        }
        Ok(found)
    }

    fn remove(&self, key: &str) -> io::Result<()> {
        let path = self.root.join(key);
        if present(fs::remove_file(&path))?.is_some() {
            sync_parent(&path)?;
        }
        Ok(())
    }
}

fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// A synced file whose name begins with that of `path`, so that `prune` knows it if it is left behind.
fn written_beside(path: &Path, bytes: &[u8], mode: u32) -> io::Result<NamedTempFile> {
    let (directory, name) = path
        .parent()
        .zip(path.file_name())
        .expect("a key names a file");
    make_directory(directory)?;
    let prefix = format!("{}.part-", name.to_string_lossy());
    let mut file = tempfile::Builder::new()
        .prefix(&prefix)
        .permissions(fs::Permissions::from_mode(mode))
        .tempfile_in(directory)?;
    file.as_file_mut().write_all(bytes)?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn replace(file: NamedTempFile, path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), make_directory)?;
    file.persist(path)?;
    sync_parent(path)
}

/// `false` if a file is there.
fn create(file: NamedTempFile, path: &Path) -> io::Result<bool> {
    path.parent().map_or(Ok(()), make_directory)?;
    match file.persist_noclobber(path) {
        Ok(_) => sync_parent(path).map(|()| true),
        Err(failure) if failure.error.kind() == ErrorKind::AlreadyExists => Ok(false),
        Err(failure) => Err(failure.error),
    }
}

/// Makes a directory and those above it, so that they survive a power cut.
fn make_directory(directory: &Path) -> io::Result<()> {
    if directory.try_exists()? {
        return Ok(());
    }
    directory.parent().map_or(Ok(()), make_directory)?;
    match fs::create_dir(directory) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => sync_parent(directory),
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent()
        .map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}
