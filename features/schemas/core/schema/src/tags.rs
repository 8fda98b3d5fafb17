//! Tags of records and fields, such as `PII`. They stand in the schema's text, where the rules of clients look for them.

pub(crate) mod avro;
pub(crate) mod json_schema;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::error::shortened;
use crate::json::Json;
use crate::{Format, Schema, SchemaError};

/// The key of the tags in Avro and JSON Schema.
const KEY: &str = "confluent:tags";
/// The most bytes in the paths of all records and fields of a schema. Each repeats the path around it.
const MAX_PATH_BYTES: usize = 8 << 20;

/// The tags of one record or field, as Confluent's API has them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaTags {
    /// What has them.
    #[serde(rename = "schemaEntity")]
    pub entity: SchemaEntity,
    /// In the order of the text.
    #[serde(default)]
    pub tags: Vec<String>,
}

/// A record or field of a schema.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaEntity {
    /// Such as `shop.Order.card` in Avro, `Order.card` in Protobuf, and `object.card` in JSON Schema.
    #[serde(rename = "entityPath")]
    pub path: String,
    /// What the path leads to.
    #[serde(rename = "entityType")]
    pub kind: EntityType,
}

/// What can have tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntityType {
    /// A record, message or object.
    #[serde(rename = "sr_record")]
    Record,
    /// A field or property.
    #[serde(rename = "sr_field")]
    Field,
}

/// A record or field while it is visited.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entity<'a> {
    pub kind: EntityType,
    pub path: &'a str,
    /// Another path by which a request may name it. Several may share it.
    pub alias: &'a str,
}

