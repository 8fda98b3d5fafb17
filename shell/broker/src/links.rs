//! Connections to other nodes, on a thread of their own: the listener of the quorum, whatever the machine [`Peers`]
//! opens, and Raft's clock.
//!
//! The thread serves no client, writes no segment and never commits, so that a broker that is merely busy is not taken
//! for a dead one.

mod connection;
mod names;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use chronik_model::{Mono, NodeId};
use chronik_node::{LinkId, Message, Peer, PeerAddress, Peers, PeersInput, PeersOutput};
use mio::event::Event;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

use crate::hub::Hub;
use crate::inbox::Inbox;
use crate::logging::RepeatLimit;
use connection::{Attempt, Connection, Progress};
use names::Names;

/// What other threads hand to this one.
#[derive(Debug)]
pub(crate) enum LinksMessage {
    /// For the machine.
    Peers(PeersInput),
    /// The addresses of a host are known.
    Found(String, io::Result<Vec<IpAddr>>),
    /// Close everything and end.
    Stop,
}

/// The side of the thread that others see.
pub(crate) type LinksHandle = Inbox<LinksMessage>;

/// See the module.
pub(crate) struct Links {
    hub: Arc<Hub>,
    handle: Arc<LinksHandle>,
    poll: Poll,
    listeners: Vec<TcpListener>,
    machine: Peers,
    nodes: Vec<Peer>,
    /// Largest answer of another node.
    max_answer_bytes: u32,
    attempts: BTreeMap<LinkId, Attempt>,
    connections: BTreeMap<LinkId, Connection>,
    accepted: u64,
    /// What the machine is to be told, in order.
    news: VecDeque<PeersInput>,
    /// Connections with output of this turn.
    dirty: BTreeSet<LinkId>,
    /// Connections that have more to read than this turn took.
    unread: BTreeSet<LinkId>,
    names: Names,
    scratch: BytesMut,
    /// When to accept once more, after a failure.
    accept_again: Option<Mono>,
    /// Why nodes could not be reached the last time.
    troubles: BTreeMap<NodeId, String>,
    /// When to say for whom this node waits, until it is registered.
    next_report: Option<Mono>,
    repeats: RepeatLimit<String>,
    stopped: bool,
}

impl Links {
    /// Connections of the broker behind `hub`. `nodes` are all the others.
    pub(crate) fn new(
        hub: Arc<Hub>,
        (machine, nodes): (Peers, Vec<Peer>),
        listeners: Vec<StdListener>,
        max_request_bytes: u32,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let handle = Arc::new(Inbox::new(mio::Waker::new(poll.registry(), WAKER)?));
        let listeners = listeners.into_iter().map(TcpListener::from_std);
        let mut listeners: Vec<TcpListener> = listeners.collect();
        for (place, listener) in listeners.iter_mut().enumerate() {
            let token = Token(FIRST_LISTENER + place);
            poll.registry()
                .register(listener, token, Interest::READABLE)?;
        }
        Ok(Self {
            next_report: Some(hub.clock.mono() + FIRST_REPORT),
            hub,
            names: Names::new(Arc::clone(&handle)),
            handle,
            poll,
            listeners,
            machine,
            nodes,
            max_answer_bytes: MAX_FRAME_BYTES.saturating_add(max_request_bytes),
            attempts: BTreeMap::new(),
            connections: BTreeMap::new(),
            accepted: 0,
            news: VecDeque::new(),
            dirty: BTreeSet::new(),
            unread: BTreeSet::new(),
            scratch: BytesMut::new(),
            accept_again: None,
            troubles: BTreeMap::new(),
            repeats: RepeatLimit::new(REPEAT_INTERVAL),
            stopped: false,
        })
    }

    /// The side that other threads see.
    pub(crate) fn handle(&self) -> Arc<LinksHandle> {
        Arc::clone(&self.handle)
    }

