//! The two threads that answer calls. The reader decides each call, and passes those that make records on to the writer.
//! So no read waits for a commit.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_http::{Lease, Node};
use chronik_model::Form;
use chronik_model::rights::Operation;
use chronik_node::{
    ApiKey, PartitionAnswer, Permissions, RegistryAnswer, RegistryQuestion, Ticket,
};
use chronik_protocol::own::registry::Call;
use chronik_registry::{
    Decision, Image, MAX_BODY_BYTES, Need, Occasion, Refusal, Request, Rights, Write, decide,
};
use chronik_runtime::sync::lock;
use chronik_runtime::{log, spawn};
use chronik_security::authorizer::Resource;

use crate::keeper::{Keeper, Stale};
use crate::topic::Topic;

/// How long a read waits for the leader before it is served from memory.
const READ_PATIENCE: Duration = Duration::from_secs(2);
/// The same for an id or a guid that memory has.
const SCHEMA_PATIENCE: Duration = Duration::from_millis(200);
/// A write is tried for so long. An election takes less.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);
const WRITE_PAUSE: Duration = Duration::from_millis(50);
/// What the calls that wait may hold together. Further ones are refused.
const MAX_WAITING_BYTES: usize = 16 << 20;
/// What a call counts as, beside its path and body.
const CALL_BYTES: usize = 4 << 10;
/// As much as a command has on its main thread, so that both take the same schemas.
const STACK_BYTES: usize = 8 << 20;

/// The way of calls to their threads.
#[derive(Debug)]
pub(crate) struct Calls {
    node: Arc<dyn Node>,
    is_cluster: bool,
    /// `None` until the threads run.
    reader: Mutex<Option<Sender<Job>>>,
    waiting_bytes: Arc<Mutex<usize>>,
}

/// One call, until it is answered.
struct Job {
    ticket: Ticket,
    request: Request,
    rights: Acls,
    cluster_id: String,
    arrived: Instant,
    _share: Share,
}

struct Acls(Permissions);

/// A part of [`MAX_WAITING_BYTES`], and of the memory budget.
struct Share {
    bytes: usize,
    of: Arc<Mutex<usize>>,
    _lease: Box<dyn Lease>,
}

/// What both threads have.
#[derive(Clone)]
struct Worker {
    node: Arc<dyn Node>,
    keeper: Arc<Keeper>,
}

impl Calls {
    pub(crate) fn new(node: &Arc<dyn Node>, is_cluster: bool) -> Self {
        Self {
            node: Arc::clone(node),
            is_cluster,
            reader: Mutex::default(),
            waiting_bytes: Arc::default(),
        }
    }

    /// Has the question answered. It does not block: an event loop calls it.
    pub(crate) fn take(&self, ticket: Ticket, question: &RegistryQuestion, cluster_id: &str) {
        let job = self.admit(&question.call).map(|(request, _share)| Job {
            ticket,
            request,
            rights: Acls(question.permissions.clone()),
            cluster_id: cluster_id.to_owned(),
            arrived: Instant::now(),
            _share,
        });
        let decision = match job {
            Ok(job) if job.request.need() == Need::Nothing => {
                job.decide(&*self.node, &Image::default())
            }
            Ok(job) => match self.queue(job) {
                Ok(()) => return,
                Err(why) => Refusal::unavailable(why).into(),
            },
            Err(refusal) => refusal.into(),
        };
        reply(&*self.node, ticket, decision);
    }

    fn admit(&self, call: &Call) -> Result<(Request, Share), Refusal> {
        let level = self
            .node
            .view()
            .map(|it| it.image.level())
            .unwrap_or_default();
        let needed = Form::Request(ApiKey::Registry.code(), 0).level();
        let allowed = level.allows("The schema registry", needed);
        allowed.map_err(|why| Refusal::new(50101, why))?;
        // A copy lets the connection's buffer go.
        let body = match call.body.len() <= MAX_BODY_BYTES {
            true => Bytes::copy_from_slice(&call.body),
            false => call.body.clone(),
        };
        let request = Request::parse(&Call {
            body,
            ..call.clone()
        })?;
        // Each parameter of a few bytes becomes two strings.
        let bytes = CALL_BYTES + 32 * call.path.len() + call.body.len();
        let mut waiting = lock(&self.waiting_bytes);
        if *waiting + bytes > MAX_WAITING_BYTES {
            return Err(Refusal::unavailable("too many requests wait"));
        }
        *waiting += bytes;
        let share = Share {
            bytes,
            of: Arc::clone(&self.waiting_bytes),
            _lease: self.node.lease(bytes),
        };
        Ok((request, share))
    }

    fn queue(&self, job: Job) -> Result<(), String> {
        let mut reader = lock(&self.reader);
        let sender = match &mut *reader {
            Some(sender) => sender,
            none => none.insert(self.start_threads()?),
        };
        sender.send(job).map_err(|it| it.to_string())
    }

