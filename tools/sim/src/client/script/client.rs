//! A script's time, chance, pace and history.

use std::cell::RefMut;
use std::rc::Rc;

use chronik_executor::{Executor, JoinSet};
use chronik_model::Mono;
use chronik_protocol::ApiKey;

use super::{Process, Terms};
use crate::actor::BrokerId;
use crate::client::catalog::Catalog;
use crate::client::dice::{Dice, MS};
use crate::history::{Fact, OpId};

/// What one task of a script works with.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) terms: Terms,
    pub(crate) dice: Dice,
    /// Whether a request may still be on its way, or may have had an effect that no reply told of.
    pub(crate) is_in_doubt: bool,
    /// When the last request that was answered had been sent.
    pub(crate) asked: Mono,
    /// How long replies may take.
    pub(crate) timeout_ms: u64,
    /// The broker that it has connected to last, or is about to.
    pub(crate) broker: BrokerId,
    pub(super) process: Rc<Process>,
    /// How often in a row [`Self::reconnect`] has failed.
    pub(super) failures: u32,
    /// Its operations when it last thought.
    paid: u64,
}

impl Client {
    pub(super) fn new(mut terms: Terms, process: Rc<Process>) -> Self {
        Self {
            dice: terms.dice.fork(),
            is_in_doubt: false,
            asked: Mono(0),
            timeout_ms: terms.dice.pick(&[300, 700, 700, 1_500]),
            broker: terms.broker,
            process,
            failures: 0,
            paid: 0,
            terms,
        }
    }

    /// For another task, which shares connections, metadata and budget.
    pub(crate) fn fork(&mut self) -> Self {
        Self {
            dice: self.dice.fork(),
            ..self.clone()
        }
    }

    pub(crate) fn executor(&self) -> &Executor {
        &self.process.executor
    }

    pub(crate) fn catalog(&self) -> RefMut<'_, Catalog> {
        self.process.catalog.borrow_mut()
    }

    pub(crate) fn now(&self) -> Mono {
        self.executor().now().mono
    }

    /// The time in ms since 1970.
    pub(crate) fn wall_ms(&self) -> i64 {
        self.executor().now().wall_ms
    }

    pub(crate) const fn is_cluster(&self) -> bool {
        self.terms.brokers > 1
    }

    /// The version that this client speaks, unless a call names another.
    pub(crate) fn version(&self, api: ApiKey) -> i16 {
        self.process.versions.of(api)
    }

    /// Whether new work may begin.
    pub(crate) fn may_begin(&self) -> bool {
        !self.process.is_winding_down.get()
    }

    /// For the time after the faults, when a broker answers however slow its disk is.
    pub(crate) fn be_patient(&mut self) {
        self.timeout_ms = self.timeout_ms.max(2_000);
    }

    pub(crate) fn new_op(&self) -> OpId {
        self.process.op.update(|it| it + 1);
        OpId(self.process.op.get())
    }

    /// Adds to the history.
    pub(crate) fn note(&self, fact: Fact) {
        self.process.connections.borrow_mut().out.facts.push(fact);
    }

    /// A broker has broken the protocol.
    pub(crate) fn complain(&self, what: impl Into<String>) {
        self.note(Fact::Protocol(what.into()));
    }

    /// Keeps the reason for a failure, which a run that is stuck prints.
    pub(crate) fn set_trouble(&self, what: String) {
        self.process.trouble.replace(what);
    }

    /// A time of this range from now.
    pub(crate) fn later(&mut self, low_ms: u64, high_ms: u64) -> Mono {
        self.dice.later(self.now(), low_ms, high_ms)
    }

    /// Waits until something is true. It is looked at after each input, and after [`Executor::wake_all`].
    pub(crate) async fn until(&self, is_true: impl Fn() -> bool) {
        self.executor().until(|| is_true().then_some(())).await;
    }

    /// The same, but not beyond a time.
    pub(crate) async fn until_or(&self, at: Mono, is_true: impl Fn() -> bool) {
        let is_over = || is_true() || self.executor().has_come(at);
        self.until(is_over).await;
    }

    /// Waits for a time of this range.
    pub(crate) async fn sleep(&mut self, low_ms: u64, high_ms: u64) {
        let at = self.later(low_ms, high_ms);
        self.executor().sleep_until(at).await;
    }

    /// The same, but only while new work may begin.
    pub(crate) async fn pause(&mut self, low_ms: u64, high_ms: u64) {
        let at = self.later(low_ms, high_ms);
        self.until_or(at, || !self.may_begin()).await;
    }

    /// Pauses until a time of this range, counted from the beginning of the world.
    pub(crate) async fn start_within(&mut self, low_ms: u64, high_ms: u64) {
        let at = self.dice.later(Mono(0), low_ms, high_ms);
        self.until_or(at, || !self.may_begin()).await;
    }

    /// Pauses for all requests since the last time, so that the budget lasts as long as the run, but at most for `most_ms`.
    pub(crate) async fn think(&mut self, most_ms: u64) {
        let operations = self.process.operations.get();
        let owed = (operations - std::mem::replace(&mut self.paid, operations)).max(1);
        let mean_ms = self.ns_per_request() * owed / MS;
        self.pause(1, (2 * mean_ms).clamp(2, most_ms)).await;
    }

    /// When the next request is due, for a client that does not wait for replies.
    pub(crate) fn next_turn(&mut self) -> Mono {
        let mean = self.ns_per_request().clamp(MS, 2_000 * MS);
        Mono(self.now().0 + self.dice.between(mean / 4, mean * 7 / 4))
    }

    /// Begins turns at that pace until the run winds down. They may overlap, so their requests are pipelined.
    /// Each begins with an open connection to [`Self::broker`].
    pub(crate) async fn take_turns(&mut self, turn: impl AsyncFn(&mut Self) -> Option<()>) {
        let (mut turns, turn) = (JoinSet::default(), &turn);
        while self.may_begin() {
            if turns.beside(self.reconnect()).await.is_none() || !self.may_begin() {
                continue;
            }
            let (mut client, next) = (self.fork(), self.next_turn());
            turns.add(async move { turn(&mut client).await });
            turns
                .beside(self.until_or(next, || !self.may_begin()))
                .await;
            self.move_on();
        }
        turns.finish().await;
    }

    fn ns_per_request(&self) -> u64 {
        let Terms { budget, until, .. } = self.terms;
        let left = budget.saturating_sub(self.process.operations.get());
        until.0.saturating_sub(self.now().0) / left.max(1)
    }
}
