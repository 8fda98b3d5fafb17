//! Where tables are: the bucket or directory of `chronik.table.url`, and their catalog.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use chronik_client::system;
use chronik_model::IntoBTree;
use chronik_model::config::{process_key, validate};
use chronik_objects::{Spooled, Store};
use chronik_table::{
    Catalog, FolderCatalog, Storage, TableError, TableResult, table_name, without_scheme,
};

use crate::memory::Memory;
use crate::rest::RestCatalog;

const STORAGE_PREFIX: &str = "chronik.table.storage.";
const STORAGE_KEYS: [&str; 4] = [
    "chronik.table.storage.aws.access.key.id",
    "chronik.table.storage.aws.secret.access.key",
    "chronik.table.storage.s3.endpoint.url",
    "chronik.table.storage.s3.region",
];
/// Of one request of a download.
const RANGE_BYTES: usize = 4 << 20;

/// What all writers of a process share. It touches no file outside its URL, whatever a table's metadata names.
#[derive(Debug)]
pub struct Warehouse {
    store: Box<dyn Store>,
    /// As a URI, without a slash at its end.
    url: String,
    namespace: String,
    outside: Option<RestCatalog>,
    is_probed: OnceLock<()>,
    spool: PathBuf,
    memory: Memory,
    delete_delay_ms: i64,
}

/// The settings of a node, or those of a command under the same names.
#[derive(Clone, Copy)]
pub(crate) struct Settings<'a>(&'a BTreeMap<String, String>);

impl Warehouse {
    /// The key that names it.
    pub const URL: &str = "chronik.table.url";

    /// The one that the keys `chronik.table.*` describe. Files are spooled to the disk of `spool`. Nothing is sent yet.
    ///
    /// # Errors
    /// Which setting is wrong or missing.
    pub fn open(settings: &BTreeMap<String, String>, spool: &Path) -> Result<Self, String> {
        for (name, value) in settings
            .iter()
            .filter(|it| it.0.starts_with("chronik.table."))
        {
            let key = process_key(name).ok_or_else(|| format!("{name} is no setting of a node"))?;
            validate(key, value).map_err(|it| it.to_string())?;
        }
        let settings = Settings(settings);
        let url = settings
            .get(Self::URL)
            .ok_or("chronik.table.url is not set")?;
        let namespace = settings.get("chronik.table.namespace").unwrap_or_default();
        if !namespace
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "_-".contains(it))
        {
            return Err(
                "chronik.table.namespace may have only letters, digits, _ and -".to_owned(),
            );
        }
        let mut of_store = chronik_objects::Settings::at(url);
        of_store.may_ask_platform |= settings.get("chronik.remote.credentials") == Some("platform");
        of_store.prefix = STORAGE_PREFIX.to_owned();
        let value = |key: &str| {
            Some((
                key.strip_prefix(STORAGE_PREFIX)?.to_owned(),
                settings.get(key)?.to_owned(),
            ))
        };
        of_store.storage = STORAGE_KEYS.into_iter().filter_map(value).into_btree();
        let in_url = |why| format!("{}: {why}", Self::URL);
        Ok(Self {
            url: uri(url).map_err(in_url)?,
            store: chronik_objects::of_table(&of_store).map_err(in_url)?,
            namespace: namespace.to_owned(),
            outside: RestCatalog::open(settings)?,
            is_probed: OnceLock::new(),
            spool: spool.to_owned(),
            memory: Memory::new(settings.number("chronik.table.memory.bytes")),
            delete_delay_ms: settings.number("chronik.table.delete.delay.ms"),
        })
    }

    /// That of all its tables.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The folder of a topic's table.
    #[must_use]
    pub fn location(&self, topic: &str) -> String {
        format!("{}/{}/{}", self.url, self.namespace, table_name(topic))
    }

    /// The catalog's entry for a topic's table.
    #[must_use]
    pub fn catalog(&self, topic: &str) -> Box<dyn Catalog + '_> {
        match &self.outside {
            Some(outside) => Box::new(outside.entry(self, topic)),
            None => Box::new(FolderCatalog::new(self, self.location(topic))),
        }
    }

    /// Refuses a store that ignores the condition of a write: there two writers could both commit the same version.
    pub(crate) fn probe(&self) -> TableResult<()> {
        let location = format!("{}/.chronik-probe", self.url);
        let creates = || self.put_new(&location, self.random().to_string().as_bytes());
        if self.outside.is_none() && self.is_probed.get().is_none() && creates()? && creates()? {
            return Err(TableError::Settings(format!(
                "{} has no conditional writes (If-None-Match), so it needs an outside catalog in chronik.table.catalog.url",
                self.url
            )));
        }
        self.is_probed.get_or_init(|| ());
        Ok(())
    }

    pub(crate) fn upload(&self, location: &str, bytes: Bytes) -> TableResult<()> {
        self.at(location, "write to", |key| {
            self.store.put_shared(key, bytes)
        })
    }

    /// A file of this size, by way of the disk.
    pub(crate) fn download(&self, location: &str, bytes: u64) -> TableResult<Bytes> {
        let mut file = Spooled::new(&self.spool).map_err(spooling)?;
        for start in (0..bytes).step_by(RANGE_BYTES) {
            let range = start..bytes.min(start + RANGE_BYTES as u64);
            let part = self.at(location, "read from", |key| {
                self.store.get_range(key, range)
            })?;
            let part = part.ok_or_else(|| TableError::unusable(location, "it is missing"))?;
            file.write_all(&part).map_err(spooling)?;
        }
        file.into_bytes().map_err(spooling)
    }

    pub(crate) fn store(&self) -> &dyn Store {
        &*self.store
    }

    pub(crate) fn spool(&self) -> &Path {
        &self.spool
    }

    pub(crate) const fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(crate) const fn delete_delay_ms(&self) -> i64 {
        self.delete_delay_ms
    }

    /// Acts on the store's key for a location. `verb` stands between "cannot" and the URL.
    fn at<T>(
        &self,
        location: &str,
        verb: &str,
        act: impl FnOnce(&str) -> io::Result<T>,
    ) -> TableResult<T> {
        let key = without_scheme(location)
            .strip_prefix(without_scheme(&self.url))
            .and_then(|it| it.strip_prefix('/'));
        let key = key.filter(|it| it.split('/').all(|part| !matches!(part, "" | "..")));
        let key = key.ok_or_else(|| {
            TableError::unusable(location, format!("it is not below {}", self.url))
        })?;
        act(key).map_err(|why| TableError::Storage(format!("cannot {verb} {}: {why}", self.url)))
    }
}

