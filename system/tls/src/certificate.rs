//! The fields of an X.509 certificate of any version (RFC 5280).
//!
//! No library reads them, because `x509-cert` 0.3 refuses certificates that Java accepts, such as
//! one with a padded serial number. `tests/security/test_certificate_forms.py` has those forms.
//! This code reads bytes from strangers, so `chronik-hostile` has a target for it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use chronik_model::calendar;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::SignatureVerificationAlgorithm;

use super::der::{
    BIT_STRING, BOOLEAN, EXPLICIT, GENERALIZED_TIME, INTEGER, OCTET_STRING, OID, Reader, SEQUENCE,
    UTC_TIME, dotted,
};
use super::name::{common_name, rfc_2253};

/// A certificate that has been taken apart, and not checked.
#[derive(Debug, Clone, Default)]
pub(super) struct Certificate<'a> {
    pub(super) whole: &'a [u8],
    /// The bytes that are signed.
    pub(super) signed: &'a [u8],
    pub(super) signature_algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    pub(super) is_version_1: bool,
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    /// Seconds since 1970.
    pub(super) not_before: i64,
    pub(super) not_after: i64,
    /// Algorithm and key together, with tag and length.
    pub(super) key_info: &'a [u8],
    pub(super) key_algorithm: &'a [u8],
    pub(super) key: &'a [u8],
    pub(super) is_authority: bool,
    /// Most authorities that may stand between this one and a leaf.
    pub(super) max_path: Option<u32>,
    /// The first byte of the key usage.
    usage: Option<u8>,
    /// The first byte of nsCertType.
    netscape_type: Option<u8>,
    /// The extended key usage.
    purposes: Option<Vec<&'a [u8]>>,
    pub(super) hosts: Vec<&'a str>,
    pub(super) addresses: Vec<IpAddr>,
    /// Alternative names that name no host.
    pub(super) other_names: Vec<&'a [u8]>,
    /// Its name constraints, without tag and length.
    pub(super) name_limits: Option<&'a [u8]>,
    /// The id of a critical extension that is not read here.
    pub(super) unknown_rule: Option<String>,
    /// The id of an extension that it has twice.
    pub(super) repeated: Option<String>,
}

/// What operators and metrics are told of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// As RFC 2253 writes it.
    pub subject: String,
    /// The subject alternative names, as `DNS:name` or `IP:address`.
    pub names: Vec<String>,
    /// Seconds since 1970 from which it is valid.
    pub not_before: i64,
    /// Seconds since 1970 until which it is valid.
    pub not_after: i64,
}

/// What a certificate is shown for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Server,
    Client,
}

