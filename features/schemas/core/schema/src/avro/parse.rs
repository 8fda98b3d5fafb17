//! From the text of a schema and of its imports to types.

use std::collections::{BTreeMap, BTreeSet};

use super::choice::is_choice;
use super::logical::Logical;
use super::{Body, Definition, Field, Kind, Name, Node, Primitive, Properties, Schema};
use crate::error::{PayloadError, SchemaError, shortened};
use crate::json::{Json, SchemaTexts, Syntax};
use crate::schema::{Import, Rules};
use crate::walk::MAX_DEPTH;

/// The most bytes in all full names that a schema spells or implies. Each short name repeats its namespace.
const MAX_NAME_BYTES: usize = 2 << 20;
const TYPE_KEYS: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

/// A payload's error has what this one needs: a reason, and a path that grows on the way up.
type Parsed<T> = Result<T, PayloadError>;

struct Parser {
    rules: Rules,
    texts: SchemaTexts,
    /// The index of each name that was used or defined.
    indexes: BTreeMap<Name, usize>,
    /// The definitions that have ended. A name may be used before.
    definitions: BTreeMap<usize, Definition>,
    name_bytes: usize,
    has_choices: bool,
}

/// Where a type stands.
#[derive(Clone, Copy)]
struct Place<'a> {
    space: &'a str,
    depth: usize,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        imports: &[Import<'_>],
        rules: Rules,
    ) -> Result<Self, SchemaError> {
        let mut parser = Parser {
            rules: Rules::Stored,
            texts: SchemaTexts::new(Syntax::Comments),
            indexes: BTreeMap::new(),
            definitions: BTreeMap::new(),
            name_bytes: 0,
            has_choices: false,
        };
        let mut imported = Vec::new();
        for import in imports {
            let root = parser.document(import.text).map_err(|error| {
                SchemaError(format!(
                    "in the reference {}: {error}",
                    shortened(import.name)
                ))
            })?;
            if let Kind::Named(index) = root.kind {
                imported.push(index);
            }
        }
        let (first_own, after_imports) = (parser.indexes.len(), parser.texts.clone());
        parser.rules = rules;
        let root = parser.document(text)?;
        let schema = Self {
            root,
            has_choices: parser.has_choices,
            definitions: parser.finish()?,
            imported,
        };
        if rules == Rules::New {
            schema.check_defaults(first_own)?;
        }
        schema.check_printable(rules, &after_imports)?;
        Ok(schema)
    }
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<Node, SchemaError> {
        let mut json = self
            .texts
            .parse(text)
            .map_err(|error| SchemaError(format!("the schema is {error}")))?;
        super::print::respell_numbers(&mut json);
        let top = Place {
            space: "",
            depth: 0,
        };
        self.node(&json, top).map_err(|error| {
            let name = json.get("name").and_then(Json::as_str);
            SchemaError(match name.filter(|_| !error.path().is_empty()) {
                Some(name) => error.in_field(name).to_string(),
                None => error.to_string(),
            })
        })
    }

    fn finish(self) -> Result<Vec<Definition>, SchemaError> {
        let mut names = self.indexes.iter();
        match names.find(|(_, index)| !self.definitions.contains_key(index)) {
            Some((name, _)) => Err(SchemaError(format!(
                "the type {} is not defined; define it, or add a reference to its subject",
                shortened(&name.0)
            ))),
            None => Ok(self.definitions.into_values().collect()),
        }
    }

    fn node(&mut self, json: &Json, place: Place<'_>) -> Parsed<Node> {
        let word = match json {
            Json::Text(name) => return self.reference(name, place),
            Json::Array(branches) => return self.union(branches, place),
            Json::Object(_) => text_of(json, "type", "a type")?,
            Json::Null | Json::Bool(_) | Json::Number(_) => {
                let found = json.quoted();
                return fail(format!(
                    "{found} is no type; write a name in quotes, such as \"null\""
                ));
            }
        };
        let mut part = |key: &str| match json.get(key) {
            Some(part) => self.node(part, place.inside(place.space)?).map(Box::new),
            None => fail(format!("the {word} needs \"{key}\"")),
        };
        let (kind, logical) = match (word, Primitive::from_name(word)) {
            (_, Some(it)) => (Kind::Primitive(it), Logical::of_primitive(it, json)),
            ("array", _) => (Kind::Array(part("items")?), None),
            ("map", _) => (Kind::Map(part("values")?), None),
            ("record" | "error" | "enum" | "fixed", _) => return self.define(word, json, place),
            (name, _) => return self.reference(name, place),
        };
        Ok(Node {
            kind,
            logical,
            properties: properties(json, |key| TYPE_KEYS.contains(&key)),
        })
    }

    fn reference(&mut self, word: &str, place: Place<'_>) -> Parsed<Node> {
        if let Some(primitive) = Primitive::from_name(word) {
            return Ok(Node::plain(Kind::Primitive(primitive)));
        }
        let name = self.name(word, place.space)?;
        // A type without a namespace can be named in no other way.
        let known = self.indexes.get(&name);
        let known = known
            .or_else(|| self.indexes.get(&Name(word.to_owned())))
            .copied();
        Ok(Node::plain(Kind::Named(
            known.unwrap_or_else(|| self.index(name)),
        )))
    }

    fn union(&mut self, branches: &[Json], place: Place<'_>) -> Parsed<Node> {
        let (mut nodes, mut seen) = (Vec::new(), BTreeSet::new());
        for json in branches {
            if json.as_array().is_some() {
                return fail("a union can not be a branch of a union");
            }
            let node = self.node(json, place)?;
            let tag = match node.kind {
                Kind::Primitive(it) => Ok(it.name()),
                Kind::Array(_) => Ok("array"),
                Kind::Map(_) | Kind::Union(_) => Ok("map"),
                Kind::Named(index) => Err(index),
            };
            if !seen.insert(tag) {
                let name = json.get("name").unwrap_or(json).as_str();
                let name = shortened(tag.ok().or(name).unwrap_or("one type"));
                return fail(format!("a union has {name} twice"));
            }
            nodes.push(node);
        }
        self.has_choices |= is_choice(&nodes);
        Ok(Node::plain(Kind::Union(nodes)))
    }

    fn define(&mut self, word: &str, json: &Json, place: Place<'_>) -> Parsed<Node> {
        let space = json.get("namespace").and_then(Json::as_str);
        let spelled = text_of(json, "name", &format!("the {word}"))?;
        let name = self.name(spelled, space.unwrap_or(place.space))?;
        name.0.split('.').try_for_each(|it| self.check_name(it))?;
        if Primitive::from_name(&name.0).is_some() {
            return fail(format!("the {word} can not have the name {}", name.0));
        }
        let index = self.index(name.clone());
        let (body, logical) = match word {
            "enum" => (self.symbols(json)?, None),
            "fixed" => {
                let bytes = size(json)?;
                (Body::Fixed(bytes), Logical::of_fixed(bytes, json))
            }
            _ => {
                let fields = self.fields(json, place.inside(name.space())?)?;
                let error = word == "error";
                (Body::Record { fields, error }, None)
            }
        };
        let aliases = aliases(json)?.into_iter();
        let aliases = aliases.map(|it| self.name(it, name.space()));
        let is_known = |key: &str| TYPE_KEYS.contains(&key) || (word, key) == ("enum", "default");
        let definition = Definition {
            aliases: distinct(aliases.collect::<Parsed<_>>()?),
            name,
            body,
            logical,
            doc: doc(json),
            properties: properties(json, is_known),
        };
        match self.definitions.get(&index) {
            None => drop(self.definitions.insert(index, definition)),
            Some(first) if (&first.body, first.logical) == (&definition.body, logical) => {}
            Some(first) => {
                let name = shortened(&first.name.0);
                return fail(format!(
                    "the type {name} is defined twice, in different ways"
                ));
            }
        }
        Ok(Node::plain(Kind::Named(index)))
    }

    fn fields(&mut self, record: &Json, place: Place<'_>) -> Parsed<Vec<Field>> {
        let Some(list) = record.get("fields").and_then(Json::as_array) else {
            return fail("the record needs an array \"fields\"");
        };
        let (mut fields, mut seen) = (Vec::new(), BTreeSet::new());
        for json in list {
            let name = text_of(json, "name", "a field")?;
            if !seen.insert(name) {
                return fail(format!(
                    "the record has the field {} twice",
                    shortened(name)
                ));
            }
            fields.push(
                self.field(name, json, place)
                    .map_err(|it| it.in_field(name))?,
            );
        }
        Ok(fields)
    }

    fn field(&mut self, name: &str, json: &Json, place: Place<'_>) -> Parsed<Field> {
        self.check_name(name)?;
        let node = match json.get("type") {
            Some(Json::Text(word))
                if matches!(&**word, "record" | "enum" | "array" | "map" | "fixed")
                    && !self.indexes.contains_key(&Name::new(word, place.space)) =>
            {
                return fail(format!("write \"type\": {{\"type\": \"{word}\", ...}}"));
            }
            Some(json) => self.node(json, place)?,
            None => return fail("the field needs \"type\""),
        };
        let order = json.get("order").map(|it| it.as_str().unwrap_or_default());
        let order = match order.map(str::to_ascii_lowercase).as_deref() {
            Some("descending") => Some("descending"),
            Some("ignore") => Some("ignore"),
            None | Some("ascending") => None,
            Some(_) if self.rules == Rules::Stored => None,
            Some(_) => return fail("\"order\" must be ascending, descending or ignore"),
        };
        let default = json.get("default").map(|default| {
            let number = default.as_str().filter(|_| node.is_floating());
            let number = number.and_then(super::encode::parse_float);
            number.map_or_else(|| default.clone(), super::print::java_double)
        });
        Ok(Field {
            name: name.to_owned(),
            node,
            default,
            order,
            doc: doc(json),
            aliases: distinct(aliases(json)?)
                .into_iter()
                .map(str::to_owned)
                .collect(),
            properties: properties(json, |key| FIELD_KEYS.contains(&key)),
        })
    }

    fn symbols(&self, json: &Json) -> Parsed<Body> {
        let Some(symbols) = json.get("symbols").and_then(texts) else {
            return fail("the enum needs an array of strings \"symbols\"");
        };
        let mut seen = BTreeSet::new();
        for symbol in &symbols {
            self.check_name(symbol)?;
            if !seen.insert(symbol) {
                return fail(format!(
                    "the enum has the symbol {} twice",
                    shortened(symbol)
                ));
            }
        }
        let default = json.get("default").and_then(Json::as_str);
        if let Some(default) = default.filter(|it| !seen.contains(it) && self.rules == Rules::New) {
            return fail(format!(
                "the enum's default {} is none of its symbols",
                shortened(default)
            ));
        }
        Ok(Body::Enum {
            symbols: symbols.into_iter().map(str::to_owned).collect(),
            default: default.map(str::to_owned),
        })
    }

    fn name(&mut self, name: &str, space: &str) -> Parsed<Name> {
        let name = Name::new(name, space);
        self.name_bytes += name.0.len();
        if self.name_bytes > MAX_NAME_BYTES {
            return fail(format!(
                "the full names have more than {MAX_NAME_BYTES} bytes together"
            ));
        }
        Ok(name)
    }

    fn index(&mut self, name: Name) -> usize {
        let next = self.indexes.len();
        *self.indexes.entry(name).or_insert(next)
    }

    fn check_name(&self, name: &str) -> Parsed<()> {
        let valid = name.starts_with(|it: char| !it.is_ascii_digit())
            && name
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'_');
        if valid || self.rules == Rules::Stored {
            return Ok(());
        }
        fail(format!(
            "\"{}\" is no name in Avro; use A-Z, a-z, 0-9 and _, and no digit first",
            shortened(name)
        ))
    }
}

