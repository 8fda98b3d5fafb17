//! What the three APIs of configs share: how resources are named, and the way of a change through
//! the controller.
//!
//! A broker resource is this broker by its id, or with an empty name the default of all brokers.
//! Other brokers are INVALID_REQUEST, for clients must ask each broker itself. A group need not exist. Levels of loggers hold
//! for this life of the broker and are no business of the controller.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_controller::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ControllerReply,
    ControllerRequest, RequestError, ResourceChanges,
};
use chronik_messages::error_code::refusal;
use chronik_messages::{LogLevel, LoggerChange, ROOT_LOGGER};
use chronik_model::config::Teams;
use chronik_model::rights::Operation;
use chronik_model::{ErrorCode, IntoBTree, NodeId, Principal, TopicName};
use chronik_protocol::messages::StrBytes;
use chronik_security::audit::LEVEL_SET;
use chronik_security::authorizer::Resource;

use super::access::not_allowed;
use super::registry::keep_compaction;
use super::support::results;
use super::{Context, HandlerError, Outcome};

const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The resource that a request names. A broker has one name: with "1" and "01" for the same one, a small request would
/// be answered with its configs thousands of times.
pub(super) fn parse(
    resource_type: i8,
    name: &str,
    this_node: NodeId,
) -> Result<ConfigResource, RequestError> {
    let invalid = |message| Err(refusal(ErrorCode::InvalidRequest, message));
    match resource_type {
        TOPIC => Ok(ConfigResource::Topic(name.to_owned())),
        BROKER if name.is_empty() => Ok(ConfigResource::Broker(None)),
        BROKER if name == this_node.0.to_string() => Ok(ConfigResource::Broker(Some(this_node))),
        BROKER => {
            let this_node = this_node.0;
            invalid(format!(
                "this is broker {this_node}, the request is for broker {name:?}"
            ))
        }
        GROUP if name.is_empty() => invalid("the group id must not be empty".to_owned()),
        GROUP => Ok(ConfigResource::Group(name.to_owned())),
        CLIENT_METRICS if name.is_empty() => invalid("a subscription needs a name".to_owned()),
        CLIENT_METRICS => Ok(ConfigResource::Subscription(name.to_owned())),
        Teams::RESOURCE_TYPE => Ok(ConfigResource::Team(name.to_owned())),
        unknown => invalid(format!("resources of type {unknown} have no configs here")),
    }
}

/// Refuses a client that may not describe or alter the configs of a resource. The cluster stands for brokers, their loggers,
/// client metrics and teams.
///
/// # Errors
/// The code of the resource's type.
pub(super) fn check_rights(
    context: &Context<'_>,
    operation: Operation,
    (resource_type, name): (i8, &str),
) -> Result<(), RequestError> {
    let resource = match resource_type {
        TOPIC => Resource::topic(name),
        GROUP => Resource::group(name),
        _ => Resource::CLUSTER,
    };
    context.require(operation, resource).map_err(not_allowed)
}

/// Refuses loggers of another broker than this one.
///
/// # Errors
/// INVALID_REQUEST.
pub(super) fn check_loggers_are_here(name: &str, this_node: NodeId) -> Result<(), RequestError> {
    if name == this_node.0.to_string() {
        return Ok(());
    }
    let this_node = this_node.0;
    let message = format!("these are the loggers of broker {this_node}, not of {name:?}");
    Err(refusal(ErrorCode::InvalidRequest, message))
}

/// One resource of a request.
pub(super) struct Alteration {
    pub(super) resource_type: i8,
    pub(super) resource_name: StrBytes,
    /// What is to change, if the request says it well.
    pub(super) changes: Result<Vec<ConfigChange>, RequestError>,
}

/// What came of one resource of a request.
pub(super) struct Altered {
    pub(super) resource_type: i8,
    pub(super) resource_name: StrBytes,
    pub(super) result: Result<(), RequestError>,
}

/// How all resources of a request are to be changed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mode {
    /// Or else the changes replace all overrides.
    pub(super) incremental: bool,
    /// Answer only.
    pub(super) validate_only: bool,
    /// The change of the history that the request takes back.
    pub(super) reverts: Option<u64>,
}

