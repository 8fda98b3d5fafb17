//! The status. Its fields are the keys of the JSON; `docs/reference/interfaces.md` lists the main ones.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::demotion::DemotionStatus;
use crate::hanging::Hanging;
use crate::mirrors::MirrorStatus;
use crate::report::Report;
use crate::restart_lock::RestartLockStatus;

/// A node's id, as JSON has it.
pub type Node = i32;

/// The cluster at the time of a question.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Unknown until the node has metadata.
    pub cluster_id: Option<String>,
    /// The node that made this status.
    pub answered_by: Node,
    /// Its wall clock, in ms since 1970.
    pub at_ms: i64,
    /// Whether the quorum works and that node has its metadata. If not, every other verdict is "no".
    pub current: Verdict,
    /// Whether every node is healed.
    pub healed: Verdict,
    /// The level of `chronik.version`; `None` if the answering node knows no levels.
    #[serde(default)]
    pub level: Option<u8>,
    /// Stored settings that begin to act with a raise, each as `key of topic orders`.
    #[serde(default)]
    pub dormant_settings: Vec<String>,
    /// The `directory.id` of the last nodes that were removed. The cluster needs nothing in these data directories.
    #[serde(default)]
    pub removed_directories: Vec<String>,
    /// By id.
    pub nodes: Vec<NodeStatus>,
    /// The Raft group of the metadata.
    pub quorum: QuorumStatus,
    /// Set while a node has the restart lock. No other node is safe to stop meanwhile.
    #[serde(default, rename = "turn")]
    pub restart_lock: Option<RestartLockStatus>,
    /// What is under way.
    pub work: Vec<Work>,
    /// Transactions that seem to hang, oldest first. They change no verdict.
    #[serde(default)]
    pub hanging_transactions: Vec<Hanging>,
    /// As the nodes that have answered see them. They change no verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<MirrorStatus>,
    /// By name, each with its use and its limits. They change no verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<crate::TeamStatus>,
    /// The last 100, newest first.
    pub elections: Vec<Election>,
}

/// What a script may ask.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// May this node be stopped now?
    SafeToStop(Node),
    /// Is this node healed, or without one the whole cluster?
    Healed(Option<Node>),
}

impl ClusterStatus {
    /// One node.
    #[must_use]
    pub fn node(&self, id: Node) -> Option<&NodeStatus> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The node that made this status.
    #[must_use]
    pub fn own(&self) -> Option<&NodeStatus> {
        self.node(self.answered_by)
    }

    /// What that node says of itself.
    #[must_use]
    pub fn own_report(&self) -> Option<&Report> {
        self.own()?.report.as_ref()
    }

    /// The status as one line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the keys of all maps are numbers")
    }

    /// The verdict on a question.
    ///
    /// # Errors
    /// The cluster has no such node; the text names those that it has.
    pub fn answer(&self, question: Question) -> Result<&Verdict, String> {
        let (id, verdict) = match question {
            Question::Healed(None) => return Ok(&self.healed),
            Question::Healed(Some(id)) => (id, self.node(id).map(|node| &node.healed)),
            Question::SafeToStop(id) => (id, self.node(id).map(|node| &node.safe_to_stop)),
        };
        // Old metadata may lack the node.
        let unknown = (!self.current.ok).then_some(&self.current);
        verdict.or(unknown).ok_or_else(|| {
            let known = list(self.nodes.iter().map(|node| node.id));
            format!("node {id} is not in the cluster; there are: {known}")
        })
    }
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// `node.id`.
    pub id: Node,
    /// The advertised address of its first listener; that of the quorum for a node that is not registered.
    pub address: Option<String>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Rises with each process of the node.
    pub epoch: Option<i64>,
    /// Whether it runs.
    pub state: NodeState,
    /// When it was fenced or unfenced, in ms since 1970. For a silent node: when it last answered, if it ever did.
    pub since_ms: Option<i64>,
    /// Why it is fenced.
    pub cause: Option<String>,
    /// It gets no new replicas.
    pub cordoned: bool,
    /// Set while it is too slow or too full to lead.
    #[serde(default, rename = "set_aside")]
    pub demotion: Option<DemotionStatus>,
    /// Partitions of which it has a replica.
    pub replicas: u64,
    /// Partitions that it leads.
    pub leaderships: u64,
    /// Partitions of which it is the preferred leader, and which it does not lead.
    pub leaderships_away: u64,
    /// Whether it serves clients.
    pub ready: Verdict,
    /// Whether it is ready and all its replicas are in sync.
    pub healed: Verdict,
    /// Whether the quorum and `acks=all` go on without it.
    pub safe_to_stop: Verdict,
    /// By how much its clock is at least ahead of the answering node's; negative for behind.
    pub clock_ahead_ms: Option<i64>,
    /// What it said of itself; `None` if it did not answer.
    pub report: Option<Report>,
}

impl NodeStatus {
    /// Whether it is ready, and has all that it can copy. That is `healed` without what copying does not mend: a partition
    /// without a leader, or a disk that is full or slow while all ISRs have the node.
    #[must_use]
    pub fn in_sync(&self) -> Verdict {
        let demotion = self.demotion.as_ref();
        let is_left_out = demotion.is_some_and(|it| it.one_copy_less.count > 0);
        let lags = |it: &&Blocker| {
            it.reason == Reason::Lagging || (it.reason == Reason::Demoted && is_left_out)
        };
        let lagging = self.healed.blocked_by.iter().filter(lags);
        self.ready
            .blocked_by
            .iter()
            .chain(lagging)
            .cloned()
            .collect()
    }
}

