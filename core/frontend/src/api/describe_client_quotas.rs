//! DescribeClientQuotas (API 48), v0 to v1 (KIP-546): quotas of users, clients and addresses.
//!
//! - The answer is from this broker's metadata. It has the entities as they are set, not the quota that a client ends up with.
//! - v1 is flexible.

use std::collections::BTreeMap;

use chronik_controller::RequestError;
use chronik_messages::error_code::refusal;
use chronik_model::ErrorCode;
use chronik_protocol::messages::describe_client_quotas_response::{
    EntityData, EntryData, ValueData,
};
use chronik_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use chronik_security::quotas::{Entity, EntityType, Filter, Key, Name, Rate, Wanted};

use super::support::{ReplyTo, decode, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let filter = filter(&decode(request)?);
    let (code, message) = verdict(&filter);
    let entries = filter.ok().map(|filter| {
        let all = context.view.image.quotas().entries();
        let found = all.filter(|(entity, _)| filter.matches(entity));
        found.map(entry).collect()
    });
    let response = DescribeClientQuotasResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_entries(entries);
    Ok(Outcome::Reply(ReplyTo::new(request).encode(&response)?))
}

fn filter(request: &DescribeClientQuotasRequest) -> Result<Filter, RequestError> {
    let invalid = |message: String| Err(refusal(ErrorCode::InvalidRequest, message));
    let mut parts = BTreeMap::new();
    for component in &request.components {
        let type_name = component.entity_type.as_str();
        if type_name.is_empty() {
            return invalid("an entity type is empty".to_owned());
        }
        let Some(entity_type) = EntityType::parse(type_name) else {
            let message = format!("there is no entity type {type_name}");
            return Err(refusal(ErrorCode::UnsupportedVersion, message));
        };
        let wanted = match (component.match_type, component._match.as_deref()) {
            (MATCH_EXACT, name @ Some(_)) | (MATCH_DEFAULT, name @ None) => {
                Wanted::Exactly(Name::new(entity_type, name))
            }
            (MATCH_ANY, None) => Wanted::Any,
            (MATCH_EXACT, None) => return invalid("an exact match of nothing".to_owned()),
            (MATCH_DEFAULT | MATCH_ANY, Some(_)) => {
                return invalid("a name where every name matches".to_owned());
            }
            (unknown, _) => return invalid(format!("there is no match type {unknown}")),
        };
        if parts.insert(entity_type, wanted).is_some() {
            return invalid(format!("entity type {type_name} is there more than once"));
        }
    }
    if parts.contains_key(&EntityType::Ip) && parts.len() > 1 {
        return invalid("addresses have quotas of their own, not with users or clients".to_owned());
    }
    Ok(Filter {
        parts: parts.into_iter().collect(),
        is_strict: request.strict,
    })
}

fn entry((entity, rates): (&Entity, &BTreeMap<Key, Rate>)) -> EntryData {
    let parts = entity.parts().map(|(entity_type, name)| {
        EntityData::default()
            .with_entity_type(text(entity_type.name()))
            .with_entity_name(name.as_str().map(text))
    });
    let values = rates.iter().map(|(key, rate)| {
        ValueData::default()
            .with_key(text(key.name()))
            .with_value(rate.get())
    });
    EntryData::default()
        .with_entity(parts.collect())
        .with_values(values.collect())
}
