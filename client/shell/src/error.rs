//! What goes wrong, each in one line: what, where, why, and what to do next.

use std::borrow::Cow;
use std::fmt::Display;
use std::io;

use chronik_client_core::{BrokerAddress, BrokerError, ErrorClass, RouteError, is_transient};
use chronik_model::{ErrorCode, NodeId};
use chronik_runtime::waiting;

use crate::connection::REFUSED;
use crate::output::plain;
use crate::system;

/// The result of a call of the client, or of a command.
pub type ClientResult<T> = Result<T, ClientError>;

/// Why a call of the client, or a command, has failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The arguments contradict each other or the cluster.
    #[error("{0}")]
    Usage(String),
    /// The command has worked, and its answer is "no".
    #[error("{0}")]
    No(String),
    /// No bootstrap address answered; nothing was sent.
    #[error("cannot reach any of {brokers}: {reason}. {next}")]
    Unreachable {
        /// All addresses tried, with commas.
        brokers: String,
        /// The failure of the last.
        reason: String,
        /// What a node that waits for its cluster says, or else advice.
        next: String,
    },
    /// One broker could not be connected to; nothing was sent.
    #[error(
        "cannot connect to {address}: {reason}. The cluster gave this address out: check that it \
         is reachable from here, or fix advertised.listeners"
    )]
    Connect {
        /// The broker.
        address: BrokerAddress,
        /// The operating system's word.
        reason: String,
    },
    /// TLS or the login has failed, and would fail again; nothing was sent.
    #[error("cannot authenticate to {address}: {why}")]
    Login {
        /// The broker.
        address: BrokerAddress,
        /// The cause, and what to do.
        why: String,
    },
    /// The connection broke with a request under way: it may or may not have been carried out.
    #[error(
        "lost the connection to {address} during {api}: {reason}. {}",
        if *changes { "It may have been carried out: check before repeating it" }
        else { "Try again" }
    )]
    Lost {
        /// The broker.
        address: BrokerAddress,
        /// The request.
        api: &'static str,
        /// The operating system's word.
        reason: String,
        /// Whether the request changes anything.
        changes: bool,
    },
    /// The deadline passed with a request under way.
    #[error(
        "{address} did not answer {api} within {seconds} s. It may be starting or overloaded; try \
         again with a longer --timeout"
    )]
    TimedOut {
        /// The broker.
        address: BrokerAddress,
        /// The request.
        api: &'static str,
        /// How long was waited.
        seconds: f64,
    },
    /// No version in common.
    #[error(
        "{address} does not speak {api} as this client does: it has {theirs}, needed is {ours}. \
         Use a client as old as the broker, or upgrade the broker"
    )]
    Unsupported {
        /// The broker.
        address: BrokerAddress,
        /// The request.
        api: &'static str,
        /// The broker's versions, or "none".
        theirs: String,
        /// Our versions.
        ours: String,
    },
    /// The bytes of an answer make no sense.
    #[error(
        "{address} sent a malformed answer to {api}: {reason}. Is it the plain-text listener of a \
         Kafka broker?"
    )]
    Malformed {
        /// The broker.
        address: BrokerAddress,
        /// The request.
        api: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// The cluster said no, or this client has found that it cannot go on.
    #[error("cannot {what}: {why}{next}")]
    Refused {
        /// What was asked, as the end of "cannot".
        what: String,
        /// The cluster's message and the name of its code.
        why: String,
        /// The cluster's code; none if it is this client that has found the fault.
        code: Option<i16>,
        /// A sentence of advice with its leading ". ", or nothing.
        next: Cow<'static, str>,
    },
    /// More than one of several things failed.
    #[error("{first} ({more} more failed)")]
    Several {
        /// The first failure.
        first: Box<Self>,
        /// How many others there were.
        more: usize,
    },
    /// Standard input failed.
    #[error("cannot read standard input: {0}")]
    Input(#[source] io::Error),
    /// Standard output failed; a closed pipe is not worth a word.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl ClientError {
    /// None of `addresses` has answered, each for the reason at its place in `reasons`.
    pub fn unreachable(addresses: &[BrokerAddress], mut reasons: Vec<String>) -> Self {
        let mut refused = addresses.iter().zip(&reasons).filter(|it| it.1 == REFUSED);
        let waits = refused.find_map(|(address, _)| {
            if system::is_simulated() {
                return None;
            }
            let line = waiting::ask(&address.host, address.port)?;
            Some(format!(
                "The node at {address} runs and says: {}",
                plain(&line)
            ))
        });
        // Such a reason is about a port that has accepted the connection.
        let next = match reasons.iter().any(|it| it.contains("security.protocol")) {
            true => "Check the port, and the protocol of its listener",
            false => NOBODY,
        };
        reasons.dedup();
        let brokers: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        Self::Unreachable {
            brokers: brokers.join(","),
            reason: reasons.join("; "),
            next: waits.unwrap_or_else(|| next.to_owned()),
        }
    }

    /// The cluster answered `code`, maybe with a message of its own.
    pub fn refused(what: impl Into<String>, code: i16, message: Option<&str>) -> Self {
        let known = ErrorCode::from_code(code);
        let name = known.map_or_else(|| format!("error code {code}"), |known| known.to_string());
        let why = match message {
            Some(message) if !message.is_empty() => {
                format!("{} ({name})", plain(message).trim_end_matches('.'))
            }
            Some(_) | None => name,
        };
        // These codes have several causes, such as a mirrored or fenced topic. A message says which.
        let is_explained = matches!(
            known,
            Some(ErrorCode::NotEnoughReplicas | ErrorCode::PolicyViolation)
        ) && message.is_some_and(|it| !it.is_empty());
        Self::Refused {
            what: what.into(),
            why,
            code: Some(code),
            next: known.filter(|_| !is_explained).map_or("", advice).into(),
        }
    }

    /// A refusal that no error code tells. `what` ends the word "cannot".
    pub fn cannot(what: impl Into<String>, why: impl Display) -> Self {
        Self::Refused {
            what: what.into(),
            why: why.to_string(),
            code: None,
            next: "".into(),
        }
    }

    /// The same refusal with other advice, which begins with ". ". Any other error stays as it is.
    #[must_use]
    pub fn advising(mut self, advice: impl Into<Cow<'static, str>>) -> Self {
        if let Self::Refused { next, .. } = &mut self {
            *next = advice.into();
        }
        self
    }

    /// The code of a refusal that [`Self::refused`] has made.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        let Self::Refused { code, .. } = self else {
            return None;
        };
        code.and_then(ErrorCode::from_code)
    }

    /// Whether a leader has refused a batch above `max.message.bytes` or `segment.bytes`.
    #[must_use]
    pub fn is_too_large(&self) -> bool {
        matches!(
            self.code(),
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
        )
    }

    /// Whether the cluster has refused with a code that [`is_transient`].
    #[must_use]
    pub fn is_transient(&self) -> bool {
        self.code().is_some_and(|it| is_transient(it.code()))
    }

    /// Whether the cluster has refused with a code after which a request is worth repeating, if twice does no harm.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        (self.code()).is_some_and(|it| ErrorClass::of(it.code()) != ErrorClass::Final)
    }

    /// Whether a request that does no harm twice is worth repeating.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        self.is_retriable() || matches!(self, Self::Connect { .. } | Self::Lost { .. })
    }

    /// Whether nothing was sent, so that the same request may be sent again without harm.
    #[must_use]
    pub const fn nothing_was_sent(&self) -> bool {
        matches!(self, Self::Connect { .. })
    }

    /// Whether no broker could be asked.
    #[must_use]
    pub const fn is_nobody(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Connect { .. } | Self::Lost { .. }
        )
    }

    /// Whether the reader of our output went away, as `head` does.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// The exit status of the process.
    pub const fn exit_status(&self) -> u8 {
        if matches!(self, Self::Usage(_)) {
            2
        } else if matches!(self, Self::No(_)) {
            3
        } else {
            1
        }
    }
}

