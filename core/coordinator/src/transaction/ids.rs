//! The transactional ids of one partition. Flink leaves a million idle ones, so those have a small form.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use chronik_model::usage::{Usage, text_bytes, tree_bytes};
use chronik_model::{ProducerEpoch, ProducerId};

use super::state::{Producer, Transaction, TxnPartition, TxnState};

/// So many ids tell whose all of them are.
const SAMPLES: usize = 64;
/// What the timer of an open transaction takes.
const TIMER_BYTES: usize = 96;

/// Values by transactional id.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TransactionalIds {
    by_id: BTreeMap<Arc<str>, Stored>,
    /// What they take outside the nodes of the map.
    outside_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Stored {
    /// A [`Transaction`] without partitions, and with one producer id.
    Small {
        state: TxnState,
        id: ProducerId,
        epoch: ProducerEpoch,
        last_epoch: Option<ProducerEpoch>,
        timeout_ms: i32,
        started_ms: i64,
        updated_ms: i64,
        version: i8,
        is_imported: bool,
    },
    Whole(Box<Transaction>),
}

const _: () = assert!(size_of::<Stored>() <= 40);

impl TransactionalIds {
    pub(super) fn get(&self, id: &str) -> Option<Cow<'_, Transaction>> {
        self.by_id.get(id).map(Stored::value)
    }

    /// The ids behind `after`, or all, in order.
    pub(super) fn iter<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, Cow<'a, Transaction>)> + use<'a> {
        let ids = (self.by_id).range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        ids.map(|(id, stored)| (id, stored.value()))
    }

    /// Stores or removes a value. Returns the state before.
    pub(super) fn set(&mut self, id: &Arc<str>, value: Option<Transaction>) -> Option<TxnState> {
        let before = match value.map(Stored::of) {
            Some(stored) => {
                self.outside_bytes += stored.outside_bytes(id);
                self.by_id.insert(Arc::clone(id), stored)?
            }
            None => self.by_id.remove(id)?,
        };
        self.outside_bytes -= before.outside_bytes(id);
        Some(before.value().state)
    }

    pub(super) fn add_usage(&self, usage: &mut Usage) {
        let count = self.by_id.len();
        let map_bytes = tree_bytes::<(Arc<str>, Stored)>(count);
        usage.add(count, map_bytes + self.outside_bytes);
        let step = count / SAMPLES + 1;
        for (id, stored) in self.by_id.iter().step_by(step) {
            usage.attribute(
                &usage.pattern_of(id),
                step * (map_bytes / count + stored.outside_bytes(id)),
            );
        }
    }
}

impl Stored {
    fn of(value: Transaction) -> Self {
        match value {
            Transaction {
                state,
                producer: Producer { id, epoch },
                last_epoch,
                previous_id: None,
                next_id: None,
                timeout_ms,
                ref partitions,
                started_ms,
                updated_ms,
                version,
                is_imported,
            } if partitions.is_empty() => Self::Small {
                state,
                id,
                epoch,
                last_epoch,
                timeout_ms,
                started_ms,
                updated_ms,
                version,
                is_imported,
            },
            _ => Self::Whole(Box::new(value)),
        }
    }

    fn value(&self) -> Cow<'_, Transaction> {
        match *self {
            Self::Small {
                state,
                id,
                epoch,
                last_epoch,
                timeout_ms,
                started_ms,
                updated_ms,
                version,
                is_imported,
            } => Cow::Owned(Transaction {
                state,
                producer: Producer { id, epoch },
                last_epoch,
                previous_id: None,
                next_id: None,
                timeout_ms,
                partitions: BTreeSet::new(),
                started_ms,
                updated_ms,
                version,
                is_imported,
            }),
            Self::Whole(ref value) => Cow::Borrowed(value),
        }
    }

    fn outside_bytes(&self, id: &str) -> usize {
        let Self::Whole(value) = self else {
            return text_bytes(id);
        };
        let partitions = tree_bytes::<TxnPartition>(value.partitions.len());
        text_bytes(id) + size_of::<Transaction>() + TIMER_BYTES + partitions
    }
}
