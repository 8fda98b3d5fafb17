//! The open connections of a frontend, and the way of a reply from its slot to the host.

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, ConnectionId, FrontendId, ReplyPieces, Ticket};

use crate::api::HandlerError;
use crate::connection::Connection;
use crate::{CloseReason, FrontendConfig, FrontendOutput, Slot};

/// The connections of one frontend, by their id.
#[derive(Debug)]
pub(crate) struct Connections {
    frontend: FrontendId,
    max_pipelined: usize,
    table: Vec<Option<Connection>>,
    /// Connections whose first slots may have got their replies in this step.
    to_send: Vec<ConnectionId>,
    /// Fetches whose turn has come in this step.
    to_begin: Vec<Ticket>,
    /// The client of a connection that is gone.
    nobody: Arc<Client>,
}

impl Connections {
    pub(crate) fn new(config: &FrontendConfig) -> Self {
        Self {
            frontend: config.id,
            max_pipelined: config.max_pipelined,
            table: Vec::new(),
            to_send: Vec::new(),
            to_begin: Vec::new(),
            nobody: Arc::new(Client::anonymous(0, "")),
        }
    }

    pub(crate) fn insert(&mut self, connection: Connection) {
        let (id, index) = (connection.id, connection.id.index as usize);
        assert!(self.get(id).is_none(), "{id:?} was accepted twice");
        if self.table.len() <= index {
            self.table.resize_with(index + 1, || None);
        }
        self.table[index] = Some(connection);
    }

    pub(crate) fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let place = self.table.get_mut(id.index as usize)?;
        place.take_if(|connection| connection.id == id)
    }

    /// The connection, unless it is closed.
    #[inline]
    pub(crate) fn get(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let place = self.table.get_mut(id.index as usize)?;
        place.as_mut().filter(|connection| connection.id == id)
    }

    /// The connection of a request that is being read, or that has a slot.
    #[inline]
    pub(crate) fn of_request(&mut self, id: ConnectionId) -> &mut Connection {
        self.get(id).expect("a request has a connection")
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        self.table.iter_mut().flatten()
    }

    /// [`Self::get`] for reading.
    #[inline]
    pub(crate) fn peek(&self, id: ConnectionId) -> Option<&Connection> {
        let place = self.table.get(id.index as usize)?;
        place.as_ref().filter(|connection| connection.id == id)
    }

    /// The client of a connection, or an anonymous one if it is closed.
    #[inline]
    pub(crate) fn client(&self, id: ConnectionId) -> &Arc<Client> {
        self.peek(id).map_or(&self.nobody, |it| &it.client)
    }

    /// The slot of a request in flight.
    pub(crate) fn slot(&mut self, ticket: Ticket) -> Option<&mut Slot> {
        self.get(ticket.connection)?.slot(ticket.request)
    }

    /// What the next request of the connection gets.
    pub(crate) fn next_ticket(&mut self, id: ConnectionId) -> Ticket {
        let request = self.get(id).map_or(0, |connection| connection.next());
        self.ticket(id, request)
    }

    pub(crate) const fn ticket(&self, connection: ConnectionId, request: u64) -> Ticket {
        Ticket {
            frontend: self.frontend,
            connection,
            request,
            part: 0,
        }
    }

    /// Takes the next slot of a connection, for the request that is being read.
    pub(crate) fn push(&mut self, id: ConnectionId, slot: Slot) -> Ticket {
        // Only a finished reply or a new fetch can have work to do in this step.
        if matches!(slot, Slot::Ready(_) | Slot::Fetch(_)) {
            self.look_at(id);
        }
        let request = self.of_request(id).push(slot);
        self.ticket(id, request)
    }

    /// Takes the next slot of a connection for a reply that is there at once.
    pub(crate) fn reply(&mut self, id: ConnectionId, frame: Bytes) {
        self.push(id, Slot::Ready(ReplyPieces::One(frame)));
    }

    /// Fills a slot with its reply.
    pub(crate) fn fill(
        &mut self,
        ticket: Ticket,
        reply: Result<ReplyPieces, HandlerError>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let id = ticket.connection;
        match reply {
            Ok(pieces) => {
                if let Some(connection) = self.get(id) {
                    connection.answer(ticket.request, pieces);
                }
            }
            Err(error) => {
                if let Some(slot) = self.slot(ticket) {
                    *slot = Slot::Busy;
                }
                out.push(FrontendOutput::Close(
                    id,
                    CloseReason::Malformed(error.to_string()),
                ));
            }
        }
        self.look_at(id);
    }

    /// At the end of the step the first slots of the connection are looked at.
    pub(crate) fn look_at(&mut self, id: ConnectionId) {
        if self.to_send.last() != Some(&id) {
            self.to_send.push(id);
        }
    }

    /// A connection that has rested may be read again.
    pub(crate) fn end_rest(&mut self, id: ConnectionId) {
        if let Some(connection) = self.get(id) {
            connection.is_resting = false;
            self.look_at(id);
        }
    }

    /// Sends the replies at the front of the connection's slots.
    pub(crate) fn send_ready(&mut self, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        let limit = self.max_pipelined;
        let Some(connection) = self.get(id) else {
            // The client has closed its connection.
            return;
        };
        while let Some(pieces) = connection.take_ready() {
            out.push(FrontendOutput::Send(id, pieces));
        }
        let to_begin = connection.fetch_to_begin();
        if connection.resumes(limit) {
            out.push(FrontendOutput::Resume(id));
        }
        let to_begin = to_begin.map(|request| self.ticket(id, request));
        self.to_begin.extend(to_begin);
    }

    /// Sends all that has become ready, each connection's replies together. Returns a fetch whose turn has come.
    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Vec<FrontendOutput>) -> Option<Ticket> {
        while let Some(id) = self.to_send.pop() {
            self.send_ready(id, out);
        }
        self.to_begin.pop()
    }
}
