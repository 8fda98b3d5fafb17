//! A client of one cluster: it finds the broker that must answer, and keeps connections for the next call.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use chronik_model::{ErrorCode, LeaderEpoch, Mono, NodeId, PartitionIndex, TopicId, TopicName};
use chronik_protocol::api::Api;
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::metadata_response::MetadataResponseTopic;
use chronik_protocol::messages::{self, FindCoordinatorRequest, MetadataRequest, StrBytes};

use super::{Failure, Handle, Line, Peer};
use crate::document::Source;

/// This cluster or a source. Calls may run side by side, each on a connection of its own. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Cluster {
    handle: Handle,
    /// `None` for this cluster, whose leaders are in the view.
    source: Option<Arc<Source>>,
    known: Rc<RefCell<Known>>,
}

/// Who must answer a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// Any broker; here, this node.
    Any,
    /// The broker that takes administrative requests.
    Controller,
    /// This broker.
    Broker(NodeId),
    /// The leader of a partition.
    Leader(TopicName, PartitionIndex),
    /// The coordinator of a group.
    Group(String),
    /// The coordinator of a transactional id.
    Transaction(String),
}

/// A topic in an answer to Metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenTopic {
    /// Its name.
    pub name: TopicName,
    /// Kafka's code; 0 for none. A topic with an error has no partitions.
    pub error_code: i16,
    /// Zero if the broker is too old for topic ids.
    pub id: TopicId,
    /// Whether the cluster keeps it for itself.
    pub is_internal: bool,
    /// Its partitions.
    pub partitions: BTreeMap<PartitionIndex, Leadership>,
}

/// Who leads a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// Nobody during an election.
    pub leader: Option<NodeId>,
    /// [`LeaderEpoch::NONE`] if the broker is too old to tell.
    pub epoch: LeaderEpoch,
}

#[derive(Debug, Default)]
struct Known {
    /// Of a source, as `host:port`.
    addresses: BTreeMap<NodeId, String>,
    routes: BTreeMap<Target, NodeId>,
    /// The address that is tried first for [`Target::Any`], counted round.
    turn: usize,
    /// With the time of their last use.
    idle: Vec<(Line, Mono)>,
    /// Calls under way, by peer: each holds a clone.
    calls: BTreeMap<Peer, Rc<()>>,
}

impl Cluster {
    pub(super) fn new(handle: &Handle, source: Option<Source>) -> Self {
        Self {
            handle: handle.clone(),
            source: source.map(Arc::new),
            known: Rc::default(),
        }
    }

    /// The handle of its machine.
    #[must_use]
    pub const fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Sends a request once, in the highest common version. It does not look at the codes in the answer.
    ///
    /// # Errors
    /// No broker, no answer, or no common version. The next call looks for the target anew.
    pub async fn call<A: Api>(&self, target: &Target, request: &A) -> Result<A::Response, Failure> {
        self.on_line(target, async |line| line.call(request).await)
            .await
    }

    /// The same for work that needs the line, such as a request that depends on [`Line::version_of`].
    ///
    /// # Errors
    /// As [`Self::call`], and those of `work`.
    pub async fn on_line<T>(
        &self,
        target: &Target,
        work: impl AsyncFnOnce(&mut Line) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let result = match self.locate(target).await? {
            Some(node) => self.at(self.peer(node).await?, work).await,
            None => self.at_any(work).await,
        };
        result.inspect_err(|_| self.forget(target))
    }

