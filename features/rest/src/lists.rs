//! Brokers, topics and partitions in v2.
//!
//! A client within a node is told of that node only. So replicas come from the node's view, once the client may see the topic.

use chronik_admin::configs::{ConfigResource, entries};
use chronik_client::{ClientError, EARLIEST, IfMissing, LATEST, Topic, list_offset};
use chronik_model::{NodeId, PartitionIndex, TopicName};
use serde_json::{Map, Value, json};

use crate::Call;
use crate::refusal::{Done, FORBIDDEN, NO_PARTITION, NO_TOPIC, Refusal};

pub(crate) fn brokers(call: &Call<'_>) -> Value {
    let view = call.rest.node.view();
    let live = view.iter().flat_map(|it| it.image.live_brokers());
    json!({"brokers": live.map(|it| it.node_id.0).collect::<Vec<_>>()})
}

pub(crate) fn topics(call: &mut Call<'_>) -> Done<Value> {
    let all = call.client.all_topics()?;
    Ok(all.iter().map(|it| it.name.as_str()).collect())
}

/// Who may not describe its settings gets none.
pub(crate) fn topic(call: &mut Call<'_>, name: &TopicName) -> Done<Value> {
    let partitions = partitions(call, name, None)?;
    let resource = ConfigResource::Topic(name.clone());
    let entries = match entries(call.client, &resource, &[]).map_err(Refusal::from) {
        Err(refusal) if refusal.code == FORBIDDEN => Vec::new(),
        entries => entries?,
    };
    let configs = entries.into_iter().map(|it| (it.key, it.value.into()));
    let configs: Map<_, _> = configs.collect();
    Ok(json!({"name": name.as_str(), "configs": configs, "partitions": partitions}))
}

/// All of a topic, or the `only` one.
pub(crate) fn partitions(
    call: &mut Call<'_>,
    name: &TopicName,
    only: Option<PartitionIndex>,
) -> Done<Vec<Value>> {
    let topic = call.topic(name, IfMissing::Fail)?;
    only.map_or(Ok(()), |it| check_partition(&topic, it))?;
    let view = call.rest.node.view();
    let image = view.as_ref().and_then(|it| it.image.topic(topic.id));
    let all = (0..).zip(&image.ok_or_else(|| no_topic(name))?.partitions);
    let wanted = all.filter(|(index, _)| only.is_none_or(|it| it.0 == *index));
    let listed = wanted.map(|(index, it)| {
        let replica = |node: &NodeId| {
            let (leader, in_sync) = (it.leader == Some(*node), it.isr.contains(node));
            json!({"broker": node.0, "leader": leader, "in_sync": in_sync})
        };
        let replicas: Value = it.replicas.iter().map(replica).collect();
        let leader = it.leader.map_or(-1, |it| it.0);
        json!({"partition": index, "leader": leader, "replicas": replicas})
    });
    Ok(listed.collect())
}

pub(crate) fn offsets(call: &mut Call<'_>, name: &TopicName, index: PartitionIndex) -> Done<Value> {
    check_partition(&call.topic(name, IfMissing::Fail)?, index)?;
    let beginning = list_offset(call.client, name, index, EARLIEST)?;
    let end = list_offset(call.client, name, index, LATEST)?;
    Ok(json!({"beginning_offset": beginning.0, "end_offset": end.0}))
}

impl Call<'_> {
    /// The topic as it is now.
    pub(crate) fn topic(&mut self, name: &TopicName, if_missing: IfMissing) -> Done<Topic> {
        // The client would wait for a topic that nobody creates.
        let view = self.rest.node.view();
        let if_missing = match view.is_some_and(|it| it.broker.auto_create_topics_enable) {
            true => if_missing,
            false => IfMissing::Fail,
        };
        self.client.forget_topic(name);
        match self.client.topic(name, if_missing) {
            Err(ClientError::Refused { code: None, .. }) => Err(no_topic(name)),
            found => Ok(found?),
        }
    }
}

pub(crate) fn check_partition(topic: &Topic, index: PartitionIndex) -> Done<()> {
    match usize::try_from(index.0).is_ok_and(|it| it < topic.partitions.len()) {
        true => Ok(()),
        false => Err(Refusal::new(
            NO_PARTITION,
            chronik_client::no_such_partition(topic, index).to_string(),
        )),
    }
}

pub(crate) fn no_topic(name: &TopicName) -> Refusal {
    Refusal::new(NO_TOPIC, format!("there is no topic {name}"))
}
