//! The subjects of the schema registry. The registry checks the caller's rights.

use chronik_client::shape::Shape::{Flag, Integer, List, LongText, Object, Text, Word};
use chronik_client::shape::{Described, Field};
use chronik_client::{Client, ClientError, ClientResult};
use chronik_http::{Need, Problem};
use chronik_registry_client::{
    Definition, DeletedVersions, Difference, Reference, Registry, Session, Setting, Verdict,
    VersionSummary, escaped, parse_id, parse_version, parse_version_or_latest,
};
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Command, Input, PAGE, PAGING, merged, parsed};
use crate::routes::Route;

/// The most schemas that are named as referring to a version.
const NAMED_REFERRERS: usize = 50;

const NAMED: &[Field] = fields! {
    has "subject": Text, "Its subject, with the context.";
    has "version": Integer, "Its number.";
};
const LEVEL: &[Field] = fields! {
    has "compatibility": Text, "The level that holds.";
    has "source": Word(&["subject", "default"]), "Where it is set.";
};
const MODE: &[Field] = fields! {
    may "mode": Text, "Such as READWRITE or READONLY.";
};
const WARNINGS: &[Field] = fields! {
    has "warnings": List(&Text), "Changes that count as compatible, and yet give old values another meaning.";
};
const NEW_SCHEMA: &[Field] = fields! {
    has "schema": LongText, "Its text.";
    has "type": Word(&["AVRO", "PROTOBUF", "JSON"]), "Its language.";
    may "references": List(&Text), "Each as NAME=SUBJECT:VERSION.";
};
const NEW_LEVEL: &[Field] = fields! {
    has "compatibility": Word(&[
        "default", "NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE",
    ]), "The new level, or the return to the default.";
};

pub(crate) const LIST: Route = Route {
    id: "list_subjects",
    method: "GET",
    path: "/v1/subjects",
    about: "The subjects that the caller may describe, and the defaults of all subjects.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only names that contain this, in any case.";
            may "deleted": Flag, "Include those that are soft-deleted.";
        },
    ],
    body: &[],
    answer: &[
        PAGE,
        COMMAND,
        LEVEL,
        MODE,
        fields! {
            has "items": List(&VersionSummary::SHAPE), "The latest version of each.";
        },
    ],
    handler: Some(list),
};

pub(crate) const SET_DEFAULT: Route = Route {
    id: "set_default_compatibility",
    method: "PATCH",
    path: "/v1/subjects",
    about: "Sets the compatibility level of the subjects that have none of their own.",
    ..SET_LEVEL
};

pub(crate) const DESCRIBE: Route = Route {
    id: "describe_subject",
    method: "GET",
    path: "/v1/subjects/{subject}",
    about: "The versions and settings of a subject.",
    need: Need::Look,
    query: &[],
    body: &[],
    answer: &[
        COMMAND,
        LEVEL,
        MODE,
        fields! {
            has "versions": List(&Integer), "Oldest first.";
            has "deleted": List(&Integer), "Those of them that are soft-deleted.";
        },
    ],
    handler: Some(describe),
};

pub(crate) const DELETE: Route = Route {
    id: "delete_subject",
    method: "DELETE",
    path: "/v1/subjects/{subject}",
    about: "Soft-deletes a subject or one version. Its records can still be decoded.",
    need: Need::Change,
    query: &[fields! {
        may "version": Integer, "Only this one.";
        may "permanent": Flag, "Delete it for good. Its records can then no longer be decoded.";
    }],
    body: &[],
    answer: &[COMMAND, DeletedVersions::FIELDS],
    handler: Some(delete),
};

pub(crate) const SET_LEVEL: Route = Route {
    id: "set_compatibility",
    method: "PATCH",
    path: "/v1/subjects/{subject}/config",
    about: "Sets the compatibility level of a subject.",
    need: Need::Change,
    query: &[],
    body: NEW_LEVEL,
    answer: &[COMMAND, LEVEL],
    handler: Some(set_level),
};

