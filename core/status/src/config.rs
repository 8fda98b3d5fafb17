//! What the `config` commands ask beyond Kafka's requests, as JSON in the tagged field [`CONFIG_TAG`]. Other brokers and
//! other clients skip that field.
//!
//! The condition of a revert travels there too, and the controller checks it. A check in the client
//! would race with other changes.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// In a DescribeConfigs request a [`Question`], and in its response an [`Answer`]. In an IncrementalAlterConfigs request the
/// number of the change that it takes back, as a big-endian u64.
pub const CONFIG_TAG: i32 = 10_007;
/// In a DescribeConfigs request the node that a forwarding listener is to hand it to, as a big-endian i32.
pub const NODE_TAG: i32 = 10_020;

/// What is asked about the first resource of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// When changes of its keys count.
    Counts,
    /// The changes of all resources but teams and quotas, which 0.4.0 can not read. The request need not name any.
    History,
    /// The same with these. The answer is that to [`Self::History`].
    WholeHistory,
    /// For which of these principals an ACL would be refused. The request need not name a resource.
    Principals(Vec<String>),
    /// What these overrides would do. `None` removes one.
    DryRun(BTreeMap<String, Option<String>>),
    /// Which promises the settings take away: all of them now, or those of a change. The request need not name a resource.
    Risks(Option<Draft>),
    /// Who the caller is to ACLs. No request of Kafka tells that. The request need not name a resource.
    Principal,
    /// Dry runs and drafts of topics and groups, up to [`MAX_QUESTIONS`]. Each dry run is about the resource at its place.
    Each(Vec<Self>),
}

/// A change of settings, which need not have been made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Draft {
    /// What is changed.
    pub resource: Resource,
    /// New overrides. `None` removes one.
    pub values: BTreeMap<String, Option<String>>,
    /// The replicas that a topic gets; `None` for those that it has, or for the default.
    pub replicas: Option<usize>,
    /// Whether the change creates the topic.
    pub is_new: bool,
}

/// A setting that does not do what people rely on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Caution {
    /// What is set, and what follows from it.
    pub message: String,
    /// What to change; empty if the message says that.
    pub advice: String,
}

impl fmt::Display for Caution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.advice.as_str() {
            "" => f.write_str(&self.message),
            advice => write!(f, "{}. {advice}", self.message),
        }
    }
}

/// The answer to the [`Question`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Words by key.
    Counts(BTreeMap<String, String>),
    /// Oldest first.
    History(Vec<Change>),
    /// Those that would be refused, each with the reason.
    Principals(BTreeMap<String, String>),
    /// What one broker says.
    DryRun(DryRun),
    /// Brokers can have other defaults, so this says whose view it is.
    Risks {
        /// The broker that answers.
        broker: i32,
        /// What it finds.
        cautions: Vec<Caution>,
    },
    /// What the broker has made of the caller's certificate, password or token.
    Principal {
        /// Such as `User:ann`.
        name: String,
        /// No ACL applies to it.
        is_super_user: bool,
        /// The groups of its token, such as `Group:pay`.
        #[serde(default)]
        groups: Vec<String>,
    },
    /// One for each question; `None` for one that has no answer.
    Each(Vec<Option<Self>>),
}

/// What one request did to one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The keys that one request changed of one resource share this number.
    pub change: u64,
    /// When, in ms since 1970.
    pub at_ms: i64,
    /// Who asked.
    pub user: String,
    /// Whose key.
    pub resource: Resource,
    /// The key.
    pub key: String,
    /// The override before and after, `None` for no override. Both are left out of secrets and of long values.
    pub values: Option<(Option<String>, Option<String>)>,
}

/// Something that has configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    /// A topic.
    Topic(String),
    /// One broker, or with `None` all of them.
    Broker(Option<i32>),
    /// A group.
    Group(String),
    /// A subscription to client metrics.
    Subscription(String),
    /// A team.
    Team(String),
    /// The entity of a quota, as `user=ann`.
    Quota(String),
}

