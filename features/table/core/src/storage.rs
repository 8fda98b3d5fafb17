//! What a table needs of the world, and how it names its files.

use std::fmt::{self, Debug, Display};

use crate::{TableError, TableResult};

/// Files by their locations, which are whole URIs. After an error, a write may have happened or may still happen.
pub trait Storage: Debug {
    /// `None` if there is no such file.
    fn get(&self, location: &str) -> TableResult<Option<Vec<u8>>>;

    /// Replaces a file that is there.
    fn put(&self, location: &str, bytes: &[u8]) -> TableResult<()>;

    /// `false` if a file is there: it stays as it is.
    fn put_new(&self, location: &str, bytes: &[u8]) -> TableResult<bool>;

    /// The paths of all files below a folder, relative to it.
    fn list(&self, folder: &str) -> TableResult<Vec<String>>;

    /// A file that is not there is no error.
    fn remove(&self, location: &str) -> TableResult<()>;

    /// The wall clock, in ms since 1970.
    fn now_ms(&self) -> i64;

    /// A number that no other writer draws.
    fn random(&self) -> u64;

    /// A file that the table names.
    fn get_named(&self, location: &str) -> TableResult<Vec<u8>> {
        self.get(location)?
            .ok_or_else(|| TableError::unusable(location, "it is missing"))
    }
}

/// The name of a file that Chronik wrote, without its extension. Other files are never merged or cleaned up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileName {
    /// When it was stored, in ms since 1970. Listings do not tell.
    pub written_ms: i64,
    /// Data files with the same number have the same columns.
    pub layout: u64,
    /// The CRC-32C of a Parquet file.
    pub checksum: u32,
    /// Makes it unique.
    pub random: u64,
}

impl FileName {
    /// `None` for a file of another engine.
    #[must_use]
    pub fn of(location: &str) -> Option<Self> {
        let mut parts = base_name(location)
            .strip_prefix("chronik-")?
            .split(['-', '.']);
        Some(Self {
            written_ms: parts.next()?.parse().ok()?,
            layout: u64::from_str_radix(parts.next()?, 16).ok()?,
            checksum: u32::from_str_radix(parts.next()?, 16).ok()?,
            random: u64::from_str_radix(parts.next()?, 16).ok()?,
        })
    }
}

impl Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            written_ms,
            layout,
            checksum,
            random,
        } = self;
        write!(f, "chronik-{written_ms}-{layout:x}-{checksum:x}-{random:x}")
    }
}

/// What follows the last slash. Engines spell the rest in different ways.
pub(crate) fn base_name(location: &str) -> &str {
    location.rsplit_once('/').map_or(location, |it| it.1)
}
