//! A client of a schema registry: the cluster's own over the Kafka connection, or an outside one over HTTP.

mod audience;
mod decoder;
mod difference;
mod encoder;
mod line;
mod outside;
mod subjects;
mod versions;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_client::{Client, ClientError, ClientResult, RegistryLogin, Retry, Target, plain};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::registry::{Call, CallAnswer, Field, RegistryRequest};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use audience::Audience;
pub use chronik_search::{Decoded, Part};
pub use decoder::{Decode, Decoder};
pub use difference::Difference;
pub use encoder::{Encoder, Wanted, parse_id};
pub use line::record_line;
pub use outside::Outside;
pub use subjects::{Created, DeletedVersions, Setting, Verdict, VersionSummary};
pub use versions::{
    Definition, Reference, Version, context_of, parse_version, parse_version_or_latest,
};

/// What a part of a path or a query has without an escape.
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
/// The longest path that a [`Call`] holds.
const MAX_PATH_BYTES: usize = i16::MAX as usize;
const REGISTRY: i16 = ApiKey::Registry.code();

/// Where schemas are kept. The default is the cluster.
#[derive(Debug, Default, Clone)]
pub struct Registry {
    outside: Option<Arc<Outside>>,
    /// `None` if the client reads for itself.
    audience: Option<Arc<dyn Audience>>,
}

/// A registry and the way to it, for a series of calls.
#[derive(Debug)]
pub struct Session<'a> {
    registry: &'a Registry,
    client: &'a mut Client,
    /// See [`Self::last_status`].
    last_status: Option<u16>,
    /// Whether a call is repeated while the answer is 503.
    is_patient: bool,
}

/// What a registry has answered.
#[derive(Debug)]
pub struct Answer {
    status: u16,
    body: Bytes,
    /// What was asked, as the end of "cannot".
    what: String,
}

impl Registry {
    /// The registry at `urls`, or else at `schema.registry.url` in the file of client `properties`, or else the cluster's.
    /// Several addresses have commas between them. Nothing is sent yet.
    ///
    /// # Errors
    /// [`ClientError::Usage`] with what to change.
    pub fn open(
        urls: Option<&str>,
        properties: Option<&Path>,
        timeout: Duration,
    ) -> ClientResult<Self> {
        let read = |path: &Path| {
            let login = RegistryLogin::of_file(path);
            login.map_err(|why| ClientError::Usage(format!("{}: {why}", path.display())))
        };
        let login = properties.map(read).transpose()?.unwrap_or_default();
        let configured = login.urls().map(|it| String::from_utf8_lossy(it.expose()));
        let outside = urls
            .or(configured.as_deref())
            .map(|it| Outside::new(it, &login, timeout).map(Arc::new));
        Ok(Self {
            outside: outside.transpose().map_err(ClientError::Usage)?,
            audience: None,
        })
    }

    /// The cluster's, for a client that reads on behalf of others. A [`Decoder`] uses only what they may read.
    #[must_use]
    pub fn on_behalf_of(audience: Arc<dyn Audience>) -> Self {
        Self {
            outside: None,
            audience: Some(audience),
        }
    }

    /// Whether somebody has named it.
    pub const fn is_outside(&self) -> bool {
        self.outside.is_some()
    }

    /// Calls go through `client`, unless the registry is outside.
    pub const fn through<'a>(&'a self, client: &'a mut Client) -> Session<'a> {
        Session {
            registry: self,
            client,
            last_status: None,
            is_patient: true,
        }
    }
}

