//! As in Java, the name constraints of an intermediate also bind the names in a subject, where no alternative name replaces them.
//!
//! webpki compares constraints with alternative names only. So it is given a stand-in certificate that has those of the subject.
//! It sees paths whose signatures are checked, and can only add refusals.

use core::net::IpAddr;
use core::time::Duration;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::Certificate;
use super::der::{EXPLICIT, OCTET_STRING, SEQUENCE, write};
use super::name::{common_name, mail_addresses};

/// Whether each subject of a path keeps to the constraints of those behind it. The leaf comes first, and the root is left out.
pub(super) fn are_permitted(path: &[Certificate<'_>]) -> bool {
    path.iter().enumerate().all(|(place, certificate)| {
        let is_exempt = place > 0 && certificate.issuer == certificate.subject;
        let mut limits = path[place + 1..].iter().filter_map(|it| it.name_limits);
        is_exempt || limits.all(|limit| names(certificate).iter().all(|it| permits(limit, it)))
    })
}

/// The tag and the content of an alternative name.
type Name = (u8, Vec<u8>);

const MAIL: u8 = 0x81;
const HOST: u8 = 0x82;
const ADDRESS: u8 = 0x87;

fn names(certificate: &Certificate<'_>) -> Vec<Name> {
    let (lacks_host, lacks_address) = (
        certificate.hosts.is_empty(),
        certificate.addresses.is_empty(),
    );
    let common = common_name(certificate.subject).and_then(|name| match name.parse() {
        Ok(IpAddr::V4(it)) => lacks_address.then(|| (ADDRESS, it.octets().into())),
        Ok(IpAddr::V6(it)) => lacks_address.then(|| (ADDRESS, it.octets().into())),
        Err(_) => (lacks_host && is_host_name(&name)).then(|| (HOST, name.into_bytes())),
    });
    let lacks_all = lacks_host && lacks_address && certificate.other_names.is_empty();
    let mails = mail_addresses(certificate.subject).filter(|_| lacks_all);
    let mails = mails.map(|it| (MAIL, it.into_bytes()));
    common.into_iter().chain(mails).collect()
}

fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| {
        label.starts_with(|it: char| it.is_ascii_alphanumeric())
            && (label.chars()).all(|it| it.is_ascii_alphanumeric() || it == '-')
    })
}

fn permits(limits: &[u8], name: &Name) -> bool {
    let issuer = [TrustAnchor {
        subject: [].as_slice().into(),
        subject_public_key_info: NO_KEY.into(),
        name_constraints: Some(limits.into()),
    }];
    let (then, any) = (
        UnixTime::since_unix_epoch(Duration::ZERO),
        KeyUsage::client_auth(),
    );
    stand_in(name).is_some_and(|der| {
        EndEntityCert::try_from(&der).is_ok_and(|leaf| {
            leaf.verify_for_usage(&[&Unsigned], &issuer, &[], then, any, None, None)
                .is_ok()
        })
    })
}

/// An empty algorithm and an empty string of bits. That is also the form of a signature.
const NO_KEY: &[u8] = b"\x30\0\x03\x01\0";

/// A certificate that is empty but for one alternative name. `None` for a name of more than 180 bytes or so.
fn stand_in((tag, name): &Name) -> Option<CertificateDer<'static>> {
    /// Version 3, serial number 1, no algorithm, no issuer, valid at the first second of 1970, no subject.
    const FIELDS: &[u8] =
        b"\xa0\x03\x02\x01\x02\x02\x01\x01\x30\0\x30\0\x30\x1e\x17\x0d700101000000Z\x17\x0d700101000000Z\x30\0";
    const ALTERNATIVE_NAMES: &[u8] = b"\x06\x03\x55\x1d\x11";
    let wrap = |tags: &[u8], inner: &[u8]| {
        (tags.iter()).try_fold(inner.to_vec(), |inner, tag| write(*tag, &[&inner]))
    };
    let value = wrap(&[*tag, SEQUENCE, OCTET_STRING], name)?;
    let extension = [ALTERNATIVE_NAMES, &value].concat();
    let extensions = wrap(&[SEQUENCE, SEQUENCE, EXPLICIT + 3], &extension)?;
    let signed = write(
        SEQUENCE,
        &[FIELDS, &wrap(&[SEQUENCE], NO_KEY)?, &extensions],
    )?;
    write(SEQUENCE, &[&signed, NO_KEY]).map(Into::into)
}

/// The algorithm of a stand-in.
#[derive(Debug)]
struct Unsigned;

impl SignatureVerificationAlgorithm for Unsigned {
    fn verify_signature(&self, _: &[u8], _: &[u8], _: &[u8]) -> Result<(), InvalidSignature> {
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(&[])
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(&[])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constraint_binds_the_names_of_its_kind() {
        let (only, except) = (
            b"\xa0\x07\x30\x05\x82\x03a.b",
            b"\xa1\x07\x30\x05\x82\x03a.b",
        );
        for (name, is_inside) in [
            ("a.b", true),
            ("X.A.b", true),
            ("xa.b", false),
            ("b", false),
        ] {
            let name = (HOST, name.into());
            assert_eq!(permits(only, &name), is_inside, "{name:?}");
            assert_eq!(permits(except, &name), !is_inside, "{name:?}");
        }
        assert!(permits(only, &(ADDRESS, vec![192, 0, 2, 1])));
        assert!(!permits(except, &(HOST, vec![b'a'; 1_000])));
    }
}
