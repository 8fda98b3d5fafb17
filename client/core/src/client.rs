//! Routing: which broker must answer a call, and what is remembered of that.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use chronik_model::{ErrorCode, LeaderEpoch, NodeId, PartitionIndex, TopicName};

use crate::calls::{self, CoordinatorKind, IfMissing, Metadata, Topic};
use crate::{Backoff, Brokers, Call, Exchange, PendingCall, RouteError, Transport};

/// A client of one cluster. Calls may run side by side if the transport allows it.
///
/// Its errors are those of the transport, and [`RouteError`]s. The error codes in an answer are the caller's business.
#[derive(Debug)]
pub struct KafkaClient<T> {
    transport: T,
    routes: RefCell<Routes>,
}

/// Who must answer a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// Any broker.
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

#[derive(Debug, Default)]
struct Routes {
    brokers: Arc<Brokers>,
    controller: Option<NodeId>,
    topics: BTreeMap<TopicName, Topic>,
    coordinators: BTreeMap<Target, NodeId>,
    /// The broker that has answered the last request, if that was meant for it alone.
    answered_last: Option<NodeId>,
    /// Who gets the next Metadata. A leader that is cut off names its successor only on a connection that it has refused.
    refused_by: Option<NodeId>,
}

impl<T: Transport> KafkaClient<T> {
    /// A client that connects when it is first asked for something.
    pub fn new(transport: T) -> Self {
        Self {
            transport,
            routes: RefCell::default(),
        }
    }

    /// Its connections.
    pub const fn transport(&self) -> &T {
        &self.transport
    }

    /// Sends a call once. After a failure the next call looks for the target anew.
    pub async fn call<C: Call>(&self, target: &Target, call: &C) -> Result<C::Answer, T::Error> {
        let call = PendingCall::new(call, T::read_body);
        Box::pin(self.exchange(target, &call)).await?;
        Ok(call.into_answer())
    }

    async fn exchange(&self, target: &Target, call: &dyn Exchange) -> Result<(), T::Error> {
        let send = async |pooled: &mut _| self.transport.send(pooled, call).await;
        self.on_connection(target, send).await
    }

    /// The same for work that needs the connection, such as several requests that depend on its versions.
    pub async fn on_connection<R>(
        &self,
        target: &Target,
        work: impl AsyncFnOnce(&mut T::Pooled) -> Result<R, T::Error>,
    ) -> Result<R, T::Error> {
        let mut pooled = self.acquire(target).await?;
        let result = work(&mut pooled).await;
        self.release(target, pooled, result.is_err());
        result
    }

    /// The connection to a target, for a caller that uses several at once.
    pub async fn acquire(&self, target: &Target) -> Result<T::Pooled, T::Error> {
        self.routes.borrow_mut().answered_last = None;
        let pooled = Box::pin(self.connect(target)).await;
        pooled.inspect_err(|_| self.forget(target))
    }

    /// Gives back what [`Self::acquire`] has returned. After a failure the next call looks for the target anew.
    pub fn release(&self, target: &Target, pooled: T::Pooled, has_failed: bool) {
        self.transport.release(pooled, has_failed);
        if has_failed {
            self.forget(target);
        } else if let Target::Broker(node) = target {
            self.note_refusal(*node);
        }
    }

    /// If a topic is forgotten before the next call, this broker is asked for its leaders.
    pub fn note_refusal(&self, node: NodeId) {
        self.routes.borrow_mut().answered_last = Some(node);
    }

    /// Sends a call again for up to `timeout` while its outcome `is_retriable`, and looks for the target anew each time. Returns the
    /// last outcome.
    pub async fn call_with_retries<C: Call>(
        &self,
        target: &Target,
        call: &C,
        timeout: Duration,
        is_retriable: impl Fn(&Result<C::Answer, T::Error>) -> bool,
    ) -> Result<C::Answer, T::Error> {
        let transport = &self.transport;
        let mut backoff = Backoff::until(transport.now() + timeout);
        loop {
            let outcome = self.call(target, call).await;
            if !is_retriable(&outcome) {
                return outcome;
            }
            let Some(pause) = backoff.next_pause(transport.now(), transport.random()) else {
                return outcome;
            };
            self.forget(target);
            transport.sleep(pause).await;
        }
    }

    /// Asks whoever answers. A kept connection may lead to a broker that has died since. Another one is asked then, so the call must
    /// be harmless to repeat.
    pub async fn ask_any<C: Call>(&self, call: &C) -> Result<C::Answer, T::Error> {
        let call = PendingCall::new(call, T::read_body);
        Box::pin(self.exchange_with_any(&call)).await?;
        Ok(call.into_answer())
    }

