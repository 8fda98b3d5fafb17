//! SCRAM (RFC 5802): its keys, and the names in its messages.
//!
//! ```text
//! client  n,[a=identity],n=user,r=client nonce[,tokenauth=true]
//! server  r=both nonces,s=salt,i=iterations
//! client  c=base64 of the first two fields,r=both nonces,p=proof
//! server  v=signature
//! ```
//!
//! As in Kafka, passwords are taken as UTF-8, without SASLprep, and there is no channel binding.

pub(super) mod client;
pub(super) mod server;

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use ring::{digest, hmac, pbkdf2};

use super::entropy::word;
use super::{Refusal, ScramHash, Secret};

/// The iterations that a stored credential may have.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;
/// The iterations of a password that the server salts itself.
pub const DEFAULT_ITERATIONS: u32 = 8192;

/// What a server keeps of a password. Nobody can log in with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// What the password was salted with.
    pub salt: Secret,
    /// Rounds of PBKDF2.
    pub iterations: u32,
    /// Checks the client's proof.
    pub stored_key: Secret,
    /// Signs the server's answer.
    pub server_key: Secret,
}

impl ScramCredential {
    /// Of a password, with a salt made of `random`. This takes milliseconds.
    #[must_use]
    pub fn of_password(hash: ScramHash, password: &[u8], random: &[u8], iterations: u32) -> Self {
        let salt = word(random);
        let salted = hash.salted(password, salt.as_bytes(), iterations);
        Self::of_salted(hash, salted.expose(), salt.as_bytes(), iterations)
    }

    /// Of a password that a client has salted, as in AlterUserScramCredentials.
    #[must_use]
    pub fn of_salted(hash: ScramHash, salted: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self {
            salt: Secret::new(salt),
            iterations,
            stored_key: Secret::new(hash.digest(hash.client_key(salted).as_ref())),
            server_key: Secret::new(hash.sign(salted, b"Server Key")),
        }
    }

    /// For a name that does not exist: the same each time, and no proof fits it.
    fn decoy(hash: ScramHash, key: &[u8], name: &str, iterations: u32) -> Self {
        Self {
            salt: Secret::new(word(hash.sign(key, name.as_bytes()).as_ref())),
            iterations,
            stored_key: Secret::default(),
            server_key: Secret::default(),
        }
    }
}

impl ScramHash {
    const fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    pub(super) fn sign(self, key: &[u8], text: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text)
    }

    fn digest(self, bytes: &[u8]) -> digest::Digest {
        digest::digest(self.hmac().digest_algorithm(), bytes)
    }

    fn client_key(self, salted: &[u8]) -> hmac::Tag {
        self.sign(salted, b"Client Key")
    }

    fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Secret {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.hmac().digest_algorithm().output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        Secret::new(salted)
    }
}

/// The beginning of a first message, of SCRAM and of OAUTHBEARER: `n,[a=identity],`. Returns the identity and the rest.
pub(super) fn split_header(message: &str) -> Result<(Option<String>, &str), Refusal> {
    let (identity, rest) = message
        .strip_prefix("n,")
        .and_then(|rest| rest.split_once(','))
        .ok_or(Refusal::Malformed("it does not begin with n,"))?;
    if identity.is_empty() {
        return Ok((None, rest));
    }
    let identity = identity.strip_prefix("a=").and_then(unescape);
    let identity = identity.ok_or(Refusal::Malformed("the authorization id"))?;
    Ok((Some(identity), rest))
}

fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        plain.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        plain.push_str(rest);
    }
    (!plain.is_empty() && !plain.contains('\0')).then_some(plain)
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}
