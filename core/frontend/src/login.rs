//! SASL on a connection, frame by frame: a [`LoginServer`] for the side that listens, a [`Caller`] for a node that connects.

mod caller;
pub(crate) mod frames;
mod server;

use std::collections::BTreeMap;

use chronik_model::Principal;
use chronik_security::groups::Groups;
use chronik_security::sasl::{JwtRules, Mechanism, PlainUsers, Refusal};

pub use caller::{Caller, CallerStep};
pub use server::{LoginServer, Records, Verdict};

/// Time from the accept of a connection to the end of its login.
pub const LOGIN_DEADLINE_MS: i64 = 30_000;

/// How clients log in at one listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginRules {
    /// `sasl.enabled.mechanisms`, each with its `connections.max.reauth.ms` if that is above 0.
    pub mechanisms: BTreeMap<Mechanism, Option<i64>>,
    /// The users of PLAIN.
    pub plain: PlainUsers,
    /// What the tokens of OAUTHBEARER must say.
    pub jwt: JwtRules,
    /// `sasl.server.max.receive.size`: the largest frame before a login, in bytes.
    pub max_frame_bytes: u32,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay_ms: i64,
}

/// The end of a login, for the log and the metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginReport {
    /// The mechanism, once the client has chosen one.
    pub mechanism: Option<Mechanism>,
    /// The name that the client has given, or that it had before.
    pub user: Option<String>,
    /// The groups that it is in now.
    pub groups: Groups,
    /// Whether the connection had logged in before (KIP-368).
    pub is_repeated: bool,
    /// Who the client is now.
    pub outcome: Result<Principal, LoginFailure>,
}

/// Why a connection is closed that has not logged in, or not again. No text has anything in it that the client has sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LoginFailure {
    /// The mechanism says no.
    #[error("{0}")]
    Refused(Refusal),
    /// SaslHandshake names a mechanism that the listener does not have.
    #[error("the client's sasl.mechanism is not in the listener's sasl.enabled.mechanisms")]
    Mechanism,
    /// Another request came in place of SaslHandshake or SaslAuthenticate.
    #[error(
        "{0} came before the end of authentication: the client needs a security.protocol with SASL, and a sasl.mechanism"
    )]
    Unexpected(&'static str),
    /// A request of the login can not be read.
    #[error("an authentication request is malformed, or of an unknown version")]
    Malformed,
    /// [`LOGIN_DEADLINE_MS`] has passed.
    #[error("authentication was not finished within 30 s")]
    Late,
    /// A request came after the end of the session.
    #[error(
        "the session has expired, and the client has not re-authenticated; or its user or token was deleted"
    )]
    Expired,
    /// A second login is of another kind than the first.
    #[error("the principal and the mechanism of a connection can not change")]
    Changed,
}
