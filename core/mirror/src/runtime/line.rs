//! One connection to one broker.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_model::{ErrorCode, mutant};
use chronik_protocol::ApiKey;
use chronik_protocol::api::{Api, Versions};
use chronik_protocol::messages::{
    ApiVersionsRequest, Decodable, MetadataRequest, StrBytes, decode_answer,
};
use chronik_protocol::own::OWN_CLIENT;

use super::{Failure, Handle, LineId, Output, Peer, Request};

/// The words by which a failure says that another cluster than the source has answered.
pub const OTHER_CLUSTER: &str = "the mirror's source is cluster";

/// A connection that knows the versions of its broker. It never connects again, and is closed when it is dropped.
#[derive(Debug)]
pub struct Line {
    handle: Handle,
    id: LineId,
    pub(super) peer: Peer,
    versions: BTreeMap<i16, Versions>,
    /// A request was sent and its answer was not read. That stays so after a failure, or if the call was dropped.
    is_busy: bool,
}

impl Line {
    /// Connects, and asks for the versions. With `cluster_id` the broker must be one of that cluster.
    pub(super) async fn open(
        handle: &Handle,
        peer: Peer,
        cluster_id: Option<&str>,
    ) -> Result<Self, Failure> {
        let id = {
            let mut state = handle.state();
            state.lines_opened += 1;
            let id = LineId(state.lines_opened);
            state.arrivals.insert(id, None);
            state.out.push(Output::Open(id, peer.clone()));
            id
        };
        let mut line = Self {
            handle: handle.clone(),
            id,
            peer,
            versions: BTreeMap::new(),
            is_busy: false,
        };
        match line.greet(cluster_id).await {
            Ok(()) => Ok(line),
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
        let theirs = self.versions.get(&A::KEY);
        let common = theirs.and_then(|theirs| ours.highest_common(*theirs));
        common.ok_or_else(|| {
            let (peer, api) = (&self.peer, A::NAME);
            Failure::Unsupported(format!("{peer} does not speak {api} in versions {ours}"))
        })
    }

    /// Sends a request in the highest common version, and waits for the answer.
    ///
    /// # Errors
    /// [`Failure::Unsupported`]; [`Failure::Lost`] or [`Failure::Malformed`], after which the line is of no use.
    pub async fn call<A: Api>(&mut self, request: &A) -> Result<A::Response, Failure> {
        let version = self.version_of::<A>(A::VERSIONS)?;
        self.call_in(version, request).await
    }

    /// The same in a version from [`Self::version_of`].
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn call_in<A: Api>(
        &mut self,
        version: i16,
        request: &A,
    ) -> Result<A::Response, Failure> {
        let body = self.exchange(version, request).await?;
        self.decode::<A>(body, version)
    }

    /// Waits for the time that an answer's `throttle_time_ms` asks for. The broker reads no request until then.
    pub(crate) async fn rest(&self, throttle_ms: i32) {
        let time = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
        self.handle.sleep(time.min(LONGEST_THROTTLE)).await;
    }

    async fn exchange<A: Api>(&mut self, version: i16, request: &A) -> Result<Bytes, Failure> {
        let (peer, api) = (&self.peer, A::NAME);
        let mut body = BytesMut::with_capacity(request.compute_size(version).unwrap_or(0));
        request.encode(&mut body, version).map_err(|error| {
            Failure::Unsupported(format!("{peer} is too old for this {api}: {error}"))
        })?;
        self.send::<A>(version, body.freeze()).await
    }

    /// Sends the encoded body of a request, and returns that of its answer.
    pub(crate) async fn send<A: Api>(
        &mut self,
        version: i16,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let (peer, api) = (&self.peer, A::NAME);
        if !self.is_usable() {
            return Err(Failure::Lost(format!("the connection to {peer} is lost")));
        }
        self.is_busy = true;
        let request = Request {
            key: A::KEY,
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

    fn decode<A: Api>(&mut self, mut body: Bytes, version: i16) -> Result<A::Response, Failure> {
        // Chronik's own answers stay bytes, for a reader with limits of its own.
        let decoded = match ApiKey::from_i16(A::KEY).is_some_and(ApiKey::is_own) {
            true => A::Response::decode(&mut body, version).map_err(Into::into),
            false => decode_answer(&body, version),
        };
        decoded.map_err(|error| {
            self.is_busy = true;
            let (peer, api) = (&self.peer, A::NAME);
            Failure::Malformed(format!("{peer} sent a malformed answer to {api}: {error}"))
        })
    }

    async fn greet(&mut self, cluster_id: Option<&str>) -> Result<(), Failure> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(OWN_CLIENT))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let newest = ApiVersionsRequest::VERSIONS.max;
        let body = self.exchange(newest, &request).await?;
        let answer = match body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes()) {
            true => self.call_in(0, &ApiVersionsRequest::default()).await?,
            false => self.decode::<ApiVersionsRequest>(body, newest)?,
        };
        let what = format!("agree on versions with {}", self.peer);
        Failure::check(answer.error_code, what)?;
        for api in &answer.api_keys {
            let (min, max) = (api.min_version, api.max_version);
            self.versions.insert(api.api_key, Versions { min, max });
        }
        let Some(expected) = cluster_id.filter(|_| !mutant!(MirrorTrustsAnyCluster)) else {
            return Ok(());
        };
        let request = MetadataRequest::default()
            .with_topics(Some(Vec::new()))
            .with_allow_auto_topic_creation(false);
        let found = self.call(&request).await?.cluster_id.unwrap_or_default();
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

impl Drop for Line {
    fn drop(&mut self) {
        let mut state = self.handle.state();
        state.arrivals.remove(&self.id);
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
