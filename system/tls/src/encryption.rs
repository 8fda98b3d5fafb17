//! What a password protects in stores and PEM files: PBES2 (RFC 8018), and the older schemes of PKCS12 (RFC 7292).

use std::num::NonZeroU32;

use aes::cipher::{Block, BlockCipherDecrypt, KeyInit};
use ring::{digest, pbkdf2};

use super::TlsError;
use super::der::{OCTET_STRING, OID, Reader, SEQUENCE, dotted};

/// Java's limit. A file with more would keep the reader busy for minutes.
const MAX_ITERATIONS: u32 = 5_000_000;

/// Why bytes stay encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Locked {
    Damaged,
    Password,
    /// The identifier of a scheme that is not built.
    Scheme(String),
}

impl Locked {
    /// `key` names the setting that has the password.
    pub(super) fn explained(self, key: &str) -> TlsError {
        TlsError(match self {
            Self::Damaged => "it is damaged or cut off".to_owned(),
            Self::Password => format!("{key} is missing or wrong"),
            Self::Scheme(oid) => format!(
                "it is protected with the algorithm {oid}, which is not built: write it anew with AES, by `keytool -importkeystore` or `openssl pkcs8 -topk8 -v2 aes256`"
            ),
        })
    }
}

/// What the key derivation of PKCS12 is asked for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Use {
    Key = 1,
    Vector = 2,
    Mac = 3,
}

/// The PKCS#8 key in an `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(info: &[u8], password: &str) -> Result<Vec<u8>, Locked> {
    let mut info = Reader(info).enter(SEQUENCE).ok_or(Locked::Damaged)?;
    let (scheme, data) = info
        .enter(SEQUENCE)
        .zip(info.octets())
        .ok_or(Locked::Damaged)?;
    decrypt(scheme, data, password)
}

/// Decrypts one ASN.1 sequence. `scheme` is inside the identifier of the algorithm.
pub(super) fn decrypt(
    mut scheme: Reader<'_>,
    mut data: Vec<u8>,
    password: &str,
) -> Result<Vec<u8>, Locked> {
    let oid = identifier(&mut scheme)?;
    let mut parameters = scheme.enter(SEQUENCE).ok_or(Locked::Damaged)?;
    let (cipher, key_bytes) = match oid.as_str() {
        "1.2.840.113549.1.5.13" => {
            pbes2(parameters, &mut data, password)?;
            return unpadded(data);
        }
        "1.2.840.113549.1.12.1.3" => (Cipher::TripleDes, 24),
        "1.2.840.113549.1.12.1.5" => (Cipher::Rc2, 16),
        "1.2.840.113549.1.12.1.6" => (Cipher::Rc2, 5),
        _ => return Err(Locked::Scheme(oid)),
    };
    let salt = parameters.take(OCTET_STRING).ok_or(Locked::Damaged)?;
    let rounds = (salt, iterations(parameters.number())?);
    let sha1 = &digest::SHA1_FOR_LEGACY_USE_ONLY;
    let key = derive(sha1, password, rounds, Use::Key, key_bytes);
    let vector = derive(sha1, password, rounds, Use::Vector, 8);
    cipher.decrypt(&key, &vector, &mut data)?;
    unpadded(data)
}

/// The key derivation of PKCS12 (RFC 7292, appendix B).
pub(super) fn derive(
    hash: &'static digest::Algorithm,
    password: &str,
    (salt, iterations): (&[u8], NonZeroU32),
    purpose: Use,
    bytes: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let filled = |part: &[u8]| -> Vec<u8> {
        let length = part.len().next_multiple_of(block);
        part.iter().copied().cycle().take(length).collect()
    };
    let mut input = [
        filled(salt),
        filled(&[utf_16(password), vec![0, 0]].concat()),
    ]
    .concat();
    let mut derived = Vec::new();
    while derived.len() < bytes {
        let mut round = digest::digest(hash, &[&vec![purpose as u8; block], &input[..]].concat());
        for _ in 1..iterations.get() {
            round = digest::digest(hash, round.as_ref());
        }
        derived.extend_from_slice(round.as_ref());
        let addend = filled(round.as_ref());
        for number in input.chunks_mut(block) {
            let mut carry = 1;
            for (digit, added) in number.iter_mut().zip(&addend).rev() {
                let sum = u16::from(*digit) + u16::from(*added) + u16::from(carry);
                [carry, *digit] = sum.to_be_bytes();
            }
        }
    }
    derived.truncate(bytes);
    derived
}