    /// Calls again for up to 10 s while the target moves, loads or can not be reached. `code` finds the error in an answer.
    /// A request that changes something is not repeated once it may have arrived.
    ///
    /// # Errors
    /// The last failure of [`Self::call`]; [`Failure::Refused`] for any code but 0.
    pub async fn insist<A: Api>(
        &self,
        target: &Target,
        request: &A,
        code: impl Fn(&A::Response) -> i16,
    ) -> Result<A::Response, Failure> {
        let (end, mut pause) = (self.handle.now().mono + PATIENCE, FIRST_PAUSE);
        loop {
            let answer = self.call(target, request).await.and_then(|answer| {
                Failure::check(code(&answer), format_args!("call {}", A::NAME)).map(|()| answer)
            });
            let may_pass = match &answer {
                Ok(_) | Err(Failure::Unsupported(_)) => false,
                Err(Failure::Unreachable(_)) => true,
                Err(Failure::Lost(_) | Failure::Malformed(_)) => !A::CHANGES,
                Err(Failure::Refused(code, _)) => PASSING.contains(code),
            };
            if !may_pass || self.handle.now().mono + pause > end {
                return answer;
            }
            self.forget(target);
            self.handle.sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// A connection for the caller alone.
    ///
    /// # Errors
    /// [`Failure::Unreachable`].
    pub async fn connect(&self, node: NodeId) -> Result<Line, Failure> {
        self.open(self.peer(node).await?).await
    }

    /// Asks any broker for these topics, or for all, and learns the brokers and leaders. It creates no topic.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn topics(&self, names: Option<&[TopicName]>) -> Result<Vec<SeenTopic>, Failure> {
        let named = |name| MetadataRequestTopic::default().with_name(Some(wire_name(name)));
        let request = MetadataRequest::default()
            .with_topics(names.map(|names| names.iter().map(named).collect()))
            .with_allow_auto_topic_creation(false);
        let answer = self.at_any(async |it| it.call(&request).await).await?;
        let topics: Vec<_> = answer.topics.iter().filter_map(seen).collect();
        let known = &mut *self.known.borrow_mut();
        let brokers = answer.brokers.iter();
        let brokers = brokers.map(|it| (NodeId(it.node_id.0), address(&it.host, it.port)));
        known.addresses = brokers.collect();
        known.make_room();
        if answer.controller_id.0 >= 0 {
            let controller = NodeId(answer.controller_id.0);
            known.routes.insert(Target::Controller, controller);
        }
        for topic in &topics {
            for (index, partition) in &topic.partitions {
                let target = Target::Leader(topic.name.clone(), *index);
                match partition.leader {
                    Some(leader) => known.routes.insert(target, leader),
                    None => known.routes.remove(&target),
                };
            }
        }
        Ok(topics)
    }

    /// The live brokers.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn brokers(&self) -> Result<Vec<NodeId>, Failure> {
        if self.source.is_none() {
            let view = self.handle.view();
            return Ok(view.image.live_brokers().map(|it| it.node_id).collect());
        }
        self.topics(Some(&[])).await?;
        Ok(self.known.borrow().addresses.keys().copied().collect())
    }

    /// The broker that a target is, from memory or by asking; `None` if any will do.
    ///
    /// # Errors
    /// As [`Self::call`]; [`Failure::Refused`] if the cluster names no coordinator.
    pub async fn locate(&self, target: &Target) -> Result<Option<NodeId>, Failure> {
        let remembered = || self.known.borrow().routes.get(target).copied();
        let found = match target {
            Target::Any => return Ok(None),
            Target::Broker(node) => Some(*node),
            Target::Controller if self.source.is_none() => self.handle.view().controller,
            Target::Leader(name, index) if self.source.is_none() => {
                let view = self.handle.view();
                let topic = view.image.topic_by_name(name.as_str());
                topic.and_then(|topic| topic.partition(*index)?.leader)
            }
            _ if remembered().is_some() => remembered(),
            Target::Controller => {
                self.topics(Some(&[])).await?;
                return Ok(remembered());
            }
            Target::Leader(name, _) => {
                self.topics(Some(std::slice::from_ref(name))).await?;
                remembered()
            }
            Target::Group(key) => Some(self.find_coordinator(target, key, 0).await?),
            Target::Transaction(key) => Some(self.find_coordinator(target, key, 1).await?),
        };
        found.map(Some).ok_or_else(|| {
            Failure::Unreachable(match target {
                Target::Leader(name, index) => format!("{name} [{}] has no leader", index.0),
                Target::Any
                | Target::Controller
                | Target::Broker(_)
                | Target::Group(_)
                | Target::Transaction(_) => "the cluster has no controller".to_owned(),
            })
        })
    }

    /// Makes the next call look for this target anew: it has moved.
    pub fn forget(&self, target: &Target) {
        self.known.borrow_mut().routes.remove(target);
    }

    async fn find_coordinator(
        &self,
        target: &Target,
        key: &str,
        kind: i8,
    ) -> Result<NodeId, Failure> {
        let request = FindCoordinatorRequest::default()
            .with_key(StrBytes::from_string(key.to_owned()))
            .with_key_type(kind);
        let answer = self.at_any(async |it| it.call(&request).await).await?;
        let what = format!("find the coordinator of {key:?}");
        Failure::check(answer.error_code, what)?;
        let (node, known) = (NodeId(answer.node_id.0), &mut *self.known.borrow_mut());
        let address = address(&answer.host, answer.port);
        known.addresses.insert(node, address);
        known.make_room();
        known.routes.insert(target.clone(), node);
        Ok(node)
    }

    async fn peer(&self, node: NodeId) -> Result<Peer, Failure> {
        let Some(source) = &self.source else {
            return Ok(Peer::Here(node));
        };
        let address = || self.known.borrow().addresses.get(&node).cloned();
        if address().is_none() {
            self.topics(Some(&[])).await?;
        }
        let gone = || Failure::Unreachable(format!("the source has no live broker {}", node.0));
        Ok(Peer::Source {
            address: address().ok_or_else(gone)?,
            source: Arc::clone(source),
        })
    }

