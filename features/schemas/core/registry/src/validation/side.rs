//! The keys of one batch, or its values.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use chronik_model::batch::RecordView;
use chronik_model::config::{SubjectStrategy, ValidationLevel};
use chronik_schema::framing::{KEY_HEADER, VALUE_HEADER};
use chronik_schema::{Format, Framed, PayloadError, SchemaId};

use super::{Batch, Found, Recalled, Wanted};
use crate::subject;

/// Ids about which one round asks the registry.
const MOST_OPEN: usize = 32;
/// Framings that are told to the event loop, and the bytes of each.
const MOST_FRAMINGS: usize = 64;
/// Of a name or an error that somebody else has written, a reason repeats so many characters.
const MOST_CHARS: usize = 300;

#[derive(Debug)]
pub(super) struct Side {
    is_key: bool,
    topic: String,
    strategy: SubjectStrategy,
    decodes: bool,
    /// A schema may be of another's subject, so no reason repeats a name from it.
    hides_names: bool,
    ids: BTreeMap<SchemaId, Id>,
    told: Told,
}

/// What is left when all records are checked.
#[derive(Debug, Default)]
pub(super) struct Told {
    /// Those that have passed.
    pub(super) framings: Vec<Box<[u8]>>,
    /// The ids without a verdict.
    pub(super) open: Vec<Wanted>,
}

#[derive(Debug)]
struct Id {
    /// `None` if it has no verdict.
    recalled: Option<Recalled>,
    /// The message indexes whose subject is right.
    passed: Vec<Cow<'static, [u32]>>,
}

/// Why a key or value is bad.
#[derive(Debug)]
pub(super) enum Fault {
    NoFraming,
    Unknown(SchemaId),
    Unusable(SchemaId, String),
    NoMessage(SchemaId),
    Nameless(SchemaId),
    OtherSubject(SchemaId, String),
    Misfit(SchemaId, PayloadError),
}

impl Side {
    pub(super) fn of_keys(batch: &Batch<'_>) -> Option<Self> {
        (batch.rules.keys).then(|| Self::new(batch, true, batch.rules.key_strategy))
    }

    pub(super) fn of_values(batch: &Batch<'_>) -> Option<Self> {
        (batch.rules.values).then(|| Self::new(batch, false, batch.rules.value_strategy))
    }

    fn new(batch: &Batch<'_>, is_key: bool, strategy: SubjectStrategy) -> Self {
        Self {
            is_key,
            topic: batch.topic.to_owned(),
            strategy,
            decodes: batch.rules.level != ValidationLevel::Id,
            hides_names: batch.has_acls && strategy != SubjectStrategy::TopicName,
            ids: BTreeMap::new(),
            told: Told::default(),
        }
    }

