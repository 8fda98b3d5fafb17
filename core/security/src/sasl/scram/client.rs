//! The client's side of SCRAM.

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;

use super::{ITERATIONS, ScramCredential, escape, xor};
use crate::sasl::entropy::word;
use crate::sasl::{ClientLoginError, ScramHash, Secret};

/// A server that asks for more could keep the client busy for minutes.
const MAX_ITERATIONS: u32 = 1 << 20;

/// A password that remembers how it was first salted: that takes milliseconds, and servers keep their salts.
#[derive(Debug, Clone)]
pub(in crate::sasl) struct Password {
    pub(in crate::sasl) secret: Secret,
    salted: Arc<OnceLock<(Salting, Secret)>>,
}

type Salting = (ScramHash, Vec<u8>, u32);

impl Password {
    pub(in crate::sasl) fn new(secret: Secret) -> Self {
        Self {
            secret,
            salted: Arc::default(),
        }
    }

    fn salted(&self, salting: &Salting) -> Secret {
        let (hash, salt, iterations) = salting;
        let compute = || hash.salted(self.secret.expose(), salt, *iterations);
        let (first, salted) = self.salted.get_or_init(|| (salting.clone(), compute()));
        if first == salting {
            salted.clone()
        } else {
            compute()
        }
    }
}

/// A client that has sent its first message.
#[derive(Debug)]
pub(in crate::sasl) struct Greeted {
    hash: ScramHash,
    password: Password,
    nonce: String,
    bare: String,
}

impl Greeted {
    pub(in crate::sasl) fn new(
        hash: ScramHash,
        (name, password): (&str, Password),
        is_token: bool,
        random: &[u8],
    ) -> Self {
        let nonce = word(random);
        let extension = if is_token { ",tokenauth=true" } else { "" };
        Self {
            hash,
            password,
            bare: format!("n={},r={nonce}{extension}", escape(name)),
            nonce,
        }
    }

    pub(in crate::sasl) fn message(&self) -> Vec<u8> {
        format!("n,,{}", self.bare).into()
    }

    /// The client's last message, and the server's signature that must follow.
    pub(in crate::sasl) fn prove(
        &self,
        challenge: &str,
    ) -> Result<(Vec<u8>, Secret), ClientLoginError> {
        let (nonce, salt, iterations) = parse(challenge).ok_or(ClientLoginError::Malformed)?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(ClientLoginError::Impostor);
        }
        if !(*ITERATIONS.start()..=MAX_ITERATIONS).contains(&iterations) {
            return Err(ClientLoginError::Iterations(iterations));
        }
        let hash = self.hash;
        let salted = self.password.salted(&(hash, salt, iterations));
        let keys = ScramCredential::of_salted(hash, salted.expose(), &[], iterations);
        let unproved = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{unproved}", self.bare);
        let signature = hash.sign(keys.stored_key.expose(), signed.as_bytes());
        let proof = xor(
            hash.client_key(salted.expose()).as_ref(),
            signature.as_ref(),
        );
        let expected = hash.sign(keys.server_key.expose(), signed.as_bytes());
        let message = format!("{unproved},p={}", BASE64.encode(proof));
        Ok((message.into(), Secret::new(expected)))
    }
}

/// Checks the server's last message.
pub(in crate::sasl) fn verify(expected: &Secret, message: &str) -> Result<(), ClientLoginError> {
    if let Some(error) = message.strip_prefix("e=") {
        return Err(ClientLoginError::refused(error));
    }
    let signature = message
        .split(',')
        .next()
        .and_then(|it| it.strip_prefix("v="));
    let signature = signature.and_then(|it| BASE64.decode(it).ok());
    if expected.matches(&signature.ok_or(ClientLoginError::Malformed)?) {
        Ok(())
    } else {
        Err(ClientLoginError::Impostor)
    }
}

fn parse(challenge: &str) -> Option<(&str, Vec<u8>, u32)> {
    let mut fields = challenge.split(',');
    let mut field = |prefix| fields.next()?.strip_prefix(prefix);
    Some((
        field("r=")?,
        BASE64.decode(field("s=")?).ok()?,
        field("i=")?.parse().ok()?,
    ))
}
