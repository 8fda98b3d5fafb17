//! How tiered storage is doing. It changes no verdict: a produce never waits for the bucket.

mod findings;
mod stops;

use serde::{Deserialize, Serialize};

pub use self::findings::findings;

/// A report names at most so many gaps, transactions, partitions or prefixes, so that its size has a limit.
pub const MOST_NAMED: usize = 10;

/// What one node says of tiered storage. Partitions count at their leader, so the figures of all nodes add up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteStatus {
    /// Its settings name a bucket. A node without one reports only if its cluster uses one.
    pub has_bucket: bool,
    /// The address of that bucket.
    pub url: Option<String>,
    /// It has read the cluster's catalog with those settings. Until then it uploads and evicts nothing.
    pub is_admitted: bool,
    /// A foreign catalog or a recovery has stopped all uploads, evictions and deletions of the cluster.
    pub is_stopped: bool,
    /// It is not admitted, and has found no catalog that would prevent `remote claim`.
    pub is_claimable: bool,
    /// It is not admitted, and has found such a catalog.
    pub other_owner: Option<OtherOwner>,
    /// Its store ignores the condition of a write. Only the controller's node checks that.
    pub store_overwrites: bool,
    /// What its rounds and reads need, and can not get.
    pub bad_objects: Vec<BadObject>,
    /// The number of the newest catalog; `None` before the first one.
    pub catalog: Option<u64>,
    /// The tiered partitions that it leads.
    pub partitions: u64,
    /// Bytes of their batches in the bucket.
    pub bucket_bytes: u64,
    /// Bytes of all tiered replicas on its disk, also of those that it follows.
    pub local_bytes: u64,
    /// Those of them that no catalog has, so that they can not leave the disk.
    pub pinned_bytes: u64,
    /// The same of the partitions that it leads: they wait for their upload.
    pub waiting_bytes: u64,
    /// The longest time in ms for which a partition has had such bytes, and its upload has not caught up.
    pub lag_ms: u64,
    /// Partitions whose upload should have come by now.
    pub overdue_partitions: u64,
    /// How fast the pinned bytes have grown lately; 0 while the uploads keep up.
    pub growth_bytes_per_second: u64,
    /// The time in ms until it refuses records for tiered topics, if that growth goes on.
    pub full_in_ms: Option<u64>,
    /// Partitions whose last round has failed.
    pub failing_partitions: u64,
    /// What goes wrong at present, in one line.
    pub failure: Option<String>,
    /// Less than 10 % of its disk are free, so it evicts all that the bucket has.
    pub is_disk_short: bool,
    /// Less than 5 % are free, so it refuses records for tiered topics.
    pub refuses_records: bool,
    /// The answers of its bucket show that a deleted object stays, as an old version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_versions: bool,
    /// Bytes of the cache of reads.
    pub cache_bytes: u64,
    /// Since its start.
    pub requests: StoreRequests,
    /// Of the partitions that it leads.
    pub gaps: Vec<Gap>,
    /// Likewise.
    pub held_back: Vec<HeldBack>,
    /// Partitions for which it was elected, and which it can not serve before the bucket has answered.
    pub unserved: Vec<String>,
    /// What keeps a topic from leaving the bucket: its own downloads, and followers that it misses. One line for a partition.
    pub stuck_returns: Vec<String>,
    /// Folders and files at the top of the bucket that belong to no topic. Only the controller's node looks for them.
    pub unclaimed: Vec<String>,
    /// The figures by topic. They are for the metrics, and no part of a report.
    #[serde(skip)]
    pub topics: Vec<(String, RemoteTopic)>,
    /// The counts of the topics that are gone, so that no total falls.
    #[serde(skip)]
    pub deleted_topics: RemoteTopic,
}

/// The writer of the newest catalog in a node's bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherOwner {
    /// Its id. A copy of this cluster has the same.
    pub cluster_id: String,
    /// The age of the catalog in ms, when the node last looked.
    pub age_ms: u64,
    /// This cluster has topics of its own, and is no copy of that one.
    pub is_foreign: bool,
}

