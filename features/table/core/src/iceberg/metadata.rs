//! A table's metadata, and its changes: applied here, or as a request to a REST catalog.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;
use chronik_schema::Guid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::spec::Spec;
use super::{Field, Specs};
use crate::{TableError, TableResult};

const FORMAT_VERSION: u8 = 2;
/// Keys of a branch, and after `history.expire.` of a table.
const MIN_SNAPSHOTS: &str = "min-snapshots-to-keep";
const MAX_AGE: &str = "max-snapshot-age-ms";
const DEFAULT_SPEC: &str = "default-spec-id";
const LAST_PARTITION_FIELD: &str = "last-partition-id";
const KEPT_SNAPSHOTS: i64 = 100;

/// The content of a metadata file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Metadata {
    format_version: u8,
    table_uuid: String,
    location: String,
    #[serde(default)]
    last_sequence_number: i64,
    last_updated_ms: i64,
    last_column_id: i32,
    current_schema_id: i64,
    schemas: Vec<Value>,
    partition_specs: Vec<Value>,
    #[serde(default)]
    properties: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_snapshot_id: Option<i64>,
    #[serde(default)]
    refs: BTreeMap<String, Map<String, Value>>,
    #[serde(default)]
    snapshots: Vec<Snapshot>,
    #[serde(default)]
    snapshot_log: Vec<Value>,
    #[serde(default)]
    metadata_log: Vec<Value>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// The files of a table at one time.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub sequence_number: i64,
    pub timestamp_ms: i64,
    pub manifest_list: String,
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// What a table is created with.
#[derive(Debug)]
pub struct NewTable {
    pub(crate) fields: Vec<Field>,
    pub(crate) last_column_id: i32,
    /// There is one.
    pub(crate) specs: Specs,
    pub(crate) properties: BTreeMap<String, String>,
}

/// One commit. Each has a snapshot, because that is the only thing about which a REST catalog checks for a conflict.
#[derive(Debug)]
pub struct Update {
    pub(crate) snapshot: Snapshot,
    /// The current schema, or a new one.
    pub(crate) schema: Value,
    /// Those of the table, and any new ones behind them.
    pub(crate) specs: Specs,
    pub(crate) last_column_id: i32,
    pub(crate) properties: BTreeMap<String, String>,
}

impl Metadata {
    /// The earlier metadata files that one lists.
    pub(crate) const KEPT_VERSIONS: usize = 100;

    /// The table's folder.
    #[must_use]
    pub fn location(&self) -> &str {
        self.location.trim_end_matches('/')
    }

    /// It tells a table from an earlier one of its name.
    #[must_use]
    pub fn uuid(&self) -> &str {
        &self.table_uuid
    }

    /// A property.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    /// A property whose text is JSON.
    pub(crate) fn property<T: DeserializeOwned>(&self, name: &str) -> TableResult<Option<T>> {
        let parsed = self.properties.get(name).map(|it| serde_json::from_str(it));
        parsed
            .transpose()
            .map_err(|why| TableError::unusable(&format!("the property {name}"), why))
    }

    /// The current schema, and the highest id that a column ever had. Only a table that has them can be written.
    pub(crate) fn columns(&self) -> TableResult<(Vec<Field>, i32)> {
        let unusable = |why: &str| TableError::unusable(&self.location, why);
        if self.format_version != FORMAT_VERSION {
            return Err(unusable(&format!(
                "it has Iceberg's format version {}, and Chronik writes {FORMAT_VERSION}",
                self.format_version
            )));
        }
        let fields = self
            .schema()
            .and_then(Field::all_of)
            .ok_or_else(|| unusable("its schema has an unknown type"))?;
        Ok((fields, self.last_column_id))
    }

    pub(crate) fn specs(&self) -> Specs {
        let number = |key| i32::try_from(self.other.get(key)?.as_i64()?).ok();
        let mut specs = Specs::NONE;
        for spec in self.partition_specs.iter().flat_map(Spec::deserialize) {
            let ids = spec.fields.iter().map(|it| it.field_id);
            specs.last_field_id = ids.fold(specs.last_field_id, i32::max);
            let at = specs.all.partition_point(|it| it.spec_id < spec.spec_id);
            specs.all.insert(at, spec);
        }
        specs.default_id = number(DEFAULT_SPEC).unwrap_or(0);
        specs.last_field_id = specs
            .last_field_id
            .max(number(LAST_PARTITION_FIELD).unwrap_or(0));
        specs
    }

    /// The current schema if it has these fields, or else the next.
    pub(crate) fn schema_with(&self, fields: &[Field]) -> Value {
        let mut schema = self.schema().cloned().unwrap_or_default();
        if Field::all_of(&schema).as_deref() != Some(fields) {
            let ids = self
                .schemas
                .iter()
                .filter_map(|it| it["schema-id"].as_i64());
            schema["schema-id"] = json!(ids.max().map_or(0, |it| it.saturating_add(1)));
            schema["fields"] = Field::struct_json(fields)["fields"].take();
        }
        schema
    }