/// Asks the controller for the changes; `finish` gets one result for each resource, in the
/// request's order.
pub(super) fn alter(
    context: &Context<'_>,
    mode: Mode,
    resources: Vec<Alteration>,
    finish: impl FnOnce(Vec<Altered>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Outcome {
    let mut asked = Vec::with_capacity(resources.len());
    let mut parsed = Vec::with_capacity(resources.len());
    let mut levels = Vec::new();
    for alteration in resources {
        let Alteration {
            resource_type,
            resource_name,
            changes,
        } = alteration;
        let named = (resource_type, resource_name.as_str());
        let changes = check_rights(context, Operation::AlterConfigs, named).and(changes);
        let resource = if resource_type == BROKER_LOGGER && mode.incremental {
            let changed = changes.and_then(|changes| new_levels(context, &resource_name, &changes));
            changed.map(|changed| {
                levels.extend(changed);
                None
            })
        } else {
            changes.and_then(|changes| {
                let cordoned = cordoned_broker(mode, &resource_name, &changes);
                let broker = cordoned.unwrap_or(context.view.node_id);
                let resource = parse(resource_type, &resource_name, broker)?;
                check_resource(context, &resource, &changes, mode)?;
                asked.push(ResourceChanges {
                    resource: resource.clone(),
                    changes,
                });
                Ok(Some(resource))
            })
        };
        parsed.push((resource_type, resource_name, resource));
    }
    let names: Vec<_> = asked
        .iter()
        .map(|changes| changes.resource.clone())
        .collect();
    let request = AlterConfigs {
        resources: asked,
        incremental: mode.incremental,
        validate_only: mode.validate_only,
        origin: origin(context, mode),
    };
    let outcome = Outcome::Controller(
        ControllerRequest::AlterConfigs(request),
        Box::new(move |_context, reply| {
            let results = results(reply, names, |reply| {
                if let ControllerReply::AlterConfigs(results) = reply {
                    Some(results)
                } else {
                    None
                }
            })?;
            let results = results.into_iter().into_btree();
            let altered = parsed
                .into_iter()
                .map(|(resource_type, resource_name, resource)| {
                    let result = result_of(&results, resource)?;
                    Ok(Altered {
                        resource_type,
                        resource_name,
                        result,
                    })
                });
            finish(altered.collect::<Result<_, HandlerError>>()?)
        }),
    );
    if levels.is_empty() || mode.validate_only {
        return outcome;
    }
    with_levels(context, levels, outcome)
}

fn with_levels(context: &Context<'_>, levels: Vec<LoggerChange>, outcome: Outcome) -> Outcome {
    for LoggerChange { logger, level } in &levels {
        let level = level.map_or("the default", LogLevel::name);
        context.audit_change(LEVEL_SET, logger, Some(level));
    }
    Outcome::Loggers(levels, Box::new(outcome))
}

fn origin(context: &Context<'_>, mode: Mode) -> ChangeOrigin {
    let principal = &context.client.principal;
    ChangeOrigin {
        user: (*principal != Principal::ANONYMOUS).then(|| principal.to_string()),
        reverts: mode.reverts,
    }
}

/// Refuses what is wrong whatever the controller knows.
fn check_resource(
    context: &Context<'_>,
    resource: &ConfigResource,
    changes: &[ConfigChange],
    mode: Mode,
) -> Result<(), RequestError> {
    match resource {
        ConfigResource::Topic(name) => {
            check_name(name)?;
            keep_compaction(context.view, name, changes, mode.incremental)
        }
        ConfigResource::Group(group) => check_dead_letters(context, group, changes),
        // A controller of an earlier version could not read the request.
        ConfigResource::Team(_) => (context.view.image.level())
            .allows("a team", Teams::FORM.level())
            .map_err(|why| refusal(ErrorCode::InvalidConfig, why)),
        ConfigResource::Broker(_) | ConfigResource::Subscription(_) | ConfigResource::Quota(_) => {
            Ok(())
        }
    }
}

/// Nodes write dead letters with their own permissions. So whoever chooses their topic needs a permission to change it.
fn check_dead_letters(
    context: &Context<'_>,
    group: &str,
    changes: &[ConfigChange],
) -> Result<(), RequestError> {
    let current =
        (context.view.image.group_configs(group)).and_then(|it| it.get(DEAD_LETTER_TOPIC));
    let of_key = changes.iter().filter(|it| it.key == DEAD_LETTER_TOPIC);
    let names =
        of_key.filter(|it| !matches!(it.op, ConfigOp::Delete) && it.value.as_ref() != current);
    for name in names.filter_map(|it| it.value.as_deref()) {
        let topic = Resource::topic(name.trim());
        if !topic.name.is_empty() && !context.has(Operation::AlterConfigs, topic) {
            context.require(Operation::Write, topic).map_err(|code| {
                let why = format!(
                    "{DEAD_LETTER_TOPIC} needs Write or AlterConfigs on the topic that it names"
                );
                refusal(code, why)
            })?;
        }
    }
    Ok(())
}

/// Refuses names that no topic can have. Kafka has another code for the one that is missing.
fn check_name(name: &str) -> Result<(), RequestError> {
    let code = if name.is_empty() {
        ErrorCode::InvalidRequest
    } else {
        ErrorCode::InvalidTopicException
    };
    let checked = TopicName::new(name).map(drop);
    checked.map_err(|error| refusal(code, error.to_string()))
}

/// What a request wants of this broker's loggers, all of it or nothing.
fn new_levels(
    context: &Context<'_>,
    resource_name: &str,
    changes: &[ConfigChange],
) -> Result<Vec<LoggerChange>, RequestError> {
    check_loggers_are_here(resource_name, context.view.node_id)?;
    let mut seen = BTreeSet::new();
    if let Some(twice) = changes.iter().find(|change| !seen.insert(&change.key)) {
        let message = format!("{} is changed more than once", twice.key);
        return Err(refusal(ErrorCode::InvalidRequest, message));
    }
    let new_level = |change| new_level(context, change);
    changes.iter().map(new_level).collect()
}

/// The broker whose cordon is all that changes. Any broker takes that change, as the one concerned may be down.
fn cordoned_broker(mode: Mode, resource_name: &str, changes: &[ConfigChange]) -> Option<NodeId> {
    let is_cordon =
        mode.incremental && matches!(changes, [only] if only.key == "cordoned.log.dirs");
    resource_name.parse().ok().filter(|_| is_cordon).map(NodeId)
}

fn new_level(context: &Context<'_>, change: &ConfigChange) -> Result<LoggerChange, RequestError> {
    let logger = &change.key;
    let refuse = |code, message| Err(refusal(code, message));
    if matches!(change.op, ConfigOp::Append | ConfigOp::Subtract) {
        let message = format!("{logger} has one level, not a list");
        return refuse(ErrorCode::InvalidRequest, message);
    }
    if !context.loggers.contains(logger) {
        return refuse(
            ErrorCode::InvalidConfig,
            format!("there is no logger {logger}"),
        );
    }
    if change.op == ConfigOp::Delete && logger == ROOT_LOGGER {
        let message = format!("{logger} always has a level");
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let level = match (change.op, &change.value) {
        (ConfigOp::Delete, _) => None,
        (_, None) => return refuse(ErrorCode::InvalidRequest, format!("{logger} has no value")),
        (_, Some(wanted)) => {
            let mut levels = LogLevel::SETTABLE.into_iter();
            let Some(level) = levels.find(|level| level.name() == wanted) else {
                let known = LogLevel::SETTABLE.map(LogLevel::name).join(", ");
                let message = format!("{logger}: {wanted:?} is none of {known}");
                return refuse(ErrorCode::InvalidConfig, message);
            };
            Some(level)
        }
    };
    Ok(LoggerChange {
        logger: logger.clone(),
        level,
    })
}

/// The controller gives one result per resource, also for one that is named twice. It was not asked about the levels of
/// loggers.
fn result_of(
    results: &BTreeMap<ConfigResource, Result<(), RequestError>>,
    resource: Result<Option<ConfigResource>, RequestError>,
) -> Result<Result<(), RequestError>, HandlerError> {
    match resource {
        Ok(None) => Ok(Ok(())),
        Ok(Some(resource)) => results
            .get(&resource)
            .cloned()
            .ok_or(HandlerError::UnexpectedAnswer),
        Err(refused) => Ok(Err(refused)),
    }
}
