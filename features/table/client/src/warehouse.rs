//! Where tables are: the bucket or directory of `chronik.table.url`, and their catalog.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use chronik_client::system;
use chronik_model::IntoBTree;
use chronik_model::config::{process_key, validate};
use chronik_objects::{Archived, Spooled, Store};
use chronik_table::{
    Catalog, FolderCatalog, Storage, TableError, TableResult, table_name, without_scheme,
};

use crate::locations::Locations;
use crate::memory::Memory;
use crate::rest::RestCatalog;

const STORAGE_PREFIX: &str = "chronik.table.storage.";
const STORAGE_KEYS: [&str; 8] = [
    "chronik.table.storage.aws.access.key.id",
    "chronik.table.storage.aws.credentials.file",
    "chronik.table.storage.aws.secret.access.key",
    "chronik.table.storage.aws.session.token",
    "chronik.table.storage.s3.endpoint.url",
    "chronik.table.storage.s3.region",
    "chronik.table.storage.s3.sse.key",
    "chronik.table.storage.s3.sse.type",
];
/// As `chronik.table.url`, it leaves the location of each table to the outside catalog.
const CHOSEN_BY_CATALOG: &str = "catalog://";
/// Ends the name of a table's bucket in Amazon S3 Tables, which lets nobody list or delete, and cleans up by itself.
const OF_S3_TABLES: &str = "--table-s3";
/// Of one request of a download.
const RANGE_BYTES: usize = 4 << 20;

/// What all writers of a process share. It touches no file outside its URL or the folders that it lets a catalog choose, whatever a table's metadata names.
#[derive(Debug)]
pub struct Warehouse {
    /// `None` if the catalog chooses.
    store: Option<Arc<dyn Store>>,
    /// As a URI, without a slash at its end; or [`CHOSEN_BY_CATALOG`].
    url: String,
    locations: Locations,
    bucket_properties: BTreeMap<&'static str, String>,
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
        let outside = RestCatalog::open(settings, &of_store)?;
        let in_url = |why| format!("{}: {why}", Self::URL);
        let (url, store) = match url {
            CHOSEN_BY_CATALOG if outside.is_some() => (url.to_owned(), None),
            CHOSEN_BY_CATALOG => {
                return Err(in_url(format!("{url} needs chronik.table.catalog.url")));
            }
            _ => {
                let opened = chronik_objects::of_table(&of_store).map(Arc::from);
                (uri(url).map_err(in_url)?, Some(opened.map_err(in_url)?))
            }
        };
        Ok(Self {
            url,
            bucket_properties: bucket_properties(&of_store),
            locations: Locations::new(store.is_none().then_some(of_store)),
            store,
            namespace: namespace.to_owned(),
            outside,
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

    /// The folder of a topic's table. If the catalog chooses it, the table must have been loaded.
    #[must_use]
    pub fn location(&self, topic: &str) -> String {
        let name = table_name(topic);
        match self.store {
            Some(_) => format!("{}/{}/{name}", self.url, self.namespace),
            None => (self.locations.folder_of(&name))
                .unwrap_or_else(|| format!("{}{}/{name}", self.url, self.namespace)),
        }
    }

    /// Whether the outside catalog chooses the location of each table.
    #[must_use]
    pub const fn leaves_locations_to_catalog(&self) -> bool {
        self.store.is_none()
    }

    /// Where the bucket is, in the properties of Iceberg's readers. They have no credentials.
    #[must_use]
    pub const fn bucket_properties(&self) -> &BTreeMap<&'static str, String> {
        &self.bucket_properties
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
        self.at(location, "write to", |store, key| {
            store.put_shared(key, bytes)
        })
    }

    /// These rising parts of a file at their positions, with zeros between them, by way of the disk.
    pub(crate) fn download(&self, location: &str, parts: &[Range<u64>]) -> TableResult<Spooled> {
        let mut file = Spooled::new(&self.spool).map_err(spooling)?;
        for part in parts {
            file.skip_to(part.start).map_err(spooling)?;
            for start in part.clone().step_by(RANGE_BYTES) {
                let range = start..part.end.min(start + RANGE_BYTES as u64);
                let bytes = self.at(location, "read from", |store, key| {
                    store.get_range(key, range)
                })?;
                let bytes = bytes.ok_or_else(|| TableError::unusable(location, "it is missing"))?;
                file.write_all(&bytes).map_err(spooling)?;
            }
        }
        Ok(file)
    }

    pub(crate) const fn locations(&self) -> &Locations {
        &self.locations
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

    /// Acts on the store and the key of a location. `verb` stands between "cannot" and the URL.
    fn at<T>(
        &self,
        location: &str,
        verb: &str,
        act: impl FnOnce(&dyn Store, &str) -> io::Result<T>,
    ) -> TableResult<T> {
        let (url, store, key) = self.place_of(location)?;
        act(&*store, key).map_err(|why| {
            TableError::Storage(match why.downcast::<Archived>() {
                Ok(archived) => format!("{location} {archived}"),
                Err(why) => format!("cannot {verb} {url}: {why}"),
            })
        })
    }

    /// The URL that messages name, the store, and the key there.
    fn place_of<'a>(&self, location: &'a str) -> TableResult<(String, Arc<dyn Store>, &'a str)> {
        let path = without_scheme(location);
        let below_url = path.strip_prefix(without_scheme(&self.url));
        let outside = || TableError::unusable(location, format!("it is not below {}", self.url));
        let (url, store, key) = match (&self.store, below_url.and_then(|it| it.strip_prefix('/'))) {
            (Some(store), Some(key)) => (self.url.clone(), Arc::clone(store), key),
            _ => {
                let (folder, bucket) = self.locations.find(location).ok_or_else(outside)?;
                let key = path.split_once('/').unwrap_or_default().1;
                (folder, bucket.map_err(TableError::Settings)?, key)
            }
        };
        match key.split('/').any(|part| matches!(part, "" | "..")) {
            true => Err(outside()),
            false => Ok((url, store, key)),
        }
    }
}

impl Storage for Warehouse {
    fn get(&self, location: &str) -> TableResult<Option<Vec<u8>>> {
        self.at(location, "read from", |store, key| store.get(key))
    }

