//! Bytes that nobody can guess, from a seed that the shell has drawn.

use ring::hmac;

/// HMAC-SHA-256 of a counter. What it has given tells nothing about what it gives next.
#[derive(Debug)]
pub struct Entropy {
    key: hmac::Key,
    drawn: u64,
}

impl Entropy {
    /// The seed must be secret, and must not be used twice.
    #[must_use]
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &seed),
            drawn: 0,
        }
    }

    /// The next bytes.
    pub fn draw(&mut self) -> [u8; 32] {
        self.drawn += 1;
        let tag = hmac::sign(&self.key, &self.drawn.to_le_bytes());
        tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

/// 25 digits and small letters, as Kafka's nonces and salts have.
pub(super) fn word(random: &[u8]) -> String {
    let digits = random.iter().take(25);
    digits
        .filter_map(|byte| char::from_digit(u32::from(byte % 36), 36))
        .collect()
}
