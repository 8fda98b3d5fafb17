//! One schema: by id, by guid, by version or by its properties.

use std::borrow::Cow;

use chronik_model::rights::Operation::Describe;
use chronik_schema::{Format, Guid, SchemaTags};
use serde::Serialize;

use super::{Answer, Step, answer, tags};
use crate::contract::is_default;
use crate::{Definition, Refusal, Version, subject};

/// A version in an answer.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Shown<'a> {
    subject: &'a str,
    version: i32,
    id: i32,
    guid: String,
    #[serde(flatten)]
    definition: Cow<'a, Definition>,
    #[serde(skip_serializing_if = "is_default")]
    schema_tags: Vec<SchemaTags>,
    ts: i64,
    deleted: bool,
    #[serde(skip_serializing_if = "is_default")]
    max_id: Option<i32>,
}

pub(super) fn by_id(step: &mut Step<'_>) -> Answer {
    let versions = with_id(step)?;
    let version = readable(step, &versions)?;
    let wants_highest = step.request.is_set("fetchMaxId");
    answer(&Shown {
        max_id: wants_highest.then(|| step.image.highest_id(version.context())),
        ..show(step, version)?
    })
}

pub(super) fn text_by_id(step: &mut Step<'_>) -> Answer {
    let versions = with_id(step)?;
    let version = readable(step, &versions)?;
    text(step, version)
}

pub(super) fn by_guid(step: &mut Step<'_>) -> Answer {
    let versions = with_guid(step)?;
    let version = readable(step, &versions)?;
    answer(&show(step, version)?)
}

pub(super) fn by_version(step: &mut Step<'_>) -> Answer {
    let version = named(step)?;
    answer(&show(step, version)?)
}

pub(super) fn text_by_version(step: &mut Step<'_>) -> Answer {
    let version = named(step)?;
    text(step, version)
}

/// The latest version that has all the properties of `key` and `value`.
pub(super) fn by_metadata(step: &mut Step<'_>) -> Answer {
    let (subject, request) = (step.subject(), step.request);
    step.require(Describe, Some(&subject))?;
    if request.parameters("key").count() != request.parameters("value").count() {
        return Err(Refusal::new(
            400,
            "Each parameter key needs a parameter value",
        ));
    }
    let versions = step.image.versions(&subject).rev();
    let mut versions = versions
        .filter(|it| request.is_set("deleted") || !it.is_deleted)
        .peekable();
    versions
        .peek()
        .ok_or_else(|| Refusal::no_subject(&subject))?;
    let found = versions.find(|it| {
        let mut wanted = request.parameters("key").zip(request.parameters("value"));
        it.definition.metadata.is_some()
            && wanted.all(|(key, value)| it.definition.property(key) == Some(value))
    });
    answer(&show(
        step,
        found.ok_or_else(|| Refusal::new(40403, "Schema not found"))?,
    )?)
}

/// A version as the parameters `format`, `referenceFormat` and `findTags` want it. A client names a `format` before it
/// knows the schema's language, so that of another language changes nothing.
pub(super) fn show<'a>(step: &Step<'_>, version: &'a Version) -> Result<Shown<'a>, Refusal> {
    let mut definition = Cow::Borrowed(&*version.definition);
    let schema = || step.image.schema(version);
    let text = match (definition.format, step.request.parameter("format")) {
        (Format::Avro, Some("resolved")) => schema().and_then(|it| it.resolved()),
        (Format::Protobuf, Some("serialized")) => schema().map(|it| it.serialized()),
        (Format::Protobuf, Some("ignore_extensions")) => {
            schema().and_then(|it| it.without_extensions())
        }
        _ => Ok(None),
    };
    if let Some(text) = text.map_err(Refusal::invalid_schema)? {
        definition.to_mut().text = text;
    }
    if step.request.parameter("referenceFormat") == Some("qualified") {
        for reference in &mut definition.to_mut().references {
            reference.subject = subject::within(version.context(), &reference.subject);
        }
    }
    Ok(Shown {
        subject: &version.subject,
        version: version.number,
        id: version.id,
        guid: version.guid.to_string(),
        definition,
        schema_tags: tags::found(step, version)?,
        ts: version.timestamp_ms,
        deleted: version.is_deleted,
        max_id: None,
    })
}

/// The versions of one context with the id in the path. The parameter `subject` chooses the context, and comes first.
pub(super) fn with_id<'a>(step: &Step<'a>) -> Result<Vec<&'a Version>, Refusal> {
    let (request, image) = (step.request, step.image);
    let unknown = || Refusal::no_schema(request.value(0));
    let id = request.value(0).parse().ok().ok_or_else(unknown)?;
    let wanted = subject::within(
        &request.context,
        request.parameter("subject").unwrap_or_default(),
    );
    // A subject without a context may be that of any.
    let exact = image.with_id(id).find(|it| *it.subject == wanted);
    let named = exact.or_else(|| {
        image
            .with_id(id)
            .find(|it| subject::split(&it.subject).1 == wanted)
    });
    let context = named.map_or_else(|| subject::context_of(&wanted), Version::context);
    let mut versions: Vec<_> = image
        .with_id(id)
        .filter(|it| it.context() == context)
        .collect();
    versions.sort_by_key(|it| {
        (
            named.is_none_or(|named| named.subject != it.subject),
            it.is_deleted,
        )
    });
    versions.first().ok_or_else(unknown)?;
    Ok(versions)
}

/// The versions with the guid in the path.
pub(super) fn with_guid<'a>(step: &Step<'a>) -> Result<Vec<&'a Version>, Refusal> {
    let unknown = || Refusal::no_schema(step.request.value(0));
    let guid = Guid::parse(step.request.value(0)).ok_or_else(unknown)?;
    let mut versions: Vec<_> = step.image.with_guid(guid).collect();
    versions.sort_by_key(|it| it.is_deleted);
    versions.first().ok_or_else(unknown)?;
    Ok(versions)
}

/// The first that the caller may read. There is at least one version.
pub(super) fn readable<'a>(
    step: &mut Step<'_>,
    versions: &[&'a Version],
) -> Result<&'a Version, Refusal> {
    let (rights, image) = (step.occasion.rights, step.image);
    let found = versions.iter().find(|it| rights.reads(image, it));
    let version = found
        .or_else(|| versions.first())
        .expect("there is a version");
    step.require_reading(version).map(|()| *version)
}

/// The version that the path names. Only a caller who sees the subject learns what it lacks, and which version is the latest.
pub(super) fn named<'a>(step: &mut Step<'a>) -> Result<&'a Version, Refusal> {
    let subject = step.subject_anywhere();
    let found = step.version(&subject, step.request.is_set("deleted"));
    match found {
        Ok(version) if step.request.value(1) == version.number.to_string() => {
            step.require_reading(version)?
        }
        _ => step.require(Describe, Some(&subject))?,
    }
    found
}

fn text(step: &Step<'_>, version: &Version) -> Answer {
    Ok(show(step, version)?.definition.into_owned().text.into())
}
