//! The routes of metrics and health. A thread of its own writes the page of metrics.
//!
//! No handler here reads a body or waits for the console, which gets all other paths.

mod guard;
mod places;
mod server;
mod transport;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chronik_metrics::{Form, Metrics, is_locked_up};
use chronik_status::{ClusterStatus, Question, Want};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::console::Console;
pub(crate) use guard::Guard;
pub(crate) use server::{Caller, Door, Threads, start};

/// The server, as the routes ask it. Neither call may block.
pub(crate) trait Health: Send + Sync {
    /// Has a status made and sent.
    fn ask(&self, want: Want, answer: oneshot::Sender<Arc<ClusterStatus>>);

    /// Facts for people, as one JSON object.
    fn detail(&self, status: &ClusterStatus) -> Value;
}

/// Starts to serve and returns the address that was bound. The thread lives as long as
/// the process.
///
/// # Errors
/// The address can not be bound, or there is no thread to be had.
pub(crate) fn serve(
    door: Door<'_>,
    metrics: Metrics,
    health: Arc<dyn Health>,
    console: Option<Arc<Console>>,
) -> io::Result<SocketAddr> {
    let threads = Threads {
        name: "http",
        workers: ("scrape", 1),
    };
    start(
        door,
        router(Shared {
            metrics,
            health,
            console,
        }),
        threads,
    )
}

#[derive(Clone)]
struct Shared {
    metrics: Metrics,
    health: Arc<dyn Health>,
    console: Option<Arc<Console>>,
}

impl Shared {
    async fn status(&self, want: Want) -> Arc<ClusterStatus> {
        let (sender, answer) = oneshot::channel();
        self.health.ask(want, sender);
        answer.await.expect("every question gets its status")
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

fn router(shared: Shared) -> Router {
    Router::new()
        .route("/", get(index))
        .route("/metrics", get(metrics))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/healthz", get(healthz))
        .route("/v1/cluster/status", get(cluster_status))
        .fallback(console)
        .with_state(shared)
}

/// The console for a browser, and the routes for anybody else.
async fn index(State(shared): State<Shared>, request: Request) -> Response {
    let accepted = request.headers().get(header::ACCEPT);
    let accepted = accepted.and_then(|it| it.to_str().ok()).unwrap_or_default();
    let routes = "/metrics  for Prometheus\n/livez    200 while the process works\n\
        /readyz   200 while clients are served\n/healthz  state in detail\n\
        /v1/cluster/status  nodes, quorum, work and elections\n";
    let answer = match shared.console {
        Some(console) if accepted.contains("text/html") => console.answer(request).await,
        Some(_) => format!("{routes}/docs     the JSON API; a browser gets the console here\n")
            .into_response(),
        None => routes.into_response(),
    };
    ([(header::VARY, "accept")], answer).into_response()
}

async fn console(State(shared): State<Shared>, request: Request) -> Response {
    match shared.console {
        Some(console) => console.answer(request).await,
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn metrics(State(shared): State<Shared>, headers: HeaderMap) -> Response {
    let accepted = headers.get_all(header::ACCEPT).iter();
    let accepted: Vec<&str> = accepted.filter_map(|value| value.to_str().ok()).collect();
    let form = Form::wanted(&accepted.join(","));
    let about = [
        (header::CONTENT_TYPE, form.content_type()),
        (header::VARY, "accept"),
    ];
    let status = shared.status(Want::Everything).await;
    if is_locked_up(&status) {
        return (about, Metrics::status_page(form, &status)).into_response();
    }
    // A scrape waits for the locks of shards, and the other routes must not.
    let page = spawn_blocking(move || shared.metrics.page(form, &status)).await;
    (about, page.expect("a panic ends the process")).into_response()
}

async fn livez() -> Response {
    verdict(&[], None)
}

async fn readyz(State(shared): State<Shared>) -> Response {
    verdict(&not_ready(&*shared.status(Want::Readiness).await), None)
}

async fn healthz(State(shared): State<Shared>) -> Response {
    let status = shared.status(Want::Readiness).await;
    verdict(&not_ready(&status), Some(shared.health.detail(&status)))
}

fn not_ready(status: &ClusterStatus) -> Vec<String> {
    let own = status.own().expect("a status has the node that made it");
    own.ready
        .blocked_by
        .iter()
        .map(|it| it.message.clone())
        .collect()
}

/// The whole status, or with a question its verdict: 200 for yes, 503 for no.
async fn cluster_status(State(shared): State<Shared>, uri: Uri) -> Response {
    let status = shared.status(Want::Everything).await;
    let query = uri.query().filter(|query| !query.is_empty());
    let asked = query.map(|query| Some(status.answer(question(query, status.answered_by)?)));
    let (code, body) = match asked {
        None => (StatusCode::OK, json!(*status)),
        Some(Some(Ok(verdict))) if verdict.ok => (StatusCode::OK, json!(verdict)),
        Some(Some(Ok(verdict))) => (StatusCode::SERVICE_UNAVAILABLE, json!(verdict)),
        Some(Some(Err(unknown))) => (StatusCode::NOT_FOUND, json!({ "error": unknown })),
        Some(None) => {
            let error = "ask one of: ?safe_to_stop[=NODE], ?healed[=NODE], ?healed=all";
            (StatusCode::BAD_REQUEST, json!({ "error": error }))
        }
    };
    (
        code,
        [(header::CONTENT_TYPE, "application/json")],
        format!("{body}\n"),
    )
        .into_response()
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

/// 200, or 503 with reasons.
fn verdict(reasons: &[String], detail: Option<Value>) -> Response {
    let (code, status) = if reasons.is_empty() {
        (StatusCode::OK, "ok")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
    };
    let mut body = json!({ "status": status, "reasons": reasons });
    if let (Some(detail), Some(body)) = (detail, body.as_object_mut()) {
        body.insert("detail".to_owned(), detail);
    }
    (
        code,
        [(header::CONTENT_TYPE, "application/json")],
        format!("{body}\n"),
    )
        .into_response()
}

#[cfg(test)]
#[path = "http_tests.rs"]
mod tests;
