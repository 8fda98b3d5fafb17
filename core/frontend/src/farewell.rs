//! A frontend's part in the stop of a cluster node: it says whether clients still ask, and closes their connections between
//! two requests. The directory decides when (`core/node/src/directory/farewell.rs`).

use std::collections::BTreeSet;

use chronik_messages::{Client, Clients, ConnectionId, DirectoryInput, FrontendInput};
use chronik_model::{IntoBTree, Mono, Now};

use super::{BROKER_LISTENER, CloseReason, Connection, Connections, Environment, FrontendOutput};

/// Clients count as quiet after this time without a request. The steps of one call of a library are closer together.
const QUIET_MS: i64 = 1_000;

/// The connections of clients that a stopping node has yet to close.
#[derive(Debug)]
pub(super) struct Farewell {
    /// The open connections of clients.
    open: BTreeSet<ConnectionId>,
    quiet_at: Mono,
    /// Once connections are being closed: those that still wait for a reply.
    to_close: Option<Vec<ConnectionId>>,
    reported: Option<Clients>,
}

impl Farewell {
    pub(super) fn new(now: Now, env: &Environment, connections: &mut Connections) -> Self {
        let connections = connections.iter_mut();
        let of_clients = connections.filter(|it| !it.is_of_node && is_client(env, &it.client));
        Self {
            open: of_clients.map(|connection| connection.id).into_btree(),
            quiet_at: now.mono.plus_ms(QUIET_MS),
            to_close: None,
            reported: None,
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        (self.reported == Some(Clients::Asking)).then_some(self.quiet_at)
    }

    /// From now on each connection is closed behind its last reply. Returns those that are open.
    pub(super) fn dismiss(&mut self) -> Vec<ConnectionId> {
        let open = self.open.iter().copied().collect();
        self.to_close.insert(open).clone()
    }

    /// Notes which clients come, ask and leave.
    #[cold]
    pub(super) fn begin_step(&mut self, now: Now, env: &Environment, input: &FrontendInput) {
        let is_new = matches!(input, FrontendInput::Connected(_, client) if is_client(env, client));
        if let FrontendInput::Closed(id) = input {
            self.open.remove(id);
        } else if let FrontendInput::Connected(id, _) | FrontendInput::Frame(id, _) = input
            && (is_new || self.open.contains(id))
        {
            self.quiet_at = now.mono.plus_ms(QUIET_MS);
            if self.open.insert(*id)
                && let Some(to_close) = &mut self.to_close
            {
                to_close.push(*id);
            }
        }
    }

    /// Closes the connections that have got their last reply, and tells the directory of a change.
    #[cold]
    pub(super) fn end_step(
        &mut self,
        now: Now,
        env: &Environment,
        connections: &Connections,
        out: &mut Vec<FrontendOutput>,
    ) {
        if let Some(to_close) = &mut self.to_close {
            let is_idle = |id: &mut _| connections.peek(*id).is_some_and(Connection::is_idle);
            let idle = to_close.extract_if(.., is_idle);
            out.extend(idle.map(|id| FrontendOutput::Close(id, CloseReason::Stop)));
        }
        // A client may close one connection just before it opens the next.
        let had_clients = !self.open.is_empty() || self.reported == Some(Clients::Asking);
        let clients = if self.to_close.is_some() && self.open.is_empty() {
            Clients::Dismissed
        } else if had_clients && now.mono < self.quiet_at {
            Clients::Asking
        } else {
            Clients::Quiet
        };
        if self.reported.replace(clients) != Some(clients) {
            let report = DirectoryInput::Clients(env.config.id, clients);
            out.push(FrontendOutput::Directory(report));
        }
    }
}

/// Followers keep their connections to a former leader, and need no farewell.
fn is_client(env: &Environment, client: &Client) -> bool {
    let used = env.config.identity.listener(client.listener);
    used.is_some_and(|used| used.listener != BROKER_LISTENER)
}
