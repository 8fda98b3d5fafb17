//! The transactional ids of one partition, their timers, and the requests that wait.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use chronik_model::usage::{StateKind, StateUsage};
use chronik_model::{ErrorCode, Mono, Now, ProducerEpoch, mutant};

use super::decide::{Decider, Hindrance};
use super::expiry::Expiry;
use super::ids::TransactionalIds;
use super::record;
use super::request::{Joining, ListTransactions, NO_TIMEOUT, TxnRequest};
use super::response::{ListedTransaction, Markers, TxnDescription, TxnResponse};
use super::state::{Transaction, TxnPartition, TxnState};
use crate::machine::{Appends, Coordinator};
use crate::outcome::{Outcome, Record, Waiter};
use crate::topics::Topics;

/// Requests of one transactional id that may wait. Further ones are refused at once.
const MAX_WAITING: usize = 4_096;
/// Timers that one tick runs.
const TICK_TIMERS: usize = 256;
/// A timeout that needs a new producer id is tried again after this time.
const RETRY_MS: i64 = 100;
/// The longest pause. It is half the transaction timeout of Kafka Streams, and half of what another node waits for an answer.
const MAX_PAUSE_MS: i32 = 5_000;
/// What a batch takes beside the key and value of its only record, and what a decision adds to a value.
const OVERHEAD_BYTES: usize = 160;

/// Settings that a [`TransactionCoordinator`] obeys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// How long a request waits for the markers of the last transaction, or for a producer id.
    pub wait_ms: i64,
    /// Level of `transaction.version`. It decides how the coordinator aborts by itself.
    pub transaction_version: i8,
    /// Largest batch that the partition takes. It bounds the partitions of a transaction.
    pub max_batch_bytes: usize,
}

/// Figures of one coordinator. Decisions count from its load on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransactionCounts {
    /// Transactions in state Ongoing or Prepare.
    pub open: u64,
    /// Commits.
    pub committed: u64,
    /// Aborts, for any reason.
    pub aborted: u64,
    /// Aborts because of a timeout.
    pub timed_out: u64,
}

/// Decides the transactions of one partition of `__transaction_state`.
///
/// Beside what every [`Coordinator`] needs, the host lends it producer ids, takes its [`Markers`] after each step, and
/// says when they are written.
#[derive(Debug)]
pub struct TransactionCoordinator {
    config: TransactionConfig,
    /// What the records say. It changes in [`Self::apply`] only.
    pub(super) stored: TransactionalIds,
    /// For each id in a Prepare state, the partitions that lack their marker.
    unmarked: BTreeMap<Arc<str>, BTreeSet<TxnPartition>>,
    /// Markers that the host has not taken yet.
    markers: Vec<Markers>,
    /// By id, when its transaction ends by itself: by a timeout, or because all markers are written.
    timers: Deadlines,
    expiry: Expiry,
    waiting: BTreeMap<Arc<str>, VecDeque<Waiting>>,
    /// By id, when its waiting requests are looked at again.
    waits: Deadlines,
    /// Until then, what a producer asks to be written waits. It is not stored: a backup sees for itself whether the log has grown.
    paused_until: Mono,
    ids: Range<i64>,
    first_epoch: ProducerEpoch,
    expiry_ms: i64,
    counts: TransactionCounts,
}

/// A request that could not be decided when it came.
#[derive(Debug)]
struct Waiting {
    waiter: Waiter,
    request: TxnRequest,
    until: Mono,
}

/// At most one deadline for each transactional id.
#[derive(Debug, Default)]
struct Deadlines {
    by_id: BTreeMap<Arc<str>, Mono>,
    queue: BTreeSet<(Mono, Arc<str>)>,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            id_expiration_ms: 604_800_000,
            wait_ms: 100,
            transaction_version: 2,
            max_batch_bytes: 1_048_588,
        }
    }
}

