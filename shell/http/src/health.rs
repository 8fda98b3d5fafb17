//! The routes of metrics and health. A thread of its own writes the page of metrics.
//!
//! No handler here reads a body, and no probe takes a place in a lane.

use std::fmt::Debug;
use std::sync::Arc;

use chronik_metrics::{Metrics, TextFormat, is_locked_up};
use chronik_node::Identity;
use chronik_status::{Blocker, ClusterStatus, Question, Verdict, Want};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::parts::Parts;
use crate::{
    Access, Begun, GET_OR_HEAD, Monitors, Problem, Request, Response, ResponseInParts, Route,
    Service, Work,
};

const PATHS: [&str; 6] = [
    "/",
    "/metrics",
    "/livez",
    "/readyz",
    "/healthz",
    "/v1/cluster/status",
];
const INDEX: &str = "/metrics  for Prometheus\n/livez    200 while the process works\n\
    /readyz   200 while clients are served; with ?caught_up, not before the node is in sync\n\
    /healthz  state in detail\n\
    /v1/cluster/status  nodes, quorum, work and elections\n";

/// Where the routes get their statuses. No call may block.
pub trait Statuses: Debug + Send + Sync {
    /// Has a status made and sent.
    fn send(&self, want: Want, answer: oneshot::Sender<Arc<ClusterStatus>>);

    /// See [`crate::Node::removal`].
    fn removal(&self) -> Option<&str>;

    /// Facts for people, as one JSON object.
    fn detail(&self, status: &ClusterStatus) -> Value;

    /// Sentences about partitions that can not be read or written, although the node may serve others.
    fn offline_partitions(&self, status: &ClusterStatus) -> Vec<String>;
}

/// The service for scrapers and probes.
#[derive(Debug)]
pub struct Health {
    /// What `/metrics` shows.
    pub metrics: Metrics,
    /// What the other routes show.
    pub statuses: Arc<dyn Statuses>,
    /// `None` lets everybody read everything.
    pub monitors: Option<Arc<Monitors>>,
    /// Lines for `/` about the other services of the port.
    pub more_index: &'static str,
}

impl Service for Health {
    fn start(self: Arc<Self>, _identity: &Identity) -> Result<(), String> {
        crate::container::serve(self);
        Ok(())
    }

    fn routes(&self) -> Vec<Route> {
        let route = |path| Route::new(GET_OR_HEAD, path, Access::Everybody);
        PATHS.map(route).to_vec()
    }

    fn check(&self, request: &Request<'_>) -> Result<Option<Work>, Problem> {
        (self.monitors.as_ref()).map_or(Ok(None), |it| it.check(request.head))
    }

    fn refuse(&self, problem: Problem) -> Response {
        let mut response = match problem.status {
            404 | 405 => Response::empty(problem.status),
            status => json(status, &json!({ "detail": problem.detail })),
        };
        let allowed = (!problem.methods.is_empty()).then(|| problem.methods.join(","));
        (response.headers).extend(allowed.map(|it| ("allow", it.into())));
        let challenges = problem.challenges.into_iter();
        (response.headers).extend(challenges.map(|it| ("www-authenticate", it.into())));
        response
    }

    fn begin(self: Arc<Self>, request: Request<'_>) -> Result<Begun, Problem> {
        let head = request.head;
        let is_terse = (self.monitors.as_ref()).is_some_and(|it| it.hides_names(head));
        Ok(match head.path {
            "/" => {
                let text = format!("{INDEX}{}", self.more_index).into_bytes();
                let index = Response::new(200, "text/plain; charset=utf-8", text);
                Begun::Answered(index.with("vary", "accept"))
            }
            "/metrics" => {
                let accepted = head.headers.iter().filter(|it| it.0 == "accept");
                let accepted: Vec<&str> = accepted.map(|it| it.1).collect();
                let format = TextFormat::wanted(&accepted.join(","));
                Begun::InParts(Box::pin(self.metrics(format, head.accepts_gzip())))
            }
            "/livez" => Begun::Answered(json(200, &verdict(&[]))),
            "/readyz" | "/healthz" => {
                let mut names = head.query.split('&').map(|it| it.split('=').next());
                let caught_up = names.any(|name| name == Some("caught_up"));
                let in_detail = head.path == "/healthz";
                Begun::Later(Box::pin(self.ready(caught_up, in_detail, is_terse)))
            }
            _ => Begun::Later(Box::pin(
                self.cluster_status(head.query.to_owned(), is_terse),
            )),
        })
    }
}

impl Health {
    async fn status(&self, want: Want) -> Arc<ClusterStatus> {
        let (sender, answer) = oneshot::channel();
        self.statuses.send(want, sender);
        answer.await.expect("every question gets its status")
    }

