//! Byte streams to brokers, from actors and from other brokers: in order, late, cut anywhere, and sometimes lost.

mod faults;
mod pipe;
mod sweep;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_node::ConnectionId;

use crate::actor::{ActorId, BrokerId, Link, Listener};
use crate::run::Pace;
use crate::schedule::Schedule;
use crate::world::Event;
use pipe::{Pipe, Way};

/// What a machine that hears nothing waits before it sends again.
const RETRANSMIT_NS: u64 = 200_000_000;

/// On a link with a throughput, a write arrives in parts of this size.
const PACKET_BYTES: usize = 4 << 10;

/// A connection. Only a sweep frees its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WireId(pub u32);

/// Who opened a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Caller {
    /// An actor.
    Actor(ActorId, Link),
    /// A broker in one of its lives, which counts the connections that it opens.
    Broker(BrokerId, u32, u64),
    /// The same for a tunnel, with its frontend and that one's number for it.
    Tunnel(BrokerId, u32, (u16, usize)),
}

impl Caller {
    const fn broker(self) -> Option<BrokerId> {
        match self {
            Self::Actor(..) => None,
            Self::Broker(broker, ..) | Self::Tunnel(broker, ..) => Some(broker),
        }
    }
}

/// What a broker listens on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// For clients, and replicas that fetch.
    Clients(Listener),
    /// For other voters.
    Quorum,
}

/// What the network does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NetworkEvent {
    /// What stands first on its way to the broker arrives.
    Up(WireId),
    /// What stands first on its way to the caller arrives.
    Down(WireId),
}

impl NetworkEvent {
    const fn parts(self) -> (WireId, Way) {
        match self {
            Self::Up(id) => (id, Way::Up),
            Self::Down(id) => (id, Way::Down),
        }
    }

    pub(crate) const fn code(self) -> u64 {
        match self {
            Self::Up(wire) => 1 << 40 | wire.0 as u64,
            Self::Down(wire) => 2 << 40 | wire.0 as u64,
        }
    }
}

/// One thing on its way.
#[derive(Debug, Clone)]
pub(crate) enum Piece {
    /// To a broker: somebody wants to connect. To the caller: the connection stands.
    Open,
    /// Bytes.
    Bytes(Bytes),
    /// Nothing more comes.
    End,
}

/// Where a connection ends in a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Socket {
    /// At a frontend.
    Frontend(u16, ConnectionId),
    /// Where voters are heard, with the broker's number for the connection.
    Quorum(u64),
}

/// One connection, with what is on its way in both directions.
#[derive(Debug)]
struct Wire {
    caller: Caller,
    broker: BrokerId,
    port: Port,
    /// The broker's side, once it has accepted.
    socket: Option<Socket>,
    /// Whether the broker has ever accepted it.
    was_accepted: bool,
    /// The caller wants to hear of it.
    heard: bool,
    up: Pipe,
    down: Pipe,
}

/// All connections.
#[derive(Debug)]
pub struct Network {
    pace: Pace,
    rng: Rng,
    wires: Vec<Wire>,
    /// Numbers of connections that are gone.
    free: Vec<WireId>,
    by_caller: BTreeMap<Caller, WireId>,
    /// By broker: until when bytes stand still on their way to it, and from it.
    clogged: Vec<[Mono; 2]>,
    /// Until when bytes stand still on their way from one broker to another.
    cuts: BTreeMap<(BrokerId, BrokerId), Mono>,
    /// The same in both directions, on the connections that one has opened to the other's listener for replication.
    closed_ports: BTreeMap<(BrokerId, BrokerId), Mono>,
    /// Until when bytes from one broker to another take longer, and by how many ns.
    slow_links: BTreeMap<(BrokerId, BrokerId), (Mono, u64)>,
    /// What brokers have read, and actors have not been told yet.
    drained: VecDeque<(ActorId, Link, usize)>,
}

/// The time, and what is to happen at others.
pub(crate) struct Times<'a> {
    pub(crate) now: Mono,
    pub(crate) schedule: &'a mut Schedule<Event>,
}

impl Network {
    pub(crate) fn new(pace: Pace, rng: Rng, brokers: u16) -> Self {
        Self {
            pace,
            rng,
            wires: Vec::new(),
            by_caller: BTreeMap::new(),
            free: Vec::new(),
            cuts: BTreeMap::new(),
            closed_ports: BTreeMap::new(),
            slow_links: BTreeMap::new(),
            drained: VecDeque::new(),
            clogged: vec![[Mono(0); 2]; usize::from(brokers)],
        }
    }

    /// Brokers there are.
    pub(crate) fn brokers(&self) -> u16 {
        u16::try_from(self.clogged.len()).unwrap_or(u16::MAX)
    }

    /// Whether the end of this connection is a refusal.
    pub(crate) fn is_refused(&self, id: WireId) -> bool {
        self.wire(id).is_some_and(|wire| !wire.was_accepted)
    }

