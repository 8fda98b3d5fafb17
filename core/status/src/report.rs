//! What a node says of itself. The size of a report does not depend on the number of partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::{Mono, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::hanging::HangingTransaction;
use crate::mirrors::MirrorStatus;
use crate::status::Node;

/// What one node says of itself at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Of the program.
    pub version: String,
    /// The commit that it was built from; `None` from a version without levels.
    #[serde(default)]
    pub commit: Option<String>,
    /// It was built without optimization, so its speed says nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unoptimized: bool,
    /// The highest level of `chronik.version` that it knows.
    #[serde(default)]
    pub highest_level: u8,
    /// The level that the node acts on.
    #[serde(default)]
    pub level: u8,
    /// The node's wall clock, in ms since 1970.
    pub at_ms: i64,
    /// How far its machine's clock is ahead of that, if the node goes by the time of the others (rule S6).
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock_error_ms: i64,
    /// How long the process has been running.
    pub uptime_ms: u64,
    /// Eight random hex digits, others with each start.
    pub process: String,
    /// The epoch that this process is registered with.
    pub epoch: Option<i64>,
    /// Clients are let in.
    pub serves: bool,
    /// A status of this process has found it [in sync](crate::NodeStatus::in_sync).
    #[serde(default)]
    pub caught_up: bool,
    /// `cluster wait-turn` runs for this process, or has let it go a moment ago.
    #[serde(default)]
    pub waits_to_stop: bool,
    /// The node has acted on the metadata log up to this offset.
    pub applied: u64,
    /// Its part in the quorum.
    pub raft: RaftReport,
    /// Its partitions.
    pub shards: ShardsReport,
    /// Its threads that stand still.
    pub frozen: Vec<Frozen>,
    /// For how long requests have waited for memory without any of them getting some, once that is 10 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starved_seconds: Option<u64>,
    /// Its disk and its files.
    pub vitals: Vitals,
    /// What clients keep in its memory, without the kinds of which it has nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub state: Vec<crate::StateReport>,
    /// Its share of each mirror; at most [`crate::MOST_MIRRORS`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<MirrorStatus>,
    /// Its part in tiered storage; `None` if neither it nor its cluster has a bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<crate::RemoteStatus>,
    /// Its part in staging; `None` if it has no bucket for that, and no topic is staged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staging: Option<crate::StagingHealth>,
    /// The tables that it writes; at most [`crate::MOST_TABLES`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<crate::TableStatus>,
    /// What teams have on it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub teams: crate::TeamShares,
    /// Who may call its quorum listener; `None` without an authorizer or a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rights: Option<crate::RightsReport>,
}

/// Raft, as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftReport {
    /// The leader that it follows, or itself.
    pub leader: Option<Node>,
    /// Its term.
    pub term: u64,
    /// It is the active controller.
    pub decides: bool,
    /// It has asked others to take over.
    pub leaves: bool,
    /// The last entry that it knows to be committed.
    pub committed: u64,
    /// Where its log ended a while ago, see [`Pace`].
    pub due: u64,
    /// The nodes with which it has no connection.
    pub unreachable: Vec<Node>,
    /// The live brokers that do not answer it at their listener for replication.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable_for_records: Vec<Node>,
}

/// Remembers where the metadata log ended one to two seconds ago. In a sound cluster every node has acted on that much,
/// however many entries are on their way.
#[derive(Debug, Clone, Copy, Default)]
pub struct Pace {
    noted_at: Mono,
    noted: u64,
    due: u64,
}

impl Pace {
    const INTERVAL: Duration = Duration::from_secs(1);

    /// Takes the end of the log, and returns [`RaftReport::due`].
    pub fn note(&mut self, now: Mono, log_end: u64) -> u64 {
        if self.noted_at + Self::INTERVAL <= now {
            (self.noted_at, self.noted, self.due) = (now, log_end, self.noted);
        }
        // The log may have been truncated.
        self.due.min(log_end)
    }
}

