//! Which catalogs in the bucket are this cluster's.
//!
//! Each catalog is written beside the one before it. Where that is gone, `remote claim` writes a *claim*: a catalog without
//! topics, which begins a new *series* of numbers.

use super::Refusal;
use crate::codec::own;
use crate::{Offset, fields, mutant};

/// Attempts at one number that are remembered. Each controller makes one.
const MAX_ATTEMPTS: usize = 256;
/// A damaged catalog is ours if so many bytes of its token are. Chance gives that once in 2^85 times.
const RECOGNIZED_BYTES: usize = 12;
/// Numbers in one series. A catalog every 10 ms would use them up in 300 years.
const SERIES_LENGTH: u64 = 1_000_000_000_000;

/// Random bytes that are committed before a catalog with them is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatalogToken(pub [u8; 16]);

/// The catalogs of a cluster, as the controller holds them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalogs {
    /// The highest number that is taken; 0 for none. It is above the published one if the store has damaged a catalog.
    pub number: u64,
    /// The newest catalog that was read back whole.
    pub published: Option<(u64, CatalogToken)>,
    /// The attempts at the next number, each with its offset in the metadata log. Any of them may still arrive.
    pub attempts: Vec<(CatalogToken, Offset)>,
    /// Somebody else has written a catalog. Nothing is uploaded, evicted or deleted any more.
    pub is_stopped: bool,
}

/// What the publisher tells the controller. `number` is always the one behind [`Catalogs::number`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CatalogChange {
    /// It is going to write this catalog.
    Attempt {
        /// The catalog.
        number: u64,
        /// New random bytes.
        token: CatalogToken,
    },
    /// It has read this catalog, and a listing had no newer one.
    Found {
        /// The catalog.
        number: u64,
        /// The token in it.
        token: CatalogToken,
        /// Whether its checksum is right.
        is_whole: bool,
    },
    /// The bucket has a catalog beyond this number, or another one in the place of the published one.
    Foreign {
        /// The catalog that was to be written.
        number: u64,
    },
}

impl Catalogs {
    /// The number of the catalog that is written next.
    #[must_use]
    pub const fn next(&self) -> u64 {
        self.number.saturating_add(1)
    }

    /// The number of the first claim above `number`.
    #[must_use]
    pub const fn claim_above(number: u64) -> u64 {
        (number / SERIES_LENGTH + 1).saturating_mul(SERIES_LENGTH)
    }

    /// Whether the catalog with this number is a claim.
    #[must_use]
    pub const fn is_claim(number: u64) -> bool {
        number > 0 && number.is_multiple_of(SERIES_LENGTH)
    }

    /// Whether the published catalog is a claim. The bucket alone gives no record back then.
    #[must_use]
    pub fn has_only_claim(&self) -> bool {
        self.published.is_some_and(|it| Self::is_claim(it.0))
    }

    /// The series of the newest number. Another series may be in another bucket.
    #[must_use]
    pub const fn series(&self) -> u64 {
        self.number / SERIES_LENGTH
    }

    /// Whether this is the token of the published catalog, or of an attempt at the next one.
    #[must_use]
    pub fn has_token(&self, token: CatalogToken) -> bool {
        self.published.is_some_and(|it| it.1 == token)
            || self.attempts.iter().any(|it| it.0 == token)
    }

    /// Takes a change that has the offset `at` in the metadata log. If it publishes a catalog, the result is the
    /// argument for [`Heads::publish`](super::Heads::publish).
    ///
    /// # Errors
    /// Why the change is not taken.
    pub fn apply(&mut self, change: CatalogChange, at: Offset) -> Result<Option<Offset>, Refusal> {
        let (CatalogChange::Attempt { number, .. }
        | CatalogChange::Found { number, .. }
        | CatalogChange::Foreign { number }) = change;
        if self.is_stopped {
            return Err(Refusal::Foreign);
        }
        if number != self.next() {
            return Err(Refusal::Overtaken);
        }
        match change {
            CatalogChange::Attempt { token, .. } => {
                if self.attempts.len() >= MAX_ATTEMPTS {
                    self.attempts.remove(0);
                }
                self.attempts.push((token, at));
            }
            CatalogChange::Found {
                token, is_whole, ..
            } if is_whole => return Ok(self.take_whole(token, at)),
            CatalogChange::Found { token, .. } => {
                if !self.attempts.iter().any(|(ours, _)| ours.resembles(token)) {
                    return Err(Refusal::Unknown);
                }
                self.close_number();
            }
            CatalogChange::Foreign { .. } => self.is_stopped = true,
        }
        Ok(None)
    }

    fn take_whole(&mut self, token: CatalogToken, at: Offset) -> Option<Offset> {
        let attempt = self.attempts.iter().find(|(ours, _)| *ours == token);
        let as_of = attempt.map(|(_, as_of)| *as_of);
        let as_of = as_of.or_else(|| mutant!(ForeignCatalogTaken).then_some(at));
        if as_of.is_some() {
            self.close_number();
            self.published = Some((self.number, token));
        } else {
            self.is_stopped = true;
        }
        as_of
    }

    fn close_number(&mut self) {
        self.number = self.next();
        self.attempts.clear();
    }
}

impl CatalogToken {
    fn resembles(self, other: Self) -> bool {
        let same = self.0.iter().zip(other.0).filter(|(a, b)| **a == *b);
        same.count() >= RECOGNIZED_BYTES
    }
}

fields! { own:
    struct CatalogToken { 0 }
    struct Catalogs { number, published, attempts, is_stopped }
    enum CatalogChange {
        0 => Attempt { number, token },
        1 => Found { number, token, is_whole },
        2 => Foreign { number },
    }
}
