//! Whether transactions end.

use std::time::Duration;

use crate::family::{Family, counter, gauge, gauges};

pub(super) const TRANSACTIONS: &[Family] = &[
    gauge(
        "chronik_transactions_open",
        "Transactions that the coordinators of this node have begun and not finished",
        |s| s.store.transactions.open,
    ),
    counter(
        "chronik_transactions_committed_total",
        "Transactions committed by the coordinators of this node",
        |s| s.store.transactions.committed,
    ),
    counter(
        "chronik_transactions_aborted_total",
        "Transactions aborted by the coordinators of this node, for any reason",
        |s| s.store.transactions.aborted,
    ),
    counter(
        "chronik_transactions_timed_out_total",
        "Transactions aborted because the producer's transaction.timeout.ms had passed",
        |s| s.store.transactions.timed_out,
    ),
    gauges(
        "chronik_transaction_oldest_seconds",
        "Age of the oldest transaction that is open in a partition that this node leads",
        &[],
        |s, out| {
            let age = Duration::from_millis(s.store.transactions.oldest_ms);
            out.put(&[], age.as_secs_f64());
        },
    ),
    gauge(
        "chronik_partitions_with_late_transactions",
        "Partitions that this node leads with a transaction older than transaction.max.timeout.ms and 5 minutes",
        |s| s.store.transactions.late_partitions,
    )
    .also(&["kafka_server_replicamanager_partitionswithlatetransactionscount"]),
    gauges(
        "chronik_partition_unstable_offsets",
        "Offsets below the high watermark that read_committed consumers can not read yet; only of leaders that have any",
        &["topic", "partition"],
        |s, out| {
            for ((topic, partition), offsets) in &s.store.transactions.unstable {
                out.put(&[topic.as_str().into(), (*partition).into()], *offsets);
            }
        },
    )
    .also(&["kafka_cluster_partition_laststableoffsetlag"]),
];
