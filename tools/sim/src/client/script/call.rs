//! How a script sends a request, judges its reply, and repeats it where that may help.

use std::cell::OnceCell;
use std::rc::Rc;

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_protocol::RequestHeader;
use chronik_protocol::messages::{Decodable, decode_response, encode_request};

use super::Client;
use crate::actor::{BrokerId, Link};
use crate::client::api::{Request, is_among};
use crate::client::connection::{Channel, Exchange, Ticket};

/// Whom a request is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Any,
    Broker(BrokerId),
    Leader(&'static str, i32),
    Group(u16),
    Transaction(String),
}

/// Where and how a request is sent, and which errors it may get. Any other error breaks the protocol.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(super) target: Target,
    pub(super) channel: Channel,
    versions: Option<(i16, i16)>,
    wait_ms: u64,
    tolerated: &'static [ErrorCode],
    refusals: Vec<ErrorCode>,
    retriable: &'static [ErrorCode],
}

/// Why a request has no good reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// No broker has given a final answer.
    Unknown,
    Refused(ErrorCode),
}

impl Call {
    pub(crate) const fn any() -> Self {
        Self::to(Target::Any)
    }

    pub(crate) const fn broker(broker: BrokerId) -> Self {
        Self::to(Target::Broker(broker))
    }

    pub(crate) const fn leader(topic: &'static str, index: i32) -> Self {
        Self::to(Target::Leader(topic, index))
    }

    /// To the coordinator of this group.
    pub(crate) const fn group(group: u16) -> Self {
        Self::to(Target::Group(group))
    }

    /// To the coordinator of this transactional id.
    pub(crate) fn transaction(id: &str) -> Self {
        Self::to(Target::Transaction(id.to_owned()))
    }

    pub(crate) fn on(self, channel: Channel) -> Self {
        Self { channel, ..self }
    }

    pub(crate) fn version(self, version: i16) -> Self {
        self.versions(version, version)
    }

    /// Each request draws one of these.
    pub(crate) fn versions(self, oldest: i16, newest: i16) -> Self {
        let versions = Some((oldest, newest));
        Self { versions, ..self }
    }

    /// The reply may take so much longer than others.
    pub(crate) fn waiting(self, wait_ms: u64) -> Self {
        Self { wait_ms, ..self }
    }

    /// Errors that count as success.
    pub(crate) fn tolerating(self, tolerated: &'static [ErrorCode]) -> Self {
        Self { tolerated, ..self }
    }

    /// Adds errors that are final.
    pub(crate) fn refusals(mut self, errors: &[ErrorCode]) -> Self {
        self.refusals.extend(errors);
        self
    }

    /// The errors that leave the outcome open, in place of [`RETRIABLE`].
    pub(crate) fn retriable(self, retriable: &'static [ErrorCode]) -> Self {
        Self { retriable, ..self }
    }

    const fn to(target: Target) -> Self {
        Self {
            target,
            channel: Channel::Main,
            versions: None,
            wait_ms: 0,
            tolerated: &[],
            refusals: Vec::new(),
            retriable: &RETRIABLE,
        }
    }
}