    /// [`Self::ask_any`] for a call without its types.
    pub async fn exchange_with_any(&self, call: &dyn Exchange) -> Result<(), T::Error> {
        match self.send_to(None, call).await {
            Err(error) if self.transport.was_stale(&error) => self.send_to(None, call).await,
            answer => answer,
        }
    }

    /// Asks for these topics, or for all, and learns the brokers and the controller.
    pub async fn metadata(
        &self,
        topics: Option<&[TopicName]>,
        if_missing: IfMissing,
    ) -> Result<Metadata, T::Error> {
        let call = calls::metadata(topics, if_missing);
        let call = PendingCall::new(&call, T::read_body);
        let is_of_topics = topics.is_none_or(|it| !it.is_empty());
        let first = self
            .routes
            .borrow_mut()
            .refused_by
            .take_if(|_| is_of_topics);
        let is_known = first.is_some_and(|it| self.known_brokers().contains_key(&it));
        if !is_known || self.send_to(first, &call).await.is_err() {
            self.exchange_with_any(&call).await?;
        }
        let metadata = call.into_answer();
        let routes = &mut *self.routes.borrow_mut();
        routes.brokers = Arc::new(metadata.brokers.clone());
        routes.controller = metadata.controller;
        Ok(metadata)
    }

    /// A topic, from memory or by asking once; or its error code.
    pub async fn topic(
        &self,
        name: &TopicName,
        if_missing: IfMissing,
    ) -> Result<Result<Topic, i16>, T::Error> {
        if let Some(topic) = self.routes.borrow().topics.get(name) {
            return Ok(Ok(topic.clone()));
        }
        let metadata = self.metadata(Some(slice::from_ref(name)), if_missing);
        Ok(match metadata.await?.topics.pop() {
            Some(topic) if topic.error_code == ErrorCode::None.code() => {
                let topics = &mut self.routes.borrow_mut().topics;
                remember(topics, name.clone(), topic.clone());
                Ok(topic)
            }
            Some(topic) => Err(topic.error_code),
            None => Err(ErrorCode::UnknownTopicOrPartition.code()),
        })
    }

    /// Asks in one request for those of these topics that are not in memory, if they are several. [`Self::topic`] tells of errors.
    pub async fn learn_topics(&self, mut names: Vec<&TopicName>) -> Result<(), T::Error> {
        names.retain(|it| !self.routes.borrow().topics.contains_key(*it));
        names.sort_unstable();
        names.dedup();
        if names.len() < 2 {
            return Ok(());
        }
        let names = Vec::from_iter(names.into_iter().cloned());
        let metadata = self.metadata(Some(&names), IfMissing::Fail).await?;
        let topics = &mut self.routes.borrow_mut().topics;
        for topic in metadata.topics {
            if topic.error_code == ErrorCode::None.code() {
                remember(topics, topic.name.clone(), topic);
            }
        }
        Ok(())
    }

    /// Keeps the brokers of a Metadata that the caller has sent itself.
    pub fn note_brokers(&self, brokers: Brokers) {
        self.routes.borrow_mut().brokers = Arc::new(brokers);
    }

    /// Keeps the leaders of topics that the caller has just been told.
    pub fn note_topics(&self, told: &[Topic]) {
        let topics = &mut self.routes.borrow_mut().topics;
        for topic in told
            .iter()
            .filter(|it| it.error_code == ErrorCode::None.code())
        {
            remember(topics, topic.name.clone(), topic.clone());
        }
    }

    /// The leader of a partition, if it is in memory. Unlike [`Self::topic`], this does not copy all partitions.
    pub fn known_leader(&self, name: &TopicName, index: PartitionIndex) -> Option<NodeId> {
        self.routes
            .borrow()
            .topics
            .get(name)?
            .partition(index)?
            .leader
    }

    /// The leader epoch of a partition, or [`LeaderEpoch::NONE`] if it is not in memory.
    pub fn known_epoch(&self, name: &TopicName, index: PartitionIndex) -> LeaderEpoch {
        let routes = self.routes.borrow();
        let known = routes.topics.get(name).and_then(|it| it.partition(index));
        known.map_or(LeaderEpoch::NONE, |it| it.leader_epoch)
    }

    /// The brokers that are live now.
    pub async fn nodes(&self) -> Result<Vec<NodeId>, T::Error> {
        match self.transport.local_metadata() {
            Some(local) => Ok(local.brokers()),
            None => Ok(self.refresh().await?.brokers.into_keys().collect()),
        }
    }

