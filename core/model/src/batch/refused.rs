//! Records that are well-formed, yet not what their topic takes.

use std::fmt;

use crate::ErrorCode;

/// The refused records of a batch, none of which is appended then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedRecords {
    named: Vec<RefusedRecord>,
    /// What [`Refusal::Schema`] points at.
    reasons: Vec<String>,
    count: usize,
    is_untimely: bool,
    earliest_ms: i64,
    latest_ms: i64,
}

/// One of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RefusedRecord {
    /// Position of the record in its batch, from 0.
    pub index: i32,
    /// What the topic does not take.
    pub refusal: Refusal,
}

/// Why a topic does not take a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// Compacted topics need keys.
    KeyMissing,
    /// This timestamp, milliseconds since the Unix epoch, is too far from the leader's clock.
    Timestamp(i64),
    /// It fails schema validation, for the reason with this number.
    Schema(usize),
}

impl RefusedRecords {
    /// Most records that one answer names: a small batch can hold any number of them.
    pub const MOST_NAMED: usize = 10_000;

    /// Most reasons that are spelled out for one batch.
    const MOST_REASONS: usize = 100;

    /// None yet, of schema validation.
    #[must_use]
    pub const fn of_schemas() -> Self {
        Self::new(i64::MIN, i64::MAX)
    }

    /// Adds a record that fails schema validation. `reason` is called for the first ones only.
    pub fn add_schema(&mut self, index: i32, reason: &dyn Fn() -> String) {
        let mut number = self.reasons.len();
        if number < Self::MOST_REASONS && self.named.len() < Self::MOST_NAMED {
            let reason = reason();
            if self.reasons.last() == Some(&reason) {
                number -= 1;
            } else {
                self.reasons.push(reason);
            }
        }
        self.add(index, Refusal::Schema(number));
    }

    /// Why the first record fails schema validation, if one does.
    #[must_use]
    pub fn first_reason(&self) -> Option<&str> {
        self.reasons.first().map(String::as_str)
    }

    /// None yet, in a topic that takes these timestamps.
    pub(super) const fn new(earliest_ms: i64, latest_ms: i64) -> Self {
        Self {
            named: Vec::new(),
            reasons: Vec::new(),
            count: 0,
            is_untimely: false,
            earliest_ms,
            latest_ms,
        }
    }

    pub(super) fn add(&mut self, index: i32, refusal: Refusal) {
        self.count += 1;
        self.is_untimely |= matches!(refusal, Refusal::Timestamp(_));
        if self.named.len() < Self::MOST_NAMED {
            self.named.push(RefusedRecord { index, refusal });
        }
    }

    /// The first of them, in order.
    #[must_use]
    pub fn named(&self) -> &[RefusedRecord] {
        &self.named
    }

    /// Number of all.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Names no more than `most`.
    pub fn name_at_most(&mut self, most: usize) {
        if self.named.len() > most {
            self.named.truncate(most);
            self.named.shrink_to_fit();
            self.reasons.truncate(most.max(1));
        }
    }

    /// What Kafka says of a record; some clients look for these words.
    #[must_use]
    pub fn message(&self, record: RefusedRecord, partition: impl fmt::Display) -> String {
        let Self {
            earliest_ms,
            latest_ms,
            ..
        } = self;
        let index = record.index;
        match record.refusal {
            Refusal::KeyMissing => format!(
                "Compacted topic cannot accept message without key in topic partition {partition}"
            ),
            Refusal::Timestamp(timestamp_ms) => format!(
                "Timestamp {timestamp_ms} of message with offset {index} is out of range. \
                 The timestamp should be within [{earliest_ms}, {latest_ms}]"
            ),
            Refusal::Schema(number) => match self.reasons.get(number) {
                Some(reason) => format!("Schema validation failed in {partition}: {reason}"),
                None => format!("Schema validation failed in {partition}"),
            },
        }
    }

    /// One untimely record decides for all of them.
    pub(super) const fn error_code(&self) -> ErrorCode {
        if self.is_untimely {
            ErrorCode::InvalidTimestamp
        } else {
            ErrorCode::InvalidRecord
        }
    }
}

impl fmt::Display for RefusedRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("One or more records have been rejected due to ")?;
        if let Some(reason) = self.first_reason() {
            let count = self.count;
            return write!(
                f,
                "schema validation, {count} in total. The first: {reason}"
            );
        }
        match self.count {
            _ if self.is_untimely => f.write_str("invalid timestamp"),
            count => write!(f, "{count} record errors in total"),
        }
    }
}
