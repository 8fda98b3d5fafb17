//! The registry port. It turns HTTP into calls on a connection of the caller's own, so the node checks logins and quotas.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chronik_client::{Client, Target};
use chronik_http::{
    Access, Begun, Head, HttpCaller, Inside, Lane, LaneLimits, Need, Node, Port, Problem, Response,
    Route, Visit,
};
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::registry::{Call, CallAnswer, Field, RegistryRequest};
use chronik_registry::Refusal;
use chronik_runtime::sync::lock;
use chronik_settings::{HostPort, ServerConfig};

use crate::topic::{Asked, client_inside};

/// The registry has the table of routes.
pub(crate) const ROUTE: Route = Route::new(&[], Route::ANY_PATH, Access::Guarded(Need::Change));

/// An answer has the first of these that its caller names, or else the first.
const MEDIA_TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];
/// Longer than the registry tries a write.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Requests that run at once in each lane.
const RUNNING: usize = 16;
/// Requests with a body that run or wait. Each may have 1 MiB.
const WITH_BODY: usize = 128;
/// Connections that are kept for the next request of their caller, who so logs in once.
const KEPT: usize = 32;
/// A login counts for so long. Then a password that was changed no longer works.
const LOGIN_LASTS: Duration = Duration::from_secs(60);
/// Of a path with its query. A call has room for twice as much.
const MAX_URL_BYTES: usize = 16 << 10;

/// What all requests of the port share.
#[derive(Debug)]
pub(crate) struct Entrance {
    inside: Inside,
    reads: Arc<Lane>,
    /// A write may wait for a leader, and keeps no read waiting.
    others: Arc<Lane>,
    /// The one that was used last is at the back.
    kept: Mutex<VecDeque<Kept>>,
}

#[derive(Debug)]
struct Kept {
    caller: HttpCaller,
    client: Client,
    logged_in: Instant,
}

impl Entrance {
    pub(crate) fn new(node: &Arc<dyn Node>, config: &ServerConfig, port: &HostPort) -> Self {
        let limits = |places| LaneLimits {
            thread: "registry-call",
            places,
            busy: format!("{places} requests run or wait: try again"),
            running: RUNNING,
            memory_bytes: 0,
            takes_body_first: true,
        };
        Self {
            inside: Inside::new(config, node, port.is_loopback()),
            reads: Lane::new(node, limits(Port::REGISTRY_CONNECTIONS)),
            others: Lane::new(node, limits(WITH_BODY)),
            kept: Mutex::default(),
        }
    }

    pub(crate) fn begin(self: &Arc<Self>, head: &Head<'_>) -> Result<Begun, Problem> {
        if head
            .header("content-encoding")
            .is_some_and(|it| it != "identity")
        {
            return Err(Problem::new(415, "compressed bodies are not served"));
        }
        let (method, path) = (
            head.method.to_owned(),
            format!("{}?{}", head.path, head.query),
        );
        if path.len() > MAX_URL_BYTES {
            return Err(Problem::new(
                414,
                format!("the URL has more than {MAX_URL_BYTES} bytes"),
            ));
        }
        // The bare text of a schema need not be JSON.
        if !head.path.ends_with("/schema") {
            head.check_accepts_json()?;
        }
        let accepted = head.header("accept").unwrap_or(MEDIA_TYPES[0]);
        let media_type = MEDIA_TYPES.into_iter().find(|it| accepted.contains(it));
        let is_read = matches!(head.method, "GET" | "HEAD");
        let (lane, entrance) = (
            if is_read { &self.reads } else { &self.others },
            Arc::clone(self),
        );
        Ok(Begun::Work(lane.work(!is_read, move |body, visit| {
            entrance
                .call(Call { method, path, body }, visit)
                .map(|it| response(it, media_type.unwrap_or(MEDIA_TYPES[0])))
        })))
    }

    fn call(&self, call: Call, visit: &Visit) -> Result<CallAnswer, Problem> {
        let mut kept = self.connection(visit)?;
        let request: Asked = OwnRequest(RegistryRequest::Call(call).encode());
        let answer = kept.client.call(Target::Any, &request)?;
        let mut all = lock(&self.kept);
        if all.len() == KEPT {
            all.pop_front();
        }
        all.push_back(kept);
        CallAnswer::decode(&answer.0).map_err(|error| Problem::new(502, error.to_string()))
    }

    fn connection(&self, visit: &Visit) -> Result<Kept, Problem> {
        let mut all = lock(&self.kept);
        all.retain(|it| it.logged_in.elapsed() < LOGIN_LASTS);
        let found = all.iter().rposition(|it| it.caller == *visit.caller());
        if let Some(kept) = found.and_then(|at| all.remove(at)) {
            return Ok(kept);
        }
        drop(all);
        let login = self
            .inside
            .login(visit)
            .map_err(|why| Problem::new(401, why))?;
        Ok(Kept {
            caller: visit.caller().clone(),
            client: client_inside(login, TIMEOUT),
            logged_in: Instant::now(),
        })
    }
}

/// A problem of the port, in the form of the registry's errors.
pub(crate) fn refusal(problem: Problem) -> Response {
    let code = match i32::from(problem.status) {
        status @ (401 | 403) => status * 100 + 1,
        status => status,
    };
    let refused = response(Refusal::new(code, problem.detail).into(), MEDIA_TYPES[0]);
    let challenges = problem.challenges.into_iter();
    challenges.fold(refused, |response, it| {
        response.with("www-authenticate", it)
    })
}

fn response(CallAnswer { status, body }: CallAnswer, media_type: &'static str) -> Response {
    match u16::try_from(status).unwrap_or(500) {
        200 if body.is_empty() => Response::empty(204),
        status => Response::new(status, media_type, Vec::from(body)),
    }
}
