//! The import of the source's transactional ids.

use std::collections::BTreeSet;

use chronik_client_core::calls::{self, TransactionState};
use chronik_executor::join_all;
use chronik_messages::TRANSACTIONS_TOPIC;
use chronik_model::{ErrorCode, NodeId, ProducerEpoch, ProducerId, mutant};
use chronik_protocol::own::handover::{ProducerCopy, Standing};

use super::{AT_ONCE, Scope, fits, here, source};
use crate::runtime::{Cluster, Failure, Handle, Target};

/// So many of the ids that were left alone are named in the log.
const NAMED: usize = 20;

/// Lists the ids of each broker, describes the first ones, and returns one if there is any.
pub(super) async fn first_id(source: &Cluster) -> Result<Option<String>, Failure> {
    let mut first = None;
    for broker in source.nodes().await? {
        match states_of(source, broker, AT_ONCE).await {
            Ok(states) => {
                first = first.or_else(|| Some(states.first()?.transactional_id.to_string()))
            }
            Err(Failure::Unsupported(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(first)
}

/// Imports all ids that the mirror may describe. It fails while a transaction of the source includes a topic of the scope.
pub(super) async fn import(
    handle: &Handle,
    source: &Cluster,
    here: &Cluster,
    scope: &Scope,
) -> Result<(), Failure> {
    let name = &scope.name;
    let read = async {
        let mut states = Vec::new();
        let brokers = source.nodes().await?;
        for answer in join_all(
            brokers
                .into_iter()
                .map(|it| states_of(source, it, usize::MAX)),
        )
        .await
        {
            match answer {
                Ok(more) => states.extend(more),
                Err(Failure::Unsupported(why)) => handle.warn(format!(
                    "mirror {name}: transactional producers have to be restarted: {why}"
                )),
                Err(failure) => return Err(failure),
            }
        }
        Ok(states)
    };
    let states = source::whole(source, TRANSACTIONS_TOPIC, read).await?;
    let topics = scope.names();
    let copies = (states.iter()).filter_map(|state| copy(state, &topics).transpose());
    let copies = copies.collect::<Result<_, _>>();
    let copies = copies.map_err(|why| Failure::Refused(ErrorCode::ConcurrentTransactions, why))?;
    let mut left = Vec::new();
    for (id, answer) in here::import(handle, here, scope, copies).await {
        left.extend((answer? == Standing::Local).then_some(id));
    }
    if !left.is_empty() {
        let count = left.len();
        left.truncate(NAMED);
        handle.warn(format!(
            "mirror {name}: {count} transactional ids were not imported, as they or their producer ids are in use here: {left:?}"
        ));
    }
    Ok(())
}

/// Of the `most` ids that a broker lists first.
async fn states_of(
    source: &Cluster,
    broker: NodeId,
    most: usize,
) -> Result<Vec<TransactionState>, Failure> {
    let target = Target::Broker(broker);
    let ids = source.call(&target, &calls::list_transactions(&[])).await?;
    let what = "list the source's transactional ids";
    let mut ids = ids.map_err(|it| Failure::refused(it.code, what))?;
    ids.truncate(most);
    let mut states = Vec::new();
    for call in ids.chunks(AT_ONCE).map(calls::describe_transactions) {
        for state in source.call(&target, &call).await? {
            if state.error_code != ErrorCode::TransactionalIdNotFound.code() {
                let what = format!("describe {:?}", state.transactional_id.as_str());
                Failure::check(state.error_code, what)?;
                states.push(state);
            }
        }
    }
    Ok(states)
}

/// What the id is here; `None` for one that is about to go.
fn copy(state: &TransactionState, topics: &BTreeSet<&str>) -> Result<Option<ProducerCopy>, String> {
    let (id, name) = (
        state.transactional_id.as_str(),
        state.transaction_state.as_str(),
    );
    let is_open = name == "Ongoing" || name.starts_with("Prepare");
    let mut own = state.topics.iter().map(|it| it.topic.as_str());
    if let Some(topic) =
        own.find(|it| is_open && topics.contains(it) && !mutant!(PromotedInTransaction))
    {
        return Err(format!(
            "the transaction of {id:?} is still open in {topic} at the source"
        ));
    }
    let (committed, fenced) = match name {
        "Dead" => return Ok(None),
        "Empty" => (None, 0),
        "PrepareCommit" | "CompleteCommit" => (Some(true), 0),
        "PrepareAbort" | "CompleteAbort" => (Some(false), 0),
        // It counts as timed out. With its epoch, the producer could commit the second half of the transaction here.
        _ => (Some(false), i16::from(!mutant!(OpenTransactionImported))),
    };
    let is_valid =
        !id.is_empty() && fits(id) && state.producer_id.0 >= 0 && state.producer_epoch >= 0;
    Ok(is_valid.then(|| ProducerCopy {
        transactional_id: id.to_owned(),
        producer_id: ProducerId(state.producer_id.0),
        epoch: ProducerEpoch(state.producer_epoch.saturating_add(fenced)),
        timeout_ms: state.transaction_timeout_ms,
        committed,
        started_ms: state.transaction_start_time_ms,
    }))
}

#[cfg(test)]
mod tests {
    use chronik_model::killed_by;

    use super::*;

    /// The outcome and the epoch here of an id that has epoch 4 at the source, while "orders" is promoted.
    fn imported(name: &'static str, topic: &'static str) -> Result<(Option<bool>, i16), String> {
        let mut state = TransactionState::default()
            .with_transaction_state(name.into())
            .with_producer_epoch(4)
            .with_topics(vec![Default::default()]);
        (state.transactional_id.0, state.topics[0].topic.0) = ("t".into(), topic.into());
        let copy = copy(&state, &["orders"].into())?.unwrap();
        Ok((copy.committed, copy.epoch.0))
    }

    #[test]
    fn an_open_transaction_holds_a_promotion_up_or_counts_as_timed_out() {
        for open in ["Ongoing", "PrepareCommit", "PrepareAbort"] {
            assert!(imported(open, "orders").is_err(), "{open}");
        }
        assert_eq!(imported("Ongoing", "other"), Ok((Some(false), 5)));
        assert_eq!(imported("PrepareCommit", "other"), Ok((Some(true), 4)));
        assert_eq!(imported("CompleteAbort", "orders"), Ok((Some(false), 4)));
        assert_eq!(imported("Empty", "orders"), Ok((None, 4)));
    }
    killed_by!(
        OpenTransactionImported,
        an_open_transaction_holds_a_promotion_up_or_counts_as_timed_out
    );
}
