//! `/topics` of v3.

use chronik_admin::own_topics;
use chronik_admin::topics::{self, NewTopic};
use chronik_client::{IfMissing, KeyValue, Topic};
use chronik_http::Response;
use chronik_model::TopicName;
use serde_json::{Value, json};

use super::{MAX_ITEMS, configs, link, list, refused, resource};
use crate::Call;
use crate::format::{JSON, answer};
use crate::raw::{Field, Fields, word};
use crate::refusal::{BAD_REQUEST, Done, Refusal};

/// Confluent has one spelling for a topic, and one for the list. Only `false` is supported.
pub(super) const AUTHORIZED_OPERATIONS: [&str; 2] = [
    "include_authorized_operations",
    "includeAuthorizedOperations",
];
const KIND: &str = "KafkaTopic";

pub(super) fn all(call: &mut Call<'_>) -> Done<Response> {
    check_parameters(call)?;
    let topics = call.client.all_topics().map_err(refused)?;
    list(call, KIND, "/topics", &topics, |call, it| {
        existing(call, it, it.partitions.len().into())
    })
}

pub(super) fn one(call: &mut Call<'_>, name: &TopicName) -> Done<Response> {
    check_parameters(call)?;
    let topic = call.topic(name, IfMissing::Fail).map_err(refused)?;
    Ok(answer(
        JSON,
        &existing(call, &topic, topic.partitions.len().into()),
    ))
}

pub(super) fn create(call: &mut Call<'_>, body: Fields<'_>) -> Done<Response> {
    let [
        name,
        partitions,
        replicas,
        assignments,
        settings,
        validate_only,
    ] = body.exactly([
        "topic_name",
        "partitions_count",
        "replication_factor",
        "replicas_assignments",
        "configs",
        "validate_only",
    ])?;
    if assignments.value.is_some_and(|it| !it.is_empty()) {
        return Err(assignments.must_be("left out: give partitions_count and replication_factor"));
    }
    let name = TopicName::new(&name.required_text()?)
        .map_err(|why| name.must_be(&format!("valid: {why}")))?;
    let mut new = NewTopic {
        partitions: count(partitions)?,
        replicas: count(replicas)?,
        config: Vec::new(),
    };
    for item in settings.items(MAX_ITEMS)? {
        let [key, value] = Fields::of(item)?.exactly(["name", "value"])?;
        new.config.push(KeyValue {
            key: key.required_text()?,
            value: configs::value(value)?,
        });
    }
    let validate_only = validate_only.flag()?;
    topics::create_one(call.client, &name, &new, validate_only).map_err(refused)?;
    // The caller may be allowed to create the topic, and not to describe it.
    let view = call.rest.node.view();
    let partitions = new
        .partitions
        .or_else(|| Some(view.as_ref()?.broker.num_partitions));
    let replicas = new
        .replicas
        .or_else(|| Some(view.as_ref()?.broker.default_replication_factor));
    Ok(Response {
        status: if validate_only { 200 } else { 201 },
        ..answer(
            JSON,
            &shown(call, &name, false, partitions.into(), replicas.into()),
        )
    })
}

pub(super) fn add_partitions(
    call: &mut Call<'_>,
    name: &TopicName,
    body: Fields<'_>,
) -> Done<Response> {
    let [total] = body.exactly(["partitions_count"])?;
    let total = total.int()?.ok_or_else(|| total.must_be("given"))?;
    let topic = call.topic(name, IfMissing::Fail).map_err(refused)?;
    own_topics::check_change(name)?;
    let outcomes = topics::add_partitions(call.client, std::slice::from_ref(name), total, false)
        .map_err(refused)?;
    outcomes
        .into_iter()
        .try_for_each(|it| it.1)
        .map_err(refused)?;
    Ok(answer(JSON, &existing(call, &topic, total.into())))
}

pub(super) fn delete(call: &mut Call<'_>, name: &TopicName) -> Done<Response> {
    own_topics::check_deletion(name)?;
    let outcomes = topics::delete(call.client, std::slice::from_ref(name)).map_err(refused)?;
    outcomes
        .into_iter()
        .try_for_each(|it| it.1)
        .map_err(refused)?;
    Ok(Response::empty(204))
}

fn check_parameters(call: &Call<'_>) -> Done<()> {
    let is_set = |name: &&str| {
        call.asked
            .parameter(name)
            .is_some_and(|it| !it.eq_ignore_ascii_case("false"))
    };
    match AUTHORIZED_OPERATIONS.into_iter().find(is_set) {
        Some(name) => Err(Refusal::new(
            BAD_REQUEST,
            format!("{name} is not supported: search the ACLs"),
        )),
        None => Ok(()),
    }
}

/// `None` for the broker's default, which -1 asks for too.
fn count<T: std::str::FromStr>(field: Field<'_>) -> Done<Option<T>> {
    let given = field.value.map(word).filter(|it| it != "-1");
    given
        .map(|it| it.parse().ok().ok_or_else(|| field.must_be("a count")))
        .transpose()
}

/// A client within a node is told of that node only, so the replicas come from the node's view.
fn existing(call: &Call<'_>, topic: &Topic, partitions: Value) -> Value {
    let view = call.rest.node.view();
    let first = view
        .as_ref()
        .and_then(|it| it.image.topic(topic.id)?.partitions.first());
    shown(
        call,
        &topic.name,
        topic.internal,
        partitions,
        first.map_or(0, |it| it.replicas.len()).into(),
    )
}

fn shown(
    call: &Call<'_>,
    name: &TopicName,
    is_internal: bool,
    partitions: Value,
    replicas: Value,
) -> Value {
    let path = format!("/topics/{name}");
    let fields = json!({
        "topic_name": name.as_str(),
        "is_internal": is_internal,
        "partitions_count": partitions,
        "replication_factor": replicas,
        "partitions": link(call, &format!("{path}/partitions")),
        "configs": link(call, &format!("{path}/configs")),
        "partition_reassignments": link(call, &format!("{path}/partitions/-/reassignment")),
        "authorized_operations": [],
    });
    resource(call, KIND, &path, Some(&format!("/topic={name}")), fields)
}
