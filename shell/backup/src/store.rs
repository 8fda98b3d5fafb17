//! Where a backup lies: files by key, in a directory or a bucket.

mod directory;
mod s3;

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io};

/// No file of a backup is larger, and no larger one is read.
pub(crate) const MAX_FILE_BYTES: u64 = 1 << 30;

/// Files by key. A key is a relative path with slashes. A file is there whole or not at all, and durable once it is.
pub(crate) trait Store: fmt::Debug + Sync {
    /// `None` if there is no such file.
    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>>;

    /// Replaces a file that is there.
    fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()>;

    /// `false` if a file is there: it stays as it is.
    fn put_new(&self, key: &str, bytes: &[u8]) -> io::Result<bool>;

    /// Keys and sizes in bytes of all files below a directory, which need not exist.
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>>;

    /// A file that is not there is no error.
    fn remove(&self, key: &str) -> io::Result<()>;
}

/// The store at a path or an `s3://` address.
///
/// # Errors
/// What is wrong with the address, or missing in the environment.
pub(crate) fn open(place: &str, timeout: Duration) -> Result<Box<dyn Store>, String> {
    match place.split_once("://") {
        Some(("s3", rest)) => Ok(Box::new(s3::Bucket::open(rest, timeout)?)),
        None if !place.is_empty() => Ok(Box::new(directory::Directory(place.into()))),
        Some(_) | None => Err(format!(
            "{place:?} is no place for a backup: give a directory, or s3://BUCKET/PREFIX"
        )),
    }
}
