//! Lists. Each leaves out the subjects that the caller may not describe.

use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_model::rights::Operation::{Delete, Describe};
use serde_json::json;

use super::{Answer, Step, answer, read};
use crate::subject::{self, ANY_CONTEXT, DEFAULT_CONTEXT};
use crate::{Refusal, Version};

/// Schemas in one answer, unless `limit` asks for more.
const USUAL_SCHEMAS: usize = 1_000;
/// The most of them in one answer, with their metadata and rules.
const MAX_LISTED_BYTES: usize = 32 << 20;
const ALL: usize = usize::MAX;

pub(super) fn subjects(step: &mut Step<'_>) -> Answer {
    let (request, image) = (step.request, step.image);
    let usual = if request.context == DEFAULT_CONTEXT {
        ANY_CONTEXT
    } else {
        ""
    };
    let mut subjects: Vec<&str> = selected(step, usual).map(|it| &*it.subject).collect();
    subjects.dedup();
    if request.is_set("deletedOnly") {
        subjects.retain(|it| image.live(it).next().is_none());
    }
    answer(&request.page(subjects.into_iter(), ALL)?)
}

pub(super) fn schemas(step: &mut Step<'_>) -> Answer {
    let (request, image) = (step.request, step.image);
    if request.is_set("aliases") && image.aliases().any(|it| step.occasion.rights.sees(it)) {
        let why = "The parameter aliases is not supported: read an alias with GET /config/SUBJECT";
        return Err(Refusal::new(400, why));
    }
    let is_latest = |version: &Version| {
        let latest = image
            .versions(&version.subject)
            .rfind(|it| is_wanted(step, it));
        latest.is_some_and(|it| it.number == version.number)
    };
    let rule_type = request.parameter("ruleType").filter(|it| !it.is_empty());
    let has_rule = |version: &Version, name| {
        version
            .definition
            .rule_set
            .iter()
            .any(|it| it.has_type(name))
    };
    let versions = selected(step, "")
        .filter(|it| !request.is_set("latestOnly") || is_latest(it))
        .filter(|it| rule_type.is_none_or(|name| has_rule(it, name)));
    let versions = request.page(versions, USUAL_SCHEMAS)?;
    let parsed_bytes = |it| {
        if request.parses_schemas() {
            image.bytes_to_parse(it)
        } else {
            0
        }
    };
    let bytes = versions
        .iter()
        .map(|it| it.subject.len() + it.definition.bytes().max(parsed_bytes(it)));
    if bytes.sum::<usize>() > MAX_LISTED_BYTES {
        let why = format!(
            "These schemas have more than {MAX_LISTED_BYTES} bytes: ask for fewer with limit and offset"
        );
        return Err(Refusal::new(413, why));
    }
    let shown = versions.into_iter().map(|it| read::show(step, it));
    answer(&shown.collect::<Result<Vec<_>, _>>()?)
}

pub(super) fn versions(step: &mut Step<'_>) -> Answer {
    let (subject, request) = (step.subject(), step.request);
    step.require(Describe, Some(&subject))?;
    let is_signed = request.is_set("deletedAsNegative");
    let wants_deleted = ["deleted", "deletedOnly"]
        .iter()
        .any(|it| request.is_set(it));
    if !step
        .image
        .versions(&subject)
        .any(|it| wants_deleted || !it.is_deleted)
    {
        return Err(Refusal::no_subject(&subject));
    }
    let versions = step
        .image
        .versions(&subject)
        .filter(|it| is_signed || is_wanted(step, it));
    let numbers = versions.map(|it| match is_signed && it.is_deleted {
        true => it.number.saturating_neg(),
        false => it.number,
    });
    answer(&request.page(numbers, ALL)?)
}

pub(super) fn subjects_of_id(step: &mut Step<'_>) -> Answer {
    let subjects: BTreeSet<&str> = of_id(step)?.iter().map(|it| &*it.subject).into_btree();
    answer(&step.request.page(subjects.into_iter(), ALL)?)
}

pub(super) fn versions_of_id(step: &mut Step<'_>) -> Answer {
    let versions = of_id(step)?.into_iter();
    let versions = versions.map(|it| json!({"subject": &*it.subject, "version": it.number}));
    answer(&step.request.page(versions, ALL)?)
}

pub(super) fn ids_of_guid(step: &mut Step<'_>) -> Answer {
    let versions = read::with_guid(step)?;
    read::readable(step, &versions)?;
    let versions = versions
        .iter()
        .filter(|it| step.occasion.rights.reads(step.image, it));
    let ids: BTreeSet<_> = versions.map(|it| (it.context(), it.id)).into_btree();
    let ids = ids
        .iter()
        .map(|(context, id)| json!({"context": context, "id": id}));
    answer(&ids.collect::<Vec<_>>())
}

/// The ids of the schemas that refer to a version. Whoever may delete it learns all, since each stands in the way.
pub(super) fn referrers(step: &mut Step<'_>) -> Answer {
    let (version, rights) = (read::named(step)?, step.occasion.rights);
    let may_delete = rights.has(Delete, Some(subject::topic_of(&version.subject)));
    let referrers = step
        .image
        .referrers(version)
        .filter(|it| is_wanted(step, it) && (may_delete || rights.sees(&it.subject)));
    let ids: BTreeSet<i32> = referrers.map(|it| it.id).into_btree();
    answer(&step.request.page(ids.into_iter(), ALL)?)
}

pub(super) fn contexts(step: &mut Step<'_>) -> Answer {
    let prefix = step.request.parameter("contextPrefix").unwrap_or_default();
    let (image, rights) = (step.image, step.occasion.rights);
    let seen = image.all().filter(|it| rights.sees(&it.subject));
    let mut contexts: BTreeSet<&str> = seen.map(Version::context).into_btree();
    contexts.insert(DEFAULT_CONTEXT);
    if rights.has(Describe, None) {
        contexts.extend(image.contexts());
    }
    let contexts = contexts.iter().filter(|it| it.starts_with(prefix));
    answer(&step.request.page(contexts, ALL)?)
}

fn of_id<'a>(step: &mut Step<'a>) -> Result<Vec<&'a Version>, Refusal> {
    let mut versions = read::with_id(step)?;
    read::readable(step, &versions)?;
    versions.retain(|it| is_listed(step, it));
    versions.sort_unstable_by_key(|it| (&it.subject, it.number));
    Ok(versions)
}

/// The versions that `subjectPrefix` selects, or else `usual`.
fn selected<'a>(step: &Step<'a>, usual: &str) -> impl Iterator<Item = &'a Version> {
    let prefix = match step.request.parameter("subjectPrefix").unwrap_or(usual) {
        prefix if prefix.starts_with(ANY_CONTEXT) => prefix.to_owned(),
        prefix => subject::within(&step.request.context, prefix),
    };
    let all = step.image.all();
    all.filter(move |it| subject::has_prefix(&it.subject, &prefix) && is_listed(step, it))
}

fn is_listed(step: &Step<'_>, version: &Version) -> bool {
    is_wanted(step, version) && step.occasion.rights.sees(&version.subject)
}

fn is_wanted(step: &Step<'_>, version: &Version) -> bool {
    match step.request.is_set("deletedOnly") {
        true => version.is_deleted,
        false => !version.is_deleted || step.request.is_set("deleted"),
    }
}
