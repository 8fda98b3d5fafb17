//! Times, and how Kafka's tools take them on their command lines.

use chronik_model::calendar;

/// Milliseconds since 1970 of a time that [`calendar::parse`] reads.
pub(crate) fn parse_datetime(text: &str) -> Result<i64, String> {
    calendar::parse(text).ok_or_else(|| {
        format!(
            "{text:?} is no time like 2026-03-01T12:30:00.000, with a zone like +02:00 or without"
        )
    })
}

/// Milliseconds of a duration in the form of ISO 8601, like `P7D`, `PT1H30M` or `PT0.5S`. Parts may be negative.
pub(crate) fn parse_iso_duration(text: &str) -> Result<i64, String> {
    duration(text).ok_or_else(|| format!("{text:?} is no duration like P7D, PT12H or P1DT2H30M"))
}

fn duration(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let (sign, text) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(&text)),
    };
    let text = text.strip_prefix('P')?;
    let (days, time) = match text.split_once('T') {
        Some((_, "")) => return None,
        Some((days, time)) => (days, time),
        None => (text, ""),
    };
    if days.is_empty() && time.is_empty() {
        return None;
    }
    let mut ms = 0;
    let days = part(days, 'D', 86_400_000, &mut ms)?;
    let time = part(time, 'H', 3_600_000, &mut ms)?;
    let time = part(time, 'M', 60_000, &mut ms)?;
    let rest = seconds(time, &mut ms)?;
    (days.is_empty() && rest.is_empty()).then_some(sign * ms)
}

/// Adds the number before `unit`, if there is one, and returns what follows.
fn part<'a>(text: &'a str, unit: char, unit_ms: i64, ms: &mut i64) -> Option<&'a str> {
    let Some((count, rest)) = text.split_once(unit) else {
        return Some(text);
    };
    let count: i64 = count.parse().ok()?;
    *ms = count.checked_mul(unit_ms)?.checked_add(*ms)?;
    Some(rest)
}

/// As [`part`], with a fraction.
fn seconds<'a>(text: &'a str, ms: &mut i64) -> Option<&'a str> {
    let Some((whole, rest)) = text.split_once('S') else {
        return Some(text);
    };
    let (whole, fraction) = whole.split_once(['.', ',']).unwrap_or((whole, ""));
    let fraction_ms: i64 = match fraction.get(..fraction.len().min(3))? {
        "" => 0,
        first if first.bytes().all(|it| it.is_ascii_digit()) => {
            format!("{first:0<3}").parse().ok()?
        }
        _ => return None,
    };
    let fraction_ms = if whole.starts_with('-') {
        -fraction_ms
    } else {
        fraction_ms
    };
    let count: i64 = whole.parse().ok()?;
    let all_ms = count.checked_mul(1000)?.checked_add(fraction_ms)?;
    *ms = all_ms.checked_add(*ms)?;
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_iso_8601() {
        let check = |text: &str, expected: Option<i64>| {
            assert_eq!(parse_iso_duration(text).ok(), expected, "{text}");
        };
        check("P7D", Some(604_800_000));
        check("PT12H", Some(43_200_000));
        check("p1dt2h30m1.5s", Some(95_401_500));
        check("PT-0.25S", Some(-250));
        check("-PT1M", Some(-60_000));
        check("PT0S", Some(0));
        for wrong in [
            "",
            "P",
            "PT",
            "P1DT",
            "7D",
            "P1H",
            "PT1D",
            "PT1M1H",
            "PT1",
            "P1D1",
            "PTxS",
            "P99999999999999999D",
        ] {
            check(wrong, None);
        }
    }
}
