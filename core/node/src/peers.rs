//! Connections between nodes: Raft's messages, heartbeats, questions for the controller, the fetches and streams of followers,
//! and calls for transactions.
//!
//! One connection to each node always stands, and tells whether the node is there. The others are opened when there is
//! something to send. When a connection ends, each request on it is answered with nothing: its sender decides whether to ask
//! again. No transfer has a deadline as a whole: a connection is given up only when its bytes stop (rule T15).

mod clocks;
mod envelope;
mod greetings;
mod purpose;
mod reach;
mod roster;
mod watch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use chronik_controller::{
    ControllerRequest, DirectoryId, Heartbeat, Hello, PeerAddress, PeerMessage, Standing,
};
use chronik_messages::{
    Greeting, HealthSign, Levels, LinkId, Message, Order, Peer, PeerTicket, PeersInput,
    QuorumInput, StagingInput,
};
use chronik_model::{Form, Level, Mono, NodeId, Now, TimeRange, mutant};

use clocks::Clocks;
use envelope::{
    Envelope, Kind, Sender, encode_answer, encode_hello, encode_pong, envelope, read_envelope,
    read_pong, short_envelope,
};
use greetings::Greetings;
use purpose::{Purpose, answer, pushed};
use watch::Watch;

/// What this machine wants done.
#[derive(Debug)]
pub enum PeersOutput {
    /// Open a connection; [`PeersInput::Opened`], [`PeersInput::Refused`] or [`PeersInput::Lost`] follows.
    Connect(LinkId, PeerAddress),
    /// Write to a connection.
    Send(LinkId, Bytes),
    /// Close a connection; nothing is heard of it any more. The text is for the operator.
    Close(LinkId, String),
    /// For another machine.
    Message(Message),
    /// From now on, [`TimeRange::correct`] the clocks of every other machine by this time (rule S6).
    Time(TimeRange),
}

/// Which nodes there are, and which cluster they belong to.
#[derive(Debug, Clone)]
pub struct PeersConfig {
    /// This node.
    pub node_id: NodeId,
    /// Its data directory. Voters do not listen to a node that comes with another one than it is bound to.
    pub directory: DirectoryId,
    /// Its cluster. Messages of voters of another one are refused.
    pub cluster_id: String,
    /// Whether the node has a cluster yet.
    pub standing: Standing,
    /// What it says of levels in every envelope.
    pub levels: Levels,
    /// All other nodes.
    pub peers: Vec<Peer>,
}

/// The machine that keeps this node's connections to other nodes.
#[derive(Debug)]
pub struct Peers {
    config: PeersConfig,
    links: BTreeMap<(NodeId, Purpose), Link>,
    /// Who has last named itself on each accepted connection.
    senders: BTreeMap<LinkId, Sender>,
    watches: BTreeMap<NodeId, Watch>,
    is_watching: bool,
    /// See [`chronik_messages::Roster::awaits_raise`].
    awaits_raise: bool,
    /// The brokers from whose listener for replication something has come since the quorum was told last.
    reached: BTreeSet<NodeId>,
    greetings: Greetings,
    clocks: Clocks,
    opened: u64,
}

#[derive(Debug)]
struct Link {
    id: LinkId,
    is_open: bool,
    /// An envelope on it has named this node as it is now.
    knows_sender: bool,
    /// Frames that wait for the connection to stand, in order.
    queued: VecDeque<Bytes>,
    queued_bytes: usize,
    /// The requests without an answer, in the order in which one is due.
    waiting: VecDeque<Waiting>,
    /// When a large frame was last seen to move.
    transferring_at: Option<Mono>,
}

#[derive(Debug)]
struct Waiting {
    /// The quorum's number for its question; 0 on other connections.
    number: u64,
    correlation_id: i32,
    since: Mono,
}

impl Peers {
    /// No connection is opened before there is something to send.
    #[must_use]
    pub fn new(config: PeersConfig) -> Self {
        Self {
            config,
            links: BTreeMap::new(),
            senders: BTreeMap::new(),
            watches: BTreeMap::new(),
            is_watching: false,
            awaits_raise: false,
            reached: BTreeSet::new(),
            greetings: Greetings::new(),
            clocks: Clocks::default(),
            opened: 0,
        }
    }

