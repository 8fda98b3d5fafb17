//! A backup in a bucket of S3, or of a server that speaks its API. AWS's own variables say where and as whom.

mod signature;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronik_cli::{Retry, now_ms, plain};
use ureq::Agent;
use ureq::http::{Method, Request, StatusCode};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::{MAX_FILE_BYTES, Store};
use signature::{Credentials, Unsigned, encode, encode_path};

/// Time for one request with its body. A data file takes that long at 28 kB/s.
const REQUEST_TIME: Duration = Duration::from_secs(300);

/// See the module.
#[derive(Debug)]
pub(super) struct Bucket {
    agent: Agent,
    /// `http` or `https`.
    scheme: String,
    /// With its port, if it has one.
    host: String,
    /// The bucket's path on the host, with a slash at both ends.
    root: String,
    /// What stands before every key; empty, or with a slash at the end.
    prefix: String,
    credentials: Credentials,
    /// How long a request that fails is repeated.
    patience: Duration,
}

/// An answer of the server.
struct Answer {
    status: StatusCode,
    body: Vec<u8>,
}

impl Bucket {
    /// `address` is `BUCKET/PREFIX`.
    pub(super) fn open(address: &str, timeout: Duration) -> Result<Self, String> {
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        let is_of_name = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'.' | b'_');
        if bucket.is_empty() || !bucket.bytes().all(is_of_name) {
            return Err(format!(
                "{bucket:?} is no name of a bucket: write s3://BUCKET/PREFIX"
            ));
        }
        let keys = variable(&["AWS_ACCESS_KEY_ID"]).zip(variable(&["AWS_SECRET_ACCESS_KEY"]));
        let (key_id, secret) = keys.ok_or(
            "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL for a server that is not AWS's",
        )?;
        let region = variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let url = match variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]) {
            Some(endpoint) => format!("{}/{bucket}/", endpoint.trim_end_matches('/')),
            // AWS's certificate does not cover a name with dots.
            None if bucket.contains('.') => format!("https://s3.{region}.amazonaws.com/{bucket}/"),
            None => format!("https://{bucket}.s3.{region}.amazonaws.com/"),
        };
        let parts = url
            .split_once("://")
            .filter(|(it, _)| ["http", "https"].contains(it));
        let (scheme, rest) = parts.ok_or("AWS_ENDPOINT_URL must begin with http:// or https://")?;
        let (host, root) = rest.split_at(rest.find('/').expect("it ends with a slash"));
        let parts = prefix.split('/').filter(|part| !part.is_empty());
        Ok(Self {
            agent: agent(scheme == "https", timeout),
            scheme: scheme.to_owned(),
            host: host.to_owned(),
            root: root.to_owned(),
            prefix: parts.flat_map(|part| [part, "/"]).collect(),
            credentials: Credentials {
                key_id,
                secret,
                token: variable(&["AWS_SESSION_TOKEN"]),
                region,
            },
            patience: 3 * timeout,
        })
    }

    fn object<'a>(&'a self, method: Method, key: &str, body: &'a [u8]) -> Unsigned<'a> {
        Unsigned {
            method,
            host: &self.host,
            path: encode_path(&format!("{}{}{key}", self.root, self.prefix)),
            query: String::new(),
            is_conditional: false,
            body,
        }
    }

    /// Sends a request, and again while the network or the server fails. Every request here may be repeated.
    fn send(&self, request: &Unsigned<'_>) -> io::Result<Answer> {
        let mut retry = None;
        loop {
            let answer = self.send_once(request);
            let may_pass = match &answer {
                Ok(Answer { status, .. }) => {
                    status.is_server_error() || matches!(status.as_u16(), 408 | 409 | 429)
                }
                // A certificate that is not trusted comes as invalid data.
                Err(ureq::Error::Io(error)) => error.kind() != io::ErrorKind::InvalidData,
                Err(error) => !matches!(error, ureq::Error::Http(_) | ureq::Error::BadUri(_)),
            };
            if !may_pass
                || !retry
                    .get_or_insert_with(|| Retry::within(self.patience))
                    .again()
            {
                return answer.map_err(|error| io::Error::other(format!("{}: {error}", self.host)));
            }
        }
    }

    fn send_once(&self, request: &Unsigned<'_>) -> Result<Answer, ureq::Error> {
        let mark = if request.query.is_empty() { "" } else { "?" };
        let (scheme, host) = (&self.scheme, &self.host);
        let url = format!("{scheme}://{host}{}{mark}{}", request.path, request.query);
        let mut builder = Request::builder().method(&request.method).uri(url);
        for (name, value) in self.credentials.headers(request, now_ms()) {
            builder = builder.header(name, value);
        }
        let mut response = if request.method == Method::PUT {
            self.agent.run(builder.body(request.body)?)?
        } else {
            self.agent.run(builder.body(())?)?
        };
        let body = response
            .body_mut()
            .with_config()
            .limit(MAX_FILE_BYTES)
            .read_to_vec()?;
        let status = response.status();
        Ok(Answer { status, body })
    }
}

