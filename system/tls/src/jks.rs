//! Java's own format of stores.
//!
//! ```text
//! store:       FEEDFEED, version, count, entries, SHA-1 of the password, a fixed text and all that
//! key entry:   1, alias, date, protected key, count, certificates
//! trust entry: 2, alias, date, certificate
//! ```

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use super::der::{OCTET_STRING, Reader, SEQUENCE};
use super::encryption::{Locked, utf_16};
use super::store::{Contents, Key};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// Without a password nothing checks that the store is unchanged, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, Locked> {
    let (body, sum) = bytes
        .split_last_chunk::<SHA1_OUTPUT_LEN>()
        .ok_or(Locked::Damaged)?;
    let contents = entries(&mut Fields(body)).ok_or(Locked::Damaged)?;
    if password.is_some_and(|it| sha1(&[&utf_16(it), b"Mighty Aphrodite", body]) != sum) {
        return Err(Locked::Password);
    }
    Ok(contents)
}

/// The PKCS#8 key of an entry. It lies between a salt and a checksum, under a stream of hashes that begins at the salt.
pub(super) fn unprotect(info: &[u8], password: &str) -> Result<Vec<u8>, Locked> {
    let parts = Reader(info).enter(SEQUENCE).and_then(|mut info| {
        info.take(SEQUENCE)?;
        let (salt, rest) = info.take(OCTET_STRING)?.split_at_checked(SHA1_OUTPUT_LEN)?;
        Some((salt, rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?))
    });
    let (salt, (hidden, sum)) = parts.ok_or(Locked::Damaged)?;
    let (password, mut mask, mut key) = (utf_16(password), salt.to_vec(), Vec::new());
    for part in hidden.chunks(SHA1_OUTPUT_LEN) {
        mask = sha1(&[&password, &mask]);
        key.extend(part.iter().zip(&mask).map(|(byte, mask)| byte ^ mask));
    }
    if sha1(&[&password, &key]) != sum {
        return Err(Locked::Password);
    }
    Ok(key)
}

fn entries(fields: &mut Fields<'_>) -> Option<Contents> {
    fields.take(MAGIC.len())?;
    let version = fields.number().filter(|it| matches!(it, 1 | 2))?;
    let certificate = |fields: &mut Fields<'_>| {
        if version == 2 {
            fields.text()?;
        }
        fields.bytes()
    };
    let mut contents = Contents::default();
    for _ in 0..fields.number()? {
        let (kind, _alias, _date) = (fields.number()?, fields.text()?, fields.take(8)?);
        match kind {
            1 => {
                contents.keys.push(Key::Protected(fields.bytes()?));
                for place in 0..fields.number()? {
                    let der = certificate(fields)?;
                    contents.trusted.extend((place == 0).then(|| der.clone()));
                    contents.certificates.push(der);
                }
            }
            2 => contents.trusted.push(certificate(fields)?),
            _ => return None,
        }
    }
    fields.0.is_empty().then_some(contents)
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let sum = digest(&SHA1_FOR_LEGACY_USE_ONLY, &parts.concat());
    sum.as_ref().to_vec()
}

/// What Java's `DataOutputStream` has written.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let length = self.number()?;
        Some(self.take(length as usize)?.to_vec())
    }
}