    /// Runs until it is told to stop.
    ///
    /// # Panics
    /// The system does not say any more which sockets are ready. The process ends then, and the cluster goes on without it.
    pub(crate) fn run(mut self) {
        let mut events = Events::with_capacity(256);
        while !self.stopped {
            let timeout = self.timeout();
            match self.poll.poll(&mut events, timeout) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                    panic!("connections to other nodes can not be watched: {error}")
                }
                Ok(()) | Err(_) => self.turn(&events),
            }
        }
    }

    /// How long there is nothing to do.
    fn timeout(&self) -> Option<Duration> {
        if !self.unread.is_empty() || !self.handle.may_sleep() {
            return Some(Duration::ZERO);
        }
        let attempts = self.attempts.values();
        let attempts = attempts.filter_map(|attempt| Some(attempt.trying.as_ref()?.1));
        let deadlines = [
            self.machine.deadline(),
            self.hub.quorum_deadline(),
            self.accept_again,
            self.next_report,
        ];
        let soonest = deadlines.into_iter().flatten().chain(attempts).min()?;
        Some(soonest.since(self.hub.clock.mono()))
    }

    fn turn(&mut self, events: &Events) {
        let mut messages = Vec::new();
        self.handle.take(&mut messages);
        for message in messages {
            match message {
                LinksMessage::Peers(input) => self.news.push_back(input),
                LinksMessage::Found(host, found) => self.found(&host, &found),
                LinksMessage::Stop => self.stopped = true,
            }
        }
        self.tell();
        for event in events {
            match event.token() {
                WAKER => {}
                Token(token) if token >= FIRST_LISTENER => self.accept(token - FIRST_LISTENER),
                Token(token) => self.ready(id_of(token), event),
            }
        }
        for id in std::mem::take(&mut self.unread) {
            self.read(id);
        }
        self.timers();
        self.tell();
        self.flush();
    }

    fn timers(&mut self) {
        let now = self.hub.clock.now();
        self.hub.tick_quorum(now);
        if self.machine.deadline().is_some_and(|due| due <= now.mono) {
            self.news.push_back(PeersInput::Tick);
        }
        let late = self.attempts.iter();
        let late = late.filter(|(_, attempt)| attempt.is_late(now.mono));
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.try_next(id, &io::ErrorKind::TimedOut.into());
        }
        if self.accept_again.take_if(|at| *at <= now.mono).is_some() {
            for place in 0..self.listeners.len() {
                self.accept(place);
            }
        }
        if self.next_report.take_if(|at| *at <= now.mono).is_some() && !self.hub.is_registered() {
            self.next_report = Some(now.mono + REPEAT_INTERVAL);
            tracing::info!("{}", self.report());
        }
    }

    /// For whom this node waits.
    fn report(&self) -> String {
        let is_there = |address: &PeerAddress| {
            let mut connections = self.connections.values();
            connections.any(|connection| connection.address.as_ref() == Some(address))
        };
        let missing = self.nodes.iter().filter(|node| !is_there(&node.quorum));
        let missing: Vec<String> = missing
            .map(|node| {
                let trouble = self.troubles.get(&node.node_id);
                let trouble = trouble.map_or("not connected yet", String::as_str);
                format!("node {} at {} ({trouble})", node.node_id.0, node.quorum)
            })
            .collect();
        if missing.is_empty() {
            return "all nodes are connected, and have yet to agree on a controller".to_owned();
        }
        format!(
            "waiting until more than half of the nodes are there: {}",
            missing.join(", ")
        )
    }

    /// Tells the machine what is new, and does what it wants, until there is nothing left.
    fn tell(&mut self) {
        while let Some(input) = self.news.pop_front() {
            let mut outputs = Vec::new();
            self.machine.step(self.hub.clock.now(), input, &mut outputs);
            for output in outputs {
                match output {
                    PeersOutput::Connect(id, address) => self.connect(id, address),
                    PeersOutput::Send(id, frame) => self.send(id, frame),
                    PeersOutput::Close(id, reason) => {
                        match id {
                            LinkId::Opened(_) => self.log(id, &reason),
                            LinkId::Accepted(_) => self.warn(reason),
                        }
                        self.forget(id);
                    }
                    PeersOutput::Message(message) => self.carry(message),
                }
            }
        }
    }

    fn carry(&self, message: Message) {
        let shard = if let Message::Shard(shard, _) = &message {
            Some(usize::from(shard.0))
        } else {
            None
        };
        self.hub.carry(vec![message]);
        if let Some(shard) = shard {
            self.hub.end_turn(shard);
        }
    }

    fn connect(&mut self, id: LinkId, address: PeerAddress) {
        let mut attempt = Attempt::new(address);
        let found = self.names.look_up(id, &attempt.address);
        attempt.left.extend(found);
        self.attempts.insert(id, attempt);
        if found.is_some() {
            self.try_next(id, &io::ErrorKind::NotConnected.into());
        }
    }

    fn found(&mut self, host: &str, found: &io::Result<Vec<IpAddr>>) {
        for (id, port) in self.names.end(host) {
            // It may have been given up meanwhile.
            let Some(attempt) = self.attempts.get_mut(&id) else {
                continue;
            };
            match found {
                Ok(addresses) => {
                    let addresses = addresses.iter().rev();
                    attempt.left = addresses.map(|ip| (*ip, port).into()).collect();
                    self.try_next(id, &io::ErrorKind::NotConnected.into());
                }
                Err(error) => self.try_next(id, error),
            }
        }
    }

    /// Tries the next address of a node. `before` is what came of the last one.
    fn try_next(&mut self, id: LinkId, before: &io::Error) {
        let mut reason = before.to_string();
        let now = self.hub.clock.mono();
        while let Some(attempt) = self.attempts.get_mut(&id) {
            let Some(tried) = attempt.next(now) else {
                break;
            };
            let interest = Interest::READABLE.add(Interest::WRITABLE);
            let registry = self.poll.registry();
            let tried = tried.and_then(|stream| registry.register(stream, token_of(id), interest));
            match tried {
                Ok(()) => return,
                Err(error) => reason = error.to_string(),
            }
        }
        self.lost(id, &reason);
    }

    /// A socket has something to say.
    fn ready(&mut self, id: LinkId, event: &Event) {
        if let Some(attempt) = self.attempts.get_mut(&id) {
            match attempt.progress() {
                Progress::Waiting => return,
                Progress::Failed(error) => return self.try_next(id, &error),
                Progress::Connected(stream) => self.opened(id, stream),
            }
        }
        if event.is_writable() {
            self.dirty.insert(id);
        }
        self.read(id);
    }

    fn opened(&mut self, id: LinkId, stream: TcpStream) {
        let address = self.attempts.remove(&id).map(|attempt| attempt.address);
        if let Some(node) = address.as_ref().and_then(|address| self.node_at(address)) {
            self.troubles.remove(&node);
        }
        let now = self.hub.clock.mono();
        let connection = Connection::new(stream, address, self.max_answer_bytes, now);
        self.connections.insert(id, connection);
        self.news.push_back(PeersInput::Opened(id));
    }

    /// Accepts all who wait at a listener.
    fn accept(&mut self, place: usize) {
        loop {
            let Some(listener) = self.listeners.get(place) else {
                return;
            };
            match listener.accept() {
                Ok((stream, _)) => self.adopt(stream),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // It went away while it waited.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    // Nothing tells of those who wait already.
                    self.accept_again = Some(self.hub.clock.mono() + ACCEPT_RETRY);
                    let trouble = format!("another node can not be let in: {error}");
                    return self.warn(trouble);
                }
            }
        }
    }

    fn adopt(&mut self, mut stream: TcpStream) {
        self.make_room();
        self.accepted += 1;
        let id = LinkId::Accepted(self.accepted);
        let interest = Interest::READABLE.add(Interest::WRITABLE);
        let registry = self.poll.registry();
        if let Err(error) = registry.register(&mut stream, token_of(id), interest) {
            return self.warn(format!("another node can not be let in: {error}"));
        }
        let now = self.hub.clock.mono();
        let connection = Connection::new(stream, None, MAX_FRAME_BYTES, now);
        self.connections.insert(id, connection);
        self.unread.insert(id);
    }

    /// Closes the connection that has been silent for the longest time if there are too many: nodes that are gone without
    /// a word leave theirs behind.
    fn make_room(&mut self) {
        let accepted = self.connections.iter();
        let accepted = accepted.filter(|(_, connection)| connection.address.is_none());
        let accepted = accepted.map(|(id, connection)| (connection.last_read, *id));
        let accepted: BTreeSet<(Mono, LinkId)> = accepted.collect();
        if accepted.len() >= MAX_ACCEPTED
            && let Some((_, id)) = accepted.first()
        {
            self.lost(*id, "too many connections to this node's quorum listener");
        }
    }

    fn read(&mut self, id: LinkId) {
        for _ in 0..READS_PER_TURN {
            let Some(connection) = self.connections.get_mut(&id) else {
                return;
            };
            self.scratch.clear();
            self.scratch.reserve(READ_BYTES);
            let mut frames = Vec::new();
            let read = connection.read(&mut self.scratch, &mut frames);
            if matches!(read, Ok(true)) {
                connection.last_read = self.hub.clock.mono();
            }
            let frames = frames.into_iter();
            self.news
                .extend(frames.map(|frame| PeersInput::Frame(id, frame)));
            self.tell();
            match read {
                Ok(true) => {}
                Ok(false) => return,
                Err(reason) => return self.lost(id, &reason),
            }
        }
        self.unread.insert(id);
    }

    fn send(&mut self, id: LinkId, frame: Bytes) {
        // It may be gone, and the machine is yet to hear of it.
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        match connection.send(frame) {
            Ok(()) => {
                self.dirty.insert(id);
            }
            Err(reason) => self.lost(id, &reason),
        }
    }

    fn flush(&mut self) {
        while let Some(id) = self.dirty.pop_first() {
            let connection = self.connections.get_mut(&id);
            if let Some(Err(reason)) = connection.map(Connection::flush) {
                self.lost(id, &reason);
                self.tell();
            }
        }
    }

    /// A connection is gone, or did not come about.
    fn lost(&mut self, id: LinkId, reason: &str) {
        self.log(id, reason);
        self.forget(id);
        self.news.push_back(PeersInput::Lost(id));
    }

    fn forget(&mut self, id: LinkId) {
        // Sockets leave the poll when they are closed.
        self.attempts.remove(&id);
        self.connections.remove(&id);
    }

    /// Says what is wrong with a connection, unless this node is still waiting for others: that has a line of its own.
    fn log(&mut self, id: LinkId, reason: &str) {
        let attempt = self.attempts.get(&id).map(|attempt| &attempt.address);
        let connection = self.connections.get(&id);
        let opened = connection.and_then(|connection| connection.address.as_ref());
        let Some(address) = attempt.or(opened) else {
            // Other nodes come and go, and say themselves why.
            tracing::debug!(%reason, "the connection of another node is closed");
            return;
        };
        let node = self.node_at(address);
        let name = node.map_or_else(|| "another node".to_owned(), |id| format!("node {}", id.0));
        let trouble = format!("no connection to {name} at {address}: {reason}");
        if let Some(node) = node {
            self.troubles.insert(node, reason.to_owned());
        }
        if self.hub.is_registered() {
            self.warn(trouble);
        }
    }

    fn warn(&mut self, trouble: String) {
        if let Some(suppressed) = self.repeats.admit(trouble.clone(), Instant::now()) {
            tracing::warn!(suppressed, "{trouble}");
        }
    }

    fn node_at(&self, address: &PeerAddress) -> Option<NodeId> {
        let mut nodes = self.nodes.iter();
        let node = nodes.find(|node| node.quorum == *address || node.brokers == *address);
        node.map(|node| node.node_id)
    }
}