impl TransactionCoordinator {
    /// One without state and without producer ids.
    #[must_use]
    pub fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            stored: TransactionalIds::default(),
            unmarked: BTreeMap::new(),
            markers: Vec::new(),
            timers: Deadlines::default(),
            expiry: Expiry::default(),
            waiting: BTreeMap::new(),
            waits: Deadlines::default(),
            paused_until: Mono::default(),
            ids: 0..0,
            first_epoch: ProducerEpoch(0),
            expiry_ms: i64::MAX,
            counts: TransactionCounts::default(),
        }
    }

    /// Gives it producer ids that nobody has had, and returns what is left of those that it had.
    pub const fn swap_producer_ids(&mut self, ids: Range<i64>) -> Range<i64> {
        std::mem::replace(&mut self.ids, ids)
    }

    /// There are producer ids again: the next tick looks at the requests that wait.
    pub fn producer_ids_arrived(&mut self, now: Mono) {
        self.wake(now);
    }

    /// New transactional ids begin with this epoch, so that a test soon reaches the end of the epochs.
    pub const fn start_epochs_at(&mut self, epoch: ProducerEpoch) {
        self.first_epoch = epoch;
    }

    /// The decisions since the last call.
    pub fn take_markers(&mut self) -> Vec<Markers> {
        std::mem::take(&mut self.markers)
    }

    /// A partition has its marker, or needs none. Returns whether it was the last: then the next tick completes the
    /// transaction. Partitions are counted and not calls, so a repeated call changes nothing.
    pub fn marker_written(&mut self, now: Mono, id: &Arc<str>, partition: &TxnPartition) -> bool {
        let unmarked = self.unmarked.get_mut(id);
        let was_last = unmarked.is_some_and(|left| left.remove(partition) && left.is_empty());
        if was_last {
            self.timers.set(id, Some(now));
        }
        was_last
    }

    /// The host has refused all requests that wait.
    pub fn forget_waiting(&mut self) {
        self.waiting.clear();
        self.waits = Deadlines::default();
    }

    /// For metrics.
    #[must_use]
    pub const fn counts(&self) -> TransactionCounts {
        self.counts
    }

    fn wake(&mut self, now: Mono) {
        for id in self.waiting.keys() {
            self.waits.set(id, Some(now));
        }
    }

    /// Whether a request has to wait for the end of a pause. An import is checked when it comes, so it never waits.
    fn is_paused(&self, now: Mono, request: &TxnRequest) -> bool {
        now < self.paused_until
            && Self::appends(request) == Appends::Records
            && !matches!(request, TxnRequest::Import(_))
    }

    fn apply(&mut self, id: &Arc<str>, value: Option<Transaction>) {
        if let Some(value) = &value {
            value.invariants();
            self.counts.open += u64::from(value.state.is_open());
        }
        let before = self.stored.set(id, value);
        self.counts.open -= u64::from(before.is_some_and(TxnState::is_open));
    }

    /// Checks that something will move a transactional id on. That holds between two steps, whatever records were loaded.
    fn invariants(&self, id: &str) {
        if !cfg!(debug_assertions) {
            return;
        }
        let waits = self.waiting.get(id).is_some_and(|queue| !queue.is_empty());
        assert_eq!(waits, self.waits.has(id), "a wait has a deadline");
        let (value, unmarked) = (self.stored.get(id), self.unmarked.get(id));
        let value = value.as_deref();
        let is_idle = value.is_some_and(|it| !it.state.is_open());
        assert!(
            !is_idle || self.expiry.deadline().is_some(),
            "it never expires"
        );
        let is_finishing = value.is_some_and(|it| it.state.is_finishing());
        assert_eq!(unmarked.is_some(), is_finishing, "markers need a decision");
        let ends_by_itself = value.is_some_and(|it| match unmarked {
            Some(left) => left.is_empty(),
            None => it.state == TxnState::Ongoing && it.timeout_ms != NO_TIMEOUT,
        });
        assert_eq!(self.timers.has(id), ends_by_itself, "{value:?}");
    }

    /// Decides a request, or lets it wait.
    fn serve(&mut self, now: Now, id: &Arc<str>, asked: Waiting, out: &mut Outcome<TxnResponse>) {
        let may_wait = now.mono < asked.until
            && (self.waiting.get(id)).is_none_or(|queue| queue.len() < MAX_WAITING);
        let (decided, due) = match self.is_paused(now.mono, &asked.request) {
            true => (
                Err(Hindrance::Finishing),
                asked.until.min(self.paused_until),
            ),
            false => (self.decide(now, id, &asked.request, out), asked.until),
        };
        let response = match decided {
            Ok(response) => response,
            Err(Hindrance::Refused(error)) => TxnResponse::Refused(error),
            Err(Hindrance::Finishing | Hindrance::NoProducerId) if may_wait => {
                let queue = self.waiting.entry(Arc::clone(id)).or_default();
                if queue.is_empty() {
                    self.waits.set(id, Some(due));
                }
                return queue.push_back(asked);
            }
            Err(Hindrance::Finishing) => TxnResponse::Refused(ErrorCode::ConcurrentTransactions),
            Err(Hindrance::NoProducerId) => {
                TxnResponse::Refused(ErrorCode::CoordinatorLoadInProgress)
            }
        };
        out.replies.push((asked.waiter, response));
    }

    /// Serves the waiting requests of an id in their order.
    fn serve_waiting(&mut self, now: Now, id: &Arc<str>, out: &mut Outcome<TxnResponse>) {
        self.waits.set(id, None);
        for asked in self.waiting.remove(id).unwrap_or_default() {
            self.serve(now, id, asked, out);
        }
    }

    fn decide(
        &mut self,
        now: Now,
        id: &Arc<str>,
        request: &TxnRequest,
        out: &mut Outcome<TxnResponse>,
    ) -> Result<TxnResponse, Hindrance> {
        let (stored, mut decider) = self.decider(now, id);
        let stored = stored.as_deref();
        let (next, response) = match request {
            TxnRequest::Init(request) => decider.init(stored, request)?,
            TxnRequest::AddPartitions(request) => decider.add(stored, request)?,
            TxnRequest::End(request) => decider.end(stored, request)?,
            TxnRequest::Import(request) => request.decide(now.wall_ms),
            TxnRequest::Describe(_) => return Ok(self.describe(id)),
            TxnRequest::List(_) | TxnRequest::Pause(_) => unreachable!("it is about no id"),
        };
        if let Some(next) = next {
            let record = record::encode(id, Some(&next));
            let bytes = record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len);
            // An end is never refused for its size, even if the limit was lowered meanwhile.
            if !next.state.is_finishing() && bytes + OVERHEAD_BYTES > self.config.max_batch_bytes {
                return Err(Hindrance::Refused(ErrorCode::UnknownServerError));
            }
            self.write(now, id, next, record, out);
        }
        Ok(response)
    }

    fn decider(&mut self, now: Now, id: &str) -> (Option<Cow<'_, Transaction>>, Decider<'_>) {
        let decider = Decider {
            now_ms: now.wall_ms,
            level: self.config.transaction_version,
            first_epoch: self.first_epoch,
            ids: &mut self.ids,
        };
        (self.stored.get(id), decider)
    }

    /// Stores a value, and begins what its state asks for.
    fn write(
        &mut self,
        now: Now,
        id: &Arc<str>,
        next: Transaction,
        record: Record,
        out: &mut Outcome<TxnResponse>,
    ) {
        let (before, state) = (self.stored.get(id).map(|it| it.state), next.state);
        if let Some(before) = before.filter(|it| it.is_finishing()) {
            assert!(
                !state.is_open() && state.decision() == before.decision(),
                "{state:?} can not follow {before:?}"
            );
        }
        let only_grows = before == Some(TxnState::Ongoing) && state == TxnState::Ongoing;
        if only_grows {
            // Many partitions that have waited together cost one record.
            out.records.pop_if(|last| last.key == record.key);
        }
        self.counts.committed += u64::from(state == TxnState::PrepareCommit);
        self.counts.aborted += u64::from(state == TxnState::PrepareAbort);
        out.emit(id, record);
        self.apply(id, Some(next));
        if !only_grows {
            self.enter(now, id);
        }
    }

    /// Sets the timer of a state that was just written or loaded, and makes its markers.
    fn enter(&mut self, now: Now, id: &Arc<str>) {
        let value = self.stored.get(id).expect("it was stored just now");
        // A clock that was set back does not lengthen a wait.
        let after = |since_ms: i64, span_ms: i64, clock_ms: i64| {
            let left = since_ms.saturating_add(span_ms).saturating_sub(clock_ms);
            now.mono.plus_ms(left.min(span_ms))
        };
        let due = match value.state {
            TxnState::Ongoing if value.timeout_ms == NO_TIMEOUT => None,
            TxnState::Ongoing => Some(after(
                value.started_ms,
                value.timeout_ms.into(),
                now.wall_ms,
            )),
            TxnState::PrepareCommit | TxnState::PrepareAbort => {
                self.unmarked
                    .insert(Arc::clone(id), value.partitions.clone());
                self.markers.extend(markers(id, &value));
                value.partitions.is_empty().then_some(now.mono)
            }
            TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort => {
                let clock_ms = now.wall_ms.min(self.expiry_ms);
                let due = after(value.updated_ms, self.config.id_expiration_ms, clock_ms);
                self.expiry.look_at(due);
                None
            }
        };
        self.timers.set(id, due);
    }

    /// The timer of an id is due.
    fn move_on(&mut self, now: Now, id: &Arc<str>, out: &mut Outcome<TxnResponse>) {
        let (stored, mut decider) = self.decider(now, id);
        let stored = stored.expect("an id with a timer is stored");
        let next = if stored.state.is_finishing() {
            let next = stored.completed(now.wall_ms);
            let unmarked = self.unmarked.remove(id);
            assert!(
                unmarked.is_some_and(|left| left.is_empty()),
                "a partition would never get its marker"
            );
            next
        } else {
            assert_eq!(stored.state, TxnState::Ongoing, "an idle id has no timer");
            let Ok(next) = decider.fence(&stored) else {
                return self.timers.set(id, Some(now.mono.plus_ms(RETRY_MS)));
            };
            self.counts.timed_out += 1;
            next
        };
        let record = record::encode(id, Some(&next));
        self.write(now, id, next, record, out);
        self.serve_waiting(now, id, out);
    }

    fn expire(&mut self, now: Now, out: &mut Outcome<TxnResponse>) {
        let (clock_ms, span_ms) = (
            now.wall_ms.min(self.expiry_ms),
            self.config.id_expiration_ms,
        );
        for id in self.expiry.step(now.mono, clock_ms, span_ms, &self.stored) {
            out.emit(&id, record::encode(&id, None));
            self.apply(&id, None);
        }
    }

    fn describe(&self, id: &str) -> TxnResponse {
        let Some(value) = self.stored.get(id) else {
            return TxnResponse::Refused(ErrorCode::TransactionalIdNotFound);
        };
        let partitions = self.unmarked.get(id).unwrap_or(&value.partitions);
        TxnResponse::Described(TxnDescription {
            state: value.state,
            producer: value.producer,
            timeout_ms: value.timeout_ms,
            started_ms: value.started_ms,
            partitions: partitions.iter().cloned().collect(),
        })
    }

    fn list(&self, now: Now, filters: &ListTransactions) -> TxnResponse {
        let passes = |value: &Transaction| {
            let age_ms = now.wall_ms.saturating_sub(value.started_ms);
            let ids = &filters.producer_ids;
            (filters.states.as_ref()).is_none_or(|states| states.contains(&value.state))
                && (ids.is_empty() || ids.contains(&value.producer.id))
                && filters.older_than_ms.is_none_or(|least| age_ms > least)
        };
        let passed = self.stored.iter(None).filter(|(_, value)| passes(value));
        let listed = passed.map(|(id, value)| ListedTransaction {
            transactional_id: Arc::clone(id),
            producer_id: value.producer.id,
            state: value.state,
        });
        TxnResponse::Listed(listed.collect())
    }
}

