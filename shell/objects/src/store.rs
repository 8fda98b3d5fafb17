//! Files by key, in a directory or a bucket, and which of the two an address names.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use chronik_tier::{ObjectData, ObjectError, ObjectOp};
use chronik_tls::{HttpRequest, without_password};

use crate::Settings;
use crate::bucket::Bucket;
use crate::directory::Directory;

/// No file is larger, and no larger one is read.
pub const MAX_FILE_BYTES: u64 = 1 << 30;

/// Files by key. A key is a relative path with slashes. A file is there whole or not at all, and durable once it is.
///
/// A backup's bucket repeats each call but [`Self::once`] while time may help. An error is one line for the operator.
pub trait Store: fmt::Debug + Send + Sync {
    /// One try of an operation of tiered storage. A bucket gives up when no byte has moved for `time`.
    fn once(&self, op: &ObjectOp, time: Duration) -> Result<ObjectData, ObjectError>;

    /// The same. A bucket calls `moving` about once a second while bytes move.
    fn once_watched(
        &self,
        op: &ObjectOp,
        time: Duration,
        _moving: &dyn Fn(),
    ) -> Result<ObjectData, ObjectError> {
        self.once(op, time)
    }

    /// `None` if there is no such file. The error may hold [`Archived`].
    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>>;

    /// Replaces a file that is there.
    fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()>;

    /// The same without a copy, for a large file.
    fn put_shared(&self, key: &str, bytes: Bytes) -> io::Result<()> {
        self.put(key, &bytes)
    }

    /// These bytes of a file, which must have them. `None` if there is no such file.
    fn get_range(&self, _key: &str, _range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The headers that authenticate a request to another `service` of its cloud at `url`, with the keys of this bucket.
    fn sign(
        &self,
        _service: &str,
        _url: &str,
        _request: HttpRequest<'_>,
    ) -> io::Result<Vec<(String, Vec<u8>)>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// `false` if a file is there: it stays as it is.
    fn put_new(&self, key: &str, bytes: &[u8]) -> io::Result<bool>;

    /// All files below a directory, which need not exist, by their keys.
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, Stored>>;

    /// A file that is not there is no error.
    fn remove(&self, key: &str) -> io::Result<()>;

    /// Whether the answers so far show that a removed file stays, as an old version.
    fn keeps_versions(&self) -> bool {
        false
    }

    /// Whether a request has failed because the keys are wrong or have expired. This process gets no others.
    fn refuses_keys(&self) -> bool {
        false
    }
}

/// What a listing says of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// Its size.
    pub bytes: u64,
    /// Its storage class lets nobody read it before it is restored.
    pub is_archived: bool,
}

/// Why a file that is there can not be read. It follows the file's name.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error(
    "is in an archive storage class: restore it in the bucket, and exempt it from lifecycle rules"
)]
pub struct Archived;

/// Whom a store serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum User {
    /// With the time that the server may be silent.
    Backup(Duration),
    Table,
    Tier,
    /// As for tiered storage, but producers wait for it.
    Staging,
}

/// The store of a backup, at a path or the address of a bucket. `timeout` is how long the server may be silent. Nothing is sent yet.
///
/// # Errors
/// What is wrong with the address, or missing in the environment.
pub fn of_backup(place: &str, timeout: Duration) -> Result<Box<dyn Store>, String> {
    open(&Settings::at(place), User::Backup(timeout))
}

/// The store of tiered storage. Nothing is sent yet.
///
/// # Errors
/// What is wrong with the address, or missing in the settings and the environment.
pub fn of_tier(settings: &Settings) -> Result<Box<dyn Store>, String> {
    open(settings, User::Tier)
}

/// The store of tables. Its files in a directory are for other users too, as far as the umask allows. Nothing is sent yet.
///
/// # Errors
/// What is wrong with the address, or missing in the settings and the environment.
pub fn of_table(settings: &Settings) -> Result<Box<dyn Store>, String> {
    open(settings, User::Table)
}

pub(crate) fn open(settings: &Settings, user: User) -> Result<Box<dyn Store>, String> {
    let place = settings.url.as_str();
    let shown = without_password(place);
    match (place.split_once("://"), user) {
        (Some(("s3", _)), _) if shown != place => Err(format!(
            "write {shown}, and give the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        )),
        (Some(("gs" | "az", _)), _) if shown != place => Err(format!(
            "write {shown}, and give the account and its keys in the environment"
        )),
        (Some(address @ ("s3" | "gs" | "az", _)), _) => {
            Ok(Box::new(Bucket::open(address, settings, user)?))
        }
        (None, _) if !place.is_empty() => match mistake(place) {
            Some(why) => Err(format!(
                "{place:?} {why}. For a directory of that name, write ./{place}"
            )),
            None => Ok(Box::new(Directory::new(place, user))),
        },
        (Some(("file", path)), User::Tier | User::Staging | User::Table)
            if path.starts_with('/') =>
        {
            Ok(Box::new(Directory::new(path, user)))
        }
        (_, User::Tier | User::Staging) => Err(format!(
            "{shown:?} is no place for objects: give a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        )),
        (_, User::Table) => Err(format!(
            "{shown:?} is no place for tables: give a directory, s3://BUCKET/PREFIX or gs://BUCKET/PREFIX"
        )),
        (_, User::Backup(_)) => Err(format!(
            "{shown:?} is no place for a backup: give a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        )),
    }
}

/// Why this is hardly meant as a path below the working directory.
fn mistake(path: &str) -> Option<&'static str> {
    let lower = path.trim_start().to_ascii_lowercase();
    let first = lower.split('/').next().unwrap_or_default();
    if first.ends_with(':')
        || ["s3:", "s3//", "gs:", "gs//", "az:", "az//"]
            .iter()
            .any(|it| lower.starts_with(it))
    {
        Some("looks like an address: a bucket is written s3://BUCKET/PREFIX")
    } else if first.starts_with(['~', '$', '"', '\'']) {
        Some("was not expanded by a shell: give the full path")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::mistake;

    #[test]
    fn a_mistyped_address_and_what_no_shell_expanded_are_no_directories() {
        let addresses = ["s3:/b/p", "S3:b", "s3//b", "gs:/b", "host:/backups"];
        let unexpanded = ["~", "~/x", "~bob/x", "$HOME/x", "${DIR}", "\"/x\""];
        for path in addresses.into_iter().chain(unexpanded) {
            assert!(mistake(path).is_some(), "{path}");
        }
        for path in ["s3", "s3/b", "./s3:/b", "./~", "/a/~", "x~", "at-10:00/x"] {
            assert_eq!(mistake(path), None, "{path}");
        }
    }
}
