//! Where a frontend asks the memory budget: before a request is read, and before a Fetch reads from disk.
//!
//! A large Produce request first waits for its turn in the node's window, and then for its memory. That is promised to
//! bytes which are still on their way, so a request that has arrived passes the line, and slow senders have their own.
//!
//! Whoever has to wait keeps a place in line here. While somebody waits, the connections of all frontends that hold memory
//! and do not move are closed, the largest first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_memory::{Kind, Line, Memory, Place, Reservation, Waiter};
use chronik_messages::{ConnectionId, Ticket};
use chronik_model::{Mono, Now, mutant};
use chronik_protocol::ApiKey;
use chronik_protocol::frame::FrameReader;

use crate::connection::Connection;
use crate::{Frontend, FrontendOutput, Slot};

/// Requests up to this size are read without standing in line.
pub const SMALL_REQUEST_BYTES: usize = 8 << 10;
/// So are those of a follower up to this size: 25,000 partitions. Producers wait for its positions.
const FOLLOWER_REQUEST_BYTES: usize = 1 << 20;
/// A request is slow if it takes longer to come once it has its memory. It then gives its turn to the next.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// The lines of requests.
const LINES: [Line; 3] = [Line::Turns, Line::Requests, Line::SlowRequests];
/// A connection that did not move for this long is closed when others wait for what it holds.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// How often such connections are looked for while somebody waits.
pub const STALL_CHECK: Duration = Duration::from_millis(500);
/// Slowest pace of a request that others wait for: 64 kB/s.
const LEAST_BYTES_PER_MS: u64 = 64;
/// How long one may take in all, so that a larger one has to come faster.
const LONGEST_MS: u64 = 20_000;
/// Api keys of the requests whose bytes are not kept once they were handled.
const PRODUCE_AND_FETCH: [[u8; 2]; 2] = [[0, 0], [0, 1]];

/// Those of one frontend who wait for memory, each list in the order in which they came. Some may be gone by now.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    /// Connections that are [`Admission::Starved`].
    starved: Vec<ConnectionId>,
    /// Connections that are [`Admission::InLine`], for each of [`LINES`].
    requests: [VecDeque<ConnectionId>; LINES.len()],
    /// Connections whose windows are full.
    paused: Vec<ConnectionId>,
    /// Connections that have dropped a request, and are closed once they have their answers.
    closing: Vec<ConnectionId>,
    /// The turns of requests that are being read, each with its end.
    turns: VecDeque<(Mono, ConnectionId, Reservation)>,
    /// Fetches and ShareFetches in [`Line::Reads`].
    reads: VecDeque<Ticket>,
    /// Connections that are not read before the next check. See [`Connection::is_resting`].
    resting: Vec<ConnectionId>,
    /// The Fetch in `reads` whose lists the node has no room for. See [`Intake::lets_unlisted_wait`].
    unlisted: Option<Ticket>,
    check_at: Option<Mono>,
}

/// The memory of the next request of a connection.
#[derive(Debug, Default)]
pub(crate) enum Admission {
    /// None is needed yet.
    #[default]
    Free,
    /// The request is not begun while memory is short.
    Starved,
    /// It is large, and its rest is not read before it has its turn, or its memory.
    InLine(Line, Place),
    /// It has its turn, and asks for memory next.
    HasTurn,
    /// It has had its memory since this time.
    Reserved(Reservation, Mono),
}

/// What the host knows of a connection's socket.
#[derive(Debug, Clone, Copy)]
pub struct SocketState {
    /// The connection.
    pub id: ConnectionId,
    /// When bytes last came in.
    pub last_received: Mono,
    /// Bytes that the request on its way in still lacks.
    pub missing_bytes: usize,
    /// Since when the socket has taken nothing, if replies wait for it.
    pub blocked_since: Option<Mono>,
    /// Bytes of those replies that are in memory.
    pub unsent_bytes: usize,
}