impl Coordinator for TransactionCoordinator {
    type Config = TransactionConfig;
    type Request = TxnRequest;
    type Response = TxnResponse;

    fn configure(&mut self, config: TransactionConfig) {
        self.config = config;
    }

    fn replay(&mut self, record: &Record, _written_ms: i64) -> Result<(), String> {
        let (id, value) = record::decode(record)?;
        self.apply(&id, value);
        Ok(())
    }

    /// Nobody knows which markers a predecessor has delivered, so all are sent again.
    fn loaded(&mut self, now: Now, _topics: &dyn Topics) {
        let ids: Vec<Arc<str>> = self.stored.iter(None).map(|it| Arc::clone(it.0)).collect();
        for id in &ids {
            self.enter(now, id);
        }
        if !self.markers.is_empty() && mutant!(PreparedNotResumed) {
            for markers in self.take_markers() {
                for partition in &markers.partitions {
                    self.marker_written(now.mono, &markers.transactional_id, partition);
                }
            }
        }
        for markers in &mut self.markers {
            markers.commit = markers.commit && !mutant!(PreparedCommitAborted);
        }
    }

    /// The host drops the markers of topics that are gone.
    fn topics_deleted(&mut self, _now: Now, _names: Vec<String>) {}

    fn handle(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        waiter: Waiter,
        request: TxnRequest,
        out: &mut Outcome<TxnResponse>,
    ) {
        if let TxnRequest::List(filters) = &request {
            return out.replies.push((waiter, self.list(now, filters)));
        }
        if let TxnRequest::Pause(duration_ms) = request {
            self.paused_until = now.mono.plus_ms(duration_ms.clamp(0, MAX_PAUSE_MS).into());
            self.wake(now.mono);
            return out.replies.push((waiter, TxnResponse::Paused));
        }
        let id = Self::subject(&request).expect("all others name an id");
        if id.is_empty() {
            let refusal = TxnResponse::Refused(ErrorCode::InvalidRequest);
            return out.replies.push((waiter, refusal));
        }
        if let TxnRequest::Import(import) = &request
            && let Some(refusal) = import.refusal(self.stored.get(&id).as_deref(), topics)
        {
            return out.replies.push((waiter, refusal));
        }
        let asked = Waiting {
            waiter,
            request,
            until: (now.mono.max(self.paused_until)).plus_ms(self.config.wait_ms),
        };
        self.serve(now, &id, asked, out);
        self.invariants(&id);
    }

