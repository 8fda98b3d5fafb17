//! AWS Signature Version 4, for requests whose body is at hand.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_model::calendar;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::hmac;
use ureq::http::Method;

use crate::digest::{hex, sha256, sha256_hex};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// Who signs, and for which region.
pub(super) struct Credentials {
    pub(super) key_id: String,
    pub(super) secret: String,
    /// Of temporary credentials.
    pub(super) token: Option<String>,
    pub(super) region: String,
}

/// Shows no secret.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key_id)
    }
}

/// A request before it is signed.
pub(super) struct Unsigned<'a> {
    pub(super) method: Method,
    pub(super) host: &'a str,
    /// Encoded.
    pub(super) path: String,
    /// Encoded, and in the order of its names.
    pub(super) query: String,
    /// Whether it must fail if the object exists.
    pub(super) is_conditional: bool,
    pub(super) body: &'a [u8],
}

impl Credentials {
    /// All headers of a request, the signature last. It covers the body, so the server refuses one that was damaged.
    pub(super) fn headers(
        &self,
        request: &Unsigned<'_>,
        now_ms: i64,
    ) -> Vec<(&'static str, String)> {
        let time = calendar::format(now_ms).replace(['-', ':'], "");
        let (day, time) = (format!("{time:.8}"), format!("{time:.15}Z"));
        let digest = sha256(request.body);
        let body_hash = hex(&digest);
        let mut headers = vec![("host", request.host.to_owned())];
        headers.extend(
            request
                .is_conditional
                .then(|| ("if-none-match", "*".to_owned())),
        );
        // A bucket with Object Lock takes no object without it.
        let checksum = || ("x-amz-checksum-sha256", STANDARD.encode(digest));
        headers.extend((request.method == Method::PUT).then(checksum));
        headers.push(("x-amz-content-sha256", body_hash.clone()));
        headers.push(("x-amz-date", time.clone()));
        headers.extend(self.token.clone().map(|it| ("x-amz-security-token", it)));

        let names = headers
            .iter()
            .map(|(name, _)| *name)
            .collect::<Vec<_>>()
            .join(";");
        let lines = headers
            .iter()
            .flat_map(|(name, value)| [name, ":", value, "\n"]);
        let lines: String = lines.collect();
        let Unsigned {
            method,
            path,
            query,
            ..
        } = request;
        let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{body_hash}");
        let scope = format!("{day}/{}/s3/aws4_request", self.region);
        let signed = format!(
            "{ALGORITHM}\n{time}\n{scope}\n{}",
            sha256_hex(canonical.as_bytes())
        );
        let sign = |key: Vec<u8>, text: &str| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
        };
        let key = scope
            .split('/')
            .fold(format!("AWS4{}", self.secret).into_bytes(), sign);
        let (key_id, signature) = (&self.key_id, hex(&sign(key, &signed)));
        headers.push((
            "authorization",
            format!("{ALGORITHM} Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature}"),
        ));
        headers
    }
}

/// A value of a query.
pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(super) fn encode_path(path: &str) -> String {
    utf8_percent_encode(path, RESERVED_IN_PATH).to_string()
}
