//! The text of a schema, as Java's `Schema.toString` gives it. Confluent stores this text, and a guid is its hash.

use std::collections::BTreeSet;

use chronik_model::IntoBTree;

use super::logical::Logical;
use super::{Body, Definition, Field, Kind, Name, Node, Properties, Schema};
use crate::error::SchemaError;
use crate::json::{Json, SchemaTexts};
use crate::schema::{MAX_SCHEMA_BYTES, Rules};
use crate::walk::MAX_DEPTH;

/// A named type with one of these names is always written with its namespace.
const TYPE_WORDS: [&str; 14] = [
    "record", "enum", "array", "map", "union", "fixed", "string", "bytes", "int", "long", "float",
    "double", "boolean", "null",
];

struct Printer<'a> {
    schema: &'a Schema,
    /// Properties and aliases are sorted.
    normalize: bool,
    /// The text is only compared: an `error` is a `record`, and the numbers in defaults have one spelling.
    is_canonical: bool,
    /// The definitions that need only their name from here on.
    known: BTreeSet<usize>,
}

impl Schema {
    pub(crate) fn text(&self) -> String {
        self.print(false).expect("the parser has printed it")
    }

    pub(crate) fn normalized(&self) -> String {
        self.print(true).expect("the parser has printed it")
    }

    pub(crate) fn identity(&self) -> Vec<u8> {
        self.text().into_bytes()
    }

    pub(crate) fn resolved(&self) -> Result<String, SchemaError> {
        let mut printer = Printer {
            schema: self,
            normalize: false,
            is_canonical: false,
            known: BTreeSet::new(),
        };
        let written_out = printer.node(&self.root, "", MAX_DEPTH);
        written_out.map(|it| it.to_string()).ok_or_else(too_deep)
    }

    pub(crate) fn canonical(&self) -> String {
        let mut printer = Printer {
            schema: self,
            normalize: true,
            is_canonical: true,
            known: BTreeSet::new(),
        };
        // With its imports it may have too many levels. Then nobody can send it written out.
        let written_out = printer.node(&self.root, "", MAX_DEPTH);
        written_out.map_or_else(|| self.normalized(), |it| it.to_string())
    }

    /// A type is written out where it is first used. So the text can be deeper and longer than what was parsed, and a
    /// registry must not store what it can not load.
    pub(super) fn check_printable(
        &self,
        rules: Rules,
        texts: &SchemaTexts,
    ) -> Result<(), SchemaError> {
        for normalize in [false]
            .into_iter()
            .chain((rules == Rules::New).then_some(true))
        {
            let text = self.print(normalize).ok_or_else(too_deep)?;
            if text.len() > MAX_SCHEMA_BYTES {
                return Err(SchemaError(format!(
                    "the schema has {} bytes as it is stored, and the limit is {MAX_SCHEMA_BYTES}",
                    text.len()
                )));
            }
            let again = texts.clone().parse(&text);
            again.map_err(|it| {
                SchemaError(format!("the schema can not be stored: {}", it.reason))
            })?;
        }
        Ok(())
    }

    /// `None` if it has too many levels.
    fn print(&self, normalize: bool) -> Option<String> {
        let mut printer = Printer {
            schema: self,
            normalize,
            is_canonical: false,
            known: self.imported.iter().copied().into_btree(),
        };
        Some(printer.node(&self.root, "", MAX_DEPTH)?.to_string())
    }
}