    /// Who this node is, and its last roster.
    #[must_use]
    pub const fn config(&self) -> &PeersConfig {
        &self.config
    }

    /// When [`PeersInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let links = self.links.iter();
        let watches = self.watches.values().filter_map(Watch::deadline);
        links
            .filter_map(|((_, purpose), link)| link.deadline(*purpose))
            .chain(watches)
            .chain(self.greetings.deadline())
            .min()
    }

    /// Whether the end of a connection is worth a line in the log. One for calls or replication is closed whenever it has been idle for
    /// `connections.max.idle.ms`.
    #[must_use]
    pub fn misses(&self, id: LinkId) -> bool {
        let mut occasional = self.links.iter().filter(|(key, _)| key.1.is_occasional());
        !occasional.any(|(_, link)| link.id == id && link.waiting.is_empty())
    }

    /// Takes one input; what is to be done goes to `out`. `now` has the machine's own wall clock, not [`PeersOutput::Time`].
    pub fn step(&mut self, now: Now, input: PeersInput, out: &mut Vec<PeersOutput>) {
        self.assert_level(&input);
        match input {
            PeersInput::Watch => self.watch_all(now.mono),
            PeersInput::PingAll => self.watches.values_mut().for_each(Watch::hurry),
            PeersInput::Probe => self.probe(now.mono, out),
            PeersInput::Reach(brokers) => self.reach(now, &brokers, out),
            PeersInput::Roster(roster) => self.follow(now, roster, out),
            PeersInput::Greet(addresses, hello) => {
                let frame = envelope(&self.config, Kind::Hello, (ANYBODY, 0), &hello.encode());
                self.greetings
                    .greet(now.mono, addresses, &frame, &mut self.opened, out);
            }
            PeersInput::GreetBack(ticket, hello) => {
                let answer = encode_hello(ticket.correlation_id, &hello, self.config.levels);
                out.push(PeersOutput::Send(ticket.link, answer));
            }
            PeersInput::Vote(message) => self.vote(now.mono, &message, out),
            PeersInput::Heartbeat(to, heartbeat) => self.beat(now.mono, to, &heartbeat, out),
            PeersInput::Status(to, it) => self.notify((to, Purpose::Votes), Kind::Status, &it, out),
            PeersInput::Staging(to, note) => self.stage(to, &note, out),
            PeersInput::Ask {
                to,
                number,
                request,
            } => self.ask(now, to, number, &request, out),
            PeersInput::Answer(ticket, reply, offset) => {
                assert!(
                    matches!(ticket.link, LinkId::Accepted(_)),
                    "questions come on accepted links"
                );
                let answer = encode_answer(ticket.correlation_id, &reply, offset);
                out.push(PeersOutput::Send(ticket.link, answer));
            }
            PeersInput::Fetch {
                to,
                shard,
                kind,
                frame,
            } => {
                let key = (to, Purpose::Replication(shard, kind));
                self.request(now, key, (0, 0), frame, out);
            }
            PeersInput::Report {
                to,
                shard,
                is_ping,
                frame,
            } => self.report(now, (to, Purpose::Stream(shard)), is_ping, frame, out),
            PeersInput::Call {
                to,
                shard,
                kind,
                number,
                frame,
            } => {
                let key = (to, Purpose::Calls(shard, kind));
                self.request(now, key, (0, number), frame, out);
            }
            PeersInput::Opened(id) => self.is_open(id, out),
            PeersInput::Lost(id) => self.lost(now, id, false, out),
            PeersInput::Refused(id) => self.lost(now, id, true, out),
            PeersInput::Frame(id, frame) => self.frame(now, id, &frame, out),
            PeersInput::Transferring(id) => self.note_transfer(now.mono, id),
            PeersInput::Tick => self.give_up(now, out),
        }
        self.keep_watch(now, out);
    }

    fn assert_level(&self, input: &PeersInput) {
        let level = self.config.levels.in_force;
        assert!(
            level == Level::NEWEST || level.covers(input.level()),
            "a message is sent above level {level} (rule V1)"
        );
    }

    /// Raft repeats a snapshot that is not answered within seconds. The copies must not pile up behind the first.
    fn vote(&mut self, now: Mono, message: &PeerMessage, out: &mut Vec<PeersOutput>) {
        let key = (message.to(), Purpose::of(message));
        let moved = self.links.get(&key).and_then(|link| link.transferring_at);
        let is_busy = moved.is_some_and(|at| now < at.plus_ms(TRANSFERRING_MS));
        if !(is_busy && message.is_snapshot()) {
            self.notify(key, Kind::Raft, &message.encode(), out);
        }
    }

    /// A node can be asked for a load before it has heard of the level that allows the answer.
    fn stage(&mut self, to: NodeId, note: &[u8], out: &mut Vec<PeersOutput>) {
        if Form::Envelope(Kind::Staging as i16, 0).level() <= self.config.levels.in_force {
            self.notify((to, Purpose::Staging), Kind::Staging, note, out);
        }
    }

    fn ask(
        &mut self,
        now: Now,
        to: NodeId,
        number: u64,
        request: &ControllerRequest,
        out: &mut Vec<PeersOutput>,
    ) {
        let id = i32::try_from(number % (1 << 31)).expect("31 bits fit");
        let key = (to, Purpose::Controller);
        let frame = self.seal(key, Kind::Request, id, &request.encode());
        // The time for which the controller may keep the request does not count either.
        let mono = now.mono.plus_ms(request.longest_wait_ms());
        self.request(Now { mono, ..now }, key, (number, id), frame, out);
    }

    fn report(
        &mut self,
        now: Now,
        key: (NodeId, Purpose),
        is_ping: bool,
        frame: Bytes,
        out: &mut Vec<PeersOutput>,
    ) {
        match self.link(key, out) {
            Some(_) if is_ping => self.request(now, key, (0, 0), frame, out),
            Some(link) => link.send(frame, out),
            None => out.extend(pushed(key, None)),
        }
    }

    fn beat(&mut self, now: Mono, to: NodeId, heartbeat: &Heartbeat, out: &mut Vec<PeersOutput>) {
        let key = (to, Purpose::Votes);
        self.notify(key, Kind::Heartbeat, &heartbeat.encode(), out);
        let has_left = self.links.contains_key(&key);
        if let Some(watch) = self.watches.get_mut(&to).filter(|_| has_left) {
            watch.heartbeat_left(now);
        }
    }

    fn probe(&mut self, now: Mono, out: &mut Vec<PeersOutput>) {
        let watches = self.watches.iter_mut();
        let echoes = watches.filter_map(|(node_id, watch)| Some((*node_id, watch.probe(now)?)));
        let input = QuorumInput::Health(HealthSign::Echoes(echoes.collect()));
        out.push(PeersOutput::Message(Message::Quorum(input)));
    }

    /// Sends the pings that are due, and tells the quorum of nodes that came or went.
    fn keep_watch(&mut self, now: Now, out: &mut Vec<PeersOutput>) {
        let mut due = Vec::new();
        for (node_id, watch) in &mut self.watches {
            if watch.judge(now.mono) {
                let input = QuorumInput::Presence {
                    node_id: *node_id,
                    gone: watch.verdict(),
                };
                out.push(PeersOutput::Message(Message::Quorum(input)));
            }
            let level = watch
                .take_known_level()
                .map(|it| QuorumInput::KnownLevel(*node_id, it));
            out.extend(level.map(Message::Quorum).map(PeersOutput::Message));
            due.extend(watch.take_ping(now.mono).then_some(*node_id));
        }
        for to in due {
            let ping = self.seal((to, Purpose::Votes), Kind::Ping, 0, &[]);
            self.request(now, (to, Purpose::Votes), (0, 0), ping, out);
        }
    }

    /// Sends a message that has no answer. It may be dropped: Raft and heartbeats repeat themselves.
    fn notify(
        &mut self,
        key: (NodeId, Purpose),
        kind: Kind,
        content: &[u8],
        out: &mut Vec<PeersOutput>,
    ) {
        // Only pings open the standing connection, so that their back-off holds.
        let link = if key.1 == Purpose::Votes {
            self.links.get_mut(&key)
        } else {
            self.link(key, out)
        };
        let has_room = |link: &mut Link| {
            link.queued_bytes + content.len() <= MAX_QUEUED_VOTES || link.queued.is_empty()
        };
        if link.is_some_and(has_room) {
            let frame = self.seal(key, kind, 0, content);
            let link = self.links.get_mut(&key).expect("it has room");
            link.send(frame, out);
        }
    }

    /// The next frame of a connection to the quorum's listener. It has to be sent, as later ones may rely on it.
    fn seal(&mut self, key: (NodeId, Purpose), kind: Kind, id: i32, content: &[u8]) -> Bytes {
        let link = self.links.get_mut(&key);
        let is_known = link.is_some_and(|it| std::mem::replace(&mut it.knows_sender, true));
        let short = is_known.then(|| short_envelope(&self.config, kind, id, content));
        (short.flatten()).unwrap_or_else(|| envelope(&self.config, kind, (key.0, id), content))
    }

    fn request(
        &mut self,
        now: Now,
        key: (NodeId, Purpose),
        (number, correlation_id): (u64, i32),
        frame: Bytes,
        out: &mut Vec<PeersOutput>,
    ) {
        let waiting = Waiting {
            number,
            correlation_id,
            since: now.mono,
        };
        match self.link(key, out) {
            Some(link) => {
                let place = link.waiting.partition_point(|it| it.since <= waiting.since);
                link.waiting.insert(place, waiting);
                link.send(frame, out);
            }
            None => out.extend(answer(key, &waiting, None)),
        }
    }

    /// The connection for a purpose, which is opened if there is none. `None` for a node that is not on the roster.
    fn link(&mut self, key: (NodeId, Purpose), out: &mut Vec<PeersOutput>) -> Option<&mut Link> {
        let (to, purpose) = key;
        assert_ne!(to, self.config.node_id, "a node does not connect to itself");
        let address = purpose.address(&self.config.peers, to)?;
        let link = self.links.entry(key).or_insert_with(|| {
            self.opened += 1;
            let id = LinkId::Opened(self.opened);
            out.push(PeersOutput::Connect(id, address.clone()));
            Link {
                id,
                is_open: false,
                knows_sender: false,
                queued: VecDeque::new(),
                queued_bytes: 0,
                waiting: VecDeque::new(),
                transferring_at: None,
            }
        });
        Some(link)
    }

    fn key_of(&self, id: LinkId) -> Option<(NodeId, Purpose)> {
        let mut links = self.links.iter();
        links.find(|(_, link)| link.id == id).map(|(key, _)| *key)
    }

    fn is_open(&mut self, id: LinkId, out: &mut Vec<PeersOutput>) {
        self.greetings.is_open(id, out);
        // It may have been given up meanwhile.
        let key = self.key_of(id);
        if let Some(link) = key.and_then(|key| self.links.get_mut(&key)) {
            assert!(!link.is_open, "{id:?} opens once");
            link.is_open = true;
            link.queued_bytes = 0;
            out.extend(
                link.queued
                    .drain(..)
                    .map(|frame| PeersOutput::Send(id, frame)),
            );
        }
    }

    fn note_transfer(&mut self, now: Mono, id: LinkId) {
        if let Some(key) = self.key_of(id) {
            self.note_reached(key);
        }
        let link = self.links.values_mut().find(|link| link.id == id);
        if let Some(link) = link.filter(|_| !mutant!(TransferHasDeadline)) {
            link.transferring_at = Some(now);
        }
    }

    fn lost(&mut self, now: Now, id: LinkId, is_refused: bool, out: &mut Vec<PeersOutput>) {
        self.greetings.lost(id, out);
        self.senders.remove(&id);
        for (node_id, watch) in &mut self.watches {
            let outbound = self.links.get(&(*node_id, Purpose::Votes));
            if watch.relies_on(id, outbound.map(|link| link.id)) {
                out.push(PeersOutput::Message(Message::Suspect(*node_id)));
            }
            watch.inbound_lost(id);
        }
        // Another node has opened it, or it was given up already.
        let Some(key) = self.key_of(id) else { return };
        let link = self.links.remove(&key).expect("it was just found");
        assert!(!(is_refused && link.is_open), "only a connect is refused");
        out.extend(
            link.waiting
                .iter()
                .filter_map(|waiting| answer(key, waiting, None)),
        );
        out.extend(pushed(key, None));
        if key.1 == Purpose::Votes {
            self.watch(key.0).outbound_lost(now.mono, is_refused);
        }
    }

    fn watch(&mut self, node_id: NodeId) -> &mut Watch {
        let watch = self.watches.get_mut(&node_id);
        watch.expect("only a watch opens the standing connection")
    }

    fn close(&mut self, now: Now, id: LinkId, reason: String, out: &mut Vec<PeersOutput>) {
        out.push(PeersOutput::Close(id, reason));
        self.lost(now, id, false, out);
    }

    fn frame(&mut self, now: Now, id: LinkId, frame: &Bytes, out: &mut Vec<PeersOutput>) {
        let taken = match id {
            LinkId::Accepted(_) => self.asked(now, id, frame, out),
            LinkId::Opened(_) if self.greetings.has(id) => self.greetings.answered(id, frame, out),
            LinkId::Opened(_) => self.answered(now, id, frame, out),
        };
        if let Err(reason) = taken {
            self.close(now, id, reason, out);
        }
    }

    /// Another node has a message or a question for this one.
    fn asked(
        &mut self,
        now: Now,
        link: LinkId,
        frame: &Bytes,
        out: &mut Vec<PeersOutput>,
    ) -> Result<(), String> {
        let Envelope {
            kind,
            correlation_id,
            sender,
            content,
        } = read_envelope(frame)?;
        self.senders.extend(sender.map(|it| (link, it)));
        let sender = self
            .senders
            .get(&link)
            .ok_or("its sender has not named itself")?;
        if kind != Kind::Hello {
            self.check_sender(sender)?;
        }
        let (from, directory, levels) = (sender.from, sender.directory, sender.levels);
        let ticket = PeerTicket {
            link,
            correlation_id,
        };
        let from = NodeId(from);
        let input = match kind {
            Kind::Ping => {
                if let Some(watch) = self.watches.get_mut(&from) {
                    watch.pinged(now.mono, link, levels.known);
                }
                let pong = encode_pong(correlation_id, self.clocks.reading(now));
                out.push(PeersOutput::Send(link, pong));
                return Ok(());
            }
            Kind::Hello => Hello::decode(&content).map(|hello| {
                QuorumInput::Greeting(Box::new(Greeting::Asked(ticket, hello, levels)))
            }),
            Kind::Raft if self.config.standing == Standing::Undecided => return Ok(()),
            Kind::Status => {
                out.push(PeersOutput::Message(Message::Status(from, content)));
                return Ok(());
            }
            Kind::Staging => {
                let note = Box::new(StagingInput::Note(from, content));
                out.push(PeersOutput::Message(Message::Staging(note)));
                return Ok(());
            }
            Kind::Raft => PeerMessage::decode(&content).map(|message| QuorumInput::Peer {
                from,
                directory,
                message,
            }),
            Kind::Heartbeat => Heartbeat::decode(&content).map(QuorumInput::Heartbeat),
            Kind::Request => ControllerRequest::decode(&content)
                .map(|request| QuorumInput::Asked(ticket, request)),
        };
        let input = input.map_err(|error| {
            format!(
                "node {} sends what this version can not read: {error}",
                from.0
            )
        })?;
        out.push(PeersOutput::Message(Message::Quorum(input)));
        Ok(())
    }

    fn answered(
        &mut self,
        now: Now,
        id: LinkId,
        frame: &Bytes,
        out: &mut Vec<PeersOutput>,
    ) -> Result<(), String> {
        let Some(key) = self.key_of(id) else {
            // It came in while the connection was given up.
            return Ok(());
        };
        self.note_reached(key);
        let link = self.links.get_mut(&key).expect("it was just found");
        if matches!(key.1, Purpose::Stream(_)) {
            // Any push shows that the leader is there.
            link.waiting.clear();
            out.extend(pushed(key, Some(frame.clone())));
            return Ok(());
        }
        let correlation_id = frame.first_chunk::<4>();
        let correlation_id = correlation_id.ok_or("an answer without a header")?;
        // The controller refuses at once, and agrees only after a commit: its answers may overtake each other.
        let is_asked =
            |waiting: &Waiting| waiting.correlation_id == i32::from_be_bytes(*correlation_id);
        let place = link.waiting.iter().position(is_asked);
        let waiting = place.and_then(|place| link.waiting.remove(place));
        let waiting = waiting.ok_or("an answer to another question")?;
        out.extend(answer(key, &waiting, Some(frame.clone())));
        if key.1 == Purpose::Votes {
            let pong = self.watch(key.0).answered(now.mono, key.0);
            if let Some(reading) = read_pong(frame)
                && !self.clocks.hear(now.mono, pong.ping, key.0, reading)
            {
                // A first ping may have waited for its connection, and this node must know the time before it leads.
                self.watch(key.0).hurry();
            }
            self.review_clock(now, out);
            let input = QuorumInput::Pong(pong);
            out.push(PeersOutput::Message(Message::Quorum(input)));
        }
        Ok(())
    }

    fn review_clock(&mut self, now: Now, out: &mut Vec<PeersOutput>) {
        let time = self.clocks.review(now, self.watches.len() + 1);
        out.extend(time.map(PeersOutput::Time));
        if let Some((severity, line)) = self.clocks.news(now) {
            out.push(PeersOutput::Message(Message::Process(Order::Tell(
                severity, line,
            ))));
        }
    }

    /// A broker that does not answer in time may never do so: its connection goes, and with it all that waits.
    fn give_up(&mut self, now: Now, out: &mut Vec<PeersOutput>) {
        for id in self.greetings.late(now.mono) {
            self.close(now, id, "it does not answer".to_owned(), out);
        }
        let is_late =
            |purpose, link: &Link| link.deadline(purpose).is_some_and(|due| due <= now.mono);
        let late = self.links.iter().filter(|(key, link)| is_late(key.1, link));
        let late: Vec<(NodeId, LinkId)> = late.map(|((to, _), link)| (*to, link.id)).collect();
        for (to, id) in late {
            let reason = format!(
                "node {} does not answer: check its process and the network",
                to.0
            );
            self.close(now, id, reason, out);
        }
    }
}

