//! Who says which metadata of a table is current, and swaps it atomically.

use std::collections::BTreeSet;
use std::fmt::Debug;

use serde::{Deserialize, Serialize};
use serde_json::json;

use chronik_model::IntoBTree;

use crate::iceberg::{Metadata, Moved, NewTable, RewriteDeletes, Update};
use crate::{Progress, Rollback, Storage, TableError, TableResult, without_scheme};

/// The entry of one table in a catalog. After an error, a change may have happened or may still happen.
pub trait Catalog: Debug {
    /// `None` if there is no such table.
    fn load(&self) -> TableResult<Option<Version>>;

    /// A table that is there stays as it is.
    fn create(&self, table: &NewTable) -> TableResult<()>;

    /// Makes the update if the table is still `base`. `None` if somebody else has changed it, before or since.
    fn commit(&self, base: &Version, update: &Update) -> TableResult<Option<Version>>;

    /// Shows the current version to all readers, in case its writer was interrupted before that.
    fn confirm(&self, _current: &Version) -> TableResult<()> {
        Ok(())
    }

    /// Removes the table, and leaves its data and manifests.
    fn remove(&self) -> TableResult<()>;

    /// Whether it takes a partition spec with a field of a struct, such as `_kafka.timestamp`.
    fn partitions_by_nested_fields(&self) -> bool {
        true
    }

    /// Where new manifests go, below the table's folder. A table bucket allows only `metadata`.
    fn manifest_folder(&self) -> &'static str {
        "metadata"
    }
}

/// One state of a table, as a REST catalog answers with it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Version {
    /// The file that has the metadata.
    pub metadata_location: String,
    /// Its content.
    pub metadata: Metadata,
}

/// A table that is its own catalog: the highest `metadata/vN.metadata.json` is current, and who creates the next has committed.
#[derive(Debug)]
pub struct FolderCatalog<'a> {
    storage: &'a dyn Storage,
    location: String,
}

/// The name of a topic's table. Engines take a dot for the end of a namespace.
#[must_use]
pub fn table_name(topic: &str) -> String {
    topic.replace('.', "_")
}

impl<'a> FolderCatalog<'a> {
    /// For the table in this folder.
    pub const fn new(storage: &'a dyn Storage, location: String) -> Self {
        Self { storage, location }
    }

    /// Makes a table that was copied or moved to this folder name the files here, in its next version.
    ///
    /// # Errors
    /// The folder lacks a file of the table, the table is none of this topic, or the store fails.
    pub fn adopt(&self, topic: &str, rewrite_deletes: RewriteDeletes<'_>) -> TableResult<()> {
        let number = self.versions()?.pop_last().unwrap_or(0);
        let file = self.file(number);
        let old: Metadata = serde_json::from_slice(&self.storage.get_named(&file)?)
            .map_err(|why| TableError::unusable(&file, why))?;
        let progress = Progress::of(&old)?;
        progress.check_name(topic)?;
        let rollback = Rollback::of(&old, &progress);
        let new = Moved::metadata(
            self.storage,
            &old,
            &self.location,
            rewrite_deletes,
            &|kept| {
                rollback.iter().for_each(|it| it.keep_in(kept));
            },
        )?;
        let (number, json) = (number.saturating_add(1), json!(new).to_string());
        if !self.storage.put_new(&self.file(number), json.as_bytes())? {
            return Err(TableError::Outdated("somebody else has changed the table"));
        }
        self.storage
            .put(&self.hint(), number.to_string().as_bytes())
    }

    fn file(&self, number: u64) -> String {
        format!("{}/metadata/v{number}.metadata.json", self.location)
    }

    /// Readers without a catalog find the current version by it. Writers never do.
    fn hint(&self) -> String {
        format!("{}/metadata/version-hint.text", self.location)
    }

    fn versions(&self) -> TableResult<BTreeSet<u64>> {
        let names = self.storage.list(&format!("{}/metadata", self.location))?;
        if names.iter().any(|it| it.ends_with(".gz.metadata.json")) {
            // Two writers could both create version N, under different names.
            return Err(TableError::unusable(
                &self.location,
                "another engine compresses its metadata",
            ));
        }
        Ok(names.iter().filter_map(|it| number_of(it)).into_btree())
    }

