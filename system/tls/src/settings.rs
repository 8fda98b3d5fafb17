//! Kafka's `ssl.*` keys, of one listener or one client.

use std::fmt;

use rustls::crypto::ring::cipher_suite as suites;
use rustls::{SupportedCipherSuite, SupportedProtocolVersion, version};

use super::TlsError;

/// What the keys say. Its `Debug` shows no secret.
#[derive(Clone, PartialEq)]
pub struct TlsSettings {
    pub(super) key_store: Option<Source>,
    pub(super) key_store_password: Option<String>,
    pub(super) key_password: Option<String>,
    pub(super) trust_store: Option<Source>,
    pub(super) trust_store_password: Option<String>,
    pub(super) client_auth: ClientAuth,
    pub(super) checks_host_name: bool,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) suites: Vec<SupportedCipherSuite>,
    pub(super) mapping_rules: String,
    pub(super) allows_other_subject: bool,
    pub(super) allows_other_names: bool,
}

/// `ssl.client.auth`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    None,
    /// A client may show one, which then has to be trusted.
    Requested,
    /// A client has to show one.
    Required,
}

/// Where a store is.
#[derive(Clone, PartialEq)]
pub(super) enum Source {
    File(String),
    /// PEM in the properties (KIP-651).
    Text(String),
}

/// The suites under Java's names, the preferred one first. AES with 128 bits is as safe as the key exchange, and the fastest.
#[rustfmt::skip] // A table has one line for each row.
static SUITES: [(&str, &SupportedCipherSuite); 9] = [
    ("TLS_AES_128_GCM_SHA256", &suites::TLS13_AES_128_GCM_SHA256),
    ("TLS_AES_256_GCM_SHA384", &suites::TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", &suites::TLS13_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", &suites::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", &suites::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", &suites::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", &suites::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", &suites::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", &suites::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];

const OWN_ENGINES: [&str; 2] = [
    "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory",
    "org.apache.kafka.common.security.ssl.CommonNameLoggingSslEngineFactory",
];

impl TlsSettings {
    /// Reads the keys. `value` is asked with names that have no listener prefix.
    ///
    /// # Errors
    /// Keys contradict each other, or ask for what is not built.
    pub fn read(value: &dyn Fn(&str) -> Option<String>) -> Result<Self, TlsError> {
        let text = |key: &str| Some(value(key)?.trim().to_owned()).filter(|it| !it.is_empty());
        let is_on = |key| text(key).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        check_built(&text)?;
        let client_auth = match text("ssl.client.auth")
            .map(|it| it.to_lowercase())
            .as_deref()
        {
            None | Some("none") => ClientAuth::None,
            Some("requested") => ClientAuth::Requested,
            Some("required") => ClientAuth::Required,
            Some(_) => return Err("ssl.client.auth is none of required, requested and none".into()),
        };
        let algorithm = value("ssl.endpoint.identification.algorithm");
        let checks_host_name = match algorithm.map(|it| it.trim().to_lowercase()).as_deref() {
            None | Some("https" | "ldaps") => true,
            // librdkafka's word for it.
            Some("" | "none") => false,
            Some(_) => {
                return Err(
                    "ssl.endpoint.identification.algorithm is neither https nor empty".into(),
                );
            }
        };
        let trust_store = one_of(
            text("ssl.truststore.location"),
            text("ssl.truststore.certificates"),
            "ssl.truststore.location and ssl.truststore.certificates are both set: remove one",
        )?;
        let (versions, suites) = ciphers(text("ssl.enabled.protocols"), text("ssl.cipher.suites"))?;
        Ok(Self {
            key_store: key_store(&text)?,
            key_store_password: text("ssl.keystore.password"),
            key_password: text("ssl.key.password"),
            trust_store,
            trust_store_password: text("ssl.truststore.password"),
            client_auth,
            checks_host_name,
            versions,
            suites,
            mapping_rules: text("ssl.principal.mapping.rules").unwrap_or_else(|| "DEFAULT".into()),
            allows_other_subject: is_on("ssl.allow.dn.changes"),
            allows_other_names: is_on("ssl.allow.san.changes"),
        })
    }

    /// The paths of the stores that are files.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        let sources = self.key_store.iter().chain(&self.trust_store);
        sources.filter_map(|source| match source {
            Source::File(path) => Some(path.as_str()),
            Source::Text(_) => None,
        })
    }

    /// Whether a server asks its clients for certificates.
    #[must_use]
    pub const fn client_auth(&self) -> ClientAuth {
        self.client_auth
    }

    /// The same with `ssl.client.auth=none`.
    #[must_use]
    pub fn without_client_auth(&self) -> Self {
        Self {
            client_auth: ClientAuth::None,
            ..self.clone()
        }
    }
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSettings")
            .field("paths", &self.paths().collect::<Vec<_>>())
            .field("client_auth", &self.client_auth)
            .finish_non_exhaustive()
    }
}