/// Is given an entity and its tags. It returns new tags, or `None` to keep them.
pub(crate) type OnEntity<'a> =
    dyn FnMut(Entity<'_>, Vec<String>) -> Result<Option<Vec<String>>, SchemaError> + 'a;

impl Schema {
    /// The records and fields of its own text that have tags.
    ///
    /// # Errors
    /// The paths of the schema are too long.
    pub fn own_tags(&self) -> Result<Vec<SchemaTags>, SchemaError> {
        entities(|on| self.visit_tags(on)).map(tagged)
    }

    /// As [`Self::own_tags`]. In Avro it also has those of the imported types that the schema uses, as with Confluent.
    ///
    /// # Errors
    /// The paths of the schema are too long, or it is too deep to be written out.
    pub fn tags(&self) -> Result<Vec<SchemaTags>, SchemaError> {
        match self.resolved()? {
            Some(text) => entities(|on| avro::visit(&text, on)).map(tagged),
            None => self.own_tags(),
        }
    }

    /// The text with the tags of `added`, and then without those of `removed`.
    ///
    /// # Errors
    /// A path leads to nothing in its own text, or to several places; or the paths of the schema are too long.
    pub fn with_tags(
        &self,
        added: &[SchemaTags],
        removed: &[SchemaTags],
    ) -> Result<String, SchemaError> {
        let all = entities(|on| self.visit_tags(on))?;
        let (mut by_path, mut by_alias) = (BTreeMap::new(), BTreeMap::new());
        for (place, (SchemaTags { entity, .. }, alias)) in all.iter().enumerate() {
            for (map, key) in [(&mut by_path, &entity.path), (&mut by_alias, alias)] {
                map.entry((entity.kind, key.as_str()))
                    .or_insert_with(Vec::new)
                    .push(place);
            }
        }
        let find = |entity: &SchemaEntity| {
            let path = entity.path.strip_prefix('.').unwrap_or(&entity.path);
            let alias = match self.format() {
                Format::Json => json_schema::alias(path),
                Format::Avro | Format::Protobuf => path.to_owned(),
            };
            let places = by_path.get(&(entity.kind, path));
            match places
                .or_else(|| by_alias.get(&(entity.kind, &alias)))
                .map(Vec::as_slice)
            {
                Some([place]) => Ok(*place),
                places => Err(not_found(entity, places.is_some(), &all)),
            }
        };
        let mut changes = BTreeMap::<usize, (Vec<&String>, BTreeSet<&String>)>::new();
        for it in added {
            changes
                .entry(find(&it.entity)?)
                .or_default()
                .0
                .extend(&it.tags);
        }
        for it in removed {
            changes
                .entry(find(&it.entity)?)
                .or_default()
                .1
                .extend(&it.tags);
        }
        let mut places = 0..;
        self.visit_tags(&mut |_, tags| {
            let Some((added, mut left_out)) = places.next().and_then(|it| changes.remove(&it))
            else {
                return Ok(None);
            };
            let kept = tags.iter().chain(added).filter(|it| left_out.insert(it));
            Ok(Some(kept.cloned().collect()))
        })
    }
}

impl EntityType {
    pub(crate) const fn at<'a>(self, path: &'a str, alias: &'a str) -> Entity<'a> {
        Entity {
            kind: self,
            path,
            alias,
        }
    }
}

/// All that `visit` meets, each with its alias.
fn entities(
    visit: impl FnOnce(&mut OnEntity<'_>) -> Result<String, SchemaError>,
) -> Result<Vec<(SchemaTags, String)>, SchemaError> {
    let (mut all, mut path_bytes) = (Vec::new(), 0);
    visit(&mut |Entity { kind, path, alias }, tags| {
        count_path(&mut path_bytes, path)?;
        let path = path.to_owned();
        let entity = SchemaEntity { path, kind };
        all.push((SchemaTags { entity, tags }, alias.to_owned()));
        Ok(None)
    })?;
    Ok(all)
}

fn count_path(bytes: &mut usize, path: &str) -> Result<(), SchemaError> {
    *bytes += path.len();
    match *bytes {
        ..=MAX_PATH_BYTES => Ok(()),
        _ => Err(SchemaError(format!(
            "the paths of the fields have more than {MAX_PATH_BYTES} bytes together"
        ))),
    }
}

fn tagged(all: Vec<(SchemaTags, String)>) -> Vec<SchemaTags> {
    all.into_iter()
        .map(|it| it.0)
        .filter(|it| !it.tags.is_empty())
        .collect()
}

fn not_found(
    entity: &SchemaEntity,
    is_ambiguous: bool,
    all: &[(SchemaTags, String)],
) -> SchemaError {
    let count = if is_ambiguous { "more than one" } else { "no" };
    let what = match entity.kind {
        EntityType::Record => "record",
        EntityType::Field => "field",
    };
    let example = all.iter().find(|it| it.0.entity.kind == entity.kind);
    let example =
        example.map(|it| format!("; a full path is like '{}'", shortened(&it.0.entity.path)));
    let (path, example) = (shortened(&entity.path), example.unwrap_or_default());
    SchemaError(format!(
        "the schema has {count} {what} for the tags of '{path}'{example}"
    ))
}

/// Visits the tags of an object in Avro or JSON Schema.
fn visit_object(
    json: &mut Json,
    entity: Entity<'_>,
    on: &mut OnEntity<'_>,
) -> Result<(), SchemaError> {
    let tags = json.get(KEY).and_then(Json::as_array).unwrap_or_default();
    let tags = tags
        .iter()
        .filter_map(Json::as_str)
        .map(str::to_owned)
        .collect();
    if let Json::Object(members) = json
        && let Some(tags) = on(entity, tags)?
    {
        let place = members.iter().position(|it| it.0 == KEY);
        let place = place.map_or(members.len()..members.len(), |at| at..at + 1);
        let tags: Vec<_> = tags.into_iter().map(Json::Text).collect();
        members.splice(
            place,
            (!tags.is_empty()).then(|| (KEY.to_owned(), Json::Array(tags))),
        );
    }
    Ok(())
}

fn parse(text: &str) -> Result<Json, SchemaError> {
    Json::parse(text).map_err(|it| SchemaError(it.to_string()))
}
