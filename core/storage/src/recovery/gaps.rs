//! The gaps that a checkpoint vouches for and that may not be committed. Replay finds the later ones.

use chronik_model::Offset;

use super::scan::walk_headers;
use crate::disk::{Disk, DiskError};
use crate::log::gaps::Gaps;
use crate::log::{PartitionLog, SegmentId};

/// Finds the gaps of a log from `committed` on. It reads only segments that have some.
///
/// # Errors
/// The disk fails.
pub(super) fn find_gaps(
    disk: &mut dyn Disk,
    log: &PartitionLog,
    committed: Offset,
) -> Result<Gaps, DiskError> {
    if log.failed.is_some() {
        return Ok(Gaps::new(log.log_end));
    }
    let committed = committed.min(log.log_end);
    let mut gaps = Gaps::new(committed);
    for segment in &log.segments {
        if segment.generation != SegmentId::WITH_GAPS || segment.dense_from <= committed {
            continue;
        }
        let mut reached = segment.base_offset;
        let end = log.next_base(reached).unwrap_or(log.log_end);
        let path = log.file_of(segment.id()).log_path();
        walk_headers(disk, &path, reached, &mut |header| {
            if reached <= header.base_offset() && header.last_offset() < end {
                if reached < header.base_offset() && committed <= header.last_offset() {
                    gaps.push(reached..header.next_offset());
                }
                reached = header.next_offset();
            }
        })?;
        if reached < end {
            // Damage hides the rest of the segment. Whoever reads there reports it.
            gaps = Gaps::new(end.max(committed));
        }
    }
    Ok(gaps)
}
