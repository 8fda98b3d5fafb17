//! Transactions, as their partitions and their coordinators know them (KIP-664).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_admin::transactions;
use chronik_client::calls::PartitionName;
use chronik_client::{
    ClientError, ClientResult, IfMissing, InFlight, LATEST, LogMark, OrRefused, Target, Topic,
    calls, check,
};
use chronik_mirror::check::OpenTransaction;
use chronik_model::codec::field::Field;
use chronik_model::{ErrorCode, Form, IntoBTree, LeaderEpoch, NodeId};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::handover::{HandoverRequest, HandoverResponse, HandoverStep};

use super::{Cluster, TRANSACTIONS_TOPIC, transactions_topic};

/// Most partitions of one DescribeProducers. Each may have many producers.
const PARTITIONS_AT_ONCE: usize = 100;

/// How far `__transaction_state` is. It has no partitions if it does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionLog {
    leaders: Vec<(NodeId, LeaderEpoch)>,
    /// The high watermarks.
    ends: Vec<i64>,
}

impl Cluster {
    /// [`transactions::open`], by topic and index.
    pub(crate) fn open_transactions(
        &mut self,
        names: &[PartitionName],
    ) -> ClientResult<BTreeMap<(String, i32), Vec<OpenTransaction>>> {
        let open = self.with_retries(None, |it| transactions::open(&mut it.client, names))?;
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (producer, id) in open {
            let open = producer.start_offset.map(|start_offset| OpenTransaction {
                start_offset,
                last_ms: producer.last_ms,
                is_coordinated: id.is_some(),
            });
            all.entry((producer.topic, producer.partition))
                .or_default()
                .extend(open);
        }
        Ok(all)
    }

    /// It is asked once only, of the leaders that `told` names if that has the topic.
    pub fn transaction_log(&mut self, told: &[Topic]) -> ClientResult<TransactionLog> {
        let what = "read the ends of __transaction_state";
        let known = told
            .iter()
            .filter(|it| it.name.as_str() == TRANSACTIONS_TOPIC);
        let mut topics = Vec::from_iter(known.cloned());
        if topics.is_empty() {
            let call = calls::metadata(Some(&[transactions_topic()]), IfMissing::Fail);
            topics = self.client.ask_any(&call)?.topics;
        }
        topics.retain(|it| it.error_code != ErrorCode::UnknownTopicOrPartition.code());
        (topics.iter()).try_for_each(|it| check(it.error_code, None, what))?;
        let ends = self.offsets(&topics, LogMark::uncommitted(LATEST), false);
        let ends: Result<_, String> = ends.into_iter().flatten().collect();
        let partitions = topics.iter().flat_map(|it| &it.partitions);
        Ok(TransactionLog {
            leaders: Vec::from_iter(
                partitions.filter_map(|it| Some((it.leader?, it.leader_epoch))),
            ),
            ends: ends.map_err(|why| ClientError::cannot(what, why))?,
        })
    }

    /// A transactional id whose commit has not reached all of its partitions, as the leaders of `log` tell. Brokers before
    /// Kafka 3.0 tell none.
    pub fn unfinished_commit(&mut self, log: &TransactionLog) -> ClientResult<Option<String>> {
        let nodes: BTreeSet<_> = log.leaders.iter().map(|it| it.0).into_btree();
        let list = |node| {
            (
                Target::Broker(node),
                calls::list_transactions(&[], &["PrepareCommit"]),
            )
        };
        let lists = Vec::from_iter(nodes.into_iter().map(list));
        for listed in self.client.call_all(&lists, InFlight::READS) {
            let ids = match listed {
                Err(ClientError::Unsupported { .. }) => continue,
                listed => listed?.or_refused("list the transactions")?,
            };
            if let Some(id) = ids.into_iter().next() {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Whether there may be transactional ids that the client is not shown.
    pub fn hides_transactional_ids(&mut self) -> ClientResult<bool> {
        let has_none = |it: &mut Self| it.transaction_log(&[]).is_ok_and(|log| log.ends.is_empty());
        Ok(!self.may_describe_transactions()? && !has_none(self))
    }

    /// Whether the client may describe any transactional id. Brokers list no others.
    fn may_describe_transactions(&mut self) -> ClientResult<bool> {
        let call = calls::describe_transactions(&["chronik-backup-0".to_owned()]);
        let denied = ErrorCode::TransactionalIdAuthorizationFailed.code();
        match self.with_retries(None, |it| it.client.call(Target::Any, &call)) {
            Err(ClientError::Unsupported { .. }) => Ok(true),
            states => Ok(states?.iter().all(|it| it.error_code != denied)),
        }
    }

    /// Whether a transaction may have written to one of these topics: all but a clear "no" of their leaders.
    pub fn may_have_transactions(&mut self, topics: &[Topic]) -> bool {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for topic in topics {
            for partition in &topic.partitions {
                let name = (topic.name.clone(), partition.index);
                if let Some(leader) = partition.leader {
                    by_leader.entry(leader).or_default().push(name);
                }
            }
        }
        let is_plain =
            |it: &calls::ProducerState| it.coordinator_epoch < 0 && it.current_txn_start_offset < 0;
        let mut chunks = (by_leader.iter())
            .flat_map(|(leader, all)| all.chunks(PARTITIONS_AT_ONCE).map(|it| (*leader, it)));
        !chunks.all(|(leader, names)| {
            let call = calls::describe_producers(names);
            let told = self.client.call(Target::Broker(leader), &call);
            let told = told.unwrap_or_default();
            let producers_of = |name| told.get(name)?.as_ref().ok();
            let mut producers = names.iter().map(producers_of);
            producers.all(|it| it.is_some_and(|all| all.iter().all(is_plain)))
        })
    }

    /// Asks all transaction coordinators to let producers wait for `duration`, or no longer if that is zero. It is asked once only.
    pub fn pause_transactions(&mut self, duration: Duration) -> ClientResult<()> {
        let what = "pause transactions";
        let needed = Some(Form::Field("transaction pause").level());
        if self.level < needed {
            self.level = self.client.call(Target::Any, &calls::feature_level())?;
        }
        if self.level < needed {
            let why = "only Chronik can, from feature version 4 on";
            return Err(ClientError::cannot(what, why));
        }
        let duration_ms = duration.as_millis().try_into().unwrap_or(i32::MAX);
        let request = HandoverRequest {
            mirror: String::new(),
            step: HandoverStep::Pause { duration_ms },
        };
        let request = OwnRequest::<{ ApiKey::Handover.code() }>(request.encode());
        self.client.nodes()?;
        for (_, answer) in self.call_brokers(|| request.clone()) {
            let answer = HandoverResponse::decode(&answer?.0);
            if let Some(code) = answer.map_err(|why| ClientError::cannot(what, why))?.error {
                let advice = "that needs Alter on the cluster";
                let advice = (code == ErrorCode::ClusterAuthorizationFailed).then_some(advice);
                return Err(ClientError::refused(what, code.code(), advice));
            }
        }
        Ok(())
    }
}
