//! Runs the queries of the search port. Each is a client of its own cluster, and makes way for producers.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::{BrokerAddress, Client, ClientError, Login};
use chronik_http::{Inside, Node, Problem, Visit};
use chronik_runtime::clock::Clock;
use chronik_search::elastic::{self, Answer, Host, Request};
use chronik_search_client::{ClusterLogs, Route};
use chronik_settings::{HostPort, ServerConfig};

/// A node that takes longer for one request counts as silent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// What every query needs.
#[derive(Debug)]
pub(crate) struct Queries {
    /// Where this node reaches itself.
    own: BrokerAddress,
    route: Route,
    inside: Option<Inside>,
    clock: Clock,
}

/// The time of one query.
struct Pace<'a> {
    clock: Clock,
    visit: &'a mut Visit,
}

impl Queries {
    /// In a cluster where nothing is protected the queries use the listener for brokers, whose addresses every node reaches.
    pub(crate) fn new(config: &ServerConfig, node: &Arc<dyn Node>, port: &HostPort) -> Self {
        let inside =
            Inside::is_protected(config).then(|| Inside::new(config, node, port.is_loopback()));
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
            clock: node.clock(),
        }
    }

    /// Blocks until the request is answered, or until the caller has gone.
    pub(super) fn answer(&self, request: &Request, visit: &mut Visit) -> Result<Answer, Problem> {
        let mut client = self.client(visit).map_err(|why| Problem::new(401, why))?;
        let mut logs = ClusterLogs::new(&mut client, self.route);
        let clock = self.clock;
        Ok(elastic::answer(
            request,
            &mut logs,
            &mut Pace { clock, visit },
        ))
    }

    /// # Errors
    /// Why the caller is not let in.
    fn client(&self, visit: &Visit) -> Result<Client, String> {
        let login = self.inside.as_ref().map(|it| it.login(visit)).transpose()?;
        let has_credentials = login.as_ref().is_some_and(|it| !Login::is_plain(it));
        let client = Client::for_brokers(vec![self.own.clone()], REQUEST_TIMEOUT);
        let mut client = client.with_login(login.unwrap_or_default());
        // Any other failure comes again in the query, which has the words for it.
        if has_credentials && let Err(ClientError::Login { why, .. }) = client.nodes() {
            return Err(why.replace(" in --command-config", ""));
        }
        Ok(client)
    }
}

impl Host for Pace<'_> {
    fn now_ms(&self) -> i64 {
        self.clock.now().wall_ms
    }

    fn elapsed(&self) -> Duration {
        self.visit.elapsed()
    }

    fn pace(&mut self) -> bool {
        self.visit.pace()
    }
}
