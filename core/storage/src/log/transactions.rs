//! The transactions of one partition (KIP-98). All of it follows from the log, on leaders and followers alike.
//!
//! ```text
//!  |-- segments with a list each --|-- aborted ones in memory --|-- open, or marker not committed --|
//!  local_start                 filed_end                last stable offset                      log_end
//! ```
//!
//! A truncation above the high watermark takes back what is in memory. One below it may reopen transactions that are
//! forgotten, so the log is reread from before the longest transaction that it ever had.

mod aborted;
mod checkpoint;
mod ledger;
mod lists;
mod reread;

use chronik_model::batch::{BatchHeader, BatchView, EndTxnMarker, Marker};
use chronik_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, mutant};

pub use self::aborted::{ABORTED_FORMAT_VERSION, AbortedList, AbortedTransaction};
pub use self::checkpoint::TransactionsCheckpoint;
pub use self::ledger::OpenTransaction;
use self::ledger::{Event, Ledger};
pub(crate) use self::lists::Repair;
use self::reread::Reread;
use super::PartitionLog;
use super::producers::{Entry, Expiring, MarkerError, ProducerSummary, SequenceError, Unsequenced};

/// A segment is closed when it has so many abort markers. Its aborted transactions can then leave memory and checkpoints.
pub const MAX_ABORTS_PER_SEGMENT: usize = 16_384;

/// How a transactional batch relates to what its producer has open in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InTransaction {
    /// It continues an open transaction.
    Open,
    /// It would open one. The coordinator has to agree first (KIP-890).
    First,
}

/// The open and the aborted transactions of one log.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// The state at the log end, unless the log is being reread.
    pub(super) ledger: Ledger,
    reread: Option<Reread>,
    /// The segments below need no list, or have one. A start looks at all of them again.
    filed_end: Offset,
    /// Batches up to this leader epoch come from a backup. They are committed, but their markers may be missing.
    restored_epoch: Option<LeaderEpoch>,
    /// Last offset of the newest transactional batch that was placed since the start. Recovery rereads only logs with one.
    pub(super) newest_seen: Option<Offset>,
    /// Counts the times that the state was taken back. A disk operation from before is void.
    pub(crate) cuts: u32,
}

impl Transactions {
    /// Whether the store may have to reread the log, or to write a list.
    #[inline]
    pub(crate) const fn has_work(&self) -> bool {
        self.reread.is_some() || self.ledger.has_aborted()
    }

    /// Whether the batches that were appended in this epoch come from a backup.
    pub(super) fn is_restored(&self, leader_epoch: LeaderEpoch) -> bool {
        Some(leader_epoch) <= self.restored_epoch
    }
}

