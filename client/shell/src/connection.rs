//! One connection to one broker: frames with deadlines and limits, versions agreed on at the start.

mod entry;
mod pipeline;

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use chronik_client_core::{ApiFacts, BrokerAddress, BrokerVersions, Call, Exchange, PendingCall};
use chronik_protocol::ApiKey;
use chronik_protocol::api::{Api, Versions};
use chronik_protocol::header::response_header_version;
use chronik_protocol::messages::{
    ApiVersionsRequest, Decodable, Encodable, HeaderVersion, RequestHeader, ResponseHeader,
};
use chronik_protocol::throttle::throttle_time;

use crate::error::{ClientError, ClientResult, OrRefused};
use crate::login::Login;
use crate::stream::Stream;
use crate::system;
pub use entry::Opened;
use entry::SpeaksTls;
pub use pipeline::InFlight;
pub(crate) use pipeline::Pipeline;

/// A connection that knows which versions its broker speaks.
#[derive(Debug)]
pub struct Connection {
    address: BrokerAddress,
    login: Login,
    stream: Stream,
    broker_versions: BrokerVersions,
    correlation_id: i32,
    /// When a request was sent that is answered only by closing the connection, should it fail.
    trusted: Option<Instant>,
    /// It has logged in, or the broker has answered without that.
    is_served: bool,
    /// When to log in again.
    renewal: Option<Instant>,
    /// A quota is used up: the broker reads no request until then.
    throttled: Option<Instant>,
    /// Of the requests that a [`Pipeline`] has had answered since the last throttle.
    unthrottled_bytes: usize,
}

/// Brokers close what was idle for longer, and mean nothing by it: Kafka's default `connections.max.idle.ms`.
const MAY_BE_IDLE: Duration = Duration::from_secs(600);

impl Connection {
    fn over(address: &BrokerAddress, login: &Login, stream: Stream) -> Self {
        Self {
            address: address.clone(),
            login: login.clone(),
            stream,
            broker_versions: BrokerVersions::default(),
            correlation_id: 0,
            trusted: None,
            is_served: false,
            renewal: None,
            throttled: None,
            unthrottled_bytes: 0,
        }
    }

    pub(crate) const fn address(&self) -> &BrokerAddress {
        &self.address
    }

    /// The connection, if the broker still listens: it may have been stopped since the last request, or have closed what
    /// was idle for long. Another one will do then.
    ///
    /// # Errors
    /// [`ClientError::Lost`] where that may be the answer to a request that has no other.
    pub(crate) fn reuse(self) -> ClientResult<Option<Self>> {
        if self.stream.is_open() {
            return Ok(Some(self));
        }
        if self
            .trusted
            .is_none_or(|at| system::since(at) > MAY_BE_IDLE)
        {
            return Ok(None);
        }
        Err(ClientError::Lost {
            address: self.address,
            api: "Produce without acknowledgement",
            reason: "the broker closed it, which is how it refuses".to_owned(),
            changes: true,
        })
    }

    /// Sends `request` in the highest common version and waits for the answer.
    ///
    /// # Errors
    /// The connection is of no use after any error but [`ClientError::Unsupported`].
    pub fn call<C: Call>(&mut self, request: &C, timeout: Duration) -> ClientResult<C::Answer> {
        let call = PendingCall::new(request, read_body);
        self.carry(&call, timeout)?;
        Ok(call.into_answer())
    }

    /// [`Self::call`] for a call without its types.
    pub(crate) fn carry(&mut self, call: &dyn Exchange, timeout: Duration) -> ClientResult<()> {
        let api = call.api();
        let version = self.version_for(api)?;
        self.get_ready(timeout)?;
        let body = self.encode(call, version)?;
        let answer = self.round_trip(api, version, &body, timeout);
        let answer = self.take_answer(answer, api.key, version)?;
        self.decode(call, answer, version)
    }

