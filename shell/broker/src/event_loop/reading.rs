//! Reads requests from connections, each up to its share of a turn, and gives them to the frontend.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use chronik_model::Now;
use chronik_node::{ConnectionId, FrontendInput};

use super::{EventLoop, READ_BYTES, SCRATCH_BYTES, connection, requests};

/// Reads of one connection in one turn, so that others get theirs.
const READS_PER_TURN: usize = 8;
/// A request of this size is read whole under any memory limit.
const HARMLESS_REQUEST_BYTES: usize = 16 << 20;
/// So is the largest batch that a topic takes, with this much around it.
const ENVELOPE_BYTES: usize = 1 << 20;

impl EventLoop {
    pub(super) fn read_the_unread(&mut self, now: Now) {
        for _ in 0..self.unread.len() {
            let Some(id) = self.unread.pop_front() else {
                return;
            };
            self.read(now, id);
        }
    }

    /// Reads and handles requests, up to this turn's share of the connection.
    pub(super) fn read(&mut self, now: Now, id: ConnectionId) {
        for _ in 0..READS_PER_TURN {
            if self.draining {
                return;
            }
            if !self.may_go_on(id) || self.pauses_for_tunnels(id) || !self.admit(now, id) {
                return;
            }
            match self.timed(id, |it| it.receive(now, id)) {
                Received::Some => {}
                Received::Nothing => return,
                Received::End => return self.close(now, id),
                Received::Failed(reason) => {
                    self.counters.error();
                    self.log_close(self.client(id), reason);
                    return self.close(now, id);
                }
            }
        }
        self.unread.push_back(id);
    }

    /// Whether the connection may ask for more. If not, it is read again when it may.
    fn may_go_on(&mut self, id: ConnectionId) -> bool {
        if !self.frontend.accepts(id) {
            // A Resume follows.
            return false;
        }
        let most_bytes = match self.frontend.is_stream(id) {
            true => connection::MAX_STREAM_OUTPUT_BYTES,
            false => connection::MAX_OUTPUT_BYTES,
        };
        let Some(connection) = self.connection(id) else {
            return false;
        };
        let is_full = connection.output_bytes() > most_bytes;
        connection.starved_by_output |= is_full;
        !is_full && !connection.closing
    }

    /// Whether there is memory to read more of the connection. If not, it is read again when there is.
    fn admit(&mut self, now: Now, id: ConnectionId) -> bool {
        let place = self.connections.get(id.index as usize);
        let Some(connection) = place.and_then(Option::as_ref).filter(|it| it.id == id) else {
            return false;
        };
        let bytes = connection.bytes_of_partial_request();
        if bytes == 0 || !connection.is_stranger {
            let has_arrived = |bytes| connection.has_received(bytes);
            return (self.frontend).has_memory_for(now, id, connection.reader(), has_arrived);
        }
        if connection.login_reservation.is_none() {
            self.admit_stranger(now, id, bytes);
        }
        true
    }

    fn receive(&mut self, now: Now, id: ConnectionId) -> Received {
        let mut scratch = std::mem::take(&mut self.scratch);
        if scratch.capacity() < READ_BYTES {
            // Batches are slices of these bytes: once they are appended, the memory is free again.
            self.hand_over(now);
            scratch.reserve(SCRATCH_BYTES);
        }
        let connection = self.connection(id);
        let has_own_memory = connection.is_some_and(|it| it.bytes_of_partial_request() > 0);
        if has_own_memory {
            self.restrain(id);
        }
        let received = self.receive_into(now, id, &mut scratch);
        scratch.clear();
        self.scratch = scratch;
        if has_own_memory {
            // It goes back as soon as it can: such requests may be large.
            self.hand_over(now);
        }
        received
    }

    /// Keeps of a very large request only what a topic could take, and what the memory limit has room for.
    fn restrain(&mut self, id: ConnectionId) {
        let reader = self.connection(id).map(|it| it.reader());
        if !reader
            .is_some_and(|it| it.frame_bytes() > HARMLESS_REQUEST_BYTES && it.is_unrestrained())
        {
            return;
        }
        let Some(view) = self.hub.view() else { return };
        let of_topics = view.topics.values().map(|it| it.max_message_bytes);
        let most_batch_bytes = of_topics.max().unwrap_or(0);
        let least = HARMLESS_REQUEST_BYTES.max(most_batch_bytes + ENVELOPE_BYTES);
        let most_bytes = self.config.room.request_bytes.max(least);
        if let Some(connection) = self.connection(id) {
            connection.restrain(most_batch_bytes, most_bytes);
        }
    }

    fn receive_into(&mut self, now: Now, id: ConnectionId, scratch: &mut BytesMut) -> Received {
        let is_wanted = self.hub.memory.holds_requests_back();
        let Some(connection) = self.connection(id) else {
            return Received::Nothing;
        };
        let chunk = match connection.read(scratch, is_wanted) {
            Ok(chunk) if chunk.bytes == 0 => return Received::End,
            Ok(chunk) => chunk,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Received::Nothing,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Received::Some,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Received::Failed(error.to_string());
            }
            Err(_reset) => return Received::End,
        };
        if chunk.is_new {
            (connection.last_active, connection.last_received) = (now.mono, now.mono);
            connection.traffic.received(chunk.bytes);
            self.counters.received(chunk.bytes as u64);
        }
        self.catch_up(now);
        loop {
            let open = self.connection(id).filter(|connection| !connection.closing);
            let Some(connection) = open else {
                return Received::Nothing;
            };
            match connection.next_frame(scratch) {
                Ok(Some(frame)) => {
                    connection.login_reservation = None;
                    self.count(&frame);
                    requests::trace(id, &frame);
                    self.step(now, FrontendInput::Frame(id, frame));
                    // One read can bring thousands of requests, with replies of megabytes.
                    if !scratch.is_empty() && !self.may_go_on(id) {
                        let memory = Arc::clone(&self.hub.memory);
                        if let Some(connection) = self.connection(id) {
                            connection.defer(scratch, &memory);
                        }
                        return Received::Nothing;
                    }
                }
                Ok(None) if chunk.last => return Received::Nothing,
                Ok(None) => return Received::Some,
                Err(error) => return Received::Failed(error.to_string()),
            }
        }
    }

    fn count(&self, frame: &[u8]) {
        if let Some((key, rest)) = frame.split_first_chunk::<2>()
            && let Some((version, _)) = rest.split_first_chunk::<2>()
        {
            self.counters
                .request(i16::from_be_bytes(*key), i16::from_be_bytes(*version));
        }
    }
}

enum Received {
    /// There may be more.
    Some,
    /// Readiness will tell of more.
    Nothing,
    End,
    Failed(String),
}
