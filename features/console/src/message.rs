//! The form of the console's answers and errors.

use std::borrow::Cow;

use chronik_http::{Problem, Response};
use chronik_model::ErrorCode;
use serde_json::{Value, json};

use crate::api::decoded;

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

pub(crate) fn ok(content_type: &'static str, body: impl Into<Cow<'static, [u8]>>) -> Response {
    let response = Response::new(200, content_type, body);
    (SAFEGUARDS.iter()).fold(response, |response, (name, value)| {
        response.with(name, value)
    })
}

pub(crate) fn json(body: Value) -> Response {
    ok(
        "application/json",
        (decoded::text(body) + "\n").into_bytes(),
    )
}

/// As in RFC 9457. Where no header would get the caller in, it is not asked for one.
pub(crate) fn refusal(problem: &Problem) -> Response {
    let status = match problem.status {
        401 if problem.challenges.is_empty() => 403,
        status => status,
    };
    let body = json!({
        "type": "about:blank",
        "title": title(status),
        "status": status,
        "detail": problem.detail,
        "code": problem.code.map(ErrorCode::name),
    });
    let mut response = ok("application/problem+json", format!("{body}\n").into_bytes());
    response.status = status;
    (problem.challenges.iter()).fold(response, |response, it| {
        response.with("www-authenticate", it)
    })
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
