//! Requests with a schema: register it, look it up, check it.

use std::sync::Arc;

use chronik_model::mutant;
use chronik_model::rights::Operation::{Alter, Describe, Write};
use chronik_schema::Format;
use serde_json::json;

use super::candidate::Candidate;
use super::{Answer, Step, answer, read, version_named};
use crate::contract::VERSION_PROPERTY;
use crate::record::{Key, SchemaValue};
use crate::settings::Mode;
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::{Definition, Refusal, Version};

/// Producers register their schema at each start. So one that is there already needs only Describe, and passes in any mode.
pub(super) fn register(step: &mut Step<'_>) -> Answer {
    let subject = step.subject();
    if !step.occasion.rights.sees(&subject) {
        step.require(Write, Some(&subject))?;
    }
    subject::check(&subject)?;
    let candidate = Candidate::read(step, subject)?;
    match candidate.id {
        Some(id) => {
            step.own_subject(Describe)?;
            import(step, candidate, id)
        }
        None => find_or_add(step, candidate),
    }
}

/// Answers with the version that is the same, or else makes the next one.
pub(super) fn find_or_add<'a>(step: &mut Step<'a>, mut candidate: Candidate<'a>) -> Answer {
    let live: Vec<_> = step.image.live(&candidate.subject).rev().collect();
    let same: Vec<_> = match candidate.number {
        None => live.clone(),
        Some(-1) => live.iter().copied().take(1).collect(),
        Some(number) => live
            .iter()
            .copied()
            .filter(|it| it.number == number)
            .collect(),
    };
    let (as_sent, adds_contract) = (
        candidate.definition.clone(),
        candidate.config.adds_contract(),
    );
    let found = if adds_contract {
        None
    } else {
        candidate.find(&same)
    };
    candidate.inherit();
    let is_other = adds_contract || candidate.definition != as_sent;
    if let Some(version) = found.or_else(|| is_other.then(|| candidate.find(&same))?) {
        return answer(&read::show(step, version)?);
    }
    add(step, candidate, &live)
}

pub(super) fn look_up(step: &mut Step<'_>) -> Answer {
    let subject = step.subject_anywhere();
    step.require(Describe, Some(&subject))?;
    let mut versions: Vec<_> = step.image.versions(&subject).rev().collect();
    versions.retain(|it| !it.is_deleted || step.request.is_set("deleted"));
    versions
        .first()
        .ok_or_else(|| Refusal::no_subject(&subject))?;
    let mut candidate = Candidate::read(step, subject)?;
    let found = candidate.find(&versions).or_else(|| {
        candidate.inherit();
        candidate.find(&versions)
    });
    answer(&read::show(
        step,
        found.ok_or_else(|| Refusal::new(40403, "Schema not found"))?,
    )?)
}

/// Against the version in the path, or else as a registration would.
pub(super) fn check(step: &mut Step<'_>) -> Answer {
    let (subject, request) = (step.subject(), step.request);
    step.require(Describe, Some(&subject))?;
    let mut earlier: Vec<_> = step.image.live(&subject).rev().collect();
    if !request.value(1).is_empty() {
        match version_named(request.value(1))? {
            Some(number) => {
                earlier.retain(|it| it.number == number);
                earlier.first().ok_or_else(|| Refusal::no_version(number))?;
            }
            None => earlier.truncate(1),
        }
    }
    let candidate = Candidate::read(step, subject).and_then(|it| match &it.fault {
        Some(fault) => Err(Refusal::invalid_schema(fault)),
        None => Ok(it),
    });
    let (messages, warnings) = match candidate {
        Ok(mut candidate) => {
            candidate.inherit();
            (candidate.objections(&earlier), candidate.warnings(&earlier))
        }
        Err(refusal) if refusal.code == 42201 && request.is_set("verbose") => {
            (vec![refusal.message], Vec::new())
        }
        Err(refusal) => return Err(refusal),
    };
    let mut body = serde_json::Map::new();
    body.insert("is_compatible".to_owned(), messages.is_empty().into());
    if request.is_set("verbose") {
        body.insert("messages".to_owned(), messages.into());
        body.extend((!warnings.is_empty()).then(|| ("warnings".to_owned(), warnings.into())));
    }
    answer(&body)
}