    /// The keeper comes last: if a thread can not be had, the others end with their channels.
    fn start_threads(&self) -> Result<Sender<Job>, String> {
        let worker = Worker {
            node: Arc::clone(&self.node),
            keeper: Arc::default(),
        };
        let ((to_reader, calls), (to_writer, writes)) = (channel(), channel());
        let (reader, writer) = (worker.clone(), worker.clone());
        let topic = Topic::new(&self.node, self.is_cluster);
        spawn_deep("registry-writer", move || writer.write_all(writes, topic))?;
        spawn_deep("registry-reader", move || {
            reader.read_all(calls, &to_writer)
        })?;
        let topic = Topic::new(&self.node, self.is_cluster);
        spawn("registry-keeper", move || worker.keeper.run(topic))?;
        Ok(to_reader)
    }
}

impl Worker {
    fn read_all(&self, calls: Receiver<Job>, writer: &Sender<Job>) {
        for job in calls {
            let decision = self.read(&job);
            if decision.records.is_empty() {
                reply(&*self.node, job.ticket, decision);
            } else {
                let sent = writer.send(job);
                assert!(sent.is_ok(), "the writer runs as long as the reader");
            }
        }
    }

    /// Without a leader, only a success or a lack of rights is told. What memory lacks may exist.
    fn read(&self, job: &Job) -> Decision {
        let within = |patience| match self.keeper.current(job.arrived, |since| since + patience) {
            Ok(replica) => Ok(job.decide(&*self.node, &replica.image)),
            Err(Stale { replica, why }) => {
                let decision = replica.map(|it| job.decide(&*self.node, &it.image));
                decision
                    .filter(|it| matches!(it.answer.status, 200 | 403))
                    .ok_or(why)
            }
        };
        let soon = (job.request.need() == Need::Schema).then(|| within(SCHEMA_PATIENCE).ok());
        let decided = soon.flatten().map_or_else(|| within(READ_PATIENCE), Ok);
        decided.unwrap_or_else(|why| Refusal::unavailable(why).into())
    }

    fn write_all(&self, writes: Receiver<Job>, mut topic: Topic) {
        for job in writes {
            let decision = self.write(&job, &mut topic);
            if !decision.records.is_empty() {
                // Memory has the change, should the leader die next.
                drop(
                    self.keeper
                        .current(Instant::now(), |since| since + SCHEMA_PATIENCE),
                );
            }
            for warning in &decision.warnings {
                log!(WARN, "{}", chronik_client::plain(warning));
            }
            reply(&*self.node, job.ticket, decision);
        }
    }

    fn write(&self, job: &Job, topic: &mut Topic) -> Decision {
        let (deadline, mut write) = (job.arrived + WRITE_PATIENCE, Write::default());
        let mut why = "other writes keep it busy".to_owned();
        while Instant::now() < deadline {
            let replica = self.keeper.current(Instant::now(), |_| deadline);
            let attempt = replica.map_err(|it| it.why).and_then(|replica| {
                let now_ms = self.node.clock().now().wall_ms;
                write.attempt(topic, &replica, now_ms, |image| {
                    job.decide_at(now_ms, image)
                })
            });
            match attempt {
                Ok(Some(decision)) => return decision,
                Ok(None) => {}
                Err(trouble) => {
                    why = trouble;
                    thread::sleep(WRITE_PAUSE);
                }
            }
        }
        if write.is_in_doubt() {
            why.push_str(". The change may still be made");
        }
        Refusal::unavailable(why).into()
    }
}

impl Job {
    fn decide(&self, node: &dyn Node, image: &Image) -> Decision {
        self.decide_at(node.clock().now().wall_ms, image)
    }

    fn decide_at(&self, now_ms: i64, image: &Image) -> Decision {
        let occasion = Occasion {
            rights: &self.rights,
            cluster_id: &self.cluster_id,
            now_ms,
        };
        decide(image, occasion, &self.request)
    }
}

impl Rights for Acls {
    fn has(&self, operation: Operation, topic: Option<&str>) -> bool {
        let resource = topic.map_or(Resource::CLUSTER, Resource::topic);
        self.0.has(operation, resource)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        *lock(&self.of) -= self.bytes;
    }
}

fn reply(node: &dyn Node, ticket: Ticket, Decision { answer, right, .. }: Decision) {
    let answer = Box::new(RegistryAnswer { answer, right });
    node.reply(ticket, PartitionAnswer::Registry(answer));
}

/// A thread that may parse schemas.
fn spawn_deep(name: &str, run: impl FnOnce() + Send + 'static) -> Result<(), String> {
    let thread = thread::Builder::new().name(name.to_owned());
    let spawned = thread.stack_size(STACK_BYTES).spawn(run);
    spawned
        .map(drop)
        .map_err(|error| format!("no thread for {name}: {error}"))
}
