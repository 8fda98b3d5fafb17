//! Space for segments that grow, reserved before it is written.
//!
//! A write behind the end of a file costs ext4 more for finding and noting free blocks, one by one, than for copying the
//! bytes. Blocks that were reserved together only have to be found again.

use std::fs::File;
use std::ops::Range;

use rustix::fs::{FallocateFlags, fallocate};

use super::filesystem::free_bytes_beside;

/// Bytes that are reserved together. The first of them are not, so that no file has more reserved than written.
const PART_BYTES: u64 = 4 << 20;
/// Where less is free nothing is reserved: hundreds of segments can ask for more at once, and what they do not need yet
/// would be missing for what is promised to others.
pub(super) const MIN_FREE_BYTES: u64 = 1 << 30;

/// Reserves what writes at the end of a file are going to need, where this one enters a new part. The file gets no
/// longer. A filesystem that can not do it writes as ever.
pub(super) fn reserve(file: &File, position: u64, length: u64) {
    let parts = entered_parts(position, length);
    if !parts.is_empty() && free_bytes_beside(file).is_ok_and(|free| free >= MIN_FREE_BYTES) {
        let length = parts.end - parts.start;
        let _advice = fallocate(file, FallocateFlags::KEEP_SIZE, parts.start, length);
    }
}

/// Gives back what is reserved behind the end of a file that nobody writes. What can not be given back goes with the file.
pub(super) fn release(file: &File) {
    if let Ok(metadata) = file.metadata() {
        let _advice = file.set_len(metadata.len());
    }
}

/// The parts, but for the first, in which these bytes are the first.
fn entered_parts(position: u64, length: u64) -> Range<u64> {
    let next = |at: u64| at.div_ceil(PART_BYTES).max(1).saturating_mul(PART_BYTES);
    next(position)..next(position.saturating_add(length))
}

#[cfg(test)]
mod tests {
    use super::{PART_BYTES, entered_parts};

    #[test]
    fn every_part_but_the_first_is_entered_once() {
        let (mut position, mut reserved) = (0, PART_BYTES);
        for length in [1, PART_BYTES - 1, 0, 1, PART_BYTES, 3 * PART_BYTES, 5] {
            let parts = entered_parts(position, length);
            position += length;
            if !parts.is_empty() {
                assert_eq!(parts.start, reserved, "a part is left out or comes twice");
                reserved = parts.end;
            }
            assert!(position <= reserved && reserved - position <= PART_BYTES);
        }
    }
}