    /// Tries the bootstrap addresses, and those that the cluster has named, until one takes a connection.
    async fn at_any<T>(
        &self,
        work: impl AsyncFnOnce(&mut Line) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let Some(source) = &self.source else {
            return self.at(Peer::Here(self.handle.node()), work).await;
        };
        let mut addresses = source.bootstrap.clone();
        let named = self.known.borrow().addresses.clone().into_values();
        addresses.extend(named.filter(|it| !source.bootstrap.contains(it)));
        let (first, mut failure) = (self.known.borrow().turn, None);
        for turn in first..first + addresses.len() {
            let peer = Peer::Source {
                address: addresses[turn % addresses.len()].clone(),
                source: Arc::clone(source),
            };
            match self.take(peer).await {
                Ok((mut line, _place)) => {
                    let result = work(&mut line).await;
                    self.known.borrow_mut().turn = turn + usize::from(!line.is_usable());
                    self.keep(line);
                    return result;
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or_else(|| Failure::Unreachable("the source has no address".into())))
    }

    async fn at<T>(
        &self,
        peer: Peer,
        work: impl AsyncFnOnce(&mut Line) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (mut line, _place) = self.take(peer).await?;
        let result = work(&mut line).await;
        self.keep(line);
        result
    }

    /// Waits for a place among the calls to this peer, and takes an idle line or opens one.
    async fn take(&self, peer: Peer) -> Result<(Line, Place), Failure> {
        let free = || {
            let calls = &mut self.known.borrow_mut().calls;
            let calls = calls.entry(peer.clone()).or_default();
            (Rc::strong_count(calls) <= MAX_CALLS).then(|| Rc::clone(calls))
        };
        let place = Place {
            _call: self.handle.until(free).await,
            handle: self.handle.clone(),
        };
        let kept = {
            let (now, idle) = (self.handle.now().mono, &mut self.known.borrow_mut().idle);
            idle.retain(|(line, used)| line.is_usable() && now.since(*used) < MAX_IDLE);
            let found = idle.iter().rposition(|(line, _)| line.peer == peer);
            found.map(|index| idle.remove(index).0)
        };
        match kept {
            Some(line) => Ok((line, place)),
            None => Ok((self.open(peer).await?, place)),
        }
    }

    /// After a failure the other lines to that peer are likely dead too.
    fn keep(&self, line: Line) {
        let idle = &mut self.known.borrow_mut().idle;
        match line.is_usable() {
            true => idle.push((line, self.handle.now().mono)),
            false => idle.retain(|(other, _)| other.peer != line.peer),
        }
    }

    async fn open(&self, peer: Peer) -> Result<Line, Failure> {
        let cluster_id = self.source.as_ref().map(|it| it.cluster_id.as_str());
        Box::pin(Line::open(&self.handle, peer, cluster_id)).await
    }
}

impl Known {
    /// Topics and groups come and go.
    fn make_room(&mut self) {
        if self.routes.len() >= MAX_ROUTES {
            self.routes.clear();
        }
    }
}

/// One of the [`MAX_CALLS`], until it is dropped.
struct Place {
    _call: Rc<()>,
    handle: Handle,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.handle.wake_all();
    }
}

/// A topic name as the generated structs want it.
#[must_use]
pub fn wire_name(name: &TopicName) -> messages::TopicName {
    messages::TopicName(StrBytes::from_string(name.to_string()))
}

fn seen(topic: &MetadataResponseTopic) -> Option<SeenTopic> {
    let partitions = topic.partitions.iter().map(|it| {
        let leadership = Leadership {
            leader: (it.leader_id.0 >= 0).then_some(NodeId(it.leader_id.0)),
            epoch: LeaderEpoch(it.leader_epoch),
        };
        (PartitionIndex(it.partition_index), leadership)
    });
    Some(SeenTopic {
        name: TopicName::new(topic.name.as_ref()?.as_str()).ok()?,
        error_code: topic.error_code,
        id: messages::topic_id(topic.topic_id),
        is_internal: topic.is_internal,
        partitions: partitions.collect(),
    })
}

fn address(host: &str, port: i32) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// Calls to one broker that run at once. Further ones wait.
const MAX_CALLS: usize = 4;
/// Leaders and coordinators that are remembered.
const MAX_ROUTES: usize = 500_000;
/// A line that was idle for longer is not used again, as the broker or a firewall may have dropped it.
const MAX_IDLE: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(10);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// Errors after which [`Cluster::insist`] asks again.
const PASSING: [ErrorCode; 13] = [
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotController,
    ErrorCode::RequestTimedOut,
    ErrorCode::NetworkException,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::KafkaStorageError,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
];
