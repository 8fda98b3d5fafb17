//! The schemas that records are written and read with. They are kept for one request, so rights and `latest` are current.
//! [`crate::recent`] keeps those of writes for longer, while neither can have changed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use chronik_client::{Client, ClientError};
use chronik_model::TopicName;
use chronik_model::batch::RecordView;
use chronik_registry_client::{Definition, Part, Registry, Session, Version, escaped};
use chronik_schema::framing::{KEY_HEADER, VALUE_HEADER};
use chronik_schema::json::RawJson;
use chronik_schema::{Format, Framed, Schema, SchemaId};
use serde_json::json;

use crate::Call;
use crate::refusal::{
    BAD_REQUEST, Done, FORBIDDEN, KAFKA, NO_SCHEMA, RETRIABLE, Refusal, TOO_LARGE, WRONG_SCHEMA,
};

/// At so many schemas in one request, all are forgotten.
const MAX_KEPT: usize = 32;
/// Of a key or value with a schema. Its tree takes many times as much.
const MAX_JSON_BYTES: usize = 1 << 20;
/// JSON can name no Protobuf message, so it is the first of its file.
const FIRST_MESSAGE: [u32; 1] = [0];

/// How a request names a schema. With nothing set, it is the latest of the topic's subject.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Choice {
    pub(crate) format: Option<Format>,
    pub(crate) subject: Option<String>,
    pub(crate) strategy: Strategy,
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
    /// It is registered, unless the subject has it.
    pub(crate) text: Option<String>,
}

/// What a subject is named after.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Strategy {
    #[default]
    Topic,
    Record,
    TopicAndRecord,
}

/// A version of a subject, to write with.
#[derive(Debug)]
pub(crate) struct Chosen {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    pub(crate) schema: Schema,
    /// Of its text, and of all that it refers to.
    pub(crate) text_bytes: usize,
}

/// A schema with its [`Chosen::text_bytes`].
type Parsed = (Schema, usize);

/// What one request has asked of the registry, failures included.
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    chosen: BTreeMap<(Part, Choice), Done<Arc<Chosen>>>,
    /// By subject, which gives an id its context.
    met: BTreeMap<(String, SchemaId), Done<Rc<Schema>>>,
}

impl Schemas {
    /// All calls name the same topic.
    pub(crate) fn choose(
        &mut self,
        call: &mut Call<'_>,
        (topic, part): (&TopicName, Part),
        choice: Choice,
    ) -> Done<Arc<Chosen>> {
        if self.chosen.len() >= MAX_KEPT {
            self.chosen.clear();
        }
        let chosen = self.chosen.entry((part, choice));
        let find =
            |(_, choice): &(Part, Choice)| call.schema_to_write((topic, part), choice.clone());
        chosen.or_insert_with_key(find).clone()
    }

    /// Appends a key or value that is not null to `out`, in its format's own JSON.
    pub(crate) fn decode(
        &mut self,
        client: &mut Client,
        (topic, part): (&TopicName, Part),
        record: &RecordView<'_>,
        out: &mut Vec<u8>,
    ) -> Done<()> {
        let (data, name) = match part {
            Part::Key => (record.key, KEY_HEADER),
            Part::Value => (record.value, VALUE_HEADER),
        };
        let headers = record.headers.filter(|it| it.key == name.as_bytes());
        let framed = Framed::find(headers.last().and_then(|it| it.value), data.unwrap_or(&[]));
        let framed = framed.ok_or_else(|| Refusal::new(KAFKA, "it names no schema"))?;
        if self.met.len() >= MAX_KEPT {
            self.met.clear();
        }
        let find = |(subject, id): &(String, SchemaId)| {
            let registry = Registry::default();
            let found = by_id(&mut registry.through(client), *id, subject);
            found.map(|it| Rc::new(it.1.0))
        };
        let schema = self.met.entry((part.subject(topic), framed.id()));
        let schema = schema.or_insert_with_key(find).clone()?;
        let body = framed.lenient_body(&schema);
        let decoded = body.and_then(|it| schema.decode_native(&it.message, it.payload, out));
        let misfit = |why| format!("it does not fit schema {}: {why}", framed.id());
        decoded.map_err(|why| Refusal::new(KAFKA, misfit(why)))
    }
}

