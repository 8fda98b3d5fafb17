//! The import of the source's transactional ids.
//!
//! A source can have millions, of which few are in use. So a promotion imports the idle ones before the fence, and learns from the
//! source's `__transaction_state` which have changed since. Producers wait only for those, and for the most recently used ones.
//!
//! An id that is in use does not come early. If the promotion then failed, its producer would later get an epoch here that is
//! below the one in the mirrored logs.

mod changes;
pub(crate) mod ongoing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client_core::calls::{self, TransactionState};
use chronik_client_core::{Answer, Backoff, Call};
use chronik_executor::join_all;
use chronik_messages::TRANSACTIONS_TOPIC;
use chronik_model::{ErrorCode, IntoBTree, NodeId, ProducerEpoch, ProducerId, mutant};
use chronik_protocol::own::handover::{ProducerCopy, Standing, Warrant};

use self::changes::Changes;
use crate::groups::{AT_ONCE, fits, here, source};
use crate::runtime::{Cluster, Failure, Target};

/// Transactional ids, each behind the broker of the source that coordinates it. Those of a broker are neighbours.
type Located = Vec<(NodeId, String)>;

/// The ways to both clusters for one step of a promotion.
pub(crate) struct Import<'a> {
    pub(crate) source: &'a Cluster,
    pub(crate) here: &'a Cluster,
    /// The mirror's name.
    pub(crate) mirror: &'a str,
}

/// The source's ids before the fence.
pub(crate) struct Listing {
    ids: Located,
    /// From before the list was made; or why the mirror can not tell what changes.
    changes: Result<Changes, Failure>,
}

/// What is left to import once the idle ids are here.
#[derive(Debug, Clone)]
pub(crate) struct Rest {
    ids: BTreeSet<String>,
    changes: Changes,
}

/// The ids that this cluster has not taken.
#[derive(Default)]
struct InUse {
    count: usize,
    named: Vec<String>,
}

/// What an id of another cluster is here; `None` for one that is about to go.
#[must_use]
pub fn copy_of(state: &TransactionState) -> Option<ProducerCopy> {
    let (committed, fenced) = match state.transaction_state.as_str() {
        "Dead" => return None,
        "Empty" => (None, 0),
        "PrepareCommit" | "CompleteCommit" => (Some(true), 0),
        "PrepareAbort" | "CompleteAbort" => (Some(false), 0),
        // It counts as timed out. With its epoch, the producer could commit the second half of the transaction here.
        _ => (Some(false), i16::from(!mutant!(OpenTransactionImported))),
    };
    let id = state.transactional_id.as_str();
    let is_valid =
        !id.is_empty() && fits(id) && state.producer_id.0 >= 0 && state.producer_epoch >= 0;
    is_valid.then(|| ProducerCopy {
        transactional_id: id.to_owned(),
        producer_id: ProducerId(state.producer_id.0),
        epoch: ProducerEpoch(state.producer_epoch.saturating_add(fenced)),
        timeout_ms: state.transaction_timeout_ms,
        committed,
        started_ms: state.transaction_start_time_ms,
    })
}