    fn version(&self, number: u64) -> TableResult<Option<Version>> {
        let metadata_location = self.file(number);
        let Some(bytes) = self.storage.get(&metadata_location)? else {
            return Ok(None);
        };
        let metadata: Metadata = serde_json::from_slice(&bytes)
            .map_err(|why| TableError::unusable(&metadata_location, why))?;
        if without_scheme(metadata.location()) != without_scheme(&self.location) {
            // Its cleanup would delete the files of the original.
            return Err(TableError::Moved(metadata.location().to_owned()));
        }
        Ok(Some(Version {
            metadata_location,
            metadata,
        }))
    }

    /// Whether `metadata` has become the current version with this number.
    fn publish(&self, number: u64, metadata: &Metadata) -> TableResult<bool> {
        let json = serde_json::to_vec(metadata).expect("its keys are strings");
        if !self.storage.put_new(&self.file(number), &json)? {
            return Ok(false);
        }
        // The name is also free if a pause has outlasted that version, or the whole table.
        let is_same_table = |it: Version| it.metadata.uuid() == metadata.uuid();
        if number > 1 && !self.version(number - 1)?.is_some_and(is_same_table) {
            self.storage.remove(&self.file(number))?;
            return Ok(false);
        }
        let versions = self.versions()?;
        if versions.last() != Some(&number) {
            return Ok(false);
        }
        self.storage
            .put(&self.hint(), number.to_string().as_bytes())?;
        for old in versions.range(..number.saturating_sub(Metadata::KEPT_VERSIONS as u64)) {
            self.storage.remove(&self.file(*old))?;
        }
        Ok(true)
    }
}

impl Catalog for FolderCatalog<'_> {
    fn load(&self) -> TableResult<Option<Version>> {
        let changed = TableError::Outdated("the table has changed while it was read");
        self.versions()?
            .last()
            .map(|it| self.version(*it)?.ok_or(changed))
            .transpose()
    }

    fn create(&self, table: &NewTable) -> TableResult<()> {
        let random = u128::from(self.storage.random()) << 64 | u128::from(self.storage.random());
        self.publish(
            1,
            &table.metadata(&self.location, random.to_be_bytes(), self.storage.now_ms()),
        )
        .map(drop)
    }

    fn commit(&self, base: &Version, update: &Update) -> TableResult<Option<Version>> {
        let number = number_of(&base.metadata_location)
            .expect("it was loaded from here")
            .saturating_add(1);
        let metadata = update.apply(&base.metadata, &base.metadata_location);
        let is_current = self.publish(number, &metadata)?;
        Ok(is_current.then(|| Version {
            metadata_location: self.file(number),
            metadata,
        }))
    }

    fn confirm(&self, current: &Version) -> TableResult<()> {
        let number = number_of(&current.metadata_location)
            .expect("it was loaded from here")
            .to_string();
        match self.storage.get(&self.hint())? {
            Some(hint) if hint == number.as_bytes() => Ok(()),
            _ => self.storage.put(&self.hint(), number.as_bytes()),
        }
    }

    /// Each load lists `metadata`, and the manifests of a day would make that thousands of names.
    fn manifest_folder(&self) -> &'static str {
        "manifests"
    }

    fn remove(&self) -> TableResult<()> {
        let folder = format!("{}/metadata", self.location);
        let mut names = self.storage.list(&folder)?;
        names.retain(|it| it.starts_with('v'));
        // The oldest goes first, so that no earlier version becomes current.
        names.sort_by_key(|it| number_of(it));
        for name in &names {
            self.storage.remove(&format!("{folder}/{name}"))?;
        }
        // A writer may have committed meanwhile. One that finds no table begins again at version 1.
        match self.versions()?.first() {
            Some(2..) => self.remove(),
            _ => Ok(()),
        }
    }
}

fn number_of(location: &str) -> Option<u64> {
    crate::storage::base_name(location)
        .strip_prefix('v')?
        .strip_suffix(".metadata.json")?
        .parse()
        .ok()
}
