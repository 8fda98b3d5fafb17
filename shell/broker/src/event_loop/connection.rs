//! One socket: a partial request, and replies that have not left yet.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_memory::{Kind, Memory, Reservation};
use chronik_model::Mono;
use chronik_node::{
    ConnectionId, FrameError, FrameLimits, FrameReader, ReplyPiece, ReplyPieces, SocketState,
};
use chronik_telemetry::Traffic;
use mio::net::TcpStream;

use super::encrypted::Encrypted;
use super::output::Output;
use super::receive::receive;
use super::undelivered::undelivered_bytes;
use crate::connection_limits::Pass;

/// A connection with this much output waiting hands in no more requests.
pub(super) const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// The same for a follower's stream. It is more than any window: producers wait for the reports.
pub(super) const MAX_STREAM_OUTPUT_BYTES: usize = 16 << 20;

/// Of a request that has not begun, no more is read while others stand in line for memory.
const FIRST_BYTES: usize = 8 << 10;
/// One read of a large request. An oversized batch takes no more memory than that.
const MOST_READ_BYTES: usize = 4 << 20;

/// Two records of TLS: one that is decrypted, and the beginning of the next.
const TLS_BUFFERED_BYTES: u64 = 32 << 10;

/// A client's socket, with its partial request and its unsent replies.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    pub(super) stream: TcpStream,
    /// `None` for plain text.
    pub(super) tls: Option<Box<Encrypted>>,
    /// Number of the listener that it came by.
    pub(super) listener: usize,
    /// Its bytes, which count for its user.
    pub(super) traffic: Arc<Traffic>,
    /// When bytes last came in or went out.
    pub(super) last_active: Mono,
    pub(super) last_received: Mono,
    /// When the socket was last written to. A blocked one is not, until its client has read a good part.
    pub(super) last_sent: Mono,
    /// What the system had not delivered at the last [`Connection::note_delivery`].
    undelivered_bytes: usize,
    /// The socket takes no more; writability is waited for.
    pub(super) blocked: bool,
    /// The client sends nothing more, so that a read has to find the end of what it sent.
    pub(super) hung_up: bool,
    /// Its listener has SASL, and it has not logged in yet.
    pub(super) is_stranger: bool,
    /// Close once everything is written.
    pub(super) closing: bool,
    /// Reading stopped because of too much output.
    pub(super) starved_by_output: bool,
    /// Memory of the frame that a stranger is sending, and when it got that.
    pub(super) login_reservation: Option<(Reservation, Mono)>,
    /// Requests that were read, and wait for others of the same connection.
    deferred: Bytes,
    reader: FrameReader,
    output: Output,
    /// Memory of its small replies, once the socket takes no more.
    small_reservation: Option<Reservation>,
    /// Counts it until it is gone.
    pub(super) pass: Pass,
}

/// What one read brought.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Chunk {
    /// Bytes; 0 at the end of the stream.
    pub(super) bytes: usize,
    /// They came from the client just now, and were not deferred before.
    pub(super) is_new: bool,
    /// There is no more for now, and readiness will tell of what comes: a read that is not filled says
    /// as much as one that would block (epoll(7)).
    pub(super) last: bool,
}

/// What became of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flushed {
    /// It is all written.
    All,
    /// The socket takes no more now.
    Blocked,
    /// The client is gone.
    Failed,
}

impl Connection {
    pub(super) fn new(
        id: ConnectionId,
        (stream, tls, listener): (TcpStream, Option<Box<Encrypted>>, usize),
        pass: Pass,
        max_frame_bytes: u32,
        now: Mono,
    ) -> Self {
        Self {
            id,
            stream,
            tls,
            listener,
            traffic: Arc::default(),
            last_active: now,
            last_received: now,
            last_sent: now,
            undelivered_bytes: 0,
            blocked: false,
            hung_up: false,
            is_stranger: false,
            closing: false,
            starved_by_output: false,
            login_reservation: None,
            deferred: Bytes::new(),
            reader: FrameReader::new(FrameLimits { max_frame_bytes }),
            output: Output::default(),
            small_reservation: None,
            pass,
        }
    }

    /// Reads once: into the rest of a large request, or into `scratch`. What is read of a request before it has its
    /// memory is in no budget, and little of it where memory `is_wanted`.
    pub(super) fn read(&mut self, scratch: &mut BytesMut, is_wanted: bool) -> io::Result<Chunk> {
        if !self.deferred.is_empty() {
            scratch.extend_from_slice(&std::mem::take(&mut self.deferred));
            return Ok(Chunk {
                bytes: scratch.len(),
                is_new: false,
                last: false,
            });
        }
        if self.tls.is_some() {
            return self.read_encrypted(scratch, is_wanted);
        }
        let wanted = self.reader.wanted().min(MOST_READ_BYTES);
        if let Some(buffer) = self.reader.partial_buffer() {
            return Ok(Chunk {
                bytes: receive(&self.stream, buffer, wanted)?,
                is_new: true,
                last: false,
            });
        }
        let mut room = self
            .reader
            .first_read_bytes(scratch.spare_capacity_mut().len());
        if is_wanted {
            room = room.min(FIRST_BYTES);
        }
        let bytes = receive(&self.stream, scratch, room)?;
        Ok(Chunk {
            bytes,
            is_new: true,
            last: bytes < room && !self.hung_up,
        })
    }