/// Makes the next version. `live` has the latest first.
fn add(step: &mut Step<'_>, mut candidate: Candidate<'_>, live: &[&Version]) -> Answer {
    let (image, subject) = (step.image, candidate.subject.clone());
    step.require(Write, Some(&subject))?;
    step.require_writable(&subject)?;
    if image.mode(&subject) == Mode::Import {
        let why = format!(
            "Subject {subject} is not in read-write mode: in IMPORT mode each schema needs an id"
        );
        return Err(Refusal::not_permitted(why));
    }
    if let Some(fault) = &candidate.fault {
        return Err(Refusal::invalid_schema(fault));
    }
    if candidate.config.validate_fields == Some(true)
        && candidate
            .definition
            .property("confluent:reserved")
            .is_some()
    {
        let why = "The check of confluent:reserved is not supported: set validateFields to false";
        return Err(Refusal::not_permitted(why));
    }
    let number = next_number(step, &subject)?;
    if candidate.number.is_some_and(|it| it != -1 && it != number) {
        return Err(Refusal::invalid_schema(format!(
            "the next version of {subject} is {number}"
        )));
    }
    let objections = candidate.objections(live);
    if !objections.is_empty() {
        let details = objections.join(", ");
        let why = format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{details}]"
        );
        return Err(Refusal::new(40901, why));
    }
    let warnings = candidate.warnings(live).into_iter();
    step.warnings = warnings
        .map(|it| format!("version {number} of {subject}: {it}"))
        .collect();
    let own = &mut candidate.definition;
    let is_numbered = |it: &Definition| it.property(VERSION_PROPERTY).is_some();
    let follows_numbered = live.first().is_some_and(|it| is_numbered(&it.definition));
    if is_numbered(own) || follows_numbered || candidate.number.is_some() {
        let properties = &mut own.metadata.get_or_insert_default().properties;
        properties.insert(VERSION_PROPERTY.to_owned(), number.to_string());
    }
    let context = subject::context_of(&subject);
    let mut same = image.with_guid(own.guid());
    let id = match same.find(|it| it.context() == context && *it.definition == *own) {
        Some(version) => version.id,
        None => next_id(step, context)?,
    };
    store(step, (&subject, number), id, candidate.definition)
}

/// Takes id and version as they are given, without a check of compatibility.
fn import(step: &mut Step<'_>, candidate: Candidate<'_>, id: i32) -> Answer {
    let (image, subject, mut definition) = (step.image, candidate.subject, candidate.definition);
    let (context, number) = (
        subject::context_of(&subject),
        candidate.number.filter(|it| *it > 0),
    );
    // The guid is a hash of the text, and records may name it. Only a Protobuf descriptor, which is base64, is no text.
    let is_descriptor =
        definition.format == Format::Protobuf && !candidate.sent.contains([';', '{']);
    let printed = match is_descriptor || step.request.is_set("normalize") {
        true => definition.text.clone(),
        false => std::mem::replace(&mut definition.text, candidate.sent),
    };
    if let Some(known) = image.with_id(id).find(|it| it.context() == context) {
        let known = &*known.definition;
        if known.text == printed {
            definition.text = printed;
        }
        if *known != definition {
            step.require(Alter, None)?;
            let why = format!(
                "Overwrite new schema with id {id} is not permitted: import into another context"
            );
            return Err(Refusal::not_permitted(why));
        }
    }
    let is_there = |it: &&Version| it.id == id && number.is_none_or(|number| it.number == number);
    if let Some(version) = image.live(&subject).find(is_there) {
        return answer(&read::show(step, version)?);
    }
    step.require(Alter, None)?;
    // The same right sets the mode IMPORT, so the parameter only saves that call and the one that undoes it.
    let mode = image.mode(&subject);
    if mode != Mode::Import && (mode.is_read_only() || !step.request.is_set("import")) {
        let why =
            format!("Subject {subject} is not in import mode: set the mode IMPORT, or send no id");
        return Err(Refusal::not_permitted(why));
    }
    let number = number.map_or_else(|| next_number(step, &subject), Ok)?;
    if let Some(other) = image.version(&subject, number).filter(|it| it.id != id) {
        let why = format!(
            "Version {number} of {subject} has id {}: delete it permanently first",
            other.id
        );
        return Err(Refusal::not_permitted(why));
    }
    store(step, (&subject, number), id, definition)
}

fn store(
    step: &mut Step<'_>,
    (subject, number): (&str, i32),
    id: i32,
    definition: Definition,
) -> Answer {
    let image = step.image;
    let context = subject::context_of(subject);
    if context != DEFAULT_CONTEXT && !image.has_context_record(context) {
        let value = json!({"tenant": "default", "context": context});
        step.records
            .push(Key::Context(context.to_owned()).record(&value));
    }
    // A schema that comes back replaces its deleted version, as in Confluent.
    let earlier = image
        .versions(subject)
        .filter(|it| it.is_deleted && it.id == id && it.number < number);
    step.erase(
        &earlier
            .filter(|it| image.referrers(it).next().is_none())
            .collect::<Vec<_>>(),
    );
    let version = Version {
        subject: subject.into(),
        number,
        id,
        guid: definition.guid(),
        definition: Arc::new(definition),
        timestamp_ms: step.occasion.now_ms,
        is_deleted: false,
    };
    step.records
        .push(version.key().record(&SchemaValue::of(&version)));
    answer(&read::show(step, &version)?)
}

fn next_id(step: &Step<'_>, context: &str) -> Result<i32, Refusal> {
    let mut last = step.image.highest_id(context);
    if step.occasion.id_floor > last && !mutant!(SchemaIdsWithoutGap) {
        last = step.occasion.id_floor;
    }
    next(last, "ids of this context")
}

fn next_number(step: &Step<'_>, subject: &str) -> Result<i32, Refusal> {
    let last = step.image.versions(subject).next_back();
    next(
        last.map_or(0, |it| it.number.max(0)),
        "versions of this subject",
    )
}

fn next(last: i32, what: &str) -> Result<i32, Refusal> {
    let used_up = || Refusal::not_permitted(format!("The {what} are used up: use another one"));
    last.checked_add(1).ok_or_else(used_up)
}
