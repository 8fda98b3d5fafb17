//! What a restore has to know of a cluster before it plans. One round trip tells it.

use chronik_client::calls::{self, ConfigResource};
use chronik_client::{BrokerAddress, ClientError, ClientResult, Target};
use chronik_model::TopicName;
use chronik_protocol::own::registry::DEFAULT_TOPIC;
use chronik_protocol::own::restore::DescribedTopic;

use super::Cluster;
use super::restoring::{describe_request, described};
use super::settings::{REPLICAS_KEY, default_replicas, effective};
use crate::transfer::state::Settings;

const REGISTRY_KEY: &str = "registry.topic";
const FORWARDING_KEY: &str = "chronik.forwarding.listeners";
const LISTENER_KEYS: [&str; 2] = ["advertised.listeners", "listeners"];

/// The cluster that is restored to.
#[derive(Debug)]
pub struct Destination {
    /// How many serve.
    pub brokers: usize,
    /// See [`Cluster::default_replicas`].
    pub default_replicas: i16,
    /// See [`Cluster::registry_topic`].
    pub registry_topic: String,
    /// What is set for all brokers, if the client may read that.
    pub defaults: Option<Settings>,
    /// [`Cluster::describe`] of each topic that was asked for.
    pub topics: Vec<Option<DescribedTopic>>,
    /// The name of the client's listener, if that forwards and so hides other nodes.
    pub hiding_listener: Option<String>,
}

impl Cluster {
    /// It follows a Metadata.
    pub fn destination(&mut self, names: &[TopicName]) -> ClientResult<Destination> {
        let mut is_repeat = false;
        let mut found = self.with_retries(None, |it| {
            if std::mem::replace(&mut is_repeat, true) {
                it.client.brokers()?;
            }
            it.destination_once(names)
        })?;
        // A single node forwards nothing.
        found.hiding_listener = found.hiding_listener.filter(|_| {
            let members = self.client.call(Target::Any, &calls::quorum_members());
            matches!(members, Ok(Ok(all)) if all.len() > 1)
        });
        Ok(found)
    }

    fn destination_once(&mut self, names: &[TopicName]) -> ClientResult<Destination> {
        let (brokers, first) = (self.client.known_brokers(), self.client.first_node());
        let node = first.or_else(|| brokers.keys().next().copied());
        let node = node.ok_or_else(|| ClientError::cannot("restore", "no broker serves"))?;
        // Two targets with one connection would take two.
        let any = first.map_or(Target::Any, Target::Broker);
        let describe = |it: &TopicName| (any.clone(), describe_request(it.as_str()));
        let keys = [REPLICAS_KEY, REGISTRY_KEY, FORWARDING_KEY].into_iter();
        let keys = Vec::from_iter(keys.chain(LISTENER_KEYS).map(str::to_owned));
        let of_broker = calls::describe_configs(&[ConfigResource::Broker(node)], &keys);
        let of_all = calls::describe_configs(&[ConfigResource::BrokerDefault], &[]);
        let (topics, mut settings, levels) = self.client.call_in_order(
            &Vec::from_iter(names.iter().map(describe)),
            &[(Target::Broker(node), of_broker), (any.clone(), of_all)],
            &[(any.clone(), calls::feature_level())],
        );
        let topics = names.iter().zip(topics);
        let topics = topics.map(|(name, response)| described(name.as_str(), &response?));
        let topics = topics.collect::<ClientResult<_>>()?;
        let of_all = settings.pop().expect("each call has an outcome")?;
        let of_broker = effective(settings.pop().expect("each call has an outcome")?);
        self.level = levels.into_iter().flatten().flatten().next();
        let registry_topic = of_broker.get(REGISTRY_KEY);
        Ok(Destination {
            brokers: brokers.len(),
            default_replicas: default_replicas(&of_broker, brokers.len()),
            registry_topic: (registry_topic.map_or(DEFAULT_TOPIC, |it| it.trim())).to_owned(),
            defaults: of_all.into_values().flatten().next().map(|it| it.own),
            topics,
            hiding_listener: (brokers.get(&node).filter(|_| brokers.len() == 1))
                .and_then(|it| forwarding_listener(&of_broker, it)),
        })
    }
}

/// The name of the forwarding listener that a broker gives out with the port of this address.
fn forwarding_listener(of_broker: &Settings, address: &BrokerAddress) -> Option<String> {
    let mut lists = LISTENER_KEYS.iter().filter_map(|it| of_broker.get(*it));
    let (listeners, port) = (
        lists.find(|it| !it.is_empty())?,
        format!(":{}", address.port),
    );
    let mut own = listeners.split(',').map(str::trim);
    let (name, _) = own.find(|it| it.ends_with(&port))?.split_once("://")?;
    let mut forwarding = of_broker.get(FORWARDING_KEY)?.split(',');
    (forwarding.any(|it| it.trim().eq_ignore_ascii_case(name))).then(|| name.to_owned())
}