/// No connection has the token of an earlier one, as none has its id.
fn token_of(id: LinkId) -> Token {
    let (number, low) = match id {
        LinkId::Opened(number) => (number, 0),
        LinkId::Accepted(number) => (number, 1),
    };
    let number = usize::try_from(number).expect("nobody opens that many connections");
    Token(2 * number + low)
}

const fn id_of(token: usize) -> LinkId {
    let number = token as u64 / 2;
    if token.is_multiple_of(2) {
        LinkId::Opened(number)
    } else {
        LinkId::Accepted(number)
    }
}

const WAKER: Token = Token(usize::MAX);
/// Tokens from here on are listeners, those below connections.
const FIRST_LISTENER: usize = usize::MAX / 2;
/// Largest frame that the listener of the quorum takes.
const MAX_FRAME_BYTES: u32 = 64 << 20;
/// Bytes of one read.
const READ_BYTES: usize = 64 << 10;
/// Reads of one connection in one turn, so that others get theirs, and Raft its time.
const READS_PER_TURN: usize = 16;
/// Connections that others may have to the listener of the quorum: three from each of twenty nodes.
const MAX_ACCEPTED: usize = 64;
/// How long to wait for files, or whatever else was missing to accept a connection.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The same trouble is told once in this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Nodes that are started together find each other before this.
const FIRST_REPORT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_connection_has_a_token_of_its_own() {
        for id in [1, 2, 3].into_iter().flat_map(|number| {
            let both = [LinkId::Opened(number), LinkId::Accepted(number)];
            both.into_iter()
        }) {
            assert_eq!(id_of(token_of(id).0), id);
        }
    }
}
