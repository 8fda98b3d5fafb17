//! AlterClientQuotas (API 49), v0 to v1 (KIP-546): sets and removes quotas. Each entity changes as a whole or not at all.
//!
//! - An entity that a request names twice is refused, and answered once.
//! - An address must be one: the controller resolves no host names.
//! - The answer is sent when the quotas hold on this broker. v1 is flexible.

use std::collections::BTreeMap;

use chronik_controller::{ControllerRequest, RequestError};
use chronik_messages::error_code::refusal;
use chronik_model::{ErrorCode, Form};
use chronik_protocol::messages::alter_client_quotas_request::EntryData;
use chronik_protocol::messages::alter_client_quotas_response as response;
use chronik_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use chronik_security::quotas::{Change, Entity, Invalid};

use super::support::{ReplyTo, decode, partition_results, verdict};
use super::{Context, HandlerError, Outcome, Request};

/// An entry of the request, and why it is refused.
type Checked = (EntryData, Result<(), RequestError>);

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: AlterClientQuotasRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let (checked, changes) = check(body.entries);
    if body.validate_only || changes.is_empty() {
        return Ok(Outcome::Reply(reply_to.encode(&respond(checked, None))?));
    }
    let has_history = (context.view.image.level()).covers(Form::Field("quota history").level());
    let user = has_history.then(|| context.client.principal.to_string());
    Ok(Outcome::Controller(
        ControllerRequest::AlterQuotas(changes, user),
        Box::new(move |_context, reply| {
            let undecided = partition_results(reply, 1)?.err();
            reply_to.encode(&respond(checked, undecided.as_ref()))
        }),
    ))
}

fn check(entries: Vec<EntryData>) -> (Vec<Checked>, Vec<Change>) {
    let entities: Vec<_> = entries.iter().map(entity).collect();
    let mut places: BTreeMap<&Entity, Vec<usize>> = BTreeMap::new();
    for (place, entity) in entities.iter().enumerate() {
        if let Ok(entity) = entity {
            places.entry(entity).or_default().push(place);
        }
    }
    let (mut checked, mut changes) = (Vec::new(), Vec::new());
    for (place, (entry, entity)) in entries.into_iter().zip(&entities).enumerate() {
        let parsed = match entity.as_ref().map(|it| (it, places[it].as_slice())) {
            Err(invalid) => Err(invalid.clone()),
            Ok((entity, [_])) => Change::parse(entity, &operations(&entry)),
            Ok((_, [first, ..])) if *first == place => {
                Err(Invalid("the entity is there more than once".to_owned()))
            }
            Ok(_) => continue,
        };
        let result = parsed.map(|parsed| changes.extend(parsed));
        let result = result.map_err(|invalid| refusal(ErrorCode::InvalidRequest, invalid.0));
        checked.push((entry, result));
    }
    (checked, changes)
}

fn entity(entry: &EntryData) -> Result<Entity, Invalid> {
    let parts = entry.entity.iter();
    Entity::parse(parts.map(|part| (part.entity_type.as_str(), part.entity_name.as_deref())))
}

fn operations(entry: &EntryData) -> Vec<(&str, Option<f64>)> {
    let all = entry.ops.iter();
    all.map(|op| (op.key.as_str(), (!op.remove).then_some(op.value)))
        .collect()
}

/// `otherwise` is the error of the entities that have none of their own.
fn respond(checked: Vec<Checked>, otherwise: Option<&RequestError>) -> AlterClientQuotasResponse {
    let entries = checked.into_iter().map(|(entry, result)| {
        let error = result.err().or_else(|| otherwise.cloned());
        let (code, message) = verdict(&error.map_or(Ok(()), Err));
        let entity = entry.entity.into_iter().map(|part| {
            response::EntityData::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        });
        response::EntryData::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_entity(entity.collect())
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}
