//! The configurations of rustls that settings and stores lead to, and what a renewed one has to pass.

use std::fmt;
use std::sync::Arc;

use chronik_model::Principal;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use super::certificate::{Certificate, Summary, date};
use super::name::rfc_2253;
use super::settings::Source;
use super::verifier::{Demands, Verifier};
use super::{
    ClientAuth, Identity, MappingRules, Session, TlsError, TlsFailure, TlsSettings, read_key_store,
    read_trust_store,
};

/// The bytes of the stores that settings name. Its `Debug` shows none of them.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsFiles {
    key_store: Option<Vec<u8>>,
    trust_store: Option<Vec<u8>>,
}

/// The stores of one listener or client, read and checked.
#[derive(Debug, Clone)]
pub struct TlsContext {
    settings: TlsSettings,
    identity: Option<Identity>,
    trusted: Option<Vec<CertificateDer<'static>>>,
}

/// The server's side of a listener.
#[derive(Debug)]
pub struct Acceptor {
    config: Arc<ServerConfig>,
    rules: MappingRules,
}

/// Gives the bytes of the file at a path, or the system's reason.
type ReadFile<'a> = &'a dyn Fn(&str) -> Result<Vec<u8>, String>;

/// A client's configuration from Kafka's client properties, in one step.
///
/// # Errors
/// A key or a store is wrong.
pub fn client_config(
    value: &dyn Fn(&str) -> Option<String>,
    read_file: ReadFile<'_>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let settings = TlsSettings::read(value)?;
    let files = TlsFiles::read(&settings, read_file)?;
    TlsContext::new(settings, &files)?.client()
}

impl TlsFiles {
    /// Fetches both stores.
    ///
    /// # Errors
    /// A file can not be read.
    pub fn read(settings: &TlsSettings, read_file: ReadFile<'_>) -> Result<Self, TlsError> {
        let read = |source: &Source| match source {
            Source::Text(text) => Ok(text.clone().into_bytes()),
            Source::File(path) => {
                read_file(path).map_err(|why| TlsError(format!("can not read {path}: {why}")))
            }
        };
        Ok(Self {
            key_store: settings.key_store.as_ref().map(read).transpose()?,
            trust_store: settings.trust_store.as_ref().map(read).transpose()?,
        })
    }
}

impl fmt::Debug for TlsFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsFiles").finish_non_exhaustive()
    }
}

impl TlsContext {
    /// Opens the stores.
    ///
    /// # Errors
    /// A store is damaged or lacks something, or a password is wrong.
    pub fn new(settings: TlsSettings, files: &TlsFiles) -> Result<Self, TlsError> {
        let of = |kind: &str, source: &Option<Source>, TlsError(why)| match source {
            Some(Source::File(path)) => TlsError(format!("the {kind}store {path}: {why}")),
            Some(Source::Text(_)) | None => {
                TlsError(format!("the {kind}store in the settings: {why}"))
            }
        };
        let identity = files.key_store.as_ref().map(|bytes| {
            let password = settings.key_store_password.as_deref();
            read_key_store(bytes, password, settings.key_password.as_deref())
                .map_err(|error| of("key", &settings.key_store, error))
        });
        let trusted = files.trust_store.as_ref().map(|bytes| {
            read_trust_store(bytes, settings.trust_store_password.as_deref())
                .map_err(|error| of("trust", &settings.trust_store, error))
        });
        Ok(Self {
            identity: identity.transpose()?,
            trusted: trusted.transpose()?,
            settings,
        })
    }

    /// The certificate of this end, then its issuers; empty without a key store.
    #[must_use]
    pub fn chain(&self) -> &[Summary] {
        self.identity.as_ref().map_or(&[], |it| &it.chain)
    }

    /// The certificates of the trust store.
    #[must_use]
    pub fn trusted(&self) -> Vec<Summary> {
        let all = self.trusted.iter().flatten();
        all.filter_map(|it| Some(Certificate::parse(it)?.summary()))
            .collect()
    }

    /// Checks that the certificate of this end is valid at a time in seconds since 1970.
    ///
    /// # Errors
    /// It has expired, or is not valid yet.
    pub fn check_dates(&self, now: i64) -> Result<(), TlsError> {
        let own = self.chain().first();
        match own.filter(|it| !(it.not_before..=it.not_after).contains(&now)) {
            None => Ok(()),
            Some(it) if now > it.not_after => Err(TlsError(format!(
                "the certificate {} has expired on {}",
                it.subject,
                date(it.not_after)
            ))),
            Some(it) => Err(TlsError(format!(
                "the certificate {} is not valid before {}",
                it.subject,
                date(it.not_before)
            ))),
        }
    }

