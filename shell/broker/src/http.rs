//! Metrics and health over HTTP, on one thread that sleeps unless somebody asks. A second one writes the page of metrics.
//!
//! No handler reads a body, so none is ever buffered. Connections are few and must get answers:
//! whoever sends a request too slowly, or reads its answer too slowly, is dropped.

use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::Listener;
use chronik_status::{ClusterStatus, Question, Want};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, Sleep};

use crate::config::HostPort;
use crate::listen::listen;
use crate::metrics::{Form, Metrics, is_locked_up};

/// Connections that may wait to be accepted.
const BACKLOG: i32 = 128;

/// The server, as the routes ask it. Neither call may block.
pub(crate) trait Health: Send + Sync {
    /// Has a status made and sent.
    fn ask(&self, want: Want, answer: oneshot::Sender<Arc<ClusterStatus>>);

    /// Facts for people, as one JSON object.
    fn detail(&self, status: &ClusterStatus) -> Value;
}

/// Starts to serve on `address` and returns the address that was bound. The thread lives as long as
/// the process.
///
/// # Errors
/// The address can not be bound, or there is no thread to be had.
pub(crate) fn serve(
    address: &HostPort,
    metrics: Metrics,
    health: Arc<dyn Health>,
) -> io::Result<SocketAddr> {
    let sockets = listen(address, Some(BACKLOG), false)?;
    let bound = sockets.first().map(StdListener::local_addr);
    let bound = bound.unwrap_or_else(|| Err(io::ErrorKind::AddrNotAvailable.into()))?;
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name("scrape")
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::MAX)
        .build()?;
    let app = router(Shared { metrics, health });
    let run = move || {
        let served = runtime.block_on(serve_all(sockets, app));
        if let Err(error) = served {
            tracing::error!(%error, "metrics and health are no longer served");
        }
    };
    thread::Builder::new().name("http".to_owned()).spawn(run)?;
    Ok(bound)
}

/// Serves on all sockets, which share the places for connections.
async fn serve_all(sockets: Vec<StdListener>, app: Router) -> io::Result<()> {
    let free = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut served = JoinSet::new();
    for socket in sockets {
        let listener = Bounded {
            listener: TcpListener::from_std(socket)?,
            free: Arc::clone(&free),
        };
        served.spawn(axum::serve(listener, app.clone()).into_future());
    }
    while let Some(ended) = served.join_next().await {
        ended??;
    }
    Ok(())
}

#[derive(Clone)]
struct Shared {
    metrics: Metrics,
    health: Arc<dyn Health>,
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
        .with_state(shared)
}

async fn index() -> &'static str {
    "/metrics  for Prometheus\n/livez    200 while the process works\n\
     /readyz   200 while clients are served\n/healthz  state in detail\n\
     /v1/cluster/status  nodes, quorum, work and elections\n"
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

/// Accepts no more than [`MAX_CONNECTIONS`] at a time; others wait in the backlog.
#[derive(Debug)]
struct Bounded {
    listener: TcpListener,
    free: Arc<Semaphore>,
}

impl Listener for Bounded {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        // The semaphore is never closed; without a permit the connection would only go uncounted.
        let permit = Arc::clone(&self.free).acquire_owned().await.ok();
        let (stream, address) = Listener::accept(&mut self.listener).await;
        let deadline = Box::pin(tokio::time::sleep(ANSWER_TIMEOUT));
        (
            Connection {
                stream,
                deadline,
                _permit: permit,
            },
            address,
        )
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

/// A connection that ends when no byte of an answer could be written for [`ANSWER_TIMEOUT`]. Bytes
/// read do not count: a request that trickles in has to end as well.
#[derive(Debug)]
struct Connection {
    stream: TcpStream,
    deadline: Pin<Box<Sleep>>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    fn in_time<T>(
        &mut self,
        context: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_pending() && self.deadline.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        polled
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.in_time(context, polled)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(context, bytes);
        if polled.is_ready() {
            self.deadline
                .as_mut()
                .reset(Instant::now() + ANSWER_TIMEOUT);
        }
        self.in_time(context, polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Scrapers, probes and a few people.
const MAX_CONNECTIONS: usize = 64;
/// Longer than the usual interval of scrapers, so that they can keep their connection.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);

#[cfg(test)]
#[path = "http_tests.rs"]
mod tests;