    /// The brokers that the cluster has named last.
    pub fn known_brokers(&self) -> Arc<Brokers> {
        Arc::clone(&self.routes.borrow().brokers)
    }

    /// The broker that a target is, from memory or by asking; `None` if any will do. Its address is known afterwards.
    pub async fn locate(&self, target: &Target) -> Result<Option<NodeId>, T::Error> {
        let node = match target {
            Target::Any => None,
            Target::Broker(node) => Some(*node),
            Target::Controller => self.controller().await?,
            Target::Leader(name, index) => Some(self.leader(name, *index).await?),
            Target::Group(key) | Target::Transaction(key) => {
                Some(self.coordinator(target, key).await?)
            }
        };
        if let Some(node) = node
            && self.transport.local_metadata().is_none()
            && !self.known_brokers().contains_key(&node)
        {
            let live = self.nodes().await?;
            if !live.contains(&node) {
                return Err(RouteError::UnknownBroker(node, live).into());
            }
        }
        Ok(node)
    }

    /// Makes the next call look for this target anew: it has moved.
    pub fn forget(&self, target: &Target) {
        match target {
            Target::Any | Target::Broker(_) => {}
            Target::Controller => self.routes.borrow_mut().controller = None,
            Target::Leader(name, _) => self.forget_topic(name),
            Target::Group(_) | Target::Transaction(_) => {
                self.routes.borrow_mut().coordinators.remove(target);
            }
        }
    }

    /// Makes the next look at this topic ask the cluster: its leaders have moved.
    pub fn forget_topic(&self, name: &TopicName) {
        let routes = &mut *self.routes.borrow_mut();
        routes.topics.remove(name);
        routes.refused_by = routes.answered_last;
    }

    async fn controller(&self) -> Result<Option<NodeId>, T::Error> {
        let known = self.routes.borrow().controller;
        match self.transport.local_metadata() {
            Some(local) => Ok(Some(local.controller().ok_or(RouteError::NoController)?)),
            None if known.is_some() => Ok(known),
            None => Ok(self.refresh().await?.controller),
        }
    }

    async fn leader(&self, name: &TopicName, index: PartitionIndex) -> Result<NodeId, T::Error> {
        let leader = match self.transport.local_metadata() {
            Some(local) => local.leader(name, index),
            None if let Some(leader) = self.known_leader(name, index) => Some(leader),
            None => {
                let topic = self.topic(name, IfMissing::Fail).await?;
                topic.ok().and_then(|it| it.partition(index)?.leader)
            }
        };
        leader.ok_or_else(|| RouteError::NoLeader(name.clone(), index).into())
    }

    async fn coordinator(&self, target: &Target, key: &str) -> Result<NodeId, T::Error> {
        if let Some(node) = self.routes.borrow().coordinators.get(target) {
            return Ok(*node);
        }
        let kind = match matches!(target, Target::Group(_)) {
            true => CoordinatorKind::Group,
            false => CoordinatorKind::Transaction,
        };
        let found = self.ask_any(&calls::find_coordinator(kind, key)).await?;
        let (node, address) = found.map_err(|it| RouteError::NoCoordinator(key.to_owned(), it))?;
        let routes = &mut *self.routes.borrow_mut();
        Arc::make_mut(&mut routes.brokers).insert(node, address);
        remember(&mut routes.coordinators, target.clone(), node);
        Ok(node)
    }

    /// Asks for no topic at all: only the brokers and the controller matter.
    async fn refresh(&self) -> Result<Metadata, T::Error> {
        self.metadata(Some(&[]), IfMissing::Fail).await
    }

    async fn connect(&self, target: &Target) -> Result<T::Pooled, T::Error> {
        let node = self.locate(target).await?;
        self.transport.acquire(node, &self.known_brokers()).await
    }

    /// Sends without a search for the broker, so that the search itself can use it.
    async fn send_to(&self, node: Option<NodeId>, call: &dyn Exchange) -> Result<(), T::Error> {
        self.routes.borrow_mut().answered_last = None;
        let mut pooled = self.transport.acquire(node, &self.known_brokers()).await?;
        let answer = self.transport.send(&mut pooled, call).await;
        self.transport.release(pooled, answer.is_err());
        answer
    }
}

/// Topics and groups come and go, so a full map begins anew.
fn remember<K: Ord, V>(routes: &mut BTreeMap<K, V>, key: K, value: V) {
    if routes.len() >= MAX_ROUTES {
        routes.clear();
    }
    routes.insert(key, value);
}

/// Topics that are remembered, and as many coordinators.
const MAX_ROUTES: usize = 500_000;
