//! Transactional ids that a mirror brings from its source, so that their producers go on and fenced ones stay fenced.
//!
//! A restore brings them too, so that a sink such as Flink's can repeat its last commit. But their producers must begin anew: the
//! backup may lack the first half of a transaction that one of them is in.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::{ErrorCode, ProducerEpoch};

use super::decide::Decision;
use super::response::TxnResponse;
use super::state::{Producer, RAISING, Transaction, TxnState};
use crate::topics::Topics;
use crate::warrant::Warrant;

/// The timeout of a restored id. It opens no transaction until InitProducerId sets another.
pub(super) const RESTORED_TIMEOUT_MS: i32 = 0;

/// A transactional id as another cluster has it, between two transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportProducer {
    /// Whose.
    pub transactional_id: Arc<str>,
    /// The mirror that asks; `None` for a restore.
    pub warrant: Option<Warrant>,
    /// Who has it.
    pub producer: Producer,
    /// How long each of its transactions may be open.
    pub timeout_ms: i32,
    /// Whether its last transaction was committed; `None` if it has had none since InitProducerId.
    pub committed: Option<bool>,
    /// When that transaction began, in ms since the Unix epoch.
    pub started_ms: i64,
}

impl ImportProducer {
    /// The answer, if the id is not imported.
    pub(super) fn refusal(
        &self,
        stored: Option<&Transaction>,
        topics: &dyn Topics,
    ) -> Option<TxnResponse> {
        if let Some(Err(error)) = self.warrant.as_ref().map(|it| it.check(topics)) {
            return Some(TxnResponse::Refused(error));
        }
        let Producer { id, epoch } = self.producer;
        if id.0 < 0 || epoch.0 < 0 {
            return Some(TxnResponse::Refused(ErrorCode::InvalidRequest));
        }
        // Two producers with one id would end each other's transactions.
        let is_taken =
            topics.may_be_own_producer(id) && stored.is_none_or(|it| it.producer.id != id);
        let stays = is_taken || stored.is_some_and(|stored| !self.replaces(stored));
        stays.then_some(TxnResponse::Imported(false))
    }

    /// What is stored if nothing refuses it.
    pub(super) fn decide(&self, now_ms: i64) -> Decision {
        let epoch = self.producer.epoch;
        let next = Transaction {
            state: match self.committed {
                None => TxnState::Empty,
                Some(true) => TxnState::CompleteCommit,
                Some(false) => TxnState::CompleteAbort,
            },
            producer: self.producer,
            // Under protocol 2, a producer that has missed the answer to its EndTxn asks here with the epoch before.
            last_epoch: (self.committed.is_some() && epoch.0 > 0)
                .then(|| ProducerEpoch(epoch.0 - 1)),
            previous_id: None,
            next_id: None,
            timeout_ms: (self.warrant.as_ref()).map_or(RESTORED_TIMEOUT_MS, |_| self.timeout_ms),
            partitions: BTreeSet::new(),
            started_ms: self.committed.map_or(-1, |_| self.started_ms),
            updated_ms: now_ms,
            version: self.committed.map_or(0, |_| RAISING),
            is_imported: true,
        };
        (Some(next), TxnResponse::Imported(true))
    }

    /// Whether the source knows better than this coordinator.
    fn replaces(&self, stored: &Transaction) -> bool {
        let is_later = if stored.producer.id == self.producer.id {
            stored.producer.epoch < self.producer.epoch
        } else {
            self.warrant.as_ref().is_some_and(|it| it.replaces)
                && stored.updated_ms < self.started_ms
        };
        // A backup may be older than what a mirror has brought.
        let is_as_new = self.warrant.is_some() || stored.timeout_ms == RESTORED_TIMEOUT_MS;
        !stored.state.is_open() && ((stored.is_imported && is_as_new) || is_later)
    }
}
