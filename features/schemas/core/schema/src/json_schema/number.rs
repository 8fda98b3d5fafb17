//! Numbers as JSON spells them, compared exactly: 19.99 is a multiple of 0.01, and 2^53 + 1 is more than 2^53.

use std::cmp::Ordering;
use std::fmt;

/// The most digits of a `multipleOf`, so that ten times a remainder fits in 128 bits.
const MAX_DIVISOR_DIGITS: usize = 36;
/// A higher exponent counts as this one.
const MAX_EXPONENT: i64 = 1 << 40;
/// The most zeros that are printed in place of an exponent.
const MAX_ZEROS: i64 = 20;

/// `digits * 10^exponent`. The digits neither begin nor end with 0, so zero has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Number {
    is_negative: bool,
    digits: String,
    exponent: i64,
}

impl Number {
    /// `text` is a number of JSON.
    pub(super) fn new(text: &str) -> Self {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = format!("{}{fraction}", whole.trim_start_matches('-'));
        let digits = all.trim_matches('0').to_owned();
        let beyond = if exponent.starts_with('-') {
            i64::MIN
        } else {
            i64::MAX
        };
        let exponent = exponent
            .parse()
            .unwrap_or(beyond)
            .clamp(-MAX_EXPONENT, MAX_EXPONENT);
        let zeros = length(&all) - length(all.trim_end_matches('0'));
        Self {
            is_negative: text.starts_with('-') && !digits.is_empty(),
            exponent: if digits.is_empty() {
                0
            } else {
                exponent + zeros - length(fraction)
            },
            digits,
        }
    }

    pub(super) const fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// Whether it can be a `multipleOf`.
    pub(super) fn is_divisor(&self) -> bool {
        !self.is_negative && (1..=MAX_DIVISOR_DIGITS).contains(&self.digits.len())
    }

    /// `divisor` is one by [`Self::is_divisor`].
    pub(super) fn is_multiple_of(&self, divisor: &Self) -> bool {
        let (Ok(modulus @ 1..), Ok(zeros)) = (
            divisor.digits.parse::<u128>(),
            usize::try_from(self.exponent - divisor.exponent),
        ) else {
            return self.digits.is_empty();
        };
        // A modulus has fewer than 128 factors of 2 or 5, so more zeros change nothing.
        let digits = self
            .digits
            .bytes()
            .chain(std::iter::repeat_n(b'0', zeros.min(128)));
        digits.fold(0, |rest, digit| {
            (rest * 10 + u128::from(digit - b'0')) % modulus
        }) == 0
    }

    /// The place of its point, and its digits: what orders positive numbers.
    fn magnitude(&self) -> Option<(i64, &str)> {
        (!self.digits.is_empty())
            .then(|| (length(&self.digits) + self.exponent, self.digits.as_str()))
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_magnitude = self.magnitude().cmp(&other.magnitude());
        let by_sign = other.is_negative.cmp(&self.is_negative);
        by_sign.then(if self.is_negative {
            by_magnitude.reverse()
        } else {
            by_magnitude
        })
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Number {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.is_negative { "-" } else { "" }, &self.digits);
        let places = usize::try_from(self.exponent.unsigned_abs()).unwrap_or(0);
        match self.exponent {
            _ if digits.is_empty() => out.write_str("0"),
            exponent if exponent.abs() > MAX_ZEROS => write!(out, "{sign}{digits}e{exponent}"),
            0.. => write!(out, "{sign}{digits}{:0<places$}", ""),
            _ => {
                let padded = format!("{digits:0>0$}", places + 1);
                let (whole, fraction) = padded.split_at(padded.len() - places);
                write!(out, "{sign}{whole}.{fraction}")
            }
        }
    }
}

fn length(text: &str) -> i64 {
    i64::try_from(text.len()).unwrap_or(MAX_EXPONENT)
}
