//! What a request makes of one transactional id. Nothing here changes the coordinator.

use std::collections::BTreeSet;
use std::ops::Range;

use chronik_model::{ErrorCode, ProducerEpoch, ProducerId, mutant};

use super::import::RESTORED_TIMEOUT_MS;
use super::request::{AddPartitions, EndTxn, InitProducer, Joining};
use super::response::TxnResponse;
use super::state::{LAST_EPOCH, Producer, RAISING, Transaction, TxnState};

/// What to store, if anything, and what to answer.
pub(super) type Decision = (Option<Transaction>, TxnResponse);

/// Why a request is not decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hindrance {
    Refused(ErrorCode),
    /// The markers of the last transaction are not all written.
    Finishing,
    /// It needs a new producer id, and there is none.
    NoProducerId,
}

/// What a decision depends on beside the stored value.
#[derive(Debug)]
pub(super) struct Decider<'a> {
    pub(super) now_ms: i64,
    /// The cluster's `transaction.version`.
    pub(super) level: i8,
    /// Of a transactional id that is new.
    pub(super) first_epoch: ProducerEpoch,
    /// Producer ids that nobody has had.
    pub(super) ids: &'a mut Range<i64>,
}

const FENCED: Hindrance = Hindrance::Refused(ErrorCode::ProducerFenced);
const NOT_ITS_ID: Hindrance = Hindrance::Refused(ErrorCode::InvalidProducerIdMapping);
const WRONG_STATE: Hindrance = Hindrance::Refused(ErrorCode::InvalidTxnState);

impl Decider<'_> {
    pub(super) fn init(
        &mut self,
        stored: Option<&Transaction>,
        request: &InitProducer,
    ) -> Result<Decision, Hindrance> {
        let Some(stored) = stored else {
            // A producer whose transactional id has expired may name anything.
            let producer = Producer {
                id: self.new_id()?,
                epoch: self.first_epoch,
            };
            return Ok(self.begin(request, producer, None));
        };
        if stored.state.is_finishing() {
            return Err(Hindrance::Finishing);
        }
        let is_ongoing = stored.state == TxnState::Ongoing;
        let other = request.expected.filter(|it| *it != stored.producer);
        // Whoever has missed the present epoch has not opened a transaction with it.
        // An import only guesses the epoch before: whoever has it may have been fenced.
        if other.is_some_and(|other| is_ongoing || stored.is_imported || !stored.is_before(other)) {
            return Err(FENCED);
        }
        if is_ongoing {
            let mut aborted = self.fence(stored)?;
            if let Some(own) = request.expected {
                // It asks again with the same epoch, and must not have fenced itself.
                aborted.last_epoch = Some(own.epoch);
            }
            let again = TxnResponse::Refused(ErrorCode::ConcurrentTransactions);
            return Ok((Some(aborted), again));
        }
        let producer = if other.is_some() && stored.producer.epoch <= LAST_EPOCH {
            stored.producer
        } else if is_used_up(stored) {
            Producer::first(self.new_id()?)
        } else {
            stored.producer.raised()
        };
        Ok(self.begin(request, producer, request.expected))
    }

    pub(super) fn add(
        &self,
        stored: Option<&Transaction>,
        request: &AddPartitions,
    ) -> Result<Decision, Hindrance> {
        let stored = stored.filter(|it| it.timeout_ms != RESTORED_TIMEOUT_MS);
        let stored = stored.ok_or(NOT_ITS_ID)?;
        check_owner(stored.owner(), request.producer)?;
        if stored.state.is_finishing() {
            return Err(Hindrance::Finishing);
        }
        let code_of = |partition| {
            if request.joining != Joining::Verify || stored.partitions.contains(partition) {
                ErrorCode::None
            } else {
                ErrorCode::TransactionAbortable
            }
        };
        let response = TxnResponse::Added(request.partitions.iter().map(code_of).collect());
        let is_ongoing = stored.state == TxnState::Ongoing;
        let has_all = (request.partitions.iter()).all(|it| stored.partitions.contains(it));
        if request.joining == Joining::Verify || (is_ongoing && has_all) {
            return Ok((None, response));
        }
        let mut next = stored.clone();
        next.partitions.extend(request.partitions.iter().cloned());
        if std::mem::take(&mut next.is_imported) {
            next.last_epoch = None;
        }
        next.state = TxnState::Ongoing;
        next.updated_ms = self.now_ms;
        next.version = version(request.joining == Joining::ByPartition);
        if !is_ongoing {
            next.started_ms = self.now_ms;
        }
        Ok((Some(next), response))
    }

    /// A Prepare state is judged like the Complete state that follows it. Its producer has the next epoch already, and may abort with it.
    pub(super) fn end(
        &mut self,
        stored: Option<&Transaction>,
        request: &EndTxn,
    ) -> Result<Decision, Hindrance> {
        let stored = stored.ok_or(NOT_ITS_ID)?;
        let is_retry = judge_end(stored, request)?;
        if stored.state.is_finishing() && is_retry {
            // If it waited, it could come behind the start of the next transaction, and end that.
            return Err(Hindrance::Refused(ErrorCode::ConcurrentTransactions));
        }
        if stored.state.is_finishing() {
            return Err(Hindrance::Finishing);
        }
        if is_retry {
            return Ok((None, TxnResponse::Producer(stored.producer)));
        }
        let mut next = self.prepare(stored, request.commit, version(request.raises_epoch))?;
        if stored.state != TxnState::Ongoing {
            next.started_ms = self.now_ms;
        }
        let response = TxnResponse::Producer(next.owner());
        Ok((Some(next), response))
    }

    /// Aborts an open transaction against its producer's will. The markers have a higher epoch under both protocols.
    pub(super) fn fence(&mut self, stored: &Transaction) -> Result<Transaction, Hindrance> {
        assert_eq!(stored.state, TxnState::Ongoing, "a decision never changes");
        let mut next = self.prepare(stored, false, version(self.level >= RAISING))?;
        if next.version != RAISING {
            next.producer = stored.producer.raised();
            (next.last_epoch, next.previous_id) = (None, None);
        }
        Ok(next)
    }

    fn prepare(
        &mut self,
        stored: &Transaction,
        commit: bool,
        version: i8,
    ) -> Result<Transaction, Hindrance> {
        assert!(!stored.state.is_finishing(), "a decision never changes");
        let mut next = Transaction {
            state: if commit {
                TxnState::PrepareCommit
            } else {
                TxnState::PrepareAbort
            },
            updated_ms: self.now_ms,
            version,
            is_imported: false,
            ..stored.clone()
        };
        if version == RAISING {
            next.next_id = is_used_up(stored).then(|| self.new_id()).transpose()?;
            next.producer = stored.producer.raised();
            (next.last_epoch, next.previous_id) = (Some(stored.producer.epoch), None);
        }
        Ok(next)
    }

    /// `before`: what a retry of this request would name.
    fn begin(
        &self,
        request: &InitProducer,
        producer: Producer,
        before: Option<Producer>,
    ) -> Decision {
        let next = Transaction {
            state: TxnState::Empty,
            producer,
            last_epoch: before.map(|it| it.epoch),
            previous_id: before.map(|it| it.id).filter(|id| *id != producer.id),
            next_id: None,
            timeout_ms: request.timeout_ms,
            partitions: BTreeSet::new(),
            started_ms: -1,
            updated_ms: self.now_ms,
            version: 0,
            is_imported: false,
        };
        (Some(next), TxnResponse::Producer(producer))
    }

    fn new_id(&mut self) -> Result<ProducerId, Hindrance> {
        let id = self.ids.next().ok_or(Hindrance::NoProducerId)?;
        Ok(ProducerId(id))
    }
}

