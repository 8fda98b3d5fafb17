//! Carries the library's requests. The library gets whole answers of a bounded size, and only successful ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use chronik_tls::{Http, first_cause};
use http::Method;
use http::header::{CONTENT_LENGTH, ETAG};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tokio::time::{timeout, timeout_at};

use super::environment::Environment;
use super::failure::{Content, Failure};
use crate::store::MAX_FILE_BYTES;

/// Time for the bytes of one request and its answer. A data file takes that long at 28 kB/s.
const TRANSFER_TIME: Duration = Duration::from_secs(300);

/// The HTTP client that `object_store` sends its requests through.
#[derive(Debug, Clone)]
pub(super) struct Transport {
    http: Arc<Http>,
    client: reqwest::Client,
    /// With its port, if it has one.
    host: String,
    /// How long the server may be silent.
    silence: Duration,
    has_seen_versions: Arc<AtomicBool>,
}

impl Transport {
    pub(super) fn to(environment: &Environment, silence: Duration) -> Result<Self, String> {
        let http = environment.http()?;
        let client = http.client(TRANSFER_TIME + silence).build();
        let host = environment.url.authority().map(ToString::to_string);
        Ok(Self {
            client: client.map_err(|error| http.explain(&error))?,
            http: Arc::new(http),
            host: host.unwrap_or_default(),
            silence,
            has_seen_versions: Arc::default(),
        })
    }

    /// Whether an object that was read or removed had a version. That takes no right beyond those to read and remove.
    pub(super) fn has_seen_versions(&self) -> bool {
        self.has_seen_versions.load(Relaxed)
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (method, has_query) = (request.method().clone(), request.uri().query().is_some());
        let mut answer = self.send(request).await?;
        let body = self.receive(&mut answer).await?;
        let mut headers = std::mem::take(answer.headers_mut());
        // Records may hold any text, but no file of a backup begins as XML does.
        let is_object = headers.contains_key(ETAG) || !body.trim_ascii_start().starts_with(b"<");
        let content = match (method == Method::GET, has_query) {
            (true, true) => Content::Listing,
            (true, false) if is_object => Content::Object,
            _ => Content::Nothing,
        };
        Failure::of_answer(answer.status(), content, &body).map_or(Ok(()), Err)?;
        let version = headers.get("x-amz-version-id");
        if method != Method::PUT && version.is_some_and(|it| it != "null") {
            self.has_seen_versions.store(true, Relaxed);
        }
        // The library demands it, and a proxy may have sent chunks.
        headers.insert(CONTENT_LENGTH, body.len().into());
        let mut whole = HttpResponse::new(body.into());
        *whole.headers_mut() = headers;
        Ok(whole)
    }

    /// The head of the answer. A body that still leaves is no silence.
    async fn send(&self, request: HttpRequest) -> Result<reqwest::Response, Failure> {
        let (began, sending_ms) = (Instant::now(), Arc::new(AtomicU64::new(0)));
        let noted = Arc::clone(&sending_ms);
        let request = request.map(|body| {
            reqwest::Body::wrap(body.map_frame(move |piece| {
                let elapsed_ms = began.elapsed().as_millis();
                noted.store(elapsed_ms.try_into().unwrap_or(0), Relaxed);
                piece
            }))
        });
        let request = request.try_into().map_err(|it| self.broken(&it))?;
        let mut answer = std::pin::pin!(self.client.execute(request));
        // Pieces wait in buffers after they have left, and the longer the slower the line is. So their time counts twice.
        let deadline =
            || began + self.silence + 2 * Duration::from_millis(sending_ms.load(Relaxed));
        loop {
            match timeout_at(deadline().into(), &mut answer).await {
                Ok(answer) => return answer.map_err(|it| self.broken(&it)),
                Err(_) if deadline() <= Instant::now() => return Err(self.silent()),
                Err(_has_moved) => {}
            }
        }
    }

    async fn receive(&self, answer: &mut reqwest::Response) -> Result<Vec<u8>, Failure> {
        let mut body = Vec::new();
        loop {
            let piece = timeout(self.silence, answer.chunk()).await;
            let piece = piece.map_err(|_elapsed| self.silent())?;
            let Some(piece) = piece.map_err(|it| self.broken(&it))? else {
                return Ok(body);
            };
            if (body.len() + piece.len()) as u64 > MAX_FILE_BYTES {
                let said = format!("{} sends more than any file of a backup has", self.host);
                return Err(Failure::new(said, false));
            }
            body.extend_from_slice(&piece);
        }
    }

    fn silent(&self) -> Failure {
        let (host, silence) = (&self.host, self.silence);
        let said = format!("{host} is silent for {silence:?}. Check it, or raise --timeout");
        Failure::new(said, true)
    }

    fn broken(&self, error: &reqwest::Error) -> Failure {
        // A certificate that is not trusted stays so.
        let is_lasting = error.is_builder() || first_cause(error).is::<rustls::Error>();
        let said = format!("{}: {}", self.host, self.http.explain(error));
        Failure::new(said, !is_lasting)
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = self.exchange(request).await;
        answer.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
