//! The client for code that may block: it drives each call to its end, and waits for topics and leaders.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chronik_client_core::calls::{IfMissing, Topic};
use chronik_client_core::{
    BrokerAddress, BrokerVersions, Call, Exchange, KafkaClient, PendingCall, RouteError, Target,
    is_transient, is_unknown_topic,
};
use chronik_executor::block_on;
use chronik_model::{LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicName};
use chronik_protocol::api::Api;
use chronik_status::ClusterStatus;

use crate::connection::{Connection, InFlight, Pipeline, read_body};
use crate::error::{ClientError, ClientResult, check};
use crate::login::Login;
use crate::retry::Retry;
use crate::transport::Sockets;

/// A cluster as seen from outside.
#[derive(Debug)]
pub struct Client(
    KafkaClient<Sockets>,
    /// See [`Self::keep_to`].
    BTreeMap<TopicName, TopicId>,
);

impl Client {
    /// A client that connects when it is first asked for something.
    #[must_use]
    pub fn for_brokers(bootstrap: Vec<BrokerAddress>, timeout: Duration) -> Self {
        let sockets = Sockets::new(bootstrap, Login::default(), timeout);
        Self(KafkaClient::new(sockets), BTreeMap::new())
    }

    /// The same client with TLS or a login. It has not connected yet.
    #[must_use]
    pub fn with_login(self, login: Login) -> Self {
        let sockets = Sockets::new(self.0.transport().bootstrap.clone(), login, self.timeout());
        Self(KafkaClient::new(sockets), BTreeMap::new())
    }

    /// From now on its first connection also serves the broker with that address, and it remembers the coordinators of groups.
    ///
    /// That is not for `acks=0`: another request could meet the refusal of such a write, and hide it. Nor is it for a service,
    /// whose groups come and go.
    pub fn save_round_trips(&mut self) {
        self.0.transport().saves_trips.set(true);
    }

    /// The broker that also gets the calls for [`Target::Any`], if the client [saves round trips](Self::save_round_trips).
    #[must_use]
    pub fn first_node(&self) -> Option<NodeId> {
        self.0.transport().first_node(&self.0.known_brokers())
    }

    /// Connects to all [known brokers](Self::known_brokers) at once. A failure is left to the next call for that broker.
    pub fn connect_all(&mut self) {
        let brokers = self.0.known_brokers();
        let nodes = [None].into_iter().chain(brokers.keys().copied().map(Some));
        self.0.transport().open_together(nodes.collect(), &brokers);
    }

    /// How it gets in.
    #[must_use]
    pub const fn login(&self) -> &Login {
        &self.0.transport().login
    }