    pub(crate) fn snapshots(&self) -> &[Snapshot] {
        &self.snapshots
    }

    pub(crate) fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().find(|it| it.snapshot_id == id)
    }

    /// Java writes -1 for none.
    pub(crate) fn current_snapshot_id(&self) -> Option<i64> {
        self.current_snapshot_id.filter(|it| *it != -1)
    }

    pub(crate) const fn next_sequence_number(&self) -> i64 {
        self.last_sequence_number.saturating_add(1)
    }

    /// Readers refuse a table whose times go backwards, as they would after a failover to a slower clock.
    pub(super) fn next_timestamp_ms(&self, now_ms: i64) -> i64 {
        now_ms.max(self.last_updated_ms.saturating_add(1))
    }

    /// Whether snapshots may be expired and files deleted. An owner forbids it if other tables share the files.
    #[must_use]
    pub fn allows_cleanup(&self) -> bool {
        self.properties
            .get("gc.enabled")
            .is_none_or(|it| it.eq_ignore_ascii_case("true"))
    }

    fn schema(&self) -> Option<&Value> {
        self.schemas
            .iter()
            .find(|it| it["schema-id"] == self.current_schema_id)
    }

    /// The snapshots that the next commit removes, by the specification's retention policy. Its default age here is 0.
    fn expired(&self) -> BTreeSet<i64> {
        let of_table = |key: &str| {
            self.property::<i64>(&format!("history.expire.{key}"))
                .ok()
                .flatten()
        };
        let is_young = |it: &Snapshot, age_ms: Option<i64>| {
            age_ms
                .is_some_and(|age_ms| self.last_updated_ms.saturating_sub(it.timestamp_ms) < age_ms)
        };
        let by_id: BTreeMap<_, _> = self
            .snapshots
            .iter()
            .map(|it| (it.snapshot_id, it))
            .into_btree();
        let mut kept = BTreeSet::new();
        for (name, reference) in &self.refs {
            let number = |key: &str| {
                reference
                    .get(key)
                    .and_then(Value::as_i64)
                    .or_else(|| of_table(key))
            };
            // The main branch is about to get one more.
            let count =
                number(MIN_SNAPSHOTS).unwrap_or(KEPT_SNAPSHOTS).max(1) - i64::from(name == "main");
            let (age_ms, is_branch) = (
                number(MAX_AGE),
                reference.get("type") == Some(&json!("branch")),
            );
            let head = number("snapshot-id").and_then(|id| by_id.get(&id));
            let ancestors = std::iter::successors(head, |it| by_id.get(&it.parent_snapshot_id?));
            let wanted = (0..)
                .zip(ancestors.take(by_id.len()))
                .take_while(|(at, it)| {
                    *at == 0 || (is_branch && (*at < count || is_young(it, age_ms)))
                });
            kept.extend(wanted.map(|it| it.1.snapshot_id));
        }
        // A snapshot that is staged or was rolled back stays as long as its neighbours.
        let (age_ms, count) = (
            of_table(MAX_AGE),
            of_table(MIN_SNAPSHOTS).unwrap_or(KEPT_SNAPSHOTS),
        );
        let recent = self.snapshots.iter().filter(|it| {
            self.next_sequence_number()
                .saturating_sub(it.sequence_number)
                < count
        });
        kept.extend(recent.map(|it| it.snapshot_id));
        let old = self
            .snapshots
            .iter()
            .filter(|it| self.allows_cleanup() && !is_young(it, age_ms));
        old.map(|it| it.snapshot_id)
            .filter(|id| !kept.contains(id))
            .into_btree()
    }
}

impl NewTable {
    /// The body that asks a REST catalog for it. The catalog gives the columns ids of its own.
    #[must_use]
    pub fn request(&self, name: &str) -> Value {
        let mut properties = self.properties.clone();
        properties.insert("format-version".to_owned(), FORMAT_VERSION.to_string());
        properties.insert(
            "write.metadata.delete-after-commit.enabled".to_owned(),
            true.to_string(),
        );
        json!({
            "name": name, "schema": self.schema(), "partition-spec": self.specs.all[0],
            "stage-create": false, "properties": properties,
        })
    }

    /// Its first metadata.
    pub(crate) fn metadata(&self, location: &str, mut random: [u8; 16], now_ms: i64) -> Metadata {
        // The marks of a random UUID.
        (random[6], random[8]) = (random[6] & 0x0f | 0x40, random[8] & 0x3f | 0x80);
        let json = json!({
            "format-version": FORMAT_VERSION, "table-uuid": Guid(random).to_string(), "location": location,
            "last-updated-ms": now_ms, "properties": self.properties,
            "last-column-id": self.last_column_id, "current-schema-id": 0, "schemas": [self.schema()],
            LAST_PARTITION_FIELD: self.specs.last_field_id, DEFAULT_SPEC: 0, "partition-specs": self.specs.all,
            "default-sort-order-id": 0, "sort-orders": [{"order-id": 0, "fields": []}],
        });
        serde_json::from_value(json).expect("it has all that is required")
    }