    fn wire(&self, id: WireId) -> Option<&Wire> {
        self.wires.get(index(id))
    }

    /// Somebody connects.
    pub(crate) fn open(
        &mut self,
        times: &mut Times<'_>,
        caller: Caller,
        (broker, port): (BrokerId, Port),
    ) {
        let next = WireId(u32::try_from(self.wires.len()).unwrap_or(u32::MAX));
        let id = self.free.pop().unwrap_or(next);
        let wire = Wire {
            caller,
            broker,
            port,
            socket: None,
            was_accepted: false,
            heard: true,
            up: Pipe::default(),
            down: Pipe::default(),
        };
        match self.wires.get_mut(index(id)) {
            Some(gone) => *gone = wire,
            None => self.wires.push(wire),
        }
        self.by_caller.insert(caller, id);
        self.put(times, id, Way::Up, Piece::Open);
    }

    /// A caller writes.
    pub(crate) fn send_up(&mut self, times: &mut Times<'_>, caller: Caller, bytes: Bytes) {
        if let Some(id) = self.by_caller.get(&caller).copied() {
            let is_lost = caller.broker().is_some() && self.delay_call(times.now, id, &bytes);
            self.put_bytes(times, id, Way::Up, bytes);
            if is_lost {
                self.put(times, id, Way::Up, Piece::End);
                self.put(times, id, Way::Down, Piece::End);
            }
        }
    }

    /// A caller closes, and hears nothing more.
    pub(crate) fn close_up(&mut self, times: &mut Times<'_>, caller: Caller) {
        if let Some(id) = self.by_caller.remove(&caller) {
            self.put(times, id, Way::Up, Piece::End);
            self.deafen(id);
        }
    }

    /// A broker has taken the connection.
    pub(crate) fn accepted(&mut self, times: &mut Times<'_>, id: WireId, socket: Socket) {
        if let Some(wire) = self.wires.get_mut(index(id)) {
            wire.socket = Some(socket);
            wire.was_accepted = true;
            self.put(times, id, Way::Down, Piece::Open);
        }
    }

    /// A broker writes.
    pub(crate) fn send_down(&mut self, times: &mut Times<'_>, id: WireId, bytes: Bytes) {
        self.put_bytes(times, id, Way::Down, bytes);
    }

    /// A broker has read bytes from its socket, which makes room for the caller.
    pub(crate) fn drain(&mut self, id: WireId, bytes: usize) {
        if let Some((Caller::Actor(actor, link), _)) = self.caller(id).zip(self.pace.throughput) {
            self.drained.push_back((actor, link, bytes));
        }
    }

    /// The next news of [`Network::drain`].
    pub(crate) fn take_drained(&mut self) -> Option<(ActorId, Link, usize)> {
        self.drained.pop_front()
    }

    /// A broker closes, or its machine answers for it.
    pub(crate) fn close_down(&mut self, times: &mut Times<'_>, id: WireId) {
        if let Some(wire) = self.wires.get_mut(index(id)) {
            wire.socket = None;
            self.put(times, id, Way::Down, Piece::End);
        }
    }

    /// Nobody answers now: what came is sent again later.
    pub(crate) fn send_again(&mut self, times: &mut Times<'_>, id: WireId, piece: Piece) {
        let at = Mono(times.now.0 + RETRANSMIT_NS + self.rng.below(RETRANSMIT_NS));
        if let Some(wire) = self.wires.get_mut(index(id)) {
            wire.up.put_back(piece, at);
            times
                .schedule
                .push(at, Event::Network(NetworkEvent::Up(id)));
        }
    }

    /// The broker's side of a connection.
    pub(crate) fn socket(&self, id: WireId) -> Option<Socket> {
        self.wire(id).and_then(|wire| wire.socket)
    }

    /// Whether a broker still has a connection of an actor.
    pub(crate) fn has_clients(&self) -> bool {
        let is_served = |wire: &Wire| wire.socket.is_some() && wire.caller.broker().is_none();
        self.wires.iter().any(is_served)
    }

    /// Who opened a connection.
    pub(crate) fn caller(&self, id: WireId) -> Option<Caller> {
        self.wire(id).map(|wire| wire.caller)
    }

    /// Whom a connection was opened to.
    pub(crate) fn called(&self, id: WireId) -> Option<(BrokerId, Port)> {
        self.wire(id).map(|wire| (wire.broker, wire.port))
    }

    /// What would arrive now arrives later.
    pub(crate) fn hold(&mut self, times: &mut Times<'_>, event: NetworkEvent, until: Mono) {
        let (id, way) = event.parts();
        if let Some(wire) = self.wires.get_mut(index(id)) {
            wire.pipe(way).wait_for(until);
            times.schedule.push(until, Event::Network(event));
        }
    }

