//! Keys and values that name a schema: what is asked of a registry about them, and what it has answered.
//!
//! Each answer is a [`Fact`]. A slice of the index lists those that it was built on, and a search compares them with its
//! own. So the index holds also for a search with another registry, other rights, or at a later time.

mod content;

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::TopicName;
use chronik_model::batch::RecordView;
use chronik_schema::framing::{KEY_HEADER, VALUE_HEADER};
use chronik_schema::{Framed, Guid, JsonWriter, Picker, Schema, SchemaId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use content::{Content, Opened};

/// Beyond so many bytes of text, all schemas are forgotten. The largest for a key and the largest for a value fit.
pub(crate) const MAX_HELD_BYTES: usize = 20 << 20;
/// What a schema counts as beside its text, also one that is missing.
const ENTRY_BYTES: usize = 4 << 10;
/// Flipped in the fingerprint of a schema with choices. So a slice that lacks the names of their records is disputed.
const WITH_RECORD_NAMES: u64 = 2;

/// A schema registry, and the settings of topics. An error is a sentence, and says that no answer can be had.
pub trait Schemas {
    /// Whether this part of a topic's records is decoded, if it names its schema in this way.
    ///
    /// # Errors
    /// The registry does not answer.
    fn decodes(&mut self, topic: &TopicName, part: Part, naming: Naming) -> Result<bool, String>;

    /// The schema that such a part names. The inner error says why there is none for this caller.
    ///
    /// # Errors
    /// The registry does not answer.
    fn schema(
        &mut self,
        topic: &TopicName,
        part: Part,
        id: SchemaId,
    ) -> Result<Result<Known, String>, String>;
}

/// One half of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Its key.
    Key,
    /// Its value.
    Value,
}

/// How a key or value names its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// Before the payload.
    Prefix,
    /// In a header.
    Header,
    /// Before the payload of a key, or with id 0. Numbers of type long begin so, and their topics must not depend on a
    /// registry: a search may take its silence for no.
    Doubtful,
}

/// A schema from a registry.
#[derive(Debug)]
pub struct Known {
    /// The schema.
    pub picker: Picker,
    /// A hash of its format, its text and all that it imports.
    pub fingerprint: u64,
    /// The length of these texts.
    pub text_bytes: usize,
}

/// A key or value that names a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// Its `id` or `guid`. If the registry has it, also its `type`, and the `name` of the record or message.
    pub schema: Value,
    /// One line of JSON, or why the bytes stay bytes.
    pub json: Result<String, String>,
    /// If that JSON has wrappers of unions: the same without them, which has the paths that a query names.
    pub bare: Option<String>,
}

/// A question to [`Schemas`] with its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fact {
    /// The part, the kind of question, and the id or guid.
    pub(crate) question: [u8; 18],
    /// 0 for no. Yes is 1, or the fingerprint with its lowest bit set.
    pub(crate) answer: u64,
}

/// How the records of one topic are read. It asks each question once, and none until a record names a schema.
#[derive(Debug)]
pub struct Decoding {
    topic: TopicName,
    /// For the key and the value, and each [`Naming`].
    decodes: [[Option<bool>; 3]; 2],
    /// Where in `schemas`. An id may have another schema in the context of the other part.
    places: BTreeMap<(Part, SchemaId), usize>,
    /// The entry of `places` that key and value have used last. Most records have the schema of the one before.
    last: [Option<(SchemaId, usize)>; 2],
    schemas: Vec<Result<Known, String>>,
    held_bytes: usize,
    /// Facts of an index that do not hold here.
    pub(crate) disputed: BTreeSet<Fact>,
}

#[derive(Clone, Copy)]
enum Asked {
    Decodes(Naming),
    Schema(SchemaId),
}

/// Who wants to know the facts by which a record is read.
pub(crate) type Witness<'a> = Option<&'a mut dyn FnMut(Fact)>;

impl Decoding {
    /// Nothing is asked yet.
    #[must_use]
    pub const fn new(topic: TopicName) -> Self {
        Self {
            topic,
            decodes: [[None; 3]; 2],
            places: BTreeMap::new(),
            last: [None; 2],
            schemas: Vec::new(),
            held_bytes: 0,
            disputed: BTreeSet::new(),
        }
    }

    /// Whether `schemas` gives the same answer.
    ///
    /// # Errors
    /// It does not answer.
    pub fn confirms(&mut self, fact: &Fact, schemas: &mut dyn Schemas) -> Result<bool, String> {
        let Some((part, asked)) = fact.asked() else {
            return Ok(false);
        };
        self.make_room();
        let answer = match asked {
            Asked::Decodes(naming) => self.decodes(part, naming, schemas)?.into(),
            Asked::Schema(id) => self.place(part, id, schemas).map(|it| self.answer(it))?,
        };
        Ok(answer == fact.answer)
    }