    fn schema(&self) -> Value {
        let mut schema = Field::struct_json(&self.fields);
        schema["schema-id"] = json!(0);
        schema
    }
}

impl Update {
    /// The body that asks a REST catalog to make this change if the table is still `base`.
    #[must_use]
    pub fn request(&self, base: &Metadata) -> Value {
        let mut updates = Vec::new();
        if self.new_schema_id(base).is_some() {
            updates.push(json!({"action": "add-schema", "schema": self.schema, "last-column-id": self.last_column_id}));
            updates.push(json!({"action": "set-current-schema", "schema-id": -1}));
        }
        let mut requirements = vec![
            json!({"type": "assert-table-uuid", "uuid": base.table_uuid}),
            json!({"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": base.current_snapshot_id()}),
            json!({"type": "assert-current-schema-id", "current-schema-id": base.current_schema_id}),
            json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": base.last_column_id}),
        ];
        let specs = base.specs();
        if self.specs != specs {
            let added = self.specs.all.iter().skip(specs.all.len());
            updates.extend(added.map(|it| json!({"action": "add-spec", "spec": it})));
            updates.push(json!({"action": "set-default-spec", "spec-id": self.specs.default_id}));
            let last_id = base.other.get(LAST_PARTITION_FIELD);
            requirements.extend([
                json!({"type": "assert-default-spec-id", "default-spec-id": specs.default_id}),
                json!({"type": "assert-last-assigned-partition-id", "last-assigned-partition-id": last_id}),
            ]);
        }
        let mut main = Value::Object(self.main(base));
        (main["action"], main["ref-name"]) = (json!("set-snapshot-ref"), json!("main"));
        updates.extend([
            json!({"action": "add-snapshot", "snapshot": self.snapshot}),
            main,
        ]);
        updates.push(json!({"action": "set-properties", "updates": self.properties}));
        // Older catalogs take one at a time.
        updates.extend(
            base.expired()
                .iter()
                .map(|id| json!({"action": "remove-snapshots", "snapshot-ids": [id]})),
        );
        json!({"requirements": requirements, "updates": updates})
    }

    /// What follows `base`, which is in the file `base_location`.
    pub(crate) fn apply(&self, base: &Metadata, base_location: &str) -> Metadata {
        let (mut next, snapshot) = (base.clone(), &self.snapshot);
        if let Some(id) = self.new_schema_id(base) {
            next.schemas.push(self.schema.clone());
            (next.current_schema_id, next.last_column_id) = (id, self.last_column_id);
        }
        let added = self.specs.all.iter().skip(base.specs().all.len());
        next.partition_specs.extend(added.map(|it| json!(it)));
        next.other.extend([
            (DEFAULT_SPEC.to_owned(), json!(self.specs.default_id)),
            (
                LAST_PARTITION_FIELD.to_owned(),
                json!(self.specs.last_field_id),
            ),
        ]);
        next.properties.extend(self.properties.clone());
        next.snapshots.push(snapshot.clone());
        next.refs.insert("main".to_owned(), self.main(base));
        next.current_snapshot_id = Some(snapshot.snapshot_id);
        next.last_sequence_number = snapshot.sequence_number;
        next.last_updated_ms = snapshot.timestamp_ms;
        next.snapshot_log.push(
            json!({"snapshot-id": snapshot.snapshot_id, "timestamp-ms": snapshot.timestamp_ms}),
        );
        next.metadata_log
            .push(json!({"metadata-file": base_location, "timestamp-ms": base.last_updated_ms}));
        let surplus = next
            .metadata_log
            .len()
            .saturating_sub(Metadata::KEPT_VERSIONS);
        next.metadata_log.drain(..surplus);

        let expired = base.expired();
        let is_expired = |it: &Value| {
            it["snapshot-id"]
                .as_i64()
                .is_some_and(|id| expired.contains(&id))
        };
        next.snapshots
            .retain(|it| !expired.contains(&it.snapshot_id));
        // A log with a hole would send a query about that time to the wrong snapshot.
        if let Some(last) = next.snapshot_log.iter().rposition(is_expired) {
            next.snapshot_log.drain(..=last);
        }
        for key in ["statistics", "partition-statistics"] {
            if let Some(Value::Array(files)) = next.other.get_mut(key) {
                files.retain(|it| !is_expired(it));
            }
        }
        next
    }

    fn new_schema_id(&self, base: &Metadata) -> Option<i64> {
        self.schema["schema-id"]
            .as_i64()
            .filter(|it| *it != base.current_schema_id)
    }

    /// The main branch, with the settings that it had.
    fn main(&self, base: &Metadata) -> Map<String, Value> {
        let mut main = base.refs.get("main").cloned().unwrap_or_default();
        main.insert("type".to_owned(), json!("branch"));
        main.insert("snapshot-id".to_owned(), json!(self.snapshot.snapshot_id));
        main
    }
}
