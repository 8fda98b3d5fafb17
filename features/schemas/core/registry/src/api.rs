//! The one table of routes, and what their handlers share.

mod candidate;
mod delete;
mod lists;
mod read;
mod register;
mod settings;
pub(crate) mod tags;

use bytes::Bytes;
use chronik_model::rights::Operation::{self, Describe};
use chronik_protocol::own::registry::CallAnswer;
use serde::Serialize;
use serde_json::json;

use crate::Need::{self, Current, Nothing, Schema};
use crate::record::to_json;
use crate::{Image, Record, Refusal, Request, Right, Rights, Version, rights, subject};

/// The path of Chronik's own route, which tells how the registry is.
pub(crate) const SURVEY: &str = "v1/chronik/survey";
/// Skipped records that a survey names.
const SURVEYED: usize = 10;

/// What comes of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// It holds once the records are committed.
    pub answer: CallAnswer,
    /// One batch. There are none if the request fails.
    pub records: Vec<Record>,
    /// The right that was lacking, or that has allowed a change.
    pub right: Option<Right>,
    /// What the operator should know of a new version.
    pub warnings: Vec<String>,
}

/// What a decision depends on, beside the request and the image.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "rights are code")]
pub struct Occasion<'a> {
    /// Of the caller.
    pub rights: &'a dyn Rights,
    /// Of the Kafka cluster.
    pub cluster_id: &'a str,
    /// The wall clock, in ms since the Unix epoch.
    pub now_ms: i64,
    /// New schemas get ids above this one. It is from metadata that is not older than the image.
    pub id_floor: i32,
}

/// The answer to a request, and the records that make it true.
#[must_use]
pub fn decide(image: &Image, occasion: Occasion<'_>, request: &Request) -> Decision {
    let mut step = Step {
        image,
        occasion,
        request,
        records: Vec::new(),
        right: None,
        warnings: Vec::new(),
    };
    let (answer, records) = match (request.route.handle)(&mut step) {
        Ok(body) => (CallAnswer { status: 200, body }, step.records),
        Err(refusal) => (refusal.into(), Vec::new()),
    };
    Decision {
        right: step
            .right
            .filter(|_| answer.status == 403 || !records.is_empty()),
        answer,
        records,
        warnings: step.warnings,
    }
}

impl Decision {
    /// A refusal in its place, if it would take the image beyond `most_bytes` of memory.
    /// Deletions always pass. Settings have a little more room, as a mode may stand in the way of a deletion. So have
    /// subjects whose first word has little, so that one team's flood does not stop the others.
    #[must_use]
    pub fn within(self, most_bytes: usize, image: &Image, request: &Request) -> Self {
        let margin = most_bytes / 16;
        let has_little = || image.bytes_of_prefix(subject::first_word(request.value(0))) <= margin;
        let values = self.records.iter().filter_map(|it| it.value.as_ref());
        let bytes = image.bytes() + values.map(Bytes::len).sum::<usize>();
        if self.records.is_empty() || bytes <= most_bytes {
            return self;
        }
        let room = match request.route.method {
            "POST" if has_little() => most_bytes.saturating_add(margin),
            "POST" => most_bytes,
            "PUT" => most_bytes.saturating_add(most_bytes / 8),
            _ => return self,
        };
        if bytes <= room {
            return self;
        }
        let why = format!(
            "The registry is full, as it may take {} MiB of memory: raise chronik.memory.bytes, or delete schemas permanently",
            most_bytes >> 20
        );
        Refusal::not_permitted(why).into()
    }
}

impl From<Refusal> for Decision {
    fn from(refusal: Refusal) -> Self {
        Self {
            answer: refusal.into(),
            records: Vec::new(),
            right: None,
            warnings: Vec::new(),
        }
    }
}

/// One request while it is decided.
struct Step<'a> {
    image: &'a Image,
    occasion: Occasion<'a>,
    request: &'a Request,
    records: Vec<Record>,
    right: Option<Right>,
    warnings: Vec<String>,
}

/// The body of a success, or the refusal.
type Answer = Result<Bytes, Refusal>;

/// One row of the table.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) method: &'static str,
    /// `{name}` stands for one part, and `*` for all that follow.
    pub(crate) path: &'static str,
    pub(crate) need: Need,
    handle: fn(&mut Step<'_>) -> Answer,
}