    /// Sends the encoded body of a request, and returns that of its answer.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub fn exchange(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> ClientResult<Bytes> {
        self.get_ready(timeout)?;
        let api = ApiFacts {
            key,
            name: ApiKey::from_i16(key).map_or("a request", ApiKey::name),
            changes: false,
            versions: Versions {
                min: version,
                max: version,
            },
        };
        let answer = self.round_trip(api, version, body, timeout);
        let answer = self.take_answer(answer, key, version)?;
        self.without_header(api, answer, version)
    }

    /// The socket once more, for another thread to shut it down.
    ///
    /// # Errors
    /// The process has no more descriptors.
    pub fn socket(&self) -> io::Result<TcpStream> {
        self.stream.socket().try_clone()
    }

    /// Notes what an answer says of the connection: that it is served, and for how long a quota holds it.
    fn take_answer(
        &mut self,
        answer: ClientResult<Bytes>,
        key: i16,
        version: i16,
    ) -> ClientResult<Bytes> {
        let answer = answer.map_err(|error| self.explained(error))?;
        self.is_served |= key != ApiVersionsRequest::KEY;
        let ms = ApiKey::from_i16(key).and_then(|key| throttle_time(&answer, key, version));
        let delay = ms.and_then(|ms| u64::try_from(ms).ok().map(Duration::from_millis));
        self.throttled = delay.map(|delay| system::now() + delay.min(LONGEST_THROTTLE));
        Ok(answer)
    }

    /// A connection that is lost before its first answer may lack a login.
    fn explained(&self, error: ClientError) -> ClientError {
        match matches!(error, ClientError::Lost { .. }) && !self.is_served {
            true => self.lacks_login().unwrap_or(error),
            false => error,
        }
    }

    fn is_throttled(&self) -> bool {
        self.throttled.is_some_and(|until| until > system::now())
    }

    /// Sends a request that the broker does not answer: Produce with acks=0.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub(crate) fn send<A: Api>(&mut self, request: &A, timeout: Duration) -> ClientResult<()> {
        let call = PendingCall::new(request, read_body);
        let (api, version) = (call.api(), self.version_of::<A>()?);
        self.get_ready(timeout)?;
        self.trusted = Some(system::now());
        let body = self.encode(&call, version)?;
        self.write_body(api.key, version, &body, system::now() + timeout)
            .map_err(|error| self.broken(api, &error, timeout))
    }

    fn learn_versions(&mut self, timeout: Duration) -> ClientResult<()> {
        let call = BrokerVersions::ask();
        let call = PendingCall::new(&call, read_body);
        let api = call.api();
        let mut ask = |version| {
            let body = self.encode(&call, version)?;
            self.round_trip(api, version, &body, timeout)
        };
        let mut version = api.versions.max;
        let mut answer = ask(version)?;
        // The header of this answer is a correlation id alone.
        if BrokerVersions::is_too_new(&answer[CORRELATION_ID_BYTES..]) {
            version = api.versions.min;
            answer = ask(version)?;
        }
        self.decode(&call, answer, version)?;
        let what = format!("agree on versions with {}", self.address);
        self.broker_versions = call.into_answer().or_refused(what)?;
        Ok(())
    }

    /// Returns the answer from its header on.
    fn round_trip(
        &mut self,
        api: ApiFacts,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> ClientResult<Bytes> {
        let deadline = system::now() + timeout;
        self.write_body(api.key, version, body, deadline)
            .and_then(|()| self.read_answer(self.correlation_id, deadline))
            .map_err(|error| self.broken(api, &error, timeout))
    }

    /// The version in which both sides speak an API.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`].
    pub fn version_of<A: Api>(&self) -> ClientResult<i16> {
        self.version_for(ApiFacts::of::<A>(A::VERSIONS))
    }

    pub(crate) const fn broker_versions(&self) -> &BrokerVersions {
        &self.broker_versions
    }

    fn version_for(&self, api: ApiFacts) -> ClientResult<i16> {
        let theirs = self.broker_versions.of(api.key);
        let common = theirs.and_then(|theirs| api.versions.highest_common(theirs));
        common.ok_or_else(|| ClientError::Unsupported {
            address: self.address.clone(),
            api: api.name,
            theirs: theirs.map_or_else(|| "none".to_owned(), |theirs| theirs.to_string()),
            ours: api.versions.to_string(),
        })
    }

    fn write_body(
        &mut self,
        api_key: i16,
        api_version: i16,
        body: &[u8],
        deadline: Instant,
    ) -> io::Result<()> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = chronik_protocol::RequestHeader {
            api_key,
            api_version,
            correlation_id: self.correlation_id,
            client_id: Some(self.login.client_id().unwrap_or(CLIENT_ID)),
        };
        let mut front = BytesMut::from(&[0; LENGTH_BYTES][..]);
        header.write(&mut front);
        let length = i32::try_from(front.len() - LENGTH_BYTES + body.len())
            .map_err(|error| invalid(&format!("the request is too large: {error}")))?;
        front[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        let (first, rest) = body.split_at(body.len().min(COPIED_BYTES));
        front.extend_from_slice(first);
        let stream = self.stream.until(deadline);
        stream.write_all(&front)?;
        stream.write_all(rest)
    }

    /// The answer from its header on.
    fn read_answer(&mut self, correlation_id: i32, deadline: Instant) -> io::Result<Bytes> {
        let frame = read_frame(self.stream.until(deadline))?;
        if frame.starts_with(&correlation_id.to_be_bytes()) {
            Ok(frame)
        } else {
            Err(invalid("it belongs to another request"))
        }
    }

    fn encode(&self, call: &dyn Exchange, version: i16) -> ClientResult<Bytes> {
        call.write_body(version).map_err(|error| {
            self.malformed(
                call.api(),
                format!("the request can not be encoded: {error}"),
            )
        })
    }

    fn decode(&self, call: &dyn Exchange, answer: Bytes, version: i16) -> ClientResult<()> {
        let body = self.without_header(call.api(), answer, version)?;
        let read = call.read_body(body, version);
        read.map_err(|reason| self.malformed(call.api(), reason))
    }

    fn without_header(
        &self,
        api: ApiFacts,
        mut answer: Bytes,
        version: i16,
    ) -> ClientResult<Bytes> {
        match ResponseHeader::decode(&mut answer, response_header_version(api.key, version)) {
            Ok(_) => Ok(answer),
            Err(error) => Err(self.malformed(api, error.to_string())),
        }
    }

    fn malformed(&self, api: ApiFacts, reason: String) -> ClientError {
        ClientError::Malformed {
            address: self.address.clone(),
            api: api.name,
            reason,
        }
    }

    fn broken(&self, facts: ApiFacts, error: &io::Error, timeout: Duration) -> ClientError {
        let (api, changes) = (facts.name, facts.changes);
        let address = self.address.clone();
        if let Some(failure) = self.failure_of_tls(error) {
            failure
        } else if is_timeout(error) {
            ClientError::TimedOut {
                address,
                api,
                seconds: timeout.as_secs_f64(),
            }
        } else if error.kind() == io::ErrorKind::InvalidData {
            ClientError::Malformed {
                address,
                api,
                reason: error.to_string(),
            }
        } else {
            ClientError::Lost {
                address,
                api,
                reason: describe(error),
                changes,
            }
        }
    }
}