impl Place<'_> {
    fn inside(self, space: &str) -> Parsed<Place<'_>> {
        if self.depth >= MAX_DEPTH {
            return fail(format!("the schema has more than {MAX_DEPTH} levels"));
        }
        let depth = self.depth + 1;
        Ok(Place { space, depth })
    }
}

fn fail<T>(reason: impl Into<String>) -> Parsed<T> {
    Err(PayloadError::new(reason))
}

fn text_of<'a>(json: &'a Json, key: &str, owner: &str) -> Parsed<&'a str> {
    let text = json.get(key).and_then(Json::as_str);
    text.map_or_else(|| fail(format!("{owner} needs a string \"{key}\"")), Ok)
}

fn texts(json: &Json) -> Option<Vec<&str>> {
    json.as_array()?.iter().map(Json::as_str).collect()
}

fn aliases(json: &Json) -> Parsed<Vec<&str>> {
    let aliases = json.get("aliases").map_or_else(|| Some(Vec::new()), texts);
    aliases.map_or_else(|| fail("\"aliases\" must be an array of strings"), Ok)
}

fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|it| seen.insert(it.clone()));
    items
}

fn size(json: &Json) -> Parsed<usize> {
    let size = json.get("size").and_then(Json::as_number);
    let size = size.and_then(|it| usize::try_from(it.parse::<i32>().ok()?).ok());
    size.map_or_else(
        || fail("the fixed needs a \"size\" from 0 to 2147483647"),
        Ok,
    )
}

fn doc(json: &Json) -> Option<String> {
    json.get("doc")?.as_str().map(str::to_owned)
}

fn properties(json: &Json, is_known: impl Fn(&str) -> bool) -> Properties {
    let members = json.as_object().unwrap_or_default().iter();
    members.filter(|(key, _)| !is_known(key)).cloned().collect()
}
