//! Client metrics (KIP-714) in a frontend: the session of each connection, and the way to the node's store. That store
//! also counts connections and bytes by user.

use std::fmt;
use std::sync::Arc;

use chronik_messages::{Client, ClusterView};
use chronik_model::config::Teams;
use chronik_model::{ErrorCode, Mono, Now};
use chronik_protocol::Reader;
use chronik_telemetry::{
    Instance, InstanceId, MAX_WORD_BYTES, Push, Session, Store, Subscriptions, Terms, UserSample,
    Who,
};

use super::{Connection, Environment};

/// The one store of a broker with several frontends. The host owns it, and lends it for one operation at a time.
pub trait SharedClients: fmt::Debug + Send + Sync {
    /// Calls `act` once, while nobody else has the store.
    fn lend(&self, act: &mut dyn FnMut(&mut Store));
}

/// What a frontend keeps for client metrics.
#[derive(Debug, Default)]
pub(super) struct Telemetry {
    subscriptions: Subscriptions,
    /// The store of a frontend that is alone.
    own: Store,
    shared: Option<Arc<dyn SharedClients>>,
}

/// What a connection keeps for client metrics.
#[derive(Debug, Default)]
pub(super) struct Reporter {
    /// The name and the version of the library, from ApiVersions.
    software: Option<(String, String)>,
    /// Of the instance that has sent the last request.
    session: Option<Session>,
}

/// What the handler of one request works with.
pub(crate) struct TelemetryContext<'a> {
    pub(crate) now: Mono,
    pub(crate) view: &'a ClusterView,
    telemetry: &'a mut Telemetry,
    client: &'a Client,
    reporter: &'a mut Reporter,
    random: [u8; 16],
}

impl Connection {
    /// `body` is that of an ApiVersions request. Its early versions have none.
    pub(super) fn note_software(&mut self, body: &bytes::Bytes) {
        let mut reader = Reader::new(body, true);
        if let (Ok(name), Ok(version)) = (reader.string(), reader.string())
            && name.len().max(version.len()) <= MAX_WORD_BYTES
        {
            let reporter = self.reporter.get_or_insert_default();
            reporter.software = Some((name.to_owned(), version.to_owned()));
        }
    }
}

impl Telemetry {
    pub(super) fn share_store(&mut self, store: Arc<dyn SharedClients>) {
        self.shared = Some(store);
    }

    /// For one request of this connection.
    pub(super) fn context<'a>(
        &'a mut self,
        now: Now,
        view: &'a ClusterView,
        connection: &'a mut Connection,
        random: [u8; 16],
    ) -> TelemetryContext<'a> {
        TelemetryContext {
            now: now.mono,
            view,
            telemetry: self,
            client: &connection.client,
            reporter: connection.reporter.get_or_insert_default(),
            random,
        }
    }

    /// Counts a connection for the user that it has just become known to be. Nodes are no users.
    pub(super) fn enter(&mut self, now: Now, env: &Environment, connection: &mut Connection) {
        let (client, traffic) = (&connection.client, &connection.traffic);
        if client.principal.is_of_node() || crate::quotas::is_for_brokers(env, client.listener) {
            return;
        }
        let (user, counted) = (&client.principal.name, &mut connection.counted);
        assert!(counted.is_none(), "a connection has one user");
        let groups = client.groups.names();
        self.with_store(|store| {
            *counted = Some(store.users().enter(now.mono, user, groups, traffic))
        });
    }

    /// A new token has changed the groups of a connection, and perhaps the team of its user.
    pub(super) fn follow_groups(&mut self, connection: &Connection) {
        if let Some(counted) = &connection.counted {
            let groups = connection.client.groups.names();
            self.with_store(|store| store.users().set_groups(counted, groups));
        }
    }

    /// Forgets a connection that is closed.
    pub(super) fn leave(&mut self, now: Now, connection: &Connection) {
        if let Some(counted) = &connection.counted {
            self.with_store(|store| store.users().leave(now.mono, counted));
        }
        if let Some(session) = connection
            .reporter
            .as_ref()
            .and_then(|it| it.session.as_ref())
        {
            self.with_store(|store| store.leave(session));
        }
    }

    fn with_store(&mut self, mut act: impl FnMut(&mut Store)) {
        match &self.shared {
            Some(shared) => shared.lend(&mut act),
            None => act(&mut self.own),
        }
    }
}

impl TelemetryContext<'_> {
    /// The terms of an instance, which is a new one if the client has none yet.
    pub(crate) fn ask(
        mut self,
        instance: InstanceId,
        client_id: String,
    ) -> Result<(InstanceId, Terms), ErrorCode> {
        let is_new = instance == InstanceId::NONE;
        let instance = if is_new {
            InstanceId::new(self.random)
        } else {
            instance
        };
        let (who, terms) = self.identify(instance, client_id);
        let session = self
            .reporter
            .session_of(instance, self.random, self.telemetry);
        session.ask(self.now, &terms)?;
        self.telemetry
            .with_store(|store| store.note(self.now, (session, &who), &terms, None));
        Ok((instance, terms))
    }

    /// Takes a push. It is read before the store is locked.
    pub(crate) fn push(
        mut self,
        instance: InstanceId,
        client_id: String,
        push: Push<'_>,
    ) -> Result<(), ErrorCode> {
        if instance.is_reserved() {
            self.telemetry.with_store(Store::note_refusal);
            return Err(ErrorCode::InvalidRequest);
        }
        let (who, terms) = self.identify(instance, client_id);
        let session = self
            .reporter
            .session_of(instance, self.random, self.telemetry);
        let max_bytes = self.view.broker.network.telemetry_max_bytes;
        let read = session.push(self.now, &terms, push, max_bytes);
        let mut reading =
            Some(read.inspect_err(|_| self.telemetry.with_store(Store::note_refusal))?);
        self.telemetry
            .with_store(|store| store.note(self.now, (session, &who), &terms, reading.take()));
        Ok(())
    }

    /// The clients of this node.
    pub(crate) fn instances(&mut self) -> Vec<Instance> {
        let mut instances = Vec::new();
        self.telemetry
            .with_store(|store| instances = store.sample(self.now).0);
        instances
    }

    /// The users of this node.
    pub(crate) fn users(&mut self, teams: &Teams) -> Vec<UserSample> {
        let mut users = Vec::new();
        self.telemetry
            .with_store(|store| users = store.users().sample(teams));
        users
    }

    fn identify(&mut self, instance: InstanceId, client_id: String) -> (Who, Terms) {
        let unknown = || ("unknown".to_owned(), "unknown".to_owned());
        let who = Who {
            instance,
            client_id,
            software: self.reporter.software.clone().unwrap_or_else(unknown),
            principal: self.client.principal.to_string(),
            host: self.client.host.to_string(),
            port: self.client.port,
        };
        let settings: Vec<_> = self.view.image.subscriptions().map(|it| it.1).collect();
        self.telemetry.subscriptions.follow(&settings);
        let terms = self.telemetry.subscriptions.terms(&who);
        (who, terms)
    }
}

impl Reporter {
    /// A connection has one session. That of another instance ends.
    fn session_of(
        &mut self,
        instance: InstanceId,
        token: [u8; 16],
        telemetry: &mut Telemetry,
    ) -> &mut Session {
        if let Some(other) = self.session.take_if(|it| it.instance() != instance) {
            telemetry.with_store(|store| store.leave(&other));
        }
        self.session
            .get_or_insert_with(|| Session::new(instance, token))
    }
}
