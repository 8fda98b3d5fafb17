//! The threads of schema validation. Checkers examine batches, and never wait for the registry: a request that needs it is parked.
//! One more thread asks the registry. None runs before the first batch, and none wakes without one.

mod lookups;
mod tally;

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use chronik_http::{Lease, Node};
use chronik_metrics::ValidatedSample;
use chronik_model::Mono;
use chronik_model::batch::{BatchError, RefusedRecords};
use chronik_model::compression::Decompressor;
use chronik_node::{PartitionAnswer, SchemaQuestion, SchemaVerdict, Ticket, UncheckedBatch};
use chronik_registry::validation::{Batch, Memory, Outcome, Round, Wanted};
use chronik_runtime::log;
use chronik_runtime::sync::lock;

use lookups::Lookups;
use tally::Tally;

/// As much as the threads have that parse schemas for calls.
const STACK_BYTES: usize = 8 << 20;

/// The way of batches to their threads.
#[derive(Debug)]
pub(crate) struct Validation {
    node: Arc<dyn Node>,
    state: Mutex<State>,
    /// A request is ready, or was parked.
    for_checkers: Condvar,
    /// There is a question for the registry.
    for_lookups: Condvar,
    tally: Mutex<Tally>,
}

#[derive(Debug, Default)]
struct State {
    /// Threads that run. The first is that of the lookups.
    threads: u16,
    memory: Memory,
    ready: VecDeque<Job>,
    /// With the round that has ended, and what it waits for.
    parked: Vec<(Job, Round, Vec<Wanted>)>,
}

/// One request. Its connection is not read meanwhile, so there are no more jobs than connections.
#[derive(Debug)]
struct Job {
    ticket: Ticket,
    question: SchemaQuestion,
    verdicts: Vec<Option<SchemaVerdict>>,
    /// Refused records that further verdicts may name.
    may_name: usize,
    last: Option<Round>,
    _lease: Box<dyn Lease>,
}

impl Validation {
    pub(crate) fn new(node: &Arc<dyn Node>) -> Arc<Self> {
        Arc::new(Self {
            node: Arc::clone(node),
            state: Mutex::default(),
            for_checkers: Condvar::new(),
            for_lookups: Condvar::new(),
            tally: Mutex::default(),
        })
    }

    /// Has the question answered. It does not block: an event loop calls it.
    pub(crate) fn take(self: &Arc<Self>, ticket: Ticket, question: &SchemaQuestion) {
        let sizes = question.batches.iter().map(|it| it.bytes.len());
        let copied = sizes.filter(|it| *it <= UncheckedBatch::COPIED_BYTES);
        let job = Job {
            ticket,
            question: question.clone(),
            verdicts: vec![None; question.batches.len()],
            may_name: RefusedRecords::MOST_NAMED,
            last: None,
            _lease: self.node.lease(copied.sum()),
        };
        let mut state = lock(&self.state);
        if self.has_threads(&mut state) {
            state.ready.push_back(job);
            drop(state);
            self.for_checkers.notify_one();
        } else {
            drop(state);
            self.reply(job);
        }
    }

    /// The figures of the topics that still exist.
    pub(crate) fn sample(&self) -> Vec<ValidatedSample> {
        let view = self.node.view();
        view.map_or_else(Vec::new, |it| lock(&self.tally).sample(&it))
    }

    /// Starts those that do not run yet. There is a checker for each shard, and one more so that a large batch holds up nobody.
    fn has_threads(self: &Arc<Self>, state: &mut State) -> bool {
        while state.threads < self.node.shard_count() + 2 {
            let (name, run): (_, fn(&Self) -> !) = match state.threads {
                0 => ("schema-lookups", Self::look_up_all),
                _ => ("schema-checker", Self::check_all),
            };
            let (this, thread) = (Arc::clone(self), thread::Builder::new());
            let thread = thread.name(name.to_owned()).stack_size(STACK_BYTES);
            if let Err(error) = thread.spawn(move || run(&this)) {
                lock(&self.tally).trouble(&format!("no thread for {name}: {error}"));
                break;
            }
            state.threads += 1;
        }
        state.threads > 1
    }