impl Import<'_> {
    /// Asks what [`Self::finish`] will ask, so that no producer waits for a promotion that can not end. Unless it `is_trial`,
    /// this cluster creates its coordinators if there are ids.
    pub(crate) async fn prepare(&self, is_trial: bool) -> Result<Listing, Failure> {
        let mut changes = Changes::from_now(self.source).await;
        let (mut ids, _) = self.list().await?;
        // An election at this moment must not leave all ids for the time behind the fence.
        if ids.len() > RECENT_IDS && changes.is_err() {
            changes = self
                .with_retries(async || Changes::from_now(self.source).await)
                .await;
            if changes.is_ok() {
                (ids, _) = self.list().await?;
            }
        }
        for of_broker in ids.chunk_by(|a, b| a.0 == b.0) {
            describe(self.source, &of_broker[..of_broker.len().min(AT_ONCE)]).await?;
        }
        if let Some((_, id)) = ids.first().filter(|_| !is_trial) {
            self.here.locate(&Target::Transaction(id.clone())).await?;
        }
        // Only a Fetch shows whether the mirror may read the log.
        if let Ok(known) = &changes
            && ids.len() > RECENT_IDS
            && let Err(failure) = self.read(&mut known.clone(), &mut BTreeSet::new()).await
        {
            changes = Err(failure);
        }
        Ok(Listing { ids, changes })
    }

    /// Imports the idle ids. It returns `None`, and imports nothing, if they are few or the mirror can not tell what changes.
    ///
    /// `warrant` must return `None` once the promotion has gone on. `progress` gets a line for the operator.
    pub(crate) async fn ahead(
        &self,
        Listing { ids, changes }: Listing,
        warrant: impl Fn() -> Option<Warrant>,
        progress: impl Fn(String),
    ) -> Result<Option<Rest>, Failure> {
        let Some(mut changes) = changes.ok().filter(|_| ids.len() > RECENT_IDS) else {
            return Ok(None);
        };
        let (mut later, mut recent, mut in_use) =
            (BTreeSet::new(), BTreeMap::new(), InUse::default());
        for (number, piece) in ids.chunks(PIECE_IDS).enumerate() {
            let (done, all) = (number * PIECE_IDS, ids.len());
            progress(format!(
                "{done} of {all} transactional ids are copied before the fence"
            ));
            let mut idle = Vec::new();
            let states = self.with_retries(async || {
                // This also finds the coordinators that have moved.
                changes.read(self.source, &mut later).await?;
                describe(
                    self.source,
                    &changes.locate(piece.iter().map(|it| it.1.clone())),
                )
                .await
            });
            for state in states.await? {
                if is_open(&state) {
                    later.insert(state.transactional_id.to_string());
                } else if let Some(copy) = copy_of(&state) {
                    recent.insert((copy.started_ms, copy.transactional_id.clone()), copy);
                }
                if recent.len() > RECENT_IDS {
                    idle.extend(recent.pop_first().map(|it| it.1));
                }
            }
            // New coordinators load, and each line of progress gives the mirror a new version.
            let over = || Failure::Lost("the order has changed".to_owned());
            let store = async || {
                self.store(warrant().ok_or_else(over)?, &mut idle, &mut in_use)
                    .await
            };
            self.with_retries(store).await?;
        }
        self.warn(&in_use);
        assert!(
            recent.len() <= RECENT_IDS,
            "few idle ids wait for the fence"
        );
        let ids = recent.into_keys().map(|it| it.1).chain(later).into_btree();
        Ok(Some(Rest { ids, changes }))
    }

    /// Imports the `rest`, or else all ids that the mirror may describe. It fails while a transaction of the source includes one
    /// of the topics, and may be repeated.
    pub(crate) async fn finish(
        &self,
        rest: Option<Rest>,
        warrant: Warrant,
        topics: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        let mut in_use = InUse::default();
        for piece in self.left(rest).await?.chunks(PIECE_IDS) {
            let states = describe(self.source, piece).await?;
            states.iter().try_for_each(|it| check_ended(it, topics))?;
            let mut copies = states.iter().filter_map(copy_of).collect();
            self.store(warrant, &mut copies, &mut in_use).await?;
        }
        self.warn(&in_use);
        Ok(())
    }

    async fn left(&self, rest: Option<Rest>) -> Result<Located, Failure> {
        let (handle, name) = (self.here.handle(), self.mirror);
        if let Some(Rest {
            mut ids,
            mut changes,
        }) = rest
        {
            match self.read(&mut changes, &mut ids).await {
                Ok(()) => return Ok(changes.locate(ids)),
                Err(why) => handle.warn(format!(
                    "mirror {name}: all transactional ids are copied again: {why}"
                )),
            }
        }
        let (ids, too_old) = self.list().await?;
        if let Some(why) = too_old {
            handle.warn(format!(
                "mirror {name}: transactional producers have to be restarted: {why}"
            ));
        }
        Ok(ids)
    }

    async fn read(&self, changes: &mut Changes, ids: &mut BTreeSet<String>) -> Result<(), Failure> {
        self.with_retries(async || changes.read(self.source, ids).await)
            .await
    }

    /// Outlasts an election in either cluster. To begin anew would take minutes.
    async fn with_retries<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let handle = self.here.handle();
        let mut backoff = Backoff::until(handle.now().mono + RETRY_TIME);
        loop {
            match Box::pin(attempt()).await {
                Err(failure) if !failure.is_final() => {
                    let pause = backoff.next_pause(handle.now().mono, handle.random());
                    handle.sleep(pause.ok_or(failure)?).await;
                }
                result => return result,
            }
        }
    }

    async fn list(&self) -> Result<(Located, Option<String>), Failure> {
        let call = calls::list_transactions(&[], &[]);
        source::whole(self.source, TRANSACTIONS_TOPIC, list(self.source, &call)).await
    }

    /// After an error, `copies` has those that are still to be stored.
    async fn store(
        &self,
        warrant: Warrant,
        copies: &mut Vec<ProducerCopy>,
        in_use: &mut InUse,
    ) -> Result<(), Failure> {
        let owners = Box::pin(self.owners(copies)).await?;
        let is_taken = |it: &mut ProducerCopy| {
            let owner = owners.get(&it.producer_id.0);
            owner.is_some_and(|owner| *owner != it.transactional_id)
        };
        for taken in copies.extract_if(.., is_taken) {
            in_use.count += 1;
            in_use.named.push(taken.transactional_id);
        }
        let answers = here::import(self.here, self.mirror, warrant, copies.clone()).await;
        copies.retain(|it| answers.get(&it.transactional_id).is_none_or(Result::is_err));
        for (id, answer) in &answers {
            if matches!(answer, Ok(Standing::Local)) {
                in_use.count += 1;
                in_use.named.push(id.clone());
            }
        }
        in_use.named.truncate(NAMED_IDS);
        answers.into_values().try_for_each(|it| it.map(drop))
    }

    /// The transactional ids of this cluster that have the producer ids of these copies. Every Kafka counts those from 0, and two
    /// producers with one id would end each other's transactions. A coordinator knows only its own ids.
    async fn owners(&self, copies: &[ProducerCopy]) -> Result<BTreeMap<i64, String>, Failure> {
        let has_other_source = self.here.handle().view().image.topics().any(|it| {
            let mirrored = it.mirrored.as_ref();
            it.restore.is_some() || mirrored.is_some_and(|it| *it.mirror != *self.mirror)
        });
        if copies.is_empty() || !has_other_source {
            return Ok(BTreeMap::new());
        }
        let producers = Vec::from_iter(copies.iter().map(|it| it.producer_id.0));
        let call = calls::list_transactions(&producers, &[]);
        let (ids, _) = source::whole(self.here, TRANSACTIONS_TOPIC, list(self.here, &call)).await?;
        let states = describe(self.here, &ids).await?.into_iter();
        let owners = states.map(|it| (it.producer_id.0, it.transactional_id.to_string()));
        Ok(owners.into_btree())
    }

    fn warn(&self, InUse { count, named }: &InUse) {
        if *count > 0 {
            self.here.handle().warn(format!(
                "mirror {}: {count} transactional ids were not imported, as they or their producer ids are in use here: {named:?}",
                self.mirror
            ));
        }
    }
}

