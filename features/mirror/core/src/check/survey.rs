//! What a client has seen of the two clusters.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::batch::{BatchError, BatchHeader, batches};

/// Values by key.
pub type Settings = BTreeMap<String, String>;
/// A name, and a mechanism of SCRAM by which it logs in.
pub type User = (String, &'static str);
/// An answer, or why there is none.
pub type Seen<T> = Result<T, Unseen>;

/// Why a cluster has not answered a question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unseen {
    /// The client lacks the right.
    Denied,
    /// Any other reason, as a line.
    Failed(String),
}

/// Both clusters.
#[derive(Debug, Clone)]
pub struct Survey {
    /// When they were read, in ms since 1970.
    pub now_ms: i64,
    /// Whether all topics move.
    pub is_whole: bool,
    /// Whether they move by backup and restore, and not by a mirror.
    pub is_by_backup: bool,
    /// The cluster that is left.
    pub source: Source,
    /// The cluster that is moved to.
    pub target: Target,
}

/// The cluster that is left.
#[derive(Debug, Clone)]
pub struct Source {
    /// The topics that move.
    pub topics: Vec<Topic>,
    /// Topics that would move and have logs, but which the client may not describe.
    pub hidden_topics: BTreeSet<String>,
    /// The size of each partition in bytes, by topic and index.
    pub sizes: Seen<BTreeMap<(String, i32), u64>>,
    /// The settings of one broker.
    pub broker: Seen<Broker>,
    /// The values that were set for all brokers while they ran.
    pub defaults: Seen<Settings>,
    /// All groups.
    pub groups: Seen<Vec<Group>>,
    /// All users of SCRAM.
    pub users: Seen<BTreeSet<User>>,
    /// Its ACLs and quotas.
    pub rules: Seen<Rules>,
    /// Whether its brokers list their transactional ids. Those before Kafka 3.0 do not.
    pub transactional_ids: Seen<bool>,
    /// It may have some that the client is not shown.
    pub hides_transactional_ids: bool,
    /// How many delegation tokens the client is shown.
    pub tokens: usize,
}

/// The cluster that is moved to.
#[derive(Debug, Clone)]
pub struct Target {
    /// How many brokers serve.
    pub brokers: usize,
    /// The names of its topics, without the cluster's own.
    pub topics: BTreeSet<String>,
    /// The free bytes of each broker.
    pub free_bytes: Seen<Vec<u64>>,
    /// The settings of one broker.
    pub broker: Seen<Broker>,
    /// All groups, and whether each has members.
    pub groups: Seen<BTreeMap<String, bool>>,
    /// All users of SCRAM.
    pub users: Seen<BTreeSet<User>>,
    /// What it says to the creation of each topic that moves, with [`super::settings_to_try`] and no more replicas than brokers.
    pub trials: BTreeMap<String, Trial>,
}

/// The answer to a creation that was only tried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trial {
    /// It would work.
    Accepted,
    /// A topic has this name.
    Exists,
    /// The client lacks a right.
    Denied,
    /// A setting is refused, in these words.
    BadSetting(String),
    /// Anything else, as a line.
    Refused(String),
}

/// The settings of a broker, without secrets.
#[derive(Debug, Clone, Default)]
pub struct Broker {
    /// Each key that has a value.
    pub values: Settings,
    /// The keys that somebody has set.
    pub changed: BTreeSet<String>,
}

/// How many ACLs and quotas a cluster has.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rules {
    /// Entries of ACLs.
    pub acls: usize,
    /// Entities with a quota.
    pub quotas: usize,
}

/// A topic of the source.
#[derive(Debug, Clone)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Whether the source tells an id for it.
    pub has_id: bool,
    /// Whether the source would take a promotion's fence.
    pub fence: Seen<()>,
    /// Its replication factor.
    pub replicas: usize,
    /// The settings that move with it: its own, and the defaults that decide which records it takes and keeps.
    pub settings: Seen<Settings>,
    /// In the order of their index.
    pub partitions: Vec<Partition>,
}

