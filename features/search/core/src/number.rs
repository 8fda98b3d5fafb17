//! Numbers as they are written in records and queries. Whole numbers are exact beyond the 53 bits of a float.

use std::cmp::Ordering;

/// Whether the text is a number like `-12`, `0.5` or `1e3`.
pub(crate) fn is_number(text: &str) -> bool {
    float(text).is_some()
}

/// The order of two numbers; `None` if one of the texts is no number.
pub(crate) fn compare(left: &str, right: &str) -> Option<Ordering> {
    match (left.parse::<i128>(), right.parse::<i128>()) {
        (Ok(left), Ok(right)) => Some(left.cmp(&right)),
        _ => float(left)?.partial_cmp(&float(right)?),
    }
}

/// `12.50` as `12.5`, and `12.0` as `12`. Any other text stays as it is.
pub(crate) fn without_trailing_zeros(text: &str) -> &str {
    if !text.contains('.') || text.contains(['e', 'E']) || !is_number(text) {
        return text;
    }
    text.trim_end_matches('0').trim_end_matches('.')
}

fn float(text: &str) -> Option<f64> {
    text.parse().ok().filter(|it: &f64| it.is_finite())
}
