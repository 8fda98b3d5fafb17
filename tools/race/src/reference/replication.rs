//! Between nodes: the leader sends the bytes of its journal as they come, without frames. After each write a follower
//! says how many it has written in all, as a big-endian u64.

use std::io::{self, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

use crate::journal::Ring;

/// More than a socket holds.
const READ_BYTES: usize = 16 << 20;
/// A follower listens once its journal is prepared.
const CONNECT_DEADLINE: Duration = Duration::from_secs(60);
const CONNECT_AGAIN: Duration = Duration::from_millis(20);

/// A follower's whole life. What arrives during a write waits in the socket, and is the next write.
pub(crate) fn follow(mut leader: TcpStream, mut ring: Ring) -> io::Result<()> {
    leader.set_nodelay(true)?;
    let mut buffer = vec![0; READ_BYTES];
    let mut written = 0_u64;
    loop {
        let read = match leader.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        ring.write(&buffer[..read])?;
        written += read as u64;
        leader.write_all(&written.to_be_bytes())?;
    }
}

/// The leader's side of a follower.
#[derive(Debug)]
pub(crate) struct Follower {
    stream: TcpStream,
    /// The beginning of a number.
    received: Vec<u8>,
    written: u64,
}

impl Follower {
    /// Waits until it listens. `token` comes up when it has said something.
    pub(crate) fn connect(
        address: SocketAddr,
        registry: &Registry,
        token: Token,
    ) -> io::Result<Self> {
        let began = Instant::now();
        let stream = loop {
            match TcpStream::connect(address) {
                Ok(stream) => break stream,
                Err(_) if began.elapsed() < CONNECT_DEADLINE => thread::sleep(CONNECT_AGAIN),
                Err(error) => {
                    let words = format!("{address}: {error}; start a node with --follow there");
                    return Err(io::Error::other(words));
                }
            }
        };
        stream.set_nodelay(true)?;
        registry.register(
            &mut SourceFd(&stream.as_raw_fd()),
            token,
            Interest::READABLE,
        )?;
        Ok(Self {
            stream,
            received: Vec::new(),
            written: 0,
        })
    }

    /// Waits while the socket is full, which is the limit to how far a follower lags.
    pub(crate) fn send(&mut self, batches: &[Bytes]) -> io::Result<()> {
        let mut slices: Vec<_> = batches.iter().map(|batch| IoSlice::new(batch)).collect();
        let mut rest = slices.as_mut_slice();
        while !rest.is_empty() {
            match self.stream.write_vectored(rest) {
                Ok(sent) => IoSlice::advance_slices(&mut rest, sent),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes what it has said, without waiting. Fails when it is gone.
    pub(crate) fn listen(&mut self) -> io::Result<()> {
        let mut buffer = [0; 512];
        loop {
            let read = match recv(&self.stream, &mut buffer[..], RecvFlags::DONTWAIT) {
                Ok((0, _)) => return Err(io::Error::other("a follower has ended")),
                Ok((read, _)) => read,
                Err(Errno::AGAIN) => return Ok(()),
                Err(error) => return Err(error.into()),
            };
            self.received.extend_from_slice(&buffer[..read]);
            let (numbers, rest) = self.received.as_chunks();
            self.written = numbers
                .last()
                .copied()
                .map_or(self.written, u64::from_be_bytes);
            self.received = rest.to_vec();
            if read < buffer.len() {
                return Ok(());
            }
        }
    }

    /// The end of what it has written, in bytes since the start.
    pub(crate) const fn written(&self) -> u64 {
        self.written
    }
}