impl Intake {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let turn_ends = self.turns.front().map(|(end, ..)| *end);
        self.check_at.into_iter().chain(turn_ends).min()
    }

    /// The window of a connection is full.
    pub(crate) fn pause(&mut self, now: Mono, id: ConnectionId) {
        self.paused.push(id);
        self.check_soon(now);
    }

    /// A connection has dropped a request.
    pub(crate) fn close_soon(&mut self, now: Mono, id: ConnectionId) {
        if !self.closing.contains(&id) {
            self.closing.push(id);
        }
        self.check_soon(now);
    }

    /// A Fetch or a ShareFetch has got a place in [`Line::Reads`].
    pub(crate) fn wait_to_read(&mut self, now: Mono, ticket: Ticket) {
        self.reads.push_back(ticket);
        self.check_soon(now);
    }

    /// Whether a Fetch may wait for memory although the node has no room for its lists. One may at a time, and the next one
    /// after a check. Rests end at a check in the order in which they began, so such Fetches take turns.
    pub(crate) fn lets_unlisted_wait(&mut self, ticket: Ticket) -> bool {
        *self.unlisted.get_or_insert(ticket) == ticket
    }

    /// Reads no more of a connection before the next check.
    pub(crate) fn rest(&mut self, now: Mono, connection: &mut Connection) {
        if !std::mem::replace(&mut connection.is_resting, true) {
            self.resting.push(connection.id);
            self.check_soon(now);
        }
    }

    fn check_soon(&mut self, now: Mono) {
        self.check_at.get_or_insert(now + STALL_CHECK);
    }

    fn has_waiters(&self) -> bool {
        let is_in_line = self.requests.iter().any(|line| !line.is_empty());
        let others = [&self.starved, &self.paused, &self.closing];
        is_in_line || !self.reads.is_empty() || others.iter().any(|it| !it.is_empty())
    }

    /// Takes what a line grants, or a place in it.
    fn ask(
        &mut self,
        now: Mono,
        (memory, waiter): (&Arc<Memory>, Waiter),
        (id, line): (ConnectionId, Line),
        request_bytes: usize,
    ) -> Admission {
        match memory.ask(line, waiter, request_bytes) {
            Ok(room) => self.granted(now, id, line, room.reservation),
            Err(place) => {
                self.waiting_in(line).push_back(id);
                Admission::InLine(line, place)
            }
        }
    }

    fn granted(
        &mut self,
        now: Mono,
        id: ConnectionId,
        line: Line,
        reservation: Reservation,
    ) -> Admission {
        if line != Line::Turns {
            return Admission::Reserved(reservation, now);
        }
        self.turns.push_back((now + SLOW_AFTER, id, reservation));
        Admission::HasTurn
    }

    fn waiting_in(&mut self, line: Line) -> &mut VecDeque<ConnectionId> {
        let index = LINES.iter().position(|it| *it == line);
        &mut self.requests[index.expect("requests stand in no other line")]
    }

    fn end_turn(&mut self, id: ConnectionId) -> Option<Reservation> {
        let index = self.turns.iter().position(|(_, of, _)| *of == id)?;
        self.turns.remove(index).map(|(.., it)| it)
    }
}

impl Frontend {
    /// Whether there is memory to read more of a connection. A `false` is followed by a [`FrontendOutput::Resume`].
    /// `reader` has the part of a request that has come. `has_arrived` tells whether the socket has so many further bytes.
    #[inline]
    pub fn has_memory_for(
        &mut self,
        now: Now,
        id: ConnectionId,
        reader: &FrameReader,
        has_arrived: impl Fn(usize) -> bool,
    ) -> bool {
        let (memory, waiter) = (&self.env.config.memory, self.env.waiter());
        let Some(connection) = self.connections.get(id) else {
            return false;
        };
        // A tunnel holds no more than the windows of its clients.
        let is_of_client = !connection.is_introduced;
        (connection.socket_wait).review(now.mono, |bytes| is_of_client && has_arrived(bytes));
        let (is_follower, request_bytes) = (connection.follower.is_some(), reader.frame_bytes());
        let is_small = request_bytes <= SMALL_REQUEST_BYTES
            || (is_follower && request_bytes <= FOLLOWER_REQUEST_BYTES);
        match connection.admission {
            Admission::Reserved(..) => true,
            Admission::Starved => false,
            Admission::Free if request_bytes == 0 => {
                if is_follower || memory.has_room_for_appends(waiter) {
                    return true;
                }
                connection.admission = Admission::Starved;
                self.intake.starved.push(id);
                self.intake.check_soon(now.mono);
                false
            }
            Admission::Free if is_small => {
                let reservation = memory.take(Kind::Requests, request_bytes);
                connection.admission = Admission::Reserved(reservation, now.mono);
                true
            }
            Admission::Free | Admission::InLine(..) | Admission::HasTurn => {
                self.admit_large(now.mono, id, reader, has_arrived)
            }
        }
    }