    fn tick(&mut self, now: Now, _topics: &dyn Topics, out: &mut Outcome<TxnResponse>) {
        for _ in 0..TICK_TIMERS {
            if let Some(id) = self.timers.pop_due(now.mono) {
                self.move_on(now, &id, out);
                self.invariants(&id);
            } else if let Some(id) = self.waits.pop_due(now.mono) {
                self.serve_waiting(now, &id, out);
                self.invariants(&id);
            } else {
                break;
            }
        }
        if self.expiry.deadline().is_some_and(|due| due <= now.mono) {
            self.expire(now, out);
        }
    }

    fn deadline(&self) -> Option<Mono> {
        let next = self.timers.next().into_iter();
        next.chain(self.waits.next())
            .chain(self.expiry.deadline())
            .min()
    }

    fn expire_by(&mut self, wall_ms: i64) {
        self.expiry_ms = wall_ms;
    }

    fn add_usage(&self, usage: &mut StateUsage) {
        self.stored.add_usage(usage.of(StateKind::TransactionalIds));
    }

    fn adds(&self, request: &TxnRequest, kind: StateKind) -> bool {
        kind == StateKind::TransactionalIds
            && matches!(request, TxnRequest::Init(it) if self.stored.get(&it.transactional_id).is_none())
    }

