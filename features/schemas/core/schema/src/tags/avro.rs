//! The paths of Avro: a record's full name, and then the field. A request may leave the namespace out.

use super::{EntityType, OnEntity, parse, visit_object};
use crate::SchemaError;
use crate::json::Json;

/// Visits each record and field of a printed schema, and gives the text with the tags that they have afterwards.
pub(crate) fn visit(text: &str, on: &mut OnEntity<'_>) -> Result<String, SchemaError> {
    let mut root = parse(text)?;
    visit_type(&mut root, "", on).map(|()| root.to_string())
}

fn visit_type(json: &mut Json, space: &str, on: &mut OnEntity<'_>) -> Result<(), SchemaError> {
    if let Json::Array(branches) = json {
        return branches
            .iter_mut()
            .try_for_each(|it| visit_type(it, space, on));
    }
    let inner = match json.get("type").and_then(Json::as_str) {
        Some("record" | "error") => return visit_record(json, space, on),
        Some("array") => json.get_mut("items"),
        Some("map") => json.get_mut("values"),
        _ => None,
    };
    inner.map_or(Ok(()), |it| visit_type(it, space, on))
}

fn visit_record(json: &mut Json, space: &str, on: &mut OnEntity<'_>) -> Result<(), SchemaError> {
    let text = |key, usual: &str| {
        json.get(key)
            .and_then(Json::as_str)
            .unwrap_or(usual)
            .to_owned()
    };
    let (space, name) = (text("namespace", space), text("name", ""));
    let path = format!("{space}{}{name}", if space.is_empty() { "" } else { "." });
    visit_object(json, EntityType::Record.at(&path, &name), on)?;
    let Some(Json::Array(fields)) = json.get_mut("fields") else {
        return Ok(());
    };
    fields.iter_mut().try_for_each(|field| {
        let own = field.get("name").and_then(Json::as_str).unwrap_or_default();
        let (path, alias) = (format!("{path}.{own}"), format!("{name}.{own}"));
        visit_object(field, EntityType::Field.at(&path, &alias), on)?;
        field
            .get_mut("type")
            .map_or(Ok(()), |it| visit_type(it, &space, on))
    })
}
