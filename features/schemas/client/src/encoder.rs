//! From JSON to a key or value that names its schema.

use std::str::FromStr;

use bytes::Bytes;
use chronik_client::{ClientError, ClientResult, plain};
use chronik_schema::{Format, Guid, Schema, SchemaId};

use super::{Session, parse_version_or_latest};

/// Which schema is to be written with: `latest`, a version, or `id:NUMBER`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// Of the subject; -1 is the latest.
    Version(i32),
    /// Of any subject.
    Id(SchemaId),
}

/// Writes keys or values with one schema.
#[derive(Debug)]
pub struct Encoder {
    schema: Schema,
    message: Vec<u32>,
    framing: Vec<u8>,
}

impl FromStr for Wanted {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix("id:") {
            Some(id) => parse_id(id).map(Self::Id),
            None => parse_version_or_latest(text).map(Self::Version),
        }
    }
}

impl Session<'_> {
    /// `message` names a Protobuf message other than the first.
    ///
    /// # Errors
    /// The registry does not answer or refuses, or lacks the schema, or the schema lacks the message.
    pub fn encoder(
        &mut self,
        subject: &str,
        wanted: Wanted,
        message: Option<&str>,
    ) -> ClientResult<Encoder> {
        let (id, schema) = match wanted {
            Wanted::Version(number) => {
                let version = self.version(subject, Some(number))?;
                (SchemaId::Id(version.id), self.schema(&version)?)
            }
            Wanted::Id(id) => {
                let cannot =
                    |why: &str| ClientError::cannot(format!("use schema {id}"), plain(why));
                let found = self.definition(id, subject)?;
                let (definition, subject) =
                    found.ok_or_else(|| cannot("the registry has none with this id"))?;
                let schema = self.parse(&definition, &subject)?;
                (id, schema.map_err(|it| cannot(&it.0))?)
            }
        };
        let unknown = |name| {
            ClientError::Usage(format!(
                "schema {id} has no Protobuf message {name}. See chronik schema get --id {id}"
            ))
        };
        let message = message.map_or_else(
            || Ok(vec![0]),
            |it| schema.message(it).ok_or_else(|| unknown(it)),
        )?;
        let mut framing = Vec::new();
        id.write(schema.format(), &message, &mut framing);
        Ok(Encoder {
            schema,
            message,
            framing,
        })
    }
}

impl Encoder {
    /// With `avro_json`, the text for an Avro schema is in Avro's own JSON.
    ///
    /// # Errors
    /// Where in the JSON the fault is.
    pub fn encode(&self, json: &str, avro_json: bool) -> Result<Bytes, String> {
        let mut out = self.framing.clone();
        let encoded = match avro_json && self.schema.format() == Format::Avro {
            true => self.schema.encode_avro_json(json, &mut out),
            false => self.schema.encode(&self.message, json, &mut out),
        };
        encoded
            .map(|()| out.into())
            .map_err(|it| plain(&it.to_string()).into_owned())
    }
}

/// A schema's id or guid.
///
/// # Errors
/// What was expected.
pub fn parse_id(text: &str) -> Result<SchemaId, String> {
    let id = text.parse().ok().map(SchemaId::Id);
    let id = id.or_else(|| Guid::parse(text).map(SchemaId::Guid));
    id.ok_or_else(|| "expected a number or a guid".to_owned())
}