    /// How long one request, or the attempts of one operation, may take.
    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.0.transport().timeout
    }

    /// The time a broker is given in a request, in milliseconds: less than ours, so that its own
    /// answer about running out of time still arrives.
    #[must_use]
    pub fn broker_timeout_ms(&self) -> i32 {
        i32::try_from((self.timeout() * 4 / 5).as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends `request` to `target` and waits for the answer.
    ///
    /// # Errors
    /// No connection, none in time, or an answer that makes no sense.
    pub fn call<C: Call>(&mut self, target: Target, request: &C) -> ClientResult<C::Answer> {
        self.call_within(target, request, self.timeout())
    }

    /// The same, for an answer that may take longer or shorter than others.
    pub fn call_within<C: Call>(
        &mut self,
        target: Target,
        request: &C,
        timeout: Duration,
    ) -> ClientResult<C::Answer> {
        let call = PendingCall::new(request, read_body);
        self.with_connection(&target, &mut |it| it.carry(&call, timeout))?;
        Ok(call.into_answer())
    }

    /// Sends each call once, without waiting for the answers before it. Those of one target are carried out in their order.
    /// When a connection fails, all its calls without an answer have that error.
    pub fn call_all<C: Call>(
        &mut self,
        calls: &[(Target, C)],
        most: InFlight,
    ) -> Vec<ClientResult<C::Answer>> {
        let pending = pending(calls);
        let outcomes = self.exchange_all(&Vec::from_iter(exchanges(calls, &pending)), most);
        answers(pending, &mut outcomes.into_iter())
    }

    /// [`Self::call_all`] for reads of three kinds. Each partition or group gets those of one list before those of the next.
    pub fn call_in_order<A: Call, B: Call, C: Call>(
        &mut self,
        first: &[(Target, A)],
        second: &[(Target, B)],
        third: &[(Target, C)],
    ) -> (Answers<A>, Answers<B>, Answers<C>) {
        let (a, b, c) = (pending(first), pending(second), pending(third));
        let all = exchanges(first, &a).chain(exchanges(second, &b));
        let all = Vec::from_iter(all.chain(exchanges(third, &c)));
        let outcomes = &mut self.exchange_all(&all, InFlight::READS).into_iter();
        (
            answers(a, outcomes),
            answers(b, outcomes),
            answers(c, outcomes),
        )
    }

    /// Calls again for up to [`Self::timeout`] while the outcome `is_retriable`, and looks for the target anew each time.
    pub fn call_with_retries<C: Call>(
        &mut self,
        target: Target,
        request: &C,
        is_retriable: impl Fn(&ClientResult<C::Answer>) -> bool,
    ) -> ClientResult<C::Answer> {
        Retry::within(self.timeout()).repeat(is_retriable, |is_repeat| {
            if is_repeat {
                self.0.forget(&target);
            }
            self.call(target.clone(), request)
        })
    }

    /// Whether the broker knows requests of this kind.
    pub fn serves<A: Api>(&mut self, target: Target, _request: &A) -> ClientResult<bool> {
        self.on_connection(&target, |it| Ok(it.version_of::<A>().is_ok()))
    }

    /// Makes calls that depend on the versions of their broker.
    pub fn by_versions<T>(
        &self,
        target: &Target,
        make: impl FnOnce(&BrokerVersions) -> T,
    ) -> ClientResult<T> {
        self.on_connection(target, |it| Ok(make(it.broker_versions())))
    }

    /// Sends a request that is not answered.
    pub(crate) fn send<A: Api>(&mut self, target: Target, request: &A) -> ClientResult<()> {
        self.on_connection(&target, |it| it.send(request, self.timeout()))
    }

    /// Every broker of the cluster.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub fn nodes(&mut self) -> ClientResult<Vec<NodeId>> {
        block_on(self.0.nodes())
    }

    /// Every broker of the cluster with the address that it gives out.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub fn brokers(&mut self) -> ClientResult<BTreeMap<NodeId, BrokerAddress>> {
        Ok(block_on(self.0.metadata(Some(&[]), IfMissing::Fail))?.brokers)
    }

    /// The brokers that the cluster has named last. It asks nothing.
    #[must_use]
    pub fn known_brokers(&self) -> BTreeMap<NodeId, BrokerAddress> {
        BTreeMap::clone(&self.0.known_brokers())
    }

    /// See [`KafkaClient::note_brokers`].
    pub fn note_brokers(&mut self, brokers: BTreeMap<NodeId, BrokerAddress>) {
        self.0.note_brokers(brokers);
    }

    /// See [`KafkaClient::note_topics`].
    pub fn note_topics(&mut self, topics: &[Topic]) {
        self.0.note_topics(topics);
    }

    /// The status that any broker makes; `None` from one that has none.
    ///
    /// # Errors
    /// Those of [`Self::call`], and [`ClientError::Refused`] without Describe on the cluster.
    pub fn status(&mut self) -> ClientResult<Option<ClusterStatus>> {
        self.on_connection(&Target::Any, |connection| {
            let address = connection.address().clone();
            match crate::status::ask_status(connection, &address, self.timeout()) {
                // A refusal leaves the connection as good as it was.
                Err(refusal @ ClientError::Refused { .. }) => Ok(Err(refusal)),
                status => status.map(Ok),
            }
        })?
    }

    /// Every topic of the cluster.
    pub fn all_topics(&mut self) -> ClientResult<Vec<Topic>> {
        let metadata = block_on(self.0.metadata(None, IfMissing::Fail))?;
        let what = |name: &str| format!("read the metadata of topic {name:?}");
        if let Some((name, why)) = metadata.misnamed.first() {
            return Err(ClientError::cannot(what(name), why));
        }
        let mut topics = metadata.topics;
        for topic in topics.iter().filter(|it| !is_unknown_topic(it.error_code)) {
            check(topic.error_code, None, what(topic.name.as_str()))?;
        }
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// A topic, from memory or from the cluster; one that was created a moment ago is waited for.
    ///
    /// # Errors
    /// Those of [`Self::call`], and [`ClientError::Refused`] for a topic that is not there.
    pub fn topic(&mut self, name: &TopicName, if_missing: IfMissing) -> ClientResult<Topic> {
        let patience = match if_missing {
            IfMissing::Create => CREATED_TOPIC_PATIENCE,
            IfMissing::Fail => UNKNOWN_TOPIC_PATIENCE,
        };
        let mut retry = Retry::within(patience.min(self.timeout()));
        loop {
            let error = match block_on(self.0.topic(name, if_missing))? {
                Ok(topic) if self.is_another(&topic) => {
                    self.forget_topic(name);
                    let why = "it was deleted and created anew meanwhile";
                    return Err(ClientError::cannot(format!("read topic {name}"), why));
                }
                Ok(topic) => return Ok(topic),
                Err(code) => code,
            };
            if is_transient(error) && retry.again() {
                continue;
            }
            if is_unknown_topic(error) {
                return Err(no_such_topic(name));
            }
            return Err(ClientError::refused(
                format!("find topic {name}"),
                error,
                None,
            ));
        }
    }

    /// From now on a [`Reader`](crate::Reader) asks for this topic by its id, and [`Self::topic`] refuses another of its name.
    pub fn keep_to(&mut self, topic: &Topic) {
        self.1.insert(topic.name.clone(), topic.id);
    }

    /// Whether the cluster now has another topic under the name of one that the client [keeps to](Self::keep_to).
    pub fn is_replaced(&mut self, name: &TopicName) -> bool {
        self.forget_topic(name);
        matches!(block_on(self.0.topic(name, IfMissing::Fail)), Ok(Ok(it)) if self.is_another(&it))
    }

    /// The id of the topic that the client [keeps to](Self::keep_to).
    pub fn kept_id(&self, name: &TopicName) -> Option<TopicId> {
        self.1.get(name).copied()
    }

    fn is_another(&self, topic: &Topic) -> bool {
        self.kept_id(&topic.name).is_some_and(|id| id != topic.id)
    }

    /// See [`KafkaClient::known_leader`].
    pub fn known_leader(&self, name: &TopicName, index: PartitionIndex) -> Option<NodeId> {
        self.0.known_leader(name, index)
    }

    /// See [`KafkaClient::known_epoch`].
    pub(crate) fn known_epoch(&self, name: &TopicName, index: PartitionIndex) -> LeaderEpoch {
        self.0.known_epoch(name, index)
    }

    /// Whether the cluster says that a topic is not there. It does not wait for a new one.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub fn lacks_topic(&mut self, name: &TopicName) -> ClientResult<bool> {
        Ok(block_on(self.0.topic(name, IfMissing::Fail))?.is_err_and(is_unknown_topic))
    }

    /// The leader of a partition; waits for an election to end, and for brokers that were there before.
    ///
    /// # Errors
    /// Those of [`Self::topic`], and [`ClientError::Refused`] without a leader in time.
    pub fn leader(&mut self, name: &TopicName, index: PartitionIndex) -> ClientResult<NodeId> {
        if let Some(leader) = self.known_leader(name, index) {
            return Ok(leader);
        }
        let mut retry = Retry::within(self.timeout());
        loop {
            let topic = match self.topic(name, IfMissing::Fail) {
                // The cluster was there: a broker that is started again is back soon.
                Err(error)
                    if error.is_nobody() && !self.0.known_brokers().is_empty() && retry.again() =>
                {
                    continue;
                }
                topic => topic?,
            };
            let Some(partition) = topic.partition(index) else {
                return Err(no_such_partition(&topic, index));
            };
            if let Some(leader) = partition.leader {
                return Ok(leader);
            }
            self.forget_topic(name);
            if !retry.again() {
                return Err(RouteError::NoLeader(name.clone(), index).into());
            }
        }
    }

    /// Asks the leader of a partition, and again while the leader is moving or the error `may_pass`.
    pub fn ask_leader<T>(
        &mut self,
        name: &TopicName,
        index: PartitionIndex,
        may_pass: fn(&ClientError) -> bool,
        ask: impl Fn(&mut Self, Target) -> ClientResult<T>,
    ) -> ClientResult<T> {
        // The outer error is that of the search for a leader, which has waited already.
        let passes = |outcome: &ClientResult<ClientResult<T>>| match outcome {
            Ok(Err(error)) => error.is_transient() || may_pass(error),
            Ok(Ok(_)) | Err(_) => false,
        };
        Retry::within(self.timeout()).repeat(passes, |is_repeat| {
            if is_repeat {
                self.forget_topic(name);
            }
            let leader = self.leader(name, index)?;
            Ok(ask(self, Target::Broker(leader)))
        })?
    }

    /// See [`KafkaClient::note_refusal`].
    pub(crate) fn note_refusal(&self, node: NodeId) {
        self.0.note_refusal(node);
    }

    /// Asks in one request for those of these topics that are not in memory.
    ///
    /// # Errors
    /// Those of [`Self::call`], unless no broker could be asked: [`Self::leader`] waits for one.
    pub fn learn_topics<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a TopicName>,
    ) -> ClientResult<()> {
        match block_on(self.0.learn_topics(Vec::from_iter(names))) {
            Err(error) if error.is_nobody() => Ok(()),
            learned => learned,
        }
    }

    /// Makes the next look at this topic ask the cluster: its leaders have moved.
    pub fn forget_topic(&mut self, name: &TopicName) {
        self.0.forget_topic(name);
    }

    /// Makes the next administrative request look for the controller.
    pub fn forget_controller(&mut self) {
        self.0.forget(&Target::Controller);
    }

    /// Makes the next call for a group look for its coordinator.
    pub fn forget_coordinators(&mut self) {
        self.0.transport().coordinators.take();
    }

    /// The coordinator of a group, if it is in memory.
    pub(crate) fn known_coordinator(&self, group: &str) -> Option<NodeId> {
        let known = self.0.transport().coordinators.borrow().get(group).copied();
        known.filter(|it| self.0.known_brokers().contains_key(it))
    }

    /// Keeps a coordinator and its address, if the client [saves round trips](Self::save_round_trips).
    pub(crate) fn note_coordinator(&mut self, group: &str, node: NodeId, address: BrokerAddress) {
        let (sockets, mut brokers) = (self.0.transport(), self.known_brokers());
        if sockets.saves_trips.get() {
            (sockets.coordinators.borrow_mut()).insert(group.to_owned(), node);
            brokers.insert(node, address);
            self.0.note_brokers(brokers);
        }
    }

    /// See [`KafkaClient::ask_any`]: the request must be harmless to repeat.
    pub fn ask_any<C: Call>(&mut self, request: &C) -> ClientResult<C::Answer> {
        let call = PendingCall::new(request, read_body);
        self.exchange_with_any(&call)?;
        Ok(call.into_answer())
    }

    fn exchange_with_any(&self, call: &dyn Exchange) -> ClientResult<()> {
        block_on(self.0.exchange_with_any(call))
    }

    fn exchange_all(
        &self,
        calls: &[(&Target, &dyn Exchange)],
        most: InFlight,
    ) -> Vec<ClientResult<()>> {
        let mut by_target: BTreeMap<&Target, Vec<usize>> = BTreeMap::new();
        for (at, (target, _)) in calls.iter().enumerate() {
            by_target.entry(target).or_default().push(at);
        }
        let mut outcomes = vec![Ok(()); calls.len()];
        let mut fail = |places: &[usize], error: ClientError| {
            for at in places {
                outcomes[*at] = Err(error.clone());
            }
        };
        let node_of = |target: &Target| match target {
            Target::Broker(node) => Some(Some(*node)),
            Target::Any
            | Target::Controller
            | Target::Leader(..)
            | Target::Group(_)
            | Target::Transaction(_) => None,
        };
        let nodes = Vec::from_iter(by_target.keys().filter_map(|it| node_of(it)));
        let mut unreached = match nodes.len() > 1 {
            true => (self.0.transport()).open_together(nodes, &self.0.known_brokers()),
            false => BTreeMap::new(),
        };
        let mut open = VecDeque::new();
        for (target, places) in &by_target {
            let own = Vec::from_iter(places.iter().map(|at| calls[*at].1));
            let mut pipeline = Pipeline::new(own, most, self.timeout());
            let failure = node_of(target).and_then(|it| unreached.remove(&it));
            match failure.map_or_else(|| block_on(self.0.acquire(target)), Err) {
                Ok(mut pooled) => {
                    let sent = pipeline.send(&mut pooled.1);
                    open.push_back((target, places, pooled, pipeline, sent));
                }
                Err(error) => fail(places, error),
            }
        }
        while let Some((target, places, mut pooled, mut pipeline, sent)) = open.pop_front() {
            let received = sent.and_then(|()| pipeline.receive(&mut pooled.1));
            if received.is_ok() && !pipeline.is_done() {
                let sent = pipeline.send(&mut pooled.1);
                open.push_back((target, places, pooled, pipeline, sent));
                continue;
            }
            self.0.release(target, pooled, received.is_err());
            if let Err(error) = received {
                fail(&places[pipeline.answered()..], error);
            }
        }
        outcomes
    }

    fn on_connection<T>(
        &self,
        target: &Target,
        work: impl FnOnce(&mut Connection) -> ClientResult<T>,
    ) -> ClientResult<T> {
        let (mut work, mut done) = (Some(work), None);
        self.with_connection(target, &mut |it| {
            done = work.take().map(|work| work(it)).transpose()?;
            Ok(())
        })?;
        Ok(done.expect("work that has succeeded has a result"))
    }

    /// Not generic, so that the routing is compiled here, and not in each crate that makes a call.
    fn with_connection(
        &self,
        target: &Target,
        work: &mut dyn FnMut(&mut Connection) -> ClientResult<()>,
    ) -> ClientResult<()> {
        block_on(self.0.on_connection(target, async |it| work(&mut it.1)))
    }
}

