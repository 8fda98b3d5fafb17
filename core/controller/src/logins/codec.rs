//! The bytes of records and requests about logins. `docs/internals/formats/metadata-snapshot.md` has the records.

use std::sync::Arc;

use chronik_model::Principal;
use chronik_security::sasl::{Fingerprint, ScramCredential, ScramHash, Secret};

use super::requests::LoginRequest;
use super::{DelegationToken, LoginRecord, Origin, UserChange};
use crate::codec::{DecodeError, Reader, Writer};

/// Kinds of records.
pub(crate) const FIRST_LOGIN_RECORD: u8 = USER;
pub(crate) const LAST_LOGIN_RECORD: u8 = TOKEN_REMOVED;
const USER: u8 = 15;
const ORIGIN: u8 = 16;
const TOKEN: u8 = 17;
const TOKEN_REMOVED: u8 = 18;

/// Kinds of requests.
pub(crate) const FIRST_LOGIN_REQUEST: u8 = ALTER_USERS;
pub(crate) const LAST_LOGIN_REQUEST: u8 = CHANGE_TOKEN;
const ALTER_USERS: u8 = 45;
const BOOTSTRAP: u8 = 46;
const CREATE_TOKEN: u8 = 47;
const CHANGE_TOKEN: u8 = 48;

impl LoginRecord {
    pub(crate) const fn kind(&self) -> u8 {
        match self {
            Self::User(_) => USER,
            Self::Origin(_) => ORIGIN,
            Self::Token(_) => TOKEN,
            Self::TokenRemoved(_) => TOKEN_REMOVED,
        }
    }

    /// Without its kind.
    pub(crate) fn encode(&self, out: &mut Writer) {
        match self {
            Self::User(change) => encode_change(change, out),
            Self::Origin(origin) => {
                encode_secret(&origin.decoy_key, out);
                out.bool(origin.is_bootstrapped);
            }
            Self::Token(token) => encode_token(token, out),
            Self::TokenRemoved(id) => out.string(id),
        }
    }

    pub(crate) fn decode(kind: u8, body: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match kind {
            USER => Self::User(decode_change(body)?),
            ORIGIN => Self::Origin(Origin {
                decoy_key: Secret::new(body.framed()?),
                is_bootstrapped: body.bool("is bootstrapped")?,
            }),
            TOKEN => Self::Token(decode_token(body)?),
            TOKEN_REMOVED => Self::TokenRemoved(body.string()?.into()),
            unknown => return Err(DecodeError::UnknownKind(unknown)),
        })
    }
}

impl LoginRequest {
    /// With its kind.
    pub(crate) fn encode(&self, out: &mut Writer) {
        match self {
            Self::AlterUsers(changes, random) => {
                out.u8(ALTER_USERS);
                out.list(changes, encode_change);
                encode_secret(random, out);
            }
            Self::Bootstrap(name, credentials, random) => {
                out.u8(BOOTSTRAP);
                out.string(name);
                credentials.iter().for_each(|it| encode_credential(it, out));
                encode_secret(random, out);
            }
            Self::CreateToken(token) => {
                out.u8(CREATE_TOKEN);
                encode_token(token, out);
            }
            Self::ChangeToken {
                fingerprint,
                by,
                expiry_ms,
            } => {
                out.u8(CHANGE_TOKEN);
                out.raw(&fingerprint.0);
                encode_principal(by, out);
                out.bool(expiry_ms.is_some());
                expiry_ms.iter().for_each(|it| out.i64(*it));
            }
        }
    }

    pub(crate) fn decode(kind: u8, body: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match kind {
            ALTER_USERS => Self::AlterUsers(body.list(decode_change)?, Secret::new(body.framed()?)),
            BOOTSTRAP => Self::Bootstrap(
                body.string()?.into(),
                Box::new([decode_credential(body)?, decode_credential(body)?]),
                Secret::new(body.framed()?),
            ),
            CREATE_TOKEN => Self::CreateToken(decode_token(body)?),
            CHANGE_TOKEN => Self::ChangeToken {
                fingerprint: decode_fingerprint(body)?,
                by: decode_principal(body)?,
                expiry_ms: body.bool("expiry")?.then(|| body.i64()).transpose()?,
            },
            _ => return Err(DecodeError::Invalid("kind of request")),
        })
    }
}

fn encode_change(change: &UserChange, out: &mut Writer) {
    out.string(&change.name);
    out.u8(change.hash as u8);
    out.bool(change.credential.is_some());
    if let Some(credential) = &change.credential {
        encode_credential(credential, out);
    }
}

fn decode_change(body: &mut Reader<'_>) -> Result<UserChange, DecodeError> {
    Ok(UserChange {
        name: body.string()?.into(),
        hash: ScramHash::from_code(body.u8()?.cast_signed())
            .ok_or(DecodeError::Invalid("SCRAM mechanism"))?,
        credential: (body.bool("credential")?)
            .then(|| decode_credential(body))
            .transpose()?,
    })
}

fn encode_token(token: &DelegationToken, out: &mut Writer) {
    out.string(&token.id);
    encode_principal(&token.owner, out);
    encode_principal(&token.requester, out);
    out.list(&token.renewers, encode_principal);
    for time in [token.issued_ms, token.expiry_ms, token.max_ms] {
        out.i64(time);
    }
    out.raw(&token.fingerprint.0);
    for credential in &token.credentials {
        encode_credential(credential, out);
    }
}

fn decode_token(body: &mut Reader<'_>) -> Result<Arc<DelegationToken>, DecodeError> {
    Ok(Arc::new(DelegationToken {
        id: body.string()?.into(),
        owner: decode_principal(body)?,
        requester: decode_principal(body)?,
        renewers: body.list(decode_principal)?,
        issued_ms: body.i64()?,
        expiry_ms: body.i64()?,
        max_ms: body.i64()?,
        fingerprint: decode_fingerprint(body)?,
        credentials: [decode_credential(body)?, decode_credential(body)?],
    }))
}

fn encode_credential(credential: &ScramCredential, out: &mut Writer) {
    encode_secret(&credential.salt, out);
    out.u32(credential.iterations);
    encode_secret(&credential.stored_key, out);
    encode_secret(&credential.server_key, out);
}

fn decode_credential(body: &mut Reader<'_>) -> Result<ScramCredential, DecodeError> {
    Ok(ScramCredential {
        salt: Secret::new(body.framed()?),
        iterations: body.u32()?,
        stored_key: Secret::new(body.framed()?),
        server_key: Secret::new(body.framed()?),
    })
}

fn encode_secret(secret: &Secret, out: &mut Writer) {
    out.framed(|out| out.raw(secret.expose()));
}

fn decode_fingerprint(body: &mut Reader<'_>) -> Result<Fingerprint, DecodeError> {
    let bytes = body.bytes(32)?.try_into();
    bytes.map(Fingerprint).or(Err(DecodeError::Truncated))
}

fn encode_principal(principal: &Principal, out: &mut Writer) {
    out.string(&principal.kind);
    out.string(&principal.name);
}

fn decode_principal(body: &mut Reader<'_>) -> Result<Principal, DecodeError> {
    Ok(Principal {
        kind: body.string()?.to_owned().into(),
        name: body.string()?.to_owned().into(),
    })
}
