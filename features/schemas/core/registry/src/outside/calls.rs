//! Calls of clients. The node logs in with its own name, so the rights of the caller are checked here.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_model::IntoBTree;
use chronik_model::rights::Operation::Describe;
use chronik_protocol::own::registry::CallAnswer;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Relay;
use super::fetch::{Told, parsed};
use crate::api::SURVEY;
use crate::api::tags::TagChanges;
use crate::contract::or_default;
use crate::record::to_json;
use crate::request::escaped;
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::{Decision, Image, Need, Occasion, Reference, Refusal, Request, Rights, decide, rights};

const PAGING: [&str; 2] = ["offset", "limit"];
const VERSION: &str = "subjects/{subject}/versions/{version}";
const TEXT: &str = "subjects/{subject}/versions/{version}/schema";
const REGISTER: &str = "subjects/{subject}/versions";
const LOOK_UP: &str = "subjects/{subject}";

impl Relay<'_> {
    /// The answer to a request. It has no records: nothing is written.
    pub fn answer(&mut self, occasion: Occasion<'_>, request: &Request) -> Decision {
        let decide = |image: &Image| decide(image, occasion, request);
        // The subjects of an id are always asked for: validation refuses a record only on a new answer.
        let is_kept = request.need() == Need::Schema || request.route.path.contains("{guid}");
        let body = match request.named_schema().filter(|_| is_kept) {
            Some((id, subject)) => {
                let is_enough = |image: &Image| decide(image).answer.status == 200;
                match self.know(id, &subject, &is_enough) {
                    Ok(()) => return decide(self.image()),
                    Err(refusal) => Err(refusal),
                }
            }
            // What is no id is not found.
            None if is_kept || request.need() == Need::Nothing => return decide(&Image::default()),
            None => self.pass_on(occasion.rights, request),
        };
        Decision {
            answer: body.map_or_else(CallAnswer::from, |body| CallAnswer { status: 200, body }),
            records: Vec::new(),
            right: self.lacking.take(),
            warnings: Vec::new(),
        }
    }

    fn pass_on(&mut self, rights: &dyn Rights, request: &Request) -> Result<Bytes, Refusal> {
        let scope = subject::within(&request.context, request.value(0));
        let path = request.route.path;
        match (request.route.method, path) {
            ("GET", SURVEY) => {
                self.require(rights, None)?;
                self.find::<Value>("/config".to_owned())?;
                Ok(to_json(&json!({"outside": true})))
            }
            ("GET", "contexts") => self.contexts(rights, request),
            ("GET", _) if path == "subjects" || path.starts_with("schemas") => {
                self.list(rights, request)
            }
            ("GET", VERSION | TEXT | "subjects/{subject}/metadata") => {
                self.version(rights, request, &scope)
            }
            ("GET", _) => {
                if path.starts_with("subjects") || !subject::split(&scope).1.is_empty() {
                    self.require(rights, Some(&scope))?;
                }
                self.send(&request.call(path, &[])?)
            }
            ("POST", _) if !path.ends_with("/tags") => self.with_schema(rights, request, &scope),
            _ => Err(read_only()),
        }
    }

    /// Its items are subjects, or name one. Only a page of schemas may come out short.
    fn list(&mut self, rights: &dyn Rights, request: &Request) -> Result<Bytes, Refusal> {
        let path = request.route.path;
        let is_paged = path == "schemas";
        let call = request.call(path, if is_paged { &[] } else { &PAGING })?;
        let mut items: Vec<Value> = parsed(&self.send(&call)?)?;
        items.retain(|it| {
            let subject = it.get("subject").unwrap_or(it).as_str();
            subject.is_some_and(|it| rights.sees(&subject::within(DEFAULT_CONTEXT, it)))
        });
        Ok(match is_paged {
            true => to_json(&items),
            false => to_json(&request.page(items.iter(), usize::MAX)?),
        })
    }

    fn contexts(&mut self, rights: &dyn Rights, request: &Request) -> Result<Bytes, Refusal> {
        let subjects: Option<Vec<String>> = self.find("/subjects?deleted=true".to_owned())?;
        let seen = subjects.iter().flatten().filter(|it| rights.sees(it));
        let used = seen.map(|it| subject::context_of(it));
        let mut contexts: BTreeSet<_> = used.chain([DEFAULT_CONTEXT]).into_btree();
        contexts.retain(|it| it.starts_with(request.parameter("contextPrefix").unwrap_or("")));
        Ok(to_json(&request.page(contexts.iter(), usize::MAX)?))
    }

    /// A version with a number that memory has is served also while the registry is away.
    fn version(
        &mut self,
        rights: &dyn Rights,
        request: &Request,
        subject: &str,
    ) -> Result<Bytes, Refusal> {
        let number = request.value(1).parse().ok();
        let is_known = number.is_some_and(|it| self.is_readable(rights, subject, it));
        if !is_known {
            self.require(rights, Some(subject))?;
        }
        let is_text = request.route.path == TEXT;
        let call = request.call(if is_text { VERSION } else { request.route.path }, &[])?;
        let body = match self.send(&call) {
            Err(refusal) if is_known && refusal.status() == 503 => {
                let occasion = Occasion {
                    rights,
                    cluster_id: "",
                    now_ms: 0,
                    id_floor: 0,
                };
                let CallAnswer { status, body } = decide(self.image(), occasion, request).answer;
                return (status == 200).then_some(body).ok_or(refusal);
            }
            body => self.shown(rights, request, body?)?,
        };
        match is_text {
            true => Ok(Told::version(&body)?.definition.text.clone().into()),
            false => Ok(body),
        }
    }

    /// A look-up, a check, or a registration of what is there already.
    fn with_schema(
        &mut self,
        rights: &dyn Rights,
        request: &Request,
        subject: &str,
    ) -> Result<Bytes, Refusal> {
        #[derive(Deserialize)]
        struct Body {
            #[serde(default, deserialize_with = "or_default")]
            references: Vec<Reference>,
            #[serde(flatten)]
            tags: TagChanges,
        }
        self.require(rights, Some(subject))?;
        let body: Body = request.body()?;
        // A registration is passed on as a look-up, which would ignore the tags.
        if body.tags != TagChanges::default() && request.route.path == REGISTER {
            return Err(read_only());
        }
        let mut has_latest = false;
        for reference in body.references {
            let other = subject::within(subject::context_of(subject), &reference.subject);
            let is_readable = |it: &Self| {
                rights.sees(&other) || it.is_readable(rights, &other, reference.version)
            };
            if !is_readable(self) && !std::mem::replace(&mut has_latest, true) {
                let path = format!("/subjects/{}/versions/latest", escaped(subject));
                if let Some(latest) = self.find::<Value>(path)? {
                    self.learn(&Told::version(&to_json(&latest))?)?;
                }
            }
            if !is_readable(self) {
                self.require(rights, Some(&other))?;
            }
        }
        let path = request.route.path;
        if path.starts_with("compatibility") {
            return self.send(&request.call(path, &[])?);
        }
        match self.send(&request.call(LOOK_UP, &[])?) {
            Err(refusal) if path != LOOK_UP && refusal.status() == 404 => Err(read_only()),
            body => self.shown(rights, request, body?),
        }
    }

    /// The answer with a version, if the caller may read that: an alias or a context can lead to another subject.
    fn shown(
        &mut self,
        rights: &dyn Rights,
        request: &Request,
        body: Bytes,
    ) -> Result<Bytes, Refusal> {
        let version = Told::version(&body)?;
        if !self.is_readable(rights, &version.subject, version.number) {
            self.require(rights, Some(&version.subject))?;
        }
        let is_as_stored = ["format", "referenceFormat"].map(|it| request.parameter(it));
        if is_as_stored == [None, None] {
            self.learn(&version)?;
        }
        Ok(body)
    }

    /// Whether memory has the version, and the caller may read it.
    fn is_readable(&self, rights: &dyn Rights, subject: &str, number: i32) -> bool {
        let version = self.image().version(subject, number);
        version.is_some_and(|it| rights.reads(self.image(), it))
    }

    /// Refuses a caller who may not describe a subject, or else the cluster.
    fn require(&mut self, rights: &dyn Rights, subject: Option<&str>) -> Result<(), Refusal> {
        let topic = subject.map(subject::topic_of);
        if rights.has(Describe, topic) {
            return Ok(());
        }
        let right = (Describe, topic.map(str::to_owned));
        Err(rights::refusal(self.lacking.insert(right)))
    }
}

fn read_only() -> Refusal {
    Refusal::not_permitted(
        "This cluster reads its schemas from the registry that registry.url names: make the change there",
    )
}