/// A whole frame. Without a client id it has that of the commands.
pub(crate) fn encode_request<A: Api>(
    request: &A,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
) -> io::Result<BytesMut> {
    let mut header = RequestHeader::default();
    header.request_api_key = A::KEY;
    header.request_api_version = version;
    header.correlation_id = correlation_id;
    header.client_id = Some(client_id.unwrap_or(CLIENT_ID).to_owned().into());
    let mut frame = BytesMut::from(&[0; LENGTH_BYTES][..]);
    header
        .encode(&mut frame, A::header_version(version))
        .and_then(|()| request.encode(&mut frame, version))
        .map_err(|error| invalid(&format!("the request can not be encoded: {error}")))?;
    let length = i32::try_from(frame.len() - LENGTH_BYTES)
        .map_err(|error| invalid(&format!("the request is too large: {error}")))?;
    if let Some(prefix) = frame.first_chunk_mut::<LENGTH_BYTES>() {
        *prefix = length.to_be_bytes();
    }
    Ok(frame)
}

/// Decodes header and body, to the last byte.
pub(crate) fn decode_answer<A: Api>(
    mut answer: Bytes,
    version: i16,
) -> Result<A::Response, String> {
    ResponseHeader::decode(&mut answer, A::Response::header_version(version))
        .map_err(|error| error.to_string())?;
    decode_body::<A>(answer, version)
}

