//! The actor that runs a script. Every input of the world polls the script.
//!
//! The checkers take a fact for the word of the broker whose bytes have arrived last. So a script notes what a reply says before it
//! waits for anything else.

mod call;
mod client;
mod routing;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use chronik_executor::{Executor, Task};
use chronik_model::{Mono, Now};

use self::call::Target;
pub(crate) use self::call::{ATTEMPTS, COORDINATOR_ERRORS, Call, Failure, RETRIABLE};
pub(crate) use self::client::Client;
use super::catalog::Catalog;
use super::connection::Connections;
use super::dice::{Dice, MS};
use super::topics::Topics;
use super::versions::Versions;
use crate::actor::{Actor, ActorId, ActorInput, ActorOutputs, BrokerId, Listener};
use crate::clock::WALL_START_MS;

/// What a client is made with.
#[derive(Debug, Clone)]
pub(crate) struct Terms {
    pub(crate) id: ActorId,
    /// Whom it connects to first.
    pub(crate) broker: BrokerId,
    /// Where it connects to. If that listener forwards, it reaches no other broker.
    pub(crate) listener: Listener,
    /// It names its rack here, if it has one.
    pub(crate) client_id: &'static str,
    pub(crate) brokers: u16,
    /// The topics of the workload.
    pub(crate) topics: Topics,
    /// Requests by which it sets its pace. A run without enough of them goes on, and everybody in it.
    pub(crate) budget: u64,
    /// When its pauses should have used the budget up.
    pub(crate) until: Mono,
    pub(crate) dice: Dice,
}

impl Terms {
    /// For a client outside of the workload, which sets its own pace.
    pub(crate) fn new(brokers: u16, dice: Dice) -> Self {
        Self {
            id: ActorId(0),
            broker: BrokerId(0),
            listener: Listener::Plain,
            client_id: "sim",
            brokers,
            topics: Topics::default(),
            budget: u64::MAX,
            until: Mono(0),
            dice,
        }
    }

    /// Whether a broker may pass its requests on. A follower of a staged topic does so for a client with a rack.
    pub(crate) fn may_be_forwarded(&self) -> bool {
        self.listener.forwards() || self.client_id.contains("az=")
    }

    /// The actor that runs this script. A run that is stuck prints `role`.
    pub(crate) fn play(
        mut self,
        role: impl fmt::Debug,
        script: impl AsyncFnOnce(&mut Client) + 'static,
    ) -> Box<dyn Actor> {
        let process = Rc::new(Process {
            versions: Versions::draw(&mut self.dice),
            catalog: RefCell::new(Catalog::new(self.topics.clone(), self.brokers > 1)),
            ..Process::default()
        });
        let mut client = Client::new(self, Rc::clone(&process));
        let script = async move { script(&mut client).await };
        Box::new(Scripted {
            role: format!("{role:?}"),
            script: process.executor.spawn(script),
            process,
        })
    }
}

/// What the tasks of a script share with each other and with their actor.
#[derive(Debug, Default)]
struct Process {
    executor: Executor,
    versions: Versions,
    connections: RefCell<Connections>,
    catalog: RefCell<Catalog>,
    coordinators: RefCell<BTreeMap<Target, BrokerId>>,
    /// See [`Client::follow_metadata`].
    follows_metadata: Cell<bool>,
    refresh_at: Cell<Option<Mono>>,
    is_winding_down: Cell<bool>,
    /// Requests without those that only look for a broker.
    operations: Cell<u64>,
    correlation_id: Cell<i32>,
    op: Cell<u64>,
    /// The last thing that went wrong.
    trouble: RefCell<String>,
}

#[derive(Debug)]
struct Scripted {
    role: String,
    process: Rc<Process>,
    script: Task<()>,
}

impl Actor for Scripted {
    fn step(&mut self, now: Mono, input: ActorInput, out: &mut ActorOutputs) {
        let process = &self.process;
        if matches!(input, ActorInput::WindDown) {
            process.is_winding_down.set(true);
        }
        process.connections.borrow_mut().step(now, &input);
        let wall_ms = WALL_START_MS + (now.0 / MS).cast_signed();
        process.executor.run(Now::new(now, wall_ms));
        let connections = &mut *process.connections.borrow_mut();
        if self.is_done() {
            connections.close(|_, _| true);
        }
        out.links.append(&mut connections.out.links);
        out.facts.append(&mut connections.out.facts);
    }

    fn deadline(&self) -> Option<Mono> {
        let timeout = self.process.connections.borrow().deadline().into_iter();
        timeout.chain(self.process.executor.deadline()).min()
    }

    fn is_done(&self) -> bool {
        self.script.is_done()
    }

    fn state(&self) -> String {
        let trouble = self.process.trouble.borrow();
        format!("{}, last trouble: {trouble}", self.role)
    }

    fn operations(&self) -> u64 {
        self.process.operations.get()
    }
}
