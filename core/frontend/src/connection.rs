//! One connection's requests in order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, ConnectionId, ReplyPieces};
use chronik_model::{Mono, mutant};
use chronik_telemetry::{Traffic, UserConnection};

use super::api::share_group_heartbeat::Heartbeats;
use super::dispatch::is_produce;
use super::fetch::share::Lent;
use super::fetch::{FetchSlot, FollowerSession};
use super::intake::{Admission, SMALL_REQUEST_BYTES};
use super::leader_hints::LeaderHints;
use super::logins::LoginState;
use super::produce::{Inflow, SocketWait};
use super::quotas::Meter;
use super::racks::{Greeting, Origin};
use super::slots::Slot;
use super::staging::Held;
use super::telemetry::Reporter;

/// A connection of which so much is answered, and can not be told yet, hands in no more requests.
const MAX_READY_BYTES: usize = 64 << 10;
/// Slots whose replies have overtaken others take no room, up to this many.
const MAX_OVERTAKEN: usize = 1 << 16;

/// One connection: its client, and its requests that wait to be read or answered.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(super) id: ConnectionId,
    pub(super) client: Arc<Client>,
    /// Set if its listener has SASL.
    pub(super) login: Option<Box<LoginState>>,
    /// Another node has fetched on it, or has called for a transaction. Clients may use the same listener.
    pub(super) is_of_node: bool,
    /// It is a tunnel, and `client` is whom the other node has introduced.
    pub(super) is_introduced: bool,
    /// It came in on a forwarding listener.
    pub(super) forwards: bool,
    /// Its client has taken this node for the leader of a staged topic, so its Produce requests may be forwarded too.
    pub(super) is_routed: bool,
    /// Set by its first request.
    pub(super) greeting: Option<Greeting>,
    pub(super) origin: Origin,
    /// Produce requests that wait for the staging bucket, or behind one that does. They come before the backlog.
    pub(super) held: Held,
    /// A request waits for the controller or for other nodes: later ones go to the backlog.
    pub(super) barrier: bool,
    /// The barrier is a Produce request that waits for schema validation.
    pub(super) awaits_schemas: bool,
    /// The first frame of the backlog was looked at before, and has waited for other brokers.
    pub(super) has_waited: bool,
    /// Frames that arrived behind a barrier, or that can not be held.
    pub(super) backlog: VecDeque<Bytes>,
    /// The timer for Produce requests: its deadline, and the number of the request that set it.
    pub(super) produce_timer: Option<(Mono, u64)>,
    pub(super) hints: LeaderHints,
    /// Set once a follower has sent a Fetch or a report here.
    pub(super) follower: Option<Box<FollowerSession>>,
    /// A shard that has read from the bucket for it. It tells the remote machine when the connection ends.
    pub(super) bucket_shard: Option<chronik_messages::ShardId>,
    /// Set once it has sent a ShareFetch or a ShareAcknowledge.
    pub(super) lent: Option<Box<Lent>>,
    /// The member of a share group whose heartbeat it has carried last.
    pub(super) heartbeats: Option<Box<Heartbeats>>,
    /// Set once there were quotas while it asked.
    pub(super) meter: Option<Box<Meter>>,
    /// Set once the client has named its software, or has asked about its metrics.
    pub(super) reporter: Option<Box<Reporter>>,
    /// The host adds the bytes of its socket here.
    pub(super) traffic: Arc<Traffic>,
    /// Set while it counts for a user.
    pub(super) counted: Option<UserConnection>,
    pub(super) admission: Admission,
    /// Its last large request was slow to come.
    pub(super) sends_slowly: bool,
    pub(super) inflow: Inflow,
    pub(super) socket_wait: SocketWait,
    /// Its last Fetch had too many partitions to wait in memory, so the next request is not read for a while.
    pub(super) is_resting: bool,
    slots: VecDeque<Slot>,
    /// Bytes of replies that wait for those before them.
    ready_bytes: usize,
    /// Slots that are [`Slot::Sent`].
    overtaken: usize,
    /// Number of the request in the first slot.
    first: u64,
    paused: bool,
}

