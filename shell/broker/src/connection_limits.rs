//! How many connections the broker holds open: `max.connections`, `max.connections.per.ip`, and the limit of open files.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use chronik_model::config::NetworkSettings;
use chronik_model::usage::Usage;
use chronik_node::Client;
use chronik_runtime::sync::lock;

use crate::quotas::QuotaLedger;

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
        let counts = lock(&self.counts);
        let all = counts.all + counts.brokers;
        usage.add(all, all * EACH_BYTES);
        if let Some((host, count)) = counts.by_host.iter().max_by_key(|it| (it.1, it.0)) {
            usage.attribute(host, count * EACH_BYTES);
        }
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
    ) -> Result<Pass, String> {
        let mut counts = lock(&self.counts);
        if counts.all >= limits.max_connections || counts.files + files > most {
            return Err(format!(
                "there are {} already, which max.connections or the limit of open files (ulimit -n) allows. The default of max.connections follows the memory limit",
                counts.all
            ));
        }
        let most = limits.max_connections_per_ip;
        let of_host = counts.by_host.get(host).copied().unwrap_or_default();
        if of_host >= most {
            return Err(format!(
                "{host} has {most} already, which max.connections.per.ip allows"
            ));
        }
        counts.all += 1;
        counts.files += files;
        counts.by_host.insert(host.into(), of_host + 1);
        Ok(Pass {
            open: Arc::clone(self),
            host: Some(host.into()),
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
            files: 1,
        })
    }

    /// Lets another broker in. Clients that use up their limits must not stop replication.
    ///
    /// # Errors
    /// Brokers alone have the `most` connections that files allow.
    pub(crate) fn enter_broker(self: &Arc<Self>, most: usize) -> Result<Pass, String> {
        let mut counts = lock(&self.counts);
        if counts.brokers >= most {
            return Err(format!(
                "other brokers have {most} already, which the limit of open files (ulimit -n) allows"
            ));
        }
        counts.brokers += 1;
        Ok(Pass {
            open: Arc::clone(self),
            host: None,
            files: 1,
        })
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut counts = lock(&self.open.counts);
        let Some(host) = &self.host else {
            counts.brokers -= 1;
            return;
        };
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
    use std::collections::BTreeMap;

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
                .contains("max.connections.per.ip")
        );
        let _third = enter("b", 10).unwrap();
        assert!(enter("b", 10).unwrap_err().contains("max.connections or"));
        drop(first);
        assert!(enter("b", 2).is_err());
        drop(enter("b", 3).unwrap());
        assert_eq!(lock(&open.counts).by_host.len(), 2);
    }
}
