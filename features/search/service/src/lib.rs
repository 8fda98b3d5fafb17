//! Search as a service: the search port, and the index of this node's replicas. `chronik_search` says what the answers are.

mod index;
mod queries;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use chronik_http::{
    Access, Begun, ClientQuestion, GET_OR_HEAD, Guard, Head, Lane, LaneLimits, Need, Node, Problem,
    QUERY_BYTES, Request, Response, Route, Service, decoded,
};
use chronik_metrics::StoreSample;
use chronik_node::{Identity, Ticket};
use chronik_runtime::{log, spawn};
use chronik_search::elastic::{self, Answer};
use chronik_settings::ServerConfig;

use index::{Indexer, Indexes, answer_lookups};
use queries::Queries;

/// Queries that run at once.
const RUNNING: usize = 2;
/// Queries that wait for those. Further ones are refused.
const WAITING: usize = 8;
/// What a client asks first, which needs no login, and all other requests.
const ROUTES: [Route; 2] = [
    Route::new(GET_OR_HEAD, "/", Access::NoForeignPages),
    Route::new(&[], Route::ANY_PATH, Access::Guarded(Need::Read)),
];

/// The index, which every node keeps, and the queries of the search port.
#[derive(Debug)]
pub struct Search {
    indexes: Arc<Indexes>,
    data_dir: PathBuf,
    cores: usize,
    is_cluster: bool,
    /// `None` without a search port.
    queries: Option<Arc<Queries>>,
    lane: Arc<Lane>,
    /// Why the port serves fewer callers than its address suggests.
    warning: Option<String>,
    /// Known once the node has joined its cluster.
    about: OnceLock<Answer>,
}

impl Search {
    /// Its threads begin with [`Service::start`].
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Self {
        let limits = LaneLimits {
            thread: "search",
            places: RUNNING + WAITING,
            busy: format!("{RUNNING} searches run and {WAITING} wait: try again"),
            running: RUNNING,
            memory_bytes: QUERY_BYTES,
            takes_body_first: false,
        };
        let port = config.search.as_ref();
        Self {
            indexes: Arc::new(Indexes::new(node)),
            data_dir: config.data_dir.clone(),
            cores: config.limits.cores,
            is_cluster: config.cluster.is_some(),
            queries: port.map(|port| Arc::new(Queries::new(config, node, port))),
            lane: Lane::new(node, limits),
            warning: port.and_then(|port| Guard::of_search(config).warning("search", port)),
            about: OnceLock::new(),
        }
    }
}

impl Service for Search {
    fn start(self: Arc<Self>, identity: &Identity) -> Result<(), String> {
        let node = format!("node-{}", identity.node_id.0);
        let version = env!("CARGO_PKG_VERSION");
        self.about
            .get_or_init(|| elastic::about(&node, &identity.cluster_id, version));
        if let Some(warning) = &self.warning {
            log!(WARN, "{warning}");
        }
        let indexer = Indexer::new(
            Arc::clone(&self.indexes),
            self.data_dir.clone(),
            self.cores,
            self.is_cluster,
        );
        spawn("indexer", move || indexer.run())?;
        spawn("lookups", move || answer_lookups(&self.indexes)).map(drop)
    }

    fn routes(&self) -> Vec<Route> {
        ROUTES.to_vec()
    }

    fn begin(self: Arc<Self>, request: Request<'_>) -> Result<Begun, Problem> {
        if let Some(about) = self.about.get().filter(|_| request.route == 0) {
            return Ok(Begun::Answered(response(about.clone())));
        }
        if request.head.header("content-encoding").is_some() {
            let why = "compressed bodies are not served: turn the client's compression off";
            return Err(Problem::new(415, why));
        }
        let queries = self.queries.clone().ok_or_else(Problem::no_route)?;
        let request = without_body(request.head);
        Ok(Begun::Work(self.lane.work(true, move |body, visit| {
            let request = elastic::Request { body, ..request };
            queries.answer(&request, visit).map(response)
        })))
    }

    /// Clients choose their exception by the status and by the kind.
    fn refuse(&self, problem: Problem) -> Response {
        let kind = match problem.status {
            401 | 403 => "security_exception",
            429 | 503 => "es_rejected_execution_exception",
            _ => "illegal_argument_exception",
        };
        response(Answer::error(problem.status, kind, &problem.detail))
    }

    fn ask(&self, ticket: Ticket, question: ClientQuestion<'_>) -> bool {
        let ClientQuestion::Search(body) = question else {
            return false;
        };
        index::ask(&self.indexes, ticket, body);
        true
    }

    fn add_metrics(&self, sample: &mut StoreSample) {
        sample.search = index::sample(&self.indexes);
    }

    fn on_view(&self) {
        self.indexes.wake();
    }

    fn on_step(&self) {
        self.indexes.wake();
    }
}

/// Elasticsearch's clients refuse a server whose answers do not name that product.
fn response(answer: Answer) -> Response {
    let response = Response::new(answer.status, answer.content_type, answer.body.into_bytes());
    let response = response.with("x-elastic-product", "Elasticsearch");
    match answer.status {
        401 => response.with(
            "www-authenticate",
            r#"Basic realm="chronik", charset="UTF-8""#,
        ),
        _ => response,
    }
}

fn without_body(head: &Head<'_>) -> elastic::Request {
    let parameters = head.query.replace('+', " ");
    let parameters = parameters.split('&').filter(|it| !it.is_empty());
    let parameters = parameters.map(|it| it.split_once('=').unwrap_or((it, "")));
    let path = head.path.split('/').filter(|it| !it.is_empty());
    elastic::Request {
        method: head.method.to_owned(),
        path: path.map(decoded).collect(),
        parameters: parameters
            .map(|it| (decoded(it.0), decoded(it.1)))
            .collect(),
        body: Bytes::new(),
    }
}