    /// A record whose id has no verdict is no fault.
    pub(super) fn check(
        &mut self,
        record: &RecordView<'_>,
        recall: &mut dyn FnMut(&Wanted) -> Option<Recalled>,
    ) -> Result<(), Fault> {
        let (data, name) = match self.is_key {
            true => (record.key, KEY_HEADER),
            false => (record.value, VALUE_HEADER),
        };
        let Some(data) = data else {
            return Ok(());
        };
        let named = record.headers.filter(|it| it.key == name.as_bytes());
        let header = named.last().and_then(|it| it.value);
        let framed = Framed::find(header, data).ok_or(Fault::NoFraming)?;
        let (id, names) = (framed.id(), (&*self.topic, self.name(), self.strategy));
        let known = match self.ids.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(_) if self.told.open.len() >= MOST_OPEN => return Ok(()),
            Entry::Vacant(place) => {
                let recalled = recall(&wanted(names, id));
                let recalled = recalled.filter(|it| it.is_current || it.may_pass);
                if recalled.is_none() {
                    self.told.open.push(wanted(names, id));
                }
                let passed = Vec::new();
                place.insert(Id { recalled, passed })
            }
        };
        let Some(recalled) = &known.recalled else {
            return Ok(());
        };
        let checked = match recalled.found.as_deref() {
            None => Err(Fault::Unknown(id)),
            Some(found) => body(found, &framed, self.decodes).and_then(|(message, payload)| {
                if !known.passed.contains(&message) {
                    check_subject(found, (id, &message), names)?;
                    known.passed.push(message.clone());
                    let prefix = data.get(..data.len() - payload.len());
                    self.told.passes(header.or(prefix).unwrap_or_default());
                }
                match &*found.schema {
                    Ok(schema) if self.decodes => (schema.validate(&message, payload))
                        .map_err(|error| Fault::Misfit(id, error)),
                    Ok(_) | Err(_) => Ok(()),
                }
            }),
        };
        let may_be_outdated = matches!(checked, Err(Fault::Unknown(_) | Fault::OtherSubject(..)));
        if may_be_outdated && !recalled.is_current {
            known.recalled = None;
            self.told.open.push(wanted(names, id));
            return Ok(());
        }
        checked
    }

    /// One line for the producer.
    pub(super) fn explain(&self, fault: &Fault) -> String {
        let name = self.name();
        let short = |text: &str| text.chars().take(MOST_CHARS).collect::<String>();
        match fault {
            Fault::NoFraming => {
                format!("the {name} names no schema: write it with a schema registry's serializer")
            }
            Fault::Unknown(id) => {
                format!("the {name} names schema {id}, which the registry does not have")
            }
            Fault::Unusable(id, _) | Fault::OtherSubject(id, _) if self.hides_names => format!(
                "the {name} names schema {id}, which is no usable version of the subject that the topic's subject name strategy gives"
            ),
            // Under the other strategies, a schema that has come so far is of the topic's own subjects.
            Fault::Misfit(id, _)
                if self.hides_names && self.strategy == SubjectStrategy::RecordName =>
            {
                format!("the {name} does not fit schema {id}")
            }
            Fault::Unusable(id, why) => {
                format!(
                    "the {name} names schema {id}, which can not be used: {}",
                    short(why)
                )
            }
            Fault::NoMessage(id) => format!("the {name} names no message of schema {id}"),
            Fault::Nameless(id) => format!(
                "the {name} names schema {id}, which has no record name for the topic's subject name strategy"
            ),
            Fault::OtherSubject(id, subject) => format!(
                "the {name} names schema {id}, which is no version of the subject {}",
                short(subject)
            ),
            Fault::Misfit(id, error) => {
                format!(
                    "the {name} does not fit schema {id}: {}",
                    short(&error.to_string())
                )
            }
        }
    }

    pub(super) fn end(self) -> Told {
        self.told
    }

    const fn name(&self) -> &'static str {
        if self.is_key { "key" } else { "value" }
    }
}

impl Told {
    fn passes(&mut self, framing: &[u8]) {
        if self.framings.len() < MOST_FRAMINGS && framing.len() <= MOST_FRAMINGS {
            self.framings.push(framing.into());
        }
    }
}

/// The topic, `key` or `value`, and how they make a subject.
type Names<'a> = (&'a str, &'a str, SubjectStrategy);

fn wanted((topic, side, strategy): Names<'_>, id: SchemaId) -> Wanted {
    let subject = match strategy {
        SubjectStrategy::TopicName => format!("{topic}-{side}"),
        SubjectStrategy::RecordName | SubjectStrategy::TopicRecordName => String::new(),
    };
    Wanted { id, subject }
}

/// Message indexes and payload. Unless it `decodes`, a schema that can not be parsed still has its id.
fn body<'a>(
    found: &Found,
    framed: &Framed<'a>,
    decodes: bool,
) -> Result<(Cow<'static, [u32]>, &'a [u8]), Fault> {
    let format = match &*found.schema {
        Ok(schema) => schema.format(),
        Err(error) if decodes => return Err(Fault::Unusable(framed.id(), error.0.clone())),
        Err(_) => Format::Avro,
    };
    let body = framed.body(format).ok();
    let body = body.ok_or_else(|| Fault::NoMessage(framed.id()))?;
    Ok((body.message, body.payload))
}

fn check_subject(
    found: &Found,
    (id, message): (SchemaId, &[u32]),
    (topic, side, strategy): Names<'_>,
) -> Result<(), Fault> {
    let record = match &*found.schema {
        Ok(schema) => match schema.record_name(message) {
            None if schema.format() == Format::Protobuf => return Err(Fault::NoMessage(id)),
            name => name.ok_or(Fault::Nameless(id)),
        },
        Err(error) => Err(Fault::Unusable(id, error.0.clone())),
    };
    let wanted = match strategy {
        SubjectStrategy::TopicName => format!("{topic}-{side}"),
        SubjectStrategy::RecordName => record?,
        SubjectStrategy::TopicRecordName => format!("{topic}-{}", record?),
    };
    // Consumers find a subject in any context.
    let mut subjects = found.subjects.iter();
    match subjects.any(|it| subject::split(it).1 == wanted) {
        true => Ok(()),
        false => Err(Fault::OtherSubject(id, wanted)),
    }
}