impl Client {
    /// Sends a request until it has a final answer, or too often.
    pub(crate) async fn call_with_retries<Q: Request>(
        &mut self,
        call: &Call,
        request: &Q,
    ) -> Result<Q::Reply, Failure> {
        for attempt in 0..ATTEMPTS {
            match self.ask(call, request).await {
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

    /// Sends a request once, and judges its errors.
    pub(crate) async fn ask<Q: Request>(
        &mut self,
        call: &Call,
        request: &Q,
    ) -> Result<Q::Reply, Failure> {
        let ticket = self.send(call, request).await.ok_or(Failure::Unknown)?;
        self.receive::<Q>(call, &ticket).await
    }

    /// Sends a request once, and returns its reply whatever errors that has.
    pub(crate) async fn exchange<Q: Request>(
        &mut self,
        call: &Call,
        request: &Q,
    ) -> Option<Q::Reply> {
        let ticket = self.send(call, request).await?;
        let reply = self.reply(&ticket).await;
        let code = reply.as_ref().map(Q::error);
        if code.is_none_or(|it| is_among(it, call.retriable)) {
            self.forget_route(&call.target);
        }
        reply
    }

    /// Sends a request on the second connection. Nobody waits for the reply.
    pub(crate) async fn post(&mut self, call: &Call, request: &impl Request) {
        if let Some(link) = self.connect(&call.clone().on(Channel::Second)).await {
            self.put(link, call, request);
        }
    }

    /// Sends a request. `None` if its broker can not be reached. It does not wait if the connection is open.
    pub(crate) async fn send(&mut self, call: &Call, request: &impl Request) -> Option<Ticket> {
        let broker = self.locate(call).await?;
        self.count_operation();
        let link = self.connect_to(broker, call).await?;
        Some(self.put(link, call, request))
    }

    /// Sends a request on this connection.
    pub(crate) fn send_on(&mut self, link: Link, call: &Call, request: &impl Request) -> Ticket {
        self.count_operation();
        self.put(link, call, request)
    }

    /// Sends bytes to which no reply is expected.
    pub(crate) fn write(&self, link: Link, bytes: Bytes) {
        self.count_operation();
        (self.process.connections.borrow_mut()).write(link, bytes, None);
    }

    /// A request with the next correlation id. Panics if a field is set that the version does not have.
    pub(crate) fn frame<Q: Request>(&self, version: i16, request: &Q) -> Bytes {
        self.process.correlation_id.update(|it| it.wrapping_add(1));
        let header = RequestHeader {
            api_key: Q::API.code(),
            api_version: version,
            correlation_id: self.process.correlation_id.get(),
            client_id: Some(self.terms.client_id),
        };
        let frame = encode_request(&header, request);
        frame.unwrap_or_else(|error| panic!("{} v{version}: {error}", Q::API.name()))
    }

    /// Waits for a reply, and judges its errors.
    pub(crate) async fn receive<Q: Request>(
        &mut self,
        call: &Call,
        ticket: &Ticket,
    ) -> Result<Q::Reply, Failure> {
        let reply = self.reply(ticket).await;
        self.judge(call, ticket, reply.as_ref().map(Q::codes))?;
        reply.ok_or(Failure::Unknown)
    }

    /// Waits for a reply. `None` if it is lost.
    pub(crate) async fn reply<R: Decodable>(&mut self, ticket: &Ticket) -> Option<R> {
        self.await_end(ticket).await;
        self.read(ticket)
    }

    /// Waits until a request is answered or lost.
    pub(crate) async fn await_end(&self, ticket: &Ticket) {
        self.until(|| ticket.is_over()).await;
    }

    /// The reply, if it has come.
    pub(crate) fn read<R: Decodable>(&mut self, ticket: &Ticket) -> Option<R> {
        let Exchange { api, version, .. } = **ticket;
        let reply = decode_response(ticket.reply.get()?.as_ref()?, api.code(), version);
        self.asked = ticket.sent_at;
        let complain = |error| self.complain(format!("{} v{version}: {error}", api.name()));
        reply.map(|(_, reply)| reply).map_err(complain).ok()
    }

    /// Takes one request from the budget.
    pub(crate) fn count_operation(&self) {
        self.process.operations.update(|it| it + 1);
    }

    /// Sends a request that is no operation.
    pub(super) fn put<Q: Request>(&mut self, link: Link, call: &Call, request: &Q) -> Ticket {
        let version = match call.versions {
            Some((oldest, newest)) => self.dice.version(oldest, newest),
            None => self.version(Q::API),
        };
        let (frame, now) = (self.frame(version, request), self.now());
        let ticket = Rc::new(Exchange {
            api: Q::API,
            version,
            correlation_id: self.process.correlation_id.get(),
            sent_at: now,
            deadline: now.plus_ms((self.timeout_ms + call.wait_ms).cast_signed()),
            reply: OnceCell::new(),
        });
        (self.process.connections.borrow_mut()).write(link, frame, Some(Rc::clone(&ticket)));
        ticket
    }

    /// `codes` is `None` without a reply. The first error decides, and every error has to be one that the call may get.
    fn judge(
        &mut self,
        call: &Call,
        ticket: &Ticket,
        codes: Option<Vec<i16>>,
    ) -> Result<(), Failure> {
        let errors = codes.iter().flatten().copied();
        let mut errors = errors.filter(|it| *it != 0 && !is_among(*it, call.tolerated));
        let first = errors.clone().next();
        if codes.is_some() && first.is_none() {
            return Ok(());
        }
        let (api, version) = (ticket.api.name(), ticket.version);
        let what = format!("{api} v{version} for {:?} gets {codes:?}", call.target);
        if errors.any(|it| !is_among(it, &call.refusals) && !is_among(it, call.retriable)) {
            self.complain(&what);
        }
        self.set_trouble(what);
        let error = first.and_then(ErrorCode::from_code);
        if let Some(error) = error.filter(|it| call.refusals.contains(it)) {
            return Err(Failure::Refused(error));
        }
        if error != Some(ErrorCode::ConcurrentTransactions) {
            self.is_in_doubt = true;
            self.forget_route(&call.target);
        }
        Err(Failure::Unknown)
    }
}

/// How often a request is sent, at most.
pub(crate) const ATTEMPTS: u32 = 10;
/// Errors after which a client looks for its coordinator again.
pub(crate) const COORDINATOR_ERRORS: [ErrorCode; 5] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownServerError,
];
/// Errors after which a request is sent again.
pub(crate) const RETRIABLE: [ErrorCode; 16] = [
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
