//! Bytes that must not be printed.

use std::fmt;

use ring::digest::{SHA256, digest};

/// A password or a key. It prints as `***`, and the time of a comparison tells nothing about it.
#[derive(Clone, Default)]
pub struct Secret(Box<[u8]>);

impl Secret {
    /// A copy of these bytes.
    pub fn new(bytes: impl AsRef<[u8]>) -> Self {
        Self(bytes.as_ref().into())
    }

    /// The bytes themselves.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Whether these are the same bytes. Hashes are compared, so that neither the length nor a common beginning shows.
    #[must_use]
    pub fn matches(&self, other: &[u8]) -> bool {
        let (own, other) = (digest(&SHA256, &self.0), digest(&SHA256, other));
        let pairs = own.as_ref().iter().zip(other.as_ref());
        std::hint::black_box(pairs.fold(0, |different, (a, b)| different | (a ^ b))) == 0
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.matches(&other.0)
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