impl Listing {
    /// A line for the report, if producers will wait for many ids.
    pub(crate) fn note(&self) -> Option<String> {
        let count = self.ids.len();
        let why = self.changes.as_ref().err().filter(|_| count > RECENT_IDS)?;
        Some(format!(
            "producers wait while all {count} transactional ids are copied. To copy them before the fence, the mirror needs Read on {TRANSACTIONS_TOPIC} at the source ({why})"
        ))
    }
}

/// What all brokers list, and what is said of one that is too old for that.
async fn list(
    source: &Cluster,
    call: &impl Call<Answer = Answer<Vec<String>>>,
) -> Result<(Located, Option<String>), Failure> {
    let ask = async |broker| (broker, source.call(&Target::Broker(broker), call).await);
    let (mut all, mut too_old) = (Located::new(), None);
    for (broker, answer) in join_all(source.nodes().await?.into_iter().map(ask)).await {
        match answer {
            Ok(Ok(ids)) => all.extend(ids.into_iter().map(|id| (broker, id))),
            Ok(Err(it)) => {
                return Err(Failure::refused(
                    it.code,
                    "list the source's transactional ids",
                ));
            }
            Err(Failure::Unsupported(why)) => too_old = Some(why),
            Err(failure) => return Err(failure),
        }
    }
    Ok((all, too_old))
}

/// It leaves out the ids that a list would lack: those that have expired, and those that the mirror may not describe.
async fn describe(
    source: &Cluster,
    ids: &[(NodeId, String)],
) -> Result<Vec<TransactionState>, Failure> {
    use ErrorCode::{TransactionalIdAuthorizationFailed, TransactionalIdNotFound};
    let unlisted =
        [TransactionalIdNotFound, TransactionalIdAuthorizationFailed].map(ErrorCode::code);
    let chunks = ids
        .chunk_by(|a, b| a.0 == b.0)
        .flat_map(|it| it.chunks(AT_ONCE));
    let calls = chunks.map(async |chunk| {
        let call =
            calls::describe_transactions(&Vec::from_iter(chunk.iter().map(|it| it.1.clone())));
        source.call(&Target::Broker(chunk[0].0), &call).await
    });
    let mut states = Vec::new();
    for answer in join_all(calls).await {
        states.extend(
            answer?
                .into_iter()
                .filter(|it| !unlisted.contains(&it.error_code)),
        );
    }
    for state in &states {
        let id = state.transactional_id.as_str();
        Failure::check(state.error_code, format_args!("describe {id:?}"))?;
    }
    Ok(states)
}

fn is_open(state: &TransactionState) -> bool {
    let name = state.transaction_state.as_str();
    name == "Ongoing" || name.starts_with("Prepare")
}

/// One of these topics in which the transaction is open.
fn open_in<'a>(state: &TransactionState, topics: &'a BTreeSet<String>) -> Option<&'a String> {
    let found = state
        .topics
        .iter()
        .find_map(|it| topics.get(it.topic.as_str()));
    found.filter(|_| is_open(state))
}

fn check_ended(state: &TransactionState, topics: &BTreeSet<String>) -> Result<(), Failure> {
    let Some(topic) = open_in(state, topics).filter(|_| !mutant!(PromotedInTransaction)) else {
        return Ok(());
    };
    let id = state.transactional_id.as_str();
    let why = format!("the transaction of {id:?} is still open in {topic} at the source");
    Err(Failure::Refused(ErrorCode::ConcurrentTransactions, why))
}

/// So many ids, the most recently used ones, are imported only behind the fence.
const RECENT_IDS: usize = 1_000;
/// Ids whose states are in memory at once.
const PIECE_IDS: usize = 4_000;
/// So many of the ids that were left alone are named in the log.
const NAMED_IDS: usize = 20;
/// How long one step of the import is repeated. That is longer than a request may take.
const RETRY_TIME: Duration = Duration::from_secs(20);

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
        check_ended(&state, &["orders".to_owned()].into())?;
        let copy = copy_of(&state).unwrap();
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