fn check_built(text: &dyn Fn(&str) -> Option<String>) -> Result<(), TlsError> {
    if text("ssl.engine.factory.class").is_some_and(|it| !OWN_ENGINES.contains(&it.as_str())) {
        return Err("ssl.engine.factory.class names Java code, which can not run here: remove it, and name the keystore and truststore in ssl.keystore.location and ssl.truststore.location".into());
    }
    for key in ["ssl.keystore.type", "ssl.truststore.type"] {
        let is_read = |it: &String| ["JKS", "PKCS12", "PEM"].contains(&it.to_uppercase().as_str());
        if let Some(kind) = text(key).filter(|it| !is_read(it)) {
            return Err(TlsError(format!(
                "{key} is {kind}: convert the store to PEM, PKCS12 or JKS"
            )));
        }
    }
    Ok(())
}

fn key_store(text: &dyn Fn(&str) -> Option<String>) -> Result<Option<Source>, TlsError> {
    let pem = match (
        text("ssl.keystore.key"),
        text("ssl.keystore.certificate.chain"),
    ) {
        (Some(key), Some(chain)) => Some(format!("{key}\n{chain}")),
        (None, None) => None,
        _ => {
            return Err(
                "ssl.keystore.key and ssl.keystore.certificate.chain belong together: set both"
                    .into(),
            );
        }
    };
    let both = "ssl.keystore.location and ssl.keystore.key are both set: remove one";
    one_of(text("ssl.keystore.location"), pem, both)
}

fn one_of(
    path: Option<String>,
    pem: Option<String>,
    both: &str,
) -> Result<Option<Source>, TlsError> {
    match (path, pem) {
        (Some(_), Some(_)) => Err(both.into()),
        (path, pem) => Ok(path.map(Source::File).or_else(|| pem.map(Source::Text))),
    }
}

type Ciphers = (
    Vec<&'static SupportedProtocolVersion>,
    Vec<SupportedCipherSuite>,
);

/// What both lists allow of what is built. Older versions and suites in them are passed over.
fn ciphers(protocols: Option<String>, names: Option<String>) -> Result<Ciphers, TlsError> {
    let protocols = protocols.unwrap_or_else(|| "TLSv1.2,TLSv1.3".to_owned());
    let mut versions = Vec::new();
    for (name, version) in [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)] {
        versions.extend(
            protocols
                .split(',')
                .any(|it| it.trim() == name)
                .then_some(version),
        );
    }
    if versions.is_empty() {
        return Err("ssl.enabled.protocols has neither TLSv1.2 nor TLSv1.3, and older versions are not built".into());
    }
    let named = |name: &str| SUITES.iter().find(|it| it.0 == name.trim()).map(|it| *it.1);
    let mut suites: Vec<SupportedCipherSuite> = match names {
        Some(names) => names.split(',').filter_map(named).collect(),
        None => SUITES.iter().map(|it| *it.1).collect(),
    };
    suites.retain(|suite| versions.contains(&suite.version()));
    versions.retain(|version| suites.iter().any(|suite| suite.version() == *version));
    if suites.is_empty() {
        let all: Vec<&str> = SUITES.iter().map(|it| it.0).collect();
        return Err(TlsError(format!(
            "ssl.cipher.suites has no suite that is built for the versions of ssl.enabled.protocols: choose from {}",
            all.join(", ")
        )));
    }
    Ok((versions, suites))
}