impl Link {
    /// When the connection is given up, unless an answer comes. The time of a transfer does not count.
    fn deadline(&self, purpose: Purpose) -> Option<Mono> {
        let since = self
            .transferring_at
            .max(Some(self.waiting.front()?.since))?;
        Some(since.plus_ms(match purpose == Purpose::Votes {
            true => PING_TIMEOUT_MS,
            false => ANSWER_TIMEOUT_MS,
        }))
    }

    fn send(&mut self, frame: Bytes, out: &mut Vec<PeersOutput>) {
        if self.is_open {
            out.push(PeersOutput::Send(self.id, frame));
        } else {
            self.queued_bytes += frame.len();
            self.queued.push_back(frame);
        }
    }
}

/// The receiver of a greeting.
const ANYBODY: NodeId = NodeId(-1);
/// As long as a session by default, so that a slow answer fences no broker sooner than silence does.
const PING_TIMEOUT_MS: i64 = 3_000;
/// No request waits this long for the first bytes of a broker that is well.
const ANSWER_TIMEOUT_MS: i64 = 10_000;
/// A transfer is over when the host has not told of it for this long.
const TRANSFERRING_MS: i64 = 2_000;
/// Bytes of votes that wait for one connection.
const MAX_QUEUED_VOTES: usize = 4 << 20;

#[cfg(test)]
mod tests;
