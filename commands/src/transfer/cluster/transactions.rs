//! Open transactions, as their partitions and their coordinators know them (KIP-664).

use chronik_client::calls::{self, ProducerState};
use chronik_client::{ClientResult, OrRefused, Target, check};
use chronik_mirror::check::OpenTransaction;
use chronik_model::PartitionIndex;

use super::Cluster;
use super::logs::Named;

impl Cluster {
    /// Those that were open before and after the coordinators were asked: one that ends in between has lost its coordinator too.
    pub(crate) fn open_transactions(
        &mut self,
        named: Named<'_>,
    ) -> ClientResult<Vec<OpenTransaction>> {
        self.with_retries(Some(named.0), |it| {
            let before = it.open_producers(named)?;
            if before.is_empty() {
                return Ok(Vec::new());
            }
            let coordinated =
                it.coordinated(named, before.iter().map(|it| it.producer_id.0).collect())?;
            let mut open = it.open_producers(named)?;
            open.retain(|now| {
                before
                    .iter()
                    .any(|it| it.current_txn_start_offset == now.current_txn_start_offset)
            });
            let open = open.iter().map(|it| OpenTransaction {
                start_offset: it.current_txn_start_offset,
                last_ms: it.last_timestamp,
                is_coordinated: coordinated.contains(&it.producer_id.0),
            });
            Ok(open.collect())
        })
    }

    fn open_producers(&mut self, (topic, index): Named<'_>) -> ClientResult<Vec<ProducerState>> {
        let call = calls::describe_producers(&[(topic.clone(), PartitionIndex(index))]);
        let mut producers = self.call_leader((topic, index), &call, "read their producers")?;
        producers.retain(|it| it.current_txn_start_offset >= 0);
        Ok(producers)
    }

    /// Those of the producers whose transaction has this partition, as far as the client may describe their ids.
    fn coordinated(
        &mut self,
        (topic, index): Named<'_>,
        producers: Vec<i64>,
    ) -> ClientResult<Vec<i64>> {
        let list = calls::list_transactions(&producers);
        let mut found = Vec::new();
        for node in self.client.nodes()? {
            let listed = self.client.call(Target::Broker(node), &list)?;
            let ids = listed.or_refused("list the transactions")?;
            if ids.is_empty() {
                continue;
            }
            let call = calls::describe_transactions(&ids);
            for state in self.client.call(Target::Broker(node), &call)? {
                check(state.error_code, None, "describe a transaction")?;
                let mut topics = state
                    .topics
                    .iter()
                    .filter(|it| it.topic.as_str() == topic.as_str());
                found.extend(
                    topics
                        .any(|it| it.partitions.contains(&index))
                        .then_some(state.producer_id.0),
                );
            }
        }
        Ok(found)
    }
}