/// Whether an EndTxn repeats the last decision, or else makes a new one.
fn judge_end(stored: &Transaction, request: &EndTxn) -> Result<bool, Hindrance> {
    let is_ongoing = stored.state == TxnState::Ongoing;
    let as_retry = || {
        let is_same = stored.state.decision() == Some(request.commit);
        // The move has outlasted the transaction's timeout. Kafka Streams recovers only if it hears that it is fenced.
        let error = if stored.is_imported {
            FENCED
        } else {
            WRONG_STATE
        };
        is_same.then_some(true).ok_or(error)
    };
    if !request.raises_epoch {
        check_owner(stored.owner(), request.producer)?;
        return if is_ongoing { Ok(false) } else { as_retry() };
    }
    if stored.is_before(request.producer) {
        if stored.state.decision().is_some() && stored.version == RAISING {
            return as_retry();
        }
        if is_ongoing && mutant!(LateEndTxnAccepted) {
            return Ok(false);
        }
    }
    check_owner(stored.owner(), request.producer)?;
    // A producer does not know whether its first batch has opened a transaction, so it may always abort.
    if is_ongoing || !request.commit {
        Ok(false)
    } else {
        Err(WRONG_STATE)
    }
}

fn check_owner(owner: Producer, asker: Producer) -> Result<(), Hindrance> {
    if owner.id != asker.id {
        Err(NOT_ITS_ID)
    } else if owner.epoch != asker.epoch || asker.epoch > LAST_EPOCH {
        // No producer is given an epoch behind the last: its transaction could not be fenced.
        Err(FENCED)
    } else {
        Ok(())
    }
}

fn is_used_up(stored: &Transaction) -> bool {
    stored.producer.epoch >= LAST_EPOCH && !mutant!(EpochOverflows)
}

const fn version(raises_epoch: bool) -> i8 {
    if raises_epoch { RAISING } else { 0 }
}