impl Store for Bucket {
    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let answer = self.send(&self.object(Method::GET, key, &[]))?;
        if answer.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        answer.success().map(Some)
    }

    fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        self.send(&self.object(Method::PUT, key, bytes))?
            .success()
            .map(drop)
    }

    fn put_new(&self, key: &str, bytes: &[u8]) -> io::Result<bool> {
        let answer = self.send(&Unsigned {
            is_conditional: true,
            ..self.object(Method::PUT, key, bytes)
        })?;
        if answer.status == StatusCode::PRECONDITION_FAILED {
            // It may be that of an attempt whose answer was lost.
            return Ok(self.get(key)?.is_some_and(|stored| stored == bytes));
        }
        answer.success().map(|_| true)
    }

    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        let prefix = encode(&format!("{}{directory}/", self.prefix));
        let (mut found, mut continuation) = (BTreeMap::new(), String::new());
        loop {
            let answer = self.send(&Unsigned {
                path: encode_path(&self.root),
                query: format!("{continuation}list-type=2&prefix={prefix}"),
                ..self.object(Method::GET, "", &[])
            })?;
            let page = String::from_utf8_lossy(&answer.success()?).into_owned();
            let unreadable =
                || io::Error::other(format!("{} does not answer as S3 does", self.host));
            for entry in page.split("<Contents>").skip(1) {
                let key = element(entry, "Key").ok_or_else(unreadable)?;
                let size = element(entry, "Size").and_then(|it| it.parse().ok());
                let key = key.strip_prefix(&self.prefix).map(str::to_owned);
                found.extend([key.zip(size).ok_or_else(unreadable)?]);
            }
            if element(&page, "IsTruncated").ok_or_else(unreadable)? != "true" {
                return Ok(found);
            }
            let token = element(&page, "NextContinuationToken").ok_or_else(unreadable)?;
            let next = format!("continuation-token={}&", encode(&token));
            if std::mem::replace(&mut continuation, next) == continuation {
                return Err(unreadable());
            }
        }
    }

    fn remove(&self, key: &str) -> io::Result<()> {
        let answer = self.send(&self.object(Method::DELETE, key, &[]))?;
        if answer.status == StatusCode::NOT_FOUND {
            return Ok(());
        }
        answer.success().map(drop)
    }
}

impl Answer {
    /// The body, or what the server has said instead.
    fn success(self) -> io::Result<Vec<u8>> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let text = String::from_utf8_lossy(&self.body);
        let code = element(&text, "Code").unwrap_or_else(|| self.status.to_string());
        let advice = match code.as_str() {
            "NoSuchBucket" => ". Create the bucket first",
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" => {
                ". Check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN"
            }
            "PermanentRedirect" | "AuthorizationHeaderMalformed" => ". Check AWS_REGION",
            _ => "",
        };
        let message = element(&text, "Message").unwrap_or_else(|| "the server refuses".to_owned());
        let said = format!("{:.300} ({code:.60})", message.trim_end_matches('.'));
        Err(io::Error::other(format!("{}{advice}", plain(&said))))
    }
}

/// The text of the first element with this name. Those that are read here have no attributes and no children.
fn element(xml: &str, name: &str) -> Option<String> {
    const ESCAPES: [(&str, &str); 7] = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ];
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    let unescape = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
    Some(ESCAPES.iter().fold(text.to_owned(), unescape))
}

/// The value of the first of these variables that has one.
fn variable(names: &[&str]) -> Option<String> {
    let mut values = names.iter().filter_map(|name| std::env::var(name).ok());
    values.find(|value| !value.is_empty())
}

/// An HTTP client that trusts the system's certificates, or those of `SSL_CERT_FILE`.
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, and compiles in half the time of aws-lc"
)]
fn agent(uses_tls: bool, timeout: Duration) -> Agent {
    let trusted = uses_tls.then(|| rustls_native_certs::load_native_certs().certs);
    let trusted = trusted
        .iter()
        .flatten()
        .map(|it| Certificate::from_der(it).to_owned());
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(RootCerts::Specific(Arc::new(trusted.collect())));
    Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_connect(Some(timeout))
        .timeout_global(Some(REQUEST_TIME))
        .tls_config(tls.build())
        .build()
        .into()
}
