//! Asks the brokers which promises the settings take away.
//!
//! Apache Kafka and earlier versions do not know the question. A warning is no reason to fail, so errors count as no answer.

use chronik_client::{Client, plain};
use chronik_client_core::Target;
use chronik_model::{IntoBTree, NodeId, TopicName};
use chronik_status::config::{Answer, Caution, Draft, Question, Resource};

use super::{Alteration, ConfigResource, answer_in, ask_broker, asking};
use crate::topics::NewTopic;

impl Alteration {
    /// What the change gives up, or asks for in vain. The answer is the same before and after it is made.
    pub fn warnings(&self, client: &mut Client) -> Vec<String> {
        let resource = match &self.resource {
            ConfigResource::Topic(name) => Resource::Topic(name.to_string()),
            ConfigResource::Broker(node) => Resource::Broker(Some(node.0)),
            ConfigResource::BrokerDefault => Resource::Broker(None),
            ConfigResource::Group(name) => Resource::Group(name.clone()),
            ConfigResource::BrokerLogger(_) | ConfigResource::Subscription(_) => return Vec::new(),
        };
        let draft = Draft {
            resource,
            values: self.values.iter().cloned().into_btree(),
            replicas: None,
            is_new: false,
        };
        warnings(client, draft)
    }
}

impl NewTopic {
    /// What such a topic gives up, whether it exists by now or not.
    pub fn warnings(&self, client: &mut Client, name: &TopicName) -> Vec<String> {
        let values = self.config.iter();
        let values = values.map(|it| (it.key.clone(), Some(it.value.clone())));
        let draft = Draft {
            resource: Resource::Topic(name.to_string()),
            values: values.into_btree(),
            replicas: self.replicas.and_then(|it| it.try_into().ok()),
            is_new: true,
        };
        warnings(client, draft)
    }
}

/// What a topic gives up with so many replicas.
pub fn warnings_of_replicas(client: &mut Client, name: &TopicName, replicas: usize) -> Vec<String> {
    let draft = Draft {
        resource: Resource::Topic(name.to_string()),
        values: std::collections::BTreeMap::new(),
        replicas: Some(replicas),
        is_new: false,
    };
    warnings(client, draft)
}

/// What the settings of one broker and of all topics give up; `None` if that broker does not say.
pub fn cautions(client: &mut Client, node: NodeId) -> Option<Vec<Caution>> {
    ask(client, Some(node), None)
}

fn warnings(client: &mut Client, draft: Draft) -> Vec<String> {
    let node = match draft.resource {
        Resource::Broker(node) => node.map(NodeId),
        Resource::Topic(_) | Resource::Group(_) | Resource::Subscription(_) => None,
    };
    let cautions = ask(client, node, Some(draft)).unwrap_or_default();
    let line = |it: &Caution| plain(&it.to_string()).into_owned();
    cautions.iter().map(line).collect()
}

fn ask(client: &mut Client, node: Option<NodeId>, draft: Option<Draft>) -> Option<Vec<Caution>> {
    let request = asking(&Question::Risks(draft));
    let response = match node {
        Some(node) => ask_broker(client, node, request),
        None => client.call(Target::Controller, &request),
    };
    let Answer::Risks { broker, cautions } = answer_in(&response.ok()?)? else {
        return None;
    };
    node.is_none_or(|it| it.0 == broker).then_some(cautions)
}