    fn added_bytes(&self, request: &TxnRequest) -> usize {
        /// What an idle id takes beside its text.
        const ID_BYTES: usize = 150;
        let is_new = self.adds(request, StateKind::TransactionalIds);
        let id = request.transactional_id().filter(|_| is_new);
        id.map_or(0, |id| ID_BYTES + id.len())
    }

    fn subject(request: &TxnRequest) -> Option<Arc<str>> {
        request.transactional_id().cloned()
    }

    fn appends(request: &TxnRequest) -> Appends {
        match request {
            TxnRequest::AddPartitions(add) if add.joining == Joining::Verify => Appends::Nothing,
            TxnRequest::Describe(_) | TxnRequest::List(_) | TxnRequest::Pause(_) => {
                Appends::Nothing
            }
            TxnRequest::Init(_)
            | TxnRequest::AddPartitions(_)
            | TxnRequest::End(_)
            | TxnRequest::Import(_) => Appends::Records,
        }
    }
}

impl Deadlines {
    fn set(&mut self, id: &Arc<str>, due: Option<Mono>) {
        let before = match due {
            Some(due) => self.by_id.insert(Arc::clone(id), due),
            None => self.by_id.remove(id),
        };
        if let Some(before) = before {
            self.queue.remove(&(before, Arc::clone(id)));
        }
        self.queue.extend(due.map(|due| (due, Arc::clone(id))));
        assert_eq!(self.queue.len(), self.by_id.len(), "an id is queued once");
    }

    fn has(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    fn next(&self) -> Option<Mono> {
        self.queue.first().map(|(due, _)| *due)
    }

    fn pop_due(&mut self, now: Mono) -> Option<Arc<str>> {
        self.next().filter(|due| *due <= now)?;
        let (_, id) = self.queue.pop_first()?;
        self.by_id.remove(&id);
        Some(id)
    }
}

fn markers(id: &Arc<str>, value: &Transaction) -> Option<Markers> {
    (!value.partitions.is_empty()).then(|| Markers {
        transactional_id: Arc::clone(id),
        producer: value.producer,
        commit: value.state == TxnState::PrepareCommit,
        transaction_version: value.version,
        partitions: value.partitions.iter().cloned().collect(),
    })
}
