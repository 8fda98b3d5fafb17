//! Keys and values of one topic as JSON. The registry is first asked when a record looks as if it named a schema.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client::{Client, ClientResult, IfMissing, Target};
use chronik_model::TopicName;
use chronik_model::batch::RecordView;
use chronik_model::config::SchemaDecode;
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_schema::SchemaId;
use chronik_search::index::{Answer, SettingQuestion};
use chronik_search::{Decoded, Known, Naming, Part};
use clap::ValueEnum;
use serde_json::Value;

use super::{Registry, escaped};

/// After so long, a subject or schema that was missing is asked for again.
const MISS_TIME: Duration = Duration::from_secs(1);
/// After so long, a registry that was silent is asked again about bytes that may be a number.
const SILENCE_TIME: Duration = Duration::from_secs(60);
/// Bytes that only look like framing name any number of schemas. At so many, all are forgotten.
const MAX_SCHEMAS: usize = 1_000;
/// So they are if their texts have so many bytes.
const MAX_TEXT_BYTES: usize = 20 << 20;

/// Whether keys and values that name a schema are decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Decode {
    /// Always.
    True,
    /// Never.
    False,
    /// As the topic's chronik.schema.decode says. By default, if the subject TOPIC-value or TOPIC-key exists, or the schema is named in a header.
    Auto,
}

/// Decodes the records of one topic, and keeps the schemas that it has met.
#[derive(Debug)]
pub struct Decoder {
    registry: Registry,
    topic: TopicName,
    decode: Decode,
    /// Whether `decode` has taken in the topic's setting, and whether there is a registry.
    is_settled: bool,
    subjects: BTreeMap<Part, Kept<bool>>,
    /// When [`Self::is_known_to_decode`] has last had no answer.
    silences: BTreeMap<Part, Instant>,
    /// An id may have another schema in the context of the other part.
    schemas: BTreeMap<(Part, SchemaId), Kept<Result<Known, String>>>,
    text_bytes: usize,
}

/// An answer of the registry, with the time at which a miss is asked for again.
#[derive(Debug)]
struct Kept<T>(T, Option<Instant>);

impl Decoder {
    /// Nothing is asked yet.
    #[must_use]
    pub const fn new(registry: Registry, topic: TopicName, decode: Decode) -> Self {
        Self {
            registry,
            topic,
            decode,
            is_settled: false,
            subjects: BTreeMap::new(),
            silences: BTreeMap::new(),
            schemas: BTreeMap::new(),
            text_bytes: 0,
        }
    }

    /// `None` for a null, and for bytes that are not meant to be decoded.
    ///
    /// # Errors
    /// The registry does not answer, or refuses. A schema that the caller may not read is no error.
    pub fn decode(
        &mut self,
        client: &mut Client,
        record: &RecordView<'_>,
        part: Part,
    ) -> ClientResult<Option<Decoded>> {
        let Some((framed, naming)) = part.framed(record) else {
            return Ok(None);
        };
        // Only id 0 passes in silence: nothing else would tell the reader why a key stays bytes.
        let is_number = naming == Naming::Doubtful && framed.id() == SchemaId::Id(0);
        let decodes = match is_number && !self.registry.is_outside() {
            true => self.is_known_to_decode(client, part),
            false => self.decodes(client, part, naming)?,
        };
        if !decodes {
            return Ok(None);
        }
        let known = self.schema(client, part, framed.id())?.as_ref();
        let schema = known.map(|it| it.picker.schema()).map_err(String::clone);
        Ok(Some(Decoded::new(&framed, schema, usize::MAX)))
    }

    /// Whether a part that names a schema is meant to be decoded.
    pub fn decodes(
        &mut self,
        client: &mut Client,
        part: Part,
        naming: Naming,
    ) -> ClientResult<bool> {
        self.ask(client, part, naming, true)
    }

    /// The same for [`Naming::Doubtful`]. The registry is asked once, and its silence means no.
    pub fn is_known_to_decode(&mut self, client: &mut Client, part: Part) -> bool {
        let silence = self.silences.get(&part);
        if silence.is_some_and(|it| it.elapsed() < SILENCE_TIME) {
            return false;
        }
        let answer = self.ask(client, part, Naming::Doubtful, false);
        if answer.is_err() {
            self.silences.insert(part, Instant::now());
        }
        answer.unwrap_or(false)
    }

    fn ask(
        &mut self,
        client: &mut Client,
        part: Part,
        naming: Naming,
        is_patient: bool,
    ) -> ClientResult<bool> {
        if self.decode == Decode::Auto && !self.is_settled {
            (self.decode, self.is_settled) = (self.settle(client)?, true);
        }
        Ok(match self.decode {
            Decode::True => true,
            Decode::False => false,
            Decode::Auto => {
                naming == Naming::Header || self.has_subject(client, part, is_patient)?
            }
        })
    }

