//! Times in queries and records. A time is a span: `2026-12-24` is all of that day.

use std::ops::RangeInclusive;

use chronik_model::calendar;

use crate::query::QueryError;

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The milliseconds since 1970 that a time stands for: `2026-12-24T10:01+02:00` with more or fewer parts, `now-2h`,
/// `now-1d/d` for all of yesterday, or the milliseconds themselves. Without a zone it is UTC.
///
/// # Errors
/// The text is none of these.
pub fn parse_time(text: &str, now_ms: i64) -> Result<RangeInclusive<i64>, QueryError> {
    let span = match (text.parse(), text.strip_prefix("now")) {
        (Ok(ms), _) => Some(ms..=ms),
        (_, Some(steps)) => from_now(steps, now_ms),
        (_, None) => date(text),
    };
    span.ok_or_else(|| {
        let what = "is no time. Write 2026-12-24T10:00:00Z, 2026-12-24, now-2h (s, m, h, d, w), or milliseconds since 1970";
        QueryError::about(text, what)
    })
}

/// Whether the text is meant as a time, and is no number.
pub(crate) fn looks_like_time(text: &str) -> bool {
    let steps = text.strip_prefix("now");
    steps.is_some_and(|it| it.is_empty() || it.starts_with(['+', '-', '/'])) || date(text).is_some()
}

/// A date of ISO 8601, with or without a time of day.
pub(crate) fn date(text: &str) -> Option<RangeInclusive<i64>> {
    let (day, time) = text.split_once(['T', ' ']).unwrap_or((text, ""));
    if day.len() != "2026-12-24".len() {
        return None;
    }
    let (time, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let (whole, length_ms) = match (time.split_once('.'), time.len()) {
        (Some((seconds, fraction)), _) if fraction.bytes().all(|it| it.is_ascii_digit()) => {
            (format!("{seconds}.{fraction:0<3.3}"), 1)
        }
        (None, 0) => ("00:00:00".to_owned(), DAY_MS),
        (None, 2) => (format!("{time}:00:00"), HOUR_MS),
        (None, 5) => (format!("{time}:00"), MINUTE_MS),
        _ => (time.to_owned(), SECOND_MS),
    };
    let first = calendar::parse(&format!("{day}T{whole}{zone}"))?;
    Some(first..=first + length_ms - 1)
}

/// Steps like `-1d+2h`, and perhaps a unit to round to.
fn from_now(text: &str, now_ms: i64) -> Option<RangeInclusive<i64>> {
    let (steps, rounding_ms) = match text.split_once('/') {
        // Weeks of 1970 begin on Thursday.
        Some((_, "w")) => return None,
        Some((steps, unit)) => (steps, unit_ms(unit)?),
        None => (text, 1),
    };
    let mut ms = now_ms;
    for step in steps.split_inclusive(char::is_alphabetic) {
        let (count, unit) = step.split_at_checked(step.len() - 1)?;
        let count: i64 = count
            .parse()
            .ok()
            .filter(|_| step.starts_with(['+', '-']))?;
        ms = ms.checked_add(count.checked_mul(unit_ms(unit)?)?)?;
    }
    let first = ms.checked_sub(ms.rem_euclid(rounding_ms))?;
    Some(first..=first.checked_add(rounding_ms - 1)?)
}

/// The length of one of the units `ms`, `s`, `m`, `h`, `d` and `w`.
pub(crate) fn unit_ms(unit: &str) -> Option<i64> {
    match unit {
        "ms" => Some(1),
        "s" => Some(SECOND_MS),
        "m" => Some(MINUTE_MS),
        "h" | "H" => Some(HOUR_MS),
        "d" => Some(DAY_MS),
        "w" => Some(7 * DAY_MS),
        _ => None,
    }
}
