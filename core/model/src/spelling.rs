//! Tells a misspelled name from a foreign one.

/// One edit of a shorter name often gives another word.
const MIN_EDITED_BYTES: usize = 6;

/// Whether `name` is `known`, but for case, punctuation, and one added, missing, wrong or swapped letter.
#[must_use]
pub fn resembles(name: &str, known: &str) -> bool {
    if name.len() > 2 * known.len() {
        return false;
    }
    let letters = |text: &str| text.replace(['-', '_', '.', ' '], "").to_ascii_lowercase();
    let (name, known) = (letters(name), letters(known));
    if known.len() < MIN_EDITED_BYTES {
        return name == known;
    }
    let mut rest = (name.as_bytes(), known.as_bytes());
    loop {
        rest = match rest {
            ([a, left @ ..], [b, right @ ..]) if a == b => (left, right),
            ([left @ .., a], [right @ .., b]) if a == b => (left, right),
            ([a, b], [c, d]) => return (a, b) == (d, c),
            (left, right) => return left.len() <= 1 && right.len() <= 1,
        };
    }
}
