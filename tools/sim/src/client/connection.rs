//! The connections of one client: requests in flight, replies in their order, and timeouts.

use std::cell::OnceCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use chronik_model::Mono;
use chronik_protocol::ApiKey;

use crate::actor::{ActorInput, ActorOutputs, BrokerId, Link, LinkOp, Listener};
use crate::history::Fact;

/// Which of a client's connections to one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Channel {
    Main,
    /// For requests that must not hold others up, or that are to overtake them.
    Second,
    /// Nobody reads what arrives here.
    Unread,
}

/// A request that was sent.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(crate) sent_at: Mono,
    /// Without a reply until then, its connection is closed.
    pub(super) deadline: Mono,
    /// The frame without its length prefix, or `None` if the connection has ended first.
    pub(super) reply: OnceCell<Option<Bytes>>,
}

/// What the sender of a request keeps.
pub(crate) type Ticket = Rc<Exchange>;

impl Exchange {
    /// Whether it is answered or lost.
    pub(crate) fn is_over(&self) -> bool {
        self.reply.get().is_some()
    }
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) broker: BrokerId,
    pub(super) channel: Channel,
    /// While it opens: when that is given up.
    pub(super) opens_until: Option<Mono>,
    /// Whether Metadata was answered here.
    pub(super) has_metadata: bool,
    pub(super) in_flight: VecDeque<Ticket>,
    /// Bytes that were written, and that the broker has not read. It falls only where links have a throughput.
    pub(super) unread_bytes: usize,
    buffer: BytesMut,
}

/// Those that are open or opening.
#[derive(Debug, Default)]
pub(super) struct Connections {
    pub(super) all: BTreeMap<Link, Connection>,
    pub(super) out: ActorOutputs,
    links_used: u32,
}

impl Connections {
    /// Begins to open a connection, unless there is one.
    pub(super) fn open(
        &mut self,
        now: Mono,
        broker: BrokerId,
        channel: Channel,
        listener: Listener,
    ) -> Link {
        let mut all = self.all.iter();
        if let Some((link, _)) = all.find(|(_, it)| (it.broker, it.channel) == (broker, channel)) {
            return *link;
        }
        self.links_used += 1;
        let link = Link(self.links_used);
        let connection = Connection {
            broker,
            channel,
            opens_until: Some(now.plus_ms(OPEN_TIMEOUT_MS)),
            has_metadata: false,
            in_flight: VecDeque::new(),
            unread_bytes: 0,
            buffer: BytesMut::new(),
        };
        self.all.insert(link, connection);
        self.out.links.push(LinkOp::Open(link, broker, listener));
        link
    }

    /// Writes bytes. With a ticket, a reply has to follow.
    pub(super) fn write(&mut self, link: Link, bytes: Bytes, ticket: Option<Ticket>) {
        let Some(connection) = self.all.get_mut(&link) else {
            return lose(ticket);
        };
        assert_eq!(connection.opens_until, None, "{link:?} is not open yet");
        connection.in_flight.extend(ticket);
        connection.unread_bytes += bytes.len();
        self.out.links.push(LinkOp::Send(link, bytes));
    }

    /// Closes those of which this is true.
    pub(super) fn close(&mut self, is_chosen: impl Fn(Link, &Connection) -> bool) {
        for (link, closed) in self.all.extract_if(.., |link, it| is_chosen(*link, it)) {
            self.out.links.push(LinkOp::Close(link));
            lose(closed.in_flight);
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.all.values().filter_map(Connection::deadline).min()
    }

    /// Takes one input of the actor.
    pub(super) fn step(&mut self, now: Mono, input: &ActorInput) {
        match input {
            ActorInput::Tick => self.close(|_, it| it.deadline().is_some_and(|at| at <= now)),
            ActorInput::Opened(link) => {
                self.all.entry(*link).and_modify(|it| it.opens_until = None);
            }
            ActorInput::Received(link, bytes) => {
                if let Some(Err(what)) = self.all.get_mut(link).map(|it| it.receive(bytes)) {
                    self.out.facts.push(Fact::Protocol(what));
                    self.close(|it, _| it == *link);
                }
            }
            ActorInput::Drained(link, bytes) => {
                self.all
                    .entry(*link)
                    .and_modify(|it| it.unread_bytes -= bytes);
            }
            ActorInput::Lost(link) => lose(
                self.all
                    .remove(link)
                    .into_iter()
                    .flat_map(|it| it.in_flight),
            ),
            ActorInput::WindDown => {}
        }
    }
}

impl Connection {
    fn deadline(&self) -> Option<Mono> {
        let replies = self.in_flight.iter().map(|it| it.deadline);
        replies.min().or(self.opens_until)
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), String> {
        if self.channel != Channel::Unread {
            self.buffer.extend_from_slice(bytes);
        }
        while let Some(frame) = next_frame(&mut self.buffer) {
            let next = self.in_flight.front();
            let next = next.ok_or("a reply that nobody asked for")?;
            let found = frame.first_chunk().map(|id| i32::from_be_bytes(*id));
            let (api, id) = (next.api.name(), next.correlation_id);
            if found != Some(id) {
                return Err(format!(
                    "correlation id {found:?} where {id} of {api} is next"
                ));
            }
            next.reply.get_or_init(|| Some(frame));
            self.in_flight.pop_front();
        }
        Ok(())
    }
}

fn lose(tickets: impl IntoIterator<Item = Ticket>) {
    for ticket in tickets {
        ticket.reply.get_or_init(|| None);
    }
}

/// Takes a frame off the front, without its length prefix, once it is whole.
fn next_frame(bytes: &mut BytesMut) -> Option<Bytes> {
    // A negative length never becomes whole: the request runs into its timeout.
    let end = PREFIX_BYTES + usize::try_from(i32::from_be_bytes(*bytes.first_chunk()?)).ok()?;
    (end <= bytes.len()).then(|| bytes.split_to(end).freeze().slice(PREFIX_BYTES..))
}

const PREFIX_BYTES: usize = 4;
const OPEN_TIMEOUT_MS: i64 = 400;

#[cfg(test)]
mod tests;
