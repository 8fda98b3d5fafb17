//! CreateTopics (API 19), v2 to v7: each topic succeeds or fails on its own.
//!
//! - Partitions and replication factor -1 take the cluster's defaults (KIP-464, v4; accepted in all
//!   versions).
//! - v5 answers with the layout and all configs of the new topic (KIP-525), v7 with its id
//!   (KIP-516). `validate_only` answers the same without creating anything, so that its id is nobody's.
//! - The answer is sent when the topic is part of this broker's metadata; the timeout of the request
//!   is not used.

use std::collections::BTreeMap;

use chronik_controller::{
    ConfigMap, ControllerReply, ControllerRequest, CreateTopics, CreatedTopic, NewTopic,
    RequestError,
};
use chronik_model::config::{DescribedConfig, describe_new_topic};
use chronik_model::rights::Operation::{Create, DescribeConfigs};
use chronik_model::{ErrorCode, IntoBTree, NodeId, PartitionIndex};
use chronik_protocol::messages::create_topics_request::CreatableTopic;
use chronik_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use chronik_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName, uuid};
use chronik_security::authorizer::Resource;

use super::access::forbidden_topics;
use super::support::{ReplyTo, decode, results, text, verdict};
use super::{Context, HandlerError, Outcome, Request};

const FIRST_VERSION_WITH_CONFIGS: i16 = 5;
/// Topics of one request that are answered with their configs, which are hundreds of times as long as their names.
const DESCRIBED_TOPICS: usize = 1_000;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: CreateTopicsRequest = decode(request)?;
    let reply_to = ReplyTo::new(request);
    let (topics, forbidden): (Vec<NewTopic>, Vec<NewTopic>) = (body.topics.into_iter())
        .map(new_topic)
        .partition(|topic| context.allows_by_cluster(Create, &topic.name));
    let overrides: BTreeMap<String, ConfigMap> = topics
        .iter()
        .map(|topic| (topic.name.clone(), overrides(topic)))
        .into_btree();
    let create = CreateTopics {
        topics,
        validate_only: body.validate_only,
    };
    Ok(Outcome::Controller(
        ControllerRequest::CreateTopics(create),
        Box::new(move |context, reply| {
            let created = results(reply, overrides.keys().cloned(), |reply| {
                if let ControllerReply::CreateTopics(results) = reply {
                    Some(results)
                } else {
                    None
                }
            })?;
            let topics = created
                .into_iter()
                .chain(forbidden_topics(forbidden.into_iter().map(|it| it.name)))
                .enumerate()
                .map(|(number, (name, result))| {
                    let overrides = overrides.get(&name).filter(|_| number < DESCRIBED_TOPICS);
                    topic_result(context, reply_to.version, overrides, name, &result)
                });
            reply_to.encode(&CreateTopicsResponse::default().with_topics(topics.collect()))
        }),
    ))
}

fn new_topic(topic: CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.into_iter().map(|assignment| {
        let replicas = assignment
            .broker_ids
            .into_iter()
            .map(|broker| NodeId(broker.0));
        (
            PartitionIndex(assignment.partition_index),
            replicas.collect(),
        )
    });
    let configs = topic.configs.into_iter().map(|config| {
        (
            config.name.to_string(),
            config.value.map(|value| value.to_string()),
        )
    });
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

fn overrides(topic: &NewTopic) -> ConfigMap {
    let set = topic
        .configs
        .iter()
        .filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
    set.into_btree()
}

fn topic_result(
    context: &Context<'_>,
    version: i16,
    overrides: Option<&ConfigMap>,
    name: String,
    result: &Result<CreatedTopic, RequestError>,
) -> CreatableTopicResult {
    let (code, message) = verdict(result);
    let is_described = context.has(DescribeConfigs, Resource::topic(&name));
    let response = CreatableTopicResult::default()
        .with_name(TopicName(text(name)))
        .with_error_code(code)
        .with_error_message(message);
    let Ok(created) = result else {
        return response;
    };
    let response = response.with_topic_id(uuid(created.topic_id));
    if !is_described && version >= FIRST_VERSION_WITH_CONFIGS {
        return response.with_topic_config_error_code(ErrorCode::TopicAuthorizationFailed.code());
    }
    let response = response
        .with_num_partitions(created.partitions)
        .with_replication_factor(created.replication_factor);
    if version < FIRST_VERSION_WITH_CONFIGS {
        return response;
    }
    match overrides {
        Some(overrides) => {
            let configs = describe_new_topic(overrides, &context.view.layers());
            response.with_configs(Some(configs.into_iter().map(topic_config).collect()))
        }
        // The error is about the configs alone: the topic was created.
        None => response
            .with_configs(None)
            .with_topic_config_error_code(ErrorCode::PolicyViolation.code()),
    }
}

fn topic_config(config: DescribedConfig) -> CreatableTopicConfigs {
    CreatableTopicConfigs::default()
        .with_name(text(config.name))
        .with_value(config.value.map(text))
        .with_read_only(config.read_only)
        .with_config_source(config.source.code())
        .with_is_sensitive(config.sensitive)
}