/// A partition of the source.
#[derive(Debug, Clone)]
pub struct Partition {
    /// Its number in the topic.
    pub index: i32,
    /// Its oldest batches.
    pub sample: Seen<Sample>,
    /// The transactions that are open in it.
    pub transactions: Seen<Vec<OpenTransaction>>,
}

/// What is known of some batches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sample {
    /// The size of the largest, in bytes.
    pub largest_bytes: usize,
    /// Whether one has a format from before Kafka 0.11.
    pub is_old: bool,
    /// What else is wrong with one.
    pub damage: Option<String>,
    /// The header of the first.
    pub first: Option<BatchHeader>,
    /// Whether a second read has brought another batch in its place.
    pub is_unsteady: bool,
}

/// A transaction that is open in a partition.
#[derive(Debug, Clone, Copy)]
pub struct OpenTransaction {
    /// Its first offset there.
    pub start_offset: i64,
    /// The timestamp of its newest record there, in ms since 1970.
    pub last_ms: i64,
    /// Whether a coordinator has a transaction of this producer with this partition.
    pub is_coordinated: bool,
}

/// A group of the source.
#[derive(Debug, Clone)]
pub struct Group {
    /// Its id.
    pub name: String,
    /// Its type, such as `classic`, `consumer` or `share`.
    pub kind: String,
    /// Whether it has offsets in a topic that moves.
    pub has_offsets: Seen<bool>,
    /// Whether its settings can be read, if it is a share group of a topic that moves.
    pub settings: Seen<()>,
    /// The same for the state behind its start offsets.
    pub state: Seen<()>,
}

impl Survey {
    /// The words for a move by a mirror, or those for one by backup.
    pub(super) const fn words<'a>(&self, mirror: &'a str, backup: &'a str) -> &'a str {
        if self.is_by_backup { backup } else { mirror }
    }
}

impl Source {
    /// Each partition with its topic.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&Topic, &Partition)> {
        let topics = self.topics.iter();
        topics.flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
    }
}

impl Broker {
    /// The value of a key; empty if it has none.
    pub(super) fn get(&self, key: &str) -> &str {
        self.values.get(key).map_or("", |it| it.trim())
    }

    /// The items of a list.
    pub(super) fn list(&self, key: &str) -> impl Iterator<Item = &str> + use<'_> {
        let items = self.get(key).split(',').map(str::trim);
        items.filter(|it| !it.is_empty())
    }

    /// The largest request that a broker of Chronik takes, in bytes.
    pub(super) fn request_bytes(&self) -> usize {
        let number = |key| self.get(key).parse().unwrap_or(usize::MAX);
        let memory = self.changed.get("chronik.memory.bytes");
        number("socket.request.max.bytes").min(memory.map_or(usize::MAX, |key| number(key)))
    }
}

impl Sample {
    /// Of the bytes that a Fetch has brought. The last batch may be cut off.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut sample = Self {
            first: BatchHeader::parse(bytes).ok(),
            ..Self::default()
        };
        for batch in batches(bytes) {
            match batch.and_then(|it| it.check_crc().map(|()| it.bytes().len())) {
                Ok(bytes) => sample.largest_bytes = sample.largest_bytes.max(bytes),
                Err(BatchError::UnsupportedMagic { .. }) => sample.is_old = true,
                Err(error) => sample.damage = Some(error.to_string()),
            }
        }
        sample
    }

    /// Takes a second read, from the last offset of the first batch on. That is how a mirror knows a log again.
    pub fn compare(&mut self, again: &Self) {
        // Retention may have deleted it in between.
        let both = self.first.zip(again.first);
        self.is_unsteady = both.is_some_and(|(first, again)| {
            again.base_offset() < first.next_offset() && again != first
        });
    }
}
