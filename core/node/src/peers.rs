//! Connections between brokers: votes of the quorum, what only the controller decides, and the fetches of replicas.
//!
//! A connection is opened when there is something to send and closed by whoever has trouble with it. What waited on it is
//! answered with nothing then: those who asked know best whether to ask again, and when.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use chronik_controller::{ControllerReply, ControllerRequest, DirectoryId, PeerMessage};
use chronik_model::{Mono, NodeId, Now, Offset};
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::{Reader, RequestHeader, WireError, Writer};

use crate::messages::ShardId;
use crate::quorum::QuorumInput;
use crate::shard::ShardInput;
use crate::wiring::Message;

/// Another node, as the configuration lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub node_id: NodeId,
    /// Where it serves brokers.
    pub brokers: PeerAddress,
    /// Where it serves the quorum.
    pub quorum: PeerAddress,
}

/// A host by name or address, and a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// Resolved again before every attempt to connect.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// A connection between brokers. None has the id of an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LinkId {
    /// This broker opened it; [`Peers`] counts.
    Opened(u64),
    /// Another voter opened it, to the listener of the quorum; the host counts.
    Accepted(u64),
}

/// What a connection is for. What is small and urgent never waits behind what is large.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Lane {
    /// Raft's messages.
    Votes,
    /// Raft's snapshots.
    Snapshots,
    /// Requests that only the controller decides.
    Controller,
    /// Fetches of one shard.
    Replication(ShardId),
}

/// Where the answer to another broker's request goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerTicket {
    /// The connection on which it came.
    link: LinkId,
    correlation_id: i32,
}

/// What this machine is told.
#[derive(Debug)]
pub enum PeersInput {
    /// A message for another voter.
    Vote(PeerMessage),
    /// A question for the controller on another node; [`QuorumInput::Answered`] follows, with the same number.
    Ask {
        /// The node.
        to: NodeId,
        /// Chosen by the quorum.
        number: u64,
        /// The question.
        request: ControllerRequest,
    },
    /// The answer to a question of another node.
    Answer(PeerTicket, ControllerReply, Offset),
    /// A Fetch for a leader on another node; [`ShardInput::Fetched`] follows.
    Fetch {
        /// The node.
        to: NodeId,
        /// Who asks. It has one Fetch under way to each node.
        shard: ShardId,
        /// The whole frame, length prefix included.
        frame: Bytes,
    },
    /// A connection that was asked for stands.
    Opened(LinkId),
    /// A connection is gone, or did not come about.
    Lost(LinkId),
    /// A frame came in, without its length prefix.
    Frame(LinkId, Bytes),
    /// [`Peers::deadline`] passed.
    Tick,
}

/// What this machine wants done.
#[derive(Debug)]
pub enum PeersOutput {
    /// Open a connection; [`PeersInput::Opened`] or [`PeersInput::Lost`] follows.
    Connect(LinkId, PeerAddress),
    /// Write to a connection.
    Send(LinkId, Bytes),
    /// Close a connection; nothing is heard of it any more. The text is for the operator.
    Close(LinkId, String),
    /// For another machine.
    Message(Message),
}

/// Which nodes there are, and which cluster they belong to.
#[derive(Debug, Clone)]
pub struct PeersConfig {
    /// This node.
    pub node_id: NodeId,
    /// Its data directory. Voters do not listen to a node that comes with another one than it registered with.
    pub directory: DirectoryId,
    /// Its cluster. Messages of voters of another one are refused.
    pub cluster_id: String,
    /// All other nodes.
    pub peers: Vec<Peer>,
}

/// See the module.
#[derive(Debug)]
pub struct Peers {
    config: PeersConfig,
    links: BTreeMap<(NodeId, Lane), Link>,
    opened: u64,
}

#[derive(Debug)]
struct Link {
    id: LinkId,
    is_open: bool,
    /// Frames that wait for the connection to stand, in order.
    queued: VecDeque<Bytes>,
    queued_bytes: usize,
    /// Who waits for answers, which come in the order of the requests.
    waiting: VecDeque<Waiting>,
    next_correlation_id: i32,
}

#[derive(Debug)]
struct Waiting {
    /// The quorum's number for its question; a shard has one Fetch under way, and needs none.
    number: u64,
    correlation_id: i32,
    deadline: Mono,
}

