//! The console as a service: its routes, how many of its requests run at once, and what it takes from the node directly.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::{BrokerAddress, Client, Partition, Topic};
use chronik_http::{
    Begun, Inside, Lane, LaneLimits, Need, Node, Problem, QUERY_BYTES, Request, Response, Route,
    Service, Visit,
};
use chronik_model::mirror::Mirrored;
use chronik_model::tier::Head;
use chronik_model::{IntoBTree, NodeId, PartitionIndex, TopicName};
use chronik_node::{Identity, PartitionImage};
use chronik_runtime::spawn;
use chronik_settings::ServerConfig;

use crate::activity::Activity;
use crate::api::whole;
use crate::dispatch::{self, Admitted};
use crate::message;

/// Requests that run or wait. Further ones are refused, so most connections of the port stay free for probes.
const PLACES: usize = 24;
/// Those that read records take seconds, so they have few of the places, and turns of their own.
const READING_PLACES: usize = 8;
const READING: usize = 2;
/// Other requests that run at once.
const RUNNING: usize = 4;

/// The console's pages, its JSON API, and the thread of its charts.
#[derive(Debug)]
pub struct Console {
    node: Arc<dyn Node>,
    inside: Inside,
    reading: Arc<Lane>,
    others: Arc<Lane>,
    activity: Activity,
}

impl Service for Console {
    fn start(self: Arc<Self>, _identity: &Identity) -> Result<(), String> {
        spawn("activity", move || self.activity.run()).map(drop)
    }

    fn routes(&self) -> Vec<Route> {
        dispatch::routes()
    }

    fn begin(self: Arc<Self>, request: Request<'_>) -> Result<Begun, Problem> {
        if let Some(page) = dispatch::page(request.head.path) {
            return Ok(Begun::Answered(page));
        }
        let admitted = Admitted::new(request)?;
        let lane = Arc::clone(match admitted.route.need {
            Need::Read => &self.reading,
            Need::Change if admitted.route.id == whole::RESEND.id => &self.reading,
            Need::Look | Need::Change => &self.others,
        });
        let work = lane.work(admitted.route.takes_body(), move |body, visit| {
            Ok(message::json(admitted.answer(&body, &self, visit)?))
        });
        Ok(Begun::Work(work))
    }

    /// Only pages take HEAD. They are no part of the API, so other methods find no route there.
    fn refuse(&self, problem: Problem) -> Response {
        match problem.methods.contains(&"HEAD") {
            true => message::refusal(&Problem::no_route()),
            false => message::refusal(&problem),
        }
    }

    fn hear(&self, from: NodeId, note: &[u8]) {
        self.activity.hear(from, note);
    }

    fn on_look(&self) {
        self.activity.look();
    }
}

impl Console {
    /// Its line in the index of its port.
    pub const INDEX: &str = "/docs     the JSON API; a browser gets the console here\n";

    /// Its thread begins with [`Service::start`].
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Self {
        let limits = |places, running, memory_bytes| LaneLimits {
            thread: "console",
            places,
            busy: "too many requests of the console run or wait: try again".to_owned(),
            running,
            memory_bytes,
            takes_body_first: true,
        };
        let others = Lane::new(node, limits(PLACES, RUNNING, 0));
        Self {
            node: Arc::clone(node),
            inside: Inside::new(config, node, true),
            reading: others.within(limits(READING_PLACES, READING, QUERY_BYTES)),
            others,
            activity: Activity::new(node),
        }
    }

    /// A client in the caller's name. It sees this node as the only broker, which hands its requests on.
    pub(crate) fn client(&self, visit: &Visit, timeout: Duration) -> Result<Client, Problem> {
        let login = self
            .inside
            .login(visit)
            .map_err(|why| Problem::new(401, why))?;
        // The login makes the connections. The address is for messages.
        let own = BrokerAddress {
            host: "localhost".to_owned(),
            port: BrokerAddress::DEFAULT_PORT,
        };
        Ok(Client::for_brokers(vec![own], timeout).with_login(login))
    }

    /// Whether a node is a member, and the controller takes it for running.
    pub(crate) fn is_live(&self, node: NodeId) -> bool {
        (self.node.view()).is_some_and(|it| it.image.live_epoch(node).is_some())
    }

    /// The mirror that fills a topic; `None` for one that takes records.
    pub(crate) fn mirrored(&self, topic: &TopicName) -> Option<Mirrored> {
        let view = self.node.view()?;
        let topic = view.image.topic_by_name(topic.as_str())?;
        topic.mirrored.clone().filter(|_| topic.is_mirrored())
    }

    /// Why a topic takes no records until an operator acts. Producers are told to try again.
    pub(crate) fn why_closed(&self, topic: &TopicName) -> Option<&'static str> {
        let view = self.node.view()?;
        let topic = view.image.topic_by_name(topic.as_str())?;
        match topic.is_mirrored() {
            true => Some("is mirrored from another cluster, and takes records once it is promoted"),
            false => (topic.is_fenced).then_some("has moved to another cluster: write there"),
        }
    }

    /// The committed heads of a topic's partitions; `None` unless it is tiered. Nobody's rights are checked.
    pub(crate) fn heads(&self, topic: &TopicName) -> Option<Vec<Head>> {
        let view = self.node.view()?;
        let topic = view.image.topic_by_name(topic.as_str())?;
        let heads = topic
            .identities()
            .filter_map(|it| Some(view.image.heads(it)?.committed));
        view.topic_config(topic.id).tiering.map(|_| heads.collect())
    }

    /// The names of all topics. Nobody's rights are checked.
    pub(crate) fn topic_names(&self) -> BTreeSet<String> {
        let view = self.node.view();
        let topics = view.iter().flat_map(|it| it.image.topics());
        topics.map(|it| it.name.as_str().to_owned()).into_btree()
    }

    /// Whether the cluster keeps a topic for itself. Brokers do not say that of the registry's, which mirrors have to copy.
    pub(crate) fn is_internal(&self, topic: &Topic) -> bool {
        let view = self.node.view();
        topic.internal || view.is_some_and(|it| it.registry_topic() == topic.name.as_str())
    }

    /// Where the partitions of a topic really are. Nobody's rights are checked.
    pub(crate) fn partitions(&self, topic: &TopicName) -> Vec<Partition> {
        let Some(view) = self.node.view() else {
            return Vec::new();
        };
        let partition = |(index, state): (i32, &PartitionImage)| {
            let replicas = state.replicas.iter().copied();
            Partition {
                index: PartitionIndex(index),
                leader: state.leader,
                leader_epoch: state.leader_epoch,
                replicas: state.replicas.clone(),
                isr: state.isr.clone(),
                offline: replicas
                    .filter(|it| view.image.live_epoch(*it).is_none())
                    .collect(),
            }
        };
        let topic = view.image.topic_by_name(topic.as_str());
        let states = topic.into_iter().flat_map(|it| &it.partitions);
        (0..).zip(states).map(partition).collect()
    }

    /// The last hour of all nodes. Nobody's rights are checked.
    pub(crate) const fn activity(&self) -> &Activity {
        &self.activity
    }
}
