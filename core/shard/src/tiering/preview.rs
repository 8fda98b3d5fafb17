//! What retention would take of a tiered partition, for a dry run. It asks no store, so a part of the bucket is an estimate.

use chronik_messages::RetentionPreview;
use chronik_model::tier::{Head, Piece};
use chronik_storage::log::{self, Expired, PartitionLog};
use chronik_tier::round::Retention;

use super::eviction::closed_pieces;

/// The figures for a log with `head` under other settings, at the wall time `now_ms`.
pub(crate) fn preview_retention(
    log: &PartitionLog,
    head: &Head,
    other: log::Retention,
    now_ms: i64,
) -> RetentionPreview {
    let own = log::Retention {
        deletes: log.config.cleanup_delete,
        ..log.config.retention()
    };
    let uploaded_bytes = if head.has_records() {
        head.all.bytes
    } else {
        0
    };
    let log_bytes = uploaded_bytes + log.least_bytes_from(head.end());
    let expired = |it| expired(log, head, (it, log_bytes), now_ms);
    RetentionPreview {
        expired: expired(other),
        bytes_expired_now: expired(own).map_or(0, |it| it.bytes),
        log_bytes,
        counted_from_ms: (log.counted_from_ms(now_ms))
            .max(head.has_records().then_some(head.all.newest_ms)),
    }
}

fn expired(
    log: &PartitionLog,
    head: &Head,
    (settings, log_bytes): (log::Retention, u64),
    now_ms: i64,
) -> Option<Expired> {
    let retention = settings.deletes.then_some(Retention {
        ms: settings.ms,
        bytes: settings.bytes,
    })?;
    let mut taken = head.has_records().then_some(head.all);
    if taken.is_some_and(|all| !retention.takes(all, log_bytes, now_ms)) {
        let takes_any = retention.takes(head.oldest, log_bytes, now_ms);
        taken = takes_any.then(|| part_of_bucket(head, retention, log_bytes, now_ms));
    } else {
        let active = log.segments.back().map(|it| Piece {
            end: log.log_end,
            bytes: it.bytes,
            newest_ms: it.newest_ms(now_ms).unwrap_or(i64::MIN),
        });
        let local = closed_pieces(log, now_ms).chain(active);
        for piece in local.filter(|it| it.end > head.end() && it.bytes > 0) {
            let before = taken.map_or(0, |it| it.bytes);
            let rest = log_bytes - before;
            let bytes = rest.saturating_sub(log.least_bytes_from(piece.end));
            if !retention.takes(Piece { bytes, ..piece }, rest, now_ms) {
                break;
            }
            taken = Some(Piece {
                end: piece.end,
                bytes: before + bytes,
                newest_ms: taken.map_or(piece.newest_ms, |it| it.newest_ms.max(piece.newest_ms)),
            });
        }
    }
    taken.map(|it| Expired {
        start: it.end.max(head.start),
        offsets: it.end.max(head.start).since(head.start).unsigned_abs(),
        bytes: it.bytes,
        newest_ms: Some(it.newest_ms).filter(|ms| *ms >= 0),
    })
}

/// The oldest object, and as much of the others as would go if their bytes, offsets and times were spread evenly.
fn part_of_bucket(head: &Head, retention: Retention, log_bytes: u64, now_ms: i64) -> Piece {
    /// The fraction that goes is counted in so many parts.
    const WHOLE: i128 = 1 << 20;
    let (oldest, all) = (head.oldest, head.all);
    let share = |at: i128, from: i128, to: i128| (at - from) * WHOLE / (to - from).max(1);
    let by_age = retention.ms.map(|ms| {
        let limit = i128::from(now_ms) - i128::from(ms);
        share(limit, oldest.newest_ms.into(), all.newest_ms.into())
    });
    let by_size = retention.bytes.map(|bytes| {
        let excess = log_bytes.saturating_sub(bytes);
        share(excess.into(), oldest.bytes.into(), all.bytes.into())
    });
    let share = by_age.max(by_size).unwrap_or(0).clamp(0, WHOLE);
    let between = |from: i128, to: i128| from + (to - from) * share / WHOLE;
    let signed = |from: i64, to: i64| i64::try_from(between(from.into(), to.into())).unwrap_or(to);
    let bytes = between(oldest.bytes.into(), all.bytes.into());
    Piece {
        end: chronik_model::Offset(signed(oldest.end.0, all.end.0)),
        bytes: u64::try_from(bytes).unwrap_or(all.bytes),
        newest_ms: signed(oldest.newest_ms, all.newest_ms),
    }
}
