//! The bytes of records and requests about logins. `docs/internals/formats/metadata-snapshot.md` has the records.

use chronik_model::codec::{Decode, Encode, Input};
use chronik_model::{Principal, fields};
use chronik_security::sasl::{Fingerprint, ScramCredential, ScramHash, Secret};

use super::{DelegationToken, Origin, UserChange};
use crate::codec::DecodeError;
use crate::codec::metadata::{self, Reader, Writer};

fields! { metadata:
    struct UserChange { name, hash, credential }
    struct Origin { decoy_key, is_bootstrapped }
    struct DelegationToken { id, owner, requester, renewers, issued_ms, expiry_ms, max_ms, fingerprint, credentials }
    struct ScramCredential { salt, iterations, stored_key, server_key }
    struct Fingerprint { 0 }
    struct Principal { kind, name }
}

impl Encode<Writer<'_>> for Secret {
    fn write(&self, out: &mut Writer<'_>) {
        out.framed(self.expose());
    }
}

impl Decode<Reader<'_>> for Secret {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        input.framed().map(Self::new)
    }
}

impl Encode<Writer<'_>> for ScramHash {
    fn write(&self, out: &mut Writer<'_>) {
        (*self as u8).write(out);
    }
}

impl Decode<Reader<'_>> for ScramHash {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::from_code(input.read()?).ok_or(DecodeError::Invalid("SCRAM mechanism"))
    }
}

/// One for each hash, without a count.
impl Encode<Writer<'_>> for [ScramCredential; 2] {
    fn write(&self, out: &mut Writer<'_>) {
        self.iter().for_each(|it| it.write(out));
    }
}

impl Decode<Reader<'_>> for [ScramCredential; 2] {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok([input.read()?, input.read()?])
    }
}
