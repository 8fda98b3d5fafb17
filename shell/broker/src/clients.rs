//! The metrics that clients have pushed, and the traffic of users, which all event loops keep in one store.

use std::sync::Mutex;

use chronik_model::Mono;
use chronik_model::config::Teams;
use chronik_node::SharedClients;
use chronik_runtime::sync::lock;
use chronik_telemetry::{Counts, Instance, Store, UserSample};

/// Only requests for client metrics, logins, the beginnings and ends of connections, and scrapes take the lock. No other lock is taken under it.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<Store>);

impl Clients {
    /// What a scrape shows.
    pub(crate) fn sample(&self, now: Mono) -> (Vec<Instance>, Counts) {
        lock(&self.0).sample(now)
    }

    /// The connections and bytes of each user.
    pub(crate) fn users(&self, teams: &Teams) -> Vec<UserSample> {
        lock(&self.0).users().sample(teams)
    }
}

impl SharedClients for Clients {
    fn lend(&self, act: &mut dyn FnMut(&mut Store)) {
        act(&mut lock(&self.0));
    }
}
