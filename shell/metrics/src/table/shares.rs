//! What share groups do with their records, in the partitions that this node leads.

use crate::family::{Family, counter, counters, gauge};

pub(super) const SHARES: &[Family] = &[
    counter(
        "chronik_share_delivered_records_total",
        "Records that members of share groups have acquired, with each repetition",
        |s| s.store.shards.shares.acquired,
    ),
    counters(
        "chronik_share_acknowledged_records_total",
        "Records by their acknowledgement: accept, release, reject or renew. The end of a session counts as release",
        &["type"],
        |s, out| {
            let counted = &s.store.shards.shares;
            out.put(&["accept".into()], counted.accepted);
            out.put(&["release".into()], counted.released);
            out.put(&["reject".into()], counted.rejected);
            out.put(&["renew".into()], counted.renewed);
        },
    ),
    counter(
        "chronik_share_timed_out_records_total",
        "Records that a member has held for longer than share.record.lock.duration.ms",
        |s| s.store.shards.shares.timed_out,
    ),
    counter(
        "chronik_share_exhausted_records_total",
        "Records that were given up at share.delivery.count.limit",
        |s| s.store.shards.shares.exhausted,
    ),
    counter(
        "chronik_share_expired_records_total",
        "Records that left the log before their share group had finished them",
        |s| s.store.shards.shares.expired,
    ),
    counter(
        "chronik_share_dead_letters_total",
        "Records that were written to a topic of dead letters",
        |s| s.store.shards.shares.dead,
    ),
    gauge(
        "chronik_share_blocked_dead_letters",
        "Records whose dead letters can not be written. A new leader counts them from the first fetch of a member on",
        |s| s.store.shards.blocked_dead_letters,
    ),
];
