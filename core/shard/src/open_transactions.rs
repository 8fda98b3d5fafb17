//! The open transactions of the partitions that a shard leads, for metrics and for the status.
//!
//! A transaction is late if it has been open for longer than any may be. It probably hangs then: no coordinator will end it.
//! Those of a mirrored log do not count: their markers are still to be copied.

use std::collections::BTreeMap;

use chronik_messages::ClusterView;
use chronik_model::{IntoBTree, Now, ProducerEpoch, ProducerId, TopicName, TopicPartition};
use chronik_status::HangingTransaction;
use chronik_storage::log::PartitionLog;
use chronik_storage::log::transactions::{InTransaction, OpenTransaction};

use super::Shard;
use super::mirror::LedMirror;
use super::replicas::Replicas;

/// What Kafka adds to `transaction.max.timeout.ms` before it calls a transaction late.
const LATE_PADDING_MS: i64 = 300_000;
/// [`Beginnings`] of fewer producers are not looked through for those without an open transaction.
const FEW_PRODUCERS: usize = 64;

/// Sums and maxima over the shards of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionGauges {
    /// Transactions that the coordinators of this node have begun and not finished.
    pub open: u64,
    /// Commits that they have decided since the start.
    pub committed: u64,
    /// Aborts that they have decided since the start.
    pub aborted: u64,
    /// Those of the aborts that a timeout caused.
    pub timed_out: u64,
    /// Led partitions with a late transaction.
    pub late_partitions: u64,
    /// Age of the oldest transaction that is open in a led partition.
    pub oldest_ms: u64,
    /// Offsets between the last stable one and the high watermark, of the led partitions that have any.
    pub unstable: BTreeMap<(TopicName, i32), u64>,
}

/// When the newest transaction of each producer began in a partition, by the wall clock of its leader, in ms.
///
/// The log knows only the timestamps of records, and an application that works off old input writes old ones. They count
/// for transactions that began under an earlier leader.
#[derive(Debug, Default)]
pub(super) struct Beginnings {
    times: BTreeMap<ProducerId, i64>,
    /// How many were left when they were last looked through.
    kept: usize,
}

impl Beginnings {
    fn note(&mut self, log: &PartitionLog, producer_id: ProducerId, wall_ms: i64) {
        if self.times.len() > FEW_PRODUCERS.max(2 * self.kept) {
            let open = log.open_transactions();
            let known = open.filter_map(|it| self.times.remove_entry(&it.producer_id));
            self.times = known.into_btree();
            self.kept = self.times.len();
        }
        self.times.insert(producer_id, wall_ms);
    }

    pub(super) fn of(&self, open: &OpenTransaction) -> i64 {
        let seen = self.times.get(&open.producer_id);
        seen.copied().unwrap_or(open.timestamp_ms)
    }
}

impl Replicas {
    /// A producer is about to write to a partition as a part of a transaction.
    pub(super) fn note_beginning(
        &mut self,
        now: Now,
        partition: TopicPartition,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
    ) {
        let Some(slot) = self.led_slot(partition) else {
            return;
        };
        let found = self.held_log(slot).check_transaction(producer_id, epoch);
        if matches!(found, Ok(InTransaction::First)) {
            let mut beginnings = std::mem::take(&mut self.led_mut(slot).beginnings);
            beginnings.note(self.held_log(slot), producer_id, now.wall_ms);
            self.led_mut(slot).beginnings = beginnings;
        }
    }

    /// The late transactions of the partitions that this shard leads.
    pub(super) fn hanging_transactions(
        &self,
        now: Now,
    ) -> impl Iterator<Item = HangingTransaction> {
        let led = self.all_led();
        let own = led.filter(|(led, _)| !led.has_mirror(LedMirror::is_copy));
        own.flat_map(move |(led, log)| {
            let view = self.view();
            log.open_transactions().filter_map(move |open| {
                let since_ms =
                    Some(led.beginnings.of(&open)).filter(|it| is_late(view, now, *it))?;
                Some(HangingTransaction {
                    topic: view.image.topic(led.partition.topic_id)?.name.to_string(),
                    partition: led.partition.partition.0,
                    producer_id: open.producer_id.0,
                    start_offset: open.first_offset.0,
                    since_ms,
                })
            })
        })
    }
}

impl Shard {
    /// Adds this shard's share to `gauges`.
    pub fn add_transaction_gauges(&self, now: Now, gauges: &mut TransactionGauges) {
        let Some(view) = self.replicas.try_view() else {
            return;
        };
        self.coordinators.add_transactions(gauges);
        for (led, log) in self.replicas.all_led() {
            let (partition, high_watermark) = (led.partition, led.replica.high_watermark());
            let began = log.open_transactions().map(|it| led.beginnings.of(&it));
            if let Some(began_ms) = began.min().filter(|_| !led.has_mirror(LedMirror::is_copy)) {
                let age_ms = now.wall_ms.saturating_sub(began_ms).max(0);
                gauges.oldest_ms = gauges.oldest_ms.max(age_ms.unsigned_abs());
                gauges.late_partitions += u64::from(is_late(view, now, began_ms));
            }
            let lag = high_watermark.since(log.last_stable_offset(high_watermark));
            if lag > 0
                && let Some(topic) = view.image.topic(partition.topic_id)
            {
                let name = (topic.name.clone(), partition.partition.0);
                gauges.unstable.insert(name, lag.unsigned_abs());
            }
        }
    }
}

fn is_late(view: &ClusterView, now: Now, began_ms: i64) -> bool {
    let longest_ms = view.broker.transactions.max_timeout_ms;
    now.wall_ms.saturating_sub(began_ms) > longest_ms.saturating_add(LATE_PADDING_MS)
}
