//! Carries the library's requests. The library gets whole answers of a bounded size, and only successful ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use chronik_tls::{Http, first_cause, system_roots};
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, RANGE};
use http::{Extensions, Method, StatusCode, Uri};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use rustls::pki_types::CertificateDer;
use tokio::time::timeout;

use super::failure::{Content, Failure};
use super::listing;
use super::progress::Progress;
use crate::store::{MAX_FILE_BYTES, User};

/// Time for the bytes of one request and its answer. A data file takes that long at 28 kB/s.
const TRANSFER_TIME: Duration = Duration::from_secs(300);
/// The same for tiered storage. An object takes that long at 5 kB/s.
const TIER_TRANSFER_TIME: Duration = Duration::from_secs(3_600);
/// How long the server of tables may be silent.
const TABLE_SILENCE: Duration = Duration::from_secs(15);
/// Tiered storage gives each request a time of its own, which is shorter.
const TIER_SILENCE: Duration = Duration::from_secs(300);
/// For tiered storage, the size of any answer but the bytes that were asked for. A listing has up to 1 MB.
const MAX_TIER_TEXT_BYTES: u64 = 4 << 20;
/// Google names a generation also where it keeps no old one.
const VERSION_HEADERS: [&str; 2] = ["x-amz-version-id", "x-ms-version-id"];

/// The HTTP client that `object_store` sends its requests through.
#[derive(Debug, Clone)]
pub(super) struct Transport {
    http: Arc<Http>,
    client: reqwest::Client,
    /// With its port, if it has one.
    host: String,
    /// How long the server may be silent.
    silence: Duration,
    user: User,
    has_seen_versions: Arc<AtomicBool>,
}

impl Transport {
    /// It trusts the system's authorities, and `also_trusted`.
    pub(super) fn to(
        url: &str,
        user: User,
        also_trusted: impl FnOnce() -> Result<Vec<CertificateDer<'static>>, String>,
    ) -> Result<Self, String> {
        let (silence, transfer_time) = match user {
            User::Backup(timeout) => (timeout, TRANSFER_TIME),
            User::Table => (TABLE_SILENCE, TRANSFER_TIME),
            User::Tier | User::Staging => (TIER_SILENCE, TIER_TRANSFER_TIME),
        };
        let http = Http::to(url, || Ok([system_roots(), also_trusted()?].concat()))?;
        let client = http.client(transfer_time + silence);
        // Tests speak with their own server, whatever proxy the machine names.
        #[cfg(test)]
        let client = client.no_proxy();
        let client = client.build();
        let host = url
            .parse::<Uri>()
            .ok()
            .and_then(|it| it.authority().map(ToString::to_string));
        Ok(Self {
            client: client.map_err(|error| http.explain(&error))?,
            http: Arc::new(http),
            host: host.unwrap_or_default(),
            silence,
            user,
            has_seen_versions: Arc::default(),
        })
    }

    pub(super) fn host(&self) -> &str {
        &self.host
    }

    /// Whether an object that was read or removed had a version. That takes no right beyond those to read and remove.
    pub(super) fn has_seen_versions(&self) -> bool {
        self.has_seen_versions.load(Relaxed)
    }

