//! Stores in PKCS12 (RFC 7292), as `keytool` and `openssl` write them, old and new.

use ring::hmac;
use rustls::pki_types::PrivateKeyDer;

use super::der::{EXPLICIT, OCTET_STRING, OID, Reader, SEQUENCE, SET, dotted};
use super::encryption::{Locked, Use, decrypt, derive, identifier, iterations};
use super::store::{Contents, Key};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
/// Attributes of the certificates that Java trusts: that of a key, and one that was imported as trusted.
const TRUST_MARKS: [&str; 2] = ["1.2.840.113549.1.9.21", "2.16.840.1.113894.746875.1.1"];

/// Without a password nothing checks that the store is unchanged, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, Locked> {
    let (safes, mac) = outline(bytes).ok_or(Locked::Damaged)?;
    if let Some((mac, password)) = mac.zip(password) {
        check_mac(mac, &safes, password)?;
    }
    let mut safes = Reader(&safes).enter(SEQUENCE).ok_or(Locked::Damaged)?;
    let mut contents = Contents::default();
    while !safes.is_empty() {
        let safe = safes.enter(SEQUENCE).ok_or(Locked::Damaged)?;
        let bags = open(safe, password.unwrap_or_default())?;
        add_bags(&bags, &mut contents).ok_or(Locked::Damaged)?;
    }
    // `openssl pkcs12 -nokeys` marks nothing, and such a file can only be meant as a trust store.
    if contents.keys.is_empty() && contents.trusted.is_empty() {
        contents.trusted.clone_from(&contents.certificates);
    }
    Ok(contents)
}

/// The bytes that the MAC covers, and the MAC.
fn outline(bytes: &[u8]) -> Option<(Vec<u8>, Option<Reader<'_>>)> {
    let mut store = Reader(bytes).enter(SEQUENCE)?;
    store.number().filter(|version| *version == 3)?;
    let mut content = store.enter(SEQUENCE)?;
    dotted(content.take(OID)?).filter(|it| it == DATA)?;
    Some((content.enter(EXPLICIT)?.octets()?, store.enter(SEQUENCE)))
}

fn check_mac(mut mac: Reader<'_>, safes: &[u8], password: &str) -> Result<(), Locked> {
    let mut sum = mac.enter(SEQUENCE).ok_or(Locked::Damaged)?;
    let mut hash = sum.enter(SEQUENCE).ok_or(Locked::Damaged)?;
    let algorithm = match identifier(&mut hash)?.as_str() {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        other => return Err(Locked::Scheme(other.to_owned())),
    };
    let both = sum.take(OCTET_STRING).zip(mac.take(OCTET_STRING));
    let (sum, salt) = both.ok_or(Locked::Damaged)?;
    let rounds = (salt, iterations(mac.number().or(Some(1)))?);
    let hash = algorithm.digest_algorithm();
    let key = derive(hash, password, rounds, Use::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), safes, sum).or(Err(Locked::Password))
}

/// The bags of one safe.
fn open(mut safe: Reader<'_>, password: &str) -> Result<Vec<u8>, Locked> {
    let kind = identifier(&mut safe)?;
    let mut content = safe.enter(EXPLICIT).ok_or(Locked::Damaged)?;
    match kind.as_str() {
        DATA => content.octets().ok_or(Locked::Damaged),
        ENCRYPTED_DATA => {
            let parts = content.enter(SEQUENCE).and_then(|mut data| {
                data.number()?;
                let mut info = data.enter(SEQUENCE)?;
                info.take(OID)?;
                info.enter(SEQUENCE).zip(info.octets())
            });
            let (scheme, data) = parts.ok_or(Locked::Damaged)?;
            decrypt(scheme, data, password)
        }
        _ => Err(Locked::Scheme(kind)),
    }
}

fn add_bags(bags: &[u8], contents: &mut Contents) -> Option<()> {
    let mut bags = Reader(bags).enter(SEQUENCE)?;
    while !bags.is_empty() {
        let mut bag = bags.enter(SEQUENCE)?;
        let (kind, value) = (dotted(bag.take(OID)?)?, bag.take(EXPLICIT)?);
        match kind.as_str() {
            KEY_BAG => {
                let key = PrivateKeyDer::Pkcs8(value.to_vec().into());
                contents.keys.push(Key::Plain(key));
            }
            ENCRYPTED_KEY_BAG => contents.keys.push(Key::Encrypted(value.to_vec())),
            CERTIFICATE_BAG => {
                let mut certificate = Reader(value).enter(SEQUENCE)?;
                certificate.take(OID)?;
                let der = certificate.enter(EXPLICIT)?.octets()?;
                if bag.enter(SET).is_some_and(has_trust_mark) {
                    contents.trusted.push(der.clone());
                }
                contents.certificates.push(der);
            }
            _ => {}
        }
    }
    Some(())
}

fn has_trust_mark(mut attributes: Reader<'_>) -> bool {
    let mut kinds = std::iter::from_fn(|| dotted(attributes.enter(SEQUENCE)?.take(OID)?));
    kinds.any(|kind| TRUST_MARKS.contains(&kind.as_str()))
}
