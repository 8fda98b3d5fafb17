//! The server's side of SCRAM.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use chronik_model::Principal;

use super::{ITERATIONS, ScramCredential, split_header, unescape, xor};
use crate::groups::Groups;
use crate::sasl::entropy::word;
use crate::sasl::{Accounts, Admitted, Checks, Refusal, ScramHash};

/// The first message is kept until the second one comes, so it is short.
const MAX_MESSAGE_BYTES: usize = 4096;

/// The client's first message.
#[derive(Debug)]
pub(in crate::sasl) struct First {
    /// Of a user, or the id of a delegation token.
    pub(in crate::sasl) name: String,
    is_token: bool,
    header: String,
    bare: String,
    nonce: String,
}

/// A server that has sent its challenge.
#[derive(Debug)]
pub(in crate::sasl) struct Challenged {
    hash: ScramHash,
    first: First,
    /// The client's and the server's.
    nonce: String,
    pub(in crate::sasl) challenge: String,
}

impl First {
    pub(in crate::sasl) fn parse(message: &str) -> Result<Self, Refusal> {
        check_length(message)?;
        let (identity, bare) = split_header(message)?;
        let mut fields = bare.split(',');
        let mut field = |prefix| fields.next()?.strip_prefix(prefix);
        let name = field("n=").and_then(unescape);
        let name = name.ok_or(Refusal::Malformed("the user name"))?;
        let is_nonce = |it: &&str| !it.is_empty() && it.bytes().all(|c| c.is_ascii_graphic());
        let nonce = field("r=").filter(is_nonce);
        let nonce = nonce.ok_or(Refusal::Malformed("the nonce"))?;
        let mut is_token = false;
        for extension in fields {
            let pair = extension.split_once('=');
            let (key, value) = pair.ok_or(Refusal::Malformed("an extension"))?;
            is_token |= key == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        if identity.is_some_and(|identity| identity != name) {
            return Err(Refusal::OtherIdentity);
        }
        Ok(Self {
            name,
            is_token,
            header: message.strip_suffix(bare).unwrap_or_default().to_owned(),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
        })
    }

    /// A name that does not exist gets a challenge too.
    pub(in crate::sasl) fn challenge(
        self,
        hash: ScramHash,
        checks: &Checks<'_>,
        random: &[u8],
    ) -> Challenged {
        let decoy = self.decoy(hash, checks.accounts);
        let credential = self.account(hash, checks).map_or(&decoy, |it| it.0);
        let nonce = self.nonce.clone() + &word(random);
        let salt = BASE64.encode(credential.salt.expose());
        Challenged {
            hash,
            challenge: format!("r={nonce},s={salt},i={}", credential.iterations),
            nonce,
            first: self,
        }
    }

    fn account<'a>(
        &self,
        hash: ScramHash,
        checks: &Checks<'a>,
    ) -> Result<(&'a ScramCredential, Admitted), Refusal> {
        let admitted = |principal: Principal, groups, until_ms| Admitted {
            principal,
            groups,
            is_token: self.is_token,
            until_ms,
        };
        if !self.is_token {
            let credential = checks.accounts.user(hash, &self.name);
            let credential = credential.ok_or(Refusal::UnknownUser)?;
            let user = Principal::user(&self.name);
            return Ok((credential, admitted(user, Groups::None, None)));
        }
        let token = checks.accounts.token(hash, &self.name);
        let token = token.ok_or(Refusal::UnknownToken)?;
        let key = checks.token_key.ok_or(Refusal::UnknownToken)?;
        if key.fingerprint(&self.name) != token.fingerprint {
            return Err(Refusal::UnknownToken);
        }
        if token.expiry_ms <= checks.now_ms {
            return Err(Refusal::ExpiredToken);
        }
        let owner = token.owner.clone();
        // It must not free its owner from the denials of groups. A user with a password is in none.
        let has_password = |hash| checks.accounts.user(hash, &owner.name).is_some();
        let groups = match ScramHash::ALL.into_iter().any(has_password) {
            true => Groups::None,
            false => Groups::Unknown,
        };
        Ok((
            token.credential,
            admitted(owner, groups, Some(token.expiry_ms)),
        ))
    }

    fn decoy(&self, hash: ScramHash, accounts: &dyn Accounts) -> ScramCredential {
        let usual = accounts.usual_iterations(hash).filter(|_| !self.is_token);
        let iterations = usual.unwrap_or(*ITERATIONS.start());
        // With one salt for both kinds of names, a user would be known by having two.
        let name = format!("{}:{}", self.is_token, self.name);
        ScramCredential::decoy(hash, accounts.decoy_key(), &name, iterations)
    }
}

impl Challenged {
    /// Checks the proof against the credential of now, and returns the server's last message.
    pub(in crate::sasl) fn finish(
        &self,
        message: &str,
        checks: &Checks<'_>,
    ) -> Result<(Vec<u8>, Admitted), Refusal> {
        check_length(message)?;
        let (unproved, proof) = message
            .rsplit_once(",p=")
            .and_then(|(unproved, proof)| Some((unproved, BASE64.decode(proof).ok()?)))
            .ok_or(Refusal::Malformed("the proof"))?;
        let mut fields = unproved.split(',');
        let mut field = |prefix| fields.next()?.strip_prefix(prefix);
        if field("c=") != Some(&BASE64.encode(&self.first.header)) {
            return Err(Refusal::Malformed("the channel binding"));
        }
        if !field("r=").is_some_and(|nonce| self.is_own(nonce)) {
            return Err(Refusal::WrongNonce);
        }
        let hash = self.hash;
        let signed = format!("{},{},{unproved}", self.first.bare, self.challenge);
        // The same work is done whether or not the name exists.
        let (account, decoy) = (
            self.first.account(hash, checks),
            self.first.decoy(hash, checks.accounts),
        );
        let credential = account.as_ref().map_or(&decoy, |it| it.0);
        let signature = hash.sign(credential.stored_key.expose(), signed.as_bytes());
        let stored_key = hash.digest(&xor(&proof, signature.as_ref()));
        let is_right = credential.stored_key.matches(stored_key.as_ref())
            && proof.len() == signature.as_ref().len();
        let (credential, admitted) = account?;
        if !is_right {
            return Err(Refusal::WrongPassword);
        }
        let signature = hash.sign(credential.server_key.expose(), signed.as_bytes());
        Ok((format!("v={}", BASE64.encode(signature)).into(), admitted))
    }

    /// librdkafka before 2.6.1 puts its own nonce in front once more.
    fn is_own(&self, nonce: &str) -> bool {
        let front = nonce.strip_suffix(&self.nonce);
        front.is_some_and(|front| front.is_empty() || front == self.first.nonce)
    }
}

const fn check_length(message: &str) -> Result<(), Refusal> {
    if message.len() > MAX_MESSAGE_BYTES {
        return Err(Refusal::Malformed("it has more than 4096 bytes"));
    }
    Ok(())
}
