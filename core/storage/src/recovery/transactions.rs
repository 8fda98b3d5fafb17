//! The transactions of a log whose batches are all in its files again.
//!
//! Replay meets batches out of order, and some by their headers alone. So it only notes whether any is transactional. If one
//! is, the files are read once more, in order, from where the checkpoint knew the transactions.

use chronik_model::{Offset, batch};

use super::scan::reader;
use crate::disk::{Disk, DiskError, Steady};
use crate::log::PartitionLog;
use crate::select::{HeaderWalk, ReadFailure};

/// Rereads what [`PartitionLog::resume_transactions`] has asked for. Damage there takes the log out of service.
pub(super) fn reread(
    disk: &mut dyn Disk,
    log: &mut PartitionLog,
    has_high_watermark: bool,
) -> Result<(), DiskError> {
    while let Some(unread) = log.unread_transactions() {
        let segment = log.segment_of(unread.start).expect("a log has a segment");
        let (base, path) = (segment.base_offset, log.file_of(segment.id()).log_path());
        let start = segment.index.floor(unread.start, base).position;
        let place = (start, segment.bytes);
        match reread_file(
            disk,
            log,
            (&path, place),
            (unread.start, has_high_watermark),
        ) {
            Ok(()) => log.reread_to(log.next_base(base).unwrap_or(unread.end)),
            Err(ReadFailure::Disk(error)) => return Err(error),
            Err(ReadFailure::Corrupt { position, detail }) => {
                let reason =
                    format!("{path}: byte {position}: {detail}; the partition stays offline");
                log.failed = Some(reason);
                break;
            }
        }
    }
    Ok(())
}

fn reread_file(
    disk: &mut dyn Disk,
    log: &mut PartitionLog,
    (path, (start, end)): (&str, (u64, u64)),
    (from, has_high_watermark): (Offset, bool),
) -> Result<(), ReadFailure> {
    let mut disk = Steady(disk);
    let mut read = reader(&mut disk, path);
    let mut walk = HeaderWalk::new(start, end);
    let mut reached = start;
    while let Some((position, header)) = walk.next(&mut read)? {
        reached = position + header.size_bytes() as u64;
        if !header.is_transactional() || header.last_offset() < from {
            continue;
        }
        // A header does not say how a transaction ended.
        let mut marker = None;
        if header.is_control() {
            let bytes = walk.batch(position, &mut read)?;
            let batch = batch::verify(&bytes).map_err(|error| corrupt(position, &error))?;
            marker = batch::EndTxnMarker::of_batch(&batch);
        }
        log.reread_batch(&header, marker);
        if !has_high_watermark {
            log.limit_ended_transactions();
        }
    }
    if reached < end {
        return Err(corrupt(reached, &"the batch ends behind the segment"));
    }
    Ok(())
}

fn corrupt(position: u64, detail: &dyn ToString) -> ReadFailure {
    let detail = detail.to_string();
    ReadFailure::Corrupt { position, detail }
}