/// Reads the body of an answer. Its user has chosen the broker, so it has no limits beside its length.
pub(crate) fn read_body<C: Call>(call: &C, body: Bytes, version: i16) -> Result<C::Answer, String> {
    Ok(call.answer(decode_body::<C::Request>(body, version)?))
}

fn decode_body<A: Api>(mut body: Bytes, version: i16) -> Result<A::Response, String> {
    let response = A::Response::decode(&mut body, version).map_err(|error| error.to_string())?;
    match body.len() {
        0 => Ok(response),
        left => Err(format!("{left} bytes left over")),
    }
}

/// Reads a length and that many bytes. Beyond [`TRUSTED_BYTES`], memory grows with what arrives, not with what is announced.
fn read_frame(source: &mut impl Read) -> io::Result<Bytes> {
    let mut prefix = [0; LENGTH_BYTES];
    source.read_exact(&mut prefix)?;
    if prefix.starts_with(&TLS_ALERT) {
        return Err(io::Error::other(SpeaksTls));
    }
    let length = i32::from_be_bytes(prefix);
    let announced = u64::try_from(length).unwrap_or(u64::MAX);
    if announced > MAX_RESPONSE_BYTES {
        return Err(invalid(&format!(
            "it announces {length} bytes, allowed are {MAX_RESPONSE_BYTES}"
        )));
    }
    let trusted = usize::try_from(length).map_or(0, |it| it.min(TRUSTED_BYTES));
    let mut body = vec![0; trusted];
    source.read_exact(&mut body)?;
    source
        .take(announced - trusted as u64)
        .read_to_end(&mut body)?;
    if body.len() as u64 == announced {
        Ok(Bytes::from(body))
    } else {
        Err(io::Error::new(io::ErrorKind::UnexpectedEof, CLOSED))
    }
}

/// Sockets report a passed read timeout as `WouldBlock` on Unix and as `TimedOut` elsewhere.
fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock
    )
}

/// The reason in a few lower-case words, without the operating system's number.
fn describe(error: &io::Error) -> String {
    let known = [
        (io::ErrorKind::ConnectionRefused, REFUSED),
        (io::ErrorKind::ConnectionReset, "connection reset"),
        (io::ErrorKind::BrokenPipe, CLOSED),
        (io::ErrorKind::UnexpectedEof, CLOSED),
        (io::ErrorKind::TimedOut, "timed out"),
        (io::ErrorKind::WouldBlock, "timed out"),
        (io::ErrorKind::HostUnreachable, "host unreachable"),
        (io::ErrorKind::NetworkUnreachable, "network unreachable"),
    ];
    let found = known.iter().find(|(kind, _)| *kind == error.kind());
    found.map_or_else(|| error.to_string(), |(_, text)| (*text).to_owned())
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_owned())
}

/// Largest answer that is read; far above what the requests here ask for.
const MAX_RESPONSE_BYTES: u64 = 128 << 20;
/// An answer up to this size is read into one buffer, with few calls and no copy.
const TRUSTED_BYTES: usize = 5 << 20;
/// How an alert begins. As a length it is far above the largest answer.
const TLS_ALERT: [u8; 2] = [21, 3];
/// Longest wait that a quota causes before a request. If the broker still does not read, the request times out.
const LONGEST_THROTTLE: Duration = Duration::from_secs(120);
/// So much of a body leaves in one write with its header.
const COPIED_BYTES: usize = 32 << 10;
const LENGTH_BYTES: usize = 4;
const CORRELATION_ID_BYTES: usize = 4;
const CLIENT_ID: &str = "chronik-cli";
/// The reason of [`ClientError::Connect`] where nothing listens.
pub(crate) const REFUSED: &str = "connection refused";
const CLOSED: &str = "the other side closed the connection";

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
