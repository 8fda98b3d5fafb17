//! One TLS connection without its socket. The caller has all buffers, so that it can count them.

use std::sync::Arc;

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, ServerConfig};

use super::TlsFailure;

/// Most plain bytes of one record.
pub const RECORD_BYTES: usize = 16 << 10;

/// Room that is enough for so many plain bytes once they are encrypted, and for a key update before them.
#[must_use]
pub const fn encrypted_bytes(plain: usize) -> usize {
    plain + (plain / RECORD_BYTES + 4) * 64
}

/// One TLS session, of a client or of a server.
pub struct Session {
    side: Side,
    /// No byte of the other end has been looked at.
    is_new: bool,
    has_ended: bool,
}

enum Side {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// What to write once all that has come is read.
enum Wish<'a> {
    Nothing,
    Encrypt(&'a [u8], &'a mut [u8]),
    Close(&'a mut [u8]),
}

/// What one state of rustls came to.
enum Step {
    Again,
    /// The other end sends no more.
    Ended,
    /// More bytes have to come. So many were written for the wish.
    Rest(usize),
}

/// Where the results of a call go.
struct Sinks<'a> {
    plain: &'a mut dyn FnMut(&[u8]),
    outgoing: &'a mut Vec<u8>,
}

impl Session {
    /// The side that has dialled `host`, a name or an address. The first [`Session::receive`] gives its greeting.
    ///
    /// # Errors
    /// No certificate could name this host.
    pub fn client(config: Arc<ClientConfig>, host: &str) -> Result<Self, TlsFailure> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_invalid| TlsFailure::new("TLS can not check such a host name", host))?;
        let side = UnbufferedClientConnection::new(config, name);
        Self::new(side.map(Side::Client))
    }

    pub(super) fn server(config: Arc<ServerConfig>) -> Result<Self, TlsFailure> {
        Self::new(UnbufferedServerConnection::new(config).map(Side::Server))
    }

    /// Whether plain bytes can not be sent yet.
    #[must_use]
    pub fn is_handshaking(&self) -> bool {
        self.common().is_handshaking()
    }

    /// Whether the other end has said that it sends no more.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Reads all whole records of `incoming`, hands their content to `plain`, and adds what TLS itself has to send to
    /// `outgoing`. Returns how many bytes are used up. The rest has to be at the front of `incoming` in the next call.
    ///
    /// # Errors
    /// The session is over. `outgoing` may have an alert that says so to the other end.
    pub fn receive(
        &mut self,
        incoming: &mut [u8],
        plain: &mut dyn FnMut(&[u8]),
        outgoing: &mut Vec<u8>,
    ) -> Result<usize, TlsFailure> {
        if let Some(first) = incoming.first()
            && std::mem::take(&mut self.is_new)
        {
            self.check_greeting(*first)?;
        }
        let done = self.run(incoming, &mut Sinks { plain, outgoing }, &mut Wish::Nothing);
        done.map(|(used, _)| used)
    }

    /// Encrypts `plain` to the front of `wire`, which has room for [`encrypted_bytes`], and returns how many bytes that are.
    /// `rest` is what [`Session::receive`] has left.
    ///
    /// # Errors
    /// The handshake is not over, or the keys are used up.
    pub fn encrypt(
        &mut self,
        rest: &mut [u8],
        plain: &[u8],
        wire: &mut [u8],
    ) -> Result<usize, TlsFailure> {
        self.write(rest, Wish::Encrypt(plain, wire))
    }

    /// Like [`Session::encrypt`], for the record that ends a session.
    ///
    /// # Errors
    /// As there.
    pub fn close(&mut self, rest: &mut [u8], wire: &mut [u8]) -> Result<usize, TlsFailure> {
        self.write(rest, Wish::Close(wire))
    }

    pub(super) fn certificate_of_peer(&self) -> Option<&CertificateDer<'static>> {
        self.common().peer_certificates()?.first()
    }

    fn new(side: Result<Side, Error>) -> Result<Self, TlsFailure> {
        Ok(Self {
            side: side.map_err(|error| TlsFailure::from(&error))?,
            is_new: true,
            has_ended: false,
        })
    }

    fn common(&self) -> &CommonState {
        match &self.side {
            Side::Server(side) => side,
            Side::Client(side) => side,
        }
    }

    /// TLS begins with a handshake record, or answers with an alert.
    fn check_greeting(&self, first: u8) -> Result<(), TlsFailure> {
        let cause = match (first, &self.side) {
            (21 | 22, _) => return Ok(()),
            (_, Side::Client(_)) => "the other end answers in plain text: its listener is not SSL",
            (b'A'..=b'Z', Side::Server(_)) => {
                "it spoke HTTP in plain text, and this port speaks TLS"
            }
            (_, Side::Server(_)) => {
                "it spoke plain text, and this port speaks TLS; Kafka clients need security.protocol=SSL or SASL_SSL"
            }
        };
        Err(TlsFailure::new(cause, ""))
    }

    fn write(&mut self, rest: &mut [u8], mut wish: Wish<'_>) -> Result<usize, TlsFailure> {
        let mut outgoing = Vec::new();
        let sinks = &mut Sinks {
            plain: &mut |_| {},
            outgoing: &mut outgoing,
        };
        match self.run(rest, sinks, &mut wish)? {
            // `receive` has read all that could be read, and has taken all that was to be sent.
            (0, written @ 1..) if outgoing.is_empty() => Ok(written),
            _ => Err(TlsFailure::new("the session can not send", "")),
        }
    }

    /// Returns the bytes of `incoming` that are used up, and those that were written for the wish.
    fn run(
        &mut self,
        incoming: &mut [u8],
        sinks: &mut Sinks<'_>,
        wish: &mut Wish<'_>,
    ) -> Result<(usize, usize), TlsFailure> {
        let mut used = 0;
        loop {
            match self.step(incoming, &mut used, sinks, wish) {
                Ok(Step::Again) => {}
                Ok(Step::Ended) => self.has_ended = true,
                Ok(Step::Rest(written)) => return Ok((used, written)),
                Err(error) => {
                    while self.common().wants_write()
                        && let Ok(Step::Again) = self.step(incoming, &mut used, sinks, wish)
                    {
                    }
                    return Err(TlsFailure::from(&error));
                }
            }
        }
    }

    fn step(
        &mut self,
        incoming: &mut [u8],
        used: &mut usize,
        sinks: &mut Sinks<'_>,
        wish: &mut Wish<'_>,
    ) -> Result<Step, Error> {
        let rest = incoming.get_mut(*used..).unwrap_or_default();
        match &mut self.side {
            Side::Server(side) => follow(side.process_tls_records(rest), used, sinks, wish),
            Side::Client(side) => follow(side.process_tls_records(rest), used, sinks, wish),
        }
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

fn follow<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    used: &mut usize,
    sinks: &mut Sinks<'_>,
    wish: &mut Wish<'_>,
) -> Result<Step, Error> {
    *used += status.discard;
    match status.state? {
        ConnectionState::ReadTraffic(mut traffic) => {
            while let Some(record) = traffic.next_record() {
                let record = record?;
                *used += record.discard;
                (sinks.plain)(record.payload);
            }
        }
        ConnectionState::EncodeTlsData(data) => encode(data, sinks.outgoing)?,
        ConnectionState::TransmitTlsData(data) => data.done(),
        ConnectionState::PeerClosed => return Ok(Step::Ended),
        ConnectionState::WriteTraffic(mut traffic) => {
            let written = match wish {
                Wish::Nothing => Ok(0),
                Wish::Encrypt(plain, wire) => traffic.encrypt(plain, wire),
                Wish::Close(wire) => traffic.queue_close_notify(wire),
            };
            return written
                .map(Step::Rest)
                .map_err(|error| Error::General(error.to_string()));
        }
        ConnectionState::BlockedHandshake | ConnectionState::Closed => return Ok(Step::Rest(0)),
        ConnectionState::ReadEarlyData(_) | _ => return Err(Error::HandshakeNotComplete),
    }
    Ok(Step::Again)
}

fn encode<Data>(mut data: EncodeTlsData<'_, Data>, outgoing: &mut Vec<u8>) -> Result<(), Error> {
    let start = outgoing.len();
    if let Err(EncodeError::InsufficientSize(needed)) = data.encode(&mut []) {
        outgoing.resize(start + needed.required_size, 0);
        let encoded = data.encode(&mut outgoing[start..]);
        encoded.map_err(|error| Error::General(error.to_string()))?;
    }
    Ok(())
}