    /// Takes a large request as far as it can get: to its turn, and to its memory.
    fn admit_large(
        &mut self,
        now: Mono,
        id: ConnectionId,
        reader: &FrameReader,
        has_arrived: impl FnOnce(usize) -> bool,
    ) -> bool {
        let (memory, intake) = (&self.env.config.memory, &mut self.intake);
        let (asker, bytes) = ((memory, self.env.waiter()), reader.frame_bytes());
        let connection = self.connections.of_request(id);
        let admission = &mut connection.admission;
        let is_produce = (reader.api_key()).is_none_or(|key| key == ApiKey::Produce as i16);
        if matches!(admission, Admission::Free) && is_produce && memory.needs_turn(bytes) {
            *admission = intake.ask(now, asker, (id, Line::Turns), bytes);
        }
        if matches!(admission, Admission::Free | Admission::HasTurn) {
            let line = match connection.sends_slowly {
                true => Line::SlowRequests,
                false => Line::Requests,
            };
            *admission = intake.ask(now, asker, (id, line), bytes);
        }
        if let Admission::InLine(line @ (Line::Requests | Line::SlowRequests), _) = *admission
            && has_arrived(reader.wanted())
            && let Some(reservation) = memory.take_for_arrived(bytes)
        {
            intake.waiting_in(line).retain(|other| *other != id);
            *admission = Admission::Reserved(reservation, now);
        }
        let is_admitted = matches!(admission, Admission::Reserved(..));
        if !is_admitted {
            connection.socket_wait.hold(now);
            intake.check_soon(now);
        }
        is_admitted
    }

    /// Whether the request on its way in has its memory.
    pub fn has_admitted(&self, id: ConnectionId) -> bool {
        let connection = self.connections.peek(id);
        connection.is_some_and(|it| matches!(it.admission, Admission::Reserved(..)))
    }

    /// The connections to close because others wait for the memory that they hold, the largest first. The host stops
    /// closing them once [`chronik_memory::Memory::is_wanted`] says no.
    pub fn stalled(
        &mut self,
        now: Now,
        sockets: impl IntoIterator<Item = SocketState>,
    ) -> Vec<ConnectionId> {
        let limit = self.env.config.max_pipelined;
        let stalled = sockets.into_iter().filter_map(|socket| {
            let bytes = stalled_bytes(now.mono, self.connections.peek(socket.id)?, socket, limit);
            (bytes > 0).then_some((std::cmp::Reverse(bytes), socket.id))
        });
        let mut stalled: Vec<_> = stalled.collect();
        stalled.sort_unstable();
        stalled.into_iter().map(|(_, id)| id).collect()
    }

    /// A whole request as memory that others may keep. Unless it came in parts, it is a slice of the host's buffer, all of
    /// which it would hold on to. With it comes its turn, which lasts until its batches count as in flight.
    #[inline]
    pub(crate) fn take_in(
        &mut self,
        now: Mono,
        id: ConnectionId,
        frame: Bytes,
    ) -> (Bytes, Option<Reservation>) {
        let Some(connection) = self.connections.get(id) else {
            return (frame, None);
        };
        let reserved = connection.admission.take_reservation();
        let is_own = reserved.is_some();
        let frame = match reserved.filter(|(it, _)| it.bytes() > SMALL_REQUEST_BYTES as u64) {
            Some((reservation, since)) => {
                connection.sends_slowly = now.since(since) > SLOW_AFTER;
                return (reservation.keep(frame), self.intake.end_turn(id));
            }
            None if connection.barrier => {
                let reservation = self.env.config.memory.take(Kind::Requests, frame.len());
                reservation.keep(Bytes::copy_from_slice(&frame))
            }
            None if is_own => frame,
            None => match frame.first_chunk() {
                Some(api_key) if !PRODUCE_AND_FETCH.contains(api_key) => {
                    Bytes::copy_from_slice(&frame)
                }
                Some(_) | None => frame,
            },
        };
        (frame, None)
    }

