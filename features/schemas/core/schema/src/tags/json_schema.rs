//! The paths of JSON Schema, such as `object.lines.array.oneof.1.object.price`.
//!
//! They follow the model of Confluent's library. There a schema that does several things is an `allof` of them, a list of types
//! is an `anyof`, and the numbers count the branches in a sorted order.

use super::{EntityType, OnEntity, count_path, parse, visit_object};
use crate::SchemaError;
use crate::json::Json;

/// What a schema can do, in the sorted order, with the keywords that show it. A name that is a type is also shown by `type`.
const PARTS: [(&str, &[&str]); 15] = [
    ("array", &["items"]),
    ("boolean", &[]),
    ("allof", &["allOf"]),
    ("anyof", &["anyOf"]),
    (TYPE_LIST, &[]),
    ("oneof", &["oneOf"]),
    ("conditional", &["if", "then", "else"]),
    ("const", &["const"]),
    ("enum", &["enum"]),
    ("not", &["not"]),
    ("null", &[]),
    ("number", &[]),
    (
        "object",
        &["properties", "required", "additionalProperties"],
    ),
    ("reference", &["$ref"]),
    ("string", &[]),
];
const TYPE_LIST: &str = "types";

type Visited = Result<(), SchemaError>;

struct Walk<'a, 'b> {
    on: &'a mut OnEntity<'b>,
    path_bytes: usize,
}

/// Visits each object and property, and gives the text with the tags that they have afterwards.
pub(crate) fn visit(text: &str, on: &mut OnEntity<'_>) -> Result<String, SchemaError> {
    let mut root = parse(text)?;
    Walk { on, path_bytes: 0 }.schema(&mut root, "", false)?;
    Ok(root.to_string())
}

/// The path without its steps `allof.N` and `anyof.N`. Confluent ignores those that the text does not have.
pub(super) fn alias(path: &str) -> String {
    let (mut steps, mut kept) = (path.split('.').peekable(), Vec::new());
    while let Some(step) = steps.next() {
        if !matches!(step, "allof" | "anyof")
            || steps.next_if(|it| it.parse::<usize>().is_ok()).is_none()
        {
            kept.push(step);
        }
    }
    kept.join(".")
}

impl Walk<'_, '_> {
    /// `scope` is empty, or ends with a dot. The tags of a property are those of a field, also if it is an object.
    fn schema(&mut self, json: &mut Json, scope: &str, is_property: bool) -> Visited {
        count_path(&mut self.path_bytes, scope)?;
        let parts = parts(json);
        for (index, part) in parts.iter().enumerate() {
            match parts.len() {
                1 => self.part(json, part, scope, is_property),
                _ => self.part(json, part, &format!("{scope}allof.{index}."), is_property),
            }?;
        }
        for key in ["definitions", "$defs"] {
            for (name, inner) in members(json, key) {
                self.schema(inner, &format!("{scope}object.{key}.{name}."), false)?;
            }
        }
        Ok(())
    }

    fn part(&mut self, json: &mut Json, part: &str, scope: &str, is_property: bool) -> Visited {
        if part == "object" {
            return self.object(json, &format!("{scope}object"), is_property);
        }
        if part == TYPE_LIST {
            let names = PARTS.iter().map(|it| it.0).filter(|it| *it != TYPE_LIST);
            let types: Vec<_> = names.filter(|it| has_type(json, it)).collect();
            return types.iter().enumerate().try_for_each(|(index, it)| {
                self.part(json, it, &format!("{scope}anyof.{index}."), is_property)
            });
        }
        for key in PARTS.iter().filter(|it| it.0 == part).flat_map(|it| it.1) {
            match (part, json.get_mut(key)) {
                ("array" | "not", Some(inner)) => {
                    self.schema(inner, &format!("{scope}{part}."), false)
                }
                ("conditional", Some(inner)) => {
                    self.schema(inner, &format!("{scope}{part}.{key}."), false)
                }
                ("allof" | "anyof" | "oneof", Some(Json::Array(all))) => {
                    self.branches(all, &format!("{scope}{part}"))
                }
                _ => Ok(()),
            }?;
        }
        Ok(())
    }

    fn branches(&mut self, branches: &mut [Json], path: &str) -> Visited {
        let mut sorted = Vec::from_iter(branches);
        sorted.sort_by_cached_key(|it| order(it));
        let mut numbered = sorted.into_iter().enumerate();
        numbered.try_for_each(|(index, it)| self.schema(it, &format!("{path}.{index}."), false))
    }

    fn object(&mut self, json: &mut Json, path: &str, is_property: bool) -> Visited {
        if !is_property {
            visit_object(json, EntityType::Record.at(path, &alias(path)), self.on)?;
        }
        for (name, inner) in members(json, "properties") {
            let path = format!("{path}.{name}");
            visit_object(inner, EntityType::Field.at(&path, &alias(&path)), self.on)?;
            self.schema(inner, &format!("{path}."), true)?;
        }
        Ok(())
    }
}

fn parts(json: &Json) -> Vec<&'static str> {
    let has_list = json.get("type").and_then(Json::as_array).is_some();
    let shown = PARTS.iter().filter(|(name, keywords)| match *name {
        TYPE_LIST => has_list,
        name if has_type(json, name) => !has_list,
        _ => keywords.iter().any(|it| json.get(it).is_some()),
    });
    shown.map(|it| it.0).collect()
}

fn has_type(json: &Json, name: &str) -> bool {
    let given = json
        .get("type")
        .map(|it| it.as_array().unwrap_or_else(|| std::slice::from_ref(it)));
    let mut names = given.into_iter().flatten().filter_map(Json::as_str);
    names.any(|it| it == name || (it, name) == ("integer", "number"))
}

/// Branches are sorted by what they do, by their annotations, by the names of their properties, and then by their items.
fn order(branch: &Json) -> impl Ord + use<> {
    let key = |json: &Json| {
        let part = match parts(json)[..] {
            [] => "const",
            [only] => only,
            _ => "allof",
        };
        let annotations = ["title", "description", "default"].map(|key| {
            json.get(key)
                .map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned))
        });
        let properties = json
            .get("properties")
            .and_then(Json::as_object)
            .unwrap_or_default();
        let required = json
            .get("required")
            .and_then(Json::as_array)
            .unwrap_or_default();
        let names = [
            properties.iter().map(|it| it.0.as_str().into()).collect(),
            required.to_vec(),
        ];
        let names = names.map(|mut it| {
            it.sort_unstable();
            (it.len(), it)
        });
        (PARTS.iter().position(|it| it.0 == part), annotations, names)
    };
    Vec::from_iter(std::iter::successors(Some(branch), |it| it.get("items")).map(key))
}

fn members<'a>(json: &'a mut Json, key: &str) -> &'a mut [(String, Json)] {
    match json.get_mut(key) {
        Some(Json::Object(members)) => members,
        _ => &mut [],
    }
}