    fn read_encrypted(&mut self, scratch: &mut BytesMut, is_wanted: bool) -> io::Result<Chunk> {
        let tls = self.tls.as_mut().expect("the caller has looked");
        let (wanted, spare) = (
            self.reader.wanted().min(MOST_READ_BYTES),
            scratch.spare_capacity_mut().len(),
        );
        let (buffer, room, is_own) = match self.reader.partial_buffer() {
            Some(buffer) => (buffer, wanted, true),
            None if is_wanted => (scratch, spare.min(FIRST_BYTES), false),
            None => (scratch, spare, false),
        };
        let received = tls.channel.receive(&self.stream, buffer, room);
        tls.account();
        Ok(Chunk {
            bytes: received?,
            is_new: true,
            last: !is_own && tls.channel.is_drained() && !self.hung_up,
        })
    }

    /// Keeps whole requests, and the beginning of one, for the next [`Connection::read`].
    pub(super) fn defer(&mut self, requests: &[u8], memory: &Arc<Memory>) {
        let reservation = memory.take(Kind::Deferred, requests.len());
        self.deferred = reservation.keep(Bytes::copy_from_slice(requests));
    }

    /// Size of the request of which a part has come, or 0 if none has.
    pub(super) const fn bytes_of_partial_request(&self) -> usize {
        self.reader.frame_bytes()
    }

    /// What has the part of a request that was read.
    pub(super) const fn reader(&self) -> &FrameReader {
        &self.reader
    }

    /// See [`FrameReader::restrain`].
    pub(super) fn restrain(&mut self, most_batch_bytes: usize, most_bytes: usize) {
        self.reader.restrain(most_batch_bytes, most_bytes);
    }

    /// Whether so many bytes wait to be read. With TLS some may have left the socket already, so it is a guess.
    pub(super) fn has_received(&self, bytes: usize) -> bool {
        let in_socket = rustix::io::ioctl_fionread(&self.stream).unwrap_or(0);
        let in_channel = self.tls.as_ref().map_or(0, |_| TLS_BUFFERED_BYTES);
        in_socket + in_channel >= bytes as u64
    }

    /// Counts it as a write if the other end has taken any bytes since the last call.
    pub(super) fn note_delivery(&mut self, now: Mono) {
        let bytes = undelivered_bytes(&self.stream);
        if std::mem::replace(&mut self.undelivered_bytes, bytes) != bytes {
            self.last_sent = now;
        }
    }

    /// What the frontend needs to know whether the client has stalled.
    pub(super) fn state(&self) -> SocketState {
        let records = self.tls.as_ref().map(|tls| tls.channel.unsent_bytes());
        let unsent = || self.output.bytes_in_memory() + records.unwrap_or(0);
        SocketState {
            id: self.id,
            last_received: self.last_received,
            missing_bytes: self.reader.wanted(),
            blocked_since: self.blocked.then_some(self.last_sent),
            unsent_bytes: if self.blocked { unsent() } else { 0 },
        }
    }

    /// Accounts for small replies that the socket did not take, and lets go of their memory when
    /// there are none.
    pub(super) fn account_small(&mut self, memory: &Arc<Memory>) {
        if let Some(bytes) = self.output.small_bytes() {
            let reservation = &mut self.small_reservation;
            match reservation {
                Some(reservation) if reservation.bytes() == bytes as u64 => {}
                Some(reservation) => reservation.resize(bytes as u64),
                None => *reservation = Some(memory.take(Kind::Replies, bytes)),
            }
            return;
        }
        self.small_reservation = None;
        self.output.shrink();
    }

    /// Sets the largest request in bytes, from the next one on, and whether the client has yet to log in.
    pub(super) fn allow_frames(&mut self, max_frame_bytes: u32, is_stranger: bool) {
        self.is_stranger = is_stranger;
        self.reader.set_limits(FrameLimits { max_frame_bytes });
    }

    /// The next whole request of what was read.
    pub(super) fn next_frame(
        &mut self,
        scratch: &mut BytesMut,
    ) -> Result<Option<Bytes>, FrameError> {
        self.reader.next(scratch)
    }

    pub(super) const fn output_bytes(&self) -> usize {
        self.output.bytes()
    }

    /// Adds a reply to the output.
    pub(super) fn send(&mut self, pieces: ReplyPieces) {
        match pieces {
            ReplyPieces::One(bytes) => self.output.push(ReplyPiece::Memory(bytes)),
            ReplyPieces::Many(pieces) => {
                pieces.into_iter().for_each(|piece| self.output.push(piece));
            }
        }
    }

    /// Writes as much as the socket takes.
    pub(super) fn flush(&mut self) -> Flushed {
        if self.blocked {
            return Flushed::Blocked;
        }
        while self.output.bytes() > 0 {
            let written = match &mut self.tls {
                None => self.output.write(&self.stream),
                Some(tls) => {
                    let written = self.output.write_encrypted(&self.stream, &mut tls.channel);
                    tls.account();
                    written
                }
            };
            match written {
                Ok(0) => return Flushed::Failed,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.blocked = true;
                    return Flushed::Blocked;
                }
                Err(_gone) => return Flushed::Failed,
            }
        }
        Flushed::All
    }
}
