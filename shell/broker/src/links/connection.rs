//! One socket between two nodes, and the way to it.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_model::{Mono, Principal};
use chronik_node::{FrameLimits, FrameReader, PeerAddress, ReplyPiece};
use chronik_ports::tls::{Channel, HANDSHAKE_TIMEOUT, Port, failure_of};
use mio::net::TcpStream;

use super::login::NodeLogin;
use crate::event_loop::output::Output;
use crate::event_loop::receive::receive;
use crate::event_loop::undelivered::undelivered_bytes;

/// A node that takes no more than this is cut off: what waits for it is repeated on the next connection.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// How long each address of a node has to answer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// After this without a sign of life, bytes that were sent are taken for lost, and with them the connection. The system
/// alone would try for a quarter of an hour, at ever longer intervals, and not notice that the node is back.
const SEND_TIMEOUT_MS: u32 = 5_000;
/// More than pings and heartbeats ever have on their way.
const BACKLOG_BYTES: usize = 16 << 10;

/// A connection that this node is opening.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) address: PeerAddress,
    /// Where the name leads; the next to be tried is the last.
    pub(crate) left: Vec<SocketAddr>,
    /// The one that is being tried, and until when.
    pub(crate) trying: Option<(TcpStream, Mono)>,
    pub(crate) failures: Failures,
}

/// How the addresses of a node have failed.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// For the operator.
    pub(crate) reason: String,
    refused: bool,
    /// An address failed in a way that says nothing about the process behind it.
    doubtful: bool,
}

impl Failures {
    pub(crate) fn add(&mut self, error: &io::Error) {
        // `localhost` has an IPv6 address also on machines without IPv6. No link can ever have used it.
        let is_unusable = matches!(
            error.raw_os_error(),
            Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL | libc::ENETUNREACH)
        );
        if error.kind() == io::ErrorKind::ConnectionRefused {
            self.refused = true;
        } else if !is_unusable {
            self.doubtful = true;
        }
        if !is_unusable || self.reason.is_empty() {
            self.reason = error.to_string();
        }
    }

    /// Whether every address that this machine can dial has refused: no process listens there.
    pub(crate) const fn is_refusal(&self) -> bool {
        self.refused && !self.doubtful
    }
}

/// What a read came to.
#[derive(Debug)]
pub(crate) enum Read {
    /// The socket may have more.
    More,
    /// Readiness will tell of more.
    Drained,
    Ended(String),
    /// The bytes are no frames, TLS refuses them, or a login has failed.
    Garbage(String),
}

/// What became of an attempt.
#[derive(Debug)]
pub(crate) enum Progress {
    /// There is nothing to be seen yet.
    Waiting,
    Connected(TcpStream),
    Failed(io::Error),
}

impl Attempt {
    pub(crate) fn new(address: PeerAddress) -> Self {
        Self {
            address,
            left: Vec::new(),
            trying: None,
            failures: Failures::default(),
        }
    }

    /// Tries the next address; `None` if there is none left.
    pub(crate) fn next(&mut self, now: Mono) -> Option<io::Result<&mut TcpStream>> {
        let address = self.left.pop()?;
        Some(TcpStream::connect(address).map(|stream| {
            let trying = self.trying.insert((stream, now + CONNECT_TIMEOUT));
            &mut trying.0
        }))
    }

    /// Whether the address that is being tried has had its time.
    pub(crate) fn is_late(&self, now: Mono) -> bool {
        self.trying.as_ref().is_some_and(|(_, due)| *due <= now)
    }

    /// Looks at the socket, which may be ready.
    pub(crate) fn progress(&mut self) -> Progress {
        let Some((stream, _)) = &self.trying else {
            return Progress::Waiting;
        };
        let result = match stream.take_error() {
            Ok(Some(error)) | Err(error) => Err(error),
            Ok(None) => stream.peer_addr(),
        };
        match result {
            // A port that nobody listens on can be the one that the system has picked for this end.
            Ok(other) if stream.local_addr().is_ok_and(|own| own == other) => {
                Progress::Failed(io::ErrorKind::ConnectionRefused.into())
            }
            Ok(_) => match self.trying.take() {
                Some((stream, _)) => Progress::Connected(stream),
                None => Progress::Waiting,
            },
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Progress::Waiting,
            Err(error) => Progress::Failed(error),
        }
    }
}