impl<'a> Certificate<'a> {
    /// `None` if the bytes are no certificate.
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut all = Reader(der);
        let mut outer = all.enter(SEQUENCE)?;
        let signed = outer.value(SEQUENCE)?;
        let (signature_algorithm, signature) = (outer.take(SEQUENCE)?, outer.bits()?);
        let mut fields = Reader(signed.content);
        let version = fields
            .enter(EXPLICIT)
            .map_or(Some(0), |mut it| it.number())?;
        fields.take(INTEGER)?;
        let is_sound = fields.take(SEQUENCE)? == signature_algorithm;
        let issuer = fields.value(SEQUENCE)?.whole;
        let mut dates = fields.enter(SEQUENCE)?;
        let subject = fields.value(SEQUENCE)?.whole;
        let key_info = fields.value(SEQUENCE)?;
        let mut key = Reader(key_info.content);
        let mut certificate = Self {
            whole: der,
            signed: signed.whole,
            signature_algorithm,
            signature,
            is_version_1: version == 0,
            issuer,
            subject,
            not_before: time(&mut dates)?,
            not_after: time(&mut dates)?,
            key_info: key_info.whole,
            key_algorithm: key.take(SEQUENCE)?,
            key: key.bits()?,
            ..Self::default()
        };
        // The unique ids of issuer and subject.
        let _unused = (fields.take(0x81), fields.take(0x82));
        if let Some(mut wrapped) = fields.enter(EXPLICIT + 3).filter(|_| version == 2) {
            let (mut extensions, mut seen) = (wrapped.enter(SEQUENCE)?, BTreeSet::new());
            while !extensions.is_empty() {
                let mut extension = extensions.enter(SEQUENCE)?;
                let oid = dotted(extension.take(OID)?)?;
                certificate.extend(&oid, extension)?;
                certificate.repeated = seen.replace(oid).or(certificate.repeated);
            }
        }
        (is_sound && all.is_empty() && outer.is_empty() && fields.is_empty()).then_some(certificate)
    }

    pub(super) fn summary(&self) -> Summary {
        let hosts = self.hosts.iter().map(|it| format!("DNS:{it}"));
        let addresses = self.addresses.iter().map(|it| format!("IP:{it}"));
        let others = self.other_names.iter();
        let others = others.map(|it| format!("other:{}", it.escape_ascii()));
        Summary {
            subject: rfc_2253(self.subject).unwrap_or_default(),
            names: hosts.chain(addresses).chain(others).collect(),
            not_before: self.not_before,
            not_after: self.not_after,
        }
    }

    /// Whether its key may sign certificates.
    pub(super) fn may_issue(&self) -> bool {
        const KEY_CERT_SIGN: u8 = 0x04;
        self.is_authority && self.usage.is_none_or(|it| it & KEY_CERT_SIGN != 0)
    }

    /// As in Java, a trusted certificate issues others only if it is an authority, or is too old to say so. Else every client
    /// whose certificate is in the trust store could make itself any name.
    pub(super) fn is_root(&self) -> bool {
        self.may_issue() || (self.is_version_1 && self.issuer == self.subject)
    }

    /// Whether it is the issuer that another one names, and its key has signed that one.
    pub(super) fn has_signed(
        &self,
        other: &Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> bool {
        self.subject == other.issuer
            && algorithms.all.iter().any(|it| {
                *it.signature_alg_id() == *other.signature_algorithm
                    && self.is_signer(*it, other.signed, other.signature)
            })
    }

    /// Whether its key has made this signature.
    pub(super) fn is_signer(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        *algorithm.public_key_alg_id() == *self.key_algorithm
            && (algorithm.verify_signature(self.key, message, signature)).is_ok()
    }

    /// Whether its key may sign a handshake.
    pub(super) fn may_sign(&self) -> bool {
        const DIGITAL_SIGNATURE: u8 = 0x80;
        self.usage.is_none_or(|it| it & DIGITAL_SIGNATURE != 0)
    }

    /// Whether its nsCertType allows it to be the leaf for a purpose.
    pub(super) fn has_type_for(&self, purpose: Purpose) -> bool {
        let wanted = match purpose {
            Purpose::Server => 0x40,
            Purpose::Client => 0x80,
        };
        self.netscape_type.is_none_or(|it| it & wanted != 0)
    }

    /// Whether its extended key usage allows a purpose.
    pub(super) fn serves(&self, purpose: Purpose) -> bool {
        const ANY: &[u8] = b"\x55\x1d\x25\x00";
        let wanted: &[u8] = match purpose {
            Purpose::Server => b"\x2b\x06\x01\x05\x05\x07\x03\x01",
            Purpose::Client => b"\x2b\x06\x01\x05\x05\x07\x03\x02",
        };
        let purposes = self.purposes.as_ref();
        purposes.is_none_or(|all| all.contains(&wanted) || all.contains(&ANY))
    }

    /// Whether it is made out to a host name or address. As in Java, the common name counts if no alternative name is a
    /// host name, unless `is_strict`.
    pub(super) fn names(&self, host: &str, is_strict: bool) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.addresses.contains(&address);
        }
        if self.hosts.is_empty() && !is_strict {
            return common_name(self.subject).is_some_and(|name| covers(&name, host));
        }
        self.hosts.iter().any(|name| covers(name, host))
    }

    fn extend(&mut self, oid: &str, mut extension: Reader<'a>) -> Option<()> {
        let is_critical = extension.take(BOOLEAN).is_some_and(|it| it != [0]);
        let mut value = extension.enter(OCTET_STRING)?;
        match oid {
            "2.5.29.15" => self.usage = Some(*value.take(BIT_STRING)?.get(1).unwrap_or(&0)),
            "2.5.29.17" => self.alternative_names(value.enter(SEQUENCE)?)?,
            "2.5.29.19" => {
                let mut constraints = value.enter(SEQUENCE)?;
                self.is_authority = matches!(constraints.take(BOOLEAN), Some([1..=0xff]));
                self.max_path = constraints.number();
            }
            "2.5.29.30" => self.name_limits = Some(value.take(SEQUENCE).unwrap_or_default()),
            "2.5.29.37" => {
                let mut purposes = value.enter(SEQUENCE)?;
                self.purposes = Some(std::iter::from_fn(|| purposes.take(OID)).collect());
            }
            "2.16.840.1.113730.1.1" => {
                self.netscape_type = Some(*value.take(BIT_STRING)?.get(1).unwrap_or(&0));
            }
            _ if is_critical => self.unknown_rule = Some(oid.to_owned()),
            _ => {}
        }
        Some(())
    }

    fn alternative_names(&mut self, mut names: Reader<'a>) -> Option<()> {
        while !names.is_empty() {
            let name = names.any()?;
            match name.tag {
                0x82 => self.hosts.push(str::from_utf8(name.content).ok()?),
                0x87 => {
                    let short = <[u8; 4]>::try_from(name.content).map(IpAddr::from);
                    let long = <[u8; 16]>::try_from(name.content).map(IpAddr::from);
                    self.addresses.push(short.or(long).ok()?);
                }
                _ => self.other_names.push(name.content),
            }
        }
        Some(())
    }
}