/// What a change would do, as one broker sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DryRun {
    /// The broker that says it.
    pub broker: i32,
    /// The keys of the change.
    pub keys: Vec<KeyChange>,
    /// How many partitions would get another retention, cleanup policy or `min.insync.replicas`.
    pub partitions: u64,
    /// The brokers to ask, by id, each with the number of these partitions that it leads.
    pub leaders: BTreeMap<i32, u64>,
    /// Whether retention or cleanup policy is among what changes.
    pub may_delete: bool,
    /// Time between two checks of retention after the change, in ms.
    pub check_interval_ms: i64,
    /// The effect on the partitions that this broker leads.
    pub effect: DataEffect,
    /// What would not work after the change, although it is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The offsets that retention would delete in them. Earlier versions do not tell.
    #[serde(default)]
    pub deleted: Vec<DeletedRange>,
    /// By topic, the latest time from which retention counts in them, in ms since 1970. That may be the arrival of a record.
    #[serde(default)]
    pub counted_from_ms: BTreeMap<String, i64>,
}

/// The offsets that one partition would lose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedRange {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The log start offset now.
    pub start: i64,
    /// The one afterwards.
    pub new_start: i64,
}

/// One key of a dry run. Values are those that count, wherever they are set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The key.
    pub key: String,
    /// The value before; `None` for none, and for a secret.
    pub old: Option<String>,
    /// The value after, likewise.
    pub new: Option<String>,
    /// When the change counts; `None` if the broker does not say.
    pub counts: Option<String>,
}

/// What a change would do to some partitions. Bytes are those of one replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataEffect {
    /// Partitions that the figures are about.
    pub examined_partitions: u64,
    /// Partitions of which retention would delete something.
    pub deleting_partitions: u64,
    /// Bytes of the segments that it would delete.
    pub deleted_bytes: u64,
    /// Offsets by which it would move log starts. A compacted log has fewer records than offsets.
    pub deleted_records: u64,
    /// The largest timestamp in these segments, in ms since 1970.
    pub newest_deleted_ms: Option<i64>,
    /// The part of `deleted_bytes` that the present settings delete as well.
    pub expired_bytes: u64,
    /// Partitions with records that would be compacted, and are not now.
    pub compacted_partitions: u64,
    /// Their bytes.
    pub compacted_bytes: u64,
    /// Partitions with too few replicas in sync for `acks=all`.
    pub refusing_partitions: u64,
}

impl DryRun {
    /// Takes a time for [`DryRun::counted_from_ms`].
    pub fn count_from(&mut self, topic: String, time_ms: i64) {
        let latest = self.counted_from_ms.entry(topic).or_insert(time_ms);
        *latest = time_ms.max(*latest);
    }
}

impl DataEffect {
    /// Adds the figures of other partitions.
    pub fn add(&mut self, other: &Self) {
        for (sum, more) in [
            (&mut self.examined_partitions, other.examined_partitions),
            (&mut self.deleting_partitions, other.deleting_partitions),
            (&mut self.deleted_bytes, other.deleted_bytes),
            (&mut self.deleted_records, other.deleted_records),
            (&mut self.expired_bytes, other.expired_bytes),
            (&mut self.compacted_partitions, other.compacted_partitions),
            (&mut self.compacted_bytes, other.compacted_bytes),
            (&mut self.refusing_partitions, other.refusing_partitions),
        ] {
            *sum = sum.saturating_add(more);
        }
        self.newest_deleted_ms = self.newest_deleted_ms.max(other.newest_deleted_ms);
    }

    /// Whether records may go that would stay without the change.
    #[must_use]
    pub const fn loses_records(&self) -> bool {
        self.deleted_bytes > self.expired_bytes || self.compacted_partitions > 0
    }
}

impl Question {
    /// The content of the tagged field.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only texts")
    }

    /// `None` for bytes that are no question of this version.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let is_bounded = bytes.len() <= MAX_QUESTION_BYTES;
        is_bounded.then(|| serde_json::from_slice(bytes).ok())?
    }
}

impl Answer {
    /// The content of the tagged field.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only texts and integers")
    }
}

/// More than a command line holds.
pub const MAX_QUESTION_BYTES: usize = 256 << 10;
/// In one [`Question::Each`].
pub const MAX_QUESTIONS: usize = 500;
