//! Errors, with the codes of Confluent's REST Proxy. The first three digits of a code are the status of HTTP.

use chronik_client::ClientError;
use chronik_http::{Problem, Response};
use serde_json::{Value, json};

use crate::format::V2;

pub(crate) const BAD_REQUEST: i32 = 400;
pub(crate) const TOO_LARGE: i32 = 413;
pub(crate) const WRONG_MEDIA_TYPE: i32 = 415;
/// The body is JSON, and lacks a field or has one of the wrong type.
pub(crate) const WRONG_FIELD: i32 = 422;
pub(crate) const BUSY: i32 = 429;
/// The cluster refuses what was asked, such as an offset that is out of range.
pub(crate) const REFUSED: i32 = 40002;
pub(crate) const NOT_LOGGED_IN: i32 = 40101;
pub(crate) const FORBIDDEN: i32 = 40301;
pub(crate) const NO_TOPIC: i32 = 40401;
pub(crate) const NO_PARTITION: i32 = 40402;
pub(crate) const NO_INSTANCE: i32 = 40403;
/// v3 has this code for a topic or a setting that is not there.
pub(crate) const NOT_FOUND: i32 = 40403;
pub(crate) const OTHER_FORMAT: i32 = 40601;
pub(crate) const INSTANCE_EXISTS: i32 = 40902;
pub(crate) const WRONG_STATE: i32 = 40903;
pub(crate) const NO_KEY_SCHEMA: i32 = 42201;
pub(crate) const NO_VALUE_SCHEMA: i32 = 42202;
pub(crate) const WRONG_SETTING: i32 = 42204;
pub(crate) const WRONG_SCHEMA: i32 = 42205;
pub(crate) const EMPTY_BODY: i32 = 42206;
/// The registry lacks a schema, or refuses it.
pub(crate) const NO_SCHEMA: i32 = 42207;
/// The cluster refuses, and would do so again.
pub(crate) const KAFKA: i32 = 50002;
/// It may work a little later.
pub(crate) const RETRIABLE: i32 = 50003;

/// The result of a step of a request.
pub(crate) type Done<T> = Result<T, Refusal>;

/// Why a request, or one of its records, has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) code: i32,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(code: i32, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code, message }
    }

    /// The cluster has answered with an error code. `what` ends the word "cannot".
    pub(crate) fn of_code(what: String, code: i16, message: Option<&str>) -> Self {
        ClientError::refused(what, code, message).into()
    }

    /// The same refusal, which names the place in the request first.
    pub(crate) fn at(self, place: &str) -> Self {
        Self::new(self.code, format!("{place}: {}", self.message))
    }

    pub(crate) fn status(&self) -> u16 {
        let status = if self.code < 1000 {
            self.code
        } else {
            self.code / 100
        };
        u16::try_from(status).unwrap_or(500)
    }

    pub(crate) fn json(&self) -> Value {
        json!({"error_code": self.code, "message": self.message})
    }

    pub(crate) fn response(&self) -> Response {
        Response::new(self.status(), V2, self.json().to_string().into_bytes())
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        let is_retriable = error.is_nobody();
        let problem = Problem::from(error);
        let code = match problem.status {
            400 if problem.code.is_none() => BAD_REQUEST,
            401 => NOT_LOGGED_IN,
            403 => FORBIDDEN,
            404 => NO_TOPIC,
            429 | 503 | 504 => RETRIABLE,
            _ if is_retriable => RETRIABLE,
            _ => KAFKA,
        };
        Self::new(code, problem.detail)
    }
}
