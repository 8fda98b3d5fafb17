//! How far behind a group is. Every list and description takes its figures from here, and they are those of the metrics.

use std::ops::Range;

use chronik_model::Offset;
use chronik_model::gap::{Gap, without_gaps};

use super::Stored;

/// How far a group has come in one partition. The default is that of a group that has not begun there.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Progress {
    /// The first offset that it has still to read.
    next: Option<i64>,
    shared: Option<Shared>,
}

/// What the coordinator of a share group says.
#[derive(Debug, Clone, Copy)]
struct Shared {
    /// Negative if it is not known. It has deleted records too, until the leader has noticed them.
    lag: i64,
    expired: i64,
}

/// Counted in offsets. `None` is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Behind {
    /// Stored records that the group has still to read.
    pub(super) lag: Option<i64>,
    /// Records that were deleted before it had read them.
    pub(super) deleted_unread: Option<i64>,
}

impl Progress {
    /// Of a group that has committed this offset.
    pub(super) const fn at(offset: i64) -> Self {
        Self {
            next: Some(offset),
            shared: None,
        }
    }

    pub(super) fn of_share(lag: i64, stored: &Stored) -> Self {
        let expired = i64::try_from(stored.expired).unwrap_or(i64::MAX);
        Self {
            next: stored.first_unfinished,
            shared: Some(Shared { lag, expired }),
        }
    }

    /// `log` has the offsets of the partition, if its leader has told them.
    pub(super) fn behind(self, log: Option<&Range<i64>>, gaps: &[Gap]) -> Behind {
        let Some(log) = log else {
            return Behind::default();
        };
        // Where a group without an offset begins is up to its members.
        let Some(next) = self.next else {
            return Behind {
                lag: log.is_empty().then_some(0),
                deleted_unread: (log.start == 0).then_some(0),
            };
        };
        let up_to = |end: i64| without_gaps(gaps, Offset(next), end.saturating_sub(next));
        let deleted = up_to(log.start).max(0);
        let (unread, expired) = match self.shared {
            Some(Shared { lag, expired }) => ((lag >= 0).then_some(lag), expired),
            None => (Some(up_to(log.end)), 0),
        };
        Behind {
            lag: unread.map(|it| it.saturating_sub(deleted).max(0)),
            deleted_unread: Some(deleted.saturating_add(expired)),
        }
    }
}

impl Behind {
    /// The lag is unknown if that of any partition is, because the rest would look like a small lag. A known loss is never hidden.
    pub(super) fn sum(partitions: impl Iterator<Item = Self>) -> Self {
        let add = |one: Option<i64>, other| one.zip(other).map(|(a, b)| a.saturating_add(b));
        let sum = partitions.reduce(|sum, it| Self {
            lag: add(sum.lag, it.lag),
            deleted_unread: add(sum.deleted_unread, it.deleted_unread).or_else(|| {
                sum.deleted_unread
                    .max(it.deleted_unread)
                    .filter(|it| *it > 0)
            }),
        });
        sum.unwrap_or_default()
    }
}
