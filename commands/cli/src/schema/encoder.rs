//! `produce --schema`: its options, and the lines that it takes.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use chronik_client::{Client, ClientError, ClientResult, plain};
use chronik_model::TopicName;
use chronik_registry_client::{self as registry, Part, Session, Wanted};
use clap::Args;

use super::args::RegistryArgs;
use super::file;
use crate::args::GlobalArgs;
use crate::output::warn;
use crate::text;

const FIRST_SCHEMA: &str = ". Name a file with the first schema in place of latest";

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
    Registered(Wanted),
    File(PathBuf),
}

/// Writes keys or values with one schema.
#[derive(Debug)]
pub(crate) struct Encoder {
    encoder: registry::Encoder,
    avro_json: bool,
}

impl EncodeArgs {
    /// Whether keys have a schema.
    pub(crate) const fn encodes_keys(&self) -> bool {
        self.key_schema.is_some()
    }

    /// Whether keys or values have one.
    pub(crate) const fn encodes(&self) -> bool {
        self.schema.is_some() || self.encodes_keys()
    }

    /// The encoders of keys and of values.
    pub(crate) fn encoders(
        &self,
        topic: &TopicName,
        client: &mut Client,
        globals: &GlobalArgs,
    ) -> ClientResult<[Option<Encoder>; 2]> {
        if !self.encodes() {
            let why = "--registry needs --schema or --key-schema: without them the JSON is written as text";
            return match self.registry.registry {
                Some(_) => Err(ClientError::Usage(why.to_owned())),
                None => Ok([None, None]),
            };
        }
        let registry = self.registry.open(globals)?;
        let mut session = registry.through(client);
        let mut encoder = |part: Part, choice: &Option<Choice>, message: &Option<String>| {
            let Some(choice) = choice else {
                return Ok(None);
            };
            let (subject, message) = (part.subject(topic), message.as_deref());
            let wanted = match choice {
                Choice::Registered(wanted) => *wanted,
                Choice::File(path) => register(&mut session, &subject, path, message)?,
            };
            let found = session.encoder(&subject, wanted, message);
            let encoder = found.map_err(|error| match (session.last_status(), wanted) {
                (Some(404), Wanted::Version(-1)) => error.advising(FIRST_SCHEMA),
                _ => error,
            })?;
            let avro_json = self.avro_json;
            ClientResult::Ok(Some(Encoder { encoder, avro_json }))
        };
        let key = encoder(Part::Key, &self.key_schema, &self.key_message)?;
        Ok([key, encoder(Part::Value, &self.schema, &self.message)?])
    }
}

impl Encoder {
    /// The error says where in the JSON the fault is.
    pub(crate) fn encode(&self, json: &[u8]) -> Result<Bytes, String> {
        let json = text::checked(json).map_err(|it| it.1)?;
        self.encoder.encode(json, self.avro_json).map_err(|why| {
            match json.trim_end().ends_with(['{', '[', ',']) {
                true => format!("{why}. Put each value on one line, as jq -c does"),
                false => why,
            }
        })
    }
}

/// A file that can not be written with is not registered.
fn register(
    session: &mut Session<'_>,
    subject: &str,
    path: &Path,
    message: Option<&str>,
) -> ClientResult<Wanted> {
    let advice = "Register it with chronik schema create, which takes --type and --reference, and then use --schema latest";
    let definition = file::read(path, None, &[], advice)?;
    let wrong = |why: String| ClientError::Usage(format!("cannot use {}: {why}", path.display()));
    let schema = session.parse(&definition, subject)?;
    let schema = schema.map_err(|it| wrong(format!("{}. {advice}", plain(&it.0))))?;
    if let Some(name) = message.filter(|it| schema.message(it).is_none()) {
        return Err(wrong(format!("it has no Protobuf message {name}")));
    }
    let created = session.create(subject, &definition, false)?;
    created.warnings.iter().for_each(|it| warn(it));
    Ok(Wanted::Version(created.version.version))
}

fn parse_choice(text: &str) -> Result<Choice, String> {
    let is_no_file = text.starts_with("id:") || text.bytes().all(|it| it.is_ascii_digit());
    match text.parse() {
        Ok(wanted) => Ok(Choice::Registered(wanted)),
        Err(why) if is_no_file => Err(why),
        Err(_) if text == "-" => Err("standard input has the records: name a file".to_owned()),
        Err(_) => Ok(Choice::File(text.into())),
    }
}
