//! What a host sets up and asks between steps, for authentication, quotas, client metrics and forwarding.

use std::sync::Arc;
use std::time::Duration;

use chronik_messages::{Client, ConnectionId};
use chronik_model::{Mono, Now};
use chronik_security::sasl::KeySet;
use chronik_telemetry::Traffic;

use crate::{Frontend, LoginRules, Logins, SharedClients, SharedLedger};

impl Frontend {
    /// Has the clients of some listeners log in. Each of these has its rules, and the keys of its issuer of bearer
    /// tokens. `seed` comes from the operating system.
    #[must_use]
    pub fn with_logins(
        mut self,
        listeners: Vec<Option<(Arc<LoginRules>, Arc<KeySet>)>>,
        seed: [u8; 32],
    ) -> Self {
        assert_eq!(
            listeners.len(),
            self.env.config.identity.listeners.len(),
            "each listener has SASL or has not"
        );
        assert!(
            self.connections.iter_mut().next().is_none(),
            "somebody is in already"
        );
        let token_key = crate::api::tokens::key(&self.env.view);
        self.logins = Logins::new(listeners, token_key, seed);
        self
    }

    /// The largest frame in bytes that a client may send before its login, if it has to log in.
    #[must_use]
    pub fn max_bytes_before_login(&self, client: &Client) -> Option<u32> {
        Some(self.logins.rules(client)?.max_frame_bytes)
    }

    /// Keeps client metrics in the store of the whole broker from now on.
    pub fn share_clients(&mut self, store: Arc<dyn SharedClients>) {
        self.telemetry.share_store(store);
    }

    /// Where the host is to count the bytes of a connection, for its user.
    #[must_use]
    pub fn traffic(&self, id: ConnectionId) -> Option<Arc<Traffic>> {
        self.connections.peek(id).map(|it| Arc::clone(&it.traffic))
    }

    /// Counts in the ledger of the whole broker from now on. A frontend that is alone needs none.
    pub fn share_ledger(&mut self, ledger: Arc<dyn SharedLedger>) {
        self.throttles.share_ledger(ledger);
    }

    /// Whether the host is to measure the time that it works for each connection, for [`Frontend::spent`].
    #[must_use]
    #[inline]
    pub fn wants_times(&self) -> bool {
        self.throttles.limits_time()
    }

    /// The host has worked for a connection. The next request of its account waits if that was too much.
    pub fn spent(&mut self, now: Now, id: ConnectionId, time: Duration) {
        if let Some(connection) = self.connections.get(id) {
            self.throttles.count_time(now, connection, time);
        }
    }

    /// Whether a quota keeps the connection from being read.
    pub fn is_throttled(&mut self, id: ConnectionId) -> bool {
        let meter = self.connections.get(id).and_then(|it| it.meter.as_ref());
        meter.is_some_and(|meter| meter.is_paused())
    }

    /// Whether a connection whose client has hung up is to be closed unread, because its pause lasts beyond a window.
    /// A producer with `acks=0` is read to its end: it takes what it has sent for delivered.
    pub fn is_not_worth_its_pause(&mut self, now: Now, id: ConnectionId) -> bool {
        let connection = self.connections.get(id);
        connection.is_some_and(|it| self.throttles.has_long_pause(now, it))
    }

    /// Counts a connection that was just accepted, before any handshake. If its address has made too many, this returns until
    /// when it is to be held, for [`Frontend::turn_away`].
    pub fn count_connection(&mut self, now: Now, client: &Client) -> Option<Mono> {
        self.throttles.count_connection(now, &self.env, client)
    }

    /// Never accepts a request of a new connection, and closes it at `until`. The wait slows its client down.
    pub fn turn_away(&mut self, id: ConnectionId, until: Mono) {
        if let Some(connection) = self.connections.get(id) {
            self.throttles.turn_away(connection, until);
        }
    }

    /// Whether requests of the connection may be forwarded.
    pub fn forwards(&mut self, id: ConnectionId) -> bool {
        self.connections
            .get(id)
            .is_some_and(|connection| connection.uses_tunnels())
    }
}
