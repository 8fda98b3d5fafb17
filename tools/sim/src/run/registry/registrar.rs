//! A thread of one node's registry: it catches up, is held to the answers until then, and writes.

use std::cell::RefCell;
use std::rc::Rc;

use chronik_model::{Mono, Offset};
use chronik_registry::{Log, Replica, Write};

use super::ledger::{Change, Ledger};
use super::topic::Topic;
use crate::actor::{Actor, ActorInput, ActorOutputs, BrokerId, Listener};
use crate::checker::Rule;
use crate::client::connection::{Connection, Event, Habits, Reply};
use crate::client::dice::{Dice, MS};
use crate::run::Setup;

/// A read is held to so many of the newest promises.
const NEWEST: usize = 4;
const SHARED_SUBJECTS: u64 = 4;
/// The server gives a request as long.
const TIMEOUT_NS: u64 = 3_000 * MS;

/// What a registrar is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Writer,
    Reader,
    /// It reads everything once, when all is over.
    Auditor,
}

/// One thread of a registry. It gives no request up.
#[derive(Debug)]
pub(super) struct Registrar {
    role: Role,
    ledger: Rc<RefCell<Ledger>>,
    dice: Dice,
    connection: Connection<()>,
    segment_bytes: u64,
    replica: Replica,
    /// The change that has no answer yet.
    change: Option<(Change, Write)>,
    stage: Stage,
    /// Those of this stage.
    replies: Vec<Option<Reply<()>>>,
    is_winding_down: bool,
    operations: u64,
    /// Why the last attempt has failed.
    trouble: String,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    PausedUntil(Mono),
    /// So many promises were given before it began.
    CatchingUp {
        promises: usize,
    },
    WritingSince(Mono),
    Done,
}

impl Registrar {
    pub(super) fn new(
        role: Role,
        broker: BrokerId,
        setup: &Setup,
        ledger: &Rc<RefCell<Ledger>>,
        dice: Dice,
    ) -> Self {
        let mut connection = Connection::new(Habits {
            index: 0,
            of: 1,
            broker,
            listener: Listener::Forwarding,
            timeout: TIMEOUT_NS,
        });
        connection.open_at(Mono(0));
        Self {
            role,
            ledger: Rc::clone(ledger),
            dice,
            connection,
            segment_bytes: setup.segment_bytes,
            replica: Replica::default(),
            change: None,
            stage: Stage::PausedUntil(Mono(0)),
            replies: Vec::new(),
            is_winding_down: false,
            operations: 0,
            trouble: String::new(),
        }
    }

    fn begin(&mut self) -> Stage {
        if self.change.is_none() && self.is_winding_down {
            return Stage::Done;
        }
        let ledger = &mut *self.ledger.borrow_mut();
        if self.change.is_none() && self.role == Role::Writer {
            let subject = self.dice.between(1, SHARED_SUBJECTS);
            let change = match self.dice.between(1, 10) {
                1 => Change::RegisterAlone(ledger.own_schema()),
                2..=5 => Change::DeleteLatest { subject },
                _ => Change::Register {
                    subject,
                    schema: ledger.shared_schema(),
                },
            };
            self.change = Some((change, Write::default()));
        }
        let promises = ledger.promises();
        Stage::CatchingUp { promises }
    }

