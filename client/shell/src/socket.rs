//! A socket of the operating system or of a simulation. Each call has a timeout.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::rc::Rc;
use std::time::{Duration, Instant};

use chronik_client_core::BrokerAddress;

use crate::system::{self, Simulation, SocketId};

/// Each byte that arrives puts the deadline off by this much, so a link of 10 KB/s is slow, and not silent.
const TIME_FOR_A_BYTE: Duration = Duration::from_micros(100);

/// A connection whose reads and writes end at a deadline.
#[derive(Debug)]
pub(crate) struct Socket {
    kind: Kind,
    deadline: Instant,
    /// The deadline is never further away than it was when it was set.
    patience: Duration,
}

#[derive(Debug)]
enum Kind {
    Tcp(TcpStream),
    Simulated(Simulated),
}

/// It is closed when it is dropped.
#[derive(Debug)]
struct Simulated(SocketId);

impl Socket {
    /// Tries every address of the name within one deadline.
    pub(crate) fn connect(address: &BrokerAddress, deadline: Instant) -> io::Result<Self> {
        if let Some(simulation) = system::simulation() {
            let id = simulation.connect(address, remaining(deadline)?)?;
            return Ok(Self::new(Kind::Simulated(Simulated(id)), deadline));
        }
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for socket in (address.host.as_str(), address.port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&socket, remaining(deadline)?) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    return Ok(Self::over(stream, deadline));
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    pub(crate) fn over(stream: TcpStream, deadline: Instant) -> Self {
        Self::new(Kind::Tcp(stream), deadline)
    }

    fn new(kind: Kind, deadline: Instant) -> Self {
        Self {
            kind,
            deadline,
            patience: remaining(deadline).unwrap_or_default(),
        }
    }

    /// Sets the deadline of what follows.
    pub(crate) fn until(&mut self, deadline: Instant) {
        (self.deadline, self.patience) = (deadline, remaining(deadline).unwrap_or_default());
    }

    /// Whether the other side has neither closed it nor sent anything.
    pub(crate) fn is_quiet(&self) -> bool {
        let stream = match &self.kind {
            Kind::Tcp(stream) => stream,
            Kind::Simulated(it) => return simulation().is_quiet(it.0),
        };
        let looked = stream.set_nonblocking(true);
        let found = looked.and_then(|()| stream.peek(&mut [0]));
        let is_quiet = matches!(found, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        is_quiet && stream.set_nonblocking(false).is_ok()
    }

    pub(crate) fn try_clone(&self) -> io::Result<TcpStream> {
        match &self.kind {
            Kind::Tcp(stream) => stream.try_clone(),
            Kind::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    pub(crate) fn into_tcp(self) -> TcpStream {
        match self.kind {
            Kind::Tcp(stream) => stream,
            Kind::Simulated(_) => panic!("a simulation runs no client with an event loop"),
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let timeout = remaining(self.deadline)?;
        let bytes = match &mut self.kind {
            Kind::Tcp(stream) => {
                stream.set_read_timeout(Some(timeout))?;
                stream.read(buffer)?
            }
            Kind::Simulated(it) => simulation().receive(it.0, buffer, timeout)?,
        };
        let earned = TIME_FOR_A_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        self.deadline = (self.deadline + earned).min(system::now() + self.patience);
        Ok(bytes)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let timeout = remaining(self.deadline)?;
        match &mut self.kind {
            Kind::Tcp(stream) => {
                stream.set_write_timeout(Some(timeout))?;
                stream.write(bytes)
            }
            Kind::Simulated(it) => {
                simulation().send(it.0, bytes);
                Ok(bytes.len())
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Simulated {
    fn drop(&mut self) {
        if let Some(simulation) = system::simulation() {
            simulation.close(self.0);
        }
    }
}

fn simulation() -> Rc<dyn Simulation> {
    system::simulation().expect("a simulated socket stays on its thread")
}

fn remaining(deadline: Instant) -> io::Result<Duration> {
    let remaining = deadline.saturating_duration_since(system::now());
    if remaining.is_zero() {
        return Err(io::Error::new(io::ErrorKind::TimedOut, "timed out"));
    }
    Ok(remaining)
}
