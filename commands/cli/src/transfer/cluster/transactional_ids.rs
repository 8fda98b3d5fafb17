//! All transactional ids of a cluster: a backup reads them, and a restore brings them back.

use std::collections::BTreeMap;

use chronik_client::calls::{self, CoordinatorKind, TransactionState};
use chronik_client::{ClientError, ClientResult, IfMissing, InFlight, OrRefused, Target, check};
use chronik_mirror::transactions::copy_of;
use chronik_model::batch::partition_for_group;
use chronik_model::codec::field::Field;
use chronik_model::{ErrorCode, LeaderEpoch, NodeId};
use chronik_protocol::ApiKey;
use chronik_protocol::own::handover::{
    HandoverRequest, HandoverResponse, HandoverStep, ProducerCopy, Standing, Warrant,
};
use chronik_protocol::own::{OwnRequest, OwnResponse};

use super::{Cluster, transactions_topic};

/// Ids in one request. Producers of the same shard wait while a coordinator goes through them.
const IDS_AT_ONCE: usize = 1_000;
const LIST: &str = "list the transactional ids";
const RESTORE: &str = "restore the transactional ids";

impl Cluster {
    /// Asks each broker for all its ids, as a promotion and a backup do. `false` if one is too old for that.
    pub(crate) fn try_transactional_ids(&mut self) -> ClientResult<bool> {
        self.with_retries(None, |it| {
            it.client.nodes()?;
            Ok(it.ids_by_node()?.values().all(Option::is_some))
        })
    }

    /// Every id that the client may describe. Brokers before Kafka 3.0 tell none.
    ///
    /// A broker says nothing of ids without a coordinator. So the list counts only if the coordinators stayed the same.
    pub fn transactional_ids(&mut self) -> ClientResult<Vec<ProducerCopy>> {
        self.with_retries(None, |it| {
            let (before, mut describes) = (it.transaction_coordinators(LIST)?, Vec::new());
            for (node, ids) in it.ids_by_node()? {
                for some in ids.unwrap_or_default().chunks(IDS_AT_ONCE) {
                    let describe = calls::describe_transactions(some).map(copies_of);
                    describes.push((Target::Broker(node), describe));
                }
            }
            let mut all = Vec::new();
            for copies in it.client.call_all(&describes, InFlight::READS) {
                all.extend(copies??);
            }
            match before == it.transaction_coordinators(LIST)? {
                true => Ok(all),
                false => Err(ClientError::cannot(LIST, "their coordinators keep moving")),
            }
        })
    }

    /// Hands ids to their coordinators. Returns how many were taken: one that the cluster uses stays as it is.
    pub fn restore_transactional_ids(&mut self, copies: &[ProducerCopy]) -> ClientResult<usize> {
        let Some(first) = copies.first() else {
            return Ok(0);
        };
        // A cluster that can not take them gets no coordinators.
        self.with_retries(None, |it| {
            taken(&it.client.call(Target::Any, &handover(&[]))?)
        })?;
        let create = calls::find_coordinator(CoordinatorKind::Transaction, &first.transactional_id);
        self.with_retries(None, |it| {
            it.client.ask_any(&create)?.or_refused(RESTORE)?;
            let leaders = it.transaction_coordinators(RESTORE)?;
            let mut by_node = BTreeMap::<_, Vec<_>>::new();
            for copy in copies {
                let index = partition_for_group(&copy.transactional_id, leaders.len().max(1));
                let leader = usize::try_from(index.0).ok().and_then(|it| leaders.get(it));
                let hidden = || {
                    ClientError::cannot(RESTORE, "the cluster does not show __transaction_state")
                };
                by_node
                    .entry(leader.ok_or_else(hidden)?.0)
                    .or_default()
                    .push(copy.clone());
            }
            let chunks = (by_node.iter())
                .flat_map(|(node, all)| all.chunks(IDS_AT_ONCE).map(|it| (*node, it)));
            let calls = chunks.map(|(node, some)| (Target::Broker(node), handover(some)));
            let answers = it.client.call_all(&Vec::from_iter(calls), InFlight::READS);
            answers.into_iter().map(|answer| taken(&answer?)).sum()
        })
    }

    /// By partition of `__transaction_state`. There are none if it does not exist, or the client may not see it.
    fn transaction_coordinators(&mut self, what: &str) -> ClientResult<Vec<(NodeId, LeaderEpoch)>> {
        let call = calls::metadata(Some(&[transactions_topic()]), IfMissing::Fail);
        let metadata = self.client.ask_any(&call)?;
        self.client.note_brokers(metadata.brokers);
        let partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
        let leaders: Option<_> = partitions
            .map(|it| Some((it.leader?, it.leader_epoch)))
            .collect();
        leaders.ok_or_else(|| ClientError::cannot(what, "some have no coordinator"))
    }

    /// `None` from a broker that is too old.
    fn ids_by_node(&mut self) -> ClientResult<BTreeMap<NodeId, Option<Vec<String>>>> {
        let mut all = BTreeMap::new();
        for (node, listed) in self.call_brokers(|| calls::list_transactions(&[], &[])) {
            let ids = match listed {
                Err(ClientError::Unsupported { .. }) => None,
                listed => Some(listed?.or_refused(LIST)?),
            };
            all.insert(node, ids);
        }
        Ok(all)
    }
}

fn copies_of(mut states: Vec<TransactionState>) -> ClientResult<Vec<ProducerCopy>> {
    states.retain(|it| it.error_code != ErrorCode::TransactionalIdNotFound.code());
    (states.iter()).try_for_each(|it| check(it.error_code, None, LIST))?;
    Ok(states.iter().filter_map(copy_of).collect())
}

fn handover(copies: &[ProducerCopy]) -> OwnRequest<{ ApiKey::Handover.code() }> {
    let request = HandoverRequest {
        mirror: String::new(),
        step: HandoverStep::Producers {
            writer: Warrant {
                version: 0,
                replaces: false,
            },
            producers: copies.to_vec(),
        },
    };
    OwnRequest(request.encode())
}

/// How many ids a coordinator has taken.
fn taken(response: &OwnResponse) -> ClientResult<usize> {
    let answer = HandoverResponse::decode(&response.0);
    let answer = answer.map_err(|error| ClientError::cannot(RESTORE, error))?;
    let standings = answer.entries.iter().map(|it| it.standing);
    let Some(code) = answer
        .error
        .or_else(|| standings.clone().find_map(Result::err))
    else {
        return Ok(standings.filter(|it| *it == Ok(Standing::Held)).count());
    };
    Err(ClientError::refused(RESTORE, code.code(), None))
}
