//! IncrementalAlterConfigs (API 44), v0 to v1 (KIP-339): changes single overrides of topics and
//! brokers, and levels of this broker's loggers (KIP-412).
//!
//! Set, delete, and for lists append and subtract. Each resource succeeds or fails as a whole.
//! With the tagged field [`CONFIG_TAG`] the request is a revert: it is refused if a key has changed since that change.

use chronik_controller::{ConfigChange, ConfigOp, RequestError};
use chronik_messages::error_code::refusal;
use chronik_model::ErrorCode;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use chronik_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use chronik_status::config::CONFIG_TAG;

use super::config_resources::{Alteration, Altered, BROKER, Mode, alter};
use super::support::{ReplyTo, decode, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: IncrementalAlterConfigsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let mode = Mode {
        incremental: true,
        validate_only: body.validate_only,
        reverts: body
            .unknown_tagged_fields
            .get(&CONFIG_TAG)
            .map(|field| change_number(field)),
    };
    let resources = body.resources.into_iter().map(alteration).collect();
    Ok(alter(context, mode, resources, move |altered| {
        let responses = altered.into_iter().map(respond).collect();
        reply.encode(&IncrementalAlterConfigsResponse::default().with_responses(responses))
    }))
}

/// A field of another size names change 0, which there never is.
fn change_number(field: &[u8]) -> u64 {
    field.try_into().map_or(0, u64::from_be_bytes)
}

fn alteration(resource: AlterConfigsResource) -> Alteration {
    let resource_type = resource.resource_type;
    let changes = resource.configs.into_iter();
    Alteration {
        resource_type,
        resource_name: resource.resource_name,
        changes: changes
            .map(|config| change(resource_type, config))
            .collect(),
    }
}

fn change(resource_type: i8, config: AlterableConfig) -> Result<ConfigChange, RequestError> {
    let op = match config.config_operation {
        0 => ConfigOp::Set,
        1 => ConfigOp::Delete,
        2 => ConfigOp::Append,
        3 => ConfigOp::Subtract,
        unknown => {
            // Kafka looks at the operation of brokers alone, and stumbles over it elsewhere.
            let code = if resource_type == BROKER {
                ErrorCode::InvalidRequest
            } else {
                ErrorCode::UnknownServerError
            };
            let message = format!("unknown operation {unknown} on {}", config.name);
            return Err(refusal(code, message));
        }
    };
    let key = config.name.to_string();
    let value = config.value.map(|value| value.to_string());
    Ok(ConfigChange { key, op, value })
}

fn respond(altered: Altered) -> AlterConfigsResourceResponse {
    let (code, message) = verdict(&altered.result);
    AlterConfigsResourceResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resource_type(altered.resource_type)
        .with_resource_name(altered.resource_name)
}
