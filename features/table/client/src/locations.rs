//! The locations that an outside catalog has given its tables, and the credentials that it has handed out for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronik_objects::{Settings, Store};
use chronik_table::without_scheme;
use serde_json::Value;

/// Iceberg's properties, and the keys of [`Settings::storage`] that they give.
const CREDENTIALS: [(&str, &str); 4] = [
    ("s3.access-key-id", "aws.access.key.id"),
    ("s3.secret-access-key", "aws.secret.access.key"),
    ("s3.session-token", "aws.session.token"),
    ("gcs.oauth2.token", "gcs.oauth2.token"),
];
/// The same. A node may reach the bucket by another address than the catalog knows, so here its own settings win.
const BUCKET: [(&str, &str); 7] = [
    ("s3.endpoint", "s3.endpoint.url"),
    ("s3.region", "s3.region"),
    ("client.region", "s3.region"),
    ("s3.path-style-access", "s3.path.style.access.enabled"),
    ("s3.sse.type", "s3.sse.type"),
    ("s3.sse.key", "s3.sse.key"),
    ("gcs.service.host", "gcs.endpoint.url"),
];

/// The store of a whole bucket, or why it is not used.
type Opened = Result<Arc<dyn Store>, String>;

/// Each load of a table renews its entry, so a writer has new credentials with every commit.
#[derive(Debug)]
pub(crate) struct Locations {
    /// The node's own settings. `None` if it does not leave the choice to the catalog.
    own: Option<Settings>,
    by_table: Mutex<BTreeMap<String, Location>>,
}

#[derive(Debug)]
struct Location {
    folder: String,
    /// What `store` was opened with.
    settings: Option<Settings>,
    store: Opened,
}

impl Locations {
    pub(crate) fn new(own: Option<Settings>) -> Self {
        Self {
            own,
            by_table: Mutex::default(),
        }
    }

    /// Takes the `config` and the `storage-credentials` of the catalog's answer for a table in `folder`.
    pub(crate) fn learn(&self, table: &str, folder: &str, config: &Value, credentials: &Value) {
        let settings = self.settings(folder, config, credentials);
        let is_known = |it: &Location| it.folder == folder && it.settings == settings.clone().ok();
        if self.all().get(table).is_some_and(is_known) {
            return;
        }
        let store = settings.clone().and_then(|it| {
            let opened = chronik_objects::of_table(&it);
            opened.map_err(|why| format!("the catalog has put the table at {folder}: {why}"))
        });
        let location = Location {
            folder: folder.to_owned(),
            settings: settings.ok(),
            store: store.map(Arc::from),
        };
        self.all().insert(table.to_owned(), location);
    }

    /// `None` before the table was loaded.
    pub(crate) fn folder_of(&self, table: &str) -> Option<String> {
        self.all().get(table).map(|it| it.folder.clone())
    }

    /// The folder of the table that has this location, and its bucket.
    pub(crate) fn find(&self, location: &str) -> Option<(String, Opened)> {
        let has_it = |it: &&Location| {
            let rest = without_scheme(location).strip_prefix(without_scheme(&it.folder));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let all = self.all();
        let found = all.values().filter(has_it).max_by_key(|it| it.folder.len());
        found.map(|it| (it.folder.clone(), it.store.clone()))
    }

    fn settings(
        &self,
        folder: &str,
        config: &Value,
        credentials: &Value,
    ) -> Result<Settings, String> {
        let refusal = |why| format!("the catalog has put the table at {folder}, {why}");
        let mut settings = self.own.clone().ok_or_else(|| {
            refusal("which is not below chronik.table.url: set chronik.table.url=catalog:// to use the catalog's locations")
        })?;
        let scheme = match folder.split_once("://") {
            Some(("s3" | "s3a" | "s3n", _)) => "s3",
            Some(("gs", _)) => "gs",
            // With a directory, a catalog could have any file of this machine deleted.
            _ => return Err(refusal("and may choose only s3:// or gs://")),
        };
        let bucket = without_scheme(folder).split('/').next().unwrap_or_default();
        settings.url = format!("{scheme}://{bucket}");

        let inside = format!("{folder}/");
        let fit = |it: &Value| {
            Some(
                it["prefix"]
                    .as_str()
                    .filter(|it| inside.starts_with(it))?
                    .len(),
            )
        };
        let all = credentials.as_array().into_iter().flatten();
        let best = all.filter(|it| fit(it).is_some()).max_by_key(|it| fit(it));
        let given = |name: &str| {
            let of_prefix = best.and_then(|it| it["config"][name].as_str());
            of_prefix.or_else(|| config[name].as_str())
        };
        if given("s3.access-key-id").is_some() {
            // The node's own token belongs to its own key.
            settings.storage.remove("aws.session.token");
        }
        for (name, key) in CREDENTIALS {
            if let Some(value) = given(name) {
                settings.storage.insert(key.to_owned(), value.to_owned());
                "the catalog's ".clone_into(&mut settings.prefix);
            }
        }
        for (name, key) in BUCKET {
            if let Some(value) = given(name).filter(|_| !settings.storage.contains_key(key)) {
                settings.storage.insert(key.to_owned(), value.to_owned());
            }
        }
        Ok(settings)
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Location>> {
        self.by_table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
