//! How far mirrors are. They change no verdict.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::status::NodeStatus;

/// A report names at most so many, so that its size has a limit.
pub const MOST_MIRRORS: usize = 100;

/// One mirror: in a report, the partitions that the node leads and the groups that it coordinates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    /// Its name.
    pub name: String,
    /// How many are in each state of `mirror status`, without sealed and open ones.
    pub partitions: BTreeMap<String, u64>,
    /// Offsets that the source has beyond their ends, as last seen.
    pub lag_offsets: u64,
    /// Since the slowest had all that the source had; `None` if none follows.
    pub lag_ms: Option<u64>,
    /// The age of the oldest offsets of a group that lives at the source; `None` without such a group.
    pub offsets_age_ms: Option<u64>,
}

/// What all nodes say, by name.
pub(crate) fn of(nodes: &[NodeStatus]) -> Vec<MirrorStatus> {
    let mut all = BTreeMap::<&str, MirrorStatus>::new();
    let reports = nodes.iter().filter_map(|it| it.report.as_ref());
    for it in reports.flat_map(|it| &it.mirrors) {
        let sum = all.entry(&it.name).or_default();
        sum.name.clone_from(&it.name);
        for (state, count) in &it.partitions {
            let total = sum.partitions.entry(state.clone()).or_default();
            *total = total.saturating_add(*count);
        }
        sum.lag_offsets = sum.lag_offsets.saturating_add(it.lag_offsets);
        sum.lag_ms = sum.lag_ms.max(it.lag_ms);
        sum.offsets_age_ms = sum.offsets_age_ms.max(it.offsets_age_ms);
    }
    all.into_values().collect()
}
