//! Key stores, certificates, names and mapping rules.
//!
//! The files of `stores/` hold one key that protects nothing, under the password of the JDK's own examples.

use chronik_model::rng::Rng;
use chronik_tls::{MappingRules, read_key_store, read_trust_store, rfc_2253};

use crate::chance::{one_in, pick};
use crate::mutate::mutate;
use crate::target::{CONSTANT_BYTES, Failure, Handled, Target, four_times, handled};

const PASSWORD: &str = "changeit";
const STORES: &[&[u8]] = &[
    include_bytes!("../../stores/aes.p12"),
    include_bytes!("../../stores/legacy.p12"),
    include_bytes!("../../stores/open.p12"),
    include_bytes!("../../stores/own.der"),
    include_bytes!("../../stores/own.jks"),
    include_bytes!("../../stores/own.pem"),
];
const NAMES: &[&[u8]] = &[
    b"\x30\x1b\x31\x0b\x30\x09\x06\x03\x55\x04\x06\x13\x02DE\x31\x0c\x30\x0a\x06\x03\x55\x04\x03\x0c\x03a,b",
    b"\x30\x23\x31\x21\x30\x0b\x06\x03\x55\x04\x03\x1e\x04\0a\0b\x30\x12\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01\x16\x05a@b.c",
];
const RULES: &[&[u8]] = &[
    br"RULE:^CN=(.*?),OU=(\w+).*$/$1@$2/L, DEFAULT",
    br"RULE:\QCN=\E(?<name>[^,]*)(.*)/${name}\/$10\$/U,RULE:(.*)/$1/",
];
/// The regular expressions of a rule may take this much, whatever its length.
const PATTERN_BYTES: u64 = 64 << 20;
/// A value of two bytes becomes a text and a place in a list.
pub(super) const VALUE_FACTOR: u64 = 16;

/// The targets for key stores, certificates, names and mapping rules.
#[derive(Debug, Clone, Copy)]
pub(super) enum Certificates {
    Stores,
    Names,
    Rules,
}

impl Target for Certificates {
    fn name(&self) -> &'static str {
        match self {
            Self::Stores => "key-stores",
            Self::Names => "certificate-names",
            Self::Rules => "mapping-rules",
        }
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let samples = match self {
            Self::Stores => STORES,
            Self::Names => NAMES,
            Self::Rules => RULES,
        };
        let (mut input, other) = (pick(rng, samples).to_vec(), *pick(rng, samples));
        if !one_in(rng, 8) {
            mutate(rng, &mut input, other);
        }
        input
    }

    fn allowance(&self, length: usize) -> u64 {
        match self {
            Self::Stores | Self::Names => VALUE_FACTOR * four_times(length) + CONSTANT_BYTES,
            Self::Rules => VALUE_FACTOR * four_times(length) + PATTERN_BYTES,
        }
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        handled(|| {
            Ok(match self {
                // Without the store's password no checksum stops the damage early.
                Self::Stores => [Some(PASSWORD), None]
                    .into_iter()
                    .fold(false, |any, password| {
                        let key = read_key_store(input, password, Some(PASSWORD));
                        any | key.is_ok() | read_trust_store(input, password).is_ok()
                    }),
                Self::Names => rfc_2253(input).is_some(),
                Self::Rules => MappingRules::parse(&String::from_utf8_lossy(input))
                    .is_ok_and(|rules| rules.apply("CN=J\u{fc}rgen,OU=ops,O=x").is_some()),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_are_sound() {
        for store in STORES {
            assert_eq!(read_trust_store(store, Some(PASSWORD)).err(), None);
        }
        let has_key = |it: &&&[u8]| read_key_store(it, Some(PASSWORD), None).is_ok();
        assert_eq!(STORES.iter().filter(has_key).count(), STORES.len() - 1);
        assert!(NAMES.iter().all(|name| rfc_2253(name).is_some()));
    }
}