/// One failed request stands for all its partitions. An [`io::Error`] keeps its kind and its words.
impl Clone for ClientError {
    #[rustfmt::skip]
    fn clone(&self) -> Self {
        let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
        match self {
            Self::Usage(text) => Self::Usage(text.clone()),
            Self::No(text) => Self::No(text.clone()),
            Self::Unreachable { brokers, reason, next } =>
                Self::Unreachable { brokers: brokers.clone(), reason: reason.clone(), next: next.clone() },
            Self::Connect { address, reason } => Self::Connect { address: address.clone(), reason: reason.clone() },
            Self::Login { address, why } => Self::Login { address: address.clone(), why: why.clone() },
            Self::Lost { address, api, reason, changes } =>
                Self::Lost { address: address.clone(), api, reason: reason.clone(), changes: *changes },
            Self::TimedOut { address, api, seconds } => Self::TimedOut { address: address.clone(), api, seconds: *seconds },
            Self::Unsupported { address, api, theirs, ours } =>
                Self::Unsupported { address: address.clone(), api, theirs: theirs.clone(), ours: ours.clone() },
            Self::Malformed { address, api, reason } => Self::Malformed { address: address.clone(), api, reason: reason.clone() },
            Self::Refused { what, why, code, next } =>
                Self::Refused { what: what.clone(), why: why.clone(), code: *code, next: next.clone() },
            Self::Several { first, more } => Self::Several { first: first.clone(), more: *more },
            Self::Input(error) => Self::Input(copy(error)),
            Self::Output(error) => Self::Output(copy(error)),
        }
    }
}