impl Connection {
    pub(super) fn new(id: ConnectionId, client: Arc<Client>, forwards: bool) -> Self {
        Self {
            id,
            client,
            login: None,
            is_of_node: false,
            is_introduced: false,
            forwards,
            is_routed: false,
            greeting: None,
            origin: Origin::default(),
            held: Held::default(),
            barrier: false,
            awaits_schemas: false,
            has_waited: false,
            backlog: VecDeque::new(),
            produce_timer: None,
            hints: LeaderHints::default(),
            follower: None,
            bucket_shard: None,
            lent: None,
            heartbeats: None,
            meter: None,
            reporter: None,
            traffic: Arc::default(),
            counted: None,
            admission: Admission::Free,
            sends_slowly: false,
            inflow: Inflow::default(),
            socket_wait: SocketWait::None,
            is_resting: false,
            slots: VecDeque::new(),
            ready_bytes: 0,
            overtaken: 0,
            first: 0,
            paused: false,
        }
    }

    /// Whether any of its requests may be forwarded.
    #[inline]
    pub(super) const fn uses_tunnels(&self) -> bool {
        self.forwards || self.is_routed
    }

    /// Whether this request may begin once it is the next. It may depend on a barrier, as a Produce does on the creation of
    /// its topic. Only a Produce can be held behind others.
    #[inline]
    pub(super) fn may_begin(&self, frame: &[u8]) -> bool {
        !self.barrier && (self.held.is_empty() || is_produce(frame))
    }

    /// The first frame of the backlog, if it may begin.
    pub(super) fn take_from_backlog(&mut self) -> Option<Bytes> {
        self.backlog.front().filter(|it| self.may_begin(it))?;
        self.backlog.pop_front()
    }

    /// Later requests go to the backlog, until the frontend lowers the barrier.
    pub(super) fn raise_barrier(&mut self) {
        assert!(!self.barrier, "a request has passed a barrier");
        self.barrier = true;
    }

    /// Puts a request back, as a barrier. It is read again when that is lowered.
    pub(super) fn put_back(&mut self, frame: &Bytes) {
        self.raise_barrier();
        self.backlog.push_front(frame.clone());
    }

    /// Takes the next slot and returns its number.
    pub(super) fn push(&mut self, slot: Slot) -> u64 {
        if let Slot::Ready(pieces) = &slot {
            self.ready_bytes += pieces.len();
        }
        let number = self.next();
        self.slots.push_back(slot);
        number
    }

