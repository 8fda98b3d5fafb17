//! Produce, consume and administer over HTTP, with the API of Confluent's REST Proxy.
//!
//! The service is a Kafka client of its own node, in the caller's name. In a cluster the node forwards that client's
//! requests, so nothing here looks for a leader.
//!
//! **Invariant**: a record is reported as stored only after `acks=all`, and a consumer's position
//! moves only over records that an answer holds.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

mod admin;
mod body;
mod consumer;
mod format;
mod jobs;
mod json_key;
mod lists;
mod produce;
mod raw;
mod read;
mod recent;
mod refusal;
mod room;
mod route;
mod schemas;
mod sessions;
mod stream;
mod write;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use chronik_client::Client;
use chronik_http::{
    Access, Begun, Guard, Lane, LaneLimits, Need, Node, Pieces, Port, Problem, Request, Response,
    Route, Service, Visit,
};
use chronik_metrics::StoreSample;
use chronik_node::Identity;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_settings::{HostPort, ServerConfig};

use body::Body;
use consumer::Consumers;
use recent::Recent;
use refusal::Refusal;
use room::{Room, Share};
use route::{Action, Addresses, Asked};
use sessions::Sessions;
use stream::Stream;
use write::Producers;

/// Requests that run at once in the lane of writes, and in that of lists and commits.
const RUNNING: usize = 32;
/// Reads that run at once. Most of them wait for records, so further ones do not wait, and leave connections to the writers.
const READS: usize = Port::REST_CONNECTIONS / 4 * 3;

/// The service of the REST port. It has no thread until somebody asks.
#[derive(Debug)]
pub struct Rest {
    node: Arc<dyn Node>,
    addresses: Addresses,
    sessions: Sessions,
    /// Of the answers to reads, and of all else. So slow readers keep nobody from writing.
    pages: Arc<Room>,
    room: Arc<Room>,
    /// The turn to decompress a batch that takes much memory.
    large_batch: Mutex<()>,
    producers: Producers,
    consumers: Arc<Consumers>,
    /// Each kind of request waits for something else, and keeps no other kind waiting.
    writes: Arc<Lane>,
    reads: Arc<Lane>,
    others: Arc<Lane>,
    /// Why the port serves fewer callers than its address suggests.
    warning: Option<String>,
    /// `rest.anonymous.admin.enable`.
    has_anonymous_admin: bool,
    /// Known once the node has joined its cluster.
    cluster_id: OnceLock<String>,
    requests: AtomicU64,
    /// Records that a request has had, and that were not written.
    failed_records: AtomicU64,
}

/// What the handler of a request works with.
struct Call<'a> {
    rest: &'a Rest,
    asked: &'a Asked,
    visit: &'a Visit,
    /// It has logged in as the caller.
    client: &'a mut Client,
    recent: &'a mut Recent,
    /// It grows before a large answer is given.
    unsent: &'a mut Share,
}

/// One request, from piece to piece of its body.
struct Exchange {
    asked: Asked,
    body: Body,
    stream: Stream,
    /// Holds the last answer until it has left.
    unsent: Share,
}

impl Rest {
    /// For the port at `address`.
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig, address: &HostPort) -> Self {
        // The request of a caller who has gone keeps its place for a moment.
        let places = 2 * Port::REST_CONNECTIONS;
        let lane = |running, places| {
            let limits = LaneLimits {
                thread: "rest-call",
                places,
                busy: format!("{places} requests run or wait: try again"),
                running,
                memory_bytes: 0,
                takes_body_first: false,
            };
            Lane::new(node, limits)
        };
        let guard = Guard::of_rest(config);
        Self {
            node: Arc::clone(node),
            addresses: Addresses::new(config, address, guard.rules().is_encrypted),
            sessions: Sessions::new(node, config, address),
            pages: Arc::default(),
            room: Arc::default(),
            large_batch: Mutex::default(),
            producers: Producers::default(),
            consumers: Arc::default(),
            writes: lane(RUNNING, places),
            reads: lane(READS, READS),
            others: lane(RUNNING, places),
            warning: guard.warning("REST", address),
            has_anonymous_admin: config.console.rest_anonymous_admin,
            cluster_id: OnceLock::new(),
            requests: AtomicU64::new(0),
            failed_records: AtomicU64::new(0),
        }
    }

    fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    fn step(
        &self,
        exchange: &mut Exchange,
        (piece, is_last): (&[u8], bool),
        visit: &Visit,
    ) -> Result<Response, Problem> {
        let Exchange {
            asked,
            body,
            stream,
            unsent,
        } = exchange;
        let answered = self.sessions.with(visit, |client, recent| {
            let mut call = Call {
                rest: self,
                asked,
                visit,
                client,
                recent,
                unsent,
            };
            body.add(piece);
            match &asked.action {
                Action::Stream(topic) => stream.step(&mut call, topic, body, is_last),
                Action::Whole(whole) if is_last => call.answer(whole, body.bytes()?),
                Action::Whole(_) => Ok(Pieces::NOT_YET),
            }
        });
        unsent.hold(answered.as_ref().map_or(0, |it| it.body.len()));
        answered.or_else(|refusal| match refusal.status() {
            // The port adds the ways to log in.
            401 => Err(Problem::new(401, refusal.message)),
            _ => Ok(refusal.response()),
        })
    }
}

impl Service for Rest {
    fn start(self: Arc<Self>, identity: &Identity) -> Result<(), String> {
        self.cluster_id.get_or_init(|| identity.cluster_id.clone());
        if let Some(warning) = &self.warning {
            log!(WARN, "{warning}");
        }
        Ok(())
    }

    fn routes(&self) -> Vec<Route> {
        let access = Access::Guarded(Need::Change);
        vec![Route::new(&[], Route::ANY_PATH, access)]
    }

    fn begin(self: Arc<Self>, request: Request<'_>) -> Result<Begun, Problem> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        request.head.check_accepts_json()?;
        let asked = match Asked::of(request.head, &self.addresses) {
            Ok(asked) => asked,
            Err(refusal) => return Ok(Begun::Answered(refusal.response())),
        };
        let (lane, room) = match &asked.action {
            action if action.writes() => (&self.writes, &self.room),
            action if action.reads() => (&self.reads, &self.pages),
            Action::Stream(_) | Action::Whole(_) => (&self.others, &self.room),
        };
        let lane = Arc::clone(lane);
        let exchange = Arc::new(Mutex::new(Exchange {
            asked,
            body: Body::new(Share::new(&self.room, &*self.node)),
            stream: Stream::default(),
            unsent: Share::new(room, &*self.node),
        }));
        Ok(Begun::Pieces(Pieces(Box::new(move |is_last| {
            let (rest, exchange) = (Arc::clone(&self), Arc::clone(&exchange));
            lane.work(true, move |piece, visit| {
                rest.step(&mut lock(&exchange), (&piece, is_last), visit)
            })
        }))))
    }

    fn refuse(&self, problem: Problem) -> Response {
        let code = match i32::from(problem.status) {
            status @ (401 | 403) => status * 100 + 1,
            status => status,
        };
        let refused = Refusal::new(code, problem.detail).response();
        let challenges = problem.challenges.into_iter();
        challenges.fold(refused, |response, it| {
            response.with("www-authenticate", it)
        })
    }

    fn add_metrics(&self, sample: &mut StoreSample) {
        sample.rest.requests = self.requests.load(Ordering::Relaxed);
        sample.rest.failed_records = self.failed_records.load(Ordering::Relaxed);
        sample.rest.consumers = self.consumers.count() as u64;
    }
}
