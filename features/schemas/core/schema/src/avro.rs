//! Avro. Where the specification leaves room, Apache Avro's library for Java decides, as it does in Confluent's registry.

pub(crate) mod binary;
mod choice;
mod container;
mod decode;
mod defaults;
mod encode;
mod logical;
mod parse;
mod print;
mod resolve;
#[cfg(test)]
mod tests;
mod value_type;

use crate::json::Json;
pub use choice::Choice;
pub use container::Container;
use logical::Logical;

/// A type, with all named types that it can reach.
#[derive(Debug)]
pub(crate) struct Schema {
    root: Node,
    definitions: Vec<Definition>,
    /// The definitions that are a whole import. The text only names them.
    imported: Vec<usize>,
    /// See [`crate::Schema::has_choices`].
    pub(crate) has_choices: bool,
}

/// A type where it is used.
#[derive(Debug)]
struct Node {
    kind: Kind,
    /// A named type has this and its properties in its definition.
    logical: Option<Logical>,
    properties: Properties,
}

#[derive(Debug, PartialEq)]
enum Kind {
    Primitive(Primitive),
    Array(Box<Node>),
    Map(Box<Node>),
    /// No branch is a union.
    Union(Vec<Node>),
    /// An index of `Schema::definitions`.
    Named(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

/// A record, an enum or a fixed.
#[derive(Debug)]
struct Definition {
    name: Name,
    body: Body,
    logical: Option<Logical>,
    doc: Option<String>,
    aliases: Vec<Name>,
    properties: Properties,
}

#[derive(Debug, PartialEq)]
enum Body {
    Record {
        fields: Vec<Field>,
        /// Its type is spelled `error`.
        error: bool,
    },
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    /// So many bytes.
    Fixed(usize),
}

#[derive(Debug)]
struct Field {
    name: String,
    node: Node,
    default: Option<Json>,
    /// `None` is ascending.
    order: Option<&'static str>,
    doc: Option<String>,
    aliases: Vec<String>,
    properties: Properties,
}

/// A full name, such as `shop.Order`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Name(String);

/// The keys to which Avro's grammar gives no meaning, `logicalType` among them.
type Properties = Vec<(String, Json)>;

impl Schema {
    pub(crate) fn record_name(&self) -> Option<String> {
        self.name_of_record(&self.root)
    }

    pub(crate) fn record_name_of(&self, payload: &[u8]) -> Option<String> {
        let Kind::Union(branches) = &self.root.kind else {
            return self.record_name();
        };
        let index = usize::try_from(binary::Reader(payload).long().ok()?).ok()?;
        self.name_of_record(branches.get(index)?)
    }

    fn name_of_record(&self, node: &Node) -> Option<String> {
        let definition = self.named(node)?;
        matches!(definition.body, Body::Record { .. }).then(|| definition.name.0.clone())
    }

    #[inline]
    #[expect(clippy::indexing_slicing, reason = "the parser defines every index")]
    fn definition(&self, index: usize) -> &Definition {
        &self.definitions[index]
    }

    fn named(&self, node: &Node) -> Option<&Definition> {
        let Kind::Named(index) = node.kind else {
            return None;
        };
        Some(self.definition(index))
    }

    fn logical(&self, node: &Node) -> Option<Logical> {
        self.named(node).map_or(node.logical, |it| it.logical)
    }

    /// What tells the branches of a union apart, and wraps a value in Avro's JSON.
    fn tag(&self, node: &Node) -> &str {
        match &node.kind {
            Kind::Primitive(it) => it.name(),
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Named(index) => &self.definition(*index).name.0,
        }
    }

    /// A type in a few words, for messages.
    fn describe(&self, node: &Node) -> String {
        const MOST_BRANCHES: usize = 6;
        let tag = crate::error::shortened(self.tag(node));
        let plain = match (&node.kind, self.named(node)) {
            (Kind::Union(branches), _) => {
                let shown = branches.iter().take(MOST_BRANCHES);
                let mut words: Vec<_> = shown.map(|it| self.describe(it)).collect();
                words.extend((branches.len() > MOST_BRANCHES).then(|| "...".to_owned()));
                format!("[{}]", words.join(", "))
            }
            (_, Some(definition)) => format!("{} {tag}", definition.body.word()),
            (_, None) => tag,
        };
        match self.logical(node) {
            Some(logical) => format!("{plain} ({logical})"),
            None => plain,
        }
    }
}

impl Node {
    const fn plain(kind: Kind) -> Self {
        Self {
            kind,
            logical: None,
            properties: Vec::new(),
        }
    }

    const fn is_floating(&self) -> bool {
        matches!(
            self.kind,
            Kind::Primitive(Primitive::Float | Primitive::Double)
        )
    }
}

impl Primitive {
    fn from_name(name: &str) -> Option<Self> {
        use Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
        let all = [Null, Boolean, Int, Long, Float, Double, Bytes, String];
        all.into_iter().find(|it| it.name() == name)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
        }
    }
}

impl Body {
    const fn word(&self) -> &'static str {
        match self {
            Self::Record { error: false, .. } => "record",
            Self::Record { error: true, .. } => "error",
            Self::Enum { .. } => "enum",
            Self::Fixed(_) => "fixed",
        }
    }
}

/// A type may be defined twice, as in two imports, if values are read alike. One of the texts may be normalized.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        (&self.kind, self.logical) == (&other.kind, other.logical)
    }
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.node) == (&other.name, &other.node)
            && self.normalized_default() == other.normalized_default()
    }
}

impl Name {
    /// The name that `name` stands for within the namespace `space`, which may be empty.
    fn new(name: &str, space: &str) -> Self {
        Self(match name.rsplit_once('.').unwrap_or((space, name)) {
            ("", simple) => simple.to_owned(),
            (space, simple) => format!("{space}.{simple}"),
        })
    }

    fn space(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |it| it.0)
    }

    fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |it| it.1)
    }
}
