//! Runs the queries of the search port. Each is a client of its own cluster, and makes way for producers.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use chronik_client::{BrokerAddress, CliError, Client, ClusterLogs, Login, Route};
use chronik_metrics::JournalCounters;
use chronik_runtime::clock::Clock;
use chronik_search::elastic::{self, Answer, Host, Request};
use chronik_settings::ServerConfig;

use crate::hub::Hub;
use crate::inside::{Asker, Inside};
use crate::memory::{Kind, Memory};

/// A node that takes longer for one request counts as silent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// What a query holds with records of a usual size: a read, hits that wait, and a page.
pub(crate) const QUERY_BYTES: usize = 8 << 20;
/// A query never rests during this time.
const FREE_RUN: Duration = Duration::from_millis(100);
/// While this node writes, a query rests so many times as long as it has worked.
const REST_FACTOR: u32 = 3;
/// A read that took longer has waited, not worked.
const LONGEST_REST: Duration = Duration::from_millis(200);

/// What every query needs.
#[derive(Debug)]
pub(crate) struct Queries {
    /// Where this node reaches itself.
    own: BrokerAddress,
    route: Route,
    inside: Option<Inside>,
    clock: Clock,
    memory: Arc<Memory>,
    journal: Arc<JournalCounters>,
}

/// The time of one query.
pub(crate) struct Pace<'a> {
    clock: Clock,
    journal: &'a JournalCounters,
    is_wanted: &'a dyn Fn() -> bool,
    began: Instant,
    rested_at: Instant,
    /// What the journal had written before that rest.
    committed_bytes: u64,
}

impl Queries {
    /// In a cluster where nothing is protected the queries use the listener for brokers, whose addresses every node reaches.
    pub(crate) fn new(
        config: &ServerConfig,
        hub: &Arc<Hub>,
        journal: Arc<JournalCounters>,
    ) -> Self {
        let port = config
            .search
            .as_ref()
            .filter(|_| Inside::is_protected(config));
        let inside = port.map(|port| Inside::new(config, hub, port.is_loopback()));
        let (index, route) = match config.cluster.as_ref().filter(|_| inside.is_none()) {
            Some(cluster) => (cluster.broker_listener.unwrap_or(0), Route::Leader),
            None => (0, Route::Bootstrap),
        };
        let listener = config.listeners.get(index);
        let bind = &listener.expect("a node that searches is a broker").bind;
        let host = if bind.is_wildcard() {
            "localhost"
        } else {
            &bind.host
        };
        Self {
            own: BrokerAddress {
                host: host.to_owned(),
                port: bind.port,
            },
            route,
            inside,
            clock: hub.clock,
            memory: Arc::clone(&hub.memory),
            journal,
        }
    }

    /// Blocks until the request is answered, or until `is_wanted` is false.
    pub(super) fn answer(
        &self,
        request: &Request,
        asker: &Asker,
        is_wanted: &dyn Fn() -> bool,
    ) -> Answer {
        let _lease = self.memory.take(Kind::Searches, QUERY_BYTES);
        let mut client = match self.client(asker) {
            Ok(client) => client,
            Err(reason) => return Answer::error(401, "security_exception", &reason),
        };
        let mut logs = ClusterLogs::new(&mut client, self.route);
        let mut pace = Pace::new(self.clock, &self.journal, is_wanted);
        elastic::answer(request, &mut logs, &mut pace)
    }

    /// # Errors
    /// Why the asker is not let in.
    fn client(&self, asker: &Asker) -> Result<Client, String> {
        let login = self.inside.as_ref().map(|it| it.login(asker)).transpose()?;
        let has_credentials = login.as_ref().is_some_and(|it| !Login::is_plain(it));
        let client = Client::for_brokers(vec![self.own.clone()], REQUEST_TIMEOUT);
        let mut client = client.with_login(login.unwrap_or_default());
        // Any other failure comes again in the query, which has the words for it.
        if has_credentials && let Err(CliError::Login { why, .. }) = client.nodes() {
            return Err(why.replace(" in --command-config", ""));
        }
        Ok(client)
    }
}

impl<'a> Pace<'a> {
    pub(crate) fn new(
        clock: Clock,
        journal: &'a JournalCounters,
        is_wanted: &'a dyn Fn() -> bool,
    ) -> Self {
        Self {
            clock,
            journal,
            is_wanted,
            began: Instant::now(),
            rested_at: Instant::now(),
            committed_bytes: journal.committed_bytes(),
        }
    }
}

impl Host for Pace<'_> {
    fn now_ms(&self) -> i64 {
        self.clock.now().wall_ms
    }

    fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    fn pace(&mut self) -> bool {
        let committed_bytes = self.journal.committed_bytes();
        let before = std::mem::replace(&mut self.committed_bytes, committed_bytes);
        if committed_bytes != before && self.elapsed() > FREE_RUN {
            thread::sleep((self.rested_at.elapsed() * REST_FACTOR).min(LONGEST_REST));
        }
        self.rested_at = Instant::now();
        (self.is_wanted)()
    }
}