    /// What arrives with an event; none where it is stopped on its way, or nobody hears it.
    pub(crate) fn arrive(&mut self, times: &mut Times<'_>, event: NetworkEvent) -> Option<Piece> {
        let (id, way) = event.parts();
        let until = self.clogged_until(id, way);
        let pipe = self.wires.get_mut(index(id))?.pipe(way);
        if pipe.is_empty() {
            return None;
        }
        if until > times.now {
            pipe.wait_for(until);
            times.schedule.push(until, Event::Network(event));
            return None;
        }
        let piece = pipe.take()?;
        match way {
            Way::Up => Some(piece),
            Way::Down => self.heard(id, piece),
        }
    }

    /// Until when bytes stand still, be it at the one end or the other.
    fn clogged_until(&self, id: WireId, way: Way) -> Mono {
        let at = |broker: BrokerId, way: Way| {
            let ways = self.clogged.get(usize::from(broker.0));
            ways.map_or(Mono(0), |ways| ways[way as usize])
        };
        let Some(wire) = self.wire(id) else {
            return Mono(0);
        };
        let far = wire.caller.broker().map(|caller| {
            let cut = self.cuts.get(&way.ends(caller, wire.broker)).copied();
            let closed = self.closed_ports.get(&(caller, wire.broker)).copied();
            let cut = cut.max(closed.filter(|_| wire.port != Port::Quorum));
            at(caller, way.back()).max(cut.unwrap_or(Mono(0)))
        });
        at(wire.broker, way).max(far.unwrap_or(Mono(0)))
    }

    fn heard(&mut self, id: WireId, piece: Piece) -> Option<Piece> {
        let wire = self.wires.get_mut(index(id))?;
        if !wire.heard {
            return None;
        }
        if matches!(piece, Piece::End) {
            let caller = wire.caller;
            self.by_caller.remove(&caller);
            self.deafen(id);
        }
        Some(piece)
    }

    fn deafen(&mut self, id: WireId) {
        if let Some(wire) = self.wires.get_mut(index(id)) {
            wire.heard = false;
            wire.down.clear();
        }
    }

    /// Cuts bytes where the network pleases, and sends the parts off.
    fn put_bytes(&mut self, times: &mut Times<'_>, id: WireId, way: Way, mut bytes: Bytes) {
        /// A write is cut into this many parts at most.
        const MOST_CUTS: u64 = 12;
        if self.rng.below(100) < self.pace.cut_percent {
            for _ in 0..self.rng.below(MOST_CUTS) {
                let most = match self.rng.below(3) {
                    0 => 1,
                    1 => 8,
                    _ => bytes.len() as u64,
                };
                let size = usize::try_from(1 + self.rng.below(most)).unwrap_or(1);
                if size >= bytes.len() {
                    break;
                }
                let part = bytes.split_to(size);
                self.put(times, id, way, Piece::Bytes(part));
            }
        }
        while self.byte_ns() > 0 && bytes.len() > PACKET_BYTES {
            let packet = bytes.split_to(PACKET_BYTES);
            self.put(times, id, way, Piece::Bytes(packet));
        }
        if !bytes.is_empty() {
            self.put(times, id, way, Piece::Bytes(bytes));
        }
    }

    /// The time that a connection needs to send one byte.
    fn byte_ns(&self) -> u64 {
        self.pace.throughput.map_or(0, |it| it.link_byte_ns())
    }

    fn put(&mut self, times: &mut Times<'_>, id: WireId, way: Way, piece: Piece) {
        let takes = self.pace.network_ns + self.rng.below(self.pace.jitter_ns);
        let sending_ns = match &piece {
            Piece::Bytes(bytes) => bytes.len() as u64 * self.byte_ns(),
            Piece::Open | Piece::End => 0,
        };
        let Some(wire) = self.wires.get_mut(index(id)) else {
            return;
        };
        if way == Way::Down && !wire.heard {
            return;
        }
        let link = wire.caller.broker().map(|it| way.ends(it, wire.broker));
        let slow = link.and_then(|link| self.slow_links.get(&link));
        let slow = slow.filter(|(until, _)| times.now < *until);
        let takes = takes + slow.map_or(0, |(_, delay_ns)| *delay_ns);
        let sent = wire.pipe(way).send(times.now, sending_ns);
        let Some(at) = wire.pipe(way).put(piece, Mono(sent.0 + takes)) else {
            return;
        };
        let event = match way {
            Way::Up => NetworkEvent::Up(id),
            Way::Down => NetworkEvent::Down(id),
        };
        times.schedule.push(at, Event::Network(event));
    }
}

impl Wire {
    const fn pipe(&mut self, way: Way) -> &mut Pipe {
        match way {
            Way::Up => &mut self.up,
            Way::Down => &mut self.down,
        }
    }
}

const fn index(id: WireId) -> usize {
    id.0 as usize
}
