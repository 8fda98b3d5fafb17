//! Open transactions, as their partitions and their coordinators know them (KIP-664).

use chronik_client::{ClientError, ClientResult, Target, check, wire_name};
use chronik_mirror::check::OpenTransaction;
use chronik_protocol::messages::describe_producers_request::TopicRequest;
use chronik_protocol::messages::describe_producers_response::ProducerState;
use chronik_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest, ProducerId,
};

use super::Cluster;
use super::logs::Named;

impl Cluster {
    /// Those that were open before and after the coordinators were asked: one that ends in between has lost its coordinator too.
    pub(crate) fn open_transactions(
        &mut self,
        named: Named<'_>,
    ) -> ClientResult<Vec<OpenTransaction>> {
        self.patiently(Some(named.0), |it| {
            let before = it.open_producers(named)?;
            if before.is_empty() {
                return Ok(Vec::new());
            }
            let coordinated =
                it.coordinated(named, before.iter().map(|it| it.producer_id).collect())?;
            let mut open = it.open_producers(named)?;
            open.retain(|now| {
                before
                    .iter()
                    .any(|it| it.current_txn_start_offset == now.current_txn_start_offset)
            });
            let open = open.iter().map(|it| OpenTransaction {
                start_offset: it.current_txn_start_offset,
                last_ms: it.last_timestamp,
                is_coordinated: coordinated.contains(&it.producer_id),
            });
            Ok(open.collect())
        })
    }

    /// Asks each broker for all its transactional ids, as a promotion does. That needs none from a broker that is too old.
    pub(crate) fn try_transactional_ids(&mut self) -> ClientResult<()> {
        let request = ListTransactionsRequest::default();
        self.patiently(None, |it| {
            let mut nodes = it.client.nodes()?.into_iter();
            nodes.try_for_each(
                |node| match it.client.call(Target::Broker(node), &request) {
                    Err(ClientError::Unsupported { .. }) => Ok(()),
                    listed => check(listed?.error_code, None, "list the transactional ids"),
                },
            )
        })
    }

    fn open_producers(&mut self, (topic, index): Named<'_>) -> ClientResult<Vec<ProducerState>> {
        const WHAT: &str = "read their producers";
        let wanted = TopicRequest::default()
            .with_name(wire_name(topic))
            .with_partition_indexes(vec![index]);
        let request = DescribeProducersRequest::default().with_topics(vec![wanted]);
        let leader = self.leader((topic, index))?;
        let topics = self.client.call(leader, &request)?.topics;
        let found = topics.into_iter().flat_map(|it| it.partitions).next();
        let mut found =
            found.ok_or_else(|| ClientError::cannot(WHAT, "a leader leaves them out"))?;
        check(found.error_code, None, WHAT)?;
        found
            .active_producers
            .retain(|it| it.current_txn_start_offset >= 0);
        Ok(found.active_producers)
    }

    /// Those of the producers whose transaction has this partition, as far as the client may describe their ids.
    fn coordinated(
        &mut self,
        (topic, index): Named<'_>,
        producers: Vec<ProducerId>,
    ) -> ClientResult<Vec<ProducerId>> {
        let list = ListTransactionsRequest::default().with_producer_id_filters(producers);
        let mut found = Vec::new();
        for node in self.client.nodes()? {
            let listed = self.client.call(Target::Broker(node), &list)?;
            check(listed.error_code, None, "list the transactions")?;
            let ids = listed
                .transaction_states
                .into_iter()
                .map(|it| it.transactional_id);
            let request =
                DescribeTransactionsRequest::default().with_transactional_ids(ids.collect());
            if request.transactional_ids.is_empty() {
                continue;
            }
            for state in self
                .client
                .call(Target::Broker(node), &request)?
                .transaction_states
            {
                check(state.error_code, None, "describe a transaction")?;
                let mut topics = state
                    .topics
                    .iter()
                    .filter(|it| it.topic.as_str() == topic.as_str());
                found.extend(
                    topics
                        .any(|it| it.partitions.contains(&index))
                        .then_some(state.producer_id),
                );
            }
        }
        Ok(found)
    }
}
