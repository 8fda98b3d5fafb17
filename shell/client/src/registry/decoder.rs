//! Keys and values of one topic as JSON. The registry is first asked when a record looks as if it named a schema.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_model::TopicName;
use chronik_model::batch::RecordView;
use chronik_schema::framing::{KEY_HEADER, VALUE_HEADER};
use chronik_schema::{Framed, Schema, SchemaId};
use clap::ValueEnum;
use serde_json::{Value, json};

use super::{Registry, escaped};
use crate::client::Client;
use crate::error::ClientResult;

/// After so long, a subject or schema that was missing is asked for again.
const MISS_TIME: Duration = Duration::from_secs(1);
/// Bytes that only look like framing name any number of schemas. At so many, all are forgotten.
const MAX_SCHEMAS: usize = 1_000;

/// Whether keys and values that name a schema are decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Decode {
    /// Always.
    True,
    /// Never.
    False,
    /// If the subject TOPIC-value or TOPIC-key exists, or the schema is named in a header.
    Auto,
}

/// One half of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Its key.
    Key,
    /// Its value.
    Value,
}

/// A key or value that names a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// Its `id` or `guid`. If the registry has it, also its `type`, and the `name` of the record or message.
    pub schema: Value,
    /// One line of JSON, or why the bytes stay bytes.
    pub json: Result<String, String>,
}

/// Decodes the records of one topic, and keeps the schemas that it has met.
#[derive(Debug)]
pub struct Decoder {
    registry: Registry,
    topic: TopicName,
    decode: Decode,
    subjects: BTreeMap<Part, Known<()>>,
    /// An id may have another schema in the context of the other part.
    schemas: BTreeMap<(Part, SchemaId), Known<Result<Schema, String>>>,
}

#[derive(Debug)]
enum Known<T> {
    Found(T),
    MissingAt(Instant),
}

impl Decoder {
    /// Nothing is asked yet.
    #[must_use]
    pub const fn new(registry: Registry, topic: TopicName, decode: Decode) -> Self {
        Self {
            registry,
            topic,
            decode,
            subjects: BTreeMap::new(),
            schemas: BTreeMap::new(),
        }
    }

    /// `None` for a null, and for bytes that are not meant to be decoded.
    ///
    /// # Errors
    /// The registry does not answer, or refuses.
    pub fn decode(
        &mut self,
        client: &mut Client,
        record: &RecordView<'_>,
        part: Part,
    ) -> ClientResult<Option<Decoded>> {
        let (data, header) = match part {
            Part::Key => (record.key, KEY_HEADER),
            Part::Value => (record.value, VALUE_HEADER),
        };
        let named = record
            .headers
            .into_iter()
            .filter(|it| it.key == header.as_bytes());
        let header = named.last().and_then(|it| it.value);
        let Some(framed) = data.and_then(|it| Framed::find(header, it)) else {
            return Ok(None);
        };
        let is_wanted = match self.decode {
            Decode::True => true,
            Decode::False => false,
            Decode::Auto => {
                self.has_registry(client)?
                    && (header.is_some() || self.has_subject(client, part)?)
            }
        };
        if !is_wanted {
            return Ok(None);
        }
        let mut about = match framed.id() {
            SchemaId::Id(id) => json!({"id": id}),
            SchemaId::Guid(guid) => json!({"guid": guid.to_string()}),
        };
        let json = match self.schema(client, part, framed.id())? {
            Known::Found(Ok(schema)) => decode(schema, &framed, &mut about),
            Known::Found(Err(fault)) => {
                Err(format!("schema {} can not be used: {fault}", framed.id()))
            }
            Known::MissingAt(_) => Err(format!("the registry has no schema {}", framed.id())),
        };
        Ok(Some(Decoded {
            schema: about,
            json,
        }))
    }

    /// To have none is no failure. It is asked only until the registry has answered something else.
    fn has_registry(&mut self, client: &mut Client) -> ClientResult<bool> {
        if self.subjects.is_empty()
            && self.schemas.is_empty()
            && !self.registry.through(client).exists()?
        {
            self.decode = Decode::False;
        }
        Ok(self.decode != Decode::False)
    }

    fn has_subject(&mut self, client: &mut Client, part: Part) -> ClientResult<bool> {
        if self.subjects.get(&part).is_none_or(Known::is_stale) {
            let subject = part.subject(&self.topic);
            let path = format!(
                "/subjects/{}/versions/latest?deleted=true",
                escaped(&subject)
            );
            let answer = self
                .registry
                .through(client)
                .get(&path, &format!("read the subject {subject}"))?;
            self.subjects
                .insert(part, Known::of(answer.found::<Value>()?.map(drop)));
        }
        Ok(matches!(self.subjects.get(&part), Some(Known::Found(()))))
    }

    fn schema(
        &mut self,
        client: &mut Client,
        part: Part,
        id: SchemaId,
    ) -> ClientResult<&Known<Result<Schema, String>>> {
        if self.schemas.get(&(part, id)).is_none_or(Known::is_stale) {
            let mut session = self.registry.through(client);
            let found = session.definition(id, &part.subject(&self.topic))?;
            let parsed = found.map(|(definition, subject)| session.parse(&definition, &subject));
            let parsed = parsed.transpose()?.map(|it| it.map_err(|fault| fault.0));
            if self.schemas.len() >= MAX_SCHEMAS {
                self.schemas.clear();
            }
            self.schemas.insert((part, id), Known::of(parsed));
        }
        Ok(&self.schemas[&(part, id)])
    }
}

impl Part {
    /// `key` or `value`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The subject that serializers use for it, unless they are told otherwise.
    #[must_use]
    pub fn subject(self, topic: &TopicName) -> String {
        format!("{topic}-{}", self.name())
    }
}

impl<T> Known<T> {
    fn of(found: Option<T>) -> Self {
        found.map_or_else(|| Self::MissingAt(Instant::now()), Self::Found)
    }

    fn is_stale(&self) -> bool {
        matches!(self, Self::MissingAt(time) if time.elapsed() >= MISS_TIME)
    }
}

fn decode(schema: &Schema, framed: &Framed<'_>, about: &mut Value) -> Result<String, String> {
    let misfit = |error| format!("it does not fit schema {}: {error}", framed.id());
    about["type"] = schema.format().name().into();
    let body = framed.body(schema.format()).map_err(misfit)?;
    if let Some(name) = schema.record_name(&body.message) {
        about["name"] = name.into();
    }
    let mut text = Vec::new();
    schema
        .decode(&body.message, body.payload, &mut text)
        .map_err(misfit)?;
    Ok(String::from_utf8(text).expect("the JSON form is UTF-8"))
}
