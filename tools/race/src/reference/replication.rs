//! Between nodes: a leader sends the batches of each turn as one frame to the other's port for clients. The frame begins
//! with [`COPIES`]. Once it is written, the follower answers with the bytes of its batches, as a big-endian u64.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Read, Write};
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

/// In the place of a request's API key.
pub(crate) const COPIES: [u8; 2] = [0xFF; 2];
const CONNECT_DEADLINE: Duration = Duration::from_secs(60);
const CONNECT_AGAIN: Duration = Duration::from_millis(20);

/// The leader's side of a follower.
#[derive(Debug)]
pub(crate) struct Follower {
    stream: TcpStream,
    /// Two nodes that waited for each other's full sockets would never go on.
    unsent: VecDeque<Bytes>,
    /// The beginning of a number.
    received: Vec<u8>,
    written: u64,
}

impl Follower {
    /// Waits until it listens. `token` comes up when it has said something, or takes more.
    pub(crate) fn connect(
        address: SocketAddr,
        registry: &Registry,
        token: Token,
    ) -> io::Result<Self> {
        let began = Instant::now();
        let stream = loop {
            match std::net::TcpStream::connect(address) {
                Ok(stream) => break stream,
                Err(_) if began.elapsed() < CONNECT_DEADLINE => thread::sleep(CONNECT_AGAIN),
                Err(error) => {
                    let words = format!("{address}: {error}; start a node there");
                    return Err(io::Error::other(words));
                }
            }
        };
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self {
            stream,
            unsent: VecDeque::new(),
            received: Vec::new(),
            written: 0,
        })
    }

    /// Queues the batches of a turn, and sends what the socket takes.
    pub(crate) fn send(&mut self, batches: &[Bytes]) -> io::Result<()> {
        if !batches.is_empty() {
            let length = COPIES.len() + batches.iter().map(Bytes::len).sum::<usize>();
            let length = u32::try_from(length).map_err(io::Error::other)?;
            let header = [&length.to_be_bytes()[..], &COPIES].concat();
            self.unsent.push_back(header.into());
            self.unsent.extend(batches.iter().cloned());
        }
        while !self.unsent.is_empty() {
            let slices = Vec::from_iter(self.unsent.iter().map(|it| IoSlice::new(it)));
            let mut sent = match self.stream.write_vectored(&slices) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                sent => sent?,
            };
            while let Some(whole) = self.unsent.pop_front_if(|it| it.len() <= sent) {
                sent -= whole.len();
            }
            if let Some(begun) = self.unsent.front_mut() {
                begun.advance(sent);
            }
        }
        Ok(())
    }

    /// Takes what it has said, without waiting. Fails when it is gone.
    pub(crate) fn listen(&mut self) -> io::Result<()> {
        let mut buffer = [0; 512];
        loop {
            let read = match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::Error::other("a follower has ended")),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                read => read?,
            };
            self.received.extend_from_slice(&buffer[..read]);
            let (numbers, rest) = self.received.as_chunks();
            self.written += numbers.iter().copied().map(u64::from_be_bytes).sum::<u64>();
            self.received = rest.to_vec();
            if read < buffer.len() {
                return Ok(());
            }
        }
    }

    /// Bytes of this leader's batches that it has written.
    pub(crate) const fn written(&self) -> u64 {
        self.written
    }
}
