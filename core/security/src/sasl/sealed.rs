//! A password that only the nodes of its cluster can read, and only for a while. It is a bearer token that no node stores.
//!
//! ```text
//! user ~ expiry in ms ~ password, padded with zeros and encrypted        user and password in base64url
//! ```
//!
//! Each user and expiry has a key of its own, so neither can be changed, and the nonce may be fixed.

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2;

use super::{Accounts, PlainUsers, Secret};

/// Until the cluster has its random key, there is no other secret than the password. A guess then costs as much as one at SCRAM.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("it is not zero");
/// A token tells the length of its password only in such steps.
const PADDED_BYTES: usize = 64;

/// The secrets that all nodes have.
#[derive(Debug, Clone, Copy)]
pub struct Sealer<'a> {
    /// From their first user on, they have a random key.
    pub accounts: &'a dyn Accounts,
    /// Those of the listener.
    pub plain: &'a PlainUsers,
}

impl Sealer<'_> {
    /// The token for a password that was checked.
    #[must_use]
    pub fn seal(self, user: &str, password: &str, expiry_ms: i64) -> String {
        let mut bytes = password.as_bytes().to_vec();
        bytes.resize((bytes.len() + 1).next_multiple_of(PADDED_BYTES), 0);
        let key = self.key(user, expiry_ms);
        (key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut bytes))
            .expect("a password is short");
        let [user, bytes] = [user.as_bytes(), &bytes].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it));
        format!("{user}~{expiry_ms}~{bytes}")
    }

    /// The user and the password, which have yet to be checked. `None` if the token has expired, or is none.
    #[must_use]
    pub fn open(self, token: &str, now_ms: i64) -> Option<(String, String)> {
        let (user, rest) = token.split_once('~')?;
        let (expiry_ms, bytes) = rest.split_once('~')?;
        let expiry_ms: i64 = expiry_ms.parse().ok().filter(|it| now_ms < *it)?;
        let user = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(user).ok()?).ok()?;
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(bytes).ok()?;
        let key = self.key(&user, expiry_ms);
        let padded = key.open_in_place(nonce(), Aad::empty(), &mut bytes).ok()?;
        let password = str::from_utf8(padded).ok()?.trim_end_matches('\0');
        Some((user, password.to_owned()))
    }

    fn key(self, user: &str, expiry_ms: i64) -> LessSafeKey {
        let label: &[u8] = b"sealed password";
        let own = self.plain.password(user).map_or(&[][..], Secret::expose);
        let secret = [label, self.accounts.decoy_key(), own].concat();
        let (salt, mut key) = (format!("{expiry_ms} {user}"), [0; 32]);
        let hash = pbkdf2::PBKDF2_HMAC_SHA256;
        pbkdf2::derive(hash, ITERATIONS, salt.as_bytes(), &secret, &mut key);
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).expect("it has 32 bytes"))
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::{ScramCredential, ScramHash, TokenAccount};

    #[derive(Debug)]
    struct Cluster(&'static [u8]);

    impl Accounts for Cluster {
        fn user(&self, _: ScramHash, _: &str) -> Option<&ScramCredential> {
            None
        }

        fn token(&self, _: ScramHash, _: &str) -> Option<TokenAccount<'_>> {
            None
        }

        fn decoy_key(&self) -> &[u8] {
            self.0
        }

        fn usual_iterations(&self, _: ScramHash) -> Option<u32> {
            None
        }
    }

    #[test]
    fn a_sealed_password_opens_only_in_its_cluster_and_before_its_expiry() {
        let (plain, one, other) = (PlainUsers::default(), Cluster(b"one"), Cluster(b"other"));
        let [one, other] = [&one, &other].map(|it| Sealer {
            accounts: it,
            plain: &plain,
        });
        let token = one.seal("ann", "secret", 1_000);
        let opened = Some(("ann".to_owned(), "secret".to_owned()));
        assert_eq!(one.open(&token, 999), opened);
        assert_eq!(one.open(&token, 1_000), None);
        assert_eq!(one.open(&token.replace("~1000~", "~2000~"), 999), None);
        assert_eq!(other.open(&token, 999), None);
    }
}
