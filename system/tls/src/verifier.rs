//! Which certificates are accepted: those that Java accepts.
//!
//! webpki checks the usual ones. It refuses three kinds that work with Kafka: a certificate that is in the trust store itself,
//! one of version 1, and one that calls itself an authority. These are checked here for form, signatures, dates and purpose.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};

use super::certificate::{Certificate, Purpose};
use super::context::provider;
use super::refusal::{
    self, TOO_LONG, UNCHECKED_NAMES, UNUSABLE, WRONG_PURPOSE, about, check_dates, check_form,
    check_key,
};
use super::{TlsFailure, subject_names};

/// Most certificates that the other end may send beside its own.
const MAX_INTERMEDIATES: usize = 8;
/// The names of more issuers than fit in this many bytes are not told to clients.
const MAX_HINT_BYTES: usize = 16 << 10;

/// The trust of one end.
#[derive(Debug)]
pub struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    /// Those of them that may issue others.
    roots: RootCertStore,
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    demands: Demands,
}

/// What is asked of the other end beside trust.
#[derive(Debug, Clone, Copy)]
pub struct Demands {
    /// A client must show a certificate.
    pub certificate: bool,
    /// A server's certificate must name the host that was dialled.
    pub host_name: bool,
}

impl Verifier {
    /// Damaged ones among the trusted certificates are left out.
    #[must_use]
    pub fn new(trusted: Vec<CertificateDer<'static>>, demands: Demands) -> Self {
        let (mut roots, mut hints) = (RootCertStore::empty(), Vec::new());
        for der in &trusted {
            let Some(certificate) = Certificate::parse(der) else {
                continue;
            };
            // A client shows the certificate whose issuer is named.
            hints.push(certificate.subject.to_vec());
            if certificate.is_root() {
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
        Self {
            trusted,
            roots,
            hints: hints.into_iter().map(Into::into).collect(),
            algorithms: provider().signature_verification_algorithms,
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
        check_key(&leaf, &self.algorithms)?;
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
            return Err(about(TOO_LONG, &leaf, ""));
        }
        let checked = if leaf.is_version_1 || leaf.is_authority {
            self.walk(&leaf, others, purpose, seconds)
        } else {
            let checked = self.ask_webpki((der, others), purpose, now);
            checked.map_err(|error| refusal::of_webpki(&error, &leaf))
        };
        if let Err(failure) = checked {
            let (trusted, sent) = (parsed(&self.trusted), parsed(others));
            refusal::find_fault(
                &leaf,
                (&trusted, &sent),
                (purpose, seconds),
                &self.algorithms,
            )?;
            return Err(failure);
        }
        Ok(leaf)
    }

    fn ask_webpki(
        &self,
        (der, others): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        // webpki does not look at the key usage of issuers.
        let fits = |it: &&CertificateDer<'_>| {
            Certificate::parse(it).is_some_and(|it| it.may_issue() && it.serves(purpose))
        };
        let others: Vec<_> = others.iter().filter(fits).cloned().collect();
        let check_subjects = |path: &VerifiedPath<'_>| {
            let issuers = path.intermediate_certificates().map(webpki::Cert::der);
            let all: Vec<_> = [path.end_entity().der()]
                .into_iter()
                .chain(issuers)
                .collect();
            let are_permitted = subject_names::are_permitted(&parsed(&all));
            (are_permitted.then_some(())).ok_or(webpki::Error::NameConstraintViolation)
        };
        let (all, roots) = (self.algorithms.all, &self.roots.roots);
        EndEntityCert::try_from(der)?
            .verify_for_usage(
                all,
                roots,
                &others,
                now,
                AnyPurpose,
                None,
                Some(&check_subjects),
            )
            .map(drop)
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
        let (mut roots, mut left) = (parsed(&self.trusted), parsed(others));
        roots.retain(Certificate::is_root);
        let mut last = leaf.clone();
        for between in 0.. {
            check_form(&last)?;
            if last.name_limits.is_some() || last.unknown_rule.is_some() {
                break;
            }
            let has_signed = |it: &Certificate<'_>| it.has_signed(&last, &self.algorithms);
            if (roots.iter()).any(|it| it.name_limits.is_none() && has_signed(it)) {
                return Ok(());
            }
            let fits = |it: &Certificate<'_>| {
                let may = it.may_issue() && it.serves(purpose);
                may && it.max_path.is_none_or(|most| between <= most) && has_signed(it)
            };
            let Some(place) = left.iter().position(fits) else {
                break;
            };
            last = left.swap_remove(place);
            check_dates(&last, now)?;
        }
        // Every other cause is one that `find_fault` names.
        Err(about(UNCHECKED_NAMES, leaf, ""))
    }
}

/// webpki knows no `anyExtendedKeyUsage`, so it is given only certificates that serve the purpose.
struct AnyPurpose;

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, mut purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        purposes.try_for_each(|it| it.map(drop))
    }
}

/// Those that are not damaged.
fn parsed<'a>(all: &'a [CertificateDer<'_>]) -> Vec<Certificate<'a>> {
    all.iter().filter_map(|it| Certificate::parse(it)).collect()
}

/// The methods that rustls asks of the verifiers of servers and of clients alike.
macro_rules! signature_checks {
    () => {
        fn verify_tls12_signature(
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
            if algorithms.any(|it| certificate.is_signer(*it, message, signed.signature())) {
                return Ok(HandshakeSignatureValid::assertion());
            }
            Err(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            der: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let certificate = Certificate::parse(der).ok_or(CertificateError::BadEncoding)?;
            let key = certificate.key_info.into();
            verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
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
        // The name constraints of a root do not bind a common name.
        let issuers = others.iter().chain(&self.trusted);
        let mut issuers = issuers.filter_map(|it| Certificate::parse(it));
        let host = host.to_str();
        if !self.demands.host_name
            || leaf.names(&host, true)
            || (leaf.names(&host, false) && !issuers.any(|it| it.name_limits.is_some()))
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

    signature_checks!();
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

    signature_checks!();
}
