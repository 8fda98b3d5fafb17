//! The search index of this node's replicas. One thread builds it, and one answers the Search requests from it.
//! `chronik_search::index` makes the decisions; here are the files, the threads, and what other threads see of them.

mod files;
mod indexer;
mod jobs;
mod logs;
mod lookups;
mod pace;
mod schemas;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use chronik_http::Node;
use chronik_metrics::IndexSample;
use chronik_model::TopicPartition;
use chronik_node::Ticket;
use chronik_runtime::sync::lock;
use chronik_search::index::{Question, Shelf, Slice};

pub(crate) use indexer::Indexer;
pub(crate) use lookups::{answer_lookups, ask};

/// Questions that wait for their turn. Further ones are put off.
const MAX_QUESTIONS: usize = 64;
/// Damaged slices that wait for the indexer. Further ones are found again by a later question.
const MAX_DAMAGED: usize = 4_096;

/// The side of both threads that others see.
#[derive(Debug)]
pub(crate) struct Indexes {
    node: Arc<dyn Node>,
    /// Only the indexer changes them.
    logs: Mutex<BTreeMap<TopicPartition, Arc<LogIndex>>>,
    mail: Mutex<Mail>,
    mailed: Condvar,
    questions: Mutex<VecDeque<(Ticket, Vec<u8>)>>,
    asked: Condvar,
}

/// The index of one log.
#[derive(Debug, Clone)]
struct LogIndex {
    /// See [`logs::HeldLog::name`].
    of: Arc<str>,
    folder: Arc<Path>,
    shelf: Shelf,
}

/// What waits for the indexer.
#[derive(Debug, Default)]
struct Mail {
    has_news: bool,
    damaged: Vec<(TopicPartition, Slice)>,
    /// A search has disputed a fact of these.
    disputed: BTreeSet<TopicPartition>,
}

impl Indexes {
    pub(crate) fn new(node: &Arc<dyn Node>) -> Self {
        Self {
            node: Arc::clone(node),
            logs: Mutex::default(),
            mail: Mutex::default(),
            mailed: Condvar::new(),
            questions: Mutex::default(),
            asked: Condvar::new(),
        }
    }

    /// Has the indexer look at topics and logs.
    pub(crate) fn wake(&self) {
        lock(&self.mail).has_news = true;
        self.mailed.notify_one();
    }

    /// `false` if too many wait.
    fn queue_question(&self, ticket: Ticket, body: &[u8]) -> bool {
        let body = if body.len() > Question::MAX_BYTES {
            &[]
        } else {
            body
        };
        let mut questions = lock(&self.questions);
        let has_room = questions.len() < MAX_QUESTIONS;
        if has_room {
            questions.push_back((ticket, body.to_vec()));
            self.asked.notify_one();
        }
        has_room
    }

    fn next_question(&self) -> (Ticket, Vec<u8>) {
        let waited = self
            .asked
            .wait_while(lock(&self.questions), |it| it.is_empty());
        let next = waited.unwrap_or_else(PoisonError::into_inner).pop_front();
        next.expect("the wait ends with a question")
    }

    fn await_news(&self) {
        drop(self.mailed.wait_while(lock(&self.mail), |it| !it.has_news));
    }

    fn report_damage(&self, partition: TopicPartition, slices: Vec<Slice>) {
        let mut mail = lock(&self.mail);
        let room = MAX_DAMAGED - mail.damaged.len();
        mail.damaged
            .extend(slices.into_iter().take(room).map(|it| (partition, it)));
        drop(mail);
        self.wake();
    }

    fn report_dispute(&self, partition: TopicPartition) {
        lock(&self.mail).disputed.insert(partition);
        self.wake();
    }

    fn index_of(&self, partition: TopicPartition) -> Option<Arc<LogIndex>> {
        lock(&self.logs).get(&partition).cloned()
    }
}

/// Looks at the logs as they are now, so a record counts as soon as it is committed.
pub(crate) fn sample(indexes: &Indexes) -> IndexSample {
    let mut sample = IndexSample::default();
    let view = indexes.node.view();
    for partition in view
        .iter()
        .flat_map(|view| logs::indexed(&*indexes.node, view))
    {
        let index = indexes.index_of(partition);
        let slices = index.iter().flat_map(|it| it.shelf.slices());
        sample.file_bytes += slices.map(Slice::file_bytes).sum::<u64>();
        let unindexed = logs::with_log(&*indexes.node, partition, |log| {
            let shelf = index.and_then(|index| log.valid_part(&index));
            shelf.unwrap_or_default().unindexed_bytes(log)
        });
        sample.unindexed_bytes += unindexed.unwrap_or(0);
    }
    sample
}