impl Choice {
    /// Asks the registry.
    pub(crate) fn find(&self, client: &mut Client, topic: &TopicName, part: Part) -> Done<Chosen> {
        let registry = Registry::default();
        let session = &mut registry.through(client);
        let bad = |why| Err(Refusal::new(BAD_REQUEST, why));
        let usual = self.subject.clone().unwrap_or_else(|| part.subject(topic));
        let (definition, schema) = match (&self.text, self.id, self.version) {
            (None, Some(id), None) => by_id(session, SchemaId::Id(id), &usual)?,
            (Some(text), None, None) => {
                let Some(format) = self.format else {
                    return bad("a schema needs the type AVRO, PROTOBUF or JSONSCHEMA");
                };
                let definition = Definition {
                    schema_type: Some(format.name().to_owned()),
                    schema: text.clone(),
                    ..Definition::default()
                };
                let schema = parse(session, &definition, &usual)?;
                (definition, schema)
            }
            (None, None, _) if self.subject.is_none() && self.strategy != Strategy::Topic => {
                return bad("a subject that is named after the record needs schema or schema_id");
            }
            (None, None, number) => {
                let version = session.version(&usual, number);
                let version = version.map_err(|it| refusal(session, it))?;
                let schema = parse(session, &version.definition, &version.subject)?;
                return self.checked(version, schema);
            }
            _ => return bad("give only one of a schema, its id and its version"),
        };
        let subject = match (self.strategy, schema.0.record_name(&FIRST_MESSAGE)) {
            (strategy, _) if strategy == Strategy::Topic || self.subject.is_some() => usual,
            (_, None) => return bad("the schema has no name that a subject could be named after"),
            (Strategy::Record, Some(name)) => name,
            (Strategy::Topic | Strategy::TopicAndRecord, Some(name)) => format!("{topic}-{name}"),
        };
        let version = match self.id {
            None => session.register(&subject, &definition, false),
            Some(id) => {
                let path = format!("/subjects/{}", escaped(&subject));
                let what = format!("find schema {id} among the versions of {subject}");
                let found = session.call("POST", &path, Some(&json!(definition)), &what);
                found.and_then(|it| Ok(Version { id, ..it.json()? }))
            }
        };
        self.checked(version.map_err(|it| refusal(session, it))?, schema)
    }

    fn checked(&self, version: Version, (schema, text_bytes): Parsed) -> Done<Chosen> {
        let (id, format) = (version.id, schema.format());
        if let Some(wanted) = self.format.filter(|it| *it != format) {
            let why = format!("schema {id} is {}, not {}", format.name(), wanted.name());
            return Err(Refusal::new(WRONG_SCHEMA, why));
        }
        Ok(Chosen {
            subject: version.subject,
            version: version.version,
            id,
            schema,
            text_bytes,
        })
    }
}

impl Chosen {
    /// The framing and the payload for `data`, which is in the format's own JSON.
    pub(crate) fn encode(&self, data: RawJson<'_>) -> Done<Vec<u8>> {
        let (json, format, mut out) = (data.as_str(), self.schema.format(), Vec::new());
        if json.len() > MAX_JSON_BYTES {
            let why = format!("JSON with a schema may have {MAX_JSON_BYTES} bytes");
            return Err(Refusal::new(TOO_LARGE, why));
        }
        SchemaId::Id(self.id).write(format, &FIRST_MESSAGE, &mut out);
        let encoded = match format {
            Format::Avro => self.schema.encode_avro_json(json, &mut out),
            Format::Protobuf | Format::Json => self.schema.encode(&FIRST_MESSAGE, json, &mut out),
        };
        let misfit = |why| format!("it does not fit schema {}: {why}", self.id);
        encoded.map_err(|why| Refusal::new(BAD_REQUEST, misfit(why)))?;
        Ok(out)
    }
}

fn by_id(session: &mut Session<'_>, id: SchemaId, subject: &str) -> Done<(Definition, Parsed)> {
    let found = session.definition(id, subject);
    let found = found.map_err(|it| refusal(session, it))?;
    let missing = || Refusal::new(NO_SCHEMA, format!("the registry has no schema {id}"));
    let (definition, subject) = found.ok_or_else(missing)?;
    let schema = parse(session, &definition, &subject)?;
    Ok((definition, schema))
}

fn parse(session: &mut Session<'_>, definition: &Definition, subject: &str) -> Done<Parsed> {
    let parsed = session.parse_and_measure(definition, subject);
    let parsed = parsed.map_err(|it| refusal(session, it))?;
    parsed.map_err(|why| Refusal::new(WRONG_SCHEMA, format!("the schema is wrong: {why}")))
}

/// Of the last call of `session`.
fn refusal(session: &Session<'_>, error: ClientError) -> Refusal {
    let refusal = Refusal::from(error);
    let code = match session.last_status() {
        None => refusal.code,
        Some(403) => FORBIDDEN,
        Some(429 | 500 | 502..) => RETRIABLE,
        Some(_) => NO_SCHEMA,
    };
    Refusal { code, ..refusal }
}