pub(crate) const GET: Route = Route {
    id: "get_schema",
    method: "GET",
    path: "/v1/subjects/{subject}/versions/{version}",
    about: "One version of a subject, by its number or as latest.",
    need: Need::Look,
    query: &[],
    body: &[],
    answer: &[
        COMMAND,
        VersionSummary::FIELDS,
        fields! {
            may "guid": Text, "Of its schema.";
            has "schema": Text, "Its text, as it is stored.";
            has "lines": List(&Text), "The same for people.";
            has "references": List(&Object(&[REFERENCE, NAMED])), "The versions that it refers to.";
            has "referenced_by": List(&Object(&[NAMED])), "The versions of the first 50 schemas that refer to it.";
        },
    ],
    handler: Some(get),
};
const REFERENCE: &[Field] = fields! {
    has "name": Text, "What the schema calls it.";
};

pub(crate) const DIFF: Route = Route {
    id: "diff_schemas",
    method: "GET",
    path: "/v1/subjects/{subject}/diff",
    about: "The lines in which two versions differ, and which can read the other's records.",
    need: Need::Look,
    query: &[fields! {
        has "old": Integer, "One version.";
        has "new": Integer, "The other.";
    }],
    body: &[],
    answer: &[COMMAND, Difference::FIELDS],
    handler: Some(diff),
};

pub(crate) const CHECK: Route = Route {
    id: "check_schema",
    method: "POST",
    path: "/v1/subjects/{subject}/check",
    about: "Tells whether a schema could be the next version. It changes nothing.",
    need: Need::Read,
    query: &[],
    body: NEW_SCHEMA,
    answer: &[COMMAND, Verdict::FIELDS],
    handler: Some(check),
};

pub(crate) const CREATE: Route = Route {
    id: "create_schema",
    method: "POST",
    path: "/v1/subjects/{subject}/versions",
    about: "Registers a schema as the next version, unless it is a version already.",
    need: Need::Change,
    query: &[],
    body: NEW_SCHEMA,
    answer: &[
        COMMAND,
        VersionSummary::FIELDS,
        WARNINGS,
        fields! {
            has "result": Word(&["created", "exists already"]), "What was done.";
        },
    ],
    handler: Some(create),
};

pub(crate) const FIND: Route = Route {
    id: "find_schema",
    method: "GET",
    path: "/v1/schemas/{id}",
    about: "The versions whose schema has this id or guid, as a record names it.",
    need: Need::Look,
    query: &[fields! {
        may "subject": Text, "Chooses the context of an id.";
    }],
    body: &[],
    answer: &[fields! {
        has "items": List(&Object(&[NAMED])), "Those that the caller may describe.";
    }],
    handler: Some(find),
};

/// Makes calls of the registry. A refusal keeps its kind.
pub(super) fn ask<T>(
    client: &mut Client,
    calls: impl FnOnce(&mut Session<'_>) -> ClientResult<T>,
) -> Result<T, Problem> {
    let registry = Registry::default();
    let mut session = registry.through(client);
    calls(&mut session).map_err(|error| {
        let is_refusal = matches!(error, ClientError::Refused { code: None, .. });
        let mut problem = Problem::from(error);
        problem.status = match session.last_status().filter(|_| is_refusal) {
            Some(400 | 422) => 400,
            Some(status @ (403 | 404 | 409 | 413 | 429 | 503)) => status,
            Some(200 | 501) | None => problem.status,
            Some(_) => 502,
        };
        problem
    })
}

fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (input, deleted) = (&call.input, call.input.flag("deleted"));
    let part = input.text("q").to_lowercase();
    ask(&mut call.client, |session| {
        let mut names = session.subjects(deleted)?;
        names.retain(|it| it.to_lowercase().contains(&part));
        let (names, page) = input.page(names);
        let mut items = Vec::new();
        for name in names {
            items.extend(
                session
                    .newest(&name, deleted)?
                    .as_ref()
                    .map(VersionSummary::from),
            );
        }
        Ok(merged([
            json!({ "items": items }),
            page,
            settings(session, "")?,
            Command::new("schema list")
                .flag("deleted", deleted)
                .fields(),
        ]))
    })
}

