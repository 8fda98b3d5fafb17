//! Transactions that have been open for longer than any may be.

use serde::{Deserialize, Serialize};

use crate::status::{Node, NodeStatus};

/// A report names at most so many, so that its size has a limit.
pub const MOST_HANGING: usize = 100;

/// A transaction that has been open in a partition for `transaction.max.timeout.ms` and five minutes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HangingTransaction {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Whose it is.
    pub producer_id: i64,
    /// Its first offset. `read_committed` consumers get no further.
    pub start_offset: i64,
    /// When it began, in ms since 1970.
    pub since_ms: i64,
}

/// A [`HangingTransaction`] with what ends it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hanging {
    /// The leader of the partition.
    pub node: Node,
    /// The transaction.
    #[serde(flatten)]
    pub transaction: HangingTransaction,
    /// The command that aborts it.
    pub abort: String,
}

/// Those of all nodes, oldest first.
pub(crate) fn of(nodes: &[NodeStatus]) -> Vec<Hanging> {
    let mut all = Vec::new();
    for node in nodes {
        let address = node.address.as_deref().unwrap_or("HOST:PORT");
        let reported = node.report.iter().flat_map(|it| &it.shards.hanging);
        all.extend(reported.map(|it| Hanging {
            node: node.id,
            transaction: it.clone(),
            abort: format!(
                "chronik --brokers {address} transaction abort --topic {} --partition {} --start-offset {}",
                it.topic, it.partition, it.start_offset
            ),
        }));
    }
    all.sort_by_key(|it| it.transaction.since_ms);
    all
}
