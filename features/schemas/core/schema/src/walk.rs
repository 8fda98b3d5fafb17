//! What a walk over a payload hands out, and what it may cost.

use crate::avro::Choice;
use crate::error::PayloadError;
use crate::time::Unit;

/// The most records, messages, maps and arrays inside each other, in a payload and in a schema.
pub const MAX_DEPTH: usize = 64;

/// Every payload may take so many steps: nulls, empty records and defaults have no bytes.
const BASE_STEPS: u64 = 1 << 16;
/// The same in Avro, which has no defaults in a payload. A batch can hold 100,000 records that each take them all.
const AVRO_BASE_STEPS: u64 = 1 << 10;
const STEPS_PER_BYTE: u64 = 64;
const BASE_OUTPUT_BYTES: usize = 1 << 20;
/// A byte can stand for a field with a long name, and a symbol.
const OUTPUT_BYTES_PER_BYTE: usize = 256;
const MAX_OUTPUT_BYTES: usize = 64 << 20;

/// Is told the parts of one value, in the order of its JSON text. Every method can end the walk with an error.
///
/// Records, messages and maps are objects. A union shows only the value of its branch.
pub trait Visitor {
    /// Whether it wants the parts of the format's own JSON instead: see [`Schema::decode_native`](crate::Schema::decode_native).
    fn is_native(&self) -> bool {
        false
    }
    /// A value without parts.
    fn leaf(&mut self, _leaf: Leaf<'_>) -> Result<(), PayloadError> {
        Ok(())
    }
    /// Pairs of a key and a value follow.
    fn begin_object(&mut self) -> Result<(), PayloadError> {
        Ok(())
    }
    /// The next value has this name.
    fn key(&mut self, _name: &str) -> Result<(), PayloadError> {
        Ok(())
    }
    /// The object has no more keys.
    fn end_object(&mut self) -> Result<(), PayloadError> {
        Ok(())
    }
    /// Values follow.
    fn begin_array(&mut self) -> Result<(), PayloadError> {
        Ok(())
    }
    /// The array has no more values.
    fn end_array(&mut self) -> Result<(), PayloadError> {
        Ok(())
    }
    /// The next value is that of a [choice](crate::Schema::has_choices), in the branch with this index.
    fn begin_choice(&mut self, _branch: usize) {}
    /// That value has ended.
    fn end_choice(&mut self, _choice: Choice<'_>) -> Result<(), PayloadError> {
        Ok(())
    }
}

/// A value without parts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Leaf<'a> {
    /// No value.
    Null,
    /// True or false.
    Bool(bool),
    /// A signed integer of any width.
    Int(i64),
    /// An unsigned integer of any width.
    Unsigned(u64),
    /// A number of 32 bits.
    Float(f32),
    /// A number of 64 bits.
    Double(f64),
    /// A number as JSON spells it, with any count of digits.
    Number(&'a str),
    /// A string, or the symbol of an enum.
    Text(&'a str),
    /// Bytes without a meaning.
    Bytes(&'a [u8]),
    /// The number `unscaled / 10^scale`.
    Decimal {
        /// Two's complement, with the highest byte first.
        unscaled: &'a [u8],
        /// Digits after the point.
        scale: u32,
    },
    /// Days since 1970.
    Date(i32),
    /// A time of day, in units since midnight.
    Time(i64, Unit),
    /// An instant, in units since 1970 in UTC.
    Timestamp(i128, Unit),
    /// A date and time without a zone, in units since 1970.
    LocalTimestamp(i64, Unit),
    /// A UUID that was written as bytes.
    Uuid(&'a [u8; 16]),
}

/// The work that one payload may cause. It grows with the payload, so ten bytes can not keep a thread busy.
#[derive(Debug, Clone)]
pub struct Budget {
    steps: u64,
    output_bytes: usize,
}

/// The visitor of validation.
#[derive(Debug)]
pub struct Ignore;

impl Visitor for Ignore {}

impl Budget {
    /// The budget for a payload, or a text to encode, of this length.
    #[must_use]
    pub fn for_payload(bytes: usize) -> Self {
        let output_bytes = bytes.saturating_mul(OUTPUT_BYTES_PER_BYTE);
        Self {
            steps: BASE_STEPS.saturating_add((bytes as u64).saturating_mul(STEPS_PER_BYTE)),
            output_bytes: BASE_OUTPUT_BYTES + output_bytes.min(MAX_OUTPUT_BYTES),
        }
    }

    /// The budget for an Avro payload of this length.
    pub(crate) fn for_avro(bytes: usize) -> Self {
        let mut budget = Self::for_payload(bytes);
        budget.steps -= BASE_STEPS - AVRO_BASE_STEPS;
        budget
    }

    /// The steps that are left.
    pub(crate) const fn steps(&self) -> u64 {
        self.steps
    }

    /// The most bytes that may be made of the payload.
    #[must_use]
    pub const fn output_bytes(&self) -> usize {
        self.output_bytes
    }

    /// Pays for `steps` values.
    #[inline]
    pub(crate) fn spend(&mut self, steps: u64) -> Result<(), PayloadError> {
        let left = self.steps.checked_sub(steps);
        self.steps = left.unwrap_or(0);
        match left {
            Some(_) => Ok(()),
            None => Err(PayloadError::over_budget(
                "the payload has too many values for its length",
            )),
        }
    }
}

/// The depth inside a record, message, map or array that is at `depth`. The payload itself is at 0.
#[inline]
pub(crate) fn deeper(depth: usize) -> Result<usize, PayloadError> {
    if depth < MAX_DEPTH {
        return Ok(depth + 1);
    }
    Err(PayloadError::over_budget(format!(
        "the payload has more than {MAX_DEPTH} levels"
    )))
}
