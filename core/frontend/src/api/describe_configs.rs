//! DescribeConfigs (API 32), v1 to v4: configs of topics, brokers and groups with their sources (KIP-226).
//!
//! - Every known key is there with its effective value, or those that the request names; no list
//!   of keys, and an empty one, mean all of them but those with the state of the cluster or of a table.
//! - A broker without a name stands for what is set for all brokers while they run.
//! - Synonyms on request; v3 adds types, and documentation on request (KIP-569).
//! - The loggers of this broker each have their level (KIP-412).
//! - A group need not exist, nor a subscription to client metrics (KIP-714), nor a team.
//! - Where documentation is asked for, it says which keys have no effect here.
//! - A resource that is named twice is answered once.
//! - The tagged field [`CONFIG_TAG`] asks when changes count, for the history, for a dry run, for risks, or about principals.
//!   One request may have the dry runs and the risks of many topics or groups.

mod dry_run;
mod history;
mod risks;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_controller::{ConfigResource, RequestError};
use chronik_messages::LogLevel;
use chronik_messages::error_code::refusal;
use chronik_model::config::{
    ConfigKey, ConfigSource, DescribedConfig, DescribedSynonym, Effect, Team, UNSET_DEFAULTS,
    describe_broker, describe_cluster_default, describe_group, describe_subscription,
    describe_topic,
};
use chronik_model::rights::Operation::DescribeConfigs;
use chronik_model::{ErrorCode, IntoBTree, TopicName};
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use chronik_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use chronik_security::groups::GROUP_PREFIX;
use chronik_status::config::{Answer, CONFIG_TAG, MAX_QUESTIONS, Question, Resource};

use self::dry_run::Pending;
use super::access::is_refusal;
use super::config_resources::{BROKER_LOGGER, check_loggers_are_here, check_rights, parse};
use super::create_acls::refused_principals;
use super::support::{ReplyTo, decode, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeConfigsRequest = decode(request)?;
    let shown = Shown {
        synonyms: body.include_synonyms,
        documentation: body.include_documentation,
    };
    let mut seen = BTreeSet::new();
    let resources = body
        .resources
        .into_iter()
        .filter(|resource| seen.insert((resource.resource_type, resource.resource_name.clone())));
    let results = resources.map(|resource| describe(context, shown, resource));
    let response = DescribeConfigsResponse::default().with_results(results.collect());
    let question = body.unknown_tagged_fields.get(&CONFIG_TAG);
    let question = question.and_then(|field| Question::decode(field));
    let reply = Reply {
        to: ReplyTo::new(request),
        response,
    };
    let readable = |result: &DescribeConfigsResult| {
        let is_refused = ErrorCode::from_code(result.error_code).is_some_and(is_refusal);
        let resource = parse(
            result.resource_type,
            &result.resource_name,
            context.view.node_id,
        );
        resource.ok().filter(|_| !is_refused)
    };
    let mut resources = reply.response.results.iter().map(readable);
    let is_list = matches!(question, Some(Question::Each(_)));
    let questions = match question {
        Some(Question::Each(all)) if all.len() <= MAX_QUESTIONS => all,
        Some(Question::Each(_)) | None => return reply.encode(None).map(Outcome::Reply),
        Some(one) => vec![one],
    };
    let pending = questions.iter().map(|question| {
        let resource = resources.next().flatten();
        match !is_list || is_of_one(question, resource.as_ref()) {
            true => begin(context, question, resource.as_ref()),
            false => Pending::ready(None),
        }
    });
    dry_run::await_logs(context, pending.collect(), move |mut answers| {
        let answer = match is_list {
            true => Some(Answer::Each(answers)),
            false => answers.pop().flatten(),
        };
        reply.encode(answer.as_ref())
    })
}

fn begin(context: &Context<'_>, question: &Question, resource: Option<&ConfigResource>) -> Pending {
    Pending::ready(match (question, resource) {
        (Question::Counts, Some(resource)) => Some(counts(context, resource)),
        (Question::History, _) => Some(history::of(context, false)),
        (Question::WholeHistory, _) => Some(history::of(context, true)),
        (Question::Principals(all), _) => {
            Some(Answer::Principals(refused_principals(context, all)))
        }
        (Question::Risks(draft), _) => Some(risks::of(context, draft.as_ref())),
        (Question::Principal, _) => Some(principal(context)),
        (Question::DryRun(values), Some(resource)) => {
            return dry_run::start(context, resource, values);
        }
        (Question::Counts | Question::DryRun(_), None) | (Question::Each(_), _) => None,
    })
}

/// Whether it is about one topic or group. Others go through all topics, so a request has only one of them.
const fn is_of_one(question: &Question, resource: Option<&ConfigResource>) -> bool {
    match question {
        Question::DryRun(_) => matches!(
            resource,
            Some(ConfigResource::Topic(_) | ConfigResource::Group(_))
        ),
        Question::Risks(Some(draft)) => {
            matches!(draft.resource, Resource::Topic(_) | Resource::Group(_))
        }
        Question::Risks(None)
        | Question::Counts
        | Question::History
        | Question::WholeHistory
        | Question::Principals(_)
        | Question::Principal
        | Question::Each(_) => false,
    }
}

/// The response, before the answer to a [`Question`] is added.
struct Reply {
    to: ReplyTo,
    response: DescribeConfigsResponse,
}