    /// One request, and its answer if that is a success.
    pub(super) async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (method, asked) = (request.method().clone(), asked_bytes(&request));
        let mut query = request.uri().query().unwrap_or_default().split('&');
        let is_listing = query.any(|it| matches!(it, "list-type=2" | "comp=list"));
        let mut answer = self.send(request).await?;
        // HTTP lets a server answer with the whole object, which is right if the range covers it.
        let is_whole = answer.status() == StatusCode::OK && answer.headers().contains_key(ETAG);
        let is_part =
            |first| answer.status() == StatusCode::PARTIAL_CONTENT || (is_whole && first == 0);
        let part = asked.filter(|it| is_part(it.0)).map(|it| it.1);
        let mut body = self.receive(&mut answer, part).await?;
        let mut headers = std::mem::take(answer.headers_mut());
        // Records may hold any text, but no file of a backup begins as XML does.
        let is_object = part.is_some()
            || headers.contains_key(ETAG)
            || !body.trim_ascii_start().starts_with(b"<");
        let content = match (method == Method::GET, is_listing) {
            (true, true) => Content::Listing,
            (true, false) if is_object => Content::Object,
            _ => Content::Nothing,
        };
        Failure::of_answer(answer.status(), content, &body).map_or(Ok(()), Err)?;
        let mut extensions = Extensions::new();
        if content == Content::Listing {
            let (page, archived) = listing::read(&String::from_utf8_lossy(&body));
            body = page.into_bytes();
            extensions.insert(archived);
        }
        let version = VERSION_HEADERS.iter().find_map(|it| headers.get(*it));
        if method != Method::PUT && version.is_some_and(|it| it != "null") {
            self.has_seen_versions.store(true, Relaxed);
        }
        // The library demands it, and a proxy may have sent chunks.
        headers.insert(CONTENT_LENGTH, body.len().into());
        if part.is_some() && is_whole {
            let range = format!("bytes 0-{}/{}", body.len().saturating_sub(1), body.len());
            headers.insert(CONTENT_RANGE, range.parse().expect("a header holds digits"));
        }
        let mut whole = HttpResponse::new(body.into());
        *whole.headers_mut() = headers;
        *whole.extensions_mut() = extensions;
        if part.is_some() {
            *whole.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        Ok(whole)
    }

    /// The head of the answer. A body that still leaves is no silence.
    async fn send(&self, request: HttpRequest) -> Result<reqwest::Response, Failure> {
        let (began, progress) = (Instant::now(), Progress::current());
        let noted = progress.clone();
        let request = request.map(|body| {
            reqwest::Body::wrap(body.map_frame(move |piece| {
                noted.sent(began);
                piece
            }))
        });
        let request = request.try_into().map_err(|it| self.broken(&it))?;
        let answer = progress.watch(self.client.execute(request), self.silence, || {});
        let answer = answer.await.ok_or_else(|| self.silent())?;
        answer.map_err(|it| self.broken(&it))
    }

    /// `part` is the size of the range that was asked for, if the answer is one.
    async fn receive(
        &self,
        answer: &mut reqwest::Response,
        part: Option<u64>,
    ) -> Result<Vec<u8>, Failure> {
        let (most_bytes, bound) = match self.user {
            User::Backup(_) => (MAX_FILE_BYTES, "any file of a backup has"),
            User::Table => (part.unwrap_or(MAX_FILE_BYTES), "it was asked for"),
            User::Tier | User::Staging => (part.unwrap_or(MAX_TIER_TEXT_BYTES), "it was asked for"),
        };
        // The caller has reserved the memory of a part, and a buffer that grows would take up to twice as much.
        let expected = part.min(answer.content_length()).unwrap_or(0);
        let mut body = Vec::with_capacity(expected.try_into().unwrap_or(0));
        loop {
            let piece = timeout(self.silence, answer.chunk()).await;
            let piece = piece.map_err(|_elapsed| self.silent())?;
            let Some(piece) = piece.map_err(|it| self.broken(&it))? else {
                return Ok(body);
            };
            if (body.len() + piece.len()) as u64 > most_bytes {
                let said = format!("{} sends more than {bound}", self.host);
                return Err(Failure::new(said, false));
            }
            Progress::current().received();
            body.extend_from_slice(&piece);
        }
    }

    fn silent(&self) -> Failure {
        let (host, silence) = (&self.host, self.silence);
        let mut said = format!("{host} is silent for {silence:?}");
        if self.user != User::Table {
            said += ". Check it, or raise --timeout";
        }
        Failure::new(said, true)
    }

    fn broken(&self, error: &reqwest::Error) -> Failure {
        // A certificate that is not trusted stays so.
        let is_lasting = error.is_builder() || first_cause(error).is::<rustls::Error>();
        let said = format!("{}: {}", self.host, self.http.explain(error));
        Failure::new(said, !is_lasting)
    }
}

/// The first byte and the size of the range of a GET.
fn asked_bytes(request: &HttpRequest) -> Option<(u64, u64)> {
    let range = request.headers().get(RANGE)?.to_str().ok()?;
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    let first = first.parse().ok()?;
    let between = last.parse::<u64>().ok()?.checked_sub(first)?;
    Some((first, between.saturating_add(1).min(MAX_FILE_BYTES)))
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