impl Peers {
    /// No connection is opened before there is something to send.
    #[must_use]
    pub const fn new(config: PeersConfig) -> Self {
        Self {
            config,
            links: BTreeMap::new(),
            opened: 0,
        }
    }

    /// When [`PeersInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let oldest = self.links.values().filter_map(|link| link.waiting.front());
        oldest.map(|waiting| waiting.deadline).min()
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: PeersInput, out: &mut Vec<PeersOutput>) {
        match input {
            PeersInput::Vote(message) => self.vote(&message, out),
            PeersInput::Ask {
                to,
                number,
                request,
            } => self.ask(now, (to, number), &request, out),
            PeersInput::Answer(ticket, reply, offset) => {
                let answer = encode_answer(ticket.correlation_id, &reply, offset);
                out.push(PeersOutput::Send(ticket.link, answer));
            }
            PeersInput::Fetch { to, shard, frame } => {
                let key = (to, Lane::Replication(shard));
                self.request(now, key, 0, |_| frame, out);
            }
            PeersInput::Opened(id) => self.is_open(id, out),
            PeersInput::Lost(id) => self.lost(id, out),
            PeersInput::Frame(id, frame) => self.frame(id, &frame, out),
            PeersInput::Tick => self.give_up(now, out),
        }
    }

    fn vote(&mut self, message: &PeerMessage, out: &mut Vec<PeersOutput>) {
        let lane = if message.is_snapshot() {
            Lane::Snapshots
        } else {
            Lane::Votes
        };
        let frame = envelope(
            &self.config,
            RAFT_MESSAGE,
            (message.to(), 0),
            &message.encode(),
        );
        let Some(link) = self.link((message.to(), lane), out) else {
            return;
        };
        // Raft sends again what it has no answer to.
        if link.queued_bytes + frame.len() <= MAX_QUEUED_VOTES || link.queued.is_empty() {
            link.send(frame, out);
        }
    }

    fn ask(
        &mut self,
        now: Now,
        (to, number): (NodeId, u64),
        request: &ControllerRequest,
        out: &mut Vec<PeersOutput>,
    ) {
        let config = self.config.clone();
        let frame = |correlation_id| {
            let to = (to, correlation_id);
            envelope(&config, CONTROLLER_REQUEST, to, &request.encode())
        };
        self.request(now, (to, Lane::Controller), number, frame, out);
    }

    fn request(
        &mut self,
        now: Now,
        key: (NodeId, Lane),
        number: u64,
        frame: impl FnOnce(i32) -> Bytes,
        out: &mut Vec<PeersOutput>,
    ) {
        let Some(link) = self.link(key, out) else {
            out.push(answer(key, number, None));
            return;
        };
        // A shard has one Fetch under way, and writes its header itself.
        let is_fetch = matches!(key.1, Lane::Replication(_));
        let correlation_id = if is_fetch {
            0
        } else {
            link.next_correlation_id
        };
        link.next_correlation_id = link.next_correlation_id.wrapping_add(1);
        link.waiting.push_back(Waiting {
            number,
            correlation_id,
            deadline: now.mono.plus_ms(ANSWER_TIMEOUT_MS),
        });
        link.send(frame(correlation_id), out);
    }

    /// The connection for a lane, which is opened if there is none. `None` for a node that nobody listed.
    fn link(&mut self, key: (NodeId, Lane), out: &mut Vec<PeersOutput>) -> Option<&mut Link> {
        let (to, lane) = key;
        let peer = self.config.peers.iter().find(|peer| peer.node_id == to)?;
        let link = self.links.entry(key).or_insert_with(|| {
            self.opened += 1;
            let id = LinkId::Opened(self.opened);
            let address = match lane {
                Lane::Votes | Lane::Snapshots | Lane::Controller => &peer.quorum,
                Lane::Replication(_) => &peer.brokers,
            };
            out.push(PeersOutput::Connect(id, address.clone()));
            Link {
                id,
                is_open: false,
                queued: VecDeque::new(),
                queued_bytes: 0,
                waiting: VecDeque::new(),
                next_correlation_id: 0,
            }
        });
        Some(link)
    }

    fn key_of(&self, id: LinkId) -> Option<(NodeId, Lane)> {
        let mut links = self.links.iter();
        links.find(|(_, link)| link.id == id).map(|(key, _)| *key)
    }

    fn is_open(&mut self, id: LinkId, out: &mut Vec<PeersOutput>) {
        // It may have been given up meanwhile.
        let key = self.key_of(id);
        if let Some(link) = key.and_then(|key| self.links.get_mut(&key)) {
            link.is_open = true;
            link.queued_bytes = 0;
            out.extend(
                link.queued
                    .drain(..)
                    .map(|frame| PeersOutput::Send(id, frame)),
            );
        }
    }

    fn lost(&mut self, id: LinkId, out: &mut Vec<PeersOutput>) {
        let Some(key) = self.key_of(id) else { return };
        let link = self.links.remove(&key);
        let waiting = link.into_iter().flat_map(|link| link.waiting);
        out.extend(waiting.map(|waiting| answer(key, waiting.number, None)));
    }

    fn close(&mut self, id: LinkId, reason: String, out: &mut Vec<PeersOutput>) {
        out.push(PeersOutput::Close(id, reason));
        self.lost(id, out);
    }

    fn frame(&mut self, id: LinkId, frame: &Bytes, out: &mut Vec<PeersOutput>) {
        let taken = match id {
            LinkId::Accepted(_) => self.asked(id, frame, out),
            LinkId::Opened(_) => self.answered(id, frame, out),
        };
        if let Err(reason) = taken {
            self.close(id, reason, out);
        }
    }

    /// Another node has a vote or a question for this one.
    fn asked(&self, link: LinkId, frame: &Bytes, out: &mut Vec<PeersOutput>) -> Result<(), String> {
        let Envelope {
            api_key,
            correlation_id,
            cluster_id,
            from,
            directory,
            to,
            content,
        } = read_envelope(frame)?;
        let own = &self.config;
        if cluster_id != own.cluster_id {
            return Err(format!(
                "node {from} belongs to cluster {cluster_id}, and this node to {}: compare the [[peers]] of both cluster files",
                own.cluster_id
            ));
        }
        if to != own.node_id.0 || from == to {
            return Err(format!(
                "node {from} took this node for node {to}, which is node {}: compare the [[peers]] of both cluster files",
                own.node_id.0
            ));
        }
        let input = if api_key == RAFT_MESSAGE {
            let message = PeerMessage::decode(&content).map_err(|error| error.to_string())?;
            QuorumInput::Peer {
                from: NodeId(from),
                directory,
                message,
            }
        } else {
            let request = ControllerRequest::decode(&content);
            let request = request.map_err(|error| error.to_string())?;
            let ticket = PeerTicket {
                link,
                correlation_id,
            };
            QuorumInput::Asked(ticket, request)
        };
        out.push(PeersOutput::Message(Message::Quorum(input)));
        Ok(())
    }

    fn answered(
        &mut self,
        id: LinkId,
        frame: &Bytes,
        out: &mut Vec<PeersOutput>,
    ) -> Result<(), String> {
        let Some(key) = self.key_of(id) else {
            // It came in while the connection was given up.
            return Ok(());
        };
        let link = self.links.get_mut(&key).expect("it was just found");
        let correlation_id = frame.first_chunk::<4>();
        let correlation_id = correlation_id.ok_or("an answer without a header")?;
        let is_next =
            |waiting: &mut Waiting| waiting.correlation_id == i32::from_be_bytes(*correlation_id);
        let waiting = link.waiting.pop_front_if(is_next);
        let waiting = waiting.ok_or("an answer to another question")?;
        out.push(answer(key, waiting.number, Some(frame.clone())));
        Ok(())
    }

    /// A broker that does not answer in time may never do so: its connection goes, and with it all that waits.
    fn give_up(&mut self, now: Now, out: &mut Vec<PeersOutput>) {
        let is_late = |link: &Link| {
            let oldest = link.waiting.front();
            oldest.is_some_and(|waiting| waiting.deadline <= now.mono)
        };
        let late = self.links.iter().filter(|(_, link)| is_late(link));
        let late: Vec<(NodeId, LinkId)> = late.map(|((to, _), link)| (*to, link.id)).collect();
        for (to, id) in late {
            let reason = format!("node {} has not answered for {ANSWER_TIMEOUT_MS} ms", to.0);
            self.close(id, reason, out);
        }
    }
}

