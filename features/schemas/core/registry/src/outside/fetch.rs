//! Requests to the outside registry. They use only what Confluent's, Karapace and Redpanda all serve.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::IntoBTree;
use chronik_protocol::own::registry::{Call, CallAnswer};
use chronik_schema::{Guid, MAX_DEPTH, MAX_IMPORTED_BYTES};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Fact, Relay};
use crate::image::MAX_IMPORTS;
use crate::request::escaped;
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::{Definition, Refusal, Version};

/// The most contexts in which a guid is looked up.
const MAX_CONTEXTS: usize = 16;
/// Confluent's code for a request that could not be passed on.
const NOT_FORWARDED: i32 = 50003;

/// A schema in an answer. Older registries tell no more than its definition if they are asked for an id.
#[derive(Deserialize)]
pub(super) struct Told {
    subject: Option<String>,
    version: Option<i32>,
    id: Option<i32>,
    guid: Option<String>,
    ts: Option<i64>,
    #[serde(flatten)]
    definition: Definition,
}

#[derive(Deserialize)]
struct Place {
    subject: String,
    version: i32,
}

/// The versions that were met on the way through the references of one schema.
#[derive(Default)]
struct Met {
    places: BTreeSet<(String, i32)>,
    fetched_bytes: usize,
}

impl Relay<'_> {
    pub(super) fn fetch_id(
        &mut self,
        id: i32,
        subject: &str,
        guid: Option<Guid>,
    ) -> Result<(), Refusal> {
        let context = subject::context_of(subject);
        // Confluent finds no id under a subject that lacks it.
        let mut hints = vec![subject.to_owned(), subject::join(context, "")];
        hints.dedup();
        for hint in hints {
            let hint = match hint.as_str() {
                "" => String::new(),
                hint => format!("&subject={}", escaped(hint)),
            };
            let path = |rest| format!("/schemas/ids/{id}{rest}?deleted=true{hint}");
            let Some(told) = self.find::<Told>(path(""))? else {
                continue;
            };
            let mut places: Vec<Place> = self.find(path("/versions"))?.unwrap_or_default();
            // Some list no version that is deleted softly. Its id still decodes.
            if places.is_empty() {
                places.push(match told.subject.clone().zip(told.version) {
                    Some((subject, version)) => Place { subject, version },
                    None => Place {
                        subject: subject::join(context, ""),
                        version: id,
                    },
                });
            }
            return self.learn_id(told, (id, guid), &places);
        }
        self.note(Fact::Gone(context.to_owned(), id));
        Ok(())
    }

    pub(super) fn fetch_guid(&mut self, guid: Guid) -> Result<(), Refusal> {
        #[derive(Deserialize)]
        struct Named {
            context: Option<String>,
            id: i32,
        }
        let ids: Option<Vec<Named>> = self.find(format!("/schemas/guids/{guid}/ids"))?;
        let known = self.image().with_guid(guid);
        let mut gone: BTreeSet<_> = known
            .map(|it| (it.context().to_owned(), it.id))
            .into_btree();
        for Named { context, id } in ids.into_iter().flatten().take(MAX_CONTEXTS) {
            let context = subject::context_named(&context.unwrap_or_default());
            self.fetch_id(id, &subject::join(&context, ""), Some(guid))?;
            gone.remove(&(context, id));
        }
        for (context, id) in gone {
            self.note(Fact::Gone(context, id));
        }
        Ok(())
    }

    /// Keeps the version in an answer.
    pub(super) fn learn(&mut self, version: &Version) -> Result<(), Refusal> {
        self.fetch_references(version, 0, &mut Met::default())?;
        self.note(Fact::Version(version.clone()));
        Ok(())
    }

    /// `None` if the registry lacks it.
    pub(super) fn find<T: DeserializeOwned>(&mut self, path: String) -> Result<Option<T>, Refusal> {
        let (method, body) = ("GET".to_owned(), Bytes::new());
        match self.send(&Call { method, path, body }) {
            Ok(body) => parsed(&body).map(Some),
            Err(refusal) if refusal.status() == 404 => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }

    /// The body of a success. Only a refusal that is about the request reaches the caller as it is.
    pub(super) fn send(&mut self, call: &Call) -> Result<Bytes, Refusal> {
        #[derive(Deserialize)]
        struct Refused {
            error_code: i32,
            #[serde(default)]
            message: String,
        }
        let silent = |why| Refusal::unavailable(format!("registry.url does not answer: {why}"));
        let CallAnswer { status, body } = self.upstream.send(call).map_err(silent)?;
        let told = format!("registry.url answers with status {status}");
        if (200..300).contains(&status) {
            return Ok(body);
        }
        Err(match (status, serde_json::from_slice::<Refused>(&body)) {
            (401 | 403, _) => Refusal::new(
                NOT_FORWARDED,
                format!(
                    "{told}: give the node credentials that may read all subjects, in registry.basic.auth.user.info or registry.bearer.auth.token"
                ),
            ),
            (408 | 429 | 500.., _) => Refusal::unavailable(told),
            (400.., Ok(it)) if it.error_code / 100 == i32::from(status) => {
                Refusal::new(it.error_code, it.message)
            }
            (400.., Ok(it)) => Refusal::new(status.into(), it.message),
            _ => no_registry(&told),
        })
    }

    fn learn_id(
        &mut self,
        told: Told,
        (id, guid): (i32, Option<Guid>),
        places: &[Place],
    ) -> Result<(), Refusal> {
        let mut model = told.into_version(("", 0), id);
        model.guid = guid.unwrap_or(model.guid);
        for (index, place) in places.iter().enumerate() {
            let version = Version {
                subject: subject::within(DEFAULT_CONTEXT, &place.subject).into(),
                number: place.version,
                ..model.clone()
            };
            if index == 0 {
                self.fetch_references(&version, 0, &mut Met::default())?;
                self.note(Fact::Gone(version.context().to_owned(), id));
            }
            self.note(Fact::Version(version));
        }
        Ok(())
    }

    /// It stops where a schema could no longer be parsed. A version that is gone is left out.
    fn fetch_references(
        &mut self,
        of: &Version,
        depth: usize,
        met: &mut Met,
    ) -> Result<(), Refusal> {
        for reference in &of.definition.references {
            let subject = subject::within(of.context(), &reference.subject);
            let number = reference.version;
            if depth == MAX_DEPTH
                || met.places.len() > MAX_IMPORTS
                || met.fetched_bytes > MAX_IMPORTED_BYTES
            {
                break;
            }
            if !met.places.insert((subject.clone(), number)) {
                continue;
            }
            // One that is known is noted again: the cache that takes the news may have forgotten it meanwhile.
            let mut version = self.image().version(&subject, number).cloned();
            if version.is_none() {
                let path = format!(
                    "/subjects/{}/versions/{number}?deleted=true",
                    escaped(&subject)
                );
                let told: Option<Told> = self.find(path)?;
                version = told.and_then(|it| {
                    let id = it.id?;
                    Some(it.into_version((&subject, number), id))
                });
                met.fetched_bytes += version.as_ref().map_or(0, |it| it.definition.bytes());
            }
            if let Some(version) = version {
                self.fetch_references(&version, depth + 1, met)?;
                self.note(Fact::Version(version));
            }
        }
        Ok(())
    }
}