fn describe(call: &mut Call<'_>) -> Result<Value, Problem> {
    let subject = subject(&call.input)?;
    ask(&mut call.client, |session| {
        let numbers = session.numbers(subject, true)?;
        let versions: Vec<_> = numbers.iter().map(|it| it.0).collect();
        let deleted: Vec<_> = numbers.iter().filter(|it| it.1).map(|it| it.0).collect();
        Ok(merged([
            json!({ "versions": versions, "deleted": deleted }),
            settings(session, subject)?,
            Command::new("schema list --deleted")
                .on(&[subject])
                .fields(),
        ]))
    })
}

fn delete(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (input, subject) = (&call.input, subject(&call.input)?);
    let (version, permanent) = (input.word("version"), input.flag("permanent"));
    let command = Command::new("schema delete")
        .option("version", version.clone())
        .flag("permanent", permanent)
        .on(&[subject]);
    let version = version.map(|it| parsed(&it, "version", parse_version));
    let version = version.transpose()?;
    let deleted = ask(&mut call.client, |it| {
        it.delete(subject, version, permanent)
    })?;
    Ok(merged([json!(deleted), command.fields()]))
}

fn set_level(call: &mut Call<'_>) -> Result<Value, Problem> {
    let input = &call.input;
    let named = input.word("subject").map(|_| subject(input)).transpose()?;
    let new = Some(input.text("compatibility")).filter(|it| *it != "default");
    let command = Command::new("schema config")
        .option("set", new.map(str::to_owned))
        .flag("reset", new.is_none())
        .on(named.as_slice());
    ask(&mut call.client, |session| {
        let scope = named.unwrap_or_default();
        session.set(Setting::Compatibility, scope, new, false)?;
        Ok(merged([level(session, scope)?, command.fields()]))
    })
}

fn get(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (input, subject) = (&call.input, subject(&call.input)?);
    let number = parsed(input.text("version"), "version", parse_version_or_latest)?;
    let command = Command::new("schema get")
        .option("version", input.word("version"))
        .on(&[subject]);
    ask(&mut call.client, |session| {
        let version = session.version(subject, Some(number))?;
        let (subject, definition) = (&version.subject, &version.definition);
        let reference = |it: &Reference| json!({ "name": it.name, "subject": it.subject_from(subject), "version": it.version });
        let references: Vec<_> = definition.references().iter().map(reference).collect();
        let path = format!(
            "/subjects/{}/versions/{}/referencedby",
            escaped(subject),
            version.version
        );
        let ids: Option<Vec<i32>> = session
            .get(&path, "list what refers to a version")?
            .found()?;
        let mut referrers = Vec::new();
        for id in ids.into_iter().flatten().take(NAMED_REFERRERS) {
            referrers.extend(versions_of(session, id, subject)?);
        }
        let more = json!({
            "guid": version.guid,
            "schema": definition.schema,
            "lines": definition.lines(),
            "references": references,
            "referenced_by": referrers,
        });
        Ok(merged([
            json!(VersionSummary::from(&version)),
            more,
            command.fields(),
        ]))
    })
}

fn diff(call: &mut Call<'_>) -> Result<Value, Problem> {
    let subject = subject(&call.input)?;
    let [old, new] = ["old", "new"].map(|it| call.input.word(it).unwrap_or_default());
    let command = Command::new("schema diff").on(&[subject, &old, &new]);
    let (old, new) = (
        parsed(&old, "[OLD]", parse_version)?,
        parsed(&new, "[NEW]", parse_version)?,
    );
    let found = ask(&mut call.client, |it| {
        it.difference(subject, Some(old), Some(new))
    })?;
    Ok(merged([json!(found), command.fields()]))
}

