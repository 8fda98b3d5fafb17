//! What metrics say about replicas, brokers and the quorum.

use std::sync::Mutex;

use chronik_model::{Mono, NodeId, PartitionIndex, TopicName};
use chronik_node::{Cause, ClusterView, Message, MetadataDelta, Quorum};
use chronik_runtime::sync::lock;

use super::histogram::Counter;
use super::raft::RaftWatch;

/// The replicas of a partition that this node leads. Only leaders report them, so sums over all nodes are right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replicas {
    pub(super) all: u64,
    pub(super) in_sync: u64,
    /// During a move, the replicas that it adds. As in Kafka, the partition is not under-replicated for their sake.
    pub(super) adding: Option<u64>,
    /// `min.insync.replicas`, at most `all`.
    pub(super) needed: u64,
    /// This node is the preferred leader.
    pub(super) is_preferred: bool,
}

impl Replicas {
    /// `None` unless this node leads the partition.
    pub fn of(view: &ClusterView, topic: &TopicName, index: PartitionIndex) -> Option<Self> {
        let topic = view.image.topic_by_name(topic.as_str())?;
        let partition = topic.partition(index)?;
        let all = partition.replicas.len();
        view.leads(topic, index).then(|| Self {
            all: all as u64,
            in_sync: partition.isr.len() as u64,
            adding: partition
                .moving
                .is_some()
                .then(|| partition.adding().count() as u64),
            needed: view.image.min_isr(topic, partition) as u64,
            is_preferred: partition.replicas.first() == Some(&view.node_id),
        })
    }

    pub(super) fn is_under_replicated(self) -> bool {
        self.in_sync + self.adding.unwrap_or(0) < self.all
    }

    pub(super) const fn is_under_min_isr(self) -> bool {
        self.in_sync < self.needed
    }

    pub(super) const fn is_at_min_isr(self) -> bool {
        self.in_sync == self.needed
    }
}

/// The whole cluster, as this node's metadata has it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterSample {
    /// With their numbers of partitions.
    pub(super) topics: Vec<(TopicName, u64)>,
    pub(super) leaderless: u64,
    /// Partitions that another node leads than the preferred one.
    pub(super) displaced: u64,
    pub(super) live_brokers: u64,
    pub(super) fenced_brokers: u64,
}

impl ClusterSample {
    /// Counts the brokers, topics and partitions of a view.
    pub fn of(view: &ClusterView) -> Self {
        let live_brokers = view.image.live_brokers().count() as u64;
        let mut sample = Self {
            live_brokers,
            fenced_brokers: view.image.brokers().count() as u64 - live_brokers,
            ..Self::default()
        };
        for topic in view.image.topics() {
            sample
                .topics
                .push((topic.name.clone(), topic.partitions.len() as u64));
            for partition in &topic.partitions {
                match partition.leader {
                    None => sample.leaderless += 1,
                    Some(leader) => {
                        sample.displaced += u64::from(partition.replicas.first() != Some(&leader))
                    }
                }
            }
        }
        sample
    }
}

/// Raft, as this node sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuorumSample {
    /// `None` while this node knows no leader.
    pub leader: Option<NodeId>,
    /// The term of Raft.
    pub term: u64,
}

/// Changes to partitions that this node leads, since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionChanges {
    pub(super) isr_shrinks: u64,
    pub(super) isr_expands: u64,
    pub(super) unclean_elections: u64,
}

/// What the threads around the quorum note for scrapes.
#[derive(Debug, Default)]
pub struct ClusterCounters {
    /// Who leads the quorum.
    pub quorum: Mutex<QuorumSample>,
    /// The times of entries of the metadata log.
    pub raft: Mutex<RaftWatch>,
    /// ISR changes and unclean elections.
    pub changes: Mutex<PartitionChanges>,
}

impl ClusterCounters {
    /// The quorum has made these messages in a step that began at `now`.
    pub fn stepped(&self, now: Mono, quorum: &Quorum, messages: &[Message]) {
        lock(&self.raft).note(now, quorum.deciding_term().is_some(), messages);
    }

    /// Counts what has changed between two views that follow each other.
    pub fn count(&self, before: &ClusterView, after: &ClusterView, delta: &MetadataDelta) {
        // A start replays what earlier processes have counted.
        if !after.is_current {
            return;
        }
        let missing = |of: &[NodeId], from: &[NodeId]| {
            of.iter().filter(|id| !from.contains(id)).count() as u64
        };
        let mut changes = lock(&self.changes);
        for partition in &delta.partitions_changed {
            if let Some(old) = before.image.partition(*partition)
                && let Some(new) = after.image.partition(*partition)
                && new.leader == Some(after.node_id)
            {
                changes.isr_shrinks += missing(&old.isr, &new.isr);
                changes.isr_expands += missing(&new.isr, &old.isr);
                let is_elected = new.leader_epoch != old.leader_epoch;
                changes.unclean_elections += u64::from(is_elected && new.cause == Cause::Unclean);
            }
        }
    }
}

/// Frames on the links of one thread, which alone writes.
#[derive(Debug, Default)]
pub struct LinkCounters {
    frames_in: Counter,
    bytes_in: Counter,
    frames_out: Counter,
    bytes_out: Counter,
}

/// [`LinkCounters`] at the moment of a scrape.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkSample {
    /// Frames that were received.
    pub frames_in: u64,
    /// Their bytes.
    pub bytes_in: u64,
    /// Frames that were sent.
    pub frames_out: u64,
    /// Their bytes.
    pub bytes_out: u64,
}

impl LinkCounters {
    /// Counts a frame that has arrived.
    #[inline]
    pub fn received(&self, bytes: usize) {
        self.frames_in.add(1);
        self.bytes_in.add(bytes as u64);
    }

    /// Counts a frame that leaves.
    #[inline]
    pub fn sent(&self, bytes: usize) {
        self.frames_out.add(1);
        self.bytes_out.add(bytes as u64);
    }

    /// The counts so far.
    pub fn sample(&self) -> LinkSample {
        LinkSample {
            frames_in: self.frames_in.get(),
            bytes_in: self.bytes_in.get(),
            frames_out: self.frames_out.get(),
            bytes_out: self.bytes_out.get(),
        }
    }
}
