//! Logical types. One that is unknown, or does not fit its type, is ignored, as the specification demands.

use std::fmt;

use super::Primitive;
use crate::json::Json;
use crate::time::Unit;

/// The parts of a `duration`, each of four bytes, as the JSON form calls them.
pub(super) const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal {
        precision: u32,
        scale: u32,
    },
    /// Each value has its own scale.
    BigDecimal,
    Uuid,
    Date,
    Time(Unit),
    Timestamp(Unit),
    LocalTimestamp(Unit),
    Duration,
}

/// Those without parameters that annotate a primitive.
const OF_PRIMITIVES: [(&str, Primitive, Logical); 11] = {
    use Logical::{BigDecimal, Date, LocalTimestamp, Time, Timestamp, Uuid};
    use Primitive::{Bytes, Int, Long, String};
    use Unit::{Micros, Millis, Nanos};
    [
        ("big-decimal", Bytes, BigDecimal),
        ("uuid", String, Uuid),
        ("date", Int, Date),
        ("time-millis", Int, Time(Millis)),
        ("time-micros", Long, Time(Micros)),
        ("timestamp-millis", Long, Timestamp(Millis)),
        ("timestamp-micros", Long, Timestamp(Micros)),
        ("timestamp-nanos", Long, Timestamp(Nanos)),
        ("local-timestamp-millis", Long, LocalTimestamp(Millis)),
        ("local-timestamp-micros", Long, LocalTimestamp(Micros)),
        ("local-timestamp-nanos", Long, LocalTimestamp(Nanos)),
    ]
};

impl Logical {
    pub(super) fn of_primitive(primitive: Primitive, json: &Json) -> Option<Self> {
        match json.get("logicalType")?.as_str()? {
            "decimal" if primitive == Primitive::Bytes => decimal(json, u64::MAX),
            name => {
                let mut all = OF_PRIMITIVES.into_iter();
                Some(all.find(|it| (it.0, it.1) == (name, primitive))?.2)
            }
        }
    }

    pub(super) fn of_fixed(bytes: usize, json: &Json) -> Option<Self> {
        match (json.get("logicalType")?.as_str()?, bytes) {
            ("uuid", 16) => Some(Self::Uuid),
            ("duration", 12) => Some(Self::Duration),
            // Each bit beside the sign holds log10(2) digits.
            ("decimal", 1..) => decimal(json, (8 * bytes as u64 - 1) * 30_102_999 / 100_000_000),
            _ => None,
        }
    }

    /// Whether the same bytes are another value under `other`.
    pub(super) fn differs_from(self, other: Self) -> bool {
        match (self, other) {
            (Self::Decimal { scale, .. }, Self::Decimal { scale: other, .. }) => scale != other,
            _ => self != other,
        }
    }
}

impl fmt::Display for Logical {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Decimal { precision, scale } = self {
            return write!(out, "decimal of precision {precision} and scale {scale}");
        }
        let row = OF_PRIMITIVES.iter().find(|it| it.2 == *self);
        out.write_str(row.map_or("duration", |it| it.0))
    }
}

fn decimal(json: &Json, most_digits: u64) -> Option<Logical> {
    let number = |json: &Json| json.as_number()?.parse::<u32>().ok();
    let precision = number(json.get("precision")?)?;
    let scale = json.get("scale").map_or(Some(0), number)?;
    let valid = (1..=most_digits).contains(&precision.into()) && scale <= precision;
    valid.then_some(Logical::Decimal { precision, scale })
}
