//! Staging: the bucket carries the records of staged topics between nodes, and keeps nothing that lasts.
//!
//! ```text
//! frontend --Hold--> entry --PUT--> bucket <--GET-- loads of each other replica in sync
//! frontend <-Released- entry <------- answers -------'
//! ```
//!
//! `docs/internals/staging.md` has the rules.
//!
//! **Invariants:**
//! - Each held request is released once, within `chronik.staging.timeout.ms`, whatever the store and other nodes do.
//! - No record depends on an object. This machine only decides who is sent a header in place of a batch.

mod entry;
mod loads;
mod object;
mod store;
mod sweep;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use chronik_memory::Memory;
use chronik_messages::{ClusterView, Message, PeersInput, StagingInput};
use chronik_model::{Mono, NodeId};
use chronik_protocol::staging::Note;
use chronik_status::{FaultKind, StagingFault, StagingHealth};
use chronik_tier::{ObjectDone, ObjectError, ObjectRequest};

use entry::Entry;
use loads::{Expiries, Loads};
use store::{Job, Store};
use sweep::Sweep;

/// The machine that writes, loads and deletes the objects of one node.
#[derive(Debug)]
pub struct Staging {
    memory: Arc<Memory>,
    view: Option<Arc<ClusterView>>,
    /// See [`Self::shrunk`].
    divisor: u64,
    store: Store,
    expiries: Expiries,
    entry: Entry,
    loads: Loads,
    sweep: Sweep,
}

/// What the machine wants done.
#[derive(Debug, Default)]
pub struct StagingOutput {
    /// For the store. [`StagingInput::Object`] follows for each, once, however late.
    pub objects: Vec<ObjectRequest>,
    /// For other machines.
    pub messages: Vec<Message>,
}

/// For so long the status tells of a load that has failed or was missed.
const TOLD_MS: i64 = 120_000;

/// What the parts of the machine borrow for one step.
struct Context<'a> {
    now: Mono,
    view: &'a ClusterView,
    memory: &'a Arc<Memory>,
    divisor: u64,
    store: &'a mut Store,
    expiries: &'a mut Expiries,
    out: &'a mut StagingOutput,
}

impl Staging {
    /// `incarnation` is random, and another one in each life of the node.
    #[must_use]
    pub fn new(incarnation: u64, memory: Arc<Memory>) -> Self {
        Self {
            memory,
            view: None,
            divisor: 1,
            store: Store::default(),
            expiries: Expiries::default(),
            entry: Entry::new(incarnation),
            loads: Loads::default(),
            sweep: Sweep::new(sweep::INTERVAL_MS),
        }
    }

    /// The same with the sizes of objects and reads divided, and with sweeps so often. That is for a simulator, whose
    /// batches are small and whose runs are short.
    #[must_use]
    pub fn shrunk(self, divisor: u64, sweep_interval_ms: i64) -> Self {
        Self {
            divisor,
            sweep: Sweep::new(sweep_interval_ms),
            ..self
        }
    }

    /// Takes one input; what is to be done goes to `out`. The host gives it each view before any frontend has that.
    pub fn step(&mut self, now: Mono, input: StagingInput, out: &mut StagingOutput) {
        if let StagingInput::View(view) = &input {
            self.view = Some(Arc::clone(view));
        }
        let Some(view) = &self.view else {
            assert!(
                !matches!(input, StagingInput::Hold(_)),
                "a frontend has a view"
            );
            return;
        };
        let cx = &mut Context {
            now,
            view,
            memory: &self.memory,
            divisor: self.divisor,
            store: &mut self.store,
            expiries: &mut self.expiries,
            out,
        };
        match input {
            StagingInput::Hold(request) => self.entry.hold(cx, request),
            StagingInput::Object(ObjectDone { token, result }) => match cx.store.take(token) {
                Job::Write(object) => self.entry.written(cx, object, result),
                Job::Read(read) => self.loads.read(cx, read, result),
                Job::List => self.sweep.listed(cx, result),
                Job::Sweep => self.sweep.delete_next(cx),
                Job::Delete => {}
            },
            StagingInput::Note(from, note) => match Note::decode(&note) {
                Ok(Note::Load(object, pieces)) => self.loads.begin(cx, from, object, &pieces),
                Ok(Note::Answer(object, answer)) => self.entry.answered(from, object, answer),
                // Its sender treats it as lost.
                Err(_) => {}
            },
            StagingInput::Stop => self.entry.stop(),
            StagingInput::View(_) | StagingInput::Tick => {}
        }
        self.entry.advance(cx);
        self.sweep.advance(cx);
        cx.expiries.advance(now, cx.memory);
    }

    /// When [`StagingInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let all = [
            self.entry.deadline(),
            self.expiries.deadline(),
            self.sweep.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// For the status of the node. The host adds what it knows of the bucket.
    #[must_use]
    pub fn health(&self, now: Mono) -> StagingHealth {
        StagingHealth {
            load_failures: self.loads.failures(now),
            puts: self.store.puts,
            gets: self.store.gets,
            ..self.entry.health(now)
        }
    }
}

impl Context<'_> {
    const fn size(&self, bytes: u64) -> u64 {
        bytes / self.divisor
    }

    fn tell(&mut self, to: NodeId, note: &Note) {
        let input = PeersInput::Staging(to, note.encode());
        self.out.messages.push(Message::Peers(input));
    }
}

fn fault_of(error: &ObjectError) -> StagingFault {
    let kind = match error {
        ObjectError::Denied(_) => FaultKind::Denied,
        ObjectError::Absent | ObjectError::Exists | ObjectError::Failed(_) => FaultKind::Gone,
    };
    kind.says(format!("{:.300}", error.to_string()))
}