fn check(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (subject, definition, command) = new_schema(&call.input, "schema check")?;
    let verdict = ask(&mut call.client, |it| it.check(subject, &definition, false))?;
    Ok(merged([json!(verdict), command.fields()]))
}

fn create(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (subject, definition, command) = new_schema(&call.input, "schema create")?;
    let created = ask(&mut call.client, |it| {
        it.create(subject, &definition, false)
    })?;
    let result = if created.is_new {
        "created"
    } else {
        "exists already"
    };
    Ok(merged([
        json!(VersionSummary::from(&created.version)),
        json!({ "warnings": created.warnings, "result": result }),
        command.fields(),
    ]))
}

fn find(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (text, subject) = (call.input.text("id"), call.input.text("subject"));
    let id = parsed(text, "id", parse_id)?;
    let items = ask(&mut call.client, |session| {
        if let Ok(number) = text.parse() {
            return versions_of(session, number, subject);
        }
        let what = format!("read schema {id}");
        let ids: Vec<Value> = session
            .get(&format!("/schemas/guids/{id}/ids"), &what)?
            .json()?;
        let mut items = Vec::new();
        for it in ids.iter().take(NAMED_REFERRERS) {
            let context = it.get("context").and_then(Value::as_str).unwrap_or(".");
            let number = it
                .get("id")
                .and_then(Value::as_i64)
                .and_then(|it| it.try_into().ok());
            items.extend(versions_of(
                session,
                number.unwrap_or(-1),
                &format!(":{context}:"),
            )?);
        }
        Ok(items)
    })?;
    Ok(json!({ "items": items }))
}

/// The fields of [`NAMED`] for each version with an id. `subject` chooses the context.
fn versions_of(session: &mut Session<'_>, id: i32, subject: &str) -> ClientResult<Vec<Value>> {
    let path = format!(
        "/schemas/ids/{id}/versions?deleted=true&subject={}",
        escaped(subject)
    );
    let found = session.get(&path, &format!("list the versions of schema {id}"))?;
    Ok(found.found()?.unwrap_or_default())
}

/// The subject of the path. An empty name would mean all subjects.
fn subject(input: &Input) -> Result<&str, Problem> {
    let subject = Some(input.text("subject")).filter(|it| !it.is_empty());
    subject.ok_or_else(|| Problem::new(400, "the name of the subject is empty"))
}

/// A body with the fields of [`NEW_SCHEMA`]. Its command takes the text from a file.
fn new_schema<'a>(
    input: &'a Input,
    words: &str,
) -> Result<(&'a str, Definition, Command), Problem> {
    let (subject, kind) = (subject(input)?, input.text("type"));
    let texts = input.list("references").iter().filter_map(Value::as_str);
    let parse = |it| parsed(it, "references", str::parse);
    let references: Vec<Reference> = texts.clone().map(parse).collect::<Result<_, _>>()?;
    let file = match kind {
        "AVRO" => "schema.avsc",
        "PROTOBUF" => "schema.proto",
        _ => "schema.json",
    };
    let command = Command::new(words)
        .option("type", [kind.to_lowercase()])
        .option("reference", texts.map(str::to_owned))
        .on(&[subject, file]);
    let definition = Definition {
        schema_type: Some(kind.to_owned()),
        schema: input.text("schema").replace("\r\n", "\n"),
        references: Some(references).filter(|it| !it.is_empty()),
        ..Definition::default()
    };
    Ok((subject, definition, command))
}

/// The fields of [`LEVEL`].
fn level(session: &mut Session<'_>, scope: &str) -> ClientResult<Value> {
    let (level, source) = session.setting(Setting::Compatibility, scope)?;
    Ok(json!({ "compatibility": level, "source": source }))
}

/// The same with [`MODE`], which not every outside registry has.
fn settings(session: &mut Session<'_>, scope: &str) -> ClientResult<Value> {
    let mode = session.setting(Setting::Mode, scope).ok().map(|it| it.0);
    Ok(merged([level(session, scope)?, json!({ "mode": mode })]))
}
