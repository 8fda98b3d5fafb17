//! The words for a chain of certificates that is refused. Nothing here accepts one.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::alg_id;

use super::TlsFailure;
use super::certificate::{Certificate, Purpose, date};
use super::der::{INTEGER, OID, Reader, SEQUENCE, dotted, is_der};
use super::name::rfc_2253;

pub(super) const WRONG_PURPOSE: &str = "the key usage of the other end's certificate does not allow this: a server needs serverAuth, a client clientAuth, a node both, and each digitalSignature";
pub(super) const UNUSABLE: &str = "the other end's certificate can not be verified";
pub(super) const TOO_LONG: &str =
    "the other end's certificate has too many issuers: put one of them into the truststore";
pub(super) const UNCHECKED_NAMES: &str = "name constraints are not built for a certificate of version 1 or with CA:TRUE: issue it with CA:FALSE";
const MALFORMED: &str = "a certificate of the other end is malformed: issue it anew";
const UNKNOWN_ISSUER: &str =
    "the other end's certificate has an issuer that is not in the truststore";
const SELF_SIGNED: &str =
    "the other end's certificate is self-signed, and is not in the truststore";
const OTHER_SPELLING: &str = "the other end's certificate names its issuer in another case or encoding than the issuer does: issue it anew";
const OTHER_KEY: &str =
    "the other end's certificate can not be verified: the issuer of that name has another key";
const NO_AUTHORITY: &str = "an issuer of the other end's certificate is no authority: it needs CA:TRUE, and keyCertSign in a key usage";
const ISSUERS_PURPOSE: &str = "the extended key usage of an issuer of the other end's certificate does not allow this: a server needs serverAuth, a client clientAuth";
const PATH_LENGTH: &str = "an issuer of the other end's certificate has more authorities below it than its pathlen allows";
const NAMES: &str = "the other end's certificate has a name that the name constraints of an issuer exclude, or constraints are on other names than hosts and IP addresses, which is not built";
const EXTENSION: &str = "a certificate of the other end has a critical extension that is not built: issue it without the mark critical";
const KEY: &str = "a key in the other end's chain is none of RSA with 2048 to 8192 bits, P-256, P-384 and Ed25519";
const ALGORITHM: &str = "a certificate of the other end is signed in a way that is not built: have it signed with SHA-256 or SHA-384";

/// The usual ones of those that are not built.
const ALGORITHMS: [(&str, &str); 4] = [
    ("1.2.840.10045.4.1", "ECDSA with SHA-1"),
    ("1.2.840.10045.4.3.4", "ECDSA with SHA-512"),
    ("1.2.840.113549.1.1.5", "RSA with SHA-1"),
    (
        "1.2.840.113549.1.1.10",
        "RSA-PSS, whose salt must be as long as its hash",
    ),
];

/// Follows the issuers of a leaf by their names, up to a trusted one.
///
/// # Errors
/// The first fault on the way. Name constraints are not looked at.
pub(super) fn find_fault(
    leaf: &Certificate<'_>,
    (trusted, sent): (&[Certificate<'_>], &[Certificate<'_>]),
    (purpose, now): (Purpose, i64),
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), TlsFailure> {
    let trusted = trusted.iter().map(|it| (it, true));
    let mut left: Vec<_> = trusted.chain(sent.iter().map(|it| (it, false))).collect();
    let mut last = leaf;
    for between in 0.. {
        if let Some(oid) = &last.unknown_rule {
            return Err(about(EXTENSION, last, &format!(", extension {oid}")));
        }
        left.retain(|(it, _)| it.signed != last.signed);
        let signer = left.iter().find(|(it, _)| it.has_signed(last, algorithms));
        if signer.is_none() && leaf.issuer == leaf.subject {
            return Err(about(SELF_SIGNED, leaf, ""));
        }
        let named = || left.iter().find(|(it, _)| it.subject == last.issuer);
        let Some(&(issuer, is_trusted)) = signer.or_else(named) else {
            return Err(without_issuer(leaf, last, left.iter().map(|it| it.0)));
        };
        if signer.is_none() {
            check_key(issuer, algorithms)?;
            check_algorithm(last, algorithms)?;
            return Err(about(OTHER_KEY, last, ""));
        }
        if is_trusted && issuer.is_root() {
            break;
        }
        check_dates(issuer, now)?;
        let faults = [
            (!issuer.is_root(), NO_AUTHORITY),
            (!issuer.serves(purpose), ISSUERS_PURPOSE),
            (issuer.max_path.is_some_and(|it| between > it), PATH_LENGTH),
        ];
        if let Some((_, cause)) = faults.into_iter().find(|it| it.0) {
            return Err(about(cause, issuer, ""));
        }
        last = issuer;
    }
    Ok(())
}