impl Link {
    fn send(&mut self, frame: Bytes, out: &mut Vec<PeersOutput>) {
        if self.is_open {
            out.push(PeersOutput::Send(self.id, frame));
        } else {
            self.queued_bytes += frame.len();
            self.queued.push_back(frame);
        }
    }
}

/// Hands an answer to who waits for it, or `None` if there will not be any.
fn answer((from, lane): (NodeId, Lane), number: u64, frame: Option<Bytes>) -> PeersOutput {
    PeersOutput::Message(match lane {
        Lane::Replication(shard) => {
            let answer = ShardInput::Fetched { from, frame };
            Message::Shard(shard, answer)
        }
        Lane::Votes | Lane::Snapshots | Lane::Controller => {
            let reply = frame.and_then(|frame| read_answer(&frame));
            Message::Quorum(QuorumInput::Answered(number, reply))
        }
    })
}

/// What one node tells another on the listener of the quorum.
#[derive(Debug)]
struct Envelope {
    api_key: i16,
    correlation_id: i32,
    cluster_id: String,
    from: i32,
    /// Of the node that says it.
    directory: DirectoryId,
    to: i32,
    content: Bytes,
}

fn envelope(
    config: &PeersConfig,
    api_key: i16,
    (to, correlation_id): (NodeId, i32),
    content: &[u8],
) -> Bytes {
    let mut frame = start_frame(content.len() + 64);
    let header = RequestHeader {
        api_key,
        api_version: 0,
        correlation_id,
        client_id: None,
    };
    header.write(&mut frame);
    let mut writer = Writer::new(&mut frame, true);
    writer.string(&config.cluster_id);
    writer.i32(config.node_id.0);
    writer.uuid(config.directory.0);
    writer.i32(to.0);
    writer.bytes(content);
    writer.tag_count(0);
    seal_frame(&mut frame, 0).expect("metadata is far below 2 GiB");
    frame.freeze()
}