/// A password as Java has it in memory.
pub(super) fn utf_16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

pub(super) fn iterations(count: Option<u32>) -> Result<NonZeroU32, Locked> {
    let count = count.filter(|it| *it <= MAX_ITERATIONS);
    count.and_then(NonZeroU32::new).ok_or(Locked::Damaged)
}

pub(super) fn identifier(reader: &mut Reader<'_>) -> Result<String, Locked> {
    reader.take(OID).and_then(dotted).ok_or(Locked::Damaged)
}

fn pbes2(mut parameters: Reader<'_>, data: &mut [u8], password: &str) -> Result<(), Locked> {
    let both = parameters.enter(SEQUENCE).zip(parameters.enter(SEQUENCE));
    let (mut derivation, mut encryption) = both.ok_or(Locked::Damaged)?;
    let oid = identifier(&mut derivation)?;
    if oid != "1.2.840.113549.1.5.12" {
        return Err(Locked::Scheme(oid));
    }
    let mut derivation = derivation.enter(SEQUENCE).ok_or(Locked::Damaged)?;
    let salt = derivation.take(OCTET_STRING).ok_or(Locked::Damaged)?;
    let iterations = iterations(derivation.number())?;
    let _key_bytes = derivation.number();
    let function = derivation.enter(SEQUENCE).map(|mut it| identifier(&mut it));
    let function = match function.transpose()?.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(Locked::Scheme(other.to_owned())),
    };
    let (cipher, key_bytes) = match identifier(&mut encryption)?.as_str() {
        "2.16.840.1.101.3.4.1.2" => (Cipher::Aes128, 16),
        "2.16.840.1.101.3.4.1.22" => (Cipher::Aes192, 24),
        "2.16.840.1.101.3.4.1.42" => (Cipher::Aes256, 32),
        "1.2.840.113549.3.7" => (Cipher::TripleDes, 24),
        other => return Err(Locked::Scheme(other.to_owned())),
    };
    let vector = encryption.take(OCTET_STRING).ok_or(Locked::Damaged)?;
    let mut key = vec![0; key_bytes];
    pbkdf2::derive(function, iterations, salt, password.as_bytes(), &mut key);
    cipher.decrypt(&key, vector, data)
}

/// A wrong password shows in the padding, or else in what is before it.
fn unpadded(mut data: Vec<u8>) -> Result<Vec<u8>, Locked> {
    let mut reader = Reader(&data);
    let length = reader.value(SEQUENCE).ok_or(Locked::Password)?.whole.len();
    let padding = reader.0;
    if padding.is_empty() || padding.iter().any(|it| usize::from(*it) != padding.len()) {
        return Err(Locked::Password);
    }
    data.truncate(length);
    Ok(data)
}

#[derive(Debug, Clone, Copy)]
enum Cipher {
    Aes128,
    Aes192,
    Aes256,
    TripleDes,
    Rc2,
}

impl Cipher {
    fn decrypt(self, key: &[u8], vector: &[u8], data: &mut [u8]) -> Result<(), Locked> {
        let done = match self {
            Self::Aes128 => chained::<aes::Aes128Dec>(key, vector, data),
            Self::Aes192 => chained::<aes::Aes192Dec>(key, vector, data),
            Self::Aes256 => chained::<aes::Aes256Dec>(key, vector, data),
            Self::TripleDes => chained::<des::TdesEde3>(key, vector, data),
            Self::Rc2 => chained::<rc2::Rc2>(key, vector, data),
        };
        done.ok_or(Locked::Damaged)
    }
}

/// Cipher block chaining.
fn chained<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    vector: &[u8],
    data: &mut [u8],
) -> Option<()> {
    let (cipher, size) = (C::new_from_slice(key).ok()?, C::block_size());
    if vector.len() != size || !data.len().is_multiple_of(size) {
        return None;
    }
    let mut before = vector.to_vec();
    for block in data.chunks_exact_mut(size) {
        let mask = std::mem::replace(&mut before, block.to_vec());
        cipher.decrypt_block(<&mut Block<C>>::try_from(&mut *block).ok()?);
        block
            .iter_mut()
            .zip(mask)
            .for_each(|(byte, mask)| *byte ^= mask);
    }
    Some(())
}