/// What has come of each call of a list.
type Answers<C> = Vec<ClientResult<<C as Call>::Answer>>;

fn pending<C: Call>(calls: &[(Target, C)]) -> Vec<PendingCall<'_, C>> {
    Vec::from_iter(calls.iter().map(|it| PendingCall::new(&it.1, read_body)))
}

fn exchanges<'a, C: Call>(
    calls: &'a [(Target, C)],
    pending: &'a [PendingCall<'_, C>],
) -> std::vec::IntoIter<(&'a Target, &'a dyn Exchange)> {
    let all = calls.iter().zip(pending);
    Vec::from_iter(all.map(|(it, call)| (&it.0, call as &dyn Exchange))).into_iter()
}

/// Takes one outcome for each call.
fn answers<C: Call>(
    pending: Vec<PendingCall<'_, C>>,
    outcomes: &mut impl Iterator<Item = ClientResult<()>>,
) -> Answers<C> {
    let all = pending.into_iter().zip(outcomes);
    Vec::from_iter(all.map(|(call, outcome)| outcome.map(|()| call.into_answer())))
}

fn no_such_topic(name: &TopicName) -> ClientError {
    let next = format!(". See what is there with: topic list; create it with: topic create {name}");
    ClientError::cannot(format!("find topic {name}"), "it is not in the cluster").advising(next)
}

/// The error about a partition beyond the topic's last.
pub fn no_such_partition(topic: &Topic, index: PartitionIndex) -> ClientError {
    let (name, count) = (&topic.name, topic.partitions.len());
    ClientError::Usage(format!(
        "topic {name} has no partition {}: it has {count}, counted from 0",
        index.0
    ))
}

/// A new topic takes this long at most to be seen by every broker.
const UNKNOWN_TOPIC_PATIENCE: Duration = Duration::from_secs(1);
/// Creation on first use takes an election on top.
const CREATED_TOPIC_PATIENCE: Duration = Duration::from_secs(5);
