//! The threads that answer calls. The reader answers what is quick, and passes the rest on to the checkers. A call that makes
//! records goes on to the writer. So no read waits for a check, a commit or an outside registry.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use chronik_registry::{Decision, Need, Refusal, Write};
use chronik_runtime::log;
use chronik_runtime::sync::lock;

use crate::calls::Job;
use crate::keeper::{Keeper, Stale};
use crate::outside::Outside;
use crate::topic::Topic;

/// How long a read waits for the leader before it is served from memory.
const READ_PATIENCE: Duration = Duration::from_secs(2);
/// The same for an id or a guid that memory has.
const SCHEMA_PATIENCE: Duration = Duration::from_millis(200);
/// How long a read waits for a mirror to bring an id. A record that names it may have been copied first.
const MIRROR_PATIENCE: Duration = Duration::from_secs(1);
/// A call that has waited so long for a checker is refused.
const CHECK_PATIENCE: Duration = Duration::from_secs(10);
/// A write is tried for so long. An election takes less.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(25);
/// As much as a command has on its main thread, so that both take the same schemas.
const STACK_BYTES: usize = 8 << 20;

/// Where the schemas come from.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    Topic(Arc<Keeper>),
    Outside(Arc<Outside>),
}

/// What the reader and each checker have.
#[derive(Clone)]
pub(crate) struct Workers {
    source: Source,
    /// With the time at which the call was first decided.
    writer: Sender<(Job, Instant)>,
}

impl Workers {
    /// The way to the reader. The keeper comes last: if a thread can not be had, the others end with their channels.
    pub(crate) fn start(source: &Source) -> Result<Sender<Job>, String> {
        let ((to_reader, calls), (to_checkers, checks)) = (channel(), channel());
        let ((writer, writes), source) = (channel(), source.clone());
        let (workers, checks) = (Self { source, writer }, Arc::new(Mutex::new(checks)));
        // These compute, and those wait for answers.
        let checkers = match workers.source {
            Source::Topic(_) => 2,
            Source::Outside(_) => 8,
        };
        for _ in 0..checkers {
            let (checker, checks) = (workers.clone(), Arc::clone(&checks));
            spawn("registry-checker", move || checker.check_all(&checks))?;
        }
        let reader = workers.clone();
        spawn("registry-reader", move || {
            reader.read_all(calls, &to_checkers)
        })?;
        if let Source::Topic(keeper) = workers.source {
            let shared = Arc::clone(&keeper);
            spawn("registry-writer", move || write_all(&shared, writes))?;
            spawn("registry-keeper", move || keeper.run())?;
        }
        Ok(to_reader)
    }

    fn read_all(&self, calls: Receiver<Job>, checkers: &Sender<Job>) {
        for job in calls {
            let decision = match &self.source {
                _ if job.request.is_heavy() => None,
                Source::Topic(keeper) => read(keeper, &job, job.arrived),
                Source::Outside(outside) => outside.recall(job.occasion(), &job.request),
            };
            match decision {
                Some(decision) => self.finish(job, decision),
                None => assert!(checkers.send(job).is_ok(), "checkers outlast the reader"),
            }
        }
    }

    fn check_all(&self, checks: &Mutex<Receiver<Job>>) {
        let next = || lock(checks).recv();
        while let Ok(job) = next() {
            let decision = match &self.source {
                _ if job.arrived.elapsed() > CHECK_PATIENCE => {
                    Refusal::unavailable("other requests keep it busy").into()
                }
                Source::Topic(keeper) => read_with_retries(keeper, &job),
                Source::Outside(it) => {
                    let call = (job.occasion(), &job.request);
                    it.ask(call, job.arrived, job.most_bytes())
                }
            };
            self.finish(job, decision);
        }
    }

    fn finish(&self, job: Job, decision: Decision) {
        if decision.records.is_empty() {
            return job.answer(decision);
        }
        let sent = self.writer.send((job, Instant::now()));
        assert!(sent.is_ok(), "the writer outlasts the others");
    }
}

/// The decision on all that was committed at `moment`; `None` while it is worth waiting for a mirror.
/// Without a leader, only a success or a lack of rights is told. What memory lacks may exist.
fn read(keeper: &Keeper, job: &Job, moment: Instant) -> Option<Decision> {
    if job.request.need() == Need::Schema
        && let Err(stale) = keeper.current(moment, |since| since + SCHEMA_PATIENCE)
        && let Some(decision) = stale.replica.map(|it| job.decide(&it.image))
        && decision.answer.status == 200
    {
        return Some(decision);
    }
    match keeper.current(moment, |since| since + READ_PATIENCE) {
        Ok(replica) => {
            let (decision, named) = (job.decide(&replica.image), job.request.named_schema());
            let is_awaited = decision.answer.status == 404
                && moment < job.arrived + MIRROR_PATIENCE
                && named.is_some_and(|(id, subject)| replica.image.may_be_next(id, &subject))
                && keeper.is_mirrored();
            (!is_awaited).then_some(decision)
        }
        Err(Stale { replica, why }) => {
            let replica = replica.filter(|_| job.request.takes_stale());
            let decision = replica.map(|it| job.decide(&it.image));
            let told = decision.filter(|it| matches!(it.answer.status, 200 | 403));
            Some(told.unwrap_or_else(|| Refusal::unavailable(why).into()))
        }
    }
}

fn read_with_retries(keeper: &Keeper, job: &Job) -> Decision {
    let mut moment = job.arrived;
    loop {
        if let Some(decision) = read(keeper, job, moment) {
            return decision;
        }
        if job.arrived.elapsed() < MIRROR_PATIENCE {
            thread::sleep(PAUSE);
        }
        moment = Instant::now();
    }
}

fn write_all(keeper: &Keeper, writes: Receiver<(Job, Instant)>) {
    let mut topic = keeper.topic();
    for (job, decided) in writes {
        // A long check uses no more than half of the time up.
        let deadline = (job.arrived + WRITE_PATIENCE).max(decided + WRITE_PATIENCE / 2);
        let decision = write(keeper, &job, &mut topic, deadline);
        if !decision.records.is_empty() {
            // Memory has the change, should the leader die next.
            drop(keeper.current(Instant::now(), |since| since + SCHEMA_PATIENCE));
        }
        for warning in &decision.warnings {
            log!(WARN, "{}", chronik_client::plain(warning));
        }
        job.answer(decision);
    }
}

fn write(keeper: &Keeper, job: &Job, topic: &mut Topic, deadline: Instant) -> Decision {
    let (mut write, mut why) = (Write::default(), "other writes keep it busy".to_owned());
    while Instant::now() < deadline {
        let replica = keeper.current(Instant::now(), |_| deadline);
        let attempt = replica.map_err(|it| it.why).and_then(|replica| {
            let occasion = job.occasion();
            write.attempt(topic, &replica, occasion.now_ms, |image| {
                job.decide_on(occasion, image)
            })
        });
        match attempt {
            Ok(Some(decision)) => return decision,
            Ok(None) => {}
            Err(trouble) => {
                why = trouble;
                thread::sleep(PAUSE);
            }
        }
    }
    if write.is_in_doubt() {
        why.push_str(". The change may still be made");
    }
    Refusal::unavailable(why).into()
}

/// A thread that may parse schemas.
fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<(), String> {
    let thread = thread::Builder::new().name(name.to_owned());
    let spawned = thread.stack_size(STACK_BYTES).spawn(run);
    spawned
        .map(drop)
        .map_err(|error| format!("no thread for {name}: {error}"))
}
