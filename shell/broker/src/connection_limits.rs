//! How many connections the broker holds open: `max.connections`, `max.connections.per.ip`, and the limit of open files.

mod users;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use chronik_model::config::{NetworkSettings, Teams};
use chronik_model::usage::Usage;
use chronik_node::Client;
use chronik_runtime::sync::lock;

use crate::quotas::QuotaLedger;
pub(crate) use users::UserLimits;
use users::Users;

/// Refusals are counted for so many pairs of a limit and a user. Later ones count without a user.
const MAX_COUNTED: usize = 100;

/// Connections that are open on all event loops.
#[derive(Debug, Default)]
pub(crate) struct OpenConnections {
    counts: Mutex<Counts>,
    quotas: Arc<QuotaLedger>,
}

#[derive(Debug, Default)]
struct Counts {
    /// Of clients.
    all: usize,
    /// The open files that those take.
    files: usize,
    brokers: usize,
    by_host: HashMap<Box<str>, usize>,
    users: Users,
    /// By [`Refusal::limit`] and [`Refusal::user`].
    refusals: BTreeMap<(&'static str, String), u64>,
}

/// Why a connection is closed at once.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// The key of the limit that is reached, or `team`.
    pub(crate) limit: &'static str,
    /// The user that is at the limit, or that has the most of it. Empty if none is known.
    pub(crate) user: String,
    pub(crate) why: String,
}

impl Refusal {
    fn new(limit: &'static str, user: &str, why: String) -> Self {
        let user = format!("{user:.200}");
        Self { limit, user, why }
    }
}

/// A connection within the limits, before an event loop serves it.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) stream: mio::net::TcpStream,
    pub(crate) client: Client,
    pub(crate) pass: Pass,
}

/// Counts one connection for as long as it is there.
#[derive(Debug)]
pub(crate) struct Pass {
    open: Arc<OpenConnections>,
    /// `None` for another broker.
    host: Option<Box<str>>,
    /// Set once it is known.
    user: Option<Arc<str>>,
    files: usize,
}

impl OpenConnections {
    /// What the clients of all connections have used of their quotas.
    pub(crate) fn quotas(&self) -> Arc<QuotaLedger> {
        Arc::clone(&self.quotas)
    }

    /// Counts the connections. Their buffers are a part of the budget.
    pub(crate) fn add_usage(&self, usage: &mut Usage) {
        /// Of an idle one without TLS, in the event loop and the frontend.
        const EACH_BYTES: usize = 900;
        let mut counts = lock(&self.counts);
        counts.users.find_largest();
        let all = counts.all + counts.brokers;
        usage.add(all, all * EACH_BYTES);
        if let Some((host, count)) = counts.by_host.iter().max_by_key(|it| (it.1, it.0)) {
            usage.attribute(host, count * EACH_BYTES);
        }
    }

    /// The connections of each team that has had any.
    pub(crate) fn by_team(&self, teams: &Arc<Teams>) -> BTreeMap<String, usize> {
        lock(&self.counts).users.by_team(teams)
    }

    /// Adds to [`Self::refusals`].
    pub(crate) fn count_refusal(&self, refusal: &Refusal) {
        let refusals = &mut lock(&self.counts).refusals;
        let mut key = (refusal.limit, refusal.user.clone());
        if refusals.len() >= MAX_COUNTED && !refusals.contains_key(&key) {
            key.1.clear();
        }
        *refusals.entry(key).or_default() += 1;
    }

    /// How many were refused since the start, by limit and user.
    pub(crate) fn refusals(&self) -> BTreeMap<(&'static str, String), u64> {
        lock(&self.counts).refusals.clone()
    }

