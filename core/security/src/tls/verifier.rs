//! Which certificates are accepted: those that Java accepts.
//!
//! webpki checks the usual ones. It refuses three kinds that work with Kafka: a certificate that is in the trust store itself,
//! one of version 1, and one that calls itself an authority. These are checked here for signatures, dates and purpose.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::TlsFailure;
use super::certificate::{Certificate, Purpose, date};
use super::name::rfc_2253;

/// Most certificates that the other end may send beside its own.
const MAX_INTERMEDIATES: usize = 8;
/// The names of more issuers than fit in this many bytes are not told to clients.
const MAX_HINT_BYTES: usize = 16 << 10;

const UNKNOWN_ISSUER: &str =
    "the other end's certificate has an issuer that is not in the trust store";
const SELF_SIGNED: &str =
    "the other end's certificate is self-signed, and is not in the trust store";
const WRONG_PURPOSE: &str = "the key usage of the other end's certificate does not allow this: a server needs serverAuth, a client clientAuth, a node both, and each digitalSignature";
const UNUSABLE: &str = "the other end's certificate can not be verified";

/// The trust of one end.
#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    /// Those of them that may issue others.
    roots: Arc<RootCertStore>,
    /// `None` without roots.
    of_clients: Option<Arc<dyn ClientCertVerifier>>,
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    demands: Demands,
}

/// What is asked of the other end beside trust.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demands {
    /// A client must show a certificate.
    pub(super) certificate: bool,
    /// A server's certificate must name the host that was dialled.
    pub(super) host_name: bool,
}