/// See [`NodeStatus::state`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// It answers, and is not fenced.
    Alive,
    /// It answers, and its process is not registered yet.
    Joining,
    /// The controller counts it as away.
    Fenced,
    /// It does not answer, and is not fenced.
    Silent,
}

/// Yes, or no with the reasons.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Whether nothing blocks.
    pub ok: bool,
    /// Each reason once.
    pub blocked_by: Vec<Blocker>,
}

impl FromIterator<Blocker> for Verdict {
    fn from_iter<I: IntoIterator<Item = Blocker>>(blockers: I) -> Self {
        let mut blocked_by = Vec::new();
        for blocker in blockers {
            if !blocked_by.contains(&blocker) {
                blocked_by.push(blocker);
            }
        }
        Self {
            ok: blocked_by.is_empty(),
            blocked_by,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let messages: Vec<&str> = self.blocked_by.iter().map(|it| &*it.message).collect();
        f.write_str(&messages.join("; "))
    }
}

/// Why a verdict is "no".
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blocker {
    /// For programs.
    pub reason: Reason,
    /// For people. It names nodes and partitions.
    pub message: String,
}

/// The kinds of [`Blocker`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// No majority of the voters confirms a controller.
    NoController,
    /// The controller has entries that it can not commit.
    QuorumStuck,
    /// A node lacks metadata that the controller has.
    StaleMetadata,
    /// A node does not answer.
    Silent,
    /// Records do not pass between a node and most others.
    Unreachable,
    /// A node does not serve yet.
    Starting,
    /// A node hands over its work.
    Leaving,
    /// A node is fenced.
    Fenced,
    /// A data directory or a log has failed.
    Offline,
    /// A disk is full.
    DiskFull,
    /// A node is demoted as slow, silent, full or unreachable.
    #[serde(rename = "set-aside")]
    Demoted,
    /// A thread or a disk stands still.
    Frozen,
    /// Requests wait for memory, and none gets any.
    OutOfMemory,
    /// A node could not look at all of its partitions in time.
    Busy,
    /// Replicas are outside the ISR, or have stopped following.
    Lagging,
    /// Partitions have no leader.
    NoLeader,
    /// Too few voters would be left.
    Quorum,
    /// Too few replicas in sync would be left.
    TooFewInSync,
    /// Partitions need every replica that they have, or the quorum every voter, so waiting does not help.
    NoSpare,
    /// Another node has the restart lock.
    #[serde(rename = "turn")]
    RestartLock,
    /// A reason of a later version.
    #[serde(other)]
    Other,
}

impl Reason {
    pub(crate) fn says(self, message: impl Into<String>) -> Blocker {
        Blocker {
            reason: self,
            message: message.into(),
        }
    }
}

/// See [`ClusterStatus::quorum`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// The controller, if a majority has just confirmed it.
    pub leader: Option<Node>,
    /// Its term; without one, the highest that was reported.
    pub term: u64,
    /// When it was elected, in ms since 1970.
    pub since_ms: Option<i64>,
    /// The nodes that vote.
    pub voters: Vec<QuorumMember>,
    /// The nodes that only follow the metadata.
    pub learners: Vec<QuorumMember>,
    /// How many voters a cluster of this size gets.
    pub voters_wanted: usize,
    /// The voters that did not answer.
    pub missing: Vec<Node>,
}

/// A voter or a learner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumMember {
    /// The node.
    pub id: Node,
    /// Committed entries that it has not acted on; `None` without its answer or a controller.
    pub lag: Option<u64>,
}

/// Something that ends by itself unless it is blocked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// `join`, `catch-up`, `move`, `drain` or `recovery`.
    pub kind: String,
    /// The node that it is about.
    pub node: Node,
    /// When it began, in ms since 1970.
    pub since_ms: Option<i64>,
    /// The partitions that are not done.
    pub partitions: Partitions,
    /// Their size at their leaders, where the node copies them.
    pub bytes: Option<u64>,
    /// What the node lacks of that, estimated from offsets.
    pub bytes_left: Option<u64>,
    /// At the rate since the answering node was first asked about this work.
    pub time_left_ms: Option<u64>,
    /// What it waits for.
    pub blocked_by: Vec<Blocker>,
}

/// An election of the controller, or of leaders of partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    /// The controller's wall clock, in ms since 1970.
    pub at_ms: i64,
    /// Set for an election of the controller.
    pub term: Option<u64>,
    /// Set for an election of leaders.
    pub partitions: Option<Partitions>,
    /// Who led before.
    pub from: Option<Node>,
    /// Who leads afterwards.
    pub to: Option<Node>,
    /// One word.
    pub cause: String,
}

/// A number of partitions, and the names of the first few.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitions {
    /// How many there are.
    pub count: u64,
    /// Each as `topic-0`.
    pub first: Vec<String>,
}

impl Partitions {
    const NAMED: usize = 3;

    /// `None` without any.
    pub fn of(names: impl IntoIterator<Item = impl ToString>) -> Option<Self> {
        let mut names = names.into_iter();
        let first = names.by_ref().take(Self::NAMED);
        let first: Vec<String> = first.map(|name| name.to_string()).collect();
        let count = (first.len() + names.count()) as u64;
        (count > 0).then_some(Self { count, first })
    }
}

impl fmt::Display for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join(", "))?;
        match self.count.saturating_sub(self.first.len() as u64) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// A time in its largest unit of which it has two: `90s`, `5m`, `3h` or `2d`.
#[must_use]
pub fn span(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

pub(crate) fn list(nodes: impl IntoIterator<Item = Node>) -> String {
    let nodes: Vec<String> = nodes.into_iter().map(|id| id.to_string()).collect();
    nodes.join(", ")
}
