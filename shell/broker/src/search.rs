//! The search port: who may ask, and how many at once. `chronik_search::elastic` says what the answers are.

pub(crate) mod index;
mod queries;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use chronik_node::Identity;
use chronik_runtime::log;
use chronik_search::elastic::{self, Answer};
use percent_encoding::percent_decode_str;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_blocking;

use crate::http::{Door, Guard, Threads, start};
use crate::inside::Asker;
pub(crate) use queries::{Pace, QUERY_BYTES, Queries};

/// Queries that run at once.
const RUNNING: usize = 2;
/// Queries that wait for those. Further ones are refused.
const WAITING: usize = 8;
/// Largest body.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Elasticsearch's clients refuse a server whose answers lack this header.
const PRODUCT: (HeaderName, &str) = (
    HeaderName::from_static("x-elastic-product"),
    "Elasticsearch",
);

#[derive(Debug)]
struct Port {
    about: Answer,
    guard: Guard,
    places: Arc<Semaphore>,
    queries: Queries,
}

/// Starts to serve and returns the address that was bound.
///
/// # Errors
/// The address can not be bound, or there is no thread to be had.
pub(crate) fn serve(
    door: Door<'_>,
    guard: Guard,
    identity: &Identity,
    queries: Queries,
) -> io::Result<SocketAddr> {
    let closed_to_network = guard.rules.closed_to_network.as_ref();
    if let Some(why) = &guard.rules.closed {
        log!(WARN, "the search port serves nobody: {why}");
    } else if let Some(why) = closed_to_network.filter(|_| !door.0.is_loopback()) {
        log!(WARN, "the search port serves only this machine: {why}");
    }
    let node = format!("node-{}", identity.node_id.0);
    let port = Port {
        about: elastic::about(&node, &identity.cluster_id, env!("CARGO_PKG_VERSION")),
        guard,
        places: Arc::new(Semaphore::new(RUNNING + WAITING)),
        queries,
    };
    let threads = Threads {
        name: "search-http",
        workers: ("search", RUNNING),
    };
    let app = Router::new().fallback(handle).with_state(Arc::new(port));
    start(door, app, threads)
}

async fn handle(State(port): State<Arc<Port>>, request: Request) -> Response {
    let answer = answer(port, request).await;
    let status = StatusCode::from_u16(answer.status).expect("search has statuses of HTTP");
    let headers = [(header::CONTENT_TYPE, answer.content_type), PRODUCT];
    let mut response = (status, headers, answer.body).into_response();
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(r#"Basic realm="chronik", charset="UTF-8""#);
        (response.headers_mut()).insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

async fn answer(port: Arc<Port>, request: Request) -> Answer {
    let (head, body) = request.into_parts();
    let is_about = head.uri.path() == "/" && matches!(head.method, Method::GET | Method::HEAD);
    let asker = match admit(&port.guard, &head, is_about) {
        Ok(_) if is_about => return port.about.clone(),
        Ok(asker) => asker,
        Err(refusal) => return refusal,
    };
    if head.headers.contains_key(header::CONTENT_ENCODING) {
        let reason = "compressed bodies are not served: turn the client's compression off";
        return Answer::error(415, "illegal_argument_exception", reason);
    }
    // The place is taken first, so that few bodies are in memory.
    let Ok(place) = Arc::clone(&port.places).try_acquire_owned() else {
        let reason = format!("{RUNNING} searches run and {WAITING} wait: try again");
        return Answer::error(429, "es_rejected_execution_exception", &reason);
    };
    let Ok(body) = to_bytes(body, MAX_BODY_BYTES).await else {
        let reason = format!("the body has more than {MAX_BODY_BYTES} bytes, or was cut off");
        return Answer::error(413, "illegal_argument_exception", &reason);
    };
    let request = decoded(&head.method, &head.uri, body);
    // When the client goes, this future is dropped, and the query sees that the channel is closed.
    let (sender, answered) = oneshot::channel();
    spawn_blocking(move || {
        let answer = port
            .queries
            .answer(&request, &asker, &|| !sender.is_closed());
        drop((place, sender.send(answer)));
    });
    answered.await.expect("a panic ends the process")
}

/// What `is_open` needs no login, and is refused only to web pages.
fn admit(guard: &Guard, request: &Parts, is_open: bool) -> Result<Asker, Answer> {
    let (head, asker) = guard.read(request);
    let verdict = match is_open {
        true => guard.rules.refuse_foreign_pages(&head),
        false => guard.rules.admit(&head).map(drop),
    };
    verdict.map_err(|it| Answer::error(it.status(), "security_exception", it.detail()))?;
    Ok(asker)
}

fn decoded(method: &Method, uri: &Uri, body: Bytes) -> elastic::Request {
    let text = |encoded: &str| percent_decode_str(encoded).decode_utf8_lossy().into_owned();
    let parameters = uri.query().unwrap_or_default().replace('+', " ");
    let parameters = parameters.split('&').filter(|it| !it.is_empty());
    let parameters = parameters.map(|it| it.split_once('=').unwrap_or((it, "")));
    let path = uri.path().split('/').filter(|it| !it.is_empty());
    elastic::Request {
        method: method.to_string(),
        path: path.map(text).collect(),
        parameters: parameters.map(|it| (text(it.0), text(it.1))).collect(),
        body,
    }
}
