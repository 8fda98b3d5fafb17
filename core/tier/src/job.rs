//! Work that is written as an `async fn`, and stepped as a machine. A job never waits without a deadline.
//! It waits for one thing at a time, unless it has a [`JoinSet`](chronik_executor::JoinSet).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use chronik_executor::{Executor, Task};
use chronik_model::tier::Refusal;
use chronik_model::{Mono, Now};

use crate::ask::{Ask, Reply};
use crate::format::FormatError;
use crate::object::{ObjectDone, ObjectError, ObjectOp, ObjectRequest, RetryPolicy, Token};

/// Work that ends with a `T`. It is not `Send`: one thread makes it and steps it. To drop it is safe at any time.
pub struct Job<T> {
    io: Io,
    task: Task<T>,
}

/// What a host tells a job. An answer that it no longer waits for does no harm.
#[derive(Debug, Clone)]
pub enum Input {
    /// The job is new, or its deadline has come.
    Time,
    /// The store has answered.
    Object(ObjectDone),
    /// Bytes of this request to the store are moving, so its time begins anew.
    Moving(Token),
    /// The host has answered.
    Reply(Token, Reply),
}

/// What machines want done. A host keeps one for its whole life, and empties the lists after each step.
#[derive(Debug, Default)]
#[expect(clippy::partial_pub_fields, reason = "only the outbox makes tokens")]
pub struct Outbox {
    /// For the store.
    pub objects: Vec<ObjectRequest>,
    /// For the rest of the node.
    pub asks: Vec<(Token, Ask)>,
    tokens: u64,
}

/// Why work has ended early. The text is one line for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The store has failed in each try.
    #[error("{0}: {1}")]
    Store(String, ObjectError),
    /// The object of this name was wrong in each try.
    #[error("{0} is damaged: {1}")]
    Damaged(String, FormatError),
    /// The controller has refused a change.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The disk, the local log or the way to the controller has failed.
    #[error("{0}")]
    Host(String),
    /// This node does not see the catalog that the cluster has published.
    #[error("this node does not find the cluster's catalog in its bucket")]
    NoCatalog,
}

/// A job's way to its host.
#[derive(Clone)]
pub(crate) struct Io {
    executor: Executor,
    state: Rc<RefCell<JobState>>,
    pub(crate) retry_policy: RetryPolicy,
}

/// A machine that runs one job after the other, each with the memory that the last one has left.
pub(crate) struct Worker<M, R> {
    memory: Option<M>,
    job: Option<Job<(M, R)>>,
}

pub(crate) enum Call {
    Object(ObjectOp, Duration),
    Ask(Box<Ask>),
}

#[derive(Default)]
struct JobState {
    /// By the order in which they began.
    waits: BTreeMap<u64, Wait>,
    waits_begun: u64,
    last_token: u64,
    held_bytes: u64,
}

struct Wait {
    time: Duration,
    until: Mono,
    /// Until the end of the step, which gives it its token.
    call: Option<Call>,
    token: Option<Token>,
    arrived: Option<Input>,
}

impl<T> Job<T> {
    pub(crate) fn new(retry_policy: RetryPolicy, work: impl AsyncFnOnce(Io) -> T + 'static) -> Self
    where
        T: 'static,
    {
        let io = Io {
            executor: Executor::default(),
            state: Rc::default(),
            retry_policy,
        };
        let inner = io.clone();
        let task = io.executor.spawn(async move { work(inner).await });
        Self { io, task }
    }

    /// Takes one input, and works until it has to wait. The result comes once.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Outbox) -> Option<T> {
        self.io.state.borrow_mut().take(now, input);
        self.io.executor.run(now);
        if self.task.is_done() {
            return self.task.take_result();
        }
        let state = &mut *self.io.state.borrow_mut();
        for wait in state.waits.values_mut() {
            let token = match wait.call.take() {
                Some(Call::Object(op, timeout)) => out.request(op, timeout),
                Some(Call::Ask(ask)) => out.ask(*ask),
                None => continue,
            };
            (wait.token, state.last_token) = (Some(token), token.0);
        }
        None
    }

