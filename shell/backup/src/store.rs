//! Where a backup lies: files by key, in a directory or a bucket.

mod directory;
mod s3;

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io};

use chronik_client::without_password;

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

    /// Whether the answers so far show that a removed file stays, as an old version.
    fn keeps_versions(&self) -> bool {
        false
    }

    /// Whether a request has failed because the keys are wrong or have expired. This process gets no others.
    fn refuses_keys(&self) -> bool {
        false
    }
}

/// The store at a path or an `s3://` address.
///
/// # Errors
/// What is wrong with the address, or missing in the environment.
pub(crate) fn open(place: &str, timeout: Duration) -> Result<Box<dyn Store>, String> {
    let shown = without_password(place);
    match place.split_once("://") {
        Some(("s3", _)) if shown != place => Err(format!(
            "write {shown}, and give the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        )),
        Some(("s3", rest)) => Ok(Box::new(s3::Bucket::open(rest, timeout)?)),
        None if !place.is_empty() => match mistake(place) {
            Some(why) => Err(format!(
                "{place:?} {why}. For a directory of that name, write ./{place}"
            )),
            None => Ok(Box::new(directory::Directory(place.into()))),
        },
        Some(_) | None => Err(format!(
            "{shown:?} is no place for a backup: give a directory, or s3://BUCKET/PREFIX"
        )),
    }
}

/// Why this is hardly meant as a path below the working directory.
fn mistake(path: &str) -> Option<&'static str> {
    let lower = path.trim_start().to_ascii_lowercase();
    let first = lower.split('/').next().unwrap_or_default();
    if first.ends_with(':') || first.starts_with("s3:") || lower.starts_with("s3//") {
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
