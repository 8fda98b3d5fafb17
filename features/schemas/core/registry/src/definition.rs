//! What an id stands for, and its form in JSON. Requests, answers and records share that form.

use chronik_schema::{Format, Guid};
use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::contract::{is_default, or_default};
use crate::{Metadata, RuleSet};

/// What a text takes in memory beside its bytes, with its place in a map.
pub(crate) const PART_BYTES: usize = 64;

/// A schema as it is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Definition {
    /// Its language.
    #[serde(
        rename = "schemaType",
        serialize_with = "name",
        deserialize_with = "named"
    )]
    pub format: Format,
    /// The schemas that it names.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub references: Vec<Reference>,
    /// Tags and properties.
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: Option<Metadata>,
    /// What clients do with its records.
    #[serde(skip_serializing_if = "is_default")]
    pub rule_set: Option<RuleSet>,
    /// The schema itself.
    #[serde(rename = "schema", deserialize_with = "or_default")]
    pub text: String,
}

/// A version that a schema names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// What the schema calls it: a type, a file or a URI.
    pub name: String,
    /// It lies in the context of the schema, unless it names one.
    pub subject: String,
    /// A request may have -1 for the latest.
    pub version: i32,
}

impl Definition {
    /// The same in every registry: records that name a guid can move between them.
    #[must_use]
    pub fn guid(&self) -> Guid {
        let mut md5 = Md5::new();
        self.parts(&mut |it| md5.update(it));
        Guid(md5.finalize().into())
    }

    /// About what it takes in memory. Its JSON is rarely longer.
    pub(crate) fn bytes(&self) -> usize {
        let mut bytes = size_of::<Self>();
        self.parts(&mut |it| bytes += PART_BYTES + it.len());
        bytes
    }

    fn parts(&self, take: &mut dyn FnMut(&[u8])) {
        take(self.text.as_bytes());
        for reference in &self.references {
            take(reference.name.as_bytes());
            take(reference.subject.as_bytes());
            take(&reference.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            take(&[1]);
            metadata.parts(take);
        }
        if let Some(rules) = &self.rule_set {
            take(&[1]);
            rules.parts(take);
        }
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        let properties = &self.metadata.as_ref()?.properties;
        properties.get(name).map(String::as_str)
    }
}

fn name<S: Serializer>(format: &Format, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(format.name())
}

fn named<'de, D: Deserializer<'de>>(from: D) -> Result<Format, D::Error> {
    let unknown = || serde::de::Error::custom("schemaType must be AVRO, PROTOBUF or JSON");
    match or_default::<D, String>(from)?.as_str() {
        "" => Ok(Format::Avro),
        name => Format::from_name(name).ok_or_else(unknown),
    }
}
