//! A table whose folder was copied or moved. Iceberg names each file by its whole location, so all that names one is written anew.
//!
//! Only the current snapshot is kept. Manifests keep their own schemas and headers, whichever engine has written them.

use std::cell::Cell;
use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_schema::Container;
use serde_json::{Value, json};

use super::manifest::DELETED;
use super::{FileContent, Metadata, Snapshot, avro};
use crate::{FileName, Storage, TableError, TableResult, without_scheme};

/// Stores a position delete file like the one at this location and of this size, with the locations that [`Moved::to`] gives.
/// Returns the location and the size of the new one.
pub type RewriteDeletes<'a> = &'a dyn Fn(&Moved<'_>, &str, u64) -> TableResult<(String, u64)>;

/// A table on its way from the location in its metadata to another.
#[derive(Debug)]
pub struct Moved<'a> {
    storage: &'a dyn Storage,
    old: &'a Metadata,
    location: &'a str,
    /// The paths that the new folder has.
    paths: BTreeSet<String>,
}

impl<'a> Moved<'a> {
    /// Stores the manifests for the table at `location`, and returns its metadata. `edit` gets the snapshot that is kept.
    pub(crate) fn metadata(
        storage: &'a dyn Storage,
        old: &'a Metadata,
        location: &'a str,
        rewrite_deletes: RewriteDeletes<'_>,
        edit: &dyn Fn(&mut Snapshot),
    ) -> TableResult<Metadata> {
        let paths = storage.list(location)?.into_iter().into_btree();
        let moved = Self {
            storage,
            old,
            location,
            paths,
        };
        let mut new = json!(old);
        let main = new["refs"]["main"].take();
        for key in [
            "snapshots",
            "snapshot-log",
            "metadata-log",
            "statistics",
            "partition-statistics",
        ] {
            new[key] = json!([]);
        }
        (new["location"], new["refs"]) = (json!(location), json!({}));
        if let Some(current) = old.current_snapshot_id().and_then(|id| old.snapshot(id)) {
            let mut snapshot = current.clone();
            edit(&mut snapshot);
            (snapshot.manifest_list, _) = moved.rewrite(&current.manifest_list, &|manifest| {
                let path = manifest["manifest_path"].as_str().unwrap_or_default();
                let has_entries = Cell::new(false);
                let (path, length) = moved.rewrite(path, &|it| {
                    let stays = moved.entry(it, rewrite_deletes)?;
                    has_entries.update(|it| it | stays);
                    Ok(stays)
                })?;
                (manifest["manifest_path"], manifest["manifest_length"]) =
                    (json!(path), json!(length));
                // DuckDB fails at a manifest without entries.
                Ok(has_entries.get())
            })?;
            new["snapshot-log"] =
                json!([{"snapshot-id": current.snapshot_id, "timestamp-ms": current.timestamp_ms}]);
            new["snapshots"] = json!([snapshot]);
            new["refs"] = if main.is_null() {
                json!({})
            } else {
                json!({"main": main})
            };
        }
        serde_json::from_value(new).map_err(|why| TableError::unusable(location, why))
    }

    /// Where a file of the old folder is now. Any other location stays as it is.
    #[must_use]
    pub fn to(&self, old: &str) -> String {
        (self.path_of(old)).map_or_else(|| old.to_owned(), |it| format!("{}/{it}", self.location))
    }

    /// Where to store a new file with this checksum, in this folder of the table.
    #[must_use]
    pub fn new_location(&self, folder: &str, checksum: u32, extension: &str) -> String {
        let name = FileName {
            written_ms: self.storage.now_ms(),
            table: FileName::table_of(self.old),
            layout: 0,
            checksum,
            random: self.storage.random(),
            keys_checksum: None,
        };
        format!("{}/{folder}/{name}.{extension}", self.location)
    }

    fn path_of<'b>(&self, old: &'b str) -> Option<&'b str> {
        let rest = without_scheme(old).strip_prefix(without_scheme(self.old.location()));
        rest?.strip_prefix('/')
    }

    /// The same as [`Self::to`] for a file that the table needs.
    fn find(&self, old: &str) -> TableResult<String> {
        match self.path_of(old).is_some_and(|it| self.paths.contains(it)) {
            true => Ok(self.to(old)),
            false => Err(TableError::unusable(
                self.location,
                format!("it has no copy of {old}"),
            )),
        }
    }

    /// Changes an entry of a manifest. Returns whether it stays.
    fn entry(&self, entry: &mut Value, rewrite_deletes: RewriteDeletes<'_>) -> TableResult<bool> {
        if entry["status"] == DELETED {
            return Ok(false);
        }
        let Some(file) = entry.get_mut("data_file").and_then(Value::as_object_mut) else {
            return Err(TableError::unusable(
                self.location,
                "a manifest has an entry without a file",
            ));
        };
        let mut path = self.find(
            file.get("file_path")
                .and_then(Value::as_str)
                .unwrap_or_default(),
        )?;
        if file.get("content") == Some(&json!(FileContent::POSITION_DELETES)) {
            let mut size = file
                .get("file_size_in_bytes")
                .and_then(Value::as_u64)
                .unwrap_or(0);
            (path, size) = rewrite_deletes(self, &path, size)?;
            file.insert("file_size_in_bytes".to_owned(), json!(size));
            for key in [
                "lower_bounds",
                "upper_bounds",
                "column_sizes",
                "split_offsets",
                "referenced_data_file",
            ] {
                file.remove(key);
            }
        }
        file.insert("file_path".to_owned(), json!(path));
        Ok(true)
    }

    /// Stores an Avro file again, with the records that `change` keeps. Returns the location and the size of the new one.
    fn rewrite(
        &self,
        old: &str,
        change: &dyn Fn(&mut Value) -> TableResult<bool>,
    ) -> TableResult<(String, usize)> {
        let unusable = |why: &dyn std::fmt::Display| TableError::unusable(old, why);
        let bytes = self.storage.get_named(&self.find(old)?)?;
        let file = Container::parse(&bytes).map_err(|it| unusable(&it))?;
        let schema = file
            .metadata
            .get("avro.schema")
            .copied()
            .unwrap_or_default();
        let schema: Value = serde_json::from_slice(schema).map_err(|it| unusable(&it))?;
        let header = file.metadata.iter().filter(|it| !it.0.starts_with("avro."));
        let header = Vec::from_iter(
            header.map(|(key, it)| (*key, String::from_utf8_lossy(it).into_owned())),
        );
        let mut records = Vec::new();
        for mut record in avro::read::<Value>(&schema, &bytes).map_err(|it| unusable(&it))? {
            if record.is_object() && change(&mut record)? {
                records.push(record);
            }
        }
        let bytes = avro::write(&schema, &header, &records).map_err(|it| unusable(&it))?;
        let location = self.new_location("manifests", 0, "avro");
        self.storage.put(&location, &bytes)?;
        Ok((location, bytes.len()))
    }
}
