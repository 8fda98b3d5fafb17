//! A connection with TLS or SASL: what lies between its frames and its socket.

use std::io::{self, Write};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use chronik_client::{Login, SaslExchange, SaslStep, Tls};
use mio::net::TcpStream;

const LARGE_RECORD_BYTES: usize = 8 << 10;

/// The TLS session and the SASL login of one connection.
#[derive(Debug)]
pub(super) struct Secured {
    login: Login,
    tls: Option<Tls>,
    /// Bytes for the socket, and how many of them it has taken.
    wire: Vec<u8>,
    taken: usize,
    /// When to log in again.
    renewal: Option<Instant>,
    /// The login that is under way. Requests wait for its end, which counts in their latency as it would for any client.
    exchange: Option<SaslExchange>,
}

impl Secured {
    pub(super) const fn new(login: Login, tls: Option<Tls>, renewal: Option<Instant>) -> Self {
        Self {
            login,
            tls,
            wire: Vec::new(),
            taken: 0,
            renewal,
            exchange: None,
        }
    }

    /// Takes the whole frames of `out`, and writes what the socket takes. Returns whether more waits for room.
    pub(super) fn flush(&mut self, stream: &mut TcpStream, out: &mut BytesMut) -> io::Result<bool> {
        loop {
            while let Some(rest) = self.wire.get(self.taken..).filter(|it| !it.is_empty()) {
                match stream.write(rest) {
                    Ok(written) => self.taken += written,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            self.wire.clear();
            self.taken = 0;
            if out.is_empty() || self.exchange.is_some() {
                return Ok(false);
            }
            if self.renewal.take_if(|at| *at <= Instant::now()).is_none() {
                self.queue(out)?;
                out.clear();
            } else if let Some((exchange, frame)) =
                SaslExchange::begin(&self.login).map_err(refused)?
            {
                self.exchange = Some(exchange);
                self.queue(&frame)?;
            }
        }
    }

    /// Reads once, and adds the plain bytes to `input`. Returns whether the socket may have more; `None` without TLS.
    pub(super) fn decrypt(
        &mut self,
        stream: &mut TcpStream,
        scratch: &mut [u8],
        input: &mut BytesMut,
    ) -> Option<io::Result<bool>> {
        let room = scratch.len();
        let keep = &mut |plain: &[u8]| {
            // After one full record more are likely, and growing would copy them all again.
            if input.is_empty() && plain.len() >= LARGE_RECORD_BYTES {
                input.reserve(room);
            }
            input.extend_from_slice(plain);
        };
        Some(
            self.tls
                .as_mut()?
                .receive(stream, scratch, keep, &mut self.wire),
        )
    }

    /// Takes a frame if it belongs to the login, and says whether it did.
    pub(super) fn takes(&mut self, frame: &Bytes) -> io::Result<bool> {
        let exchange = self.exchange.as_mut();
        let Some(exchange) = exchange.filter(|_| SaslExchange::is_answer(frame)) else {
            return Ok(false);
        };
        match exchange.step(frame.clone()).map_err(refused)? {
            SaslStep::Send(next) => self.queue(&next)?,
            SaslStep::Done(renewal) => (self.exchange, self.renewal) = (None, renewal),
        }
        Ok(true)
    }

    fn queue(&mut self, plain: &[u8]) -> io::Result<()> {
        match &mut self.tls {
            Some(tls) => tls.encrypt(plain, &mut self.wire),
            None => self.wire.write_all(plain),
        }
    }
}

fn refused(why: String) -> io::Error {
    io::Error::other(format!("it can not re-authenticate: {why}"))
}