    /// The bytes of the texts of its schemas.
    #[must_use]
    pub const fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// The record with the schemas of these parts. Any other part stays bytes.
    #[inline]
    pub(crate) fn open<'a>(
        &'a mut self,
        record: &'a RecordView<'a>,
        parts: &[Part],
        schemas: &mut dyn Schemas,
        mut witness: Witness<'_>,
    ) -> Result<Opened<'a>, String> {
        self.make_room();
        let mut named = [None; 2];
        for part in parts {
            if let Some(framed) = part.framed(record) {
                *part.of(&mut named) = self.resolve(*part, framed, schemas, &mut witness)?;
            }
        }
        let mut opened = Opened::plain(record);
        let [key, value] = named;
        if let Some((framed, place)) = key {
            opened.key.name(Part::Key, &framed, self.at(place).ok());
        }
        if let Some((framed, place)) = value {
            opened.value.name(Part::Value, &framed, self.at(place).ok());
        }
        Ok(opened)
    }

    /// The parts that name a schema, to be shown. A registry that does not answer is one more reason to stay bytes.
    pub(crate) fn shown(
        &mut self,
        record: &RecordView<'_>,
        schemas: &mut dyn Schemas,
        most_bytes: usize,
    ) -> Vec<(Part, Decoded)> {
        self.make_room();
        let show = |part: Part| {
            let framed = part.framed(record)?;
            let resolved = self.resolve(part, framed, schemas, &mut None).transpose()?;
            let known = resolved.and_then(|(_, place)| self.at(place).map_err(String::clone));
            let schema = known.map(|it| it.picker.schema());
            Some((part, Decoded::new(&framed.0, schema, most_bytes)))
        };
        Part::BOTH.into_iter().filter_map(show).collect()
    }

    pub(crate) fn forget_schemas(&mut self) {
        self.places.clear();
        self.last = [None; 2];
        self.schemas.clear();
        self.held_bytes = 0;
    }

    #[inline]
    fn make_room(&mut self) {
        if self.held_bytes > MAX_HELD_BYTES {
            self.forget_schemas();
        }
    }

    /// `None` if the part is not meant to be decoded.
    #[inline(always)]
    fn resolve<'a>(
        &mut self,
        part: Part,
        (framed, naming): (Framed<'a>, Naming),
        schemas: &mut dyn Schemas,
        witness: &mut Witness<'_>,
    ) -> Result<Option<(Framed<'a>, usize)>, String> {
        let decodes = self.decodes(part, naming, schemas)?;
        let place = decodes.then(|| self.place(part, framed.id(), schemas));
        let place = place.transpose()?;
        if let Some(witness) = witness {
            witness(Fact::new(part, Asked::Decodes(naming), decodes.into()));
            if let Some(answer) = place.map(|it| self.answer(it)) {
                witness(Fact::new(part, Asked::Schema(framed.id()), answer));
            }
        }
        Ok(place.map(|it| (framed, it)))
    }

    #[inline]
    fn decodes(
        &mut self,
        part: Part,
        naming: Naming,
        schemas: &mut dyn Schemas,
    ) -> Result<bool, String> {
        let [prefix, header, doubtful] = part.of(&mut self.decodes);
        let kept = match naming {
            Naming::Prefix => prefix,
            Naming::Header => header,
            Naming::Doubtful => doubtful,
        };
        Ok(match kept {
            Some(known) => *known,
            none => *none.insert(schemas.decodes(&self.topic, part, naming)?),
        })
    }

    #[inline]
    fn place(
        &mut self,
        part: Part,
        id: SchemaId,
        schemas: &mut dyn Schemas,
    ) -> Result<usize, String> {
        if let Some((_, place)) = part.of(&mut self.last).filter(|it| it.0 == id) {
            return Ok(place);
        }
        let place = self.find_or_ask(part, id, schemas)?;
        *part.of(&mut self.last) = Some((id, place));
        Ok(place)
    }

    fn find_or_ask(
        &mut self,
        part: Part,
        id: SchemaId,
        schemas: &mut dyn Schemas,
    ) -> Result<usize, String> {
        if let Some(place) = self.places.get(&(part, id)) {
            return Ok(*place);
        }
        let (found, place) = (schemas.schema(&self.topic, part, id)?, self.schemas.len());
        self.held_bytes += ENTRY_BYTES + found.as_ref().map_or(0, |it| it.text_bytes);
        self.schemas.push(found);
        self.places.insert((part, id), place);
        Ok(place)
    }

    #[inline]
    fn at(&self, place: usize) -> Result<&Known, &String> {
        let found = self.schemas.get(place);
        found.expect("a place has a schema").as_ref()
    }

    fn answer(&self, place: usize) -> u64 {
        self.at(place)
            .map_or(0, |it| match it.picker.schema().has_choices() {
                true => (it.fingerprint ^ WITH_RECORD_NAMES) | 1,
                false => it.fingerprint | 1,
            })
    }
}