/// Turns the error code of an answer into a refusal. `what` ends the word "cannot".
///
/// # Errors
/// [`ClientError::Refused`] for every code but `NONE`.
pub fn check(code: i16, message: Option<&str>, what: impl Display) -> ClientResult<()> {
    match code == ErrorCode::None.code() {
        true => Ok(()),
        false => Err(ClientError::refused(what.to_string(), code, message)),
    }
}

/// [`check`] for the answers of [`crate::calls`].
pub trait OrRefused<T> {
    /// Turns the broker's error into [`ClientError::Refused`]. `what` ends the word "cannot".
    fn or_refused(self, what: impl Display) -> ClientResult<T>;
}

impl<T> OrRefused<T> for Result<T, BrokerError> {
    fn or_refused(self, what: impl Display) -> ClientResult<T> {
        self.map_err(|it| ClientError::refused(what.to_string(), it.code, it.message.as_deref()))
    }
}

impl From<RouteError> for ClientError {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::NoController => Self::cannot("find the controller", "there is none"),
            RouteError::NoLeader(name, index) => {
                let what = format!("find the leader of {name} [{}]", index.0);
                Self::refused(what, ErrorCode::LeaderNotAvailable.code(), None)
            }
            RouteError::NoCoordinator(key, error) => {
                let what = format!("find the coordinator of {key}");
                Self::refused(what, error.code, error.message.as_deref())
            }
            RouteError::UnknownBroker(NodeId(id), live) => {
                let live = Vec::from_iter(live.iter().map(|it| it.0.to_string())).join(", ");
                Self::Usage(format!(
                    "broker {id} is not in the cluster; there are: {live}"
                ))
            }
        }
    }
}

fn advice(code: ErrorCode) -> &'static str {
    ADVICE
        .iter()
        .find(|(known, _)| *known == code)
        .map_or("", |(_, advice)| advice)
}

const NOBODY: &str = "Is the server running? A node of a cluster refuses clients until it has found the others, \
    and its log names them. Start a single server with: chronik standalone";