    /// Runs `act` on the replies of this stage. `None` if it has asked for one more.
    fn run<T>(
        &mut self,
        (now, out): (Mono, &mut ActorOutputs),
        act: impl FnOnce(&mut Topic<'_>, &Replica) -> T,
    ) -> Option<T> {
        let mut topic = Topic {
            replies: self.replies.iter(),
            connection: &mut self.connection,
            out,
            now,
            segment_bytes: self.segment_bytes,
            end: Offset::ZERO,
        };
        let result = act(&mut topic, &self.replica);
        (self.connection.in_flight() == 0).then_some(result)
    }

    fn catch_up(&mut self, now: Mono, promises: usize, out: &mut ActorOutputs) -> Option<Stage> {
        let replica = match self.run((now, out), |topic, replica| caught_up(topic, replica))? {
            Ok(replica) => replica,
            Err(why) => return Some(self.fail(now, why)),
        };
        let ledger = &mut *self.ledger.borrow_mut();
        let epochs = [&self.replica, &replica].map(|it| it.end.map(|end| end.leader_epoch));
        let has_changed = epochs[0].is_some() && epochs[0] != epochs[1];
        ledger.counters.add("leaders-changed", has_changed.into());
        self.replica = replica;
        if self.role == Role::Auditor {
            ledger.audit(now, &self.replica.image);
            return Some(Stage::Done);
        }
        if ledger.violation.is_none() {
            let newest = promises.saturating_sub(NEWEST)..promises;
            ledger.check(Rule::StaleSchema, now, &self.replica.image, newest);
            if ledger.violation.is_some() {
                let (node, end) = (self.connection.broker().0, self.replica.end);
                (ledger.story).push((now, format!("broker {node}: reads at {end:?}")));
            }
        }
        if self.change.is_some() {
            return Some(Stage::WritingSince(now));
        }
        ledger.counters.add("operations", 1);
        self.operations += 1;
        Some(Stage::PausedUntil(self.dice.later(now, 0, 60)))
    }

    fn write(&mut self, now: Mono, since: Mono, out: &mut ActorOutputs) -> Option<Stage> {
        let (change, mut write) = self.change.clone()?;
        let now_ms = i64::try_from(since.0 / MS).unwrap_or(0);
        let attempt = self.run((now, out), |topic, replica| {
            write.attempt(topic, replica, now_ms, |image| change.decide(image, now_ms))
        })?;
        let (ledger, is_in_doubt) = (Rc::clone(&self.ledger), write.is_in_doubt());
        let ledger = &mut *ledger.borrow_mut();
        self.change = Some((change, write));
        let answer = match attempt {
            Ok(Some(decision)) => decision.answer,
            Ok(None) => {
                ledger.counters.add("appends-too-late", 1);
                return Some(Stage::PausedUntil(now));
            }
            Err(why) => {
                ledger.counters.add("appends-in-doubt", is_in_doubt.into());
                return Some(self.fail(now, why));
            }
        };
        let (node, end) = (self.connection.broker().0, self.replica.end);
        let (offset, status) = (end.map_or(0, |it| it.offset.0), answer.status);
        let line = format!("broker {node}: {change:?} at offset {offset} gets {status}");
        ledger.story.push((now, line));
        ledger.answered(now, change, &answer);
        ledger.counters.add("operations", 1);
        self.operations += 1;
        self.change = change.sequel().map(|it| (it, Write::default()));
        let most_ms = self.dice.pick(&[0, 100, 400]);
        Some(Stage::PausedUntil(self.dice.later(now, 0, most_ms)))
    }

    fn fail(&mut self, now: Mono, why: String) -> Stage {
        self.trouble = why;
        Stage::PausedUntil(self.dice.later(now, 1, 50))
    }

    /// The next stage, unless this one waits.
    fn advance(&mut self, now: Mono, out: &mut ActorOutputs) -> Option<Stage> {
        let is_ready = self.connection.is_open() && self.connection.in_flight() == 0;
        match self.stage {
            Stage::PausedUntil(end) if is_ready && end <= now => Some(self.begin()),
            Stage::CatchingUp { promises } if is_ready => self.catch_up(now, promises, out),
            Stage::WritingSince(since) if is_ready => self.write(now, since, out),
            Stage::PausedUntil(_) | Stage::CatchingUp { .. } | Stage::WritingSince(_) => None,
            Stage::Done => {
                self.connection.close(out);
                None
            }
        }
    }
}

impl Actor for Registrar {
    fn step(&mut self, now: Mono, input: ActorInput, out: &mut ActorOutputs) {
        self.is_winding_down |= matches!(input, ActorInput::WindDown);
        for event in self.connection.step((now, &mut self.dice), &input, out) {
            match event {
                Event::Opened => {}
                Event::Reply(reply) => self.replies.push(Some(reply)),
                Event::Lost(unanswered) => self.replies.extend(unanswered.iter().map(|()| None)),
                Event::Broken(what) => self.ledger.borrow_mut().accuse(Rule::Protocol, now, what),
            }
        }
        while let Some(stage) = self.advance(now, out) {
            self.stage = stage;
            self.replies.clear();
        }
    }

    fn deadline(&self) -> Option<Mono> {
        match self.stage {
            Stage::PausedUntil(end) if self.connection.is_open() => Some(end),
            Stage::PausedUntil(_)
            | Stage::CatchingUp { .. }
            | Stage::WritingSince(_)
            | Stage::Done => self.connection.deadline(),
        }
    }

    fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    fn state(&self) -> String {
        let change = self.change.as_ref().map(|it| it.0);
        format!("{:?}, {change:?}: {}", self.stage, self.trouble)
    }

    fn operations(&self) -> u64 {
        self.operations
    }
}

/// No tombstone is old enough to be dropped.
fn caught_up(log: &mut impl Log, replica: &Replica) -> Result<Replica, String> {
    replica.caught_up(log, true, &mut |offset, why| {
        panic!("replay skips offset {offset}: {why}")
    })
}