impl Session<'_> {
    /// Sends one request of Confluent's REST API, and again while the answer is 503. `what` ends the word "cannot".
    ///
    /// # Errors
    /// No answer has come. One that refuses is an [`Answer`].
    pub fn call(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        what: &str,
    ) -> ClientResult<Answer> {
        let what = plain(what).into_owned();
        if path.len() > MAX_PATH_BYTES {
            return Err(ClientError::Usage(
                "the name of the subject is too long".to_owned(),
            ));
        }
        let call = Call {
            method: method.to_owned(),
            path: path.to_owned(),
            body: body.map(Value::to_string).unwrap_or_default().into(),
        };
        let is_patient = self.is_patient;
        let is_unavailable = |it: &ClientResult<_>| is_patient && matches!(it, Ok((503, _)));
        let attempts = Retry::within(self.client.timeout());
        self.last_status = None;
        let (status, body) = attempts.repeat(is_unavailable, |_| match &self.registry.outside {
            Some(outside) => outside
                .send(&call)
                .map_err(|why| ClientError::cannot(&what, why)),
            None => self.ask_cluster(&call, &what),
        })?;
        self.last_status = Some(status);
        Ok(Answer { status, body, what })
    }

    /// The status of HTTP with which the last call was answered, if it was. It tells the kind of a refusal.
    #[must_use]
    pub const fn last_status(&self) -> Option<u16> {
        self.last_status
    }

    /// See [`Registry::is_outside`].
    #[must_use]
    pub const fn is_outside(&self) -> bool {
        self.registry.is_outside()
    }

    /// [`Self::call`] for GET.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub fn get(&mut self, path: &str, what: &str) -> ClientResult<Answer> {
        self.call("GET", path, None, what)
    }

    /// Whether there is a registry to ask. Apache Kafka lacks the request.
    fn exists(&mut self) -> ClientResult<bool> {
        let request = OwnRequest::<REGISTRY>(Bytes::new());
        Ok(self.registry.is_outside() || self.client.serves(Target::Any, &request)?)
    }

    fn ask_cluster(&mut self, call: &Call, what: &str) -> ClientResult<(u16, Bytes)> {
        let request = OwnRequest::<REGISTRY>(RegistryRequest::Call(call.clone()).encode());
        // A second deletion would be refused, or would take the next version.
        let answer = match call.method.as_str() {
            "DELETE" => self.client.call(Target::Any, &request),
            _ => self.client.ask_any(&request),
        };
        let answer = answer.map_err(|mut error| {
            if let ClientError::Lost { changes, .. } = &mut error {
                *changes = call.method != "GET";
            }
            if !matches!(error, ClientError::Unsupported { .. }) {
                return error;
            }
            ClientError::cannot(what, "the cluster has no schema registry")
                .advising(". Name an outside one with --registry URL")
        })?;
        let answer =
            CallAnswer::decode(&answer.0).map_err(|error| ClientError::cannot(what, error))?;
        Ok((answer.status.cast_unsigned(), answer.body))
    }
}

impl Answer {
    /// The `error_code` of a refusal.
    #[must_use]
    pub fn code(&self) -> Option<i64> {
        self.refusal()?.get("error_code")?.as_i64()
    }

    /// The body of a success.
    ///
    /// # Errors
    /// The registry has refused, or the body is no `T`.
    pub fn json<T: DeserializeOwned>(&self) -> ClientResult<T> {
        const NO_REGISTRY: &str = ". Is it the address of a schema registry?";
        let cannot = |why: String| ClientError::cannot(&self.what, why);
        if self.is_success() {
            let unexpected = |error| {
                cannot(format!(
                    "the answer is unexpected: {}",
                    plain(&format!("{error}"))
                ))
            };
            return serde_json::from_slice(&self.body)
                .map_err(|it| unexpected(it).advising(NO_REGISTRY));
        }
        let refusal = self.refusal().unwrap_or_default();
        let why = match (refusal["message"].as_str(), self.code()) {
            (Some(message), Some(code)) => {
                format!("{} ({code})", plain(message).trim_end_matches('.'))
            }
            _ => format!("the server answers with status {}", self.status),
        };
        Err(cannot(why).advising(match (self.status, self.code()) {
            (401, _) => ". Set basic.auth.user.info or bearer.auth.token in the client properties",
            (300..=499, None) => NO_REGISTRY,
            _ => "",
        }))
    }

    /// The same, with `None` if the registry lacks what was asked for.
    ///
    /// # Errors
    /// Those of [`Self::json`].
    pub fn found<T: DeserializeOwned>(&self) -> ClientResult<Option<T>> {
        match (self.status, self.code()) {
            (404, Some(_)) => Ok(None),
            _ => self.json().map(Some),
        }
    }

    const fn is_success(&self) -> bool {
        matches!(self.status, 200..=299)
    }

    fn refusal(&self) -> Option<Value> {
        (!self.is_success()).then(|| serde_json::from_slice(&self.body).ok())?
    }
}

/// A subject as one part of a path, or as the value of a parameter.
#[must_use]
pub fn escaped(subject: &str) -> String {
    utf8_percent_encode(subject, UNRESERVED).to_string()
}
