//! Where the keys are that bearer tokens are checked with.

use std::path::PathBuf;
use std::time::Duration;

use chronik_security::sasl::{LoginModule, Mechanism};

use super::{Keys, not_built};
use crate::failure::ConfigFailure;
use crate::listeners::items;

/// A system property in Kafka. Here it is also a key of the configuration file, and no client can set it.
pub(super) const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The key of a claim's value, the key that waives it, and whom the claim tells apart.
const CLAIMS: [(&str, &str, &str); 2] = [
    (
        "sasl.oauthbearer.expected.issuer",
        "sasl.oauthbearer.allow.unverified.issuer",
        "tenant",
    ),
    (
        "sasl.oauthbearer.expected.audience",
        "sasl.oauthbearer.allow.unverified.audience",
        "application",
    ),
];

/// The issuer of the bearer tokens of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuer {
    /// Where its keys are read.
    pub source: KeySource,
    /// Time between two reads of the keys.
    pub refresh: Duration,
    /// The first wait after a failed read.
    pub backoff: Duration,
    /// The longest wait, and the least time between two reads for tokens that no known key has signed.
    pub max_backoff: Duration,
}

/// A JWKS document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A file on this machine.
    File(PathBuf),
    /// An http or https URL.
    Http(String),
}

impl Issuer {
    /// # Errors
    /// There is no address, it is not allowed, or nothing says whose tokens count.
    pub(super) fn of(keys: Keys<'_>, module: Option<&LoginModule>) -> Result<Self, ConfigFailure> {
        let bearer = Some(Mechanism::OAuthBearer);
        let Some(setting) = keys.find(bearer, URL).filter(|it| !it.value.is_empty()) else {
            return Err(keys.problem(&format!(
                "OAUTHBEARER needs {URL}: tokens without a signature are never accepted"
            )));
        };
        let url = setting.value.as_str();
        let allowed = keys.settings.text(ALLOWED_URLS);
        let allowed = allowed.or(keys.java.allowed_urls.as_deref());
        let wrong = |reason: &str| ConfigFailure::invalid(setting.problem(reason));
        if !items(allowed.unwrap_or_default()).any(|it| it == url) {
            return Err(wrong(&format!(
                "this URL is not allowed: add it to {ALLOWED_URLS}"
            )));
        }
        let source = match url.split_once(':') {
            Some(("http" | "https", _)) => KeySource::Http(url.to_owned()),
            Some(("file", path)) => {
                let path = path.strip_prefix("//").unwrap_or(path);
                let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
                KeySource::File(PathBuf::from(&*path))
            }
            _ => return Err(wrong("it must begin with https:, http: or file:")),
        };
        let mut options = module.into_iter().flat_map(|it| it.options.keys());
        if let Some(option) = options.find(|it| it.starts_with("ssl.")) {
            return Err(not_built(format!(
                "listener {}: the option {option} of the login module is not read: name the issuer's certificate authority in the environment variable SSL_CERT_FILE",
                keys.listener
            )));
        }
        check_claims(keys)?;
        let time = |key| Duration::from_millis(keys.number(bearer, key).max(10).unsigned_abs());
        Ok(Self {
            source,
            refresh: time("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
            backoff: time("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
            max_backoff: time("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
        })
    }
}

/// A provider signs the tokens of all its tenants and applications with the same keys.
fn check_claims(keys: Keys<'_>) -> Result<(), ConfigFailure> {
    let text = |key: &str| keys.text(Some(Mechanism::OAuthBearer), key);
    let mut failure = ConfigFailure::default();
    for (expected, waiver, other) in CLAIMS {
        let is_expected = text(expected).is_some_and(|it| items(it).next().is_some());
        if !is_expected && !text(waiver).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            failure.absorb(keys.problem(&format!(
                "OAUTHBEARER needs {expected}, or a token for another {other} of the provider would log in. To allow that, set {waiver}=true"
            )));
        }
    }
    failure.unless_any(())
}
