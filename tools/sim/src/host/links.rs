//! Connections between brokers: those that the machine of peers has opened, and those of voters that it was sent.

use std::collections::BTreeMap;

use bytes::BytesMut;
use chronik_node::{FrameLimits, FrameReader, LinkId, PeerAddress, PeersInput, PeersOutput};

use super::node::{From, Moment, Node};
use super::process::Ending;
use super::start;
use super::steps::follow;
use crate::network::{Caller, Piece, Socket, WireId};
use crate::world::{Note, Stage};

/// The connections of one process to other brokers, and from them.
#[derive(Debug, Default)]
pub(super) struct Links {
    links: BTreeMap<LinkId, Link>,
    accepted: u64,
}

#[derive(Debug)]
struct Link {
    /// `None` for one that this broker has opened.
    wire: Option<WireId>,
    reader: FrameReader,
}

impl Link {
    fn new(wire: Option<WireId>) -> Self {
        Self {
            wire,
            reader: FrameReader::new(FrameLimits::DEFAULT),
        }
    }
}

impl Node {
    /// Whether other voters may connect.
    pub(super) fn hears_voters(&self) -> bool {
        self.ending < Ending::FrontendsGone
    }

    /// Another voter connects.
    pub(super) fn accept_voter(&mut self, stage: &mut Stage, wire: WireId) {
        self.links.accepted += 1;
        let number = self.links.accepted;
        let link = Link::new(Some(wire));
        self.links.links.insert(LinkId::Accepted(number), link);
        stage.on_network(|network, times| network.accepted(times, wire, Socket::Quorum(number)));
    }

    /// Something comes in on a connection between brokers.
    pub(super) fn hear_link(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        id: LinkId,
        piece: Piece,
    ) {
        match piece {
            Piece::Open => self.step_peers(stage, moment, PeersInput::Opened(id)),
            Piece::Bytes(bytes) => self.read_link(stage, moment, id, bytes.into()),
            Piece::End => {
                self.hang_up_link(stage, moment, id);
                self.step_peers(stage, moment, PeersInput::Lost(id));
            }
        }
    }

    /// Nothing listens where this broker wanted to connect.
    pub(super) fn refused(&mut self, stage: &mut Stage, moment: &Moment, id: LinkId) {
        stage.count("connects-refused");
        self.hang_up_link(stage, moment, id);
        self.step_peers(stage, moment, PeersInput::Refused(id));
    }

    fn read_link(&mut self, stage: &mut Stage, moment: &Moment, id: LinkId, mut bytes: BytesMut) {
        // It may be closed for what it brings.
        while let Some(link) = self.links.links.get_mut(&id) {
            match link.reader.next(&mut bytes) {
                Ok(Some(frame)) => self.step_peers(stage, moment, PeersInput::Frame(id, frame)),
                Ok(None) if link.wire.is_none() && link.reader.frame_bytes() > 0 => {
                    return self.step_peers(stage, moment, PeersInput::Transferring(id));
                }
                Ok(None) => return,
                Err(error) => panic!("brokers send each other frames: {error}"),
            }
        }
    }

    pub(super) fn step_peers(&mut self, stage: &mut Stage, moment: &Moment, input: PeersInput) {
        if !self.hears_voters() {
            return;
        }
        follow(stage, moment, "peers", &input);
        let mut out = Vec::new();
        self.peers
            .step(moment.clocks.read(stage.now), input, &mut out);
        for output in out {
            match output {
                PeersOutput::Connect(id, address) => connect(self, stage, moment, (id, &address)),
                PeersOutput::Send(id, bytes) => {
                    stage.trace.bytes(&bytes);
                    stage
                        .counters
                        .add("bytes-between-brokers", bytes.len() as u64);
                    let wire = self.links.links.get(&id).map(|link| link.wire);
                    stage.on_network(|network, times| match wire {
                        Some(Some(wire)) => network.send_down(times, wire, bytes),
                        Some(None) => network.send_up(times, caller(moment, id), bytes),
                        None => {}
                    });
                }
                PeersOutput::Close(id, reason) => {
                    let line = format!("connection to a broker closed: {reason}");
                    stage.note(Note::Says(moment.broker, line.into()));
                    self.hang_up_link(stage, moment, id);
                }
                PeersOutput::Time(time) => self.time = Some(time),
                PeersOutput::Message(message) => {
                    self.deliver(stage, moment, From::Peers, vec![message]);
                }
            }
        }
        let deadline = self.peers.deadline();
        self.arm(stage, moment, super::Machine::Peers, deadline);
    }

    fn hang_up_link(&mut self, stage: &mut Stage, moment: &Moment, id: LinkId) {
        let Some(link) = self.links.links.remove(&id) else {
            return;
        };
        stage.on_network(|network, times| match link.wire {
            Some(wire) => network.close_down(times, wire),
            None => network.close_up(times, caller(moment, id)),
        });
    }

    /// The process is about to end.
    pub(super) fn end_links(&mut self, stage: &mut Stage, moment: &Moment) {
        let ids: Vec<LinkId> = self.links.links.keys().copied().collect();
        for id in ids {
            self.hang_up_link(stage, moment, id);
        }
    }
}

fn connect(node: &mut Node, stage: &mut Stage, moment: &Moment, to: (LinkId, &PeerAddress)) {
    let (id, address) = to;
    node.links.links.insert(id, Link::new(None));
    let called = start::called(address);
    stage.on_network(|network, times| network.open(times, caller(moment, id), called));
}

/// This life of the broker, as the network knows who opened a connection.
fn caller(moment: &Moment, id: LinkId) -> Caller {
    let (LinkId::Opened(number) | LinkId::Accepted(number)) = id;
    Caller::Broker(moment.broker, moment.life, number)
}
