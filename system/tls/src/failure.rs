//! What is wrong with the settings of TLS, or with the other end of a connection.

use std::fmt;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};

/// Why TLS can not be set up: a sentence for the operator, without secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub String);

impl From<&str> for TlsError {
    fn from(sentence: &str) -> Self {
        Self(sentence.to_owned())
    }
}

/// Why a session ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFailure {
    /// One of a few fixed sentences, so that a log can count repeats.
    pub cause: &'static str,
    /// Which certificate, name or date it is about; may be empty. It is one short line, whatever the other end has sent.
    pub detail: String,
}

/// Longest detail, in characters.
const MAX_DETAIL: usize = 500;

impl TlsFailure {
    /// The cause where a certificate is trusted, and does not name the host that was dialled.
    pub const WRONG_HOST: &str = "the other end's certificate is for another host";

    /// A failure with a detail, of which the other end may have chosen parts.
    #[must_use]
    pub fn new(cause: &'static str, detail: &str) -> Self {
        let printable = |it: char| if it.is_control() { '?' } else { it };
        Self {
            cause,
            detail: detail.chars().take(MAX_DETAIL).map(printable).collect(),
        }
    }
}

impl fmt::Display for TlsFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.cause)?;
        if self.detail.is_empty() {
            return Ok(());
        }
        write!(f, " ({})", self.detail)
    }
}

impl std::error::Error for TlsFailure {}

/// The other end gets the alert `certificate_unknown`, as it does from Java.
impl From<TlsFailure> for Error {
    fn from(failure: TlsFailure) -> Self {
        CertificateError::Other(OtherError(Arc::new(failure))).into()
    }
}

impl From<&Error> for TlsFailure {
    fn from(error: &Error) -> Self {
        if let Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) = error
            && let Some(own) = inner.downcast_ref::<Self>()
        {
            return own.clone();
        }
        if let Error::AlertReceived(alert) = error {
            return Self::new(of_alert(*alert), &format!("alert {alert:?}"));
        }
        if let Error::PeerIncompatible(why) = error {
            return Self::new(of_mismatch(why), &format!("{why:?}"));
        }
        if *error == Error::NoCertificatesPresented {
            let cause = "the other end has shown no certificate, and this port requires one: give it a keystore with a certificate that this truststore accepts, and a key of RSA, P-256, P-384 or Ed25519";
            return Self::new(cause, "");
        }
        Self::new("the other end breaks the rules of TLS", &error.to_string())
    }
}

fn of_alert(alert: AlertDescription) -> &'static str {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown, UnknownCA,
    };
    if alert == CertificateExpired {
        "the other end says that the certificate of this end has expired"
    } else if alert == UnknownCA {
        "the other end does not trust the issuer of this end's certificate: add the issuer to its truststore"
    } else if alert == CertificateRequired {
        "the other end requires a certificate: set ssl.keystore.location"
    } else if [BadCertificate, CertificateUnknown].contains(&alert) {
        "the other end refuses the certificate of this end: check its host names and dates, and the other's truststore"
    } else {
        "the other end has given up on TLS"
    }
}

fn of_mismatch(why: &PeerIncompatible) -> &'static str {
    use PeerIncompatible::{
        ServerTlsVersionIsDisabledByOurConfig, SignatureAlgorithmsExtensionRequired,
        SupportedVersionsExtensionRequired, Tls12NotOffered, Tls12NotOfferedOrEnabled,
    };
    let versions = [
        ServerTlsVersionIsDisabledByOurConfig,
        SignatureAlgorithmsExtensionRequired,
        SupportedVersionsExtensionRequired,
        Tls12NotOffered,
        Tls12NotOfferedOrEnabled,
    ];
    if versions.contains(why) {
        "the other end has no version of TLS that ssl.enabled.protocols allows"
    } else {
        "the two ends have no cipher suite, key exchange or signature in common"
    }
}