    fn put(&self, location: &str, bytes: &[u8]) -> TableResult<()> {
        self.at(location, "write to", |store, key| store.put(key, bytes))
    }

    fn put_new(&self, location: &str, bytes: &[u8]) -> TableResult<bool> {
        self.at(location, "write to", |store, key| store.put_new(key, bytes))
    }

    fn list(&self, folder: &str) -> TableResult<Vec<String>> {
        let bucket = without_scheme(folder).split('/').next().unwrap_or_default();
        if bucket.ends_with(OF_S3_TABLES) || folder.starts_with(CHOSEN_BY_CATALOG) {
            return Ok(Vec::new());
        }
        self.at(folder, "list", |store, folder| {
            let relative =
                |key: String| Some(key.strip_prefix(folder)?.strip_prefix('/')?.to_owned());
            Ok(store
                .list(folder)?
                .into_keys()
                .filter_map(relative)
                .collect())
        })
    }

    fn remove(&self, location: &str) -> TableResult<()> {
        self.at(location, "delete from", |store, key| store.remove(key))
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

/// See [`Warehouse::bucket_properties`].
fn bucket_properties(store: &chronik_objects::Settings) -> BTreeMap<&'static str, String> {
    let mut properties = BTreeMap::new();
    let variable = |name: &str| std::env::var(name).ok().filter(|it| !it.is_empty());
    let given = |key: &str, names: [&str; 2]| {
        let value = store.storage.get(key).cloned();
        let value = value.or_else(|| names.into_iter().find_map(variable));
        value.filter(|_| store.url.starts_with("s3://"))
    };
    if let Some(region) = given("s3.region", ["AWS_REGION", "AWS_DEFAULT_REGION"]) {
        // Java reads the one, and pyiceberg the other.
        properties.extend([("client.region", region.clone()), ("s3.region", region)]);
    }
    if let Some(url) = given(
        "s3.endpoint.url",
        ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"],
    ) {
        let is_in_path = variable("AWS_S3_FORCE_PATH_STYLE").unwrap_or_else(|| "true".to_owned());
        properties.extend([("s3.endpoint", url), ("s3.path-style-access", is_in_path)]);
    }
    properties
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
