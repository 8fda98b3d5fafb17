//! The client's transport over sockets. Its `async` functions block, so each is ready when it is first polled.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client_core::{BrokerAddress, Brokers, Call, Exchange, LocalMetadata, Transport};
use chronik_model::{Mono, NodeId};

use crate::connection::{Connection, read_body};
use crate::error::{ClientError, ClientResult};
use crate::login::Login;
use crate::system;

/// One connection to each broker, and one to whichever has answered first.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) bootstrap: Vec<BrokerAddress>,
    pub(crate) login: Login,
    pub(crate) timeout: Duration,
    /// Whether the connection for any broker also serves the broker with its address.
    pub(crate) shares_first: Cell<bool>,
    /// The one for any broker has no node.
    kept: RefCell<BTreeMap<Option<NodeId>, Box<Connection>>>,
    /// Whether the last call has found a connection there.
    was_kept: Cell<bool>,
    began: Instant,
}

impl Sockets {
    pub(crate) fn new(bootstrap: Vec<BrokerAddress>, login: Login, timeout: Duration) -> Self {
        Self {
            bootstrap,
            login,
            timeout,
            shares_first: Cell::default(),
            kept: RefCell::default(),
            was_kept: Cell::default(),
            began: system::now(),
        }
    }

    /// Tries the bootstrap addresses, then those that the cluster has told since.
    fn open_any(&self, brokers: &Brokers) -> ClientResult<Connection> {
        let told = brokers.values().filter(|it| !self.bootstrap.contains(it));
        let addresses: Vec<_> = self.bootstrap.iter().chain(told).cloned().collect();
        let (mut reasons, mut refusal) = (Vec::new(), None);
        for address in &addresses {
            match Connection::open(address, &self.login, self.timeout) {
                Ok(connection) => return Ok(connection),
                Err(ClientError::Connect { reason, .. }) => reasons.push(reason),
                Err(error @ ClientError::Login { .. }) => refusal = refusal.or(Some(error)),
                Err(error) if addresses.len() == 1 => return Err(error),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(refusal.unwrap_or_else(|| ClientError::unreachable(&addresses, reasons)))
    }
}

impl Transport for Sockets {
    type Pooled = (Option<NodeId>, Box<Connection>);
    type Error = ClientError;

    async fn acquire(&self, node: Option<NodeId>, brokers: &Brokers) -> ClientResult<Self::Pooled> {
        let mut kept = self.kept.borrow_mut();
        // Brokers that have moved are connected to anew.
        kept.retain(|node, it| node.is_none_or(|node| brokers.get(&node) == Some(it.address())));
        let first = kept.get(&None).filter(|_| self.shares_first.get());
        let is_first =
            |node: &NodeId| first.is_some_and(|it| brokers.get(node) == Some(it.address()));
        let place = node.filter(|it| kept.contains_key(&node) || !is_first(it));
        self.was_kept.set(kept.contains_key(&place));
        let reused = kept.remove(&place).map(|it| it.reuse()).transpose()?;
        let connection = match (reused.flatten(), node) {
            (Some(connection), _) => connection,
            (None, Some(node)) => Connection::open(&brokers[&node], &self.login, self.timeout)?,
            (None, None) => self.open_any(brokers)?,
        };
        Ok((place, Box::new(connection)))
    }

    async fn send(&self, pooled: &mut Self::Pooled, call: &dyn Exchange) -> ClientResult<()> {
        pooled.1.carry(call, self.timeout)
    }

    fn read_body<C: Call>(call: &C, body: Bytes, version: i16) -> Result<C::Answer, String> {
        read_body(call, body, version)
    }

    fn release(&self, (node, connection): Self::Pooled, has_failed: bool) {
        if !has_failed {
            self.kept.borrow_mut().insert(node, connection);
        }
    }

    fn was_stale(&self, error: &ClientError) -> bool {
        self.was_kept.get()
            && matches!(
                error,
                ClientError::Lost { .. } | ClientError::TimedOut { .. }
            )
    }

    fn local_metadata(&self) -> Option<&dyn LocalMetadata> {
        None
    }

    fn now(&self) -> Mono {
        Mono(0) + system::since(self.began)
    }

    async fn sleep(&self, time: Duration) {
        system::sleep(time);
    }

    fn random(&self) -> u64 {
        system::random()
    }
}
