//! One connection to one broker.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use chronik_client_core::calls::{self, IfMissing};
use chronik_client_core::{ApiFacts, BrokerVersions, Call, Exchange, PendingCall};
use chronik_model::mutant;
use chronik_protocol::api::{Api, Versions};

use super::{ConnectionId, Failure, Handle, Output, Peer, Request};

/// The words by which a failure says that another cluster than the source has answered.
pub const OTHER_CLUSTER: &str = "the mirror's source is cluster";

/// A connection that knows the versions of its broker. It never connects again, and is closed when it is dropped.
#[derive(Debug)]
pub struct Connection {
    handle: Handle,
    id: ConnectionId,
    pub(super) peer: Peer,
    pub(crate) versions: BrokerVersions,
    /// A request was sent and its answer was not read. That stays so after a failure, or if the call was dropped.
    is_busy: bool,
}

impl Connection {
    /// Connects, and asks for the versions. With `cluster_id` the broker must be one of that cluster.
    pub(super) async fn open(
        handle: &Handle,
        peer: Peer,
        cluster_id: Option<&str>,
    ) -> Result<Self, Failure> {
        assert_eq!(cluster_id.is_some(), matches!(peer, Peer::Source { .. }));
        let id = {
            let mut state = handle.state();
            state.connections_opened += 1;
            let id = ConnectionId(state.connections_opened);
            state.arrivals.insert(id, None);
            state.out.push(Output::Open(id, peer.clone()));
            id
        };
        let mut connection = Self {
            handle: handle.clone(),
            id,
            peer,
            versions: BrokerVersions::default(),
            is_busy: false,
        };
        match connection.greet(cluster_id).await {
            Ok(()) => Ok(connection),
            Err(failure) => Err(Failure::Unreachable(failure.to_string())),
        }
    }

    /// Whether it can take a request.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        !self.is_busy && matches!(self.handle.state().arrivals.get(&self.id), Some(None))
    }

    /// The highest of `ours` that the broker speaks.
    ///
    /// # Errors
    /// [`Failure::Unsupported`].
    pub fn version_of<A: Api>(&self, ours: Versions) -> Result<i16, Failure> {
        self.version_for(ApiFacts::of::<A>(ours))
    }

    fn version_for(&self, api: ApiFacts) -> Result<i16, Failure> {
        let (peer, name, ours) = (&self.peer, api.name, api.versions);
        let common = self
            .versions
            .of(api.key)
            .and_then(|it| ours.highest_common(it));
        common.ok_or_else(|| {
            Failure::Unsupported(format!("{peer} does not speak {name} in versions {ours}"))
        })
    }

    /// Sends a request in the highest common version, and waits for the answer.
    ///
    /// # Errors
    /// [`Failure::Unsupported`]; [`Failure::Lost`] or [`Failure::Malformed`], after which the connection is of no use.
    pub async fn call<C: Call>(&mut self, call: &C) -> Result<C::Answer, Failure> {
        let call = PendingCall::new(call, C::read_body);
        Box::pin(self.carry(&call)).await?;
        Ok(call.into_answer())
    }

    /// [`Self::call`] for a call without its types.
    pub(super) async fn carry(&mut self, call: &dyn Exchange) -> Result<(), Failure> {
        let version = self.version_for(call.api())?;
        let body = self.exchange(version, call).await?;
        self.decode(call, body, version)
    }

    /// Waits for the time that an answer's `throttle_time_ms` asks for. The broker reads no request until then.
    pub(crate) async fn rest(&self, throttle_ms: i32) {
        let time = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
        self.handle.sleep(time.min(LONGEST_THROTTLE)).await;
    }

    async fn exchange(&mut self, version: i16, call: &dyn Exchange) -> Result<Bytes, Failure> {
        let (peer, api) = (&self.peer, call.api().name);
        let body = call.write_body(version).map_err(|error| {
            Failure::Unsupported(format!("{peer} is too old for this {api}: {error}"))
        })?;
        self.send(call.api(), version, body).await
    }

    /// Sends the encoded body of a request, and returns that of its answer.
    pub(crate) async fn send(
        &mut self,
        api: ApiFacts,
        version: i16,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let (peer, key, api) = (&self.peer, api.key, api.name);
        if !self.is_usable() {
            return Err(Failure::Lost(format!("the connection to {peer} is lost")));
        }
        self.is_busy = true;
        let request = Request {
            key,
            version,
            body,
            timeout: TIMEOUT,
        };
        self.handle.state().out.push(Output::Send(self.id, request));
        let arrived = || self.handle.state().arrivals.get_mut(&self.id)?.take();
        let arrived = self.handle.within(TIMEOUT, self.handle.until(arrived));
        let seconds = TIMEOUT.as_secs();
        let late = || Err(format!("{peer} has not answered {api} within {seconds} s"));
        let body = arrived.await.unwrap_or_else(late).map_err(Failure::Lost)?;
        self.is_busy = false;
        Ok(body)
    }

    fn decode(&mut self, call: &dyn Exchange, body: Bytes, version: i16) -> Result<(), Failure> {
        call.read_body(body, version).map_err(|error| {
            self.is_busy = true;
            let (peer, api) = (&self.peer, call.api().name);
            Failure::Malformed(format!("{peer} sent a malformed answer to {api}: {error}"))
        })
    }

    async fn greet(&mut self, cluster_id: Option<&str>) -> Result<(), Failure> {
        let call = BrokerVersions::ask();
        let call = PendingCall::new(&call, Call::read_body);
        let mut version = call.api().versions.max;
        let mut body = self.exchange(version, &call).await?;
        if BrokerVersions::is_too_new(&body) {
            version = call.api().versions.min;
            body = self.exchange(version, &call).await?;
        }
        let what = format!("agree on versions with {}", self.peer);
        self.decode(&call, body, version)?;
        let versions = call.into_answer();
        self.versions = versions.map_err(|it| Failure::refused(it.code, what))?;
        let Some(expected) = cluster_id.filter(|_| !mutant!(MirrorTrustsAnyCluster)) else {
            return Ok(());
        };
        let call = calls::metadata(Some(&[]), IfMissing::Fail);
        let found = self.call(&call).await?.cluster_id;
        if found.as_str() == expected {
            return Ok(());
        }
        Err(Failure::Unreachable(format!(
            "{} belongs to cluster {:?}, and {OTHER_CLUSTER} {expected:?}",
            self.peer,
            found.as_str()
        )))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.handle.state();
        let was_open = state.arrivals.remove(&self.id).is_some();
        assert!(was_open, "the host closes a connection once");
        state.out.push(Output::Close(self.id));
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Here(node) => write!(f, "node {}", node.0),
            Self::Source { address, .. } => write!(f, "the source's broker {address}"),
        }
    }
}

/// How long an answer may take. Give brokers less in a request's own timeout.
const TIMEOUT: Duration = Duration::from_secs(15);
const LONGEST_THROTTLE: Duration = Duration::from_secs(120);