/// A connection that stands.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    /// Where it leads, if this node has opened it.
    pub(crate) address: Option<PeerAddress>,
    pub(crate) since: Mono,
    /// When the last whole frame came.
    pub(crate) last_read: Mono,
    /// The other end has closed: no further event comes, so reads go on to the end.
    pub(crate) hung_up: bool,
    /// `None` for plain text. Frames wait in the output until its handshake is over.
    tls: Option<Box<Channel>>,
    /// Set before the first frame, if the listener has SASL.
    pub(crate) login: Option<Box<NodeLogin>>,
    reader: FrameReader,
    /// What the next frame lacked at the last [`Connection::is_receiving`].
    missing_bytes: usize,
    output: Output,
}

impl Connection {
    /// `port` has the stores if the listener speaks TLS.
    ///
    /// # Errors
    /// Why there can be no session.
    pub(crate) fn new(
        (stream, port): (TcpStream, Option<&Port>),
        address: Option<PeerAddress>,
        max_frame_bytes: u32,
        now: Mono,
    ) -> Result<Self, String> {
        let tls = port.map(|port| match &address {
            Some(address) => port.dial(&address.host),
            None => port.accept(),
        });
        let tls = tls.transpose().map_err(|failure| failure.to_string())?;
        // Without these the connection works as well, only later and for longer than it should.
        drop(stream.set_nodelay(true));
        let _kept_alive = rustix::net::sockopt::set_socket_keepalive(&stream, true);
        let _cut_off = rustix::net::sockopt::set_tcp_user_timeout(&stream, SEND_TIMEOUT_MS);
        Ok(Self {
            tls: tls.map(Box::new),
            login: None,
            stream,
            address,
            since: now,
            last_read: now,
            hung_up: false,
            reader: FrameReader::new(FrameLimits { max_frame_bytes }),
            missing_bytes: 0,
            output: Output::default(),
        })
    }

    /// Who has dialled.
    pub(crate) fn principal(&self) -> &Principal {
        static ANONYMOUS: Principal = Principal::ANONYMOUS;
        self.tls.as_ref().map_or(&ANONYMOUS, |tls| tls.principal())
    }

    /// When to give up, while a handshake of TLS is under way.
    pub(crate) fn handshake_deadline(&self) -> Option<Mono> {
        let is_handshaking = self.tls.as_ref()?.is_handshaking();
        is_handshaking.then(|| self.since + HANDSHAKE_TIMEOUT)
    }

