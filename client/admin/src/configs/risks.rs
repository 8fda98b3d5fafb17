//! Asks the brokers which promises the settings take away.
//!
//! Apache Kafka and earlier versions do not know the question. A warning is no reason to fail, so errors count as no answer.

use chronik_client::{Client, plain};
use chronik_client_core::Target;
use chronik_model::{IntoBTree, NodeId, TopicName};
use chronik_status::config::{Answer, Caution, Draft, Question, Resource};

use super::questions::{Asked, ask_each};
use super::{Alteration, ConfigResource, ask_broker};
use crate::topics::NewTopic;

impl Alteration {
    /// What the change gives up, or asks for in vain. The answer is the same before and after it is made.
    pub fn warnings(&self, client: &mut Client) -> Vec<String> {
        warnings_of_each(client, [self.draft()]).concat()
    }

    /// For [`warnings_of_each`]. `None` for a change that takes no promise away.
    #[must_use]
    pub fn draft(&self) -> Option<Draft> {
        let resource = match &self.resource {
            ConfigResource::Topic(name) => Resource::Topic(name.to_string()),
            ConfigResource::Broker(node) => Resource::Broker(Some(node.0)),
            ConfigResource::BrokerDefault => Resource::Broker(None),
            ConfigResource::Group(name) => Resource::Group(name.clone()),
            ConfigResource::BrokerLogger(_)
            | ConfigResource::Subscription(_)
            | ConfigResource::Team(_) => return None,
        };
        Some(Draft {
            resource,
            values: self.values.iter().cloned().into_btree(),
            replicas: None,
            is_new: false,
        })
    }
}

impl NewTopic {
    /// What such a topic gives up, whether it exists by now or not.
    pub fn warnings(&self, client: &mut Client, name: &TopicName) -> Vec<String> {
        warnings_of_each(client, [Some(self.draft(name))]).concat()
    }

    /// For [`warnings_of_each`].
    #[must_use]
    pub fn draft(&self, name: &TopicName) -> Draft {
        let values = self.config.iter();
        let values = values.map(|it| (it.key.clone(), Some(it.value.clone())));
        Draft {
            resource: Resource::Topic(name.to_string()),
            values: values.into_btree(),
            replicas: self.replicas.and_then(|it| it.try_into().ok()),
            is_new: true,
        }
    }
}

/// What topics give up with so many replicas.
pub fn warnings_of_replicas(
    client: &mut Client,
    names: &[TopicName],
    replicas: usize,
) -> Vec<String> {
    let drafts = names.iter().map(|name| Draft {
        resource: Resource::Topic(name.to_string()),
        values: std::collections::BTreeMap::new(),
        replicas: Some(replicas),
        is_new: false,
    });
    warnings_of_each(client, drafts.map(Some)).concat()
}

/// What the settings of one broker and of all topics give up; `None` if that broker does not say.
pub fn cautions(client: &mut Client, node: NodeId) -> Option<Vec<Caution>> {
    ask(client, Some(node), vec![None]).pop()?
}

/// What each change gives up. That of a broker must be the only one.
pub fn warnings_of_each(
    client: &mut Client,
    drafts: impl IntoIterator<Item = Option<Draft>>,
) -> Vec<Vec<String>> {
    let drafts = Vec::from_iter(drafts);
    let node = drafts.iter().flatten().find_map(|it| match it.resource {
        Resource::Broker(node) => node.map(NodeId),
        Resource::Topic(_)
        | Resource::Group(_)
        | Resource::Subscription(_)
        | Resource::Team(_)
        | Resource::Quota(_) => None,
    });
    let asked = drafts.iter().filter(|it| it.is_some()).cloned();
    let mut told = ask(client, node, asked.collect()).into_iter();
    let lines = drafts.iter().map(|draft| {
        let cautions = draft
            .as_ref()
            .and_then(|_| told.next()?)
            .unwrap_or_default();
        Vec::from_iter(
            cautions
                .iter()
                .map(|it| plain(&it.to_string()).into_owned()),
        )
    });
    lines.collect()
}

/// One for each, or after an error nothing.
fn ask(
    client: &mut Client,
    node: Option<NodeId>,
    drafts: Vec<Option<Draft>>,
) -> Vec<Option<Vec<Caution>>> {
    let asked = Vec::from_iter(drafts.into_iter().map(|it| Asked {
        resource: None,
        question: Question::Risks(it),
    }));
    let send = |client: &mut Client, request| match node {
        Some(node) => ask_broker(client, node, request),
        None => client.call(Target::Controller, &request),
    };
    let told = ask_each(client, &send, &Vec::from_iter(&asked));
    let cautions = told.into_iter().flatten().map(|told| {
        let Answer::Risks { broker, cautions } = told.answer? else {
            return None;
        };
        node.is_none_or(|it| it.0 == broker).then_some(cautions)
    });
    cautions.collect()
}