impl Storage for Warehouse {
    fn get(&self, location: &str) -> TableResult<Option<Vec<u8>>> {
        self.at(location, "read from", |key| self.store.get(key))
    }

    fn put(&self, location: &str, bytes: &[u8]) -> TableResult<()> {
        self.at(location, "write to", |key| self.store.put(key, bytes))
    }

    fn put_new(&self, location: &str, bytes: &[u8]) -> TableResult<bool> {
        self.at(location, "write to", |key| self.store.put_new(key, bytes))
    }

    fn list(&self, folder: &str) -> TableResult<Vec<String>> {
        self.at(folder, "list", |folder| {
            let relative =
                |key: String| Some(key.strip_prefix(folder)?.strip_prefix('/')?.to_owned());
            Ok(self
                .store
                .list(folder)?
                .into_keys()
                .filter_map(relative)
                .collect())
        })
    }

    fn remove(&self, location: &str) -> TableResult<()> {
        self.at(location, "delete from", |key| self.store.remove(key))
    }

    fn now_ms(&self) -> i64 {
        system::now_ms()
    }

    fn random(&self) -> u64 {
        system::random()
    }
}

impl<'a> Settings<'a> {
    /// The value of a key, or its default.
    pub(crate) fn get(self, name: &str) -> Option<&'a str> {
        let value = self
            .0
            .get(name)
            .map(|it| it.trim())
            .filter(|it| !it.is_empty());
        value.or_else(|| process_key(name)?.default)
    }

    fn number<T: std::str::FromStr + Default>(self, name: &str) -> T {
        self.get(name)
            .and_then(|it| it.parse().ok())
            .unwrap_or_default()
    }
}

/// A failure of the local disk.
pub(crate) fn spooling(why: impl std::fmt::Display) -> TableError {
    TableError::Storage(format!("cannot spool a file to the local disk: {why}"))
}

/// The address as readers will find it in the metadata.
fn uri(url: &str) -> Result<String, String> {
    let (scheme, path) = match url.split_once("://") {
        Some(("az", _)) => {
            return Err("tables can not be on Azure: use s3://, gs:// or a directory".to_owned());
        }
        Some((scheme, path)) => (scheme, PathBuf::from(path)),
        None => (
            "file",
            std::path::absolute(url).map_err(|it| it.to_string())?,
        ),
    };
    let uri = format!(
        "{scheme}://{}",
        PathBuf::from_iter(path.components()).display()
    );
    match uri.contains(['#', '?']) || uri.split('/').any(|it| it == "..") {
        true => {
            Err("write it without .., # and ?, which readers take in different ways".to_owned())
        }
        false => Ok(uri),
    }
}
