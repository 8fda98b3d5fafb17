//! The transactions that a broker's logs remember, against a replay of their batches.

use std::collections::BTreeMap;

use chronik_model::batch::batches;
use chronik_node::Shard;
use chronik_storage::log::PartitionLog;

use super::{Host, State};
use crate::checker::{Replay, Rule, Violation};
use crate::world::Stage;

impl Host {
    /// Judges every log whose batches can be read now.
    pub(crate) fn audit_transactions(&self, stage: &mut Stage) {
        let (State::Up(node), Some(_)) = (&self.state, self.setup.transactions) else {
            return;
        };
        let stores = node.shards.iter().map(Shard::store);
        let logs = stores.flat_map(|store| store.slots().filter_map(|slot| store.log(slot)));
        for log in logs.filter(|log| self.can_replay(log)) {
            stage.count("transactions-logs-replayed");
            let verdict = self.audit(log).map_err(|what| {
                let what = format!("{} of broker {} {what}", log.directory, self.id.0);
                Violation::new(Rule::TransactionState, stage.now, what)
            });
            stage.judge(verdict);
        }
    }

    fn can_replay(&self, log: &PartitionLog) -> bool {
        let has_transactions = ["/txn-", "/__consumer_offsets"];
        has_transactions.iter().any(|it| log.directory.contains(it))
            && log.failed.is_none()
            && log.knows_transactions()
            && log.cuts.is_empty()
            // Batches on their way to the journal can not be read.
            && log.tail_end() == log.log_end
    }

    fn audit(&self, log: &PartitionLog) -> Result<(), String> {
        // Each transaction in the bucket is decided, though its marker may lie behind it.
        let start = log.log_start.max(log.local_start);
        let stored = self.stored(&format!("{}/", log.directory), start.0);
        let on_disk = batches(&stored).map_while(Result::ok);
        let on_disk = on_disk.filter(|it| it.header().base_offset() < log.tail_start());
        let in_memory = log.in_memory().flat_map(|run| run.batches());
        // While compaction replaces segments, two files may have the same batch.
        let all: BTreeMap<_, _> = on_disk
            .chain(in_memory.map(|(_, batch)| batch))
            .filter(|batch| batch.header().last_offset() >= start)
            .map(|batch| (batch.header().base_offset(), batch))
            .collect();
        let own = log.open_transactions();
        let own = own.map(|it| (it.producer_id.0, it.first_offset.0));
        let (replay, own) = (Replay::of(all.into_values()), own.collect());
        if log.config.is_tiered {
            replay.compare_ended(&own)?;
        }
        replay.compare(start.0, &own)
    }
}