    /// Lets one more in from `host`. It takes so many `files` of the `most` that all may have.
    ///
    /// # Errors
    /// Which limit is reached.
    pub(crate) fn enter(
        self: &Arc<Self>,
        host: &str,
        files: usize,
        most: usize,
        limits: &NetworkSettings,
    ) -> Result<Pass, Refusal> {
        let mut counts = lock(&self.counts);
        if counts.all >= limits.max_connections || counts.files + files > most {
            let (user, own) = counts.users.largest().unwrap_or_default();
            let why = format!(
                "there are {} already, which max.connections or the limit of open files (ulimit -n) allows, and the user with the most has {own}. The default of max.connections follows the memory limit",
                counts.all
            );
            return Err(Refusal::new("max.connections", user, why));
        }
        let most = limits.max_connections_per_ip;
        let of_host = counts.by_host.get(host).copied().unwrap_or_default();
        if of_host >= most {
            let why = format!("{host} has {most} already, which max.connections.per.ip allows");
            return Err(Refusal::new("max.connections.per.ip", "", why));
        }
        counts.all += 1;
        counts.files += files;
        counts.by_host.insert(host.into(), of_host + 1);
        Ok(Pass {
            open: Arc::clone(self),
            host: Some(host.into()),
            user: None,
            files,
        })
    }

    /// Counts a tunnel like a connection of a client without an address.
    ///
    /// # Errors
    /// There are the `most` connections that files allow.
    pub(crate) fn enter_tunnel(self: &Arc<Self>, most: usize) -> Result<Pass, String> {
        let mut counts = lock(&self.counts);
        if counts.files >= most {
            return Err(format!(
                "there are {} connections already: raise the limit of open files (ulimit -n)",
                counts.all
            ));
        }
        counts.all += 1;
        counts.files += 1;
        Ok(Pass {
            open: Arc::clone(self),
            host: Some(Box::default()),
            user: None,
            files: 1,
        })
    }

    /// Lets another broker in. Clients that use up their limits must not stop replication.
    ///
    /// # Errors
    /// Brokers alone have the `most` connections that files allow.
    pub(crate) fn enter_broker(self: &Arc<Self>, most: usize) -> Result<Pass, Refusal> {
        let mut counts = lock(&self.counts);
        if counts.brokers >= most {
            let why = format!(
                "other brokers have {most} already, which the limit of open files (ulimit -n) allows"
            );
            return Err(Refusal::new("max.connections", "", why));
        }
        counts.brokers += 1;
        Ok(Pass {
            open: Arc::clone(self),
            host: None,
            user: None,
            files: 1,
        })
    }
}

impl Pass {
    /// Counts the connection for a user, unless it is a broker's. A further login changes only the groups. A super user has no `limits`.
    ///
    /// # Errors
    /// Which limit is reached.
    pub(crate) fn identify(
        &mut self,
        user: &str,
        groups: &[Box<str>],
        teams: &Arc<Teams>,
        limits: Option<UserLimits>,
    ) -> Result<(), Refusal> {
        if self.host.is_some() {
            let users = &mut lock(&self.open.counts).users;
            match &self.user {
                Some(known) => users.set_groups(known, groups, teams),
                None => self.user = Some(users.enter(user, groups, teams, limits)?),
            }
        }
        Ok(())
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut counts = lock(&self.open.counts);
        let Some(host) = &self.host else {
            counts.brokers -= 1;
            return;
        };
        if let Some(user) = &self.user {
            counts.users.leave(user);
        }
        counts.all -= 1;
        counts.files -= self.files;
        if let Some(of_host) = counts.by_host.get_mut(host) {
            *of_host -= 1;
            if *of_host == 0 {
                counts.by_host.remove(host);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::config::{BrokerConfig, Layers};

    use super::*;

    #[test]
    fn limits_hold_for_all_and_for_each_address() {
        let settings = [("max.connections", "3"), ("max.connections.per.ip", "2")];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let settings = BTreeMap::from(settings);
        let limits = BrokerConfig::resolve(&Layers::of_static(&settings)).network;
        let open = Arc::new(OpenConnections::default());
        let enter = |host: &str, most| open.enter(host, 1, most, &limits);
        let first = enter("a", 10).unwrap();
        let _second = enter("a", 10).unwrap();
        assert!(
            enter("a", 10)
                .unwrap_err()
                .why
                .contains("max.connections.per.ip")
        );
        let _third = enter("b", 10).unwrap();
        assert!(
            enter("b", 10)
                .unwrap_err()
                .why
                .contains("max.connections or")
        );
        drop(first);
        assert!(enter("b", 2).is_err());
        drop(enter("b", 3).unwrap());
        assert_eq!(lock(&open.counts).by_host.len(), 2);
    }
}
