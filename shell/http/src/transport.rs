//! The bytes of an HTTP connection, plain or through TLS.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::BytesMut;
use chronik_model::Principal;
use chronik_ports::tls::{Channel, Port, failure_of};
use chronik_runtime::log;
use chronik_runtime::repeats::RepeatLimit;
use chronik_runtime::sync::lock;
use chronik_tls::RECORD_BYTES;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// The same trouble is logged once in this time.
const REPEAT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(10);

/// The socket of one HTTP connection, with its TLS session if it has one.
#[derive(Debug)]
pub(super) struct Transport {
    stream: TcpStream,
    tls: Option<(Channel, Arc<Port>)>,
    /// What TLS has decrypted for a read.
    plain: BytesMut,
    /// Set by a handshake of TLS, before the first request is read.
    pub(super) principal: Arc<OnceLock<Principal>>,
}

impl Transport {
    /// `None` if there is no session to be had.
    pub(super) fn new(stream: TcpStream, port: Option<&Arc<Port>>) -> Option<Self> {
        let tls = port.map(|port| port.accept().map(|channel| (channel, Arc::clone(port))));
        Some(Self {
            stream,
            tls: tls.transpose().ok()?,
            plain: BytesMut::new(),
            principal: Arc::default(),
        })
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.tls
            .as_ref()
            .is_some_and(|(channel, _)| channel.is_handshaking())
    }

    pub(super) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self {
            stream,
            tls,
            plain,
            principal,
        } = self;
        // hyper doubles its buffer whenever a read fills it, up to 400 KB for each connection.
        let most = buffer.remaining().min(RECORD_BYTES);
        let Some((channel, port)) = tls else {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(most));
            ready!(Pin::new(stream).poll_read(context, &mut part))?;
            let length = part.filled().len();
            buffer.advance(length);
            return Poll::Ready(Ok(()));
        };
        plain.clear();
        loop {
            // A flight of the handshake that the socket did not take at once.
            while channel.is_handshaking() && channel.unsent_bytes() > 0 {
                ready!(stream.poll_write_ready(context))?;
                drop(stream.try_io(Interest::WRITABLE, || channel.resume(&*stream)));
                channel.flush_own(&*stream)?;
            }
            // The socket counts as readable until it has said otherwise, and it is not asked while plain bytes wait.
            ready!(stream.poll_read_ready(context))?;
            match stream.try_io(Interest::READABLE, || {
                channel.receive(&*stream, plain, most)
            }) {
                Ok(_) => {
                    principal.get_or_init(|| channel.principal().clone());
                    buffer.put_slice(plain);
                    return Poll::Ready(Ok(()));
                }
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                    ) => {}
                Err(error) => {
                    log_failure(stream, port, &error);
                    return Poll::Ready(Err(error));
                }
            }
        }
    }

    /// After `Pending` the next call has the same bytes at its beginning: hyper keeps them until they are written.
    pub(super) fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let stream = &mut self.stream;
        let Some((channel, _)) = self.tls.as_mut().filter(|_| !bytes.is_empty()) else {
            return Pin::new(stream).poll_write(context, bytes);
        };
        loop {
            ready!(stream.poll_write_ready(context))?;
            match stream.try_io(Interest::WRITABLE, || channel.send(&*stream, bytes, false)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    pub(super) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some((channel, _)) = &mut self.tls {
            channel.close(&self.stream);
        }
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

fn log_failure(stream: &TcpStream, port: &Port, error: &io::Error) {
    static REPEATS: std::sync::Mutex<RepeatLimit<&str>> =
        std::sync::Mutex::new(RepeatLimit::new(REPEAT_INTERVAL));
    let Some(failure) = failure_of(error) else {
        return;
    };
    port.count_failed_handshake();
    let admitted = lock(&REPEATS).admit(failure.cause, Instant::now());
    if let Some(suppressed) = admitted {
        let client = stream.peer_addr().ok().map(tracing::field::display);
        log!(INFO, client, listener = port.name(), reason = %failure, suppressed, "TLS handshake of HTTP failed");
    }
}
