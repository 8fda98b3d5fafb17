//! What a script does with brokers: it finds the right one, sends a request, and repeats it where that may help.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use chronik_executor::Executor;
use chronik_model::{ErrorCode, Mono, TopicId};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::{
    self, Decodable, Encodable, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest,
    MetadataResponse, StrBytes, TopicName,
};

use super::Board;
use crate::actor::{ActorId, BrokerId};
use crate::client::desk::Terms;
use crate::client::dice::{Dice, MS};
use crate::client::offsets::group_name;
use crate::history::{Fact, Part, TxnTopic};

/// An API and its version.
pub(crate) type Api = (ApiKey, i16);

/// Whom a request is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Leader(Part),
    /// The coordinator of this transactional id.
    Transactions(String),
    /// The coordinator of this group.
    Group(u16),
    Broker(BrokerId),
}

/// A request, and the errors beside [`PASSING`] that it may get.
#[derive(Debug)]
pub(crate) struct Call<'a, Q> {
    pub(crate) target: Target,
    pub(crate) api: Api,
    pub(crate) request: &'a Q,
    pub(crate) refusals: &'a [ErrorCode],
}

/// Why a request has no good reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// No broker has given a final answer.
    Unknown,
    Refused(ErrorCode),
}

/// Sends a script's requests to the right broker, and repeats them where that may help.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: ActorId,
    pub(crate) brokers: u16,
    pub(crate) dice: Dice,
    /// Whether a request may still be on its way, or may have had an effect that no reply told of.
    pub(crate) is_in_doubt: bool,
    /// When the last request that was answered had been sent.
    pub(crate) asked: Mono,
    /// How long replies may take, in ns.
    pub(crate) timeout: u64,
    only_broker: Option<BrokerId>,
    executor: Executor,
    board: Rc<RefCell<Board>>,
    routes: BTreeMap<Target, BrokerId>,
    topic_ids: BTreeMap<TxnTopic, TopicId>,
    tickets: u64,
    budget: u64,
    until: Mono,
    /// Its operations when it last thought.
    paid: u64,
}

impl Client {
    pub(super) fn new(
        executor: Executor,
        board: Rc<RefCell<Board>>,
        terms: &Terms,
        timeout: u64,
        dice: Dice,
    ) -> Self {
        Self {
            id: terms.id,
            brokers: terms.brokers,
            dice,
            is_in_doubt: false,
            asked: Mono(0),
            timeout,
            only_broker: terms.only_broker(),
            executor,
            board,
            routes: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            tickets: 0,
            budget: terms.budget,
            until: terms.until,
            paid: 0,
        }
    }

    pub(crate) fn now(&self) -> Mono {
        self.board.borrow().now
    }

    /// Whether new work may begin.
    pub(crate) fn may_begin(&self) -> bool {
        !self.board.borrow().is_winding_down
    }

    /// Adds to the history.
    pub(crate) fn note(&self, fact: Fact) {
        self.board.borrow_mut().out.facts.push(fact);
    }

    /// A broker has broken the protocol.
    pub(crate) fn complain(&self, what: String) {
        self.note(Fact::Protocol(what));
    }

    /// Draws a version for one request.
    pub(crate) fn api(&mut self, key: ApiKey, oldest: i16, newest: i16) -> Api {
        let drawn = self.dice.small(oldest.into(), newest.into());
        (key, i16::try_from(drawn).unwrap_or(newest))
    }

    pub(crate) fn any_broker(&mut self) -> BrokerId {
        let drawn = self.dice.index(usize::from(self.brokers));
        let drawn = BrokerId(u16::try_from(drawn).unwrap_or(0));
        self.only_broker.unwrap_or(drawn)
    }

    /// Closes the connection to a broker on which replies are awaited. The next request opens a new one.
    pub(crate) fn hang_up(&self, broker: BrokerId) {
        let board = &mut *self.board.borrow_mut();
        board.lines[2 * usize::from(broker.0)].close(&mut board.out);
    }

    /// Closes all connections, as a process that ends.
    pub(crate) fn hang_up_all(&self) {
        let board = &mut *self.board.borrow_mut();
        for line in &mut board.lines {
            line.close(&mut board.out);
        }
    }

    /// Forgets all leaders and coordinators, as a client that starts anew.
    pub(crate) fn forget_routes(&mut self) {
        self.routes.clear();
    }

    /// The id of a topic whose leaders were found.
    pub(crate) fn topic_id(&self, topic: TxnTopic) -> TopicId {
        *self.topic_ids.get(&topic).unwrap_or(&TopicId::ZERO)
    }

    /// Waits for a time of this range, in ms.
    pub(crate) async fn sleep(&mut self, low_ms: u64, high_ms: u64) {
        let at = self.dice.later(self.now(), low_ms, high_ms);
        self.executor.sleep_until(at).await;
    }

