//! Whether the defaults of a new schema fit their types. Like Java's parser, this asks only for the kind of JSON value.

use std::collections::BTreeMap;

use chronik_model::IntoBTree;

use super::{Body, Field, Kind, Node, Primitive, Schema};
use crate::error::{PayloadError, SchemaError, shortened};
use crate::json::Json;
use crate::walk::{Budget, deeper};

/// The defaults of a schema may cost as much as a payload of this length.
const BUDGET_BYTES: usize = 16 << 10;

struct Checker<'a> {
    schema: &'a Schema,
    budget: Budget,
}

impl Schema {
    /// Checks the definitions from the index `first` on.
    pub(super) fn check_defaults(&self, first: usize) -> Result<(), SchemaError> {
        let mut checker = Checker {
            schema: self,
            budget: Budget::for_payload(BUDGET_BYTES),
        };
        for definition in self.definitions.iter().skip(first) {
            let Body::Record { fields, .. } = &definition.body else {
                continue;
            };
            for field in fields {
                let Some(default) = &field.default else {
                    continue;
                };
                let reason = match checker.fits(&field.node, default, 0) {
                    Ok(true) => continue,
                    Ok(false) => self.misfit(&field.node, default),
                    Err(_) => "the default contains itself, or is too large".to_owned(),
                };
                let (record, name) = (shortened(definition.name.simple()), shortened(&field.name));
                return Err(SchemaError(format!("{record}.{name}: {reason}")));
            }
        }
        Ok(())
    }

    fn misfit(&self, node: &Node, default: &Json) -> String {
        let advice = match default {
            Json::Null => "; make the type a union with \"null\"",
            Json::Text(text) if text == "null" => "; write null without quotes",
            Json::Bool(_) | Json::Number(_) | Json::Text(_) | Json::Array(_) | Json::Object(_) => {
                ""
            }
        };
        let (default, wanted) = (default.quoted(), self.describe(node));
        format!("the default is {default}, which does not fit the type {wanted}{advice}")
    }
}

impl Checker<'_> {
    fn fits(&mut self, node: &Node, value: &Json, depth: usize) -> Result<bool, PayloadError> {
        self.budget.spend(1)?;
        Ok(match (&node.kind, value) {
            (Kind::Primitive(it), _) => fits_primitive(*it, value),
            (Kind::Array(item), Json::Array(items)) => {
                self.all(items.iter().map(|it| (&**item, Some(it))), depth)?
            }
            (Kind::Map(item), Json::Object(members)) => {
                self.all(members.iter().map(|it| (&**item, Some(&it.1))), depth)?
            }
            (Kind::Array(_) | Kind::Map(_), _) => false,
            (Kind::Union(branches), _) => {
                let mut verdicts = branches.iter().map(|it| self.fits(it, value, depth));
                verdicts.find(|it| *it != Ok(false)).unwrap_or(Ok(false))?
            }
            (Kind::Named(index), _) => match (&self.schema.definition(*index).body, value) {
                (Body::Record { fields, .. }, Json::Object(members)) => {
                    self.record(fields, members, depth)?
                }
                (Body::Record { .. }, _) => false,
                (Body::Enum { .. } | Body::Fixed(_), _) => value.as_str().is_some(),
            },
        })
    }

    fn record(
        &mut self,
        fields: &[Field],
        members: &[(String, Json)],
        depth: usize,
    ) -> Result<bool, PayloadError> {
        self.budget.spend(members.len() as u64)?;
        let given: BTreeMap<_, _> = members.iter().map(|(key, it)| (key, it)).into_btree();
        let parts = fields.iter().map(|it| {
            let value = given.get(&it.name).copied();
            (&it.node, value.or(it.default.as_ref()))
        });
        self.all(parts, depth)
    }

    fn all<'a>(
        &mut self,
        parts: impl Iterator<Item = (&'a Node, Option<&'a Json>)>,
        depth: usize,
    ) -> Result<bool, PayloadError> {
        let depth = deeper(depth)?;
        for (node, value) in parts {
            if !value.map_or(Ok(false), |it| self.fits(node, it, depth))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn fits_primitive(primitive: Primitive, value: &Json) -> bool {
    match (primitive, value) {
        (Primitive::Int, Json::Number(it)) => it.parse::<i32>().is_ok(),
        (Primitive::Long, Json::Number(it)) => it.parse::<i64>().is_ok(),
        (Primitive::Float | Primitive::Double, Json::Text(it)) => {
            matches!(&**it, "NaN" | "Infinity" | "-Infinity")
        }
        (Primitive::Null, Json::Null)
        | (Primitive::Boolean, Json::Bool(_))
        | (Primitive::Float | Primitive::Double, Json::Number(_))
        | (Primitive::Bytes | Primitive::String, Json::Text(_)) => true,
        _ => false,
    }
}
