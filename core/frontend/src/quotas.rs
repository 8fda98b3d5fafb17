//! Quotas at work: what a connection uses is counted, the reply names the delay, and the connection is not read meanwhile.
//!
//! The reply leaves at once (KIP-219). Nothing is counted while the cluster has no quotas. Other nodes are never counted:
//! neither the listener `BROKER`, nor a tunnel with an introduction or the Fetch of a follower elsewhere. So a client of a
//! forwarding listener is counted by the node that it is connected to.

mod meter;
mod mutations;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_messages::{Client, ClusterView, ConnectionId, Ticket};
use chronik_model::{Mono, Now, mutant};
use chronik_protocol::calls::is_call;
use chronik_protocol::fetch::FetchRequest;
use chronik_protocol::{ApiKey, RequestHeader};
use chronik_security::quotas::{Key, Ledger, Limit, Windows};

use super::{BROKER_LISTENER, CloseReason, Connection, Frontend, FrontendOutput};
pub(super) use meter::Meter;

/// The one ledger of a broker with several frontends. The host owns it, and lends it for a few operations at a time.
pub trait SharedLedger: fmt::Debug + Send + Sync {
    /// Calls `act` once, while nobody else has the ledger.
    fn lend(&self, act: &mut dyn FnMut(&mut Ledger));
}

/// What a frontend keeps for quotas.
#[derive(Debug)]
pub(super) struct Throttles {
    /// Whether the view has any quota.
    pub(super) is_on: bool,
    counts: Counts,
    /// The connections that are not read, and until when.
    pauses: BTreeSet<(Mono, ConnectionId)>,
}

#[derive(Debug)]
enum Counts {
    Own(Ledger),
    Shared(Arc<dyn SharedLedger>),
}

/// One account of the ledger at one time.
struct Tally<'a> {
    ledger: &'a mut Ledger,
    now: Mono,
    limit: &'a Limit,
    windows: Windows,
}

impl Throttles {
    pub(super) fn new(view: &ClusterView) -> Self {
        Self {
            is_on: !view.image.quotas().is_empty(),
            counts: Counts::Own(Ledger::default()),
            pauses: BTreeSet::new(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.pauses.first().map(|(until, _)| *until)
    }

    /// Forgets a connection that is closed.
    pub(super) fn leave(&mut self, connection: &Connection) {
        if let Some(until) = connection.meter.as_ref().and_then(|it| it.paused_until) {
            self.pauses.remove(&(until, connection.id));
        }
    }
}

impl Tally<'_> {
    fn add(&mut self, amount: f64) {
        self.ledger.add(self.now, self.limit, self.windows, amount);
    }

    fn delay(&mut self, more: f64) -> Duration {
        self.ledger.delay(self.now, self.limit, self.windows, more)
    }

    /// The same, for a client that is going to wait for that time.
    fn impose(&mut self, more: f64) -> Duration {
        let delay = self.delay(more);
        if !delay.is_zero() {
            self.ledger.note(self.now, self.limit, delay);
        }
        delay
    }
}

impl Frontend {
    /// Counts in the ledger of the whole broker from now on. A frontend that is alone needs none.
    pub fn share_ledger(&mut self, ledger: Arc<dyn SharedLedger>) {
        if !mutant!(QuotaPerFrontend) {
            self.throttles.counts = Counts::Shared(ledger);
        }
    }

    /// Whether the host is to measure the time that it works for each connection, for [`Frontend::spent`].
    #[must_use]
    pub fn wants_times(&self) -> bool {
        self.throttles.is_on && self.env.view.image.quotas().has(Key::RequestPercentage)
    }

    /// The host has worked for a connection. The next request of its account waits if that was too much.
    pub fn spent(&mut self, now: Now, id: ConnectionId, time: Duration) {
        let key = Key::RequestPercentage;
        self.tally(now, id, key, |tally| tally.add(time.as_secs_f64()));
    }

    /// Whether a quota keeps the connection from being read.
    pub fn is_throttled(&mut self, id: ConnectionId) -> bool {
        self.meter(id).is_some_and(|meter| meter.is_paused())
    }