const fn route(
    method: &'static str,
    path: &'static str,
    need: Need,
    handle: fn(&mut Step<'_>) -> Answer,
) -> Route {
    Route {
        method,
        path,
        need,
        handle,
    }
}

/// Everything that is served.
#[rustfmt::skip] // A table has one line for each row.
pub(crate) static ROUTES: &[Route] = &[
    route("GET", "", Nothing, |_| answer(&json!({}))),
    route("POST", "", Nothing, |_| answer(&json!({}))),
    route("GET", "v1/metadata/id", Nothing, cluster),
    route("GET", "v1/metadata/version", Nothing, |_| answer(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}))),
    route("GET", "v1/metadata/deployment", Nothing, |_| answer(&json!({"attributes": []}))),
    route("GET", SURVEY, Current, survey),
    // Serializers ask this first, and fail on any error but 404.
    route("GET", "associations/resources/*", Nothing, |_| answer(&json!([]))),
    route("GET", "associations/subjects/*", Nothing, |_| answer(&json!([]))),
    route("GET", "schemas/types", Nothing, |_| answer(&["JSON", "PROTOBUF", "AVRO"])),
    route("GET", "schemas", Current, lists::schemas),
    route("GET", "schemas/ids/{id}", Schema, read::by_id),
    route("GET", "schemas/ids/{id}/schema", Schema, read::text_by_id),
    route("GET", "schemas/ids/{id}/subjects", Current, lists::subjects_of_id),
    route("GET", "schemas/ids/{id}/versions", Current, lists::versions_of_id),
    route("GET", "schemas/guids/{guid}", Schema, read::by_guid),
    route("GET", "schemas/guids/{guid}/ids", Current, lists::ids_of_guid),
    route("GET", "subjects", Current, lists::subjects),
    route("POST", "subjects/{subject}", Current, register::look_up),
    route("DELETE", "subjects/{subject}", Current, delete::subject),
    route("GET", "subjects/{subject}/metadata", Current, read::by_metadata),
    route("GET", "subjects/{subject}/versions", Current, lists::versions),
    route("POST", "subjects/{subject}/versions", Current, register::register),
    route("GET", "subjects/{subject}/versions/{version}", Current, read::by_version),
    route("DELETE", "subjects/{subject}/versions/{version}", Current, delete::version),
    route("GET", "subjects/{subject}/versions/{version}/schema", Current, read::text_by_version),
    route("GET", "subjects/{subject}/versions/{version}/referencedby", Current, lists::referrers),
    route("POST", "subjects/{subject}/versions/{version}/tags", Current, tags::change),
    route("POST", "compatibility/subjects/{subject}/versions", Current, register::check),
    route("POST", "compatibility/subjects/{subject}/versions/{version}", Current, register::check),
    route("GET", "config", Current, settings::config),
    route("PUT", "config", Current, settings::set_config),
    route("DELETE", "config", Current, settings::delete_config),
    route("GET", "config/{subject}", Current, settings::config),
    route("PUT", "config/{subject}", Current, settings::set_config),
    route("DELETE", "config/{subject}", Current, settings::delete_config),
    route("GET", "mode", Current, settings::mode),
    route("PUT", "mode", Current, settings::set_mode),
    route("DELETE", "mode", Current, settings::delete_mode),
    route("GET", "mode/{subject}", Current, settings::mode),
    route("PUT", "mode/{subject}", Current, settings::set_mode),
    route("DELETE", "mode/{subject}", Current, settings::delete_mode),
    route("GET", "contexts", Current, lists::contexts),
    route("DELETE", "contexts/{context}", Current, delete::context),
];

impl Route {
    /// The values for its names, if the parts of a path fit.
    pub(crate) fn values(&self, parts: &[String]) -> Option<Vec<String>> {
        let (mut values, mut parts) = (Vec::new(), parts.iter());
        for wanted in self.path.split_terminator('/') {
            match parts.next()? {
                _ if wanted == "*" => return Some(values),
                part if wanted.starts_with('{') => values.push(part.clone()),
                part if part == wanted => {}
                _ => return None,
            }
        }
        parts.next().is_none().then_some(values)
    }
}

impl<'a> Step<'a> {
    /// The subject or the context that the path names.
    fn scope(&self) -> String {
        subject::within(&self.request.context, self.request.value(0))
    }

    /// The subject that the path names, or the one that this is an alias of.
    fn subject(&self) -> String {
        let named = self.scope();
        let alias = self
            .image
            .own_config(&named)
            .and_then(|it| it.alias.as_deref());
        match alias.filter(|it| !it.is_empty()) {
            Some(alias) => subject::within(subject::context_of(&named), alias),
            None => named,
        }
    }

