//! TLS over a socket that does not block.
//!
//! Records are read, decrypted and encrypted in buffers of the thread, which stay in the processor's cache. A connection
//! keeps only what is left over: a part of a record, plain bytes that were not asked for, and records that the socket did not take.

use std::cell::RefCell;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use chronik_model::Principal;
use chronik_tls::{Acceptor, RECORD_BYTES, Session, TlsFailure, encrypted_bytes};
use rustix::net::{RecvFlags, SendFlags};

/// Most bytes of one read.
const READ_BYTES: usize = 128 << 10;
/// Most bytes that wait for the rest of their record or handshake message.
const MAX_INCOMING_BYTES: usize = 96 << 10;
/// Most bytes of TLS's own messages that wait for an end that does not read.
const MAX_UNSENT_BYTES: usize = 256 << 10;

thread_local! {
    /// Records on their way from or to a socket.
    static WIRE: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_INCOMING_BYTES + READ_BYTES]);
}

/// The TLS session of one socket.
#[derive(Debug)]
pub struct Channel {
    session: Session,
    /// Of a connection that was accepted, until its handshake is over.
    acceptor: Option<Arc<Acceptor>>,
    principal: Principal,
    incoming: Vec<u8>,
    plain: BytesMut,
    unsent: Vec<u8>,
    /// The plain bytes of the records in `unsent`.
    under_way: usize,
    /// The last read has emptied the socket.
    is_drained: bool,
    has_failed: bool,
}

/// What TLS has to say, if an error of a [`Channel`] is not one of its socket.
pub fn failure_of(error: &io::Error) -> Option<&TlsFailure> {
    error.get_ref()?.downcast_ref()
}

impl Channel {
    /// Most plain bytes that are encrypted ahead of what the socket has taken.
    pub const WRITE_BYTES: usize = 4 * RECORD_BYTES;

    pub(super) fn new(session: Session, acceptor: Option<Arc<Acceptor>>) -> Self {
        let mut channel = Self {
            session,
            acceptor,
            principal: Principal::ANONYMOUS,
            incoming: Vec::new(),
            plain: BytesMut::new(),
            unsent: Vec::new(),
            under_way: 0,
            is_drained: false,
            has_failed: false,
        };
        // A client speaks first.
        let greeting = channel
            .session
            .receive(&mut [], &mut |_| {}, &mut channel.unsent);
        channel.has_failed = greeting.is_err();
        channel
    }

    /// Whether the handshake has yet to end.
    #[inline]
    pub fn is_handshaking(&self) -> bool {
        self.acceptor.is_some() || self.session.is_handshaking()
    }

    /// Who has dialled, once the handshake is over.
    #[inline]
    pub const fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Whether readiness of the socket will tell of whatever there is to read.
    #[inline]
    pub fn is_drained(&self) -> bool {
        self.is_drained && self.plain.is_empty() && !self.session.has_ended()
    }

    /// Memory of what was read and is not handed on yet.
    #[inline]
    pub fn unread_bytes(&self) -> usize {
        self.incoming.capacity() + self.plain.capacity()
    }

    /// Memory of records that the socket has not taken.
    #[inline]
    pub const fn unsent_bytes(&self) -> usize {
        self.unsent.capacity()
    }