/// What the shards of a node say.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsReport {
    /// A shard was not free in time, and is left out.
    pub partial: bool,
    /// Why the data directory is offline.
    pub offline: Option<String>,
    /// Appends are refused for lack of space.
    pub disk_full: bool,
    /// Appends are refused because the disk has not finished a write for 10 s.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_hangs: bool,
    /// Partitions for which the node sends clients elsewhere, because it can not tell whether it still leads.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resigned: u64,
    /// How far the clock is ahead of the time that retention goes by, while that waits for the operator (rule S8).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed_leap_ms: Option<i64>,
    /// Logs that can not be read or written.
    pub failed_logs: u64,
    /// The first of them. Only the node itself knows them.
    #[serde(skip)]
    pub first_failed_logs: Vec<TopicPartition>,
    /// The directories of the first logs that are kept until their replicas are copied anew.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_logs: Vec<String>,
    /// Coordinators that answer nobody, because they can not read a record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_coordinators: Vec<StoppedCoordinator>,
    /// Logs that compaction has given up until the next start, because it can not read them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uncleanable_logs: u64,
    /// Records that share groups without dead letters have given up at their delivery limit, since the start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub discarded_records: u64,
    /// By follower: partitions led here in whose ISR it is, although it has stopped keeping up.
    pub stalled: BTreeMap<Node, Backlog>,
    /// By follower: partitions led here whose ISR misses it.
    pub catching_up: BTreeMap<Node, Backlog>,
    /// By follower: partitions led here that a move adds it to.
    pub moving: BTreeMap<Node, Backlog>,
    /// Of partitions led here; at most [`crate::MOST_HANGING`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hanging: Vec<HangingTransaction>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// See [`ShardsReport::stopped_coordinators`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedCoordinator {
    /// Its partition, as `topic-index`.
    pub partition: String,
    /// What is wrong with the newest such record.
    pub problem: String,
    /// When that was written, in ms since 1970.
    pub written_ms: i64,
}

/// What a follower lacks of some partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// How many they are.
    pub partitions: u64,
    /// Their size at the leader.
    pub bytes: u64,
    /// The share of that behind the follower's offset.
    pub bytes_left: u64,
    /// The longest time since it had everything of one of them.
    pub behind_ms: u64,
}

impl Backlog {
    /// Both together.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            partitions: self.partitions.saturating_add(other.partitions),
            bytes: self.bytes.saturating_add(other.bytes),
            bytes_left: self.bytes_left.saturating_add(other.bytes_left),
            behind_ms: self.behind_ms.max(other.behind_ms),
        }
    }
}

/// A thread that has work and stands still.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frozen {
    /// Its name.
    pub thread: String,
    /// For how long, without pauses of the whole process.
    pub seconds: u64,
    /// The node can not serve without it.
    pub vital: bool,
}

/// See [`Report::vitals`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    /// Synchronous writes of the journal since the start.
    pub syncs: u64,
    /// Half of them took at most this many microseconds.
    pub sync_p50_us: u64,
    /// The same for 99 in 100.
    pub sync_p99_us: u64,
    /// Size of the data directory's volume.
    pub disk_bytes: u64,
    /// What is left of it.
    pub disk_free_bytes: u64,
    /// What can be written before a producer is refused; negative after that. Earlier versions do not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_room_bytes: Option<i64>,
    /// It has too few free inodes, and counts as full.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks_inodes: bool,
    /// Files and sockets that are open.
    pub open_files: u64,
    /// How many may be.
    pub open_files_limit: u64,
    /// Seconds until the first of this node's own certificates expires, negative afterwards; `None` without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_seconds: Option<i64>,
    /// Listeners whose new stores are refused, so that old ones are in use; `None` without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale_stores: Option<usize>,
    /// The data directory is on a file system that a power cut empties, and the server is not meant to be ephemeral.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volatile_disk: bool,
    /// Listeners that can not read their keys for OAUTHBEARER, so that old ones are in use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stale_issuers: usize,
    /// Listeners that refuse every token, because its issuer has published no key that they can use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keyless_issuers: usize,
}
