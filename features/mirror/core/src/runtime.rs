//! The machine that runs the mirrors of one node: `step(now, input) -> outputs`.
//!
//! The work is written as `async fn`s on a [`Handle`]. The host only
//! carries bytes: the machine agrees on versions, checks the source's cluster id, finds leaders, and keeps the deadlines.

mod cluster;
mod connection;
mod handle;
mod pool;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_client_core::RouteError;
pub use chronik_client_core::Target;
use chronik_executor::Task;
use chronik_messages::ClusterView;
use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, Mono, NodeId, Now};

pub use self::cluster::Cluster;
pub use self::connection::{Connection, OTHER_CLUSTER};
pub use self::handle::Handle;
pub use self::pool::Pool;
use crate::document::Source;
use crate::progress::Summaries;

/// The mirrors of one node. It is not `Send`: one thread makes it and steps it.
pub struct Machine {
    handle: Handle,
    main: Task<()>,
}

/// What a host tells the machine.
#[derive(Debug, Clone)]
pub enum Input {
    /// [`Machine::deadline`] has come.
    Time,
    /// This node has new metadata.
    View(Arc<ClusterView>),
    /// The body of the answer to the last [`Output::Send`] of a connection, without its header.
    Answer(ConnectionId, Bytes),
    /// A connection could not be opened, or has broken. The text says why, for the operator. The host never opens it again.
    Lost(ConnectionId, String),
}

/// What the machine wants of its host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Connect, with TLS and a login where the peer needs them. A `Send` follows at once, and waits for that.
    Open(ConnectionId, Peer),
    /// Send a request. A connection has one at a time.
    Send(ConnectionId, Request),
    /// Hang up, also in the middle of a request. Every connection gets this once, also one that was lost.
    Close(ConnectionId),
    /// A line for the server's log.
    Log(Severity, String),
}

/// One connection. No number is used twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// A node of this cluster, perhaps this one. The connection has the rights of a node.
    Here(NodeId),
    /// A broker of a source.
    Source {
        /// As `host:port`.
        address: String,
        /// Its cluster, which has named this address unless it is one for the bootstrap.
        source: Arc<Source>,
    },
}

/// A request without its header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The API's number.
    pub key: i16,
    /// The version in which the body is written.
    pub version: i16,
    /// The encoded body.
    pub body: Bytes,
    /// After this time the machine closes the connection.
    pub timeout: Duration,
}

/// The level of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// A step that an operator may want to find later.
    Info,
    /// Something needs a look.
    Warning,
}

/// Why a call has no answer. The text of each is one line for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The request was not sent: no leader is known, no connection or login, or the broker is one of another cluster.
    #[error("{0}")]
    Unreachable(String),
    /// The request may have been carried out: the connection broke, or the time ran out.
    #[error("{0}")]
    Lost(String),
    /// The same where an answer has come that can not be read.
    #[error("{0}")]
    Malformed(String),
    /// The broker has no version of the request that we speak.
    #[error("{0}")]
    Unsupported(String),
    /// A broker has answered with this code.
    #[error("{1}")]
    Refused(ErrorCode, String),
}

/// What the machine and its tasks share.
struct MachineState {
    view: Arc<ClusterView>,
    rng: Rng,
    connections_opened: u64,
    /// Of each open connection, what has arrived and was not taken yet.
    arrivals: BTreeMap<ConnectionId, Option<Result<Bytes, String>>>,
    out: Vec<Output>,
    /// What copiers have published since the host last took it.
    summaries: Summaries,
}

impl Machine {
    /// The machine of a node: it copies the partitions that the node leads, and on one node it runs the mirror coordinators.
    #[must_use]
    pub fn new(now: Now, view: Arc<ClusterView>, seed: u64) -> Self {
        Self::running(now, view, seed, crate::work::run)
    }

    /// Whether the cluster has a mirror. Until then a node needs no machine.
    #[must_use]
    pub fn has_work(view: &ClusterView) -> bool {
        view.image.mirrors().next().is_some()
    }

    /// A machine that runs `main`, from its first step on.
    pub fn running(
        now: Now,
        view: Arc<ClusterView>,
        seed: u64,
        main: impl AsyncFnOnce(Handle) + 'static,
    ) -> Self {
        let handle = Handle::new(MachineState {
            view,
            rng: Rng::new(seed),
            connections_opened: 0,
            arrivals: BTreeMap::new(),
            out: Vec::new(),
            summaries: Summaries::new(),
        });
        handle.wake_at(now.mono);
        let inner = handle.clone();
        let main = handle.spawn(async move { main(inner).await });
        Self { handle, main }
    }

    /// Takes one input, and runs all tasks until each of them waits.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Vec<Output>) {
        self.handle.state().take(input);
        self.handle.run(now);
        assert!(self.deadline().is_none_or(|it| it > now.mono));
        out.append(&mut self.handle.state().out);
    }

    /// When it wants [`Input::Time`].
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        self.handle.deadline()
    }

    /// The new summaries of the mirrors that have any. A copier makes one about twice a second.
    pub fn take_summaries(&mut self) -> Summaries {
        std::mem::take(&mut self.handle.state().summaries)
    }

    /// Whether its `main` has returned.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.main.is_done()
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Machine")
    }
}

impl MachineState {
    fn take(&mut self, input: Input) {
        let (connection, arrived) = match input {
            Input::Time => return,
            Input::View(view) => return self.view = view,
            Input::Answer(connection, body) => (connection, Ok(body)),
            Input::Lost(connection, why) => (connection, Err(why)),
        };
        if let Some(place) = self.arrivals.get_mut(&connection) {
            *place = Some(arrived);
        }
    }
}

impl Failure {
    /// `Ok` for code 0, and otherwise a refusal that says "could not `what`".
    ///
    /// # Errors
    /// [`Self::Refused`].
    pub fn check(code: i16, what: impl fmt::Display) -> Result<(), Self> {
        match code {
            0 => Ok(()),
            _ => Err(Self::refused(code, what)),
        }
    }

    /// A refusal with this code that says "could not `what`".
    pub fn refused(code: i16, what: impl fmt::Display) -> Self {
        let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        Self::Refused(error, format!("could not {what}: {}", error.name()))
    }

    /// The code of a refusal.
    #[must_use]
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(code, _) => Some(*code),
            Self::Unreachable(_) | Self::Lost(_) | Self::Malformed(_) | Self::Unsupported(_) => {
                None
            }
        }
    }

    /// Whether the same request would fail again until somebody acts.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Lost(_) => false,
            Self::Malformed(_) | Self::Unsupported(_) => true,
            Self::Refused(code, _) => matches!(
                code,
                ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::OffsetMetadataTooLarge
            ),
        }
    }
}

impl From<RouteError> for Failure {
    fn from(error: RouteError) -> Self {
        Self::Unreachable(match error {
            RouteError::NoController => "the cluster has no controller".to_owned(),
            RouteError::NoLeader(name, index) => format!("{name} [{}] has no leader", index.0),
            RouteError::UnknownBroker(id, _) => format!("the source has no live broker {}", id.0),
            RouteError::NoCoordinator(key, error) => {
                return Self::refused(error.code, format!("find the coordinator of {key:?}"));
            }
        })
    }
}
