//! The secrets of delegation tokens (KIP-48). A token's password is an HMAC of its id, so it is stored nowhere.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::digest::{SHA256, digest};

use super::{ITERATIONS, ScramCredential, ScramHash, Secret};

/// `delegation.token.secret.key`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenKey(Secret);

/// SHA-256 of a token's HMAC. It finds the token, and shows whether a key is the one that made it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub [u8; 32]);

impl TokenKey {
    /// `None` for an empty secret: there are no tokens then.
    #[must_use]
    pub fn new(secret: &str) -> Option<Self> {
        (!secret.is_empty()).then(|| Self(Secret::new(secret)))
    }

    /// The HMAC of the token with this id.
    #[must_use]
    pub fn hmac(&self, id: &str) -> Secret {
        Secret::new(ScramHash::Sha512.sign(self.0.expose(), id.as_bytes()))
    }

    /// The fingerprint of the token with this id.
    #[must_use]
    pub fn fingerprint(&self, id: &str) -> Fingerprint {
        Fingerprint::of(self.hmac(id).expose())
    }

    /// What a login with the token is checked against. This takes milliseconds, so it is done once and stored.
    #[must_use]
    pub fn credential(&self, id: &str, hash: ScramHash) -> ScramCredential {
        let password = BASE64_STANDARD.encode(self.hmac(id).expose());
        let random = hash.sign(password.as_bytes(), b"Salt");
        let iterations = *ITERATIONS.start();
        ScramCredential::of_password(hash, password.as_bytes(), random.as_ref(), iterations)
    }
}

impl Fingerprint {
    /// Of the token with this HMAC.
    #[must_use]
    pub fn of(hmac: &[u8]) -> Self {
        let hash = digest(&SHA256, hmac);
        Self(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}