    /// Whether a connection whose client has hung up is to be closed unread, because its pause lasts beyond a window.
    /// A producer with `acks=0` is read to its end: it takes what it has sent for delivered.
    pub fn is_not_worth_its_pause(&mut self, now: Now, id: ConnectionId) -> bool {
        let (_, seconds) = self.env.view.broker.network.quota_windows;
        let soon = now.mono + Duration::from_secs(seconds.into());
        self.connections.get(id).is_some_and(|connection| {
            connection.meter.as_ref().is_some_and(|meter| {
                // A request without a reply leaves its number to the next one.
                let is_answered = meter.api_of(connection.next()).is_none();
                is_answered && meter.paused_until.is_some_and(|until| until > soon)
            })
        })
    }

    /// Counts a request that is about to be handled, and pauses its connection if a quota is used up.
    #[cold]
    pub(super) fn count_request(&mut self, now: Now, id: ConnectionId, frame: &Bytes) {
        let counted = self.counted(id, frame);
        let (ticket, quotas) = (
            self.connections.next_ticket(id),
            Arc::clone(self.env.view.image.quotas()),
        );
        let Some(connection) = self.connections.get(id) else {
            return;
        };
        let meter = connection.meter.get_or_insert_default();
        meter.unmark(ticket.request);
        let Some((api, client_id)) = counted else {
            return meter.begin_exempt();
        };
        let names = (&*connection.client.principal.name, client_id);
        meter.begin(ticket.request, api, &quotas, names);
        let mut delay = self.tally(now, id, Key::RequestPercentage, |it| it.impose(0.0));
        if api.0 == ApiKey::Produce {
            let for_bytes = self.tally(now, id, Key::ProducerByteRate, |tally| {
                tally.add(frame.len() as f64);
                tally.impose(0.0)
            });
            delay = delay.max(for_bytes);
        }
        self.throttle(now, ticket, api, delay.unwrap_or_default());
    }

    /// API, version and client id of a request that quotas apply to. They do not apply to a login and what leads up to it.
    fn counted<'a>(
        &mut self,
        id: ConnectionId,
        frame: &'a Bytes,
    ) -> Option<((ApiKey, i16), &'a str)> {
        let (header, body) = RequestHeader::decode(frame).ok()?;
        let (row, version) = (crate::api::find(header.api_key)?, header.api_version);
        let is_served = (row.min_version..=row.max_version).contains(&version);
        let is_login = matches!(
            row.key,
            ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
        );
        let listener = self.connections.get(id)?.client.listener;
        let is_tunnel = self.connections.get(id).is_some_and(|it| it.is_introduced);
        let is_own = self.connections.get(id)?.client.principal.is_of_node();
        if !is_served || is_login || is_tunnel || is_own || self.is_for_brokers(listener) {
            return None;
        }
        let is_of_follower = || {
            row.key == ApiKey::Fetch
                && FetchRequest::decode(&body, version).is_ok_and(|it| it.is_from_follower())
        };
        let is_of_node = self.is_from_broker(id) && (is_call(&header) || is_of_follower());
        (!is_of_node).then_some(((row.key, version), header.client_id.unwrap_or_default()))
    }

