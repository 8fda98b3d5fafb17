//! A thread of one node's registry: it catches up, is held to the answers until then, and writes.

use std::cell::RefCell;

use chronik_registry::{Log, Replica, Write};

use super::ledger::{Change, Ledger};
use super::topic;
use crate::checker::Rule;
use crate::client::dice::MS;
use crate::client::script::Client;

/// A read is held to so many of the newest promises.
const NEWEST: usize = 4;
const SHARED_SUBJECTS: u64 = 4;
/// The server gives a request as long.
const TIMEOUT_MS: u64 = 3_000;

/// What a registrar is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Writer,
    Reader,
    /// It reads everything once, when all is over.
    Auditor,
}

/// One thread of a registry. It gives no request up.
pub(super) async fn run(
    client: &mut Client,
    role: Role,
    ledger: &RefCell<Ledger>,
    segment_bytes: u64,
) {
    client.timeout_ms = TIMEOUT_MS;
    let mut it = Registrar {
        client,
        ledger,
        segment_bytes,
        replica: Replica::default(),
    };
    while it.client.may_begin() {
        match role {
            Role::Writer => {
                let mut next = Some(it.draw_change());
                while let Some(change) = next {
                    it.write(change).await;
                    next = change.sequel();
                    let most_ms = it.client.dice.pick(&[0, 100, 400]);
                    it.client.sleep(0, most_ms).await;
                }
            }
            Role::Reader => {
                it.read().await;
                it.count("operations", true);
                it.client.sleep(0, 60).await;
            }
            Role::Auditor => {
                it.catch_up().await;
                return (ledger.borrow_mut()).audit(it.client.now(), &it.replica.image);
            }
        }
    }
}

struct Registrar<'a> {
    client: &'a mut Client,
    ledger: &'a RefCell<Ledger>,
    segment_bytes: u64,
    replica: Replica,
}

impl Registrar<'_> {
    fn draw_change(&mut self) -> Change {
        let subject = self.client.dice.between(1, SHARED_SUBJECTS);
        match self.client.dice.between(1, 10) {
            1 => Change::RegisterAlone(self.ledger.borrow_mut().own_schema()),
            2..=5 => Change::DeleteLatest { subject },
            _ => Change::Register {
                subject,
                schema: self.ledger.borrow_mut().shared_schema(),
            },
        }
    }

    /// Returns how many promises had been given when the attempt began that has succeeded.
    async fn catch_up(&mut self) -> usize {
        loop {
            if self.client.reconnect().await.is_none() {
                continue;
            }
            let (promises, old) = (self.ledger.borrow().promises(), &self.replica);
            match topic::run(self.client, self.segment_bytes, |it| caught_up(it, old)).await {
                Ok(new) => {
                    let [before, now] = [old, &new].map(|it| it.end.map(|end| end.leader_epoch));
                    self.count("leaders-changed", before.is_some() && before != now);
                    self.replica = new;
                    return promises;
                }
                Err(why) => self.fail(why).await,
            }
        }
    }

    async fn read(&mut self) {
        let promises = self.catch_up().await;
        let (ledger, now) = (&mut *self.ledger.borrow_mut(), self.client.now());
        if ledger.violation.is_none() {
            let newest = promises.saturating_sub(NEWEST)..promises;
            ledger.check(Rule::StaleSchema, now, &self.replica.image, newest);
            if ledger.violation.is_some() {
                let (node, end) = (self.client.broker.0, self.replica.end);
                (ledger.story).push((now, format!("broker {node}: reads at {end:?}")));
            }
        }
    }

    async fn write(&mut self, change: Change) {
        let mut write = Write::default();
        let answer = loop {
            self.read().await;
            let (now_ms, replica) = ((self.client.now().0 / MS).cast_signed(), &self.replica);
            let attempt = topic::run(self.client, self.segment_bytes, |topic| {
                let mut write = write.clone();
                let outcome = write.attempt(topic, replica, now_ms, |it| change.decide(it, now_ms));
                (outcome, write)
            });
            let (outcome, after) = attempt.await;
            write = after;
            match outcome {
                Ok(Some(decision)) => break decision.answer,
                Ok(None) => self.count("appends-too-late", true),
                Err(why) => {
                    self.count("appends-in-doubt", write.is_in_doubt());
                    self.fail(why).await;
                }
            }
        };
        let (node, end, now) = (self.client.broker.0, self.replica.end, self.client.now());
        let (offset, status) = (end.map_or(0, |it| it.offset.0), answer.status);
        let line = format!("broker {node}: {change:?} at offset {offset} gets {status}");
        self.ledger.borrow_mut().story.push((now, line));
        self.ledger.borrow_mut().answered(now, change, &answer);
        self.count("operations", true);
    }

    fn count(&self, name: &'static str, counts: bool) {
        self.ledger.borrow_mut().counters.add(name, counts.into());
    }

    async fn fail(&mut self, why: String) {
        self.client.set_trouble(why);
        self.client.sleep(1, 50).await;
    }
}

/// No tombstone is old enough to be dropped.
fn caught_up(log: &mut impl Log, replica: &Replica) -> Result<Replica, String> {
    replica.caught_up(log, true, &mut |offset, why| {
        panic!("replay skips offset {offset}: {why}")
    })
}
