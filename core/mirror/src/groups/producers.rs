//! The import of the source's transactional ids.

use std::collections::BTreeSet;

use chronik_messages::TRANSACTIONS_TOPIC;
use chronik_model::{ErrorCode, NodeId, ProducerEpoch, ProducerId, mutant};
use chronik_protocol::messages::describe_transactions_response::TransactionState;
use chronik_protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use chronik_protocol::own::handover::{ProducerCopy, Standing};

use super::{AT_ONCE, Scope, fits, here, source};
use crate::runtime::{Cluster, Failure, Handle, Target, join_all};

/// So many of the ids that were left alone are named in the log.
const NAMED: usize = 20;

/// Has this cluster create its coordinators of transactions if there are ids to import. No producer should wait for that.
///
/// # Errors
/// One line that says why they are not there yet.
pub async fn prepare(source: &Cluster, here: &Cluster) -> Result<(), String> {
    let view = here.handle().view();
    if view.image.topic_by_name(TRANSACTIONS_TOPIC).is_some() {
        return Ok(());
    }
    let brokers = source.brokers().await?.into_iter();
    let states = join_all(brokers.map(|it| states_of(source, it))).await;
    if let Some(state) = states.into_iter().flatten().flatten().next() {
        let target = Target::Transaction(state.transactional_id.to_string());
        here.locate(&target).await?;
    }
    Ok(())
}

/// Imports all ids that the mirror may describe. It fails while a transaction of the source includes a topic of the scope.
pub(super) async fn import(
    handle: &Handle,
    source: &Cluster,
    here: &Cluster,
    scope: &Scope,
) -> Result<(), String> {
    let name = &scope.name;
    let read = async {
        let mut states = Vec::new();
        let brokers = source.brokers().await.map_err(|it| it.to_string())?;
        for answer in join_all(brokers.into_iter().map(|it| states_of(source, it))).await {
            match answer {
                Ok(more) => states.extend(more),
                Err(Failure::Unsupported(why)) => handle.warn(format!(
                    "mirror {name}: transactional producers have to be restarted: {why}"
                )),
                Err(failure) => return Err(failure.to_string()),
            }
        }
        Ok(states)
    };
    let states = source::whole(source, TRANSACTIONS_TOPIC, read).await?;
    let topics = scope.names();
    let copies = (states.iter()).filter_map(|state| copy(state, &topics).transpose());
    let copies = copies.collect::<Result<_, _>>()?;
    let mut left = Vec::new();
    for (id, answer) in here::import(handle, here, scope, copies).await {
        left.extend((answer.map_err(|it| it.to_string())? == Standing::Local).then_some(id));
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

async fn states_of(source: &Cluster, broker: NodeId) -> Result<Vec<TransactionState>, Failure> {
    let (target, request) = (Target::Broker(broker), ListTransactionsRequest::default());
    let listed = source.call(&target, &request).await?;
    Failure::check(listed.error_code, "list the source's transactional ids")?;
    let mut states = Vec::new();
    for chunk in listed.transaction_states.chunks(AT_ONCE) {
        let ids = chunk.iter().map(|it| it.transactional_id.clone());
        let request = DescribeTransactionsRequest::default().with_transactional_ids(ids.collect());
        for state in source.call(&target, &request).await?.transaction_states {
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
    use chronik_protocol::messages::describe_transactions_response::TopicData;
    use chronik_protocol::messages::{StrBytes, TopicName, TransactionalId};

    use super::*;

    /// The outcome and the epoch here of an id that has epoch 4 at the source, while "orders" is promoted.
    fn imported(name: &'static str, topic: &'static str) -> Result<(Option<bool>, i16), String> {
        let text = StrBytes::from_static_str;
        let state = TransactionState::default()
            .with_transactional_id(TransactionalId(text("t")))
            .with_transaction_state(text(name))
            .with_producer_epoch(4)
            .with_topics(vec![
                TopicData::default().with_topic(TopicName(text(topic))),
            ]);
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
