//! The bytes of one connection, encrypted or not. Every read and write ends at a deadline.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use chronik_client_core::BrokerAddress;

use crate::login::{Login, TLS_SCRATCH_BYTES, Tls};
use crate::socket::Socket;
use crate::system;

/// A socket with a deadline, and its TLS session if it has one.
#[derive(Debug)]
pub(crate) struct Stream {
    socket: Socket,
    encrypted: Option<Box<Encrypted>>,
}

#[derive(Debug)]
struct Encrypted {
    tls: Tls,
    scratch: Vec<u8>,
    /// Decrypted, and not read yet.
    plain: BytesMut,
    /// Not written yet.
    wire: Vec<u8>,
}

impl Stream {
    /// Connects as the login wants it.
    pub(crate) fn open(
        address: &BrokerAddress,
        login: &Login,
        timeout: Duration,
    ) -> io::Result<Self> {
        let deadline = system::now() + timeout;
        let socket = match login.dialled().transpose()? {
            Some(stream) => Socket::over(stream, deadline),
            None => Socket::connect(address, deadline)?,
        };
        let encrypted = None;
        Ok(Self { socket, encrypted })
    }

    /// Makes the handshake with `host`, if the login has TLS.
    pub(crate) fn encrypt(&mut self, login: &Login, host: &str) -> io::Result<()> {
        let Some(config) = login.tls() else {
            return Ok(());
        };
        let mut wire = Vec::new();
        let encrypted = self.encrypted.insert(Box::new(Encrypted {
            tls: Tls::begin(config.clone(), host, &mut wire)?,
            scratch: vec![0; TLS_SCRATCH_BYTES],
            plain: BytesMut::new(),
            wire,
        }));
        encrypted.send(&mut self.socket)?;
        while encrypted.tls.is_handshaking() {
            encrypted.receive(&mut self.socket)?;
        }
        Ok(())
    }

    /// Sets the deadline of what follows.
    pub(crate) fn until(&mut self, deadline: Instant) -> &mut Self {
        self.socket.until(deadline);
        self
    }

    /// Whether the other side has neither closed it nor sent anything unasked.
    pub(crate) fn is_open(&self) -> bool {
        self.socket.is_quiet()
    }

    pub(crate) const fn socket(&self) -> &Socket {
        &self.socket
    }

    pub(crate) fn into_parts(self) -> (TcpStream, Option<Tls>) {
        (self.socket.into_tcp(), self.encrypted.map(|it| it.tls))
    }
}

impl Encrypted {
    fn receive(&mut self, socket: &mut Socket) -> io::Result<()> {
        let keep = &mut |part: &[u8]| self.plain.extend_from_slice(part);
        let received = (self.tls).receive(socket, &mut self.scratch, keep, &mut self.wire);
        // After a failure this is the alert, from which the broker's log learns the cause.
        let sent = self.send(socket);
        match received {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => Err(error),
            Ok(_) | Err(_) => sent,
        }
    }

    fn send(&mut self, socket: &mut Socket) -> io::Result<()> {
        let sent = socket.write_all(&self.wire);
        self.wire.clear();
        sent
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(encrypted) = &mut self.encrypted else {
            return self.socket.read(buffer);
        };
        while encrypted.plain.is_empty() {
            encrypted.receive(&mut self.socket)?;
        }
        let count = buffer.len().min(encrypted.plain.len());
        encrypted.plain.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(encrypted) = &mut self.encrypted else {
            return self.socket.write(bytes);
        };
        let part = &bytes[..bytes.len().min(TLS_SCRATCH_BYTES)];
        encrypted.tls.encrypt(part, &mut encrypted.wire)?;
        encrypted.send(&mut self.socket).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