/// A star stands for the first label, and for one only.
fn covers(name: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    }
}

/// `YYMMDDhhmmssZ`, or the same with four digits of the year, as seconds since 1970.
fn time(dates: &mut Reader<'_>) -> Option<i64> {
    let value = dates.any()?;
    let digits = str::from_utf8(value.content).ok()?.strip_suffix('Z')?;
    let century = match (value.tag, digits.len()) {
        (UTC_TIME, 12) if digits < "50" => "20",
        (UTC_TIME, 12) => "19",
        (GENERALIZED_TIME, 14) => "",
        _ => return None,
    };
    let mut text = format!("{century}{digits}");
    text.bytes().all(|it| it.is_ascii_digit()).then_some(())?;
    for (place, sign) in [(12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(place, sign);
    }
    Some(calendar::parse(&text)? / 1_000)
}

/// Seconds since 1970 as `2031-01-31 23:59 UTC`.
pub(super) fn date(seconds: i64) -> String {
    let text = calendar::format(seconds.saturating_mul(1_000));
    format!("{:.16} UTC", text.replace('T', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written() {
        assert_eq!(time(&mut Reader(b"\x17\x0d700101000001Z")), Some(1));
        let leap = time(&mut Reader(b"\x18\x0f20240229235900Z"));
        assert_eq!(leap, Some(1_709_251_140));
        assert_eq!(date(1_709_251_140), "2024-02-29 23:59 UTC");
        assert_eq!(time(&mut Reader(b"\x17\x0d701301000001Z")), None);
        assert_eq!(time(&mut Reader(b"\x17\x0d700229000001Z")), None);
        assert_eq!(time(&mut Reader(b"\x0c\x0f20240229235900Z")), None);
    }

    #[test]
    fn a_star_stands_for_one_label() {
        assert!(covers("*.Example.org", "a.example.org"));
        assert!(!covers("*.example.org", "a.b.example.org"));
        assert!(!covers("*.example.org", "example.org"));
        assert!(!covers("*", "a"));
    }
}
