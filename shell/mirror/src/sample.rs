//! The figures of a scrape.

use std::time::Duration;

use chronik_metrics::{MirroredSample, StoreSample};
use chronik_mirror::own;
use chronik_mirror::progress::{State, Summaries};
use chronik_node::ClusterView;

/// Adds what the copiers have last said, and what the documents count.
pub(crate) fn add(sample: &mut StoreSample, view: &ClusterView, summaries: &Summaries) {
    for (mirror, _) in view.image.mirrors() {
        let late = own::document(view, mirror).map(|(_, it)| it.steward.late_records());
        sample
            .late_records
            .push((mirror.clone(), late.unwrap_or(0)));
        for (topic, it) in summaries.get(mirror).into_iter().flatten() {
            let states = State::ALL.map(State::name).into_iter();
            sample.mirrored.push(MirroredSample {
                mirror: mirror.clone(),
                topic: topic.clone(),
                partitions: states.zip(it.partitions.map(u64::from)).collect(),
                lag_offsets: it.lag_offsets,
                lag: Duration::from_millis(it.lag_ms.unsigned_abs()),
                at_risk: it.at_risk.into(),
                copied_bytes: it.counts.copied_bytes,
                missed_offsets: it.counts.missed_offsets,
                aside_records: it.counts.aside_records,
            });
        }
    }
}
