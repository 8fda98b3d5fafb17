//! Errors, with Confluent's codes. Clients and scripts look at the codes, and at how some messages begin.

use std::fmt::Display;

use chronik_protocol::own::registry::CallAnswer;
use serde_json::json;

/// Why a request fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// A status of HTTP, or one with two more digits.
    pub code: i32,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Refusal {
    /// A refusal with any code.
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code, message }
    }

    /// The caller should try again. Clients do that by themselves, whereas they take a 404 as final.
    pub fn unavailable(why: impl Display) -> Self {
        let message = format!("The schema registry is not available: {why}. Try again");
        Self::new(50301, message)
    }

    /// Its status of HTTP.
    pub(crate) const fn status(&self) -> i32 {
        if self.code < 1000 {
            self.code
        } else {
            self.code / 100
        }
    }

    pub(crate) fn no_subject(subject: &str) -> Self {
        Self::new(40401, format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_version(version: impl Display) -> Self {
        Self::new(40402, format!("Version {version} not found."))
    }

    pub(crate) fn no_schema(name: impl Display) -> Self {
        Self::new(40403, format!("Schema {name} not found"))
    }

    pub(crate) fn invalid_schema(why: impl Display) -> Self {
        Self::new(42201, format!("Invalid schema: {why}"))
    }

    pub(crate) fn not_permitted(why: impl Into<String>) -> Self {
        Self::new(42205, why)
    }
}

impl From<Refusal> for CallAnswer {
    fn from(refusal: Refusal) -> Self {
        let status = refusal.status();
        let body = json!({"error_code": refusal.code, "message": refusal.message});
        Self {
            status: i16::try_from(status).unwrap_or(500),
            body: body.to_string().into(),
        }
    }
}
