//! The public keys of an issuer of tokens (RFC 7517), and the signatures that they check (RFC 7518).

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self as ring_signature, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

use super::JwtError;

/// Most keys that one token is tried with, where it names none or several have its key id.
const MAX_TRIED: usize = 8;

/// The keys for signatures in a JWKS document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

/// A document is no JWKS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is no JSON object with a list \"keys\"")]
pub struct KeySetError;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only algorithm that it may be used with.
    algorithm: Option<String>,
    public: Public,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Public {
    Rsa(Vec<u8>, Vec<u8>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Reads a document. Keys that can not or may not check signatures are left out, and none need be left.
    ///
    /// # Errors
    /// It is malformed.
    pub fn parse(document: &[u8]) -> Result<Self, KeySetError> {
        let document: Value = serde_json::from_slice(document).or(Err(KeySetError))?;
        let keys = document["keys"].as_array().ok_or(KeySetError)?;
        Ok(Self(keys.iter().filter_map(Key::read).collect()))
    }

    /// Whether it refuses every token.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks that a key of the set has signed `text`.
    pub(super) fn verify(
        &self,
        (algorithm, id): (&str, Option<&str>),
        text: &[u8],
        signature: &[u8],
    ) -> Result<(), JwtError> {
        if !ALGORITHMS.contains(&algorithm) {
            return Err(JwtError::Algorithm);
        }
        let is_named = |key: &&Key| id.is_none() || key.id.as_deref() == id;
        let mut named = self.0.iter().filter(is_named).peekable();
        named.peek().ok_or(JwtError::UnknownKey)?;
        let fit = named.filter(|key| key.algorithm.as_deref().is_none_or(|it| it == algorithm));
        let mut tried = fit.take(MAX_TRIED);
        if tried.any(|key| key.public.has_signed(algorithm, text, signature)) {
            Ok(())
        } else {
            Err(JwtError::Signature)
        }
    }
}

impl Key {
    fn read(key: &Value) -> Option<Self> {
        let text = |name| key.get(name).and_then(Value::as_str);
        let bytes = |name| decode(text(name)?.trim_end_matches('='));
        let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        // Some issuers put a zero in front, as Java's BigInteger does.
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|it| *it == 0).collect());
        let operations = &key["key_ops"];
        let may_verify = operations.is_null() || operations.as_array()?.contains(&"verify".into());
        if !may_verify || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let public = match (text("kty")?, text("crv")) {
            ("RSA", _) => Public::Rsa(
                number("n").filter(|modulus: &Vec<u8>| modulus.len() >= 256)?,
                number("e")?,
            ),
            ("EC", Some("P-256")) => Public::P256(point()?),
            ("EC", Some("P-384")) => Public::P384(point()?),
            ("OKP", Some("Ed25519")) => Public::Ed25519(bytes("x")?),
            _ => return None,
        };
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            public,
        })
    }
}

impl Public {
    fn has_signed(&self, algorithm: &str, text: &[u8], signature: &[u8]) -> bool {
        let (curve, point): (&'static dyn ring_signature::VerificationAlgorithm, _) =
            match (self, algorithm) {
                (Self::Rsa(n, e), _) => {
                    let key = RsaPublicKeyComponents { n, e };
                    return padding(algorithm)
                        .is_some_and(|padding| key.verify(padding, text, signature).is_ok());
                }
                (Self::P256(point), "ES256") => (&ring_signature::ECDSA_P256_SHA256_FIXED, point),
                (Self::P384(point), "ES384") => (&ring_signature::ECDSA_P384_SHA384_FIXED, point),
                (Self::Ed25519(point), "EdDSA") => (&ring_signature::ED25519, point),
                _ => return false,
            };
        let key = UnparsedPublicKey::new(curve, point);
        key.verify(text, signature).is_ok()
    }
}

fn padding(algorithm: &str) -> Option<&'static ring_signature::RsaParameters> {
    Some(match algorithm {
        "RS256" => &ring_signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &ring_signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &ring_signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &ring_signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &ring_signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &ring_signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Base64 as JOSE has it.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];
