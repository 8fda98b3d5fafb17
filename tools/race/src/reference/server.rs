//! The event loop.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};

use crate::answers::{Answer, Answers};
use crate::connection::{Connection, Reply, Written};
use crate::journal::Journal;
use crate::replication::Follower;

const LISTENER: Token = Token(0);
const WRITTEN: Token = Token(1);
const CONFIRMED: Token = Token(2);
const FIRST_CONNECTION: usize = 3;
const SCRATCH_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct Server {
    poll: Poll,
    listener: TcpListener,
    connections: Vec<Option<Connection>>,
    followers: Vec<Follower>,
}

impl Server {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mut listener = TcpListener::bind(address)?;
        poll.registry()
            .register(&mut listener, LISTENER, Interest::READABLE)?;
        Ok(Self {
            poll,
            listener,
            connections: Vec::new(),
            followers: Vec::new(),
        })
    }

    pub(crate) fn waker(&self) -> io::Result<Waker> {
        Waker::new(self.poll.registry(), WRITTEN)
    }

    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// From now on every batch also goes to the node at this address.
    pub(crate) fn lead(&mut self, address: SocketAddr) -> io::Result<()> {
        let follower = Follower::connect(address, self.poll.registry(), CONFIRMED)?;
        self.followers.push(follower);
        Ok(())
    }

    /// Serves until the process is ended.
    pub(crate) fn run(&mut self, journal: Option<&Journal>) -> io::Result<()> {
        let mut answers = Answers::new(self.address()?);
        let mut events = Events::with_capacity(1024);
        let mut scratch = vec![0; SCRATCH_BYTES];
        loop {
            if let Err(error) = self.poll.poll(&mut events, None)
                && error.kind() != io::ErrorKind::Interrupted
            {
                return Err(error);
            }
            let mut turn = Turn::default();
            for event in &events {
                match event.token() {
                    LISTENER => self.accept()?,
                    WRITTEN => {}
                    CONFIRMED => self.followers.iter_mut().try_for_each(Follower::listen)?,
                    Token(token) => {
                        let index = token - FIRST_CONNECTION;
                        self.receive(index, &mut scratch, &mut answers, &mut turn);
                    }
                }
            }
            self.end_turn(turn, journal)?;
        }
    }

    fn accept(&mut self) -> io::Result<()> {
        loop {
            let mut stream = match self.listener.accept() {
                Ok((stream, _)) => stream,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            };
            stream.set_nodelay(true)?;
            let token = Token(self.connections.len() + FIRST_CONNECTION);
            let interest = Interest::READABLE | Interest::WRITABLE;
            self.poll
                .registry()
                .register(&mut stream, token, interest)?;
            self.connections.push(Some(Connection::new(stream)));
        }
    }

    /// Answers what a client sent; a client that sends nonsense is let go.
    fn receive(
        &mut self,
        index: usize,
        scratch: &mut [u8],
        answers: &mut Answers,
        turn: &mut Turn,
    ) {
        let Some(slot) = self.connections.get_mut(index) else {
            return;
        };
        let Some(connection) = slot else { return };
        let mut frames = Vec::new();
        let stays = connection.receive(scratch, &mut frames).unwrap_or(false);
        for frame in &frames {
            match answers.answer(frame) {
                Ok(mut answer) => {
                    turn.batches.append(&mut answer.batches);
                    turn.answers.push((index, answer));
                }
                Err(_nonsense) => {
                    *slot = None;
                    return;
                }
            }
        }
        if !stays {
            *slot = None;
        }
    }

    /// Everything of this turn goes to the journal and the followers at once; replies leave whose batches are written.
    fn end_turn(&mut self, turn: Turn, journal: Option<&Journal>) -> io::Result<()> {
        let end = match journal {
            Some(journal) if !turn.batches.is_empty() => journal.append(&turn.batches),
            Some(_) | None => 0,
        };
        for follower in &mut self.followers {
            follower.send(&turn.batches)?;
        }
        let confirmed = self.followers.iter().map(Follower::written).min();
        let written = Written {
            here: journal.map_or(u64::MAX, Journal::written),
            by_followers: confirmed.unwrap_or(u64::MAX),
        };
        for (index, answer) in turn.answers {
            if let (Some(Some(connection)), Some(frame)) =
                (self.connections.get_mut(index), answer.frame)
            {
                let behind = Written {
                    here: end,
                    by_followers: if answer.waits_for_all { end } else { 0 },
                };
                connection.reply(Reply { behind, frame });
            }
        }
        for slot in &mut self.connections {
            if let Some(connection) = slot
                && connection.is_waiting()
                && connection.send(written).is_err()
            {
                *slot = None;
            }
        }
        Ok(())
    }
}

/// What came in between two waits.
#[derive(Debug, Default)]
struct Turn {
    batches: Vec<Bytes>,
    answers: Vec<(usize, Answer)>,
}
