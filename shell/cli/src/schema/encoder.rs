//! `produce --schema`: from JSON to a key or value that names its schema.

use std::path::PathBuf;

use bytes::Bytes;
use chronik_client::registry::{Part, Session};
use chronik_client::{Client, ClientError, ClientResult, plain};
use chronik_model::TopicName;
use chronik_schema::{Format, Schema, SchemaId};
use clap::Args;

use super::args::{RegistryArgs, parse_id, parse_version};
use super::file;
use crate::args::GlobalArgs;

/// The options of `produce` that make records of JSON.
#[derive(Debug, Clone, Args)]
#[command(group = clap::ArgGroup::new("schemas").multiple(true))]
pub struct EncodeArgs {
    /// Values are JSON, to be written with this schema: `latest` or a version of the subject TOPIC-value, `id:NUMBER`,
    /// or a file, which is registered there.
    #[arg(long, group = "schemas", value_name = "SCHEMA", value_parser = parse_choice)]
    schema: Option<Choice>,
    /// The same for keys, with the subject TOPIC-key.
    #[arg(long, group = "schemas", value_name = "SCHEMA", value_parser = parse_choice)]
    key_schema: Option<Choice>,
    /// Protobuf message of the values [default: the first].
    #[arg(long, requires = "schema", value_name = "NAME")]
    message: Option<String>,
    /// Protobuf message of the keys [default: the first].
    #[arg(long, requires = "key_schema", value_name = "NAME")]
    key_message: Option<String>,
    /// The input is Avro's own JSON, in which bytes are characters and not base64.
    #[arg(long, requires = "schemas")]
    avro_json: bool,
    #[command(flatten)]
    registry: RegistryArgs,
}

#[derive(Debug, Clone)]
enum Choice {
    /// `None` is the latest.
    Version(Option<i32>),
    Id(SchemaId),
    File(PathBuf),
}

/// Writes keys or values with one schema.
#[derive(Debug)]
pub(crate) struct Encoder {
    schema: Schema,
    message: Vec<u32>,
    framing: Vec<u8>,
    avro_json: bool,
}

impl EncodeArgs {
    /// Whether keys have a schema.
    pub(crate) const fn encodes_keys(&self) -> bool {
        self.key_schema.is_some()
    }

    /// The encoders of keys and of values.
    pub(crate) fn encoders(
        &self,
        topic: &TopicName,
        client: &mut Client,
        globals: &GlobalArgs,
    ) -> ClientResult<[Option<Encoder>; 2]> {
        if self.schema.is_none() && self.key_schema.is_none() {
            return Ok([None, None]);
        }
        let registry = self.registry.open(globals)?;
        let mut session = registry.through(client);
        let mut encoder = |part: Part, choice: &Option<Choice>, message: &Option<String>| {
            let Some(choice) = choice else {
                return Ok(None);
            };
            let (id, schema) = choice.find(&mut session, &part.subject(topic))?;
            Encoder::new(id, schema, message.as_deref(), self.avro_json).map(Some)
        };
        let key = encoder(Part::Key, &self.key_schema, &self.key_message)?;
        Ok([key, encoder(Part::Value, &self.schema, &self.message)?])
    }
}

impl Choice {
    fn find(&self, session: &mut Session<'_>, subject: &str) -> ClientResult<(SchemaId, Schema)> {
        let version = match self {
            Self::Version(number) => session.version(subject, *number)?,
            Self::File(path) => session.register(subject, &file::read(path, None, &[])?, false)?,
            Self::Id(id) => {
                let cannot =
                    |why: &str| ClientError::cannot(format!("use schema {id}"), plain(why));
                let found = session.definition(*id, subject)?;
                let (definition, subject) =
                    found.ok_or_else(|| cannot("the registry has none with this id"))?;
                return Ok((
                    *id,
                    session
                        .parse(&definition, &subject)?
                        .map_err(|it| cannot(&it.0))?,
                ));
            }
        };
        Ok((SchemaId::Id(version.id), session.schema(&version)?))
    }
}

impl Encoder {
    fn new(
        id: SchemaId,
        schema: Schema,
        message: Option<&str>,
        avro_json: bool,
    ) -> ClientResult<Self> {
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
        Ok(Self {
            avro_json: avro_json && schema.format() == Format::Avro,
            schema,
            message,
            framing,
        })
    }

    /// The error says where in the JSON the fault is.
    pub(crate) fn encode(&self, json: &[u8]) -> Result<Bytes, String> {
        let json = str::from_utf8(json).map_err(|error| error.to_string())?;
        let mut out = self.framing.clone();
        let encoded = match self.avro_json {
            true => self.schema.encode_avro_json(json, &mut out),
            false => self.schema.encode(&self.message, json, &mut out),
        };
        encoded
            .map(|()| out.into())
            .map_err(|it| plain(&it.to_string()).into_owned())
    }
}

fn parse_choice(text: &str) -> Result<Choice, String> {
    match text.strip_prefix("id:") {
        Some(id) => parse_id(id).map(Choice::Id),
        None if text == "latest" => Ok(Choice::Version(None)),
        None if text.bytes().all(|it| it.is_ascii_digit()) => {
            parse_version(text).map(|it| Choice::Version(Some(it)))
        }
        None if text == "-" => Err("standard input has the records: name a file".to_owned()),
        None => Ok(Choice::File(text.into())),
    }
}
