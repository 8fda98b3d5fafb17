//! Kafka clients that are kept for the next request of their caller, who so logs in once and stays throttled.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chronik_client::{BrokerAddress, Client, Login};
use chronik_http::{HttpCaller, Inside, Node, Visit};
use chronik_model::Principal;
use chronik_runtime::sync::lock;
use chronik_settings::{HostPort, ServerConfig};

use crate::recent::Recent;
use crate::refusal::{Done, NOT_LOGGED_IN, Refusal};

/// Of one request to the node, and of the attempts of most operations.
const TIMEOUT: Duration = Duration::from_secs(15);
const KEPT: usize = 64;
/// A login counts for so long. Then a password that was changed no longer works.
const LOGIN_LASTS: Duration = Duration::from_secs(60);
/// What quotas and the lists of members call these clients.
const CLIENT_ID: &str = "chronik-rest";

#[derive(Debug)]
pub(crate) struct Sessions {
    inside: Inside,
    /// The one that was used last is at the back.
    kept: Mutex<VecDeque<Session>>,
}

#[derive(Debug)]
struct Session {
    caller: HttpCaller,
    client: Client,
    recent: Recent,
    logged_in: Instant,
}

impl Sessions {
    pub(crate) fn new(node: &Arc<dyn Node>, config: &ServerConfig, port: &HostPort) -> Self {
        Self {
            inside: Inside::new(config, node, port.is_loopback()),
            kept: Mutex::default(),
        }
    }

    /// Runs `work` with a client whose login the node has accepted.
    pub(crate) fn with<T>(
        &self,
        visit: &Visit,
        work: impl FnOnce(&mut Client, &mut Recent) -> Done<T>,
    ) -> Done<T> {
        let mut session = self.take(visit)?;
        let done = work(&mut session.client, &mut session.recent);
        if !done.as_ref().is_err_and(|it| it.code == NOT_LOGGED_IN) {
            let mut kept = lock(&self.kept);
            if kept.len() == KEPT {
                kept.pop_front();
            }
            kept.push_back(session);
        }
        done
    }

    /// Of a caller within [`Self::with`].
    pub(crate) fn principal(&self, visit: &Visit) -> Done<Principal> {
        let principal = self.inside.claimed_principal(visit.caller());
        principal.ok_or_else(|| Refusal::new(NOT_LOGGED_IN, "the credentials name no user"))
    }

    fn take(&self, visit: &Visit) -> Done<Session> {
        let mut kept = lock(&self.kept);
        kept.retain(|it| it.logged_in.elapsed() < LOGIN_LASTS);
        let found = kept.iter().rposition(|it| it.caller == *visit.caller());
        if let Some(session) = found.and_then(|at| kept.remove(at)) {
            return Ok(session);
        }
        drop(kept);
        let login = self.inside.login(visit);
        let mut client = client(login.map_err(|why| Refusal::new(NOT_LOGGED_IN, why))?);
        // Some requests ask the node nothing, and need a login all the same.
        client.nodes()?;
        Ok(Session {
            caller: visit.caller().clone(),
            client,
            recent: Recent::default(),
            logged_in: Instant::now(),
        })
    }
}

/// A client within the process. It connects when it is first asked for something.
pub(crate) fn client(login: Login) -> Client {
    let host = "this-node".to_owned();
    Client::for_brokers(vec![BrokerAddress { host, port: 0 }], TIMEOUT)
        .with_login(login.named(CLIENT_ID))
}