    /// For connections that this end opens. Without a trust store the system's authorities count, as Java's do.
    ///
    /// # Errors
    /// Versions and suites do not fit together.
    pub fn client(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let trusted = self.trusted.clone().unwrap_or_else(system_roots);
        let demands = Demands {
            certificate: true,
            host_name: self.settings.checks_host_name,
        };
        let verifier = Arc::new(Verifier::new(trusted, demands));
        let builder = ClientConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.settings.versions)
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.identity {
            Some(identity) => {
                let own = SingleCertAndKey::from(Arc::clone(&identity.key));
                builder.with_client_cert_resolver(Arc::new(own))
            }
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// For connections that this end accepts. No session of an earlier one is resumed.
    ///
    /// Without `may_resume` no tickets are sent: a node that writes and closes would answer one with a reset, and lose what it
    /// has not sent yet.
    ///
    /// # Errors
    /// A store that the settings need is missing, or the mapping rules are wrong.
    pub fn acceptor(&self, may_resume: bool) -> Result<Acceptor, TlsError> {
        let identity = self.identity.as_ref().ok_or(
            "there is no keystore: set ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain",
        )?;
        let builder = ServerConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.settings.versions)
            .map_err(unusable)?;
        let asks = self.settings.client_auth != ClientAuth::None;
        let builder = if asks {
            let trusted = self.trusted.clone().ok_or(
                "certificates of the other end are asked for, and there is no truststore: set ssl.truststore.location or ssl.truststore.certificates",
            )?;
            let demands = Demands {
                certificate: self.settings.client_auth == ClientAuth::Required,
                host_name: false,
            };
            builder.with_client_cert_verifier(Arc::new(Verifier::new(trusted, demands)))
        } else {
            builder.with_no_client_auth()
        };
        let own = SingleCertAndKey::from(Arc::clone(&identity.key));
        let mut config = builder.with_cert_resolver(Arc::new(own));
        config.ignore_client_order = true;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        // A resumed session shows no certificate, so that one which has expired meanwhile would get in.
        let resumes = may_resume && !asks;
        config.send_tls13_tickets = usize::from(resumes);
        if resumes {
            config.ticketer = ring::Ticketer::new().map_err(unusable)?;
        }
        Ok(Acceptor {
            config: Arc::new(config),
            rules: MappingRules::parse(&self.settings.mapping_rules)?,
        })
    }

    fn provider(&self) -> Arc<CryptoProvider> {
        Arc::new(CryptoProvider {
            cipher_suites: self.settings.suites.clone(),
            ..provider()
        })
    }
}

impl Acceptor {
    /// The session of a new connection.
    ///
    /// # Errors
    /// rustls refuses the configuration.
    pub fn accept(&self) -> Result<Session, TlsFailure> {
        Session::server(Arc::clone(&self.config))
    }

    /// Who the client of a finished handshake is: anonymous without a certificate.
    ///
    /// # Errors
    /// No mapping rule matches its subject.
    pub fn principal(&self, session: &Session) -> Result<Principal, TlsFailure> {
        assert!(
            !session.is_handshaking(),
            "a certificate counts once its key has signed"
        );
        let Some(der) = session.certificate_of_peer() else {
            return Ok(Principal::ANONYMOUS);
        };
        let subject = Certificate::parse(der).and_then(|it| rfc_2253(it.subject));
        let subject = subject.ok_or_else(|| {
            TlsFailure::new("the subject of the other end's certificate is damaged", "")
        })?;
        self.principal_of(&subject)
    }

    /// Who the owner of a certificate with this subject is.
    ///
    /// # Errors
    /// No mapping rule matches the subject.
    pub fn principal_of(&self, subject: &str) -> Result<Principal, TlsFailure> {
        let name = self.rules.apply(subject).ok_or_else(|| {
            let cause =
                "no rule of ssl.principal.mapping.rules matches the other end's certificate";
            TlsFailure::new(cause, &format!("subject {subject}"))
        })?;
        Ok(Principal {
            name: name.into(),
            ..Principal::ANONYMOUS
        })
    }
}

/// Checks that a context may take the place of another. As in Kafka, the subject stays, and no alternative name goes.
///
/// # Errors
/// What has changed, and which key allows that.
pub fn check_renewal(old: &TlsContext, new: &TlsContext) -> Result<(), TlsError> {
    let Some((before, after)) = old.chain().first().zip(new.chain().first()) else {
        return Ok(());
    };
    let is_same = before.subject.to_lowercase() == after.subject.to_lowercase();
    if !is_same && !new.settings.allows_other_subject {
        return Err(TlsError(format!(
            "the subject was {} and would be {}: restart the server, or start it with ssl.allow.dn.changes=true",
            before.subject, after.subject
        )));
    }
    let lost = before.names.iter().find(|it| !after.names.contains(it));
    match lost.filter(|_| !new.settings.allows_other_names) {
        Some(name) => Err(TlsError(format!(
            "the new certificate lacks the name {name}: restart the server, or start it with ssl.allow.san.changes=true"
        ))),
        None => Ok(()),
    }
}

/// Connects a client to a server in memory, as if it had dialled `host`.
///
/// # Errors
/// Why one of them refuses the other.
pub fn try_handshake(
    client: Arc<ClientConfig>,
    server: &Acceptor,
    host: &str,
) -> Result<(), TlsFailure> {
    /// A handshake has four flights, or six if the client has to try again.
    const ROUNDS: usize = 4;
    let (mut dialling, mut accepting) = (Session::client(client, host)?, server.accept()?);
    let (mut to_client, mut to_server) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let used = dialling.receive(&mut to_client, &mut |_| {}, &mut to_server)?;
        to_client.drain(..used);
        let used = accepting.receive(&mut to_server, &mut |_| {}, &mut to_client)?;
        to_server.drain(..used);
    }
    if dialling.is_handshaking() || accepting.is_handshaking() {
        return Err(TlsFailure::new("the handshake does not end", ""));
    }
    Ok(())
}

/// The authorities that the system trusts, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
#[must_use]
pub fn system_roots() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, and compiles in half the time of aws-lc"
)]
pub(super) fn provider() -> CryptoProvider {
    ring::default_provider()
}

fn unusable(error: rustls::Error) -> TlsError {
    TlsError(format!("TLS can not be set up: {error}"))
}