    fn check_all(&self) -> ! {
        let mut scratch = Decompressor::new();
        loop {
            let (mut job, round) = self.next_job();
            let open = self.examine(&mut job, round, &mut scratch);
            let mut state = lock(&self.state);
            state.memory.want(round, &open);
            if state.memory.has_questions() {
                self.for_lookups.notify_one();
            }
            if open.is_empty() {
                drop(state);
                self.reply(job);
            } else {
                state.parked.push((job, round, open));
                // This checker may take a long job next. Another one has to know the deadline.
                self.for_checkers.notify_all();
            }
        }
    }

    fn next_job(&self) -> (Job, Round) {
        let mut state = lock(&self.state);
        loop {
            let now = self.now();
            let State { memory, parked, .. } = &mut *state;
            let mut waiting = parked.iter();
            let due = waiting.position(|(_, round, open)| memory.is_due(now, *round, open));
            let due = due.map(|at| parked.remove(at).0);
            if let Some(mut job) = due.or_else(|| state.ready.pop_front()) {
                let round = state.memory.round(now, job.last);
                job.last = Some(round);
                return (job, round);
            }
            let deadline = state.parked.iter().map(|it| it.1.deadline()).min();
            state = match deadline {
                None => wait(&self.for_checkers, state),
                Some(at) => {
                    let woken = self.for_checkers.wait_timeout(state, at.since(now));
                    woken.unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }

    /// Judges the batches that have no verdict yet. Returns what the others wait for.
    fn examine(&self, job: &mut Job, round: Round, scratch: &mut Decompressor) -> Vec<Wanted> {
        let mut open = Vec::new();
        let mut recall = |it: &Wanted| lock(&self.state).memory.recall(self.now(), round, it);
        let all = job.question.batches.iter().zip(&mut job.verdicts);
        for (unchecked, place) in all.filter(|it| it.1.is_none()) {
            let batch = Batch {
                topic: unchecked.topic.as_str(),
                rules: unchecked.rules,
                max_message_bytes: unchecked.max_message_bytes,
                bytes: &unchecked.bytes,
            };
            *place = match batch.examine(round, &mut recall, scratch) {
                Outcome::Passed(framings) => Some(SchemaVerdict::Passed(framings)),
                Outcome::Refused(mut error) => {
                    if let BatchError::Refused(records) = &mut error {
                        records.name_at_most(job.may_name);
                        job.may_name -= records.named().len();
                    }
                    Some(SchemaVerdict::Refused(error))
                }
                Outcome::Unchecked => Some(SchemaVerdict::Unchecked),
                Outcome::Waits(wanted) => {
                    open.extend(wanted);
                    None
                }
            };
        }
        open
    }

    fn look_up_all(&self) -> ! {
        let (mut lookups, mut lease) = (Lookups::new(&self.node), self.node.lease(0));
        loop {
            let mut state = lock(&self.state);
            let Some(lookup) = state.memory.next(self.now()) else {
                drop(wait(&self.for_lookups, state));
                continue;
            };
            drop(state);
            let found = lookups.ask(&lookup);
            log!(TRACE, wanted = ?lookup.wanted, is_answered = found.is_ok(), "schema looked up");
            if let Err(why) = &found {
                lock(&self.tally).trouble(why);
            }
            let mut state = lock(&self.state);
            match found {
                Ok(found) => state.memory.answered(found),
                Err(_) => state.memory.failed(self.now()),
            }
            let (bytes, is_awaited) = (state.memory.bytes(), !state.parked.is_empty());
            drop(state);
            lease.resize(bytes as u64);
            if is_awaited {
                self.for_checkers.notify_all();
            }
        }
    }

    fn reply(&self, job: Job) {
        let mut tally = lock(&self.tally);
        let all = job.question.batches.iter().zip(job.verdicts);
        let told = all.map(|(batch, verdict)| {
            let verdict = verdict.unwrap_or(SchemaVerdict::Unchecked);
            tally.settle(&job.question, batch, verdict)
        });
        let answer = PartitionAnswer::Schemas(told.collect());
        drop(tally);
        self.node.reply(job.ticket, answer);
    }

    fn now(&self) -> Mono {
        self.node.clock().now().mono
    }
}

fn wait<'a>(event: &Condvar, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
    event.wait(state).unwrap_or_else(PoisonError::into_inner)
}
