//! A frontend's part in the stop of a cluster node: it says whether clients still ask, and closes their connections between
//! two requests. The directory decides when (`core/node/src/directory/farewell.rs`).

use std::collections::BTreeSet;

use chronik_messages::{Client, Clients, ConnectionId, DirectoryInput, FrontendInput};
use chronik_model::{Mono, Now};

use super::{BROKER_LISTENER, CloseReason, Environment, Frontend, FrontendOutput};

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
    pub(super) fn deadline(&self) -> Option<Mono> {
        (self.reported == Some(Clients::Asking)).then_some(self.quiet_at)
    }
}

impl Frontend {
    pub(super) fn linger(&mut self, now: Now) {
        assert!(self.farewell.is_none(), "a node stops once");
        let connections = self.connections.iter_mut();
        let of_clients =
            connections.filter(|it| !it.is_of_node && is_client(&self.env, &it.client));
        self.farewell = Some(Farewell {
            open: of_clients.map(|connection| connection.id).collect(),
            quiet_at: now.mono.plus_ms(QUIET_MS),
            to_close: None,
            reported: None,
        });
    }

    /// Fetches stop waiting, and each connection is closed behind its last reply.
    pub(super) fn dismiss(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        let farewell = self.farewell.as_mut().expect("a frontend lingers first");
        let open: Vec<ConnectionId> = farewell.open.iter().copied().collect();
        farewell.to_close = Some(open.clone());
        for id in open {
            let connection = self.connections.get(id).expect("it is open");
            let fetch = connection.waiting_fetches().next();
            if let Some((request, ..)) = fetch {
                self.fetch_expired(now, self.connections.ticket(id, request), out);
            }
            self.end_share_waits(now, id, None, out);
        }
    }

    /// Begins each step of a farewell.
    #[cold]
    pub(super) fn note_clients(&mut self, now: Now, input: &FrontendInput) {
        let is_new =
            matches!(input, FrontendInput::Connected(_, client) if is_client(&self.env, client));
        let farewell = self.farewell.as_mut().expect("the frontend lingers");
        if let FrontendInput::Closed(id) = input {
            farewell.open.remove(id);
        } else if let FrontendInput::Connected(id, _) | FrontendInput::Frame(id, _) = input
            && (is_new || farewell.open.contains(id))
        {
            farewell.quiet_at = now.mono.plus_ms(QUIET_MS);
            if farewell.open.insert(*id)
                && let Some(to_close) = &mut farewell.to_close
            {
                to_close.push(*id);
            }
        }
    }

    /// Ends each step of a farewell.
    #[cold]
    pub(super) fn see_clients_off(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        let mut farewell = self.farewell.take().expect("the frontend lingers");
        if let Some(to_close) = &mut farewell.to_close {
            let is_idle = |id: &mut _| self.connections.get(*id).is_some_and(|it| it.is_idle());
            let idle = to_close.extract_if(.., is_idle);
            out.extend(idle.map(|id| FrontendOutput::Close(id, CloseReason::Stop)));
        }
        // A client may close one connection just before it opens the next.
        let had_clients = !farewell.open.is_empty() || farewell.reported == Some(Clients::Asking);
        let clients = if farewell.to_close.is_some() && farewell.open.is_empty() {
            Clients::Dismissed
        } else if had_clients && now.mono < farewell.quiet_at {
            Clients::Asking
        } else {
            Clients::Quiet
        };
        if farewell.reported.replace(clients) != Some(clients) {
            let report = DirectoryInput::Clients(self.env.config.id, clients);
            out.push(FrontendOutput::Directory(report));
        }
        self.farewell = Some(farewell);
    }
}

/// Followers keep their connections to a former leader, and need no farewell.
fn is_client(env: &Environment, client: &Client) -> bool {
    let used = env.config.identity.listener(client.listener);
    used.is_some_and(|used| used.listener != BROKER_LISTENER)
}
