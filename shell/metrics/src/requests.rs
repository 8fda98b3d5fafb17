//! Requests by API key and version.

use chronik_node::ApiKey;

use super::histogram::Counter;

/// How often each version of each API was asked for, with one writer. What lies outside the table
/// is garbage from the network and counted together, so that nobody can make the table grow.
#[derive(Debug)]
pub(crate) struct RequestTable {
    counts: Box<[Counter]>,
    other: Counter,
}

impl RequestTable {
    /// An empty table.
    pub(super) fn new() -> Self {
        let counts = (0..API_KEYS * VERSIONS)
            .map(|_| Counter::default())
            .collect();
        Self {
            counts,
            other: Counter::default(),
        }
    }

    /// Counts one request.
    #[inline]
    pub(super) fn count(&self, api_key: i16, version: i16) {
        index(api_key, version)
            .and_then(|index| self.counts.get(index))
            .unwrap_or(&self.other)
            .add(1);
    }

    /// Every pair that was seen, as key, version and count.
    pub(super) fn seen(&self) -> impl Iterator<Item = ((usize, usize), u64)> {
        self.counts
            .iter()
            .enumerate()
            .map(|(index, count)| ((index / VERSIONS, index % VERSIONS), count.get()))
            .filter(|(_, count)| *count > 0)
    }

    /// Requests outside the table.
    pub(super) fn other(&self) -> u64 {
        self.other.get()
    }
}

#[inline]
fn index(api_key: i16, version: i16) -> Option<usize> {
    let api_key = usize::try_from(api_key)
        .ok()
        .filter(|key| *key < API_KEYS)?;
    let version = usize::try_from(version)
        .ok()
        .filter(|version| *version < VERSIONS)?;
    Some(api_key * VERSIONS + version)
}

/// Kafka's name of an API, as its metrics have it.
pub(super) fn api_name(api_key: usize) -> &'static str {
    let known = i16::try_from(api_key).ok().and_then(ApiKey::from_i16);
    let removed = || REMOVED.get(api_key.checked_sub(4)?).copied();
    known.map(ApiKey::name).or_else(removed).unwrap_or(OTHER)
}

/// Rows of the table; Kafka 4.4 ends at key 94.
const API_KEYS: usize = 96;
/// Columns of the table; the highest version of Kafka 4.4 is Fetch 18.
const VERSIONS: usize = 24;

/// APIs that have no name.
pub(super) const OTHER: &str = "Other";

pub(super) const PRODUCE: usize = 0;
pub(super) const FETCH: usize = 1;

/// APIs 4 to 7, which Kafka 4 removed.
const REMOVED: [&str; 4] = [
    "LeaderAndIsr",
    "StopReplica",
    "UpdateMetadata",
    "ControlledShutdown",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stand_at_their_keys() {
        for (key, name) in [
            (0, "Produce"),
            (7, "ControlledShutdown"),
            (18, "ApiVersions"),
            (22, "InitProducerId"),
            (44, "IncrementalAlterConfigs"),
            (60, "DescribeCluster"),
            (75, "DescribeTopicPartitions"),
            (92, "DeleteShareGroupOffsets"),
            (95, "Other"),
        ] {
            assert_eq!(api_name(key), name, "{key}");
        }
    }

    #[test]
    fn garbage_is_counted_together() {
        let table = RequestTable::new();
        for (key, version) in [(0, 9), (0, 9), (3, 0), (-1, 0), (0, -1), (0, 24), (96, 0)] {
            table.count(key, version);
        }
        let seen: Vec<_> = table.seen().collect();
        assert_eq!(seen, [((0, 9), 2), ((3, 0), 1)]);
        assert_eq!(table.other(), 4);
    }
}
