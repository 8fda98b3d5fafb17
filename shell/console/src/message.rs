//! Requests, answers and errors of HTTP, without its bytes.

use std::borrow::Cow;
use std::net::IpAddr;

use chronik_client::{CliError, is_transient};
use chronik_model::ErrorCode;
use chronik_search::QueryError;
use serde_json::{Value, json};

/// Largest body of a request. It holds the token of a search in about 15,000 partitions.
pub const MAX_BODY_BYTES: usize = 1 << 20;

/// No page runs a script but the console's one, asks another host, or is shown in a frame.
const POLICY: &str = concat!(
    "default-src 'none'; script-src ",
    include_str!("../web/dist/script.hash"),
    "; style-src 'self' ",
    include_str!("../web/dist/style.hash"),
    "; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'",
);

/// Every answer has these.
const SAFEGUARDS: [(&str, &str); 7] = [
    ("content-security-policy", POLICY),
    ("x-frame-options", "DENY"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
    // The idle connections of a few browsers would take all places of the port, and push those of scrapers out.
    ("connection", "close"),
];

/// A request without its body. It is not `Debug`, because it may hold a password.
#[expect(missing_debug_implementations, reason = "headers hold passwords")]
pub struct Head<'a> {
    /// In capitals.
    pub method: &'a str,
    /// As it was sent.
    pub path: &'a str,
    /// What follows the question mark, as it was sent.
    pub query: &'a str,
    /// The request line names that version.
    pub is_http_1_0: bool,
    /// Names are in small letters. A value that is no ASCII is empty.
    pub headers: Vec<(&'a str, &'a str)>,
    /// The other end of the connection.
    pub address: IpAddr,
    /// The caller has shown a certificate that counts at a listener for clients, too.
    pub has_certificate: bool,
}

impl<'a> Head<'a> {
    pub(crate) fn header(&self, name: &str) -> Option<&'a str> {
        let found = self.headers.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| *value)
    }
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// Of HTTP.
    pub status: u16,
    /// Names are in small letters.
    pub headers: Vec<(&'static str, &'static str)>,
    /// The body.
    pub body: Cow<'static, [u8]>,
}

impl Response {
    pub(crate) fn ok(content_type: &'static str, body: impl Into<Cow<'static, [u8]>>) -> Self {
        let mut headers = vec![("content-type", content_type)];
        headers.extend(SAFEGUARDS);
        Self {
            status: 200,
            headers,
            body: body.into(),
        }
    }

    pub(crate) fn json(body: &Value) -> Self {
        Self::ok("application/json", format!("{body}\n").into_bytes())
    }
}

/// Why a request has failed (RFC 9457).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub(crate) status: u16,
    /// What has happened, and what to do.
    pub(crate) detail: String,
    /// Where the cluster has refused.
    pub(crate) code: Option<ErrorCode>,
    /// The ways to log in, with status 401.
    pub(crate) challenges: Vec<&'static str>,
}

impl Problem {
    /// A problem with a status of HTTP.
    pub fn new(status: u16, detail: impl Into<String>) -> Self {
        Self {
            status,
            detail: detail.into(),
            code: None,
            challenges: Vec::new(),
        }
    }

    /// Of HTTP.
    #[must_use]
    pub const fn status(&self) -> u16 {
        self.status
    }

    /// What has happened, and what to do.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.detail
    }
}

impl From<Problem> for Response {
    fn from(problem: Problem) -> Self {
        let body = json!({
            "type": "about:blank",
            "title": title(problem.status),
            "status": problem.status,
            "detail": problem.detail,
            "code": problem.code.map(ErrorCode::name),
        });
        let mut response = Self::ok("application/problem+json", format!("{body}\n").into_bytes());
        response.status = problem.status;
        let challenges = problem.challenges.iter();
        (response.headers).extend(challenges.map(|it| ("www-authenticate", *it)));
        response
    }
}

impl From<QueryError> for Problem {
    fn from(error: QueryError) -> Self {
        Self::new(400, error.0)
    }
}

/// Advice about flags and addresses is left out: it is for the command line.
impl From<CliError> for Problem {
    fn from(error: CliError) -> Self {
        let code = error.code();
        let (status, detail) = match error {
            CliError::Usage(text) => (400, text),
            CliError::Login { why, .. } => (401, why.replace(" in --command-config", "")),
            CliError::Refused { what, why, .. } => {
                (code.map_or(409, status_of), format!("cannot {what}: {why}"))
            }
            CliError::Unreachable { reason, .. } | CliError::Connect { reason, .. } => {
                (503, format!("this node takes no request now: {reason}"))
            }
            CliError::TimedOut { api, seconds, .. } => (
                504,
                format!(
                    "{api} got no answer within {seconds} s: look at the status. A change may still be made"
                ),
            ),
            CliError::No(_)
            | CliError::Lost { .. }
            | CliError::Unsupported { .. }
            | CliError::Malformed { .. }
            | CliError::Several { .. }
            | CliError::Input(_)
            | CliError::Output(_) => (502, error.to_string()),
        };
        Self {
            code,
            ..Self::new(status, detail)
        }
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other codes blame the request"
)]
fn status_of(code: ErrorCode) -> u16 {
    match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => 403,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::GroupIdNotFound
        | ErrorCode::ResourceNotFound => 404,
        ErrorCode::TopicAlreadyExists
        | ErrorCode::NonEmptyGroup
        | ErrorCode::DuplicateResource
        | ErrorCode::SecurityDisabled => 409,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => 413,
        ErrorCode::ThrottlingQuotaExceeded => 429,
        ErrorCode::UnknownServerError => 502,
        ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend => 504,
        _ if is_transient(code.code()) => 503,
        _ => 400,
    }
}

const fn title(status: u16) -> &'static str {
    match status {
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        413 => "Content Too Large",
        415 => "Unsupported Media Type",
        429 => "Too Many Requests",
        502 => "Bad Gateway",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        _ => "Bad Request",
    }
}
