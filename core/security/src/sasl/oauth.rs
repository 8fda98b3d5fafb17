//! The messages of OAUTHBEARER (RFC 7628).
//!
//! ```text
//! client  n,[a=identity], ^A auth=Bearer token ^A { key=value ^A } ^A
//! server  nothing, or an error as JSON
//! client  after an error: ^A
//! ```

use std::collections::BTreeMap;

use super::scram::split_header;
use super::{Refusal, Secret};

/// What a client is told of any token that is refused.
pub(super) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// The authorization id and the token in a client's message. Extensions (KIP-342) are passed over, as in Kafka.
pub(super) fn parse(message: &str) -> Result<(Option<String>, &str), Refusal> {
    let (identity, rest) = split_header(message)?;
    let pairs = rest.strip_prefix('\x01');
    let pairs = pairs.and_then(|rest| rest.strip_suffix("\x01\x01"));
    let pairs = pairs.ok_or(Refusal::Malformed("its separators are missing"))?;
    let mut values = pairs
        .split('\x01')
        .filter_map(|it| it.strip_prefix("auth="));
    match (
        values.next().and_then(|it| it.split_once(' ')),
        values.next(),
    ) {
        (Some((scheme, token)), None) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok((identity, token.trim_start_matches(' ')))
        }
        _ => Err(Refusal::Malformed("it does not have one auth=Bearer")),
    }
}

/// What a client sends.
pub(super) fn message(token: &Secret, extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let mut message = [b"n,,\x01auth=Bearer ", token.expose(), b"\x01"].concat();
    for (key, value) in extensions {
        message.extend_from_slice(format!("{key}={value}\x01").as_bytes());
    }
    message.push(1);
    message
}