impl Told {
    /// The version in the answer about a subject.
    pub(super) fn version(body: &[u8]) -> Result<Version, Refusal> {
        let mut told: Self = parsed(body)?;
        let (Some(subject), Some(number), Some(id)) = (told.subject.take(), told.version, told.id)
        else {
            return Err(no_registry(
                "registry.url answers without subject, version or id",
            ));
        };
        let subject = subject::within(DEFAULT_CONTEXT, &subject);
        Ok(told.into_version((&subject, number), id))
    }

    fn into_version(self, (subject, number): (&str, i32), id: i32) -> Version {
        let stated = self.guid.as_deref().and_then(Guid::parse);
        Version {
            subject: subject.into(),
            number,
            id,
            guid: stated.unwrap_or_else(|| self.definition.guid()),
            definition: Arc::new(self.definition),
            timestamp_ms: self.ts.unwrap_or(0),
            is_deleted: false,
        }
    }
}

/// The error quotes nothing of the body, which the caller may have no right to.
pub(super) fn parsed<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    let unexpected = || no_registry("the answer of registry.url is unexpected");
    serde_json::from_slice(body).ok().ok_or_else(unexpected)
}

fn no_registry(what: &str) -> Refusal {
    let message = format!("{what}: check that it is the address of a schema registry");
    Refusal::new(NOT_FORWARDED, message)
}