    /// Adds up to `most` plain bytes to `buffer`, with one read at most. Returns 0 at the end of the stream.
    ///
    /// # Errors
    /// `WouldBlock` only if the socket has said so, and `Interrupted` if what came has no plain bytes: call again.
    /// `InvalidData` with a [`TlsFailure`] ends the connection.
    pub fn receive(
        &mut self,
        socket: impl AsFd,
        buffer: &mut BytesMut,
        most: usize,
    ) -> io::Result<usize> {
        if self.has_failed {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let before = buffer.len();
        if !self.plain.is_empty() {
            // The socket may have got more since, while nobody read it.
            self.is_drained = false;
            let count = most.min(self.plain.len());
            buffer.extend_from_slice(&self.plain[..count]);
            self.plain.advance(count);
            if self.plain.is_empty() {
                self.plain = BytesMut::new();
            }
        } else if self.session.has_ended() || !self.read(socket, buffer, most)? {
            return Ok(0);
        }
        match buffer.len() - before {
            0 => Err(io::ErrorKind::Interrupted.into()),
            count => Ok(count),
        }
    }

    /// Takes one step of the handshake. Plain bytes that follow it stay for [`Channel::receive`].
    ///
    /// # Errors
    /// As there, and `UnexpectedEof`.
    pub fn shake(&mut self, socket: impl AsFd) -> io::Result<()> {
        self.flush_own(&socket)?;
        if self.session.has_ended() || !self.read(socket, &mut BytesMut::new(), 0)? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Sends the beginning of `plain`, and returns how many bytes of it have left. `has_more` says that others follow at once.
    ///
    /// # Errors
    /// `WouldBlock`: the next call has to have the same bytes at its beginning. Any other ends the connection.
    pub fn send(&mut self, socket: impl AsFd, plain: &[u8], has_more: bool) -> io::Result<usize> {
        if let Some(sent) = self.resume(&socket)? {
            return Ok(sent);
        }
        let plain = &plain[..plain.len().min(Self::WRITE_BYTES)];
        let mut flags = SendFlags::NOSIGNAL;
        flags.set(SendFlags::MORE, has_more);
        WIRE.with_borrow_mut(|wire| {
            let wire = &mut wire[..encrypted_bytes(plain.len())];
            let length = self
                .session
                .encrypt(&mut self.incoming, plain, wire)
                .map_err(invalid)?;
            let sent = send_all(&socket, &wire[..length], flags)?;
            if sent < length {
                (self.unsent, self.under_way) = (wire[sent..length].to_vec(), plain.len());
                return Err(io::ErrorKind::WouldBlock.into());
            }
            Ok(plain.len())
        })
    }

    /// Sends what is encrypted already. Returns the plain bytes of an earlier [`Channel::send`] that have left by that.
    ///
    /// # Errors
    /// `WouldBlock` until nothing waits and the handshake is over. Any other ends the connection.
    pub fn resume(&mut self, socket: impl AsFd) -> io::Result<Option<usize>> {
        self.flush_own(socket)?;
        if !self.unsent.is_empty() || self.has_failed || self.is_handshaking() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Some(std::mem::take(&mut self.under_way)).filter(|it| *it > 0))
    }

    /// Sends as much as the socket takes of what is encrypted already.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn flush_own(&mut self, socket: impl AsFd) -> io::Result<()> {
        if !self.unsent.is_empty() {
            let sent = send_all(socket, &self.unsent, SendFlags::NOSIGNAL)?;
            self.unsent.drain(..sent);
            if self.unsent.is_empty() {
                self.unsent = Vec::new();
            }
        }
        Ok(())
    }

    /// Says goodbye if the socket takes it. OpenSSL reports an end without that as an error.
    pub fn close(&mut self, socket: impl AsFd) {
        let mut wire = [0; encrypted_bytes(0)];
        if self.unsent.is_empty()
            && !self.has_failed
            && let Ok(length) = self.session.close(&mut self.incoming, &mut wire)
        {
            drop(send_all(socket, &wire[..length], SendFlags::NOSIGNAL));
        }
    }

    /// Reads once and decrypts. Returns `false` at the end of the stream.
    fn read(&mut self, socket: impl AsFd, buffer: &mut BytesMut, most: usize) -> io::Result<bool> {
        WIRE.with_borrow_mut(|wire| {
            let kept = self.incoming.len();
            // The record in which the wanted bytes end is read to its end, and little beyond it.
            let wanted = encrypted_bytes(most.min(READ_BYTES)).saturating_sub(kept);
            let room = wanted.clamp(encrypted_bytes(RECORD_BYTES), READ_BYTES);
            let (read, _) =
                rustix::net::recv(&socket, &mut wire[kept..kept + room], RecvFlags::empty())?;
            if read == 0 {
                return Ok(false);
            }
            self.is_drained = read < room;
            wire[..kept].copy_from_slice(&self.incoming);
            let decrypted = self.decrypt(&mut wire[..kept + read], buffer, most);
            self.has_failed = decrypted.is_err();
            // If the socket has failed, the next read says so.
            drop(self.flush_own(&socket));
            decrypted.map(|()| true).map_err(invalid)
        })
    }

    fn decrypt(
        &mut self,
        records: &mut [u8],
        buffer: &mut BytesMut,
        most: usize,
    ) -> Result<(), TlsFailure> {
        let (mut room, beyond) = (most, &mut self.plain);
        let mut take = |plain: &[u8]| {
            let (wanted, rest) = plain.split_at(room.min(plain.len()));
            buffer.extend_from_slice(wanted);
            beyond.extend_from_slice(rest);
            room -= wanted.len();
        };
        let used = self.session.receive(records, &mut take, &mut self.unsent)?;
        if records.len() - used > MAX_INCOMING_BYTES || self.unsent.len() > MAX_UNSENT_BYTES {
            return Err(TlsFailure::new(
                "the other end's messages of TLS are too long or too many",
                "",
            ));
        }
        self.incoming = records[used..].to_vec();
        if let Some(acceptor) = self
            .acceptor
            .as_ref()
            .filter(|_| !self.session.is_handshaking())
        {
            self.principal = acceptor.principal(&self.session)?;
            self.acceptor = None;
        }
        Ok(())
    }
}

/// Writes until the socket takes no more, and returns how many bytes it has taken.
fn send_all(socket: impl AsFd, bytes: &[u8], flags: SendFlags) -> io::Result<usize> {
    let mut sent = 0;
    while sent < bytes.len() {
        match rustix::net::send(&socket, &bytes[sent..], flags) {
            Ok(count) => sent += count,
            Err(rustix::io::Errno::INTR) => {}
            Err(rustix::io::Errno::AGAIN) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(sent)
}

fn invalid(failure: TlsFailure) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, failure)
}
