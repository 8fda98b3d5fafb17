//! Where a frontend asks the memory budget: before a request is read, and before a Fetch reads from disk.
//!
//! Whoever has to wait keeps a place in line here. While somebody waits, the connections of all frontends that hold memory
//! and do not move are closed, the largest first.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use chronik_memory::{Kind, Lease, Line, Place};
use chronik_messages::{ConnectionId, Ticket};
use chronik_model::{Mono, Now, mutant};

use crate::connection::Connection;
use crate::{Frontend, FrontendOutput, Slot};

/// Requests up to this size are read without standing in line.
pub const SMALL_REQUEST_BYTES: usize = 8 << 10;
/// So are those of a follower up to this size: 25,000 partitions. Producers wait for its positions.
const FOLLOWER_REQUEST_BYTES: usize = 1 << 20;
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
    /// Connections that are [`Admission::InLine`].
    requests: VecDeque<ConnectionId>,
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
    /// It is large, and its rest is not read before it has memory.
    InLine(Place),
    /// It has had its memory since this time.
    Leased(Lease, Mono),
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
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.check_at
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
        !self.starved.is_empty() || !self.requests.is_empty() || !self.reads.is_empty()
    }
}

impl Frontend {
    /// Whether there is memory to read more of a connection. A `false` is followed by a [`FrontendOutput::Resume`].
    /// `request_bytes` is the size of the request of which a part has come, or 0 if none has.
    #[inline]
    pub fn has_memory_for(&mut self, now: Now, id: ConnectionId, request_bytes: usize) -> bool {
        let (memory, waiter) = (&self.env.config.memory, self.env.waiter());
        let Some(connection) = self.connections.get(id) else {
            return false;
        };
        let is_follower = connection.follower.is_some();
        let is_small = request_bytes <= SMALL_REQUEST_BYTES
            || (is_follower && request_bytes <= FOLLOWER_REQUEST_BYTES);
        connection.admission = match connection.admission {
            Admission::Leased(..) => return true,
            Admission::Starved | Admission::InLine(_) => return false,
            Admission::Free if request_bytes == 0 => {
                if is_follower || memory.has_room_for_appends(waiter) {
                    return true;
                }
                self.intake.starved.push(id);
                Admission::Starved
            }
            Admission::Free if is_small => {
                Admission::Leased(memory.take(Kind::Requests, request_bytes), now.mono)
            }
            Admission::Free => match memory.ask(Line::Requests, waiter, request_bytes) {
                Ok(room) => Admission::Leased(room.lease, now.mono),
                Err(place) => {
                    self.intake.requests.push_back(id);
                    Admission::InLine(place)
                }
            },
        };
        let is_admitted = matches!(connection.admission, Admission::Leased(..));
        if !is_admitted {
            self.intake.check_soon(now.mono);
        }
        is_admitted
    }

    /// Whether the request on its way in has its memory.
    pub fn has_admitted(&self, id: ConnectionId) -> bool {
        let connection = self.connections.peek(id);
        connection.is_some_and(|it| matches!(it.admission, Admission::Leased(..)))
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
    /// which it would hold on to.
    #[inline]
    pub(crate) fn take_in(&mut self, id: ConnectionId, frame: Bytes) -> Bytes {
        let Some(connection) = self.connections.get(id) else {
            return frame;
        };
        let lease = connection.admission.take_lease();
        let is_own = lease.is_some();
        match lease.filter(|lease| lease.bytes() > SMALL_REQUEST_BYTES as u64) {
            Some(lease) => lease.keep(frame),
            None if connection.barrier => {
                let lease = self.env.config.memory.take(Kind::Requests, frame.len());
                lease.keep(Bytes::copy_from_slice(&frame))
            }
            None if is_own => frame,
            None => match frame.first_chunk() {
                Some(api_key) if !PRODUCE_AND_FETCH.contains(api_key) => {
                    Bytes::copy_from_slice(&frame)
                }
                Some(_) | None => frame,
            },
        }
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
        while let Some(&id) = self.intake.requests.front() {
            if let Some(connection) = self.connections.get(id) {
                let Admission::InLine(place) = &connection.admission else {
                    panic!("{id:?} has left the line");
                };
                let Some(room) = place.take() else { break };
                connection.admission = Admission::Leased(room.lease, now.mono);
                out.push(FrontendOutput::Resume(id));
            }
            self.intake.requests.pop_front();
        }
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

    /// Has stalled connections closed while somebody waits here, and ends rests.
    pub(crate) fn check_intake(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        if self.intake.check_at.take_if(|at| *at <= now.mono).is_none() {
            return;
        }
        for id in std::mem::take(&mut self.intake.resting) {
            self.connections.end_rest(id);
        }
        // Nobody wakes a frontend whose waiters have all been closed.
        self.look_at_memory(now, out);
        (self.intake.unlisted).take_if(|ticket| !self.intake.reads.contains(ticket));
        if self.intake.has_waiters() {
            self.intake.check_soon(now.mono);
            if !mutant!(StalledKeepMemory) {
                self.env.config.memory.reclaim();
            }
        }
    }
}

impl Admission {
    #[inline]
    fn take_lease(&mut self) -> Option<Lease> {
        if !matches!(self, Self::Leased(..)) {
            return None;
        }
        let Self::Leased(lease, _) = std::mem::take(self) else {
            unreachable!("it was just looked at");
        };
        Some(lease)
    }
}

/// The bytes that a connection holds because its client does not read, or does not send the rest of a request.
fn stalled_bytes(now: Mono, connection: &Connection, socket: SocketState, limit: usize) -> u64 {
    let is_long_ago = |at: Mono| now.since(at) > STALLED_AFTER;
    let does_not_read = socket.blocked_since.is_some_and(is_long_ago);
    let unsent = socket.unsent_bytes as u64 * u64::from(does_not_read);
    let Admission::Leased(lease, since) = &connection.admission else {
        return unsent;
    };
    let elapsed_ms = u64::try_from(now.since(*since).as_millis()).unwrap_or(u64::MAX);
    let received = lease.bytes().saturating_sub(socket.missing_bytes as u64);
    let pace = LEAST_BYTES_PER_MS.max(lease.bytes() / LONGEST_MS);
    let is_slow = is_long_ago(socket.last_received) || received < elapsed_ms.saturating_mul(pace);
    // One that waits for its own earlier requests, or for its quota, can not move.
    let does_not_send = is_long_ago(*since) && is_slow && connection.has_room(limit);
    unsent + lease.bytes() * u64::from(does_not_send || does_not_read)
}
