//! Produce requests for staged topics wait here, while the staging machine brings their records to other nodes (rule Z1).
//!
//! A held request has no slot yet, and nothing of it is checked but the right to write. After its release it is handled as
//! any other, so nothing that staging does can change its answer.
//!
//! Its connection is read meanwhile. Later Produce requests are held behind it, and any other request waits in the backlog.

mod offer;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use chronik_memory::{Kind, Memory};
use chronik_messages::{ConnectionId, HeldRequest, Released};
use chronik_model::staging::{RackBytes, Staged};
use chronik_model::{Mono, Now, mutant};

use crate::dispatch::is_produce;
use crate::{Frontend, FrontendOutput};
use offer::Offer;

/// A connection is read while it has fewer bytes held than this and what it has handed on within [`PERIOD`]. So its requests
/// do not time out here when the disks are slow. They are not counted: librdkafka sends one for each partition every 5 ms.
const ALLOWANCE_BYTES: usize = 1 << 20;
const PERIOD: Duration = Duration::from_secs(1);
const MOST_CONNECTION_BYTES: usize = 16 << 20;
/// What a request counts for beside its bytes.
const REQUEST_BYTES: usize = 256;
/// A producer that repeats its requests after a failure has fewer old ones.
const MOST_OLD_REQUESTS: u8 = 8;

/// The held requests of one connection, in their order.
#[derive(Debug, Default)]
pub(crate) struct Held {
    requests: VecDeque<Request>,
    /// The number of the first.
    first: u64,
    bytes: usize,
    /// What it has handed on in the period that began at `since`, and in the one before.
    handed_on: [usize; 2],
    since: Mono,
    is_full: bool,
    /// The requests in a row whose records were old. `None` until one has had new ones.
    old_in_a_row: Option<u8>,
}

#[derive(Debug)]
struct Request {
    frame: Bytes,
    /// Its batches that other nodes have. `None` until the staging machine has released it.
    staged: Option<Vec<(usize, Staged)>>,
    is_answered: bool,
    /// See [`Offer::delays_close`].
    delays_close: bool,
}

/// The batches of the request in hand that other nodes have, by their places in it.
#[derive(Debug, Default)]
pub(crate) struct StagedParts(Vec<(usize, Staged)>);

impl Held {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Whether its connection is not to be read.
    #[inline]
    pub(crate) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// Whether the first request is released.
    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        self.requests.front().is_some_and(|it| it.staged.is_some())
    }

    /// Takes the age of the next request's records, and returns whether its producer has more to send than it may.
    ///
    /// Old records alone may be those of a replay. So its window must be full, or its records must have become old. With
    /// idempotence, librdkafka has only one batch of a partition in flight.
    fn note_age(&mut self, is_old: bool) -> bool {
        self.old_in_a_row = match is_old {
            true => self.old_in_a_row.map(|it| it.saturating_add(1)),
            false => Some(0),
        };
        is_old && (self.requests.len() >= 4 || self.old_in_a_row >= Some(MOST_OLD_REQUESTS))
    }

    fn push(&mut self, now: Mono, memory: &Memory, request: Request) {
        self.bytes += request.frame.len() + REQUEST_BYTES;
        self.requests.push_back(request);
        self.review(now, memory);
    }

    fn pop(&mut self, now: Mono, memory: &Memory) -> Option<Request> {
        let request = self.requests.pop_front()?;
        self.first += 1;
        self.bytes -= request.frame.len() + REQUEST_BYTES;
        self.handed_on[0] += request.frame.len() + REQUEST_BYTES;
        self.review(now, memory);
        Some(request)
    }

    /// Only a connection that has held requests stops for the node's share, so its own release lets it go on.
    fn review(&mut self, now: Mono, memory: &Memory) {
        let age = now.since(self.since);
        if age >= PERIOD {
            let last = if age < 2 * PERIOD {
                self.handed_on[0]
            } else {
                0
            };
            (self.handed_on, self.since) = ([0, last], now);
        }
        let lately = self.handed_on[0].max(self.handed_on[1]);
        let most_bytes = MOST_CONNECTION_BYTES.min(ALLOWANCE_BYTES + lately);
        self.is_full = self.requests.back().is_some_and(|last| {
            last.delays_close || self.bytes >= most_bytes || is_share_full(memory)
        });
    }
}