impl Part {
    pub(crate) const BOTH: [Self; 2] = [Self::Key, Self::Value];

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

    /// Its framing, if it has one.
    #[inline(always)]
    #[must_use]
    pub fn framed<'a>(self, record: &RecordView<'a>) -> Option<(Framed<'a>, Naming)> {
        let (data, name) = match self {
            Self::Key => (record.key?, KEY_HEADER),
            Self::Value => (record.value?, VALUE_HEADER),
        };
        let named = record.headers.filter(|it| it.key == name.as_bytes());
        let header = named.last().and_then(|it| it.value);
        let framed = Framed::find(header, data)?;
        let naming = match header {
            Some(_) => Naming::Header,
            None if self == Self::Key || framed.id() == SchemaId::Id(0) => Naming::Doubtful,
            None => Naming::Prefix,
        };
        Some((framed, naming))
    }

    #[inline]
    const fn of<T>(self, [key, value]: &mut [T; 2]) -> &mut T {
        match self {
            Self::Key => key,
            Self::Value => value,
        }
    }
}

impl Decoded {
    /// Decodes with the schema, or passes on why there is none. JSON of more than `most_bytes` is a reason to stay bytes.
    #[must_use]
    pub fn new(framed: &Framed<'_>, schema: Result<&Schema, String>, most_bytes: usize) -> Self {
        let mut about = match framed.id() {
            SchemaId::Id(id) => json!({"id": id}),
            SchemaId::Guid(guid) => json!({"guid": guid.to_string()}),
        };
        let (json, bare) = match schema.and_then(|it| decode(it, framed, most_bytes, &mut about)) {
            Ok((bare, Some(wrapped))) => (Ok(wrapped), Some(bare)),
            other => (other.map(|it| it.0), None),
        };
        Self {
            schema: about,
            json,
            bare,
        }
    }
}

impl Fact {
    fn new(part: Part, asked: Asked, answer: u64) -> Self {
        let (kind, id) = match asked {
            Asked::Decodes(Naming::Prefix) => (0, [0; 16]),
            Asked::Decodes(Naming::Header) => (1, [0; 16]),
            Asked::Decodes(Naming::Doubtful) => (4, [0; 16]),
            Asked::Schema(SchemaId::Id(id)) => (2, i128::from(id).to_le_bytes()),
            Asked::Schema(SchemaId::Guid(guid)) => (3, guid.0),
        };
        let mut question = [(part == Part::Value).into(); 18];
        let [_, second, rest @ ..] = &mut question;
        (*second, *rest) = (kind, id);
        Self { question, answer }
    }

    /// The part that it is about. `None` for bytes that are no question.
    pub(crate) fn part(&self) -> Option<Part> {
        self.asked().map(|it| it.0)
    }

    fn asked(&self) -> Option<(Part, Asked)> {
        let [part, kind, id @ ..] = self.question;
        let asked = match kind {
            0 => Asked::Decodes(Naming::Prefix),
            1 => Asked::Decodes(Naming::Header),
            2 => Asked::Schema(SchemaId::Id(i128::from_le_bytes(id).try_into().ok()?)),
            3 => Asked::Schema(SchemaId::Guid(Guid(id))),
            4 => Asked::Decodes(Naming::Doubtful),
            _ => return None,
        };
        Some((*Part::BOTH.get(usize::from(part))?, asked))
    }
}

/// The JSON without wrappers, and that with them if it needs any.
fn decode(
    schema: &Schema,
    framed: &Framed<'_>,
    most_bytes: usize,
    about: &mut Value,
) -> Result<(String, Option<String>), String> {
    let misfit = |error| format!("it does not fit schema {}: {error}", framed.id());
    let mut tell = |key: &str, text: &str| {
        let about = about.as_object_mut().expect("it has the id");
        about.insert(key.to_owned(), text.into());
    };
    tell("type", schema.format().name());
    let body = framed.lenient_body(schema).map_err(misfit)?;
    if let Some(name) = schema.record_name_of(&body.message, body.payload) {
        tell("name", &name);
    }
    let (mut text, mut budget) = (Vec::new(), schema.budget(body.payload));
    let mut writer = JsonWriter::new(&mut text, most_bytes.min(budget.output_bytes()));
    let walked = schema.walk(&body.message, body.payload, &mut budget, &mut writer);
    if text.len() > most_bytes {
        return Err(format!("its JSON has more than {most_bytes} bytes"));
    }
    walked.map_err(misfit)?;
    let bare = String::from_utf8(text).expect("the JSON form is UTF-8");
    let wrapped = schema.decode_wrapped(body.payload, most_bytes);
    Ok((bare, wrapped.map_err(|it| it.to_string())?))
}
