//! The rows about mirrors. A node tells of the partitions that it leads.

use crate::MirroredSample;
use crate::family::{Family, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

const TOPIC: &[&str] = &["mirror", "topic"];

pub(super) const MIRRORS: &[Family] = &[
    gauges(
        "chronik_mirror_partitions",
        "Mirrored partitions that this node leads, by state: starting, copying, paused, waiting, stopped or diverged",
        &["mirror", "topic", "state"],
        |s, out| {
            for it in &s.store.mirrored {
                for (state, count) in &it.partitions {
                    out.put(
                        &[it.mirror.as_str(), &it.topic, state].map(Into::into),
                        *count,
                    );
                }
            }
        },
    ),
    gauges(
        "chronik_mirror_lag_offsets",
        "Offsets that the source has beyond the ends of these partitions, as last seen",
        TOPIC,
        |s, out| put(s, out, |it| it.lag_offsets),
    ),
    gauges(
        "chronik_mirror_lag_seconds",
        "Time since the slowest of them had all that the source had; below 2 while they keep up",
        TOPIC,
        |s, out| {
            for it in &s.store.mirrored {
                out.put(
                    &[it.mirror.as_str(), &it.topic].map(Into::into),
                    it.lag.as_secs_f64(),
                );
            }
        },
    ),
    gauges(
        "chronik_mirror_partitions_at_risk",
        "Those that lag by more than half of retention.ms",
        TOPIC,
        |s, out| put(s, out, |it| it.at_risk),
    ),
    counters(
        "chronik_mirror_copied_bytes_total",
        "Bytes of batches that were copied",
        TOPIC,
        |s, out| put(s, out, |it| it.copied_bytes),
    ),
    counters(
        "chronik_mirror_missed_offsets_total",
        "Offsets that the source deleted before they were copied",
        TOPIC,
        |s, out| put(s, out, |it| it.missed_offsets),
    ),
    counters(
        "chronik_mirror_aside_records_total",
        "Records that the source has lost, and that were quarantined in the topic `NAME.aside`",
        TOPIC,
        |s, out| put(s, out, |it| it.aside_records),
    ),
    gauges(
        "chronik_mirror_late_records",
        "Records that reached the source after a promotion, and were quarantined",
        &["mirror"],
        |s, out| {
            for it in &s.store.mirrors {
                out.put(&[it.mirror.as_str().into()], it.late_records);
            }
        },
    ),
    gauges(
        "chronik_mirror_orphaned_topics",
        "Topics that are not copied any more, as the source has deleted them or created them again",
        &["mirror"],
        |s, out| {
            for it in &s.store.mirrors {
                out.put(&[it.mirror.as_str().into()], it.orphaned_topics);
            }
        },
    ),
    gauges(
        "chronik_mirror_offsets_age_seconds",
        "Age of the oldest offsets of a group that this node coordinates and that lives at the source",
        &["mirror"],
        |s, out| {
            for it in &s.store.mirrors {
                out.put(&[it.mirror.as_str().into()], it.offsets_age.as_secs_f64());
            }
        },
    ),
];

fn put(scrape: &Scrape, out: &mut Series<'_>, value: fn(&MirroredSample) -> i64) {
    for it in &scrape.store.mirrored {
        out.put(&[it.mirror.as_str(), &it.topic].map(Into::into), value(it));
    }
}
