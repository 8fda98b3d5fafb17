//! The table of routes as a document of OpenAPI 3.1.

use std::collections::BTreeMap;

use chronik_client::shape::Shape::{Integer, Text};
use chronik_client::shape::{Field, flattened};
use serde_json::{Value, json};

use crate::call::merged;
use crate::routes::{ROUTES, Route};
use crate::shape::{object_schema, schema};

pub(crate) const ABOUT: &str = "Any node answers for its whole cluster. A caller has the permissions and quotas that it has as a Kafka client. For a name that no path can hold, write a dash and give the name in the query, as in /v1/groups/-?group=.. for two dots.";
pub(crate) const PROBLEM: &[Field] = fields! {
    has "type": Text, "Always about:blank.";
    has "title": Text, "The name of the status.";
    has "status": Integer, "The status of HTTP.";
    has "detail": Text, "What has happened, and what to do.";
    may "code": Text, "The name of Kafka's error code, where the cluster has refused.";
};

pub(crate) fn document() -> Value {
    let mut paths: BTreeMap<&str, BTreeMap<String, Value>> = BTreeMap::new();
    for route in ROUTES {
        let methods = paths.entry(route.path).or_default();
        methods.insert(route.method.to_ascii_lowercase(), operation(route));
    }
    let problem = json!({ "application/problem+json": { "schema": object_schema(PROBLEM) } });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Chronik", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "security": [{}, { "password": [] }, { "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "responses": { "Problem": { "description": "An error (RFC 9457).", "content": problem } },
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic" },
                "token": { "type": "http", "scheme": "bearer" },
                "certificate": { "type": "mutualTLS" },
            },
        },
    })
}

fn operation(route: &Route) -> Value {
    let in_path = route.names().map(
        |name| json!({ "name": name, "in": "path", "required": true, "schema": schema(Text) }),
    );
    let in_query = route.query.concat().into_iter().map(|it| {
        json!({ "name": it.name, "in": "query", "required": it.is_required, "description": it.about, "schema": schema(it.shape) })
    });
    let content =
        |fields: &[Field]| json!({ "application/json": { "schema": object_schema(fields) } });
    let failure = match route.handler {
        Some(_) => json!({ "$ref": "#/components/responses/Problem" }),
        None => json!({ "description": "The answer is no, or the question is wrong." }),
    };
    let operation = json!({
        "operationId": route.id,
        "summary": route.about,
        "description": route.access(),
        "parameters": in_path.chain(in_query).collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "Done.", "content": content(&flattened(route.answer)) },
            "default": failure,
        },
    });
    let body = json!({ "requestBody": { "required": true, "content": content(route.body) } });
    merged(
        [operation]
            .into_iter()
            .chain(route.takes_body().then_some(body)),
    )
}
