//! What every part of a frontend may read.

use std::sync::Arc;

use chronik_memory::Waiter;
use chronik_messages::{Client, ClusterView};
use chronik_model::Now;
use chronik_protocol::ApiKey;

use crate::api::Context;
use crate::api::access::Audit;
use crate::api::addresses::Addresses;
use crate::{BROKER_LISTENER, FrontendConfig, tunnel_listener};

/// This broker and its cluster. Only the frontend itself changes them.
#[derive(Debug)]
pub(crate) struct Environment {
    pub(crate) config: FrontendConfig,
    pub(crate) view: Arc<ClusterView>,
    /// Notes what the authorizer decides in this step.
    pub(crate) audit: Audit,
}

impl Environment {
    /// What a handler may read for this client. The audit log names `api`.
    pub(crate) fn context<'a>(
        &'a self,
        now: Now,
        client: &'a Client,
        api: Option<ApiKey>,
    ) -> Context<'a> {
        Context {
            departed: &[],
            refusals: &[],
            view: &self.view,
            identity: &self.config.identity,
            loggers: &self.config.loggers,
            client,
            trail: self.audit.trail(api),
            now,
        }
    }

    /// This frontend, as one that waits for memory.
    #[inline]
    pub(crate) const fn waiter(&self) -> Waiter {
        Waiter::Frontend(self.config.id.0)
    }

    /// The cluster as this client sees it.
    #[inline]
    pub(crate) fn addresses<'a>(&'a self, client: &'a Client) -> Addresses<'a> {
        self.addresses_in(client.listener, client.rack.as_deref())
    }

    /// The same for a client of this listener, in this rack.
    #[inline]
    pub(crate) fn addresses_in<'a>(
        &'a self,
        listener: usize,
        rack: Option<&'a str>,
    ) -> Addresses<'a> {
        Addresses {
            view: &self.view,
            identity: &self.config.identity,
            listener,
            rack,
        }
    }

    /// Whether this node may have been shown to the client as the leader of partitions that it follows, and can act as that.
    pub(crate) fn may_stand_in(&self, client: &Client) -> bool {
        self.view.stages() && client.rack.is_some() && !self.view.is_cut_off
    }

    /// Whether a client may be another broker: it came in on the listener for brokers. A cluster without a listener of
    /// that name replicates through any. Elsewhere a Fetch is a consumer's, whatever replica id it names.
    pub(crate) fn may_be_broker(&self, client: &Client) -> bool {
        let identity = &self.config.identity;
        let mut listeners = identity.listeners.iter();
        let for_brokers = listeners.position(|each| each.listener == BROKER_LISTENER);
        identity.nodes > 1 && for_brokers.is_none_or(|index| index == client.listener)
    }

    /// The name of the listener that tunnels lead to.
    pub(crate) fn tunnel_listener(&self) -> &str {
        let own = self
            .config
            .identity
            .listeners
            .iter()
            .map(|each| each.listener.as_str());
        tunnel_listener(own, &self.view.static_broker)
    }
}
