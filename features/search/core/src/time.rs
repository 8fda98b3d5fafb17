//! Times in queries. A time is a span: `2026-12-24` is all of that day.

use std::ops::RangeInclusive;

use chronik_model::calendar;

use crate::query::QueryError;

/// The milliseconds since 1970 that a time stands for, as [`calendar::span`] reads it.
///
/// # Errors
/// The text is no time.
pub fn parse_time(text: &str, now_ms: i64) -> Result<RangeInclusive<i64>, QueryError> {
    calendar::span(text, now_ms).ok_or_else(|| {
        let what = "is no time. Write 2026-12-24T10:00:00Z, 2026-12-24, now-2h (s, m, h, d, w), or milliseconds since 1970";
        QueryError::about(text, what)
    })
}

/// Whether the text is meant as a time, and is no number.
pub(crate) fn looks_like_time(text: &str) -> bool {
    let steps = text.strip_prefix("now");
    steps.is_some_and(|it| it.is_empty() || it.starts_with(['+', '-', '/']))
        || calendar::date(text).is_some()
}