    /// Lets those go on who have memory now. A line grants in order, so the first one without any ends the search.
    pub(crate) fn look_at_memory(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        let (memory, waiter) = (&self.env.config.memory, self.env.waiter());
        if !self.intake.starved.is_empty() && memory.has_room_for_appends(waiter) {
            for id in self.intake.starved.drain(..) {
                if let Some(connection) = self.connections.get(id) {
                    connection.admission = Admission::Free;
                    out.push(FrontendOutput::Resume(id));
                }
            }
        }
        for line in LINES {
            self.pick_up(now.mono, line, out);
        }
        for id in std::mem::take(&mut self.intake.paused) {
            match self.stays_paused(now.mono, id) {
                true => self.intake.paused.push(id),
                false => self.work_off(now, id, out),
            }
        }
        let mut closing = std::mem::take(&mut self.intake.closing);
        closing.retain(|id| self.awaits_close(now.mono, *id, out));
        self.intake.closing = closing;
        while let Some(ticket) = self.intake.reads.pop_front() {
            let waits = match self.connections.slot(ticket) {
                Some(Slot::Fetch(_)) => !self.read_if_granted(ticket, out),
                Some(Slot::Share) => !self.lend(now, out, |cx, it, _| it.take_room(cx, ticket)),
                Some(_) | None => false,
            };
            if waits {
                return self.intake.reads.push_front(ticket);
            }
        }
    }

    /// Gives the first connections of a line what it has granted them.
    fn pick_up(&mut self, now: Mono, line: Line, out: &mut Vec<FrontendOutput>) {
        while let Some(&id) = self.intake.waiting_in(line).front() {
            if let Some(connection) = self.connections.get(id) {
                let Admission::InLine(_, place) = &connection.admission else {
                    panic!("{id:?} has left the line");
                };
                let Some(room) = place.take() else { return };
                connection.admission = self.intake.granted(now, id, line, room.reservation);
                out.push(FrontendOutput::Resume(id));
            }
            self.intake.waiting_in(line).pop_front();
        }
    }

    /// Has stalled connections closed while somebody waits here, and ends rests and turns.
    pub(crate) fn check_intake(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        self.intake.turns.retain(|(end, ..)| now.mono < *end);
        if self.intake.check_at.take_if(|at| *at <= now.mono).is_none() {
            return;
        }
        for id in std::mem::take(&mut self.intake.resting) {
            self.connections.end_rest(id);
        }
        self.env.config.memory.review_window(now.mono);
        // Nobody wakes a frontend whose waiters have all been closed.
        self.look_at_memory(now, out);
        (self.intake.unlisted).take_if(|ticket| !self.intake.reads.contains(ticket));
        if self.intake.has_waiters() {
            self.intake.check_soon(now.mono);
            if self.env.config.memory.is_wanted() && !mutant!(StalledKeepMemory) {
                self.env.config.memory.reclaim();
            }
        }
    }
}

impl Admission {
    #[inline]
    fn take_reservation(&mut self) -> Option<(Reservation, Mono)> {
        if !matches!(self, Self::Reserved(..)) {
            return None;
        }
        let Self::Reserved(reservation, since) = std::mem::take(self) else {
            unreachable!("it was just looked at");
        };
        Some((reservation, since))
    }
}

/// The bytes that a connection holds because its client does not read, or does not send the rest of a request.
fn stalled_bytes(now: Mono, connection: &Connection, socket: SocketState, limit: usize) -> u64 {
    let is_long_ago = |at: Mono| now.since(at) > STALLED_AFTER;
    let does_not_read = socket.blocked_since.is_some_and(is_long_ago);
    let unsent = socket.unsent_bytes as u64 * u64::from(does_not_read);
    let Admission::Reserved(reservation, since) = &connection.admission else {
        return unsent;
    };
    let elapsed_ms = u64::try_from(now.since(*since).as_millis()).unwrap_or(u64::MAX);
    let received = reservation
        .bytes()
        .saturating_sub(socket.missing_bytes as u64);
    let pace = LEAST_BYTES_PER_MS.max(reservation.bytes() / LONGEST_MS);
    let is_behind = received < elapsed_ms.saturating_mul(pace) && !connection.is_of_node;
    let is_slow = is_long_ago(socket.last_received) || is_behind;
    // One that waits for its own earlier requests, or for its quota, can not move.
    let does_not_send = is_long_ago(*since) && is_slow && connection.has_room(limit);
    unsent + reservation.bytes() * u64::from(does_not_send || does_not_read)
}
