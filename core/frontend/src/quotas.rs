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
use chronik_messages::{Client, ClusterView, ConnectionId};
use chronik_model::{Mono, Now, mutant};
use chronik_protocol::calls::is_call;
use chronik_protocol::fetch::FetchRequest;
use chronik_protocol::{ApiKey, RequestHeader};
use chronik_security::quotas::{Key, Ledger, Limit, Quotas, Windows};

use super::{BROKER_LISTENER, CloseReason, Connection, Connections, Environment, FrontendOutput};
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
    quotas: Arc<Quotas>,
    /// The windows of all quotas but `controller_mutation_rate`.
    windows: Windows,
    /// The windows of `controller_mutation_rate`.
    mutation_windows: Windows,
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
            quotas: Arc::clone(view.image.quotas()),
            windows: windows(view.broker.network.quota_windows),
            mutation_windows: windows(view.broker.network.controller_quota_windows),
            counts: Counts::Own(Ledger::default()),
            pauses: BTreeSet::new(),
        }
    }

    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.pauses.first().map(|(until, _)| *until)
    }

    /// Forgets a connection that is closed.
    pub(super) fn leave(&mut self, connection: &Connection) {
        if let Some(until) = connection.meter.as_ref().and_then(|it| it.paused_until) {
            self.pauses.remove(&(until, connection.id));
        }
    }

    /// Counts in the ledger of the whole broker from now on.
    pub(super) fn share_ledger(&mut self, ledger: Arc<dyn SharedLedger>) {
        if !mutant!(QuotaPerFrontend) {
            self.counts = Counts::Shared(ledger);
        }
    }

    /// Whether there is a quota for [`Self::count_time`].
    #[inline]
    pub(super) fn limits_time(&self) -> bool {
        self.is_on && self.quotas.has(Key::RequestPercentage)
    }

    /// Counts time that the host has worked for a connection.
    pub(super) fn count_time(&mut self, now: Now, connection: &Connection, time: Duration) {
        let key = Key::RequestPercentage;
        self.tally(now, connection, key, |tally| tally.add(time.as_secs_f64()));
    }

    /// Whether the connection is paused beyond a window, and its last request was one that gets a reply.
    pub(super) fn has_long_pause(&self, now: Now, connection: &Connection) -> bool {
        let soon = now.mono + Duration::from_secs(self.windows.seconds.into());
        connection.meter.as_ref().is_some_and(|meter| {
            // A request without a reply leaves its number to the next one.
            let is_answered = meter.api_of(connection.next()).is_none();
            is_answered && meter.paused_until.is_some_and(|until| until > soon)
        })
    }

    /// Counts a request that is about to be handled, and pauses its connection if a quota is used up.
    #[cold]
    pub(super) fn count_request(
        &mut self,
        now: Now,
        env: &Environment,
        connection: &mut Connection,
        frame: &Bytes,
    ) {
        let (request, counted) = (connection.next(), counted(env, connection, frame));
        let meter = connection.meter.get_or_insert_default();
        meter.unmark(request);
        let Some((api, client_id)) = counted else {
            return meter.begin_exempt();
        };
        let names = (&*connection.client.principal.name, client_id);
        meter.begin(request, api, &self.quotas, names);
        let mut delay = self.tally(now, connection, Key::RequestPercentage, |it| it.impose(0.0));
        if api.0 == ApiKey::Produce {
            let for_bytes = self.tally(now, connection, Key::ProducerByteRate, |tally| {
                tally.add(frame.len() as f64);
                tally.impose(0.0)
            });
            delay = delay.max(for_bytes);
        }
        self.throttle(now, connection, request, api, delay.unwrap_or_default());
    }

    /// The most bytes that one Fetch of the connection may bring: those of all windows.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a burst is positive, and the cast saturates"
    )]
    #[inline]
    pub(super) fn fetch_allowance(&self, connection: &Connection) -> usize {
        let meter = connection.meter.as_ref();
        let limit = meter.and_then(|meter| meter.limit(Key::ConsumerByteRate));
        limit.map_or(usize::MAX, |limit| limit.burst(self.windows) as usize)
    }

    /// Counts the batches of a consumer's Fetch. Returns `false` if they must stay, because the account is in debt already.
    #[cold]
    pub(super) fn count_fetched(
        &mut self,
        now: Now,
        connection: &mut Connection,
        request: u64,
        version: i16,
        bytes: usize,
    ) -> bool {
        let counted = self.tally(now, connection, Key::ConsumerByteRate, |tally| {
            let may_leave = tally.delay(0.0).is_zero();
            if may_leave {
                tally.add(bytes as f64);
            }
            (may_leave, tally.impose(0.0))
        });
        let (may_leave, delay) = counted.unwrap_or((true, Duration::ZERO));
        self.throttle(now, connection, request, (ApiKey::Fetch, version), delay);
        may_leave
    }

    /// Whether the connection has fetched more than its quota allows.
    pub(super) fn is_in_debt(&mut self, now: Now, connection: &Connection) -> bool {
        let is_late = |tally: &mut Tally<'_>| !tally.delay(0.0).is_zero();
        self.is_on && self.tally(now, connection, Key::ConsumerByteRate, is_late) == Some(true)
    }

    /// Counts the batches of a ShareFetch. They are locked for the member, so they leave in any case.
    #[cold]
    pub(super) fn count_lent(
        &mut self,
        now: Now,
        connection: &mut Connection,
        request: u64,
        version: i16,
        bytes: usize,
    ) {
        let delay = self.tally(now, connection, Key::ConsumerByteRate, |tally| {
            tally.add(bytes as f64);
            tally.impose(0.0)
        });
        let api = (ApiKey::ShareFetch, version);
        self.throttle(now, connection, request, api, delay.unwrap_or_default());
    }

    /// Counts a reply that other nodes have made, if it has records. An account in debt gets a Fetch without partitions
    /// instead, as from Kafka.
    #[cold]
    pub(super) fn count_forwarded(
        &mut self,
        now: Now,
        connection: &mut Connection,
        request: u64,
        correlation_id: i32,
        reply: &mut Bytes,
    ) {
        let meter = connection.meter.as_ref();
        let api = meter.and_then(|it| it.api_of(request));
        if let Some((ApiKey::ShareFetch, version)) = api {
            self.count_lent(now, connection, request, version, reply.len());
        } else if let Some((ApiKey::Fetch, version)) = api
            && !self.count_fetched(now, connection, request, version, reply.len())
        {
            *reply = super::fetch::empty_reply(correlation_id, version);
        }
    }

    /// Counts a new connection. Returns until when it is to be held, if its address has made too many.
    pub(super) fn count_connection(
        &mut self,
        now: Now,
        env: &Environment,
        client: &Client,
    ) -> Option<Mono> {
        let quotas = &self.quotas;
        if !quotas.has(Key::ConnectionCreationRate) || is_dedicated(env, client.listener) {
            return None;
        }
        let limit = quotas.of_address(client.host.parse().ok()?)?;
        let delay = self.with_account(now, &limit, |it| {
            let delay = it.impose(1.0);
            if delay.is_zero() {
                it.add(1.0);
            }
            delay
        });
        (!delay.is_zero()).then(|| now.mono + delay)
    }

    /// Never accepts a request of a new connection, and closes it at `until`.
    pub(super) fn turn_away(&mut self, connection: &mut Connection, until: Mono) {
        let meter = connection.meter.get_or_insert_default();
        meter.is_refused = true;
        // Nothing lowers it, so that no frame is ever handled.
        connection.barrier = true;
        self.pause(connection.id, meter, until);
    }

    /// Takes the quotas of a new view. Whoever has another limit now starts afresh.
    pub(super) fn apply_view(&mut self, view: &ClusterView, connections: &mut Connections) {
        self.windows = windows(view.broker.network.quota_windows);
        self.mutation_windows = windows(view.broker.network.controller_quota_windows);
        let quotas = view.image.quotas();
        if Arc::ptr_eq(quotas, &self.quotas) {
            return;
        }
        self.quotas = Arc::clone(quotas);
        self.is_on = !quotas.is_empty();
        let mut resumed = Vec::new();
        for connection in connections.iter_mut() {
            let next = connection.next();
            let meter = connection.meter.as_mut();
            let Some(meter) = meter else { continue };
            meter.unmark(next);
            if meter.look_up(quotas)
                && let Some(until) = meter.paused_until.take()
            {
                self.pauses.remove(&(until, connection.id));
                resumed.push(connection.id);
            }
        }
        for id in resumed {
            connections.look_at(id);
        }
    }

    /// Ends the pauses that are over.
    pub(super) fn tick(
        &mut self,
        now: Now,
        connections: &mut Connections,
        out: &mut Vec<FrontendOutput>,
    ) {
        while self.deadline().is_some_and(|at| at <= now.mono)
            && let Some((_, id)) = self.pauses.pop_first()
        {
            let connection = connections
                .get(id)
                .expect("a pause ends with its connection");
            connection.socket_wait.end_throttle();
            let meter = connection.meter.as_mut().expect("it has paused it");
            if meter.is_refused {
                out.push(FrontendOutput::Close(id, CloseReason::ConnectionRate));
            } else {
                meter.paused_until = None;
                connections.look_at(id);
            }
        }
    }

    /// Has the reply to a request name the delay, and does not read its connection for that time.
    fn throttle(
        &mut self,
        now: Now,
        connection: &mut Connection,
        request: u64,
        api: (ApiKey, i16),
        delay: Duration,
    ) {
        if !delay.is_zero()
            && let Some(meter) = &mut connection.meter
        {
            meter.mark(request, api, delay);
            if !mutant!(DelayNotEnforced) {
                self.pause(connection.id, meter, now.mono + delay);
            }
        }
    }

    fn pause(&mut self, id: ConnectionId, meter: &mut Meter, until: Mono) {
        let before = meter.paused_until;
        let until = *meter
            .paused_until
            .insert(until.max(before.unwrap_or(until)));
        if let Some(before) = before {
            self.pauses.remove(&(before, id));
        }
        self.pauses.insert((until, id));
    }

    /// Acts on the account of a connection; `None` if it has no such quota.
    fn tally<T>(
        &mut self,
        now: Now,
        connection: &Connection,
        key: Key,
        act: impl FnOnce(&mut Tally<'_>) -> T,
    ) -> Option<T> {
        let limit = connection.meter.as_ref()?.limit(key)?;
        Some(self.with_account(now, limit, act))
    }

    fn with_account<T>(
        &mut self,
        now: Now,
        limit: &Limit,
        act: impl FnOnce(&mut Tally<'_>) -> T,
    ) -> T {
        let windows = if limit.account().key() == Key::ControllerMutationRate {
            self.mutation_windows
        } else {
            self.windows
        };
        let (mut act, mut result) = (Some(act), None);
        let mut once = |ledger: &mut Ledger| {
            let mut tally = Tally {
                ledger,
                now: now.mono,
                limit,
                windows,
            };
            result = act.take().map(|act| act(&mut tally));
        };
        match &mut self.counts {
            Counts::Own(ledger) => once(ledger),
            Counts::Shared(shared) => shared.lend(&mut once),
        }
        result.expect("the ledger is lent once")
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

/// API, version and client id of a request that quotas apply to. They do not apply to a login and what leads up to it.
fn counted<'a>(
    env: &Environment,
    connection: &Connection,
    frame: &'a Bytes,
) -> Option<((ApiKey, i16), &'a str)> {
    let (header, body) = RequestHeader::decode(frame).ok()?;
    let (row, version) = (crate::api::find(header.api_key)?, header.api_version);
    let is_served = (row.min_version..=row.max_version).contains(&version);
    let is_login = matches!(
        row.key,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    );
    let client = &connection.client;
    let (is_tunnel, is_own) = (connection.is_introduced, client.principal.is_of_node());
    if !is_served || is_login || is_tunnel || is_own || is_for_brokers(env, client.listener) {
        return None;
    }
    let is_of_follower = || {
        row.key == ApiKey::Fetch
            && FetchRequest::decode(&body, version).is_ok_and(|it| it.is_from_follower())
    };
    let is_of_node = env.may_be_broker(client) && (is_call(&header) || is_of_follower());
    (!is_of_node).then_some(((row.key, version), header.client_id.unwrap_or_default()))
}

pub(super) fn is_for_brokers(env: &Environment, listener: usize) -> bool {
    let identity = &env.config.identity;
    let used = identity.listener(listener);
    identity.nodes > 1 && used.is_some_and(|used| used.listener == BROKER_LISTENER)
}

/// Whether a listener is set apart for nodes, and clients have another one.
fn is_dedicated(env: &Environment, listener: usize) -> bool {
    let (identity, settings) = (&env.config.identity, &env.view.static_broker);
    let is_set_apart = identity.nodes > 1
        && identity.listeners.len() > 1
        && settings.contains_key("inter.broker.listener.name");
    let used = identity.listener(listener).filter(|_| is_set_apart);
    used.is_some_and(|it| it.listener == env.tunnel_listener()) || is_for_brokers(env, listener)
}

const fn windows((count, seconds): (u32, u32)) -> Windows {
    Windows { count, seconds }
}