    /// Asks for a schema, and does not keep it. The inner error says why there is none for this caller.
    pub fn fetch(
        &self,
        client: &mut Client,
        part: Part,
        id: SchemaId,
    ) -> ClientResult<Result<Known, String>> {
        Ok(self.look_up(client, part, id, false)?.0)
    }

    /// The same, but it is an outer error if the caller may not read the schema.
    pub fn fetch_permitted(
        &self,
        client: &mut Client,
        part: Part,
        id: SchemaId,
    ) -> ClientResult<Result<Known, String>> {
        Ok(self.look_up(client, part, id, true)?.0)
    }

    /// To have no registry is no failure, unless the topic asks for decoding.
    fn settle(&self, client: &mut Client) -> ClientResult<Decode> {
        let decode = setting(client, &self.topic)?.into();
        let is_moot = decode == Decode::Auto && !self.registry.through(client).exists()?;
        Ok(if is_moot { Decode::False } else { decode })
    }

    fn has_subject(
        &mut self,
        client: &mut Client,
        part: Part,
        is_patient: bool,
    ) -> ClientResult<bool> {
        if self.subjects.get(&part).is_none_or(Kept::is_stale) {
            let subject = part.subject(&self.topic);
            let path = format!(
                "/subjects/{}/versions/latest?deleted=true",
                escaped(&subject)
            );
            let mut session = self.registry.through(client);
            session.is_patient = is_patient;
            let answer = session.get(&path, &format!("read the subject {subject}"))?;
            let kept = match answer.found::<Value>()? {
                Some(_) => Kept(true, None),
                None => Kept::miss(false),
            };
            self.subjects.insert(part, kept);
        }
        Ok(self.subjects[&part].0)
    }

    fn schema(
        &mut self,
        client: &mut Client,
        part: Part,
        id: SchemaId,
    ) -> ClientResult<&Result<Known, String>> {
        if self.schemas.get(&(part, id)).is_none_or(Kept::is_stale) {
            let found = self.look_up(client, part, id, false)?;
            if self.schemas.len() >= MAX_SCHEMAS || self.text_bytes > MAX_TEXT_BYTES {
                (self.schemas, self.text_bytes) = Default::default();
            }
            self.text_bytes += found.0.as_ref().map_or(0, |it| it.text_bytes);
            self.schemas.insert((part, id), found);
        }
        Ok(&self.schemas[&(part, id)].0)
    }

    fn look_up(
        &self,
        client: &mut Client,
        part: Part,
        id: SchemaId,
        needs_permission: bool,
    ) -> ClientResult<Kept<Result<Known, String>>> {
        let mut session = self.registry.through(client);
        let found = session.definition(id, &part.subject(&self.topic));
        if let Ok(Some((_, subject))) = &found
            && !session.may_pass_on(id, subject)?
        {
            return Ok(Kept::miss(Err(format!(
                "schema {id} is of a subject that not everybody may describe who may write to this topic or configure it"
            ))));
        }
        let parsed = found.and_then(|found| {
            let parsed = found.map(|(definition, subject)| session.known(&definition, &subject));
            parsed.transpose()
        });
        Ok(match parsed {
            Ok(Some(parsed)) => {
                let unusable = |fault| format!("schema {id} can not be used: {fault}");
                Kept(parsed.map_err(unusable), None)
            }
            Ok(None) => Kept::miss(Err(format!("the registry has no schema {id}"))),
            Err(refusal) if session.last_status() == Some(403) && !needs_permission => {
                Kept::miss(Err(refusal.to_string()))
            }
            Err(error) => return Err(error),
        })
    }
}

impl From<SchemaDecode> for Decode {
    fn from(of_topic: SchemaDecode) -> Self {
        match of_topic {
            SchemaDecode::Auto => Self::Auto,
            SchemaDecode::Always => Self::True,
            SchemaDecode::Never => Self::False,
        }
    }
}

impl<T> Kept<T> {
    fn miss(answer: T) -> Self {
        Self(answer, Some(Instant::now() + MISS_TIME))
    }

    fn is_stale(&self) -> bool {
        self.1.is_some_and(|it| it <= Instant::now())
    }
}

/// A topic's `chronik.schema.decode`. A broker that does not know the question does not know the key either.
fn setting(client: &mut Client, topic: &TopicName) -> ClientResult<SchemaDecode> {
    let mut request = OwnRequest::<{ ApiKey::Search.code() }>(Bytes::new());
    if !client.serves(Target::Any, &request)? {
        return Ok(SchemaDecode::Auto);
    }
    request.0 = SettingQuestion::encode(client.topic(topic, IfMissing::Fail)?.id).into();
    Ok(match Answer::decode(&client.ask_any(&request)?.0) {
        Answer::Setting(value) => SchemaDecode::of(&value),
        Answer::Candidates(_) | Answer::Later | Answer::NoIndex => SchemaDecode::Auto,
    })
}
