//! The search index of this node's replicas. One thread builds it, and one answers the Search requests from it.
//! `chronik_search::index` makes the decisions; here are the files, the threads, and what other threads see of them.

mod files;
mod indexer;
mod jobs;
mod logs;
mod lookups;
mod pace;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use chronik_metrics::IndexSample;
use chronik_model::TopicPartition;
use chronik_node::Ticket;
use chronik_runtime::sync::lock;
use chronik_search::index::{Question, Shelf, Slice};

use crate::hub::Hub;
pub(crate) use indexer::Indexer;
pub(crate) use lookups::{answer_lookups, ask};

/// Questions that wait for their turn. Further ones are put off.
const MAX_QUESTIONS: usize = 64;
/// Damaged slices that wait for the indexer. Further ones are found again by a later question.
const MAX_DAMAGED: usize = 4_096;

/// The side of both threads that others see.
#[derive(Debug, Default)]
pub(crate) struct IndexHandle {
    /// Only the indexer changes them.
    indexes: Mutex<BTreeMap<TopicPartition, Arc<LogIndex>>>,
    mail: Mutex<Mail>,
    mailed: Condvar,
    /// The indexer wants to hear of the next step of a shard.
    is_watching: AtomicBool,
    /// Bytes that were written to segments.
    written_bytes: AtomicU64,
    questions: Mutex<VecDeque<(Ticket, Vec<u8>)>>,
    asked: Condvar,
}

/// The index of one log.
#[derive(Debug, Clone)]
struct LogIndex {
    /// The directory of the log, which tells it from another one of its partition.
    of: Arc<str>,
    folder: Arc<Path>,
    shelf: Shelf,
}

/// What waits for the indexer.
#[derive(Debug, Default)]
struct Mail {
    has_news: bool,
    damaged: Vec<(TopicPartition, Slice)>,
}

impl IndexHandle {
    /// A shard was stepped, so a log may have changed.
    #[inline]
    pub(crate) fn note_step(&self) {
        if self.is_watching.load(Ordering::Relaxed)
            && self.is_watching.swap(false, Ordering::Relaxed)
        {
            self.wake();
        }
    }

    /// So many bytes go to segments. Lazy logs write without the journal.
    pub(crate) fn note_writes(&self, bytes: u64) {
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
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

    fn index_of(&self, partition: TopicPartition) -> Option<Arc<LogIndex>> {
        lock(&self.indexes).get(&partition).cloned()
    }
}

/// Looks at the logs as they are now, so a record counts as soon as it is committed.
pub(crate) fn sample(hub: &Hub) -> IndexSample {
    let mut sample = IndexSample::default();
    let view = hub.view();
    for partition in view.iter().flat_map(|view| logs::indexed(hub, view)) {
        let index = hub.search.index_of(partition);
        let slices = index.iter().flat_map(|it| it.shelf.slices());
        sample.file_bytes += slices.map(Slice::file_bytes).sum::<u64>();
        let unindexed = logs::with_log(hub, partition, |log| {
            let shelf = index.and_then(|index| log.valid_part(&index));
            shelf.unwrap_or_default().unindexed_bytes(log)
        });
        sample.unindexed_bytes += unindexed.unwrap_or(0);
    }
    sample
}
