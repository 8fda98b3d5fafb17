//! Open transactions, as their partitions and their coordinators know them (KIP-664).

use chronik_admin::transactions;
use chronik_client::ClientResult;
use chronik_mirror::check::OpenTransaction;
use chronik_model::PartitionIndex;

use super::Cluster;
use super::logs::Named;

impl Cluster {
    /// See [`transactions::open`].
    pub(crate) fn open_transactions(
        &mut self,
        named: Named<'_>,
    ) -> ClientResult<Vec<OpenTransaction>> {
        self.with_retries(Some(named.0), |it| {
            let partition = (named.0.clone(), PartitionIndex(named.1));
            let open = transactions::open(&mut it.client, &[partition])?;
            let open = open.iter().filter_map(|(producer, id)| {
                Some(OpenTransaction {
                    start_offset: producer.start_offset?,
                    last_ms: producer.last_ms,
                    is_coordinated: id.is_some(),
                })
            });
            Ok(open.collect())
        })
    }
}