impl Verifier {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
        demands: Demands,
    ) -> Self {
        let (mut roots, mut hints) = (RootCertStore::empty(), Vec::new());
        for der in &trusted {
            let Some(certificate) = Certificate::parse(der) else {
                continue;
            };
            // A client shows the certificate whose issuer is named.
            hints.push(certificate.subject.to_vec());
            if is_root(&certificate) {
                roots.add_parsable_certificates([der.clone()]);
            } else {
                hints.push(certificate.issuer.to_vec());
            }
        }
        hints.sort();
        hints.dedup();
        if hints.iter().map(Vec::len).sum::<usize>() > MAX_HINT_BYTES {
            hints.clear();
        }
        let roots = Arc::new(roots);
        let of_clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        Self {
            trusted,
            roots,
            of_clients: of_clients.build().ok(),
            hints: hints.into_iter().map(Into::into).collect(),
            algorithms: provider.signature_verification_algorithms,
            demands,
        }
    }

    fn verify<'a>(
        &self,
        (der, others): (&'a CertificateDer<'_>, &[CertificateDer<'_>]),
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Certificate<'a>, TlsFailure> {
        let leaf = Certificate::parse(der).ok_or_else(|| TlsFailure::new(UNUSABLE, "damaged"))?;
        let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        check_dates(&leaf, seconds)?;
        if !leaf.serves(purpose) || (purpose == Purpose::Client && !leaf.may_sign()) {
            return Err(about(WRONG_PURPOSE, &leaf, ""));
        }
        if self.trusted.iter().any(|it| it[..] == der[..]) {
            return Ok(leaf);
        }
        if !leaf.may_sign() || !leaf.has_type_for(purpose) {
            return Err(about(WRONG_PURPOSE, &leaf, ""));
        }
        if others.len() > MAX_INTERMEDIATES {
            return Err(about(UNUSABLE, &leaf, ", too many issuers"));
        }
        if leaf.is_version_1 || leaf.is_authority {
            self.walk(&leaf, others, purpose, seconds)?;
            return Ok(leaf);
        }
        // webpki does not look at the key usage of issuers.
        let may_issue =
            |it: &&CertificateDer<'_>| Certificate::parse(it).is_some_and(|it| it.may_issue());
        let others: &[_] = &others.iter().filter(may_issue).cloned().collect::<Vec<_>>();
        let checked = match (purpose, &self.of_clients) {
            (_, None) => Err(CertificateError::UnknownIssuer.into()),
            (Purpose::Client, Some(usual)) => usual.verify_client_cert(der, others, now).map(drop),
            (Purpose::Server, Some(_)) => ParsedCertificate::try_from(der).and_then(|parsed| {
                let all = self.algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, others, now, all)
            }),
        };
        match checked {
            Ok(()) => Ok(leaf),
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                Err(untrusted(&leaf))
            }
            Err(error) => {
                // It names the issuer that has expired, if that is why.
                let mut issuers = others.iter().filter_map(|it| Certificate::parse(it));
                issuers.try_for_each(|it| check_dates(&it, seconds))?;
                Err(about(UNUSABLE, &leaf, &format!(", {error}")))
            }
        }
    }

    /// Follows the issuers of a leaf to a root. Name constraints and unknown critical extensions end the way: they are not
    /// checked here.
    fn walk(
        &self,
        leaf: &Certificate<'_>,
        others: &[CertificateDer<'_>],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), TlsFailure> {
        let roots = self.trusted.iter().filter_map(|it| Certificate::parse(it));
        let roots: Vec<Certificate<'_>> = roots.filter(is_root).collect();
        let mut left: Vec<_> = others
            .iter()
            .filter_map(|it| Certificate::parse(it))
            .collect();
        let mut last = leaf.clone();
        for between in 0.. {
            if last.limits_names || last.has_unknown_rules {
                return Err(about(UNUSABLE, &last, ", an extension is not supported"));
            }
            if roots
                .iter()
                .any(|it| !it.limits_names && self.has_signed(it, &last))
            {
                return Ok(());
            }
            let fits = |it: &Certificate<'_>| {
                let may = it.may_issue() && it.serves(purpose);
                may && it.max_path.is_none_or(|most| between <= most) && self.has_signed(it, &last)
            };
            let Some(place) = left.iter().position(fits) else {
                break;
            };
            last = left.swap_remove(place);
            check_dates(&last, now)?;
        }
        if roots.iter().any(|it| it.subject == last.issuer) {
            let why = ", the trusted issuer of that name has another key, has name constraints, or has signed with SHA-1";
            return Err(about(UNUSABLE, &last, why));
        }
        Err(untrusted(leaf))
    }

    fn has_signed(&self, issuer: &Certificate<'_>, certificate: &Certificate<'_>) -> bool {
        let mut algorithms = self.algorithms.all.iter();
        issuer.subject == certificate.issuer
            && algorithms.any(|it| {
                *it.signature_alg_id() == *certificate.signature_algorithm
                    && is_signature(*it, issuer, certificate.signed, certificate.signature)
            })
    }

    fn tls_12(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = Certificate::parse(der).ok_or(CertificateError::BadEncoding)?;
        let schemes = self.algorithms.mapping.iter();
        let mut algorithms = schemes
            .filter(|it| it.0 == signed.scheme)
            .flat_map(|it| it.1);
        if algorithms.any(|it| is_signature(*it, &certificate, message, signed.signature())) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn tls_13(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = Certificate::parse(der).ok_or(CertificateError::BadEncoding)?;
        let key = certificate.key_info.into();
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

/// As in Java, a trusted certificate issues others only if it is an authority, or is too old to say so. Else every client
/// whose certificate is in the trust store could make itself any name.
fn is_root(certificate: &Certificate<'_>) -> bool {
    certificate.may_issue()
        || (certificate.is_version_1 && certificate.issuer == certificate.subject)
}

fn is_signature(
    algorithm: &dyn SignatureVerificationAlgorithm,
    signer: &Certificate<'_>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    *algorithm.public_key_alg_id() == *signer.key_algorithm
        && (algorithm.verify_signature(signer.key, message, signature)).is_ok()
}

fn check_dates(certificate: &Certificate<'_>, now: i64) -> Result<(), TlsFailure> {
    if now > certificate.not_after {
        let until = format!(", valid until {}", date(certificate.not_after));
        return Err(about(
            "the other end's certificate has expired",
            certificate,
            &until,
        ));
    }
    if now < certificate.not_before {
        let cause = "the other end's certificate is not valid yet: check the clocks";
        let from = format!(", valid from {}", date(certificate.not_before));
        return Err(about(cause, certificate, &from));
    }
    Ok(())
}

fn untrusted(leaf: &Certificate<'_>) -> TlsFailure {
    if leaf.issuer == leaf.subject {
        return about(SELF_SIGNED, leaf, "");
    }
    let issuer = rfc_2253(leaf.issuer).unwrap_or_default();
    about(UNKNOWN_ISSUER, leaf, &format!(", issuer {issuer}"))
}

fn about(cause: &'static str, certificate: &Certificate<'_>, more: &str) -> TlsFailure {
    let subject = rfc_2253(certificate.subject).unwrap_or_default();
    TlsFailure::new(cause, &format!("subject {subject}{more}"))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = self.verify((der, others), Purpose::Server, now)?;
        // Name constraints do not bind a common name.
        let issuers = others.iter().chain(&self.trusted);
        let mut issuers = issuers.filter_map(|it| Certificate::parse(it));
        let host = host.to_str();
        if !self.demands.host_name
            || leaf.names(&host, true)
            || (leaf.names(&host, false) && !issuers.any(|it| it.limits_names))
        {
            return Ok(ServerCertVerified::assertion());
        }
        let kind = if host.parse::<core::net::IpAddr>().is_ok() {
            "IP"
        } else {
            "DNS"
        };
        let more = format!(
            ", names [{}]: make it with `keytool -ext SAN={kind}:{host}`, or with `subjectAltName={kind}:{host}` for openssl",
            leaf.summary().names.join(", ")
        );
        Err(about(TlsFailure::WRONG_HOST, &leaf, &more).into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls_12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls_13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.demands.certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify((der, others), Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls_12(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls_13(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
