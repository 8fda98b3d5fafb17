//! `/acls` of v3.

use chronik_admin::acls::{
    self, Acl, OPERATIONS, PATTERNS, PERMISSIONS, RESOURCE_TYPES, Selection,
};
use chronik_admin::words::{Word, Words};
use chronik_http::Response;
use chronik_registry_client::escaped;
use serde_json::Value;

use super::{list, refused, resource};
use crate::Call;
use crate::raw::{Field, Fields};
use crate::refusal::{BAD_REQUEST, Done, Refusal};

/// The fields of an ACL, which are also the parameters of a search.
pub(super) const NAMES: [&str; 7] = [
    "resource_type",
    "resource_name",
    "pattern_type",
    "principal",
    "host",
    "operation",
    "permission",
];
const KIND: &str = "KafkaAcl";

pub(super) fn search(call: &mut Call<'_>) -> Done<Response> {
    let found = matching(call, false)?;
    list(call, KIND, "/acls", &found, shown)
}

pub(super) fn create(call: &mut Call<'_>, items: &[Fields<'_>]) -> Done<Response> {
    let new = items.iter().copied().map(read).collect::<Done<Vec<_>>>()?;
    acls::add(call.client, &new).map_err(refused)?;
    Ok(Response::empty(201))
}

pub(super) fn delete(call: &mut Call<'_>) -> Done<Response> {
    let found = matching(call, true)?;
    // There may be no room for the answer, and then nothing must be deleted.
    let response = list(call, KIND, "/acls", &found, shown)?;
    if !found.is_empty() {
        acls::delete(call.client, &found).map_err(refused)?;
    }
    Ok(response)
}

fn read(item: Fields<'_>) -> Done<Acl> {
    let [
        resource_type,
        name,
        pattern,
        principal,
        host,
        operation,
        permission,
    ] = item.exactly(NAMES)?;
    let choice = |field: Field<'_>, words| word(field.name, &field.required_text()?, words);
    let acl = Acl {
        principal: principal.required_text()?,
        resource_type: choice(resource_type, RESOURCE_TYPES)?,
        name: name.required_text()?,
        pattern: choice(pattern, PATTERNS)?,
        permission: choice(permission, PERMISSIONS)?,
        operation: choice(operation, OPERATIONS)?,
        host: host.required_text()?,
    };
    acl.check().map_err(|why| Refusal::new(BAD_REQUEST, why))?;
    Ok(acl)
}

/// What the query finds. A deletion has to say `ANY` where it means that.
fn matching(call: &mut Call<'_>, is_deletion: bool) -> Done<Vec<Acl>> {
    let text = |name| call.asked.parameter(name).filter(|it| !it.is_empty());
    let choice = |name, words| match text(name) {
        None if is_deletion => Err(Refusal::new(
            BAD_REQUEST,
            format!("{name} must be given, perhaps as ANY"),
        )),
        Some(given) if !given.eq_ignore_ascii_case("any") => word(name, &given, words).map(Some),
        Some(_) | None => Ok(None),
    };
    let pattern = choice("pattern_type", PATTERNS)?.unwrap_or("any");
    let selection = Selection {
        principal: Vec::from_iter(text("principal")),
        host: Vec::from_iter(text("host")),
        operation: Vec::from_iter(choice("operation", OPERATIONS)?),
        pattern: Some(pattern),
        ..Selection::default()
    };
    let (resource_type, name) = (
        choice("resource_type", RESOURCE_TYPES)?,
        text("resource_name"),
    );
    let permission = choice("permission", PERMISSIONS)?;
    let mut found = acls::list(call.client, &selection).map_err(refused)?;
    found.retain(|acl| {
        resource_type.is_none_or(|it| it == acl.resource_type)
            && permission.is_none_or(|it| it == acl.permission)
            && name.as_ref().is_none_or(|it| acl.is_found_by(it, pattern))
    });
    Ok(found)
}

fn word(name: &str, text: &str, words: Words) -> Done<Word> {
    words
        .find(text)
        .map_err(|why| Refusal::new(BAD_REQUEST, format!("{name}: {why}")))
}

fn shown(call: &Call<'_>, acl: &Acl) -> Value {
    let constant = |word: Word| word.to_uppercase().replace('-', "_");
    let values = [
        constant(acl.resource_type),
        acl.name.clone(),
        constant(acl.pattern),
        acl.principal.clone(),
        acl.host.clone(),
        constant(acl.operation),
        constant(acl.permission),
    ];
    let fields = NAMES.into_iter().zip(values);
    let query = Vec::from_iter(
        fields
            .clone()
            .map(|(name, it)| format!("{name}={}", escaped(&it))),
    );
    resource(
        call,
        KIND,
        &format!("/acls?{}", query.join("&")),
        None,
        fields.collect(),
    )
}
