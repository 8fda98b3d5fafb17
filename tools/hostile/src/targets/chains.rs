//! The certificates that a stranger sends before any login. An input has them in a row, each after two bytes of length.

use std::time::Duration;

use chronik_model::rng::Rng;
use chronik_tls::{Demands, Verifier, read_trust_store};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use crate::chance::{index, one_in, pick};
use crate::mutate::mutate;
use crate::target::{CONSTANT_BYTES, Failure, Handled, Target, four_times, handled};

/// Chains as places in `chains.pem`, which says what each certificate is. The root is the first.
const CHAINS: [&[usize]; 3] = [&[3, 1], &[4, 2, 0], &[5, 2]];
/// A day of 2096, within the dates of all.
const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(4_000_000_000));

/// Beside not failing, the verifier must accept no leaf that differs in a bit from those that were issued.
#[derive(Debug)]
pub(super) struct Chains {
    issued: Vec<CertificateDer<'static>>,
    verifier: Verifier,
}

impl Chains {
    pub(super) fn new() -> Self {
        let issued = read_trust_store(include_bytes!("../../stores/chains.pem"), None);
        let issued = issued.expect("the samples are sound");
        let demands = Demands {
            certificate: true,
            host_name: true,
        };
        let verifier = Verifier::new(issued[..1].to_vec(), demands);
        Self { issued, verifier }
    }
}

impl Target for Chains {
    fn name(&self) -> &'static str {
        "certificate-chains"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let places = pick(rng, &CHAINS).iter();
        let mut chain: Vec<_> = places.map(|it| self.issued[*it].to_vec()).collect();
        while one_in(rng, 4) {
            let place = index(rng, chain.len() + 1);
            chain.insert(place, pick(rng, &self.issued).to_vec());
        }
        if !one_in(rng, 8) {
            let (place, other) = (index(rng, chain.len()), pick(rng, &self.issued));
            mutate(rng, &mut chain[place], other);
        }
        let framed =
            |it: &Vec<u8>| Some([&u16::try_from(it.len()).ok()?.to_be_bytes(), &it[..]].concat());
        chain.iter().filter_map(framed).flatten().collect()
    }

    fn allowance(&self, length: usize) -> u64 {
        super::certificates::VALUE_FACTOR * four_times(length) + CONSTANT_BYTES
    }

    fn run(&mut self, mut input: &[u8]) -> Result<Handled, Failure> {
        let next = || {
            let (length, rest) = input.split_first_chunk()?;
            let der;
            (der, input) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
            Some(CertificateDer::from(der))
        };
        let chain: Vec<_> = std::iter::from_fn(next).collect();
        let host = ServerName::try_from("a.example").expect("it is a host name");
        handled(|| {
            let Some((leaf, others)) = chain.split_first() else {
                return Ok(false);
            };
            let client = self.verifier.verify_client_cert(leaf, others, NOW);
            let server = (self.verifier).verify_server_cert(leaf, others, &host, &[], NOW);
            let is_accepted = client.is_ok() || server.is_ok();
            if is_accepted && !self.issued.contains(leaf) {
                return Err("a leaf that nobody has issued is accepted".to_owned());
            }
            Ok(is_accepted)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_are_sound() {
        let Chains { issued, verifier } = Chains::new();
        for places in CHAINS {
            let chain: Vec<_> = places.iter().map(|it| issued[*it].clone()).collect();
            let verdict = verifier.verify_client_cert(&chain[0], &chain[1..], NOW);
            assert!(verdict.is_ok(), "{places:?}: {verdict:?}");
        }
    }
}