    /// The subject that the path names, for a change that needs `operation` and must hit no other subject.
    fn own_subject(&mut self, operation: Operation) -> Result<String, Refusal> {
        let named = self.scope();
        self.require(operation, Some(&named))?;
        if self.subject() == named {
            return Ok(named);
        }
        Err(Refusal::not_permitted(format!(
            "Subject {named} is an alias: name the subject itself, or first remove the alias with DELETE /config/{named}"
        )))
    }

    /// As [`Self::subject`]. A name that the default context lacks is looked for in the others, as clients without a context expect.
    fn subject_anywhere(&self) -> String {
        let (subject, image) = (self.subject(), self.image);
        let exists = |it: &str| image.versions(it).next().is_some();
        if exists(&subject) || subject.starts_with(":.") {
            return subject;
        }
        let mut others = image.used_contexts().map(|it| subject::join(it, &subject));
        let found = others.find(|it| exists(it) && self.occasion.rights.sees(it));
        found.unwrap_or_else(|| subject.clone())
    }

    /// The version of `subject` that the path names. A deleted one is the latest only for a deletion, or if all are deleted:
    /// decoders ask so whether a subject has ever had a schema.
    fn version(&self, subject: &str, takes_deleted: bool) -> Result<&'a Version, Refusal> {
        let wanted = version_named(self.request.value(1))?;
        if let (None, "GET") = (wanted, self.request.route.method)
            && let Some(latest) = self.image.live(subject).next_back()
        {
            return Ok(latest);
        }
        let versions = self.image.versions(subject).rev();
        let mut versions = versions
            .filter(|it| takes_deleted || !it.is_deleted)
            .peekable();
        versions
            .peek()
            .ok_or_else(|| Refusal::no_subject(subject))?;
        let found = versions.find(|it| wanted.is_none_or(|number| it.number == number));
        found.ok_or_else(|| Refusal::no_version(self.request.value(1)))
    }

    /// Refuses a caller who may not do this to a subject, or else to the cluster.
    fn require(&mut self, operation: Operation, subject: Option<&str>) -> Result<(), Refusal> {
        let topic = subject.map(subject::topic_of);
        let right = self.right.insert((operation, topic.map(str::to_owned)));
        match self.occasion.rights.has(operation, topic) {
            true => Ok(()),
            false => Err(rights::refusal(right)),
        }
    }

    fn require_reading(&mut self, version: &Version) -> Result<(), Refusal> {
        match self.occasion.rights.reads(self.image, version) {
            true => Ok(()),
            false => self.require(Describe, Some(&version.subject)),
        }
    }

    fn require_writable(&self, scope: &str) -> Result<(), Refusal> {
        if !self.image.mode(scope).is_read_only() {
            return Ok(());
        }
        let what = match subject::split(scope) {
            (context, "") => format!("Context {context}"),
            _ => format!("Subject {scope}"),
        };
        Err(Refusal::not_permitted(format!(
            "{what} is in read-only mode: set its mode to READWRITE"
        )))
    }

    /// Deletes versions for good. Their ids stay used.
    fn erase(&mut self, versions: &[&Version]) {
        if !versions.is_empty() {
            self.records.push(self.image.ids_record());
        }
        for version in versions {
            self.records.extend(self.image.tombstones(&version.key()));
        }
    }
}

/// `None` for the latest.
fn version_named(text: &str) -> Result<Option<i32>, Refusal> {
    match text.trim().parse() {
        Ok(-1) => Ok(None),
        Ok(number @ 1..) => Ok(Some(number)),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Refusal::new(
            42202,
            format!(
                "The specified version '{text}' is not a valid version id: name a number from 1 on, or latest"
            ),
        )),
    }
}

fn answer(body: &impl Serialize) -> Answer {
    Ok(to_json(body))
}

fn survey(step: &mut Step<'_>) -> Answer {
    step.require(Describe, None)?;
    let mut skipped: Vec<_> = step.image.skipped().collect();
    skipped.sort_unstable();
    let first = skipped.iter().take(SURVEYED);
    let first: Vec<_> = first
        .map(|(offset, why)| json!({"offset": offset.0, "why": why}))
        .collect();
    let versions = step.image.version_count();
    answer(&json!({"versions": versions, "skipped": skipped.len(), "first_skipped": first}))
}

fn cluster(step: &mut Step<'_>) -> Answer {
    let clusters = json!({"kafka-cluster": step.occasion.cluster_id, "schema-registry-cluster": "schema-registry"});
    answer(&json!({"scope": {"path": [], "clusters": clusters}, "id": ""}))
}
