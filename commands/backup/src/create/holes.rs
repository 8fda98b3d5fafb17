//! Where a partition can be read again behind an object that its bucket has lost. A client can only try offsets.

use std::ops::Range;

/// Each step is this part of the way so far. Readable offsets between two holes are missed if they are fewer than that.
const STEP_SHARE: i64 = 4;

/// The first readable offset of `offsets`, or their end. The first of them is not readable.
pub(super) fn end_of_hole<E>(
    offsets: Range<i64>,
    mut is_readable: impl FnMut(i64) -> Result<bool, E>,
) -> Result<i64, E> {
    let (mut bad, mut good) = (offsets.start, offsets.end);
    while good - bad > 1 {
        let step = ((bad - offsets.start) / STEP_SHARE).clamp(1, (good - bad) / 2);
        match is_readable(bad + step)? {
            true => good = bad + step,
            false => bad += step,
        }
    }
    Ok(good)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hole_ends_at_the_first_readable_offset() {
        let end =
            |readable: Range<i64>| end_of_hole(5..90_000, |at| Ok::<_, ()>(readable.contains(&at)));
        assert_eq!(end(6..7), Ok(6));
        assert_eq!(end(10_000..13_000), Ok(10_000));
        assert_eq!(end(89_999..90_000), Ok(89_999));
        assert_eq!(end(0..0), Ok(90_000));
    }
}