impl Printer<'_> {
    /// `room` counts the levels that are left.
    fn node(&mut self, node: &Node, space: &str, room: usize) -> Option<Json> {
        let mut out = vec![member("type", self.schema.tag(node))];
        match &node.kind {
            Kind::Primitive(it) if node.properties.is_empty() => return Some(it.name().into()),
            Kind::Primitive(_) => {}
            Kind::Array(it) => {
                out.push(member("items", self.node(it, space, room.checked_sub(1)?)?))
            }
            Kind::Map(it) => out.push(member(
                "values",
                self.node(it, space, room.checked_sub(1)?)?,
            )),
            Kind::Union(branches) => {
                let branches = branches.iter().map(|it| self.node(it, space, room));
                return branches.collect::<Option<_>>().map(Json::Array);
            }
            Kind::Named(index) => {
                let definition = self.schema.definition(*index);
                return match self.known.insert(*index) {
                    true => self.definition(definition, space, room),
                    false => Some(relative(&definition.name, space).into()),
                };
            }
        }
        out.extend(self.properties(&node.properties, node.logical));
        Some(Json::Object(out))
    }

    fn definition(&mut self, definition: &Definition, space: &str, room: usize) -> Option<Json> {
        let Definition { name, body, .. } = definition;
        let word = match body.word() {
            "error" if self.is_canonical => "record",
            word => word,
        };
        let mut out = vec![member("type", word), member("name", name.simple())];
        out.extend((name.space() != space).then(|| member("namespace", name.space())));
        let doc = definition.doc.as_deref();
        let doc = doc.filter(|it| !(self.normalize && it.is_empty()));
        out.extend(doc.map(|it| member("doc", it)));
        match body {
            Body::Record { fields, .. } => {
                let room = room.checked_sub(1)?;
                let fields = fields.iter().map(|it| self.field(it, name.space(), room));
                out.push(member(
                    "fields",
                    Json::Array(fields.collect::<Option<_>>()?),
                ));
            }
            Body::Enum { symbols, default } => {
                let symbols = symbols.iter().map(|it| it.as_str().into());
                out.push(member("symbols", Json::Array(symbols.collect())));
                out.extend(default.as_deref().map(|it| member("default", it)));
            }
            Body::Fixed(size) => out.push(member("size", Json::Number(size.to_string()))),
        }
        out.extend(self.properties(&definition.properties, definition.logical));
        out.extend(self.aliases(&definition.aliases, |alias| {
            match (alias.space(), name.space()) {
                // Without the dot it would be read as a name in the type's namespace.
                ("", space) if !space.is_empty() => Json::Text(format!(".{}", alias.0)),
                (_, space) => relative(alias, space).into(),
            }
        }));
        Some(Json::Object(out))
    }

    fn field(&mut self, field: &Field, space: &str, room: usize) -> Option<Json> {
        let node = self.node(&field.node, space, room)?;
        let mut out = vec![member("name", &*field.name), member("type", node)];
        out.extend(field.doc.as_deref().map(|it| member("doc", it)));
        let mut default = match self.normalize {
            true => field.normalized_default(),
            false => field.default.clone(),
        };
        if self.is_canonical {
            default.iter_mut().for_each(respell_whole_numbers);
        }
        out.extend(default.map(|it| member("default", it)));
        out.extend(field.order.map(|it| member("order", it)));
        out.extend(self.aliases(&field.aliases, |it| it.as_str().into()));
        out.extend(self.properties(&field.properties, None));
        Some(Json::Object(out))
    }

    fn aliases<T: Ord>(&self, aliases: &[T], spell: impl Fn(&T) -> Json) -> Option<(String, Json)> {
        let mut aliases: Vec<_> = aliases.iter().collect();
        if self.normalize {
            aliases.sort_unstable();
        }
        let aliases: Vec<_> = aliases.into_iter().map(spell).collect();
        (!aliases.is_empty()).then(|| member("aliases", Json::Array(aliases)))
    }

    fn properties(&self, properties: &Properties, logical: Option<Logical>) -> Properties {
        let mut properties = properties.clone();
        if self.normalize {
            let first: &[&str] = match logical {
                None => &[],
                Some(Logical::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
                Some(Logical::Decimal { .. }) => &["logicalType", "precision", "scale"],
                Some(_) => &["logicalType"],
            };
            properties.iter_mut().for_each(|it| it.1.sort_keys());
            properties.sort_by_cached_key(|(key, _)| (!first.contains(&&**key), key.clone()));
        }
        properties
    }
}

impl Field {
    pub(super) fn normalized_default(&self) -> Option<Json> {
        let mut default = self.default.clone()?;
        default.sort_keys();
        let first = match &self.node.kind {
            Kind::Union(branches) => branches.first(),
            Kind::Primitive(_) | Kind::Array(_) | Kind::Map(_) | Kind::Named(_) => Some(&self.node),
        };
        let number = default
            .as_number()
            .filter(|_| first.is_some_and(Node::is_floating));
        Some(
            number
                .and_then(|it| it.parse().ok())
                .map_or(default, java_double),
        )
    }
}

/// Spells every number as Java does, so that `1.50` and `1.5` give one schema.
pub(super) fn respell_numbers(json: &mut Json) {
    match json {
        Json::Number(text) if text == "-0" => "0".clone_into(text),
        Json::Number(text) if text.contains(['.', 'e', 'E']) => {
            *json = java_double(text.parse().unwrap_or(f64::NAN));
        }
        Json::Array(items) => items.iter_mut().for_each(respell_numbers),
        Json::Object(members) => members.iter_mut().for_each(|it| respell_numbers(&mut it.1)),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::Text(_) => {}
    }
}

/// Spells `1.0` as `1`. Confluent normalizes the default `[1]` of an array of doubles to `[1.0]`.
fn respell_whole_numbers(json: &mut Json) {
    match json {
        Json::Number(text) => {
            if let Some(whole) = crate::decimal::integer(text) {
                *text = whole.to_string();
            }
        }
        Json::Array(items) => items.iter_mut().for_each(respell_whole_numbers),
        Json::Object(members) => members
            .iter_mut()
            .for_each(|it| respell_whole_numbers(&mut it.1)),
        Json::Null | Json::Bool(_) | Json::Text(_) => {}
    }
}

/// A number as Java's `Double.toString` spells it. What JSON lacks is a string.
pub(super) fn java_double(number: f64) -> Json {
    if !number.is_finite() {
        return crate::form::not_finite(number).into();
    }
    let text = match number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        true => format!("{number:?}"),
        false => format!("{number:E}"),
    };
    Json::Number(match text.contains('.') {
        true => text,
        false => text.replace('E', ".0E"),
    })
}

fn too_deep() -> SchemaError {
    SchemaError(format!("the schema has more than {MAX_DEPTH} levels"))
}

fn relative<'a>(name: &'a Name, space: &str) -> &'a str {
    match name.space() == space && !TYPE_WORDS.contains(&name.simple()) {
        true => name.simple(),
        false => &name.0,
    }
}

fn member(key: &str, value: impl Into<Json>) -> (String, Json) {
    (key.to_owned(), value.into())
}
