//! What a search asks of a cluster, and which topics a list of names means.

use std::ops::Range;

use bytes::Bytes;
use chronik_model::batch::Aborted;
use chronik_model::{Offset, PartitionIndex, TopicId, TopicName};

use crate::decoding::Schemas;
use crate::index::{Candidates, Question};

/// [`Logs::hits_bytes`] of a search that shares the memory of a node.
pub const HITS_BYTES: usize = 2 << 20;

/// The partitions of a cluster. An error is a sentence for the person who searches, and comes after all retries.
pub trait Logs: Schemas {
    /// Every topic.
    ///
    /// # Errors
    /// No node has answered.
    fn topics(&mut self) -> Result<Vec<Topic>, String>;

    /// The state of these topics' replicas.
    ///
    /// # Errors
    /// No node has answered.
    fn health(&mut self, topics: &[Topic]) -> Result<Health, String>;

    /// The offsets of these partitions, in the same order. `since_ms` is for [`Extent::since`].
    fn extents(
        &mut self,
        partitions: &[(TopicName, PartitionIndex)],
        since_ms: Option<i64>,
    ) -> Vec<Result<Extent, Failure>>;

    /// The memory for hits that wait for their turn. With more, a walk takes longer steps.
    fn hits_bytes(&self) -> usize {
        HITS_BYTES
    }

    /// Comes before each [`Self::read`]. `upcoming` tells what is read from there on, first of that partition.
    fn read_ahead(
        &mut self,
        _next: (&TopicName, PartitionIndex, Offset),
        _upcoming: &dyn Fn() -> Vec<Upcoming>,
    ) {
    }

    /// Batches from an offset before the stable end: at least one, and about `max_bytes` at most.
    ///
    /// # Errors
    /// The leader has not answered with records.
    fn read(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Read, Failure>;

    /// Asks the index of a partition of this topic, once. After `None` the walk reads on, and asks again later.
    fn candidates(&mut self, topic: &TopicName, question: &Question) -> Option<Candidates>;

    /// The same for several partitions.
    fn all_candidates(&mut self, questions: &[(&TopicName, Question)]) -> Vec<Option<Candidates>> {
        Vec::from_iter(questions.iter().map(|it| self.candidates(it.0, &it.1)))
    }
}

/// What a walk is going to read of one partition.
#[derive(Debug, Clone)]
pub struct Upcoming {
    /// The partition.
    pub partition: (TopicName, PartitionIndex),
    /// In the order in which they are read.
    pub ranges: Vec<Range<Offset>>,
    /// Offsets that may follow them.
    pub later: Range<Offset>,
    /// Whether each range is read in steps from its end to its start.
    pub is_backwards: bool,
    /// How many offsets the next step has.
    pub step_offsets: usize,
}

/// Why a partition can not be searched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// A sentence for the person who searches.
    pub why: String,
    /// That person may not read the topic, so another attempt is of no use.
    pub is_denied: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self {
            why,
            is_denied: false,
        }
    }
}

/// A cluster, and the partitions of some of its topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// The id of the cluster.
    pub cluster_id: String,
    /// Brokers that run.
    pub nodes: usize,
    /// Partitions with a leader.
    pub led: usize,
    /// Partitions without one.
    pub leaderless: usize,
    /// Replicas that are in sync with a leader, or lead.
    pub replicas: usize,
    /// All other replicas.
    pub replicas_missing: usize,
}

/// A topic of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: TopicName,
    /// Tells it from an earlier topic of this name.
    pub id: TopicId,
    /// How many partitions it has.
    pub partitions: usize,
    /// Whether the cluster keeps it for itself.
    pub is_internal: bool,
}

/// The offsets of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extent {
    /// From the log start to the last stable offset.
    pub log: Range<Offset>,
    /// All records before this offset are older than the time that was asked for.
    pub since: Offset,
    /// The high watermark. An open transaction hides what lies between the end of `log` and this.
    pub written: Offset,
}

/// What a partition has at an offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Read {
    /// Batches as they are stored, and the aborted transactions that have records in them.
    Batches(Bytes, Vec<Aborted>),
    /// The offset is not in the log, which starts here now.
    StartsAt(Offset),
}

/// The topics that a list like `orders,logs-*,-logs-old` names. `*` and `_all` leave internal topics out.
///
/// # Errors
/// The first name without a `*` that no topic has, unless `may_be_missing`.
pub fn select(
    mut topics: Vec<Topic>,
    list: &str,
    may_be_missing: bool,
) -> Result<Vec<Topic>, String> {
    let is_topic = |name: &str| topics.iter().any(|it| it.name.as_str() == name);
    let mut rules = Vec::new();
    for name in list.split(',') {
        let name = if name == "_all" { "*" } else { name };
        // A topic's name may begin with a minus.
        let excluded = name.strip_prefix('-').filter(|_| !is_topic(name));
        if excluded.is_none() && !name.contains('*') && !is_topic(name) && !may_be_missing {
            return Err(name.to_owned());
        }
        rules.push((excluded.unwrap_or(name), excluded.is_none()));
    }
    topics.retain(|topic| {
        let name = topic.name.as_str();
        let names = |pattern: &str| pattern == name || (!topic.is_internal && fits(pattern, name));
        let last = rules.iter().rfind(|(pattern, _)| names(pattern));
        last.is_some_and(|(_, includes)| *includes)
    });
    Ok(topics)
}

/// Whether a name fits a pattern with at least one `*`.
pub(crate) fn fits(pattern: &str, name: &str) -> bool {
    let fitted = || {
        let (first, others) = pattern.split_once('*')?;
        let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
        let inner = name.strip_prefix(first)?.strip_suffix(last)?;
        let mut parts = middle.split('*');
        parts.try_fold(inner, |rest, part| Some(rest.split_once(part)?.1))
    };
    fitted().is_some()
}