    /// When it wants [`Input::Time`]; `None` once it has ended.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        (!self.task.is_done()).then(|| self.io.executor.deadline().unwrap_or_default())
    }
}

impl<T> fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Job")
    }
}

impl Outbox {
    pub(crate) fn request(&mut self, op: ObjectOp, timeout: Duration) -> Token {
        let token = self.token();
        self.objects.push(ObjectRequest { token, op, timeout });
        token
    }

    fn ask(&mut self, ask: Ask) -> Token {
        let token = self.token();
        self.asks.push((token, ask));
        token
    }

    const fn token(&mut self) -> Token {
        self.tokens += 1;
        Token(self.tokens)
    }
}

impl Io {
    pub(crate) fn now(&self) -> Now {
        self.executor.now()
    }

    /// Waits before the try that follows so many failures.
    pub(crate) async fn pause(&self, failures: u32) {
        let token = Token(self.state.borrow().last_token);
        self.wait(None, self.retry_policy.pause_after(failures, token))
            .await;
    }

    /// Counts so many bytes as held by the job while `work` runs.
    pub(crate) async fn holding<T>(&self, bytes: u64, work: impl Future<Output = T>) -> T {
        self.state.borrow_mut().held_bytes += bytes;
        let result = work.await;
        self.state.borrow_mut().held_bytes -= bytes;
        result
    }

    /// The answer to `call`, or `None` after `time` in which nothing of it has moved.
    pub(crate) async fn wait(&self, call: Option<Call>, time: Duration) -> Option<Input> {
        let number = self
            .state
            .borrow_mut()
            .begin_wait(self.now().mono, call, time);
        let ended = || {
            let waits = &mut self.state.borrow_mut().waits;
            let wait = &waits[&number];
            let is_over = wait.arrived.is_some() || self.executor.has_come(wait.until);
            is_over.then(|| waits.remove(&number)?.arrived)
        };
        self.executor.until(ended).await
    }
}

impl<M: 'static, R: 'static> Worker<M, R> {
    pub(crate) const fn new(memory: M) -> Self {
        Self {
            memory: Some(memory),
            job: None,
        }
    }

    /// Makes the next job, unless one is under way.
    pub(crate) fn begin(
        &mut self,
        retry_policy: RetryPolicy,
        work: impl AsyncFnOnce(Io, &mut M) -> R + 'static,
    ) {
        if let Some(mut memory) = self.memory.take() {
            self.job = Some(Job::new(retry_policy, async move |io| {
                let result = work(io, &mut memory).await;
                (memory, result)
            }));
        }
    }

    pub(crate) fn step(&mut self, now: Now, input: Input, out: &mut Outbox) -> Option<R> {
        let (memory, result) = self.job.as_mut()?.step(now, input, out)?;
        (self.memory, self.job) = (Some(memory), None);
        Some(result)
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.job.as_ref()?.deadline()
    }

    pub(crate) fn held_bytes(&self) -> u64 {
        (self.job.as_ref()).map_or(0, |it| it.io.state.borrow().held_bytes)
    }
}

impl<M, R> fmt::Debug for Worker<M, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.job.is_some() { "busy" } else { "idle" })
    }
}

impl JobState {
    fn take(&mut self, now: Now, input: Input) {
        let token = match &input {
            Input::Time => return,
            Input::Object(done) => done.token,
            Input::Moving(token) | Input::Reply(token, _) => *token,
        };
        if let Some(wait) = self.waits.values_mut().find(|it| it.token == Some(token)) {
            match input {
                Input::Moving(_) => wait.until = now.mono + wait.time,
                Input::Time | Input::Object(_) | Input::Reply(..) => wait.arrived = Some(input),
            }
        }
    }

    fn begin_wait(&mut self, now: Mono, call: Option<Call>, time: Duration) -> u64 {
        let wait = Wait {
            time,
            until: now + time,
            call,
            token: None,
            arrived: None,
        };
        self.waits_begun += 1;
        self.waits.insert(self.waits_begun, wait);
        self.waits_begun
    }
}