    /// When to give up, while a handshake or a login is under way.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let login = || self.login.as_ref()?.deadline();
        self.handshake_deadline().or_else(login)
    }

    /// Tells a caller whose login has failed, as far as the socket takes it.
    pub(crate) fn give_up_login(&mut self) {
        if let Some(login) = &mut self.login {
            login.give_up(&mut self.output);
        }
        drop(self.flush());
    }

    /// Sets the largest frame in bytes, if this node has opened the connection.
    pub(crate) fn allow_answers(&mut self, max_frame_bytes: u32) {
        if self.address.is_some() {
            self.reader.set_limits(FrameLimits { max_frame_bytes });
        }
    }

    /// Reads once, and adds the frames that are whole. The rest of a large answer goes straight into the frame's own
    /// buffer. Callers get no memory on the word of a length prefix.
    pub(crate) fn read(&mut self, scratch: &mut BytesMut, frames: &mut Vec<Bytes>) -> Read {
        let wanted = self.reader.wanted();
        let spare = self
            .reader
            .first_read_bytes(scratch.spare_capacity_mut().len());
        let own = self
            .address
            .as_ref()
            .and_then(|_| self.reader.partial_buffer());
        let (buffer, room) = own.map_or((&mut *scratch, spare), |own| (own, wanted));
        let received = match &mut self.tls {
            None => receive(&self.stream, buffer, room).map(|bytes| (bytes, bytes < room)),
            Some(tls) => {
                (tls.receive(&self.stream, buffer, room)).map(|bytes| (bytes, tls.is_drained()))
            }
        };
        let read = match received {
            Ok((0, _)) => {
                return Read::Ended(self.ended("the other end has closed the connection"));
            }
            Ok((_, true)) if !self.hung_up => Read::Drained,
            Ok(_) => Read::More,
            Err(error) if failure_of(&error).is_some() => {
                return Read::Garbage(format!("TLS: {error}"));
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Read::Drained,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Read::More,
            Err(error) => return Read::Ended(self.ended(&error.to_string())),
        };
        loop {
            if let Some(login) = self.login.as_ref().filter(|_| self.address.is_none()) {
                let max_frame_bytes = login.max_frame_bytes().min(super::MAX_FRAME_BYTES);
                self.reader.set_limits(FrameLimits { max_frame_bytes });
            }
            match (self.reader.next(scratch), &mut self.login) {
                (Ok(Some(frame)), None) => frames.push(frame),
                (Ok(Some(frame)), Some(login)) => match login.screen(frame, &mut self.output) {
                    Ok(frame) => frames.extend(frame),
                    Err(reason) => return Read::Garbage(reason),
                },
                (Ok(None), _) => return read,
                (Err(error), _) => return Read::Garbage(error.to_string()),
            }
        }
    }

    /// Whether a frame is on its way in, and has grown since the last call.
    pub(crate) fn is_receiving(&mut self) -> bool {
        let bytes = self.reader.wanted();
        std::mem::replace(&mut self.missing_bytes, bytes) != bytes && bytes > 0
    }

    /// Whether a large frame is on its way out. It moves, or the system would end the connection ([`SEND_TIMEOUT_MS`]).
    pub(crate) fn is_sending(&self) -> bool {
        undelivered_bytes(&self.stream) > BACKLOG_BYTES
    }

    /// A listener in plain text closes without a word when it is greeted with TLS.
    fn ended(&self, reason: &str) -> String {
        match self.handshake_deadline() {
            Some(_) => {
                format!("{reason} during the TLS handshake: check that its listener is SSL too")
            }
            None => reason.to_owned(),
        }
    }

    /// Queues a frame, which [`Connection::flush`] sends.
    pub(crate) fn send(&mut self, frame: Bytes) -> Result<(), String> {
        let queued = self.unsent_bytes();
        if queued > 0 && queued + frame.len() > MAX_QUEUED_BYTES {
            return Err(format!(
                "{queued} bytes wait for the other end to take them"
            ));
        }
        match &mut self.login {
            Some(login) => login.send(frame, &mut self.output),
            None => self.output.push(ReplyPiece::Memory(frame)),
        }
        Ok(())
    }

    pub(crate) fn unsent_bytes(&self) -> usize {
        self.output.bytes() + self.login.as_ref().map_or(0, |login| login.held_bytes())
    }

    /// Writes as much as the socket takes. Readiness tells when it takes more.
    pub(crate) fn flush(&mut self) -> Result<(), String> {
        if let Some(tls) = &mut self.tls {
            tls.flush_own(&self.stream)
                .map_err(|error| error.to_string())?;
        }
        while self.output.bytes() > 0 {
            let written = match &mut self.tls {
                None => self.output.write(&self.stream),
                Some(tls) => self.output.write_encrypted(&self.stream, tls),
            };
            match written {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use libc::{EADDRNOTAVAIL, ECONNREFUSED, EMFILE, ETIMEDOUT};

    use super::*;

    #[test]
    fn a_node_refuses_only_if_all_its_usable_addresses_do() {
        let check = |codes: &[i32], expected| {
            let mut failures = Failures::default();
            for code in codes {
                failures.add(&io::Error::from_raw_os_error(*code));
            }
            assert_eq!(failures.is_refusal(), expected, "{codes:?}");
        };
        check(&[ECONNREFUSED, ECONNREFUSED], true);
        check(&[ECONNREFUSED, EADDRNOTAVAIL], true);
        check(&[ETIMEDOUT, ECONNREFUSED], false);
        check(&[ECONNREFUSED, EMFILE], false);
        check(&[EADDRNOTAVAIL], false);
    }
}