impl StagedParts {
    /// That of the batch at this place.
    #[inline]
    pub(crate) fn get(&self, part: usize) -> Option<&Staged> {
        let place = self.0.binary_search_by_key(&part, |it| it.0).ok()?;
        self.0.get(place).map(|it| &it.1)
    }
}

impl Frontend {
    /// Holds a Produce request that has a staged topic, or that is behind a held one. Returns whether it did.
    #[inline(never)]
    pub(crate) fn hold(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        if !is_produce(frame) {
            return false;
        }
        let (connection, memory) = (self.connections.of_request(id), &self.env.config.memory);
        let mut offer = Offer::of(now, &self.env, connection, frame);
        connection.is_routed |= offer.has_staged_topic && connection.client.rack.is_some();
        let is_first = connection.held.is_empty() || mutant!(HeldRequestOvertaken);
        offer.settle(&self.env, is_first && is_share_full(memory));
        for (topic_id, cause, bytes) in offer.direct.drain(..) {
            (self.racks).count(now.mono, topic_id, RackBytes::Direct(cause), bytes);
        }
        if is_first && !offer.waits {
            return false;
        }
        let reservation = memory.take(Kind::Held, frame.len() + REQUEST_BYTES);
        let frame = reservation.keep(Bytes::copy_from_slice(frame));
        let held = &mut connection.held;
        let number = held.first + held.requests.len() as u64;
        let is_slowed = offer.waits && held.note_age(offer.backlogged_client.is_some());
        let slowed_client = offer.backlogged_client.take().filter(|_| is_slowed);
        let batches = offer.batches(&frame);
        let request = Request {
            frame,
            staged: (!offer.waits).then(Vec::new),
            is_answered: offer.is_answered,
            delays_close: offer.delays_close,
        };
        held.push(now.mono, memory, request);
        if offer.waits {
            out.push(FrontendOutput::Stage(HeldRequest {
                ticket: self.connections.ticket(id, number),
                batches,
                slowed_client,
            }));
        }
        true
    }

    /// The staging machine is done with some requests.
    pub(crate) fn released(&mut self, now: Now, released: Released, out: &mut Vec<FrontendOutput>) {
        for (topic_id, cause, bytes) in released.direct {
            (self.racks).count(now.mono, topic_id, RackBytes::Direct(cause), bytes);
        }
        for (ticket, mut staged) in released.requests {
            // Its client may have left.
            let Some(connection) = self.connections.get(ticket.connection) else {
                continue;
            };
            let held = &mut connection.held;
            let place = ticket.request.checked_sub(held.first);
            let request = place.and_then(|it| held.requests.get_mut(usize::try_from(it).ok()?));
            staged.sort_unstable_by_key(|it| it.0);
            request.expect("a request is held until its release").staged = Some(staged);
            if mutant!(HeldReleasedOutOfOrder) {
                let place = place.and_then(|it| usize::try_from(it).ok());
                held.requests.swap(0, place.unwrap_or(0));
            }
            self.work_off(now, ticket.connection, out);
        }
    }

    /// Handles the first held request of a connection.
    pub(crate) fn release_first(
        &mut self,
        now: Now,
        id: ConnectionId,
        out: &mut Vec<FrontendOutput>,
    ) {
        let held = &mut self.connections.of_request(id).held;
        let request = held
            .pop(now.mono, &self.env.config.memory)
            .expect("one is due");
        self.staged = StagedParts(request.staged.unwrap_or_default());
        self.serve(now, id, &request.frame, out);
        self.staged.0.clear();
    }

    /// The client has left. It sends again what has no answer, but takes what it has sent with `acks=0` for delivered.
    pub(crate) fn end_holds(&mut self, now: Now, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        while let Some(connection) = self.connections.get(id)
            && !connection.barrier
            && let Some(request) = connection.held.pop(now.mono, &self.env.config.memory)
        {
            if !request.is_answered && !mutant!(HeldDroppedAtClose) {
                self.serve(now, id, &request.frame, out);
            }
        }
    }
}

fn is_share_full(memory: &Memory) -> bool {
    memory.held(Kind::Held) >= memory.staging_share()
}
