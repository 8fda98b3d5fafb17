//! How often a mirror repeats the work that concerns all its partitions.

use std::time::Duration;

use chronik_messages::ClusterView;

const PARTITIONS_PER_PERIOD: usize = 10_000;

/// The period for a mirror of so many partitions. A large one repeats less often, so that it takes a bounded share of a core.
#[must_use]
pub fn stretched(period: Duration, partitions: usize) -> Duration {
    period * u32::try_from(1 + partitions / PARTITIONS_PER_PERIOD).unwrap_or(1)
}

/// The same for the mirror of this name. It looks at all topics.
pub(crate) fn stretched_for(period: Duration, view: &ClusterView, mirror: &str) -> Duration {
    let topics = view.image.topics_of_mirror(mirror);
    stretched(period, topics.map(|it| it.partitions.len()).sum())
}
