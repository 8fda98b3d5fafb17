//! SHA-256, as files of a backup are known by it.

use ring::digest::{SHA256, digest};

/// Characters of a hash from [`sha256_hex`].
pub(crate) const SHA256_CHARACTERS: usize = 64;

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    let hash = digest(&SHA256, bytes);
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Two lower-case digits for each byte of the hash.
pub(crate) fn sha256_hex(bytes: &[u8]) -> String {
    let digits = sha256(bytes)
        .into_iter()
        .flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .filter_map(|it| char::from_digit(it.into(), 16))
        .collect()
}