    async fn metrics(self: Arc<Self>, format: TextFormat, takes_gzip: bool) -> ResponseInParts {
        let status = self.status(Want::Everything).await;
        let is_short = is_locked_up(&status);
        let (first, rest) = if is_short {
            (Metrics::status_page(format, &status).into_bytes(), None)
        } else {
            // A scrape waits for the locks of shards, and the other routes must not.
            let begun = spawn_blocking(move || {
                let mut parts = Box::new(Parts::new(self.metrics.page(format, status), takes_gzip));
                let first = parts.next().unwrap_or_default();
                (first, Some(parts).filter(|it| !it.page.is_complete()))
            });
            begun.await.expect("a panic ends the process")
        };
        let mut first = Response::new(200, format.content_type(), first);
        if takes_gzip && !is_short {
            first = first.with("content-encoding", "gzip");
        }
        let first = first.with("vary", "accept, accept-encoding");
        ResponseInParts { first, rest }
    }

    /// With `caught_up`, this process must also have been in sync once. Only all leaders together can tell that.
    pub(crate) async fn ready(
        self: Arc<Self>,
        caught_up: bool,
        in_detail: bool,
        is_terse: bool,
    ) -> Response {
        if let Some(line) = self.statuses.removal() {
            return json(
                200,
                &json!({ "status": "ok", "reasons": [], "removed": line }),
            );
        }
        let own = |status: &ClusterStatus| status.own().cloned().expect("a status has its maker");
        let status = self.status(Want::Readiness).await;
        let mut ready = own(&status).ready;
        if caught_up && ready.ok && !status.own_report().is_some_and(|it| it.caught_up) {
            ready = own(&*self.status(Want::Everything).await).in_sync();
        }
        let ready = shown(&ready, is_terse);
        let reasons: Vec<&str> = ready.blocked_by.iter().map(|it| &*it.message).collect();
        let mut body = verdict(&reasons);
        if in_detail {
            body["detail"] = self.statuses.detail(&status);
            let mut offline = self.statuses.offline_partitions(&status);
            if is_terse {
                offline = Vec::from_iter(offline.first().map(|_| "offline-partitions".to_owned()));
                if let Some(why @ Value::String(_)) = body["detail"].get_mut("offline") {
                    *why = json!("data directory offline");
                }
            }
            // The code stays 200, or a probe would take the other partitions away too.
            if reasons.is_empty() && !offline.is_empty() {
                (body["status"], body["reasons"]) = (json!("degraded"), json!(offline));
            }
        }
        json(if reasons.is_empty() { 200 } else { 503 }, &body)
    }

    /// The whole status, or with a question its verdict: 200 for yes, 503 for no.
    async fn cluster_status(self: Arc<Self>, query: String, is_terse: bool) -> Response {
        let status = self.status(Want::Everything).await;
        if query.is_empty() {
            return json(200, &json!(*status));
        }
        match question(&query, status.answered_by).map(|it| status.answer(it)) {
            Some(Ok(verdict)) => json(
                if verdict.ok { 200 } else { 503 },
                &json!(shown(verdict, is_terse)),
            ),
            Some(Err(unknown)) => json(404, &json!({ "error": unknown })),
            None => {
                let error = "ask one of: ?safe_to_stop[=NODE], ?healed[=NODE], ?healed=all";
                json(400, &json!({ "error": error }))
            }
        }
    }
}

/// Messages name partitions and repeat errors. So a terse verdict has each reason in place of its message.
fn shown(verdict: &Verdict, is_terse: bool) -> Verdict {
    if !is_terse {
        return verdict.clone();
    }
    let terse = |&Blocker { reason, .. }: &Blocker| Blocker {
        reason,
        message: json!(reason).as_str().unwrap_or_default().to_owned(),
    };
    verdict.blocked_by.iter().map(terse).collect()
}

/// A question that names no node is about `own`.
fn question(query: &str, own: i32) -> Option<Question> {
    match query.split_once('=') {
        None if query == "safe_to_stop" => Some(Question::SafeToStop(own)),
        None if query == "healed" => Some(Question::Healed(Some(own))),
        Some(("safe_to_stop", node)) => Some(Question::SafeToStop(node.parse().ok()?)),
        Some(("healed", "all")) => Some(Question::Healed(None)),
        Some(("healed", node)) => Some(Question::Healed(Some(node.parse().ok()?))),
        Some(_) | None => None,
    }
}

fn verdict(reasons: &[&str]) -> Value {
    let status = if reasons.is_empty() {
        "ok"
    } else {
        "unavailable"
    };
    json!({ "status": status, "reasons": reasons })
}

fn json(status: u16, body: &Value) -> Response {
    Response::new(status, "application/json", format!("{body}\n").into_bytes())
}

#[cfg(test)]
#[path = "health_tests.rs"]
mod tests;
