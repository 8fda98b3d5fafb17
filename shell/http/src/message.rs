//! Requests, answers and errors of HTTP, without its bytes.

use std::borrow::Cow;
use std::net::IpAddr;

use axum::body::Body;
use chronik_client::{ClientError, is_transient};
use chronik_model::ErrorCode;
use percent_encoding::percent_decode_str;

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
    /// The first value of a header.
    pub fn header(&self, name: &str) -> Option<&'a str> {
        let found = self.headers.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| *value)
    }

    /// Whether `Accept-Encoding` allows gzip: by its name, or else by `*`, and not with a weight of zero.
    pub(crate) fn accepts_gzip(&self) -> bool {
        let values = self.headers.iter().filter(|it| it.0 == "accept-encoding");
        let codings = values.map(|it| it.1).collect::<Vec<_>>().join(",");
        let codings = codings.to_ascii_lowercase().replace([' ', '\t'], "");
        let weight_of = |name: &str| {
            codings.split(',').find_map(|coding| {
                let (named, weight) = coding.split_once(";q=").unwrap_or((coding, "1"));
                (named == name).then(|| weight.parse().unwrap_or(0.0_f32))
            })
        };
        (weight_of("gzip").or_else(|| weight_of("*"))).is_some_and(|it| it > 0.0)
    }

    /// Checks `Accept` for a route that answers with JSON.
    ///
    /// # Errors
    /// 406 if the caller takes only other media types.
    pub fn check_accepts_json(&self) -> Result<(), Problem> {
        let values = self.headers.iter().filter(|it| it.0 == "accept");
        let accepted = String::from_iter(values.map(|it| it.1)).to_ascii_lowercase();
        let fitting = ["json", "*/*", "application/*", "application/octet-stream"];
        match accepted.is_empty() || fitting.iter().any(|it| accepted.contains(it)) {
            true => Ok(()),
            false => Err(Problem::new(
                406,
                "answers are JSON: set Accept: application/json",
            )),
        }
    }
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// Of HTTP.
    pub status: u16,
    /// Names are in small letters.
    pub headers: Vec<(&'static str, Cow<'static, str>)>,
    /// The body.
    pub body: Cow<'static, [u8]>,
}

impl Response {
    /// A status without headers and body.
    pub const fn empty(status: u16) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: Cow::Borrowed(&[]),
        }
    }

    /// An answer with a body.
    pub fn new(
        status: u16,
        content_type: &'static str,
        body: impl Into<Cow<'static, [u8]>>,
    ) -> Self {
        Self {
            body: body.into(),
            ..Self::empty(status)
        }
        .with("content-type", content_type)
    }

    /// Adds a header.
    pub fn with(mut self, name: &'static str, value: &'static str) -> Self {
        self.headers.push((name, value.into()));
        self
    }
}

impl From<Response> for axum::response::Response {
    fn from(answer: Response) -> Self {
        let mut response = axum::http::Response::builder().status(answer.status);
        for (name, value) in answer.headers {
            response = response.header(name, &*value);
        }
        let body = match answer.body {
            Cow::Borrowed(bytes) => Body::from(bytes),
            Cow::Owned(bytes) => Body::from(bytes),
        };
        response.body(body).expect("no header comes from outside")
    }
}

/// Why a request has failed. Each service has its own form for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Of HTTP.
    pub status: u16,
    /// What has happened, and what to do.
    pub detail: String,
    /// Where the cluster has refused.
    pub code: Option<ErrorCode>,
    /// The ways to log in, with status 401.
    pub challenges: Vec<&'static str>,
    /// The methods that the path takes, with status 405.
    pub methods: Vec<&'static str>,
}

impl Problem {
    /// A problem with a status of HTTP.
    pub fn new(status: u16, detail: impl Into<String>) -> Self {
        Self {
            status,
            detail: detail.into(),
            code: None,
            challenges: Vec::new(),
            methods: Vec::new(),
        }
    }

    /// The path is in no route.
    pub fn no_route() -> Self {
        Self::new(404, "there is no such route: see /docs")
    }

    pub(crate) fn wrong_method(methods: Vec<&'static str>) -> Self {
        let detail = format!("this route takes {}", methods.join(" and "));
        Self {
            methods,
            ..Self::new(405, detail)
        }
    }
}

/// Advice about flags and addresses is left out: it is for the command line.
impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        let code = error.code();
        let (status, detail) = match error {
            ClientError::Usage(text) => (400, without_flags(&text)),
            ClientError::No(text) => (409, without_flags(&text)),
            ClientError::Login { why, .. } => (401, why.replace(" in --command-config", "")),
            ClientError::Refused { what, why, .. } => {
                (code.map_or(409, status_of), format!("cannot {what}: {why}"))
            }
            ClientError::Unreachable { reason, .. } | ClientError::Connect { reason, .. } => {
                (503, format!("this node takes no request now: {reason}"))
            }
            ClientError::TimedOut { api, seconds, .. } => (
                504,
                format!(
                    "{api} got no answer within {seconds} s: look at the status. A change may still be made"
                ),
            ),
            ClientError::Lost { .. }
            | ClientError::Unsupported { .. }
            | ClientError::Malformed { .. }
            | ClientError::Several { .. }
            | ClientError::Input(_)
            | ClientError::Output(_) => (502, error.to_string()),
        };
        Self {
            code,
            ..Self::new(status, detail)
        }
    }
}

/// A refusal without its advice about the flags of a command, which follows in sentences of its own.
fn without_flags(text: &str) -> String {
    let mut sentences = text.split(". ");
    let first = sentences.next().into_iter();
    Vec::from_iter(first.chain(sentences.filter(|it| !it.contains(" --")))).join(". ")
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

/// A part of a URL without its escapes.
pub fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