const ADVICE: &[(ErrorCode, &str)] = &[
    (
        ErrorCode::UnknownTopicOrPartition,
        ". See the topics that are there with: topic list",
    ),
    (
        ErrorCode::TopicAlreadyExists,
        ". Add --if-not-exists to accept that",
    ),
    (
        ErrorCode::InvalidReplicationFactor,
        ". There are no more replicas than brokers",
    ),
    (
        ErrorCode::PolicyViolation,
        ". A limit or a bound of its team may forbid that, or a limit of the cluster: see team list and doctor",
    ),
    (ErrorCode::InvalidConfig, ". See the keys with: config get"),
    (
        ErrorCode::NotEnoughReplicas,
        ". Too few replicas are in sync: see topic describe",
    ),
    (
        ErrorCode::NotEnoughReplicasAfterAppend,
        ". Too few replicas are in sync: see topic describe",
    ),
    (
        ErrorCode::MessageTooLarge,
        ". Raise max.message.bytes of the topic, or send less at once",
    ),
    (
        ErrorCode::RecordListTooLarge,
        ". Raise max.message.bytes of the topic, or send less at once",
    ),
    (
        ErrorCode::InvalidTimestamp,
        ". Raise message.timestamp.after.max.ms of the topic, or message.timestamp.before.max.ms for old records",
    ),
    (
        ErrorCode::OffsetOutOfRange,
        ". Start at --offset earliest or latest",
    ),
    (
        ErrorCode::LeaderNotAvailable,
        ". Its brokers may be down: see topic describe",
    ),
    (
        ErrorCode::GroupIdNotFound,
        ". See the groups that are there with: group list",
    ),
    (
        ErrorCode::InconsistentGroupProtocol,
        ". See its type with: group list. To read as a share group, add --share",
    ),
    (
        ErrorCode::NonEmptyGroup,
        ". Stop its consumers first; see them with: group describe",
    ),
    (
        ErrorCode::GroupSubscribedToTopic,
        ". Stop its consumers first; see them with: group describe",
    ),
    (
        ErrorCode::TransactionalIdNotFound,
        ". See the ids that are there with: transaction list",
    ),
    (
        ErrorCode::TransactionalIdAuthorizationFailed,
        ". Ask for an ACL on this transactional id",
    ),
    (
        ErrorCode::DelegationTokenAuthDisabled,
        ". Set delegation.token.secret.key on the brokers",
    ),
    (
        ErrorCode::DelegationTokenRequestNotAllowed,
        ". Authenticate with a certificate, or with credentials that are no token",
    ),
    (
        ErrorCode::TopicAuthorizationFailed,
        ". Ask for an ACL on this topic",
    ),
    (
        ErrorCode::GroupAuthorizationFailed,
        ". Ask for an ACL on this group",
    ),
    (
        ErrorCode::ClusterAuthorizationFailed,
        ". Ask for an ACL on the cluster",
    ),
    (
        ErrorCode::SecurityDisabled,
        ". Set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer on the brokers",
    ),
    (
        ErrorCode::TopicDeletionDisabled,
        ". Set delete.topic.enable=true on the brokers",
    ),
];

#[cfg(test)]
mod tests {
    use super::{ClientError, is_transient};
    use chronik_model::ErrorCode;

    #[test]
    fn refusals_say_what_why_and_what_next_in_one_line() {
        let check = |code: i16, message: Option<&str>, expected: &str| {
            assert_eq!(
                ClientError::refused("do it", code, message).to_string(),
                expected
            );
        };
        check(
            36,
            Some("Topic 't' already exists."),
            "cannot do it: Topic 't' already exists (TOPIC_ALREADY_EXISTS). Add --if-not-exists \
             to accept that",
        );
        check(
            19,
            Some("it is mirrored"),
            "cannot do it: it is mirrored (NOT_ENOUGH_REPLICAS)",
        );
        check(7, None, "cannot do it: REQUEST_TIMED_OUT");
        check(7, Some(""), "cannot do it: REQUEST_TIMED_OUT");
        check(7, Some("a\nb"), "cannot do it: a\\nb (REQUEST_TIMED_OUT)");
        check(9999, None, "cannot do it: error code 9999");
    }

    #[test]
    fn a_refusal_knows_its_code() {
        let code = |code, message| ClientError::refused("do it", code, message).code();
        assert_eq!(code(7, None), Some(ErrorCode::RequestTimedOut));
        assert_eq!(code(7, Some("(NONE)")), Some(ErrorCode::RequestTimedOut));
        assert_eq!(code(9999, None), None);
    }

    #[test]
    fn only_codes_that_pass_are_tried_again() {
        let check = |code: ErrorCode, expected| {
            assert_eq!(is_transient(code.code()), expected, "{code}");
        };
        check(ErrorCode::NotLeaderOrFollower, true);
        check(ErrorCode::UnknownTopicOrPartition, true);
        check(ErrorCode::None, false);
        check(ErrorCode::NotEnoughReplicasAfterAppend, false);
        check(ErrorCode::TopicAlreadyExists, false);
        assert!(!is_transient(9999));
    }
}