    /// The most bytes that one Fetch of the connection may bring: those of all windows.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a burst is positive, and the cast saturates"
    )]
    pub(super) fn fetch_allowance(&mut self, id: ConnectionId) -> usize {
        let key = Key::ConsumerByteRate;
        let windows = windows(&self.env.view, key);
        let meter = self.connections.get(id).and_then(|it| it.meter.as_ref());
        let limit = meter.and_then(|meter| meter.limit(key));
        limit.map_or(usize::MAX, |limit| limit.burst(windows) as usize)
    }

    /// Counts the batches of a consumer's Fetch. Returns `false` if they must stay, because the account is in debt already.
    #[cold]
    pub(super) fn count_fetched(
        &mut self,
        now: Now,
        ticket: Ticket,
        version: i16,
        bytes: usize,
    ) -> bool {
        let counted = self.tally(now, ticket.connection, Key::ConsumerByteRate, |tally| {
            let may_leave = tally.delay(0.0).is_zero();
            if may_leave {
                tally.add(bytes as f64);
            }
            (may_leave, tally.impose(0.0))
        });
        let (may_leave, delay) = counted.unwrap_or((true, Duration::ZERO));
        self.throttle(now, ticket, (ApiKey::Fetch, version), delay);
        may_leave
    }

    /// Whether the connection has fetched more than its quota allows.
    pub(super) fn is_in_debt(&mut self, now: Now, id: ConnectionId) -> bool {
        let is_late = |tally: &mut Tally<'_>| !tally.delay(0.0).is_zero();
        self.throttles.is_on && self.tally(now, id, Key::ConsumerByteRate, is_late) == Some(true)
    }

    /// Counts the batches of a ShareFetch. They are locked for the member, so they leave in any case.
    #[cold]
    pub(super) fn count_lent(&mut self, now: Now, ticket: Ticket, version: i16, bytes: usize) {
        let delay = self.tally(now, ticket.connection, Key::ConsumerByteRate, |tally| {
            tally.add(bytes as f64);
            tally.impose(0.0)
        });
        let api = (ApiKey::ShareFetch, version);
        self.throttle(now, ticket, api, delay.unwrap_or_default());
    }

    /// Counts a reply that other nodes have made, if it has records. An account in debt gets a Fetch without partitions
    /// instead, as from Kafka.
    #[cold]
    pub(super) fn count_forwarded(
        &mut self,
        now: Now,
        ticket: Ticket,
        correlation_id: i32,
        reply: &mut Bytes,
    ) {
        let meter = self.meter(ticket.connection);
        let api = meter.and_then(|it| it.api_of(ticket.request));
        if let Some((ApiKey::ShareFetch, version)) = api {
            self.count_lent(now, ticket, version, reply.len());
        } else if let Some((ApiKey::Fetch, version)) = api
            && !self.count_fetched(now, ticket, version, reply.len())
        {
            *reply = super::fetch::empty_reply(correlation_id, version);
        }
    }

    /// Counts a connection that was just accepted, before any handshake. If its address has made too many, this returns until
    /// when it is to be held, for [`Frontend::turn_away`].
    pub fn count_connection(&mut self, now: Now, client: &Client) -> Option<Mono> {
        let quotas = self.env.view.image.quotas();
        if !quotas.has(Key::ConnectionCreationRate) || self.is_dedicated(client.listener) {
            return None;
        }
        let limit = quotas.of_address(client.host.parse().ok()?)?;
        let delay = with_tally(
            &mut self.throttles.counts,
            &self.env.view,
            now,
            &limit,
            |it| {
                let delay = it.impose(1.0);
                if delay.is_zero() {
                    it.add(1.0);
                }
                delay
            },
        );
        (!delay.is_zero()).then(|| now.mono + delay)
    }

    /// Never accepts a request of a new connection, and closes it at `until`. The wait slows its client down.
    pub fn turn_away(&mut self, id: ConnectionId, until: Mono) {
        if let Some(connection) = self.connections.get(id) {
            connection.meter.get_or_insert_default().is_refused = true;
            // Nothing lowers it, so that no frame is ever handled.
            connection.barrier = true;
            self.pause(id, until);
        }
    }

    /// Takes the quotas of a view that is about to replace this frontend's. Whoever has another limit now starts afresh.
    pub(super) fn follow_quotas(&mut self, view: &ClusterView) {
        let quotas = view.image.quotas();
        if Arc::ptr_eq(quotas, self.env.view.image.quotas()) {
            return;
        }
        self.throttles.is_on = !quotas.is_empty();
        let mut resumed = Vec::new();
        for connection in self.connections.iter_mut() {
            let next = connection.next();
            let meter = connection.meter.as_mut();
            let Some(meter) = meter else { continue };
            meter.unmark(next);
            if meter.look_up(quotas)
                && let Some(until) = meter.paused_until.take()
            {
                self.throttles.pauses.remove(&(until, connection.id));
                resumed.push(connection.id);
            }
        }
        for id in resumed {
            self.connections.look_at(id);
        }
    }

    /// Ends the pauses that are over.
    pub(super) fn end_pauses(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        while self.throttles.deadline().is_some_and(|at| at <= now.mono)
            && let Some((_, id)) = self.throttles.pauses.pop_first()
        {
            let meter = self.meter(id).expect("a pause ends with its connection");
            if meter.is_refused {
                out.push(FrontendOutput::Close(id, CloseReason::ConnectionRate));
            } else {
                meter.paused_until = None;
                self.connections.look_at(id);
            }
        }
    }

    /// Has the reply to a request name the delay, and does not read its connection for that time.
    fn throttle(&mut self, now: Now, ticket: Ticket, api: (ApiKey, i16), delay: Duration) {
        if !delay.is_zero()
            && let Some(meter) = self.meter(ticket.connection)
        {
            meter.mark(ticket.request, api, delay);
            if !mutant!(DelayNotEnforced) {
                self.pause(ticket.connection, now.mono + delay);
            }
        }
    }

    fn pause(&mut self, id: ConnectionId, until: Mono) {
        let meter = self.meter(id).expect("who is counted has a meter");
        let before = meter.paused_until;
        let until = *meter
            .paused_until
            .insert(until.max(before.unwrap_or(until)));
        if let Some(before) = before {
            self.throttles.pauses.remove(&(before, id));
        }
        self.throttles.pauses.insert((until, id));
    }

    /// Acts on the account of a connection; `None` if it has no such quota.
    fn tally<T>(
        &mut self,
        now: Now,
        id: ConnectionId,
        key: Key,
        act: impl FnOnce(&mut Tally<'_>) -> T,
    ) -> Option<T> {
        let connection = self.connections.get(id)?;
        let limit = connection.meter.as_ref()?.limit(key)?;
        let counts = &mut self.throttles.counts;
        Some(with_tally(counts, &self.env.view, now, limit, act))
    }

    fn meter(&mut self, id: ConnectionId) -> Option<&mut Meter> {
        self.connections.get(id)?.meter.as_deref_mut()
    }

    fn is_for_brokers(&self, listener: usize) -> bool {
        let identity = &self.env.config.identity;
        let used = identity.listener(listener);
        identity.nodes > 1 && used.is_some_and(|used| used.listener == BROKER_LISTENER)
    }

    /// Whether a listener is set apart for nodes, and clients have another one.
    fn is_dedicated(&self, listener: usize) -> bool {
        let (identity, settings) = (&self.env.config.identity, &self.env.view.static_broker);
        let is_set_apart = identity.nodes > 1
            && identity.listeners.len() > 1
            && settings.contains_key("inter.broker.listener.name");
        let used = identity.listener(listener).filter(|_| is_set_apart);
        used.is_some_and(|it| it.listener == self.env.tunnel_listener())
            || self.is_for_brokers(listener)
    }
}

fn with_tally<T>(
    counts: &mut Counts,
    view: &ClusterView,
    now: Now,
    limit: &Limit,
    act: impl FnOnce(&mut Tally<'_>) -> T,
) -> T {
    let (mut act, mut result) = (Some(act), None);
    let mut once = |ledger: &mut Ledger| {
        let mut tally = Tally {
            ledger,
            now: now.mono,
            limit,
            windows: windows(view, limit.account().key()),
        };
        result = act.take().map(|act| act(&mut tally));
    };
    match counts {
        Counts::Own(ledger) => once(ledger),
        Counts::Shared(shared) => shared.lend(&mut once),
    }
    result.expect("the ledger is lent once")
}

fn windows(view: &ClusterView, key: Key) -> Windows {
    let network = &view.broker.network;
    let (count, seconds) = if key == Key::ControllerMutationRate {
        network.controller_quota_windows
    } else {
        network.quota_windows
    };
    Windows { count, seconds }
}