/// For a chain in which [`find_fault`] finds none.
pub(super) fn of_webpki(error: &webpki::Error, leaf: &Certificate<'_>) -> TlsFailure {
    use webpki::Error::{
        MaximumPathDepthExceeded, NameConstraintViolation, UnsupportedCriticalExtension,
    };
    let known = [
        (NameConstraintViolation, NAMES),
        (UnsupportedCriticalExtension, EXTENSION),
        (MaximumPathDepthExceeded, TOO_LONG),
    ];
    match known.iter().find(|it| it.0 == *error) {
        Some((_, cause)) => about(cause, leaf, ""),
        None => about(UNUSABLE, leaf, &format!(", {error}")),
    }
}

/// `now` is in seconds since 1970.
pub(super) fn check_dates(certificate: &Certificate<'_>, now: i64) -> Result<(), TlsFailure> {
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

/// Whether it can be read in one way only. Stores need not be that strict, and webpki sees to it by itself.
pub(super) fn check_form(certificate: &Certificate<'_>) -> Result<(), TlsFailure> {
    let flaw = match &certificate.repeated {
        Some(oid) => format!(", extension {oid} twice"),
        None if is_der(certificate.whole) => return Ok(()),
        None => ", not in DER".to_owned(),
    };
    Err(about(MALFORMED, certificate, &flaw))
}

/// Whether signatures of its key can be checked.
pub(super) fn check_key(
    certificate: &Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), TlsFailure> {
    let kind = certificate.key_algorithm;
    let is_built = if *kind == *alg_id::RSA_ENCRYPTION {
        let numbers = Reader(certificate.key).enter(SEQUENCE);
        let modulus = numbers.and_then(|mut it| it.take(INTEGER));
        modulus.is_some_and(|it| (2048 / 8..=8192 / 8 + 1).contains(&it.len()))
    } else {
        (algorithms.all.iter()).any(|it| *it.public_key_alg_id() == *kind)
    };
    if is_built {
        return Ok(());
    }
    Err(about(KEY, certificate, ""))
}

pub(super) fn about(cause: &'static str, certificate: &Certificate<'_>, more: &str) -> TlsFailure {
    let subject = rfc_2253(certificate.subject).unwrap_or_default();
    TlsFailure::new(cause, &format!("subject {subject}{more}"))
}

fn check_algorithm(
    certificate: &Certificate<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), TlsFailure> {
    let used = certificate.signature_algorithm;
    if (algorithms.all.iter()).any(|it| *it.signature_alg_id() == *used) {
        return Ok(());
    }
    let oid = Reader(used).take(OID).and_then(dotted).unwrap_or_default();
    let known = ALGORITHMS.iter().find(|it| it.0 == oid);
    let name = known.map_or(oid.as_str(), |it| it.1);
    Err(about(ALGORITHM, certificate, &format!(", {name}")))
}

fn without_issuer<'a>(
    leaf: &Certificate<'_>,
    last: &Certificate<'_>,
    mut others: impl Iterator<Item = &'a Certificate<'a>>,
) -> TlsFailure {
    let issuer = rfc_2253(last.issuer).unwrap_or_default();
    let is_alike = |name: String| name.eq_ignore_ascii_case(&issuer);
    let cause = match others.any(|it| rfc_2253(it.subject).is_some_and(is_alike)) {
        true => OTHER_SPELLING,
        false => UNKNOWN_ISSUER,
    };
    about(cause, leaf, &format!(", issuer {issuer}"))
}