fn read_envelope(frame: &Bytes) -> Result<Envelope, String> {
    let (header, body) = RequestHeader::decode(frame).map_err(|error| error.to_string())?;
    let (api_key, version) = (header.api_key, header.api_version);
    if !matches!((api_key, version), (RAFT_MESSAGE | CONTROLLER_REQUEST, 0)) {
        return Err(format!(
            "request {api_key} version {version}, and this listener serves other nodes of the cluster only"
        ));
    }
    let read = || -> Result<Envelope, WireError> {
        let mut reader = Reader::new(&body, true);
        let envelope = Envelope {
            api_key,
            correlation_id: header.correlation_id,
            cluster_id: reader.string()?.to_owned(),
            from: reader.i32()?,
            directory: DirectoryId(reader.uuid()?),
            to: reader.i32()?,
            content: reader.bytes()?,
        };
        reader.skip_tags()?;
        Ok(envelope)
    };
    read().map_err(|error| error.to_string())
}

fn encode_answer(correlation_id: i32, reply: &ControllerReply, offset: Offset) -> Bytes {
    let reply = reply.encode();
    let mut frame = start_frame(reply.len() + 16);
    let mut writer = Writer::new(&mut frame, true);
    writer.i32(correlation_id);
    writer.i64(offset.0);
    writer.bytes(&reply);
    seal_frame(&mut frame, 0).expect("metadata is far below 2 GiB");
    frame.freeze()
}

/// An answer that can not be read is as good as none: the asker does not know what came of its request.
fn read_answer(frame: &Bytes) -> Option<(ControllerReply, Offset)> {
    let mut reader = Reader::new(frame, true);
    reader.i32().ok()?;
    let offset = Offset(reader.i64().ok()?);
    let reply = ControllerReply::decode(&reader.bytes().ok()?).ok()?;
    Some((reply, offset))
}

/// Kafka's numbers end far below.
const RAFT_MESSAGE: i16 = 10_001;
const CONTROLLER_REQUEST: i16 = 10_002;
/// No request waits this long at a broker that is well: a Fetch waits for half a second.
const ANSWER_TIMEOUT_MS: i64 = 10_000;
/// Bytes of votes that wait for one connection.
const MAX_QUEUED_VOTES: usize = 4 << 20;

#[cfg(test)]
mod tests;