    /// The same, but only while new work may begin.
    pub(crate) async fn pause(&mut self, low_ms: u64, high_ms: u64) {
        let at = self.dice.later(self.now(), low_ms, high_ms);
        let is_over = || (!self.may_begin() || self.executor.has_come(at)).then_some(());
        self.executor.until(is_over).await;
    }

    /// Pauses so that the budget lasts as long as the run, but at most for `most_ms`.
    pub(crate) async fn think(&mut self, most_ms: u64) {
        let operations = self.board.borrow().operations;
        let left = self.budget.saturating_sub(operations).max(1);
        let owed = (operations - self.paid).max(1);
        self.paid = operations;
        let mean_ms = self.until.0.saturating_sub(self.now().0) * owed / left / MS;
        self.pause(1, (2 * mean_ms).clamp(2, most_ms)).await;
    }

    /// Sends a request until it has a final answer, or too often. `code` finds the error in a reply.
    pub(crate) async fn insist<Q: Encodable, R: Decodable>(
        &mut self,
        call: &Call<'_, Q>,
        code: impl Fn(&R) -> i16,
    ) -> Result<R, Failure> {
        for attempt in 0..ATTEMPTS {
            match self.ask(call, &code).await {
                Err(Failure::Unknown) => self.back_off(attempt).await,
                answer => return answer,
            }
        }
        Err(Failure::Unknown)
    }

    pub(crate) async fn back_off(&mut self, attempt: u32) {
        let most_ms = (4 << attempt).min(200);
        self.sleep(most_ms / 2, most_ms).await;
    }

    /// Sends a request once.
    pub(crate) async fn ask<Q: Encodable, R: Decodable>(
        &mut self,
        call: &Call<'_, Q>,
        code: impl Fn(&R) -> i16,
    ) -> Result<R, Failure> {
        let ticket = self.send(call).await.ok_or(Failure::Unknown)?;
        self.receive(call, ticket, code).await
    }

    /// Sends a request, and returns the ticket for its reply. `None` if its broker can not be reached.
    pub(crate) async fn send<Q: Encodable>(&mut self, call: &Call<'_, Q>) -> Option<u64> {
        let broker = self.locate(&call.target).await?;
        let ticket = self.put(broker, call.api, call.request, true).await;
        self.board.borrow_mut().operations += 1;
        if ticket.is_none() {
            self.routes.remove(&call.target);
        }
        ticket
    }

    /// Sends a request on a connection of its own. Nobody waits for the reply.
    pub(crate) async fn post<Q: Encodable>(&mut self, target: &Target, api: Api, request: &Q) {
        if let Some(broker) = self.locate(target).await {
            self.put(broker, api, request, false).await;
        }
    }

    /// Sends a request on a broker's first or second connection. Its reply may take `wait_ns` longer than others.
    pub(crate) async fn send_on<Q: Encodable>(
        &mut self,
        (broker, is_second): (BrokerId, bool),
        wait_ns: u64,
        api: Api,
        request: &Q,
    ) -> Option<u64> {
        let line = 2 * usize::from(broker.0) + usize::from(is_second);
        self.open(line).await?;
        self.tickets += 1;
        let board = &mut *self.board.borrow_mut();
        board.operations += 1;
        let (patience, ticket) = ((board.now, self.timeout + wait_ns), Some(self.tickets));
        board.lines[line].send_patiently(patience, api, request, ticket, &mut board.out);
        ticket
    }

    /// Waits for the reply to a request that was sent.
    pub(crate) async fn receive<Q, R: Decodable>(
        &mut self,
        call: &Call<'_, Q>,
        ticket: u64,
        code: impl Fn(&R) -> i16,
    ) -> Result<R, Failure> {
        let response = self.reply(ticket).await;
        let code = response.as_ref().map(code);
        let error = code.and_then(ErrorCode::from_code);
        if let Some(response) = response.filter(|_| code == Some(0)) {
            return Ok(response);
        }
        let (key, version) = call.api;
        let what = format!(
            "{} v{version} for {:?} gets {code:?}",
            key.name(),
            call.target
        );
        self.board.borrow_mut().trouble.clone_from(&what);
        if let Some(error) = error.filter(|error| call.refusals.contains(error)) {
            return Err(Failure::Refused(error));
        }
        if code.is_some() && error.is_none_or(|error| !PASSING.contains(&error)) {
            self.complain(what);
        }
        if error != Some(ErrorCode::ConcurrentTransactions) {
            self.is_in_doubt = true;
            self.routes.remove(&call.target);
        }
        Err(Failure::Unknown)
    }

