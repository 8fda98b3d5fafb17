//! The headers with which a browser lets a page of an allowed origin call a port (CORS).

use axum::http::{HeaderMap, HeaderValue};

use crate::Head;

/// Whether a browser asks for permission before the request itself. It sends no credentials with that.
pub(crate) fn is_preflight(head: &Head<'_>) -> bool {
    head.method == "OPTIONS" && head.header("access-control-request-method").is_some()
}

/// Adds them to an answer, which may be an error. Only a page that is listed by name may use the browser's own credentials.
pub(crate) fn allow(origin: &str, head: &Head<'_>, headers: &mut HeaderMap) {
    for (name, value) in [
        ("vary", Some("origin")),
        ("access-control-allow-origin", Some(origin)),
        (
            "access-control-allow-credentials",
            (origin != "*").then_some("true"),
        ),
        (
            "access-control-allow-methods",
            head.header("access-control-request-method"),
        ),
        (
            "access-control-allow-headers",
            head.header("access-control-request-headers"),
        ),
    ] {
        if let Some(Ok(value)) = value.map(HeaderValue::from_str) {
            headers.append(name, value);
        }
    }
}
