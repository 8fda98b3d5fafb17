//! The records of staged batches that wait on this node for their headers (rule Z6).

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use bytes::Bytes;
use chronik_model::staging::{ObjectId, Reference};
use chronik_model::{TopicPartition, mutant};

use super::line::Lock;

type Table = BTreeMap<Reference, (TopicPartition, Bytes)>;

/// The staging machine fills it. Frontends take from it for the leader, and shards for a follower.
///
/// The bytes bring their reservations along. Those must not end under the lock, as that may wake somebody.
#[derive(Debug, Default)]
pub struct Loaded(Lock<Table>);

impl Loaded {
    /// Adds the records of a batch, without its header.
    pub fn insert(&self, reference: Reference, partition: TopicPartition, records: Bytes) {
        let repeated = self.lock().insert(reference, (partition, records));
        drop(repeated);
    }

    /// Gives records out once, and only for their partition.
    #[must_use]
    pub fn take(&self, reference: Reference, partition: TopicPartition) -> Option<Bytes> {
        let mut table = self.lock();
        let is_own = table.get(&reference)?.0 == partition || mutant!(ReferenceForAnyPartition);
        is_own.then(|| table.remove(&reference))?.map(|it| it.1)
    }

    /// Drops what nobody has taken of an object.
    pub fn forget(&self, object: ObjectId) {
        let [first, last] = [0, u32::MAX].map(|position| Reference { object, position });
        let left = Vec::from_iter(self.lock().extract_if(first..=last, |_, _| true));
        drop(left);
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