/// An object of a partition that is missing or damaged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadObject {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Its name in the bucket.
    pub name: String,
}

/// Offsets that are neither in the bucket nor on the leader's disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first of them.
    pub from: i64,
    /// The offset behind the last one.
    pub to: i64,
}

/// An open transaction that holds the uploads of a partition back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldBack {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Whose it is.
    pub producer_id: i64,
    /// A leader does not know it. A command asks the coordinators, with its caller's rights.
    pub transactional_id: Option<String>,
    /// Its first offset. Uploads end there.
    pub start_offset: i64,
    /// For how long it has been open, in ms.
    pub open_ms: u64,
    /// Bytes from that offset on.
    pub bytes: u64,
}

/// One node's share of a tiered topic. The counts are since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RemoteTopic {
    /// Bytes in the bucket, of the partitions that it leads.
    pub bucket_bytes: u64,
    /// Bytes of those that wait for their upload.
    pub waiting_bytes: u64,
    /// Objects that it has sent.
    pub copies: u64,
    /// Their bytes.
    pub copied_bytes: u64,
    /// Rounds that have failed.
    pub copy_errors: u64,
    /// Objects that its rounds have deleted.
    pub deletions: u64,
    /// Reads that it has answered from the bucket, also with an error.
    pub fetches: u64,
    /// Bytes of their batches.
    pub fetched_bytes: u64,
    /// Those that have failed.
    pub fetch_errors: u64,
}

/// Requests of one process to the object store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreRequests {
    /// Writes.
    pub puts: u64,
    /// Reads, also those that check a write.
    pub gets: u64,
    /// Listings.
    pub lists: u64,
    /// Deletions.
    pub deletes: u64,
    /// Requests that the store has refused or not answered.
    pub failed: u64,
    /// Bytes of all writes.
    pub written_bytes: u64,
    /// Bytes that reads have brought.
    pub read_bytes: u64,
}

impl RemoteStatus {
    /// Whether uploads are stopped until an operator acts. An outage of the store ends by itself.
    #[must_use]
    pub const fn needs_operator(&self) -> bool {
        self.is_stopped
            || !self.has_bucket
            || self.is_claimable
            || self.other_owner.is_some()
            || !self.gaps.is_empty()
            || (self.failing_partitions > 0 && !self.bad_objects.is_empty())
    }

    /// Sets [`Self::full_in_ms`]. `room_bytes` may be written before the node refuses records. Eviction adds to them.
    pub fn forecast(&mut self, room_bytes: i128) {
        let evictable = self.local_bytes.saturating_sub(self.pinned_bytes);
        let room = (room_bytes + i128::from(evictable)).max(0);
        let ms = (room * 1_000).checked_div(self.growth_bytes_per_second.into());
        self.full_in_ms = ms.and_then(|it| it.try_into().ok());
    }
}

impl RemoteTopic {
    /// Adds the counts of `other`, and not its sizes.
    pub const fn count(&mut self, other: &Self) {
        self.copies += other.copies;
        self.copied_bytes += other.copied_bytes;
        self.copy_errors += other.copy_errors;
        self.deletions += other.deletions;
        self.fetches += other.fetches;
        self.fetched_bytes += other.fetched_bytes;
        self.fetch_errors += other.fetch_errors;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_bucket_has_counts_as_room() {
        let check = |growth_bytes_per_second, room_bytes, expected| {
            let mut status = RemoteStatus {
                local_bytes: 500,
                pinned_bytes: 200,
                growth_bytes_per_second,
                ..RemoteStatus::default()
            };
            status.forecast(room_bytes);
            assert_eq!(status.full_in_ms, expected);
        };
        check(0, 100, None);
        check(10, 100, Some(40_000));
        check(10, -100, Some(20_000));
        check(10, -400, Some(0));
    }
}
