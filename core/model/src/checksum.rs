//! CRC-32C of bytes that may be many.

/// From this length on, wide instructions make up for what it takes to begin with them. At 250 kB they are three times as fast.
const WIDE_BYTES: usize = 2 << 10;

/// The CRC-32C of a batch or a frame.
#[must_use]
#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    if bytes.len() < WIDE_BYTES {
        crc32c::crc32c(bytes)
    } else {
        crc_fast::crc32_iscsi(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::WIDE_BYTES;

    #[test]
    fn both_libraries_agree_at_every_alignment() {
        let bytes = Vec::from_iter((0..251).cycle().take(70_000));
        for start in 0..70 {
            for end in [WIDE_BYTES + 2 * start, bytes.len()] {
                let part = &bytes[start..end];
                assert_eq!(super::crc32c(part), crc32c::crc32c(part));
            }
        }
    }
}
