//! The bytes between racks, and staging. Each byte is counted by one node, so the sum over all nodes is that of the cluster.

use std::collections::BTreeMap;

use chronik_model::staging::RackBytes;
use chronik_status::StagingHealth;

use super::TOPIC;
use crate::family::{Family, MOST_APART, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

pub(super) const RACKS: &[Family] = &[
    counters(
        "chronik_rack_bytes_total",
        "Bytes of batches that were `produced`, `replicated` or `consumed` across racks, or by clients of `unknown_rack`; above 1,000 series, this and the next two have no topic",
        &["kind", "topic"],
        |s, out| {
            put_bytes(s, out, |kind| {
                let is_of_staging = matches!(kind, RackBytes::Staged | RackBytes::Direct(_));
                (!is_of_staging).then(|| vec![kind.name()])
            })
        },
    ),
    counters(
        "chronik_staging_saved_bytes_total",
        "Bytes that have not crossed racks, because staging had brought them there",
        TOPIC,
        |s, out| put_bytes(s, out, |kind| (kind == RackBytes::Staged).then(Vec::new)),
    ),
    counters(
        "chronik_staging_direct_bytes_total",
        "Bytes of staged topics that replicas in other racks had to be sent",
        &["cause", "topic"],
        |s, out| {
            put_bytes(s, out, |kind| {
                matches!(kind, RackBytes::Direct(_)).then(|| vec![kind.name()])
            })
        },
    ),
    counters(
        "chronik_staging_puts_total",
        "Writes to the staging bucket",
        &[],
        |s, out| put(s, out, |it| it.puts),
    ),
    counters(
        "chronik_staging_gets_total",
        "Reads from it",
        &[],
        |s, out| put(s, out, |it| it.gets),
    ),
    gauges(
        "chronik_staging_failing",
        "1 while this node sends records directly, because the bucket fails or it has none",
        &[],
        |s, out| {
            put(s, out, |it| {
                u64::from(it.outage.is_some() || it.url.is_none())
            })
        },
    ),
];

/// `labels` has those before the topic, for each kind that is in the family.
fn put_bytes(s: &Scrape, out: &mut Series<'_>, labels: fn(RackBytes) -> Option<Vec<&'static str>>) {
    let counts = s.store.shards.rack_bytes.iter();
    let counts = counts.filter_map(|((topic, kind), bytes)| Some((labels(*kind)?, topic, bytes)));
    let has_topics = counts.clone().count() <= MOST_APART;
    let mut sums = BTreeMap::<Vec<&str>, u64>::new();
    for (first, topic, bytes) in counts {
        let topic = has_topics.then(|| topic.as_str());
        *sums
            .entry([&first[..], topic.as_slice()].concat())
            .or_default() += bytes;
    }
    for (labels, bytes) in sums {
        out.put(&Vec::from_iter(labels.into_iter().map(Into::into)), bytes);
    }
}

/// A node without a bucket has no series, unless a topic is staged.
fn put(s: &Scrape, out: &mut Series<'_>, value: fn(&StagingHealth) -> u64) {
    if let Some(health) = &s.store.staging {
        out.put(&[], value(health));
    }
}