impl PartitionLog {
    /// End of what `read_committed` consumers may read, if `high_watermark` is that end for the others (rule X1). It is never
    /// below the local start.
    #[must_use]
    #[inline]
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let transactions = &self.transactions;
        let mut end = transactions.ledger.stable_end(high_watermark);
        let if_compacted = mutant!(StableEarlyIfCompacted) && self.config.compact.is_some();
        let after_deletion = mutant!(StableEarlyAfterDeletion) && self.log_start > Offset::ZERO;
        if if_compacted || after_deletion {
            end = transactions
                .ledger
                .stable_end(Offset(i64::MAX))
                .min(high_watermark);
        }
        if let Some(reread) = &transactions.reread {
            end = end.min(reread.at);
        }
        end.max(self.local_start)
    }

    /// False while the store rereads the log. Until then the last stable offset is lower than it has to be, and no transaction
    /// counts as open.
    #[must_use]
    pub const fn knows_transactions(&self) -> bool {
        self.transactions.reread.is_none()
    }

    /// The open transactions, by first offset.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> {
        let open = self.transactions.ledger.open();
        open.filter(|_| self.knows_transactions())
    }

    /// The producers, by id.
    #[must_use]
    pub fn describe_producers(&self) -> Vec<ProducerSummary> {
        self.producers.summaries(|id| self.transaction_start(id))
    }

    /// Decides about a transactional batch, with or without sequences, that a leader is about to append.
    ///
    /// # Errors
    /// The epoch is fenced.
    pub fn check_transaction(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<InTransaction, SequenceError> {
        let continues = self.producers.continues_transaction(producer_id, epoch)?;
        if continues && self.transaction_start(producer_id).is_some() {
            Ok(InTransaction::Open)
        } else {
            Ok(InTransaction::First)
        }
    }

    /// Decides about a marker that a leader is about to append (rule X4).
    ///
    /// # Errors
    /// The producer or the coordinator has a later epoch.
    pub fn check_marker(&self, marker: &Marker) -> Result<(), MarkerError> {
        self.producers.check_marker(marker)
    }

    /// Takes in a transactional batch that was just placed at the end of the log.
    #[inline(never)]
    pub(crate) fn note_transactional(
        &mut self,
        batch: &[u8],
        leader_epoch: LeaderEpoch,
        append_time_ms: Option<i64>,
    ) {
        let batch = BatchView::parse(batch).expect("the caller has checked the batch");
        let event = Event::of(batch.header(), EndTxnMarker::of_batch(&batch));
        let Some(mut event) = event.filter(|_| !self.transactions.is_restored(leader_epoch)) else {
            return;
        };
        event.base_offset = self.log_end - 1 - i64::from(batch.header().last_offset_delta());
        event.timestamp_ms = append_time_ms.unwrap_or(event.timestamp_ms);
        self.remember_unsequenced(batch.header(), &event);
        match &mut self.transactions.reread {
            Some(reread) => reread.backlog.push(event),
            None => self.transactions.ledger.apply(&event),
        }
        let active = self.active().base_offset;
        if self.transactions.ledger.aborted_since(active) >= MAX_ABORTS_PER_SEGMENT {
            self.roll();
        }
        self.settle_transactions();
    }

    /// Forgets producers that have been idle since `before_ms`, unless they have an open transaction (rule P4).
    pub(crate) fn expire_producers(&mut self, now_ms: i64, idle: (Expiring, i64)) {
        let Transactions { ledger, reread, .. } = &self.transactions;
        let is_needed = |id| reread.is_some() || ledger.first_offset_of(id).is_some();
        self.producers.expire(now_ms, idle, is_needed);
        self.producers.settle(self.final_end());
        self.settle_transactions();
    }

    /// The transactions that a start has to find open at a new log start.
    pub(crate) fn transactions_open_at(&self, start: Offset) -> Vec<OpenTransaction> {
        let transactions = &self.transactions;
        let is_known = transactions.reread.as_ref().is_none_or(|it| it.at >= start);
        let open = transactions.ledger.open_at(start);
        open.filter(|_| is_known).collect()
    }

    /// Whether all that is known of transactions lies below the log end.
    pub(crate) fn transactions_lie_below_end(&self) -> bool {
        self.transactions.ledger.lies_below(self.log_end)
    }

    /// First offset of the open transaction of this producer.
    #[must_use]
    pub fn transaction_start(&self, producer_id: ProducerId) -> Option<Offset> {
        let first = self.transactions.ledger.first_offset_of(producer_id);
        first.filter(|_| self.knows_transactions())
    }

    fn settle_transactions(&mut self) {
        let stable_end = self.stable_end();
        let high_watermark = self.high_watermark.unwrap_or(stable_end).min(stable_end);
        let final_end = self.final_end();
        self.transactions.ledger.settle(final_end, high_watermark);
    }

    fn remember_unsequenced(&mut self, header: &BatchHeader, event: &Event) {
        if header.base_sequence() >= 0 {
            return;
        }
        let entry = Entry::Unsequenced(Unsequenced {
            epoch: header.producer_epoch(),
            is_marker: event.marker.is_some(),
            coordinator_epoch: event.marker.map_or(-1, |it| it.coordinator_epoch),
            last_offset: event.base_offset + i64::from(header.last_offset_delta()),
            timestamp_ms: event.timestamp_ms,
        });
        self.producers
            .remember(event.producer_id, entry, self.final_end());
    }
}