    /// Number of the request that takes the next slot.
    pub(super) fn next(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// The requests that have not been answered yet.
    pub(crate) fn slots_mut(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.slots.iter_mut()
    }

    /// The slot of a request that has not been answered yet.
    pub(crate) fn slot(&mut self, request: u64) -> Option<&mut Slot> {
        let index = usize::try_from(request.checked_sub(self.first)?).ok()?;
        self.slots.get_mut(index)
    }

    /// Passes the request whose turn it is, if it is this one: it is answered past its slot.
    pub(crate) fn pass(&mut self, request: u64) -> bool {
        let names_delay = self.meter.as_ref().is_some_and(|it| it.is_marked(request));
        let is_first = request == self.first && !names_delay && self.slots.pop_front().is_some();
        self.first += u64::from(is_first);
        is_first
    }

    /// Puts a reply into the slot of its request.
    pub(super) fn answer(&mut self, request: u64, pieces: ReplyPieces) {
        assert!(!pieces.is_empty(), "a reply has at least a header");
        self.ready_bytes += pieces.len();
        let slot = self
            .slot(request)
            .expect("a slot stays until its reply is sent");
        assert!(!slot.is_ready(), "request {request} is answered twice");
        *slot = Slot::Ready(pieces);
    }

    /// Notes that the reply to a request leaves now, whatever waits before it.
    pub(super) fn overtake(&mut self, request: u64) {
        let slot = self.slot(request);
        *slot.expect("a slot stays until its reply is sent") = Slot::Sent;
        self.overtaken += 1;
    }

    /// The next reply in request order, once it is there.
    pub(super) fn take_ready(&mut self) -> Option<ReplyPieces> {
        while self.overtaken > 0 && matches!(self.slots.front(), Some(Slot::Sent)) {
            self.slots.pop_front();
            self.overtaken -= 1;
            self.first += 1;
        }
        if mutant!(RepliesOutOfOrder) {
            let ready = self.slots.iter().position(Slot::is_ready);
            self.slots.swap(0, ready?);
        }
        if !self.slots.front()?.is_ready() {
            return None;
        }
        let mut pieces = self.slots.pop_front()?.into_ready()?;
        if let Some(meter) = &mut self.meter {
            meter.stamp(self.first, &mut pieces);
        }
        self.first += 1;
        assert!(pieces.len() <= self.ready_bytes, "a reply was not counted");
        self.ready_bytes -= pieces.len();
        assert!(
            !self.slots.is_empty() || self.ready_bytes == 0,
            "bytes are counted of replies that have left"
        );
        Some(pieces)
    }

    /// The request whose turn it is, if that is a fetch which may not have begun.
    pub(super) fn fetch_to_begin(&self) -> Option<u64> {
        match self.slots.front()? {
            Slot::Fetch(fetch) if fetch.deadline().is_none() => Some(self.first),
            Slot::Share => Some(self.first),
            Slot::Fetch(_)
            | Slot::Ready(_)
            | Slot::Busy
            | Slot::Sent
            | Slot::Forwarded
            | Slot::Produce(_)
            | Slot::Partitions(_)
            | Slot::Controller(_)
            | Slot::ProducerId(_) => None,
        }
    }

    /// Whether every request is answered.
    pub(super) fn is_idle(&self) -> bool {
        self.slots.is_empty() && self.backlog.is_empty() && self.held.is_empty()
    }

    pub(super) fn accepts(&mut self, limit: usize) -> bool {
        self.paused = !self.has_room(limit);
        !self.paused
    }

    /// Whether a connection that was refused has room again; true once.
    pub(super) fn resumes(&mut self, limit: usize) -> bool {
        self.has_room(limit) && std::mem::take(&mut self.paused)
    }

    #[inline]
    pub(super) fn has_room(&self, limit: usize) -> bool {
        // A backlog of forwarded fetches would be answered whether or not the client reads.
        !(self.barrier && (self.uses_tunnels() || self.awaits_schemas))
            // The end of a producer with `acks=0` must not be read while its requests are in the backlog.
            && (self.held.is_empty() || (self.backlog.is_empty() && !self.held.is_full()))
            // No window counts the backlog.
            && self.backlog.back().is_none_or(|it| it.len() <= SMALL_REQUEST_BYTES)
            && self.slots.len() + self.backlog.len() < limit + self.overtaken.min(MAX_OVERTAKEN)
            && !self.is_resting
            && !self.inflow.is_paused()
            && !self.socket_wait.has_dropped()
            && self.ready_bytes < MAX_READY_BYTES
            && !self.meter.as_ref().is_some_and(|meter| meter.is_paused())
    }

    /// The Produce requests in flight, and when each times out.
    pub(super) fn produces(&self) -> impl Iterator<Item = (u64, Mono)> {
        let numbered = (self.first..).zip(&self.slots);
        numbered.filter_map(|(request, slot)| match slot {
            Slot::Produce(produce) => Some((request, produce.deadline())),
            Slot::Ready(_)
            | Slot::Busy
            | Slot::Sent
            | Slot::Forwarded
            | Slot::Fetch(_)
            | Slot::Share
            | Slot::Partitions(_)
            | Slot::Controller(_)
            | Slot::ProducerId(_) => None,
        })
    }

    /// Fetches that shards may be watching for, and when they end.
    pub(super) fn waiting_fetches(&self) -> impl Iterator<Item = (u64, Mono, &FetchSlot)> {
        let numbered = (self.first..).zip(&self.slots);
        numbered.filter_map(|(request, slot)| match slot {
            Slot::Fetch(fetch) => Some((request, fetch.deadline()?, &**fetch)),
            Slot::Ready(_)
            | Slot::Share
            | Slot::Busy
            | Slot::Sent
            | Slot::Forwarded
            | Slot::Produce(_)
            | Slot::Partitions(_)
            | Slot::Controller(_)
            | Slot::ProducerId(_) => None,
        })
    }
}

#[cfg(test)]
mod tests;