    /// Waits until every topic has been made.
    pub(crate) async fn await_topics(&mut self) {
        while self.may_begin() && self.topic_ids.len() < TxnTopic::ALL.len() {
            self.pause(50, 200).await;
            self.find_leaders().await;
        }
    }

    /// The broker that a target is, as far as this client can find out.
    pub(crate) async fn locate(&mut self, target: &Target) -> Option<BrokerId> {
        if !self.routes.contains_key(target) {
            match target {
                Target::Broker(broker) => return Some(*broker),
                Target::Leader(_) => self.find_leaders().await?,
                Target::Transactions(name) => {
                    let key = StrBytes::from_string(name.clone());
                    self.find_coordinator(target, key, TRANSACTION).await?;
                }
                Target::Group(group) => {
                    self.find_coordinator(target, group_name(*group), GROUP)
                        .await?;
                }
            }
        }
        self.routes.get(target).copied()
    }

    async fn find_leaders(&mut self) -> Option<()> {
        let named = |topic| MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(TxnTopic::ALL.map(named).into()))
            .with_allow_auto_topic_creation(false);
        let response: MetadataResponse = self.errand((ApiKey::Metadata, 12), &request).await?;
        for told in response.topics.iter().filter(|it| it.error_code == 0) {
            let mut topics = TxnTopic::ALL.into_iter();
            let topic = topics.find(|topic| told.name == Some(topic_name(*topic)))?;
            self.topic_ids
                .insert(topic, messages::topic_id(told.topic_id));
            for partition in &told.partitions {
                let target = Target::Leader(topic.part(partition.partition_index));
                let leader = BrokerId::of_node(partition.leader_id.0);
                self.routes.extend(leader.map(|leader| (target, leader)));
            }
        }
        Some(())
    }

    async fn find_coordinator(&mut self, target: &Target, key: StrBytes, kind: i8) -> Option<()> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(kind)
            .with_coordinator_keys(vec![key]);
        let api = (ApiKey::FindCoordinator, 4);
        let response: FindCoordinatorResponse = self.errand(api, &request).await?;
        let found = response.coordinators.iter().find(|it| it.error_code == 0)?;
        let broker = BrokerId::of_node(found.node_id.0)?;
        self.routes.insert(target.clone(), broker);
        Some(())
    }

    async fn errand<Q: Encodable, R: Decodable>(&mut self, api: Api, request: &Q) -> Option<R> {
        let broker = self.any_broker();
        let ticket = self.put(broker, api, request, true).await?;
        self.reply(ticket).await
    }

    async fn put<Q: Encodable>(
        &mut self,
        broker: BrokerId,
        api: Api,
        request: &Q,
        is_awaited: bool,
    ) -> Option<u64> {
        let line = 2 * usize::from(broker.0) + usize::from(!is_awaited);
        self.open(line).await?;
        self.tickets += 1;
        let ticket = is_awaited.then_some(self.tickets);
        let board = &mut *self.board.borrow_mut();
        let patience = (board.now, self.timeout);
        board.lines[line].send_patiently(patience, api, request, ticket, &mut board.out);
        ticket
    }

    async fn open(&self, line: usize) -> Option<()> {
        let now = self.now();
        self.board.borrow_mut().lines[line].open_at(now);
        self.board.borrow_mut().is_wanted[line] = true;
        let opened = |board: &mut Board| {
            let is_open = board.lines[line].is_open();
            (is_open || !board.is_wanted[line]).then_some(is_open)
        };
        self.wait(opened).await.then_some(())
    }

    /// Waits for the reply with this ticket. `None` if it is lost.
    pub(crate) async fn reply<R: Decodable>(&mut self, ticket: u64) -> Option<R> {
        let reply = self.wait(|it| it.replies.remove(&ticket)).await?;
        self.asked = reply.sent_at;
        reply.decode().map_err(|what| self.complain(what)).ok()
    }

    /// Waits until `found` finds something on the board. The board is looked at after each input.
    async fn wait<T>(&self, found: impl Fn(&mut Board) -> Option<T>) -> T {
        let look = || found(&mut self.board.borrow_mut());
        self.executor.until(look).await
    }
}

pub(crate) fn topic_name(topic: TxnTopic) -> TopicName {
    TopicName(StrBytes::from_static_str(topic.name()))
}

/// The first error among these codes, or 0.
pub(crate) fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

/// How often a request is sent, at most.
pub(crate) const ATTEMPTS: u32 = 10;
/// Key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// Errors after which a request is sent again.
const PASSING: [ErrorCode; 16] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotController,
    ErrorCode::RequestTimedOut,
    ErrorCode::NetworkException,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::ConcurrentTransactions,
    ErrorCode::KafkaStorageError,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownServerError,
];
