//! The records of the topic: keys and values in JSON, as Confluent's registry writes them.
//!
//! Compaction compares the bytes of keys, and registries spell the same key differently. [`Key::bytes`] is Confluent's spelling.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::contract::is_default;
use crate::settings::{Config, Mode};
use crate::{Definition, Version};

/// The version of the format, which Confluent calls the magic of a schema's key.
const SCHEMA_KEY_VERSION: u8 = 1;

/// One record on its way to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// JSON.
    pub key: Bytes,
    /// JSON, or none in a tombstone.
    pub value: Option<Bytes>,
}

/// What a record is about. An empty subject stands for the default context.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(String, i32),
    Config(String),
    Mode(String),
    /// Deletes all versions up to one softly.
    DeleteSubject(String),
    /// Drops the versions that are deleted softly. Only Confluent writes it.
    ClearSubject(String),
    Context(String),
    /// The highest ids, which compaction would otherwise forget. Other registries skip it.
    Ids,
}

/// All that a key may have.
#[derive(Deserialize)]
struct AnyKey {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
    chronik: Option<String>,
    /// Redpanda writes the offset that it expects. The record has lost a race if it has another.
    seq: Option<i64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SchemaValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    /// The guid, where Confluent has encrypted a part of what it was made of.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) md5: Option<String>,
    #[serde(flatten)]
    pub(crate) definition: Definition,
    #[serde(default)]
    pub(crate) deleted: bool,
}

#[derive(Serialize)]
pub(crate) struct ConfigValue<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) subject: &'a str,
    #[serde(flatten)]
    pub(crate) config: &'a Config,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ModeValue {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) subject: Option<String>,
    pub(crate) mode: Mode,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DeleteSubjectValue {
    pub(crate) subject: String,
    pub(crate) version: i32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct IdsValue {
    /// By context.
    pub(crate) highest: BTreeMap<String, i32>,
}

impl SchemaValue {
    pub(crate) fn of(version: &Version) -> Self {
        let is_stated = version.guid != version.definition.guid();
        Self {
            subject: version.subject.to_string(),
            version: version.number,
            id: version.id,
            md5: is_stated.then(|| version.guid.to_string()),
            definition: Definition::clone(&version.definition),
            deleted: version.is_deleted,
        }
    }
}

impl Key {
    /// The key, with the offset that it names. `None` for a record that says nothing about subjects.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<(Self, Option<i64>)>, String> {
        let any: AnyKey = serde_json::from_slice(bytes).map_err(|it| format!("its key: {it}"))?;
        let subject = any.subject.unwrap_or_default();
        let key = match any.keytype.as_str() {
            "SCHEMA" => Self::Schema(subject, any.version.ok_or("its key has no version")?),
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject),
            "CONTEXT" => Self::Context(any.context.ok_or("its key has no context")?),
            "NOOP" if any.chronik.as_deref() == Some("ids") => Self::Ids,
            "NOOP" | "ASSOC" => return Ok(None),
            _ => return Err("its keytype is unknown".to_owned()),
        };
        Ok(Some((key, any.seq)))
    }

    pub(crate) fn bytes(&self) -> Bytes {
        let field = |name: &str, text: &str| match text {
            "" => String::new(),
            _ => format!(r#","{name}":{}"#, Value::from(text)),
        };
        let (keytype, fields, magic) = match self {
            Self::Schema(subject, version) => {
                let fields = format!(r#"{},"version":{version}"#, field("subject", subject));
                ("SCHEMA", fields, SCHEMA_KEY_VERSION)
            }
            Self::Config(subject) => ("CONFIG", field("subject", subject), 0),
            Self::Mode(subject) => ("MODE", field("subject", subject), 0),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", field("subject", subject), 0),
            Self::ClearSubject(subject) => ("CLEAR_SUBJECT", field("subject", subject), 0),
            Self::Context(name) => {
                let fields = field("tenant", "default") + &field("context", name);
                ("CONTEXT", fields, 0)
            }
            Self::Ids => return r#"{"keytype":"NOOP","magic":0,"chronik":"ids"}"#.into(),
        };
        format!(r#"{{"keytype":"{keytype}"{fields},"magic":{magic}}}"#).into()
    }

    pub(crate) fn record(&self, value: &impl Serialize) -> Record {
        Record {
            key: self.bytes(),
            value: Some(to_json(value)),
        }
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value);
    json.expect("all maps have text as keys").into()
}
