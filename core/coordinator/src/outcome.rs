//! What the coordinator wants done.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::{ProducerEpoch, ProducerId};

/// The request that a reply belongs to, chosen by the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Waiter(pub u64);

/// One record of a coordinator's topic, in Kafka's own key and value formats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Key, version first.
    pub key: Bytes,
    /// Value; none removes what the key stands for.
    pub value: Option<Bytes>,
}

/// Records to append as one batch, in order and already replayed into the coordinator that made
/// them; and replies that may leave once the records of whom they speak of, these included, are safe.
#[derive(Debug)]
pub struct Outcome<R> {
    /// To be appended.
    pub records: Vec<Record>,
    /// Set if the records belong to the transaction of this producer.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// Of whom the records are: groups, or transactional ids. Some may be named more than once.
    pub subjects: Vec<Arc<str>>,
    /// To be sent after that.
    pub replies: Vec<(Waiter, R)>,
}

impl<R> Default for Outcome<R> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            producer: None,
            subjects: Vec::new(),
            replies: Vec::new(),
        }
    }
}

impl<R> Outcome<R> {
    /// Emits a record of `subject`.
    pub fn emit(&mut self, subject: &Arc<str>, record: Record) {
        self.records.push(record);
        if self.subjects.last() != Some(subject) {
            self.subjects.push(Arc::clone(subject));
        }
    }
}
