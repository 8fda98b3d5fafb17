//! Key stores and trust stores in any of their formats. The first bytes say which one it is: Java reads PKCS12 under the
//! type JKS and the reverse, so that a wrong `ssl.keystore.type` is common.

use std::sync::Arc;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::{Certificate, Summary};
use super::der::{self, BIT_STRING, EXPLICIT, INTEGER, OCTET_STRING, OID, Reader, SEQUENCE};
use super::encryption::decrypt_key;
use super::{TlsError, jks, pem, pkcs12};

/// A private key with its certificate and that one's issuers.
#[derive(Debug, Clone)]
pub struct Identity {
    pub(super) key: Arc<CertifiedKey>,
    /// The leaf first.
    pub(super) chain: Vec<Summary>,
}

/// What a store holds, whatever its format.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) keys: Vec<Key>,
    /// Those that may belong to a key.
    pub(super) certificates: Vec<Vec<u8>>,
    /// Those that count if this is a trust store.
    pub(super) trusted: Vec<Vec<u8>>,
}

pub(super) enum Key {
    Plain(PrivateKeyDer<'static>),
    /// Encrypted PKCS#8.
    Encrypted(Vec<u8>),
    /// As JKS has it.
    Protected(Vec<u8>),
}

/// The first key of a store, with its certificates. The key has the store's password unless it has its own.
///
/// # Errors
/// What is wrong, in a sentence that calls the store "it".
pub fn read_key_store(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Identity, TlsError> {
    let contents = read(bytes, password, "ssl.keystore.password")?;
    let key = contents.keys.into_iter().next();
    let key_password = key_password.or(password).unwrap_or_default();
    let pkcs8 = |der: Vec<u8>| PrivateKeyDer::Pkcs8(der.into());
    let key = match key.ok_or("it has no private key")? {
        Key::Plain(key) => Ok(key),
        Key::Encrypted(info) => decrypt_key(&info, key_password).map(pkcs8),
        Key::Protected(info) => jks::unprotect(&info, key_password).map(pkcs8),
    };
    let key = key.map_err(|locked| locked.explained("ssl.key.password"))?;
    let ders = &contents.certificates;
    let parsed: Option<Vec<_>> = ders.iter().map(|it| Certificate::parse(it)).collect();
    let parsed = parsed.ok_or(DAMAGED_CERTIFICATE)?;
    let (leaf, signer) = leaf_of(&key, &parsed)?;
    let chain = chain_of(leaf, &parsed);
    let sent = chain.iter().map(|place| ders[*place].clone().into());
    Ok(Identity {
        key: Arc::new(CertifiedKey::new(sent.collect(), signer)),
        chain: chain.iter().map(|place| parsed[*place].summary()).collect(),
    })
}

/// The certificates that a store says to trust; at least one.
///
/// # Errors
/// What is wrong, in a sentence that calls the store "it".
pub fn read_trust_store(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let trusted = read(bytes, password, "ssl.truststore.password")?.trusted;
    if trusted.is_empty() {
        return Err("it has no certificate".into());
    }
    if !trusted.iter().all(|it| Certificate::parse(it).is_some()) {
        return Err(DAMAGED_CERTIFICATE.into());
    }
    Ok(trusted.into_iter().map(Into::into).collect())
}

const DAMAGED_CERTIFICATE: &str = "a certificate in it is damaged";
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];
/// Most certificates that are sent for one key.
const MAX_CHAIN: usize = 10;

fn read(bytes: &[u8], password: Option<&str>, password_key: &str) -> Result<Contents, TlsError> {
    let locked = |locked: super::encryption::Locked| locked.explained(password_key);
    if bytes.starts_with(&jks::MAGIC) {
        return jks::read(bytes, password).map_err(locked);
    }
    if bytes.starts_with(&JCEKS_MAGIC) {
        return Err("it is JCEKS: convert it with `keytool -importkeystore -srcstoretype JCEKS -deststoretype PKCS12`".into());
    }
    if Certificate::parse(bytes).is_some() {
        return Ok(Contents {
            trusted: vec![bytes.to_vec()],
            ..Contents::default()
        });
    }
    if let [SEQUENCE, 0x80..=0x84, ..] = bytes {
        return pkcs12::read(bytes, password).map_err(locked);
    }
    let text = String::from_utf8_lossy(bytes);
    if text.contains(pem::BEGIN) {
        return pem::read(&text);
    }
    Err("it is none of PEM, PKCS12 and JKS".into())
}

/// Which certificate is that of the key.
fn leaf_of(
    key: &PrivateKeyDer<'_>,
    certificates: &[Certificate<'_>],
) -> Result<(usize, Arc<dyn SigningKey>), TlsError> {
    let as_written = any_supported_type(key).ok();
    for (place, certificate) in certificates.iter().enumerate() {
        let completed = || any_supported_type(&with_public_key(key, certificate)?).ok();
        if let Some(signer) = as_written.clone().or_else(completed)
            && signer
                .public_key()
                .is_some_and(|it| *it == *certificate.key_info)
        {
            return Ok((place, signer));
        }
    }
    Err(match (as_written, certificates) {
        (_, []) => "it has no certificate for its private key: add the certificate and its issuers",
        (Some(_), _) => "none of its certificates belongs to its private key",
        (None, _) => "its private key belongs to none of its certificates, or is none of RSA with 2048 to 4096 bits, P-256, P-384 and Ed25519",
    }
    .into())
}

/// Java writes keys of elliptic curves without their public half. ring wants it, and checks that the halves fit.
fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &Certificate<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let mut fields = Reader(key.secret_der()).enter(SEQUENCE)?;
    if let PrivateKeyDer::Pkcs8(_) = key {
        fields.take(INTEGER)?;
        fields.enter(SEQUENCE)?.take(OID)?;
        fields = fields.enter(OCTET_STRING)?.enter(SEQUENCE)?;
    }
    let (version, secret) = (fields.value(INTEGER)?, fields.value(OCTET_STRING)?);
    let public = der::write(BIT_STRING, &[&[0], certificate.key])?;
    let public = der::write(EXPLICIT + 1, &[&public])?;
    let whole = der::write(SEQUENCE, &[version.whole, secret.whole, &public])?;
    Some(PrivateKeyDer::Sec1(whole.into()))
}

/// The leaf and its issuers in order. A store has them in any order, and may have others.
fn chain_of(leaf: usize, certificates: &[Certificate<'_>]) -> Vec<usize> {
    let (mut chain, mut last) = (vec![leaf], &certificates[leaf]);
    while chain.len() < MAX_CHAIN && last.issuer != last.subject {
        let mut others = certificates.iter().enumerate();
        let issuer = others.find(|(place, it)| it.subject == last.issuer && !chain.contains(place));
        let Some((place, issuer)) = issuer else { break };
        chain.push(place);
        last = issuer;
    }
    chain
}
