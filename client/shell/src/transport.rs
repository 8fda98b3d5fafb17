//! The client's transport over sockets. Its `async` functions block, so each is ready when it is first polled.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::thread;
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
    /// See [`crate::Client::save_round_trips`].
    pub(crate) saves_trips: Cell<bool>,
    /// By group. It is empty unless the client saves round trips.
    pub(crate) coordinators: RefCell<BTreeMap<String, NodeId>>,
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
            saves_trips: Cell::default(),
            coordinators: RefCell::default(),
            kept: RefCell::default(),
            was_kept: Cell::default(),
            began: system::now(),
        }
    }

    /// The broker that the connection for any broker also serves.
    pub(crate) fn first_node(&self, brokers: &Brokers) -> Option<NodeId> {
        self.node_at(self.kept.borrow().get(&None)?.address(), brokers)
    }

    /// Opens the connections that these brokers lack, side by side. `None` is any broker. Returns the failures. A simulation has
    /// no threads, and connects when it needs to.
    pub(crate) fn open_together(
        &self,
        mut nodes: Vec<Option<NodeId>>,
        brokers: &Brokers,
    ) -> BTreeMap<Option<NodeId>, ClientError> {
        let likely = self.bootstrap.first().filter(|_| nodes.contains(&None));
        let first = (self.first_node(brokers)).or_else(|| self.node_at(likely?, brokers));
        let (mut kept, mut failures) = (self.kept.borrow_mut(), BTreeMap::new());
        nodes.retain(|node| {
            !kept.contains_key(node)
                && node.is_none_or(|it| Some(it) != first && brokers.contains_key(&it))
        });
        let Some((&own, others)) = nodes.split_first().filter(|_| !system::is_simulated()) else {
            return failures;
        };
        let (bootstrap, login, timeout) = (&self.bootstrap, &self.login, self.timeout);
        let open = |node| (node, open(node, (bootstrap, brokers), login, timeout));
        thread::scope(|scope| {
            // A broker that gets no thread is connected to when it is asked.
            let start = |&node: &Option<NodeId>| {
                let worker = thread::Builder::new().name("connect".to_owned());
                worker.spawn_scoped(scope, move || open(node)).ok()
            };
            let started = Vec::from_iter(others.iter().filter_map(start));
            let joined = started
                .into_iter()
                .map(|it| it.join().unwrap_or_else(|it| std::panic::resume_unwind(it)));
            for (node, opened) in [open(own)].into_iter().chain(joined) {
                match opened {
                    Ok(connection) => drop(kept.insert(node, Box::new(connection))),
                    Err(error) => drop(failures.insert(node, error)),
                }
            }
        });
        failures
    }

    fn node_at(&self, address: &BrokerAddress, brokers: &Brokers) -> Option<NodeId> {
        let (node, _) = brokers.iter().find(|it| it.1 == address)?;
        self.saves_trips.get().then_some(*node)
    }
}

/// For any broker it tries the bootstrap addresses, then those that the cluster has told since.
fn open(
    node: Option<NodeId>,
    (bootstrap, brokers): (&[BrokerAddress], &Brokers),
    login: &Login,
    timeout: Duration,
) -> ClientResult<Connection> {
    if let Some(node) = node {
        return Connection::open(&brokers[&node], login, timeout);
    }
    let told = brokers.values().filter(|it| !bootstrap.contains(it));
    let addresses: Vec<_> = bootstrap.iter().chain(told).cloned().collect();
    let (mut reasons, mut refusal) = (Vec::new(), None);
    for address in &addresses {
        match Connection::open(address, login, timeout) {
            Ok(connection) => return Ok(connection),
            Err(ClientError::Connect { reason, .. }) => reasons.push(reason),
            Err(error @ ClientError::Login { .. }) => refusal = refusal.or(Some(error)),
            Err(error) if addresses.len() == 1 => return Err(error),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    Err(refusal.unwrap_or_else(|| ClientError::unreachable(&addresses, reasons)))
}

impl Transport for Sockets {
    type Pooled = (Option<NodeId>, Box<Connection>);
    type Error = ClientError;

    async fn acquire(&self, node: Option<NodeId>, brokers: &Brokers) -> ClientResult<Self::Pooled> {
        let (first, mut kept) = (self.first_node(brokers), self.kept.borrow_mut());
        // Brokers that have moved are connected to anew.
        kept.retain(|node, it| node.is_none_or(|node| brokers.get(&node) == Some(it.address())));
        let place = node.filter(|_| kept.contains_key(&node) || node != first);
        self.was_kept.set(kept.contains_key(&place));
        let reused = kept.remove(&place).map(|it| it.reuse()).transpose()?;
        let connection = match reused.flatten() {
            Some(connection) => connection,
            None => open(node, (&self.bootstrap, brokers), &self.login, self.timeout)?,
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