impl Reply {
    fn encode(mut self, answer: Option<&Answer>) -> Result<Bytes, HandlerError> {
        let field = answer.map(|answer| (CONFIG_TAG, answer.encode().into()));
        self.response.unknown_tagged_fields.extend(field);
        self.to.encode(&self.response)
    }
}

fn counts(context: &Context<'_>, resource: &ConfigResource) -> Answer {
    let configs = configs_of(context, resource, &|_| true)
        .unwrap_or_default()
        .into_iter();
    let words = configs.map(|it| (it.name.into_owned(), it.key.counts.words().to_owned()));
    Answer::Counts(words.into_btree())
}

fn principal(context: &Context<'_>) -> Answer {
    let who = context.client.subject();
    let authorizer = context.view.authorizer.as_deref();
    Answer::Principal {
        name: who.principal.to_string(),
        is_super_user: authorizer.is_none_or(|it| it.is_super(who)),
        groups: Vec::from_iter((who.groups.names().iter()).map(|it| format!("{GROUP_PREFIX}{it}"))),
    }
}

/// What the client wants to see beside the values.
#[derive(Debug, Clone, Copy)]
struct Shown {
    synonyms: bool,
    documentation: bool,
}

fn describe(
    context: &Context<'_>,
    shown: Shown,
    resource: DescribeConfigsResource,
) -> DescribeConfigsResult {
    let (kind, name) = (resource.resource_type, &resource.resource_name);
    let this_node = context.view.node_id;
    let keys = resource.configuration_keys.filter(|keys| !keys.is_empty());
    let keys: Option<BTreeSet<_>> = keys.map(|keys| keys.into_iter().into_btree());
    let is_named = |name: &str| keys.as_ref().is_some_and(|it| it.contains(name.as_bytes()));
    let is_wanted = |name: &str| is_named(name) || (keys.is_none() && name != UNSET_DEFAULTS);
    let described = if let Err(refused) = check_rights(context, DescribeConfigs, (kind, name)) {
        Err(refused)
    } else if kind == BROKER_LOGGER {
        let levels = context.loggers.levels();
        let wanted = levels.filter(|(logger, _level)| is_wanted(logger));
        check_loggers_are_here(name, this_node).map(|()| wanted.map(show_level).collect())
    } else {
        parse(kind, name, this_node).and_then(|parsed| {
            let configs = configs_of(context, &parsed, &is_named)?.into_iter();
            let wanted = configs.filter(|config| is_wanted(&config.name));
            Ok(wanted.map(|config| show(config, shown)).collect())
        })
    };
    let (code, message) = verdict(&described);
    DescribeConfigsResult::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name)
        .with_configs(described.unwrap_or_default())
}

fn configs_of(
    context: &Context<'_>,
    resource: &ConfigResource,
    is_named: &dyn Fn(&str) -> bool,
) -> Result<Vec<DescribedConfig>, RequestError> {
    let layers = context.view.layers();
    match resource {
        ConfigResource::Topic(name) => {
            TopicName::new(name)
                .map_err(|error| refusal(ErrorCode::InvalidTopicException, error.to_string()))?;
            let topic = context.view.image.topic_by_name(name).ok_or_else(|| {
                let message = format!("topic {name} does not exist");
                refusal(ErrorCode::UnknownTopicOrPartition, message)
            })?;
            Ok(describe_topic(&topic.configs_for(is_named), &layers))
        }
        ConfigResource::Broker(None) => Ok(describe_cluster_default(layers.dynamic_default)),
        ConfigResource::Broker(Some(_)) => Ok(describe_broker(&layers)),
        ConfigResource::Group(group_id) => {
            let none = BTreeMap::new();
            let own = context.view.image.group_configs(group_id);
            Ok(describe_group(own.unwrap_or(&none), &layers))
        }
        ConfigResource::Subscription(name) => {
            let none = BTreeMap::new();
            let own = context.view.image.subscription(name);
            Ok(describe_subscription(own.unwrap_or(&none)))
        }
        ConfigResource::Team(name) => {
            let team = context.view.image.teams().get(name);
            Ok(team.map(Team::describe).unwrap_or_default())
        }
        ConfigResource::Quota(_) => Ok(Vec::new()),
    }
}

fn show_level((logger, level): (&str, LogLevel)) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult::default()
        .with_name(text(logger))
        .with_value(Some(text(level.name())))
        .with_config_source(ConfigSource::DynamicLogger.code())
}

fn show(config: DescribedConfig, shown: Shown) -> DescribeConfigsResourceResult {
    let synonyms = if shown.synonyms {
        config.synonyms
    } else {
        Vec::new()
    };
    let documentation = shown.documentation.then(|| text(documentation(config.key)));
    DescribeConfigsResourceResult::default()
        .with_name(text(config.name))
        .with_value(config.value.map(text))
        .with_read_only(config.read_only)
        .with_config_source(config.source.code())
        .with_is_sensitive(config.sensitive)
        .with_synonyms(synonyms.into_iter().map(synonym).collect())
        .with_config_type(config.key.kind.code())
        .with_documentation(documentation)
}

fn documentation(key: &ConfigKey) -> String {
    match key.effect {
        Effect::Honoured => key.doc.to_owned(),
        Effect::AcceptedNoEffect => format!("{} It has no effect here.", key.doc),
    }
}

fn synonym(synonym: DescribedSynonym) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym::default()
        .with_name(text(synonym.name))
        .with_value(synonym.value.map(text))
        .with_source(synonym.source.code())
}
