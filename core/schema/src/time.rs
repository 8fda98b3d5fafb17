//! Dates and times as ISO 8601, down to nanoseconds.

use chronik_model::calendar;

const DAY_S: i64 = 86_400;
/// The seconds since 1970 of the years 1 to 9999.
const YEARS_S: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;

/// What a time counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Milliseconds.
    Millis,
    /// Microseconds.
    Micros,
    /// Nanoseconds.
    Nanos,
}

impl Unit {
    /// Places after the point.
    pub(crate) const fn digits(self) -> usize {
        match self {
            Self::Millis => 3,
            Self::Micros => 6,
            Self::Nanos => 9,
        }
    }

    const fn per_second(self) -> i128 {
        match self {
            Self::Millis => 1_000,
            Self::Micros => 1_000_000,
            Self::Nanos => 1_000_000_000,
        }
    }
}

/// `2026-12-24T10:00:00.000` with the digits of the unit, and without a zone. `None` outside the years 1 to 9999.
pub(crate) fn format_timestamp(count: i128, unit: Unit) -> Option<String> {
    let seconds = i64::try_from(count.div_euclid(unit.per_second())).ok();
    let text = calendar::format(seconds.filter(|it| YEARS_S.contains(it))? * 1_000);
    let (whole, _) = text.split_once('.')?;
    let (fraction, digits) = (count.rem_euclid(unit.per_second()), unit.digits());
    Some(format!("{whole}.{fraction:0digits$}"))
}

/// `2026-12-24`.
pub(crate) fn format_date(days: i32) -> Option<String> {
    let text = format_timestamp(i128::from(i64::from(days) * DAY_S * 1_000), Unit::Millis)?;
    Some(text.split_once('T')?.0.to_owned())
}

/// `10:00:00.000`. `None` outside of one day.
pub(crate) fn format_time(count: i64, unit: Unit) -> Option<String> {
    let text = format_timestamp(count.into(), unit)?;
    Some(text.strip_prefix("1970-01-01T")?.to_owned())
}

/// The units since 1970 of `2026-12-24T10:00:00.5+02:00`. Without a zone it is UTC. `None` also if digits would be lost.
pub(crate) fn parse_timestamp(text: &str, unit: Unit) -> Option<i128> {
    let (date, time) = text.split_once(['T', ' '])?;
    let (time, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
    let (fraction, digits) = (fraction.trim_end_matches('0'), unit.digits());
    if fraction.len() > digits || !fraction.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    let seconds = calendar::parse(&format!("{date}T{whole}{zone}"))? / 1_000;
    let fraction: i128 = format!("{fraction:0<digits$}").parse().ok()?;
    Some(i128::from(seconds) * unit.per_second() + fraction)
}

/// As [`parse_timestamp`], for a text that must have no zone.
pub(crate) fn parse_local_timestamp(text: &str, unit: Unit) -> Option<i128> {
    let (_, time) = text.split_once(['T', ' '])?;
    parse_timestamp(text, unit).filter(|_| !time.contains(['Z', '+', '-']))
}

/// The days since 1970 of `2026-12-24`.
pub(crate) fn parse_date(text: &str) -> Option<i128> {
    let ms = calendar::parse(&format!("{text}T00:00:00"))?;
    Some((ms / 1_000 / DAY_S).into())
}

/// The units since midnight of `10:00:00.5`.
pub(crate) fn parse_time(text: &str, unit: Unit) -> Option<i128> {
    parse_local_timestamp(&format!("1970-01-01T{text}"), unit)
}
