//! Finds the schema and the subjects of an id by calls to this node. So it does not matter where the node has its schemas from.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::{Client, ClientResult, Login};
use chronik_http::Node;
use chronik_model::Principal;
use chronik_registry::validation::{Found, Lookup, Wanted};
use chronik_registry_client::{Registry, Session, escaped};
use chronik_schema::SchemaId;
use serde_json::{Value, json};

use crate::topic::client_inside;

/// The registry says within 2 s that it has no leader.
const TIMEOUT: Duration = Duration::from_secs(3);
const CLIENT_ID: &str = "chronik-validation";
/// A parsed schema counts as so many times its text.
const PARSED_TIMES: usize = 8;
/// What a reference adds to that.
const REFERENCE_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Lookups {
    client: Client,
}

impl Lookups {
    pub(super) fn new(node: &Arc<dyn Node>) -> Self {
        let own = chronik_node::Client {
            principal: Principal::REGISTRY,
            ..chronik_node::Client::anonymous(0, CLIENT_ID)
        };
        let dialled = Arc::clone(node);
        let login = Login::default().through(move || dialled.connect(own.clone()));
        Self {
            client: client_inside(login.named(CLIENT_ID), TIMEOUT),
        }
    }

    /// `None` if the registry does not have the id.
    pub(super) fn ask(&mut self, lookup: &Lookup) -> Result<Option<Found>, String> {
        let registry = Registry::default();
        find(&mut registry.through(&mut self.client), lookup).map_err(|it| it.to_string())
    }
}

fn find(session: &mut Session<'_>, lookup: &Lookup) -> ClientResult<Option<Found>> {
    let Wanted { id, subject } = &lookup.wanted;
    let subjects = match id {
        SchemaId::Id(id) => subjects(session, (*id).into(), subject)?,
        SchemaId::Guid(guid) => {
            let mut all = Vec::new();
            for place in list(session, &format!("/schemas/guids/{guid}/ids"))? {
                let context = match place["context"].as_str() {
                    None | Some(".") => String::new(),
                    Some(context) => format!(":{context}:"),
                };
                let id = place["id"].as_i64().unwrap_or_default();
                all.extend(subjects(session, id, &context)?);
            }
            all
        }
    };
    // The subject that fits best has the right context.
    let fitting = subjects.iter().find(|it| it.ends_with(subject.as_str()));
    let Some(own) = fitting.or_else(|| subjects.first()) else {
        return Ok(None);
    };
    let Some((stored, own)) = session.definition(*id, own)? else {
        return Ok(None);
    };
    let definition = json!([stored.schema_type, stored.references, stored.schema]).to_string();
    let same = lookup.earlier.as_ref();
    let schema = match same.filter(|it| it.definition == definition && it.schema.is_ok()) {
        Some(earlier) => Arc::clone(&earlier.schema),
        None => Arc::new(session.parse(&stored, &own)?),
    };
    let names: usize = subjects.iter().map(|it| size_of_val(it) + it.len()).sum();
    let references = REFERENCE_BYTES * stored.references().len();
    Ok(Some(Found {
        bytes: PARSED_TIMES * definition.len() + references + names,
        definition,
        schema,
        subjects,
    }))
}

/// Those with a version that has this id, in the context that `subject` chooses.
fn subjects(session: &mut Session<'_>, id: i64, subject: &str) -> ClientResult<Vec<String>> {
    let path = format!("/schemas/ids/{id}/versions?deleted=true&stale=false");
    let mut versions = Vec::new();
    if !subject.is_empty() {
        versions = list(session, &format!("{path}&subject={}", escaped(subject)))?;
    }
    // Confluent finds no id under a subject that lacks it.
    if versions.is_empty() && !subject.starts_with(':') {
        versions = list(session, &path)?;
    }
    let names = versions.iter().filter_map(|it| it["subject"].as_str());
    Ok(names.map(str::to_owned).collect())
}

fn list(session: &mut Session<'_>, path: &str) -> ClientResult<Vec<Value>> {
    let answer = session.get(path, "ask the schema registry")?;
    Ok(answer.found()?.unwrap_or_default())
}
