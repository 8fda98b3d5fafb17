//! The settings of a topic, and those that are set for all brokers.

use chronik_admin::configs::{Alteration, ConfigEntry, ConfigResource, entries};
use chronik_admin::own_topics;
use chronik_client::calls::ConfigEdits;
use chronik_http::Response;
use serde_json::{Value, json};

use super::{list, objects, refused, resource};
use crate::Call;
use crate::format::{JSON, answer};
use crate::raw::{Field, Fields, word};
use crate::refusal::{Done, NOT_FOUND, Refusal};

/// What v3 calls the settings of one resource.
struct Names {
    kind: &'static str,
    path: String,
    crn: String,
    /// The field that says whose setting it is, with its value.
    owner: (&'static str, String),
}

pub(super) fn all(call: &mut Call<'_>, of: &ConfigResource) -> Done<Response> {
    let (names, entries) = (
        Names::of(of),
        entries(call.client, of, &[]).map_err(refused)?,
    );
    list(call, names.kind, &names.path, &entries, |call, it| {
        names.shown(call, it)
    })
}

pub(super) fn one(call: &mut Call<'_>, of: &ConfigResource, key: &str) -> Done<Response> {
    let entries = entries(call.client, of, &[]).map_err(refused)?;
    let missing = || Refusal::new(NOT_FOUND, format!("{key} is unknown, or not set"));
    let entry = entries
        .iter()
        .find(|it| it.key == key)
        .ok_or_else(missing)?;
    Ok(answer(JSON, &Names::of(of).shown(call, entry)))
}

pub(super) fn set(
    call: &mut Call<'_>,
    of: &ConfigResource,
    key: &str,
    body: Fields<'_>,
) -> Done<Response> {
    let [new] = body.exactly(["value"])?;
    change(call, of, vec![(key.to_owned(), Some(value(new)?))], false)
}

pub(super) fn alter(call: &mut Call<'_>, of: &ConfigResource, body: Fields<'_>) -> Done<Response> {
    let [data, validate_only] = body.exactly(["data", "validate_only"])?;
    let edits = objects(data)?.into_iter().map(|item| {
        let [key, new, operation] = item.exactly(["name", "value", "operation"])?;
        let new = match operation.text()?.map(|it| it.to_uppercase()).as_deref() {
            None | Some("SET") => Some(value(new)?),
            Some("DELETE") => None,
            Some(_) => return Err(operation.must_be("SET or DELETE")),
        };
        Ok((key.required_text()?, new))
    });
    change(call, of, edits.collect::<Done<_>>()?, validate_only.flag()?)
}

/// Makes all edits, or none.
pub(super) fn change(
    call: &mut Call<'_>,
    of: &ConfigResource,
    values: ConfigEdits,
    validate_only: bool,
) -> Done<Response> {
    let alteration = Alteration {
        resource: of.clone(),
        values,
        reverts: None,
    };
    own_topics::check_expiry(&alteration)?;
    alteration
        .send(call.client, validate_only)
        .map_err(refused)?;
    Ok(Response::empty(204))
}

/// That of a setting, which may be a number or a boolean too.
pub(super) fn value(field: Field<'_>) -> Done<String> {
    let scalar = field
        .value
        .filter(|it| !it.as_str().starts_with(['[', '{']));
    scalar.map(word).ok_or_else(|| field.must_be("a string"))
}

impl Names {
    fn of(resource: &ConfigResource) -> Self {
        let ConfigResource::Topic(name) = resource else {
            return Self {
                kind: "KafkaClusterConfig",
                path: "/broker-configs".to_owned(),
                crn: "/broker-config".to_owned(),
                owner: ("config_type", "BROKER".to_owned()),
            };
        };
        Self {
            kind: "KafkaTopicConfig",
            path: format!("/topics/{name}/configs"),
            crn: format!("/topic={name}/config"),
            owner: ("topic_name", name.to_string()),
        }
    }

    fn shown(&self, call: &Call<'_>, entry: &ConfigEntry) -> Value {
        let (key, (owner, name)) = (&entry.key, &self.owner);
        let fields = json!({
            *owner: name,
            "name": key,
            "value": entry.value.as_ref().filter(|_| !entry.sensitive),
            "is_default": !entry.is_changed(),
            "is_read_only": entry.read_only,
            "is_sensitive": entry.sensitive,
            "source": entry.kafka_source(),
            "synonyms": [],
        });
        let (path, crn) = (
            format!("{}/{key}", self.path),
            format!("{}={key}", self.crn),
        );
        resource(call, self.kind, &path, Some(&crn), fields)
    }
}
