//! The TLS of one connection, for sockets that block and for those that do not.

use std::io::{self, Read};
use std::sync::Arc;

use chronik_tls::{RECORD_BYTES, Session, TlsFailure, encrypted_bytes};
use rustls::ClientConfig;

/// Least room for [`Tls::receive`]: the largest message of a handshake, and as much again.
pub const TLS_SCRATCH_BYTES: usize = 128 << 10;

/// The client's side of one TLS session. A failure of TLS is an [`io::Error`] around a [`TlsFailure`].
#[derive(Debug)]
pub struct Tls {
    session: Session,
    /// The beginning of a record.
    rest: Vec<u8>,
}

impl Tls {
    /// The session with `host`. Its greeting is added to `wire`.
    pub(crate) fn begin(
        config: Arc<ClientConfig>,
        host: &str,
        wire: &mut Vec<u8>,
    ) -> io::Result<Self> {
        let mut session = Session::client(config, host).map_err(io::Error::other)?;
        session
            .receive(&mut [], &mut |_| {}, wire)
            .map_err(io::Error::other)?;
        let rest = Vec::new();
        Ok(Self { session, rest })
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.session.is_handshaking()
    }

    /// Adds the records of `plain` to `wire`.
    ///
    /// # Errors
    /// The session is over.
    pub fn encrypt(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> io::Result<()> {
        for part in plain.chunks(RECORD_BYTES) {
            let start = wire.len();
            wire.resize(start + encrypted_bytes(part.len()), 0);
            let written = self
                .session
                .encrypt(&mut self.rest, part, &mut wire[start..]);
            wire.truncate(start + written.as_ref().map_or(0, |written| *written));
            written.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Reads once from `socket` into `scratch`, hands the content of whole records to `plain`, and adds to `wire` what TLS
    /// itself has to send. Returns whether the read filled its room, so that the socket may have more.
    ///
    /// # Errors
    /// Those of the socket; [`io::ErrorKind::UnexpectedEof`] at its end; a failure of the session.
    pub fn receive(
        &mut self,
        socket: &mut impl Read,
        scratch: &mut [u8],
        plain: &mut dyn FnMut(&[u8]),
        wire: &mut Vec<u8>,
    ) -> io::Result<bool> {
        assert!(
            scratch.len() >= TLS_SCRATCH_BYTES,
            "a handshake would not fit"
        );
        let kept = self.rest.len();
        let read = match socket.read(&mut scratch[kept..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => read,
        };
        scratch[..kept].copy_from_slice(&self.rest);
        let is_full = kept + read == scratch.len();
        let incoming = &mut scratch[..kept + read];
        let used = self.session.receive(incoming, plain, wire);
        self.rest.clear();
        self.rest
            .extend_from_slice(&incoming[used.map_err(io::Error::other)?..]);
        Ok(is_full)
    }
}

/// The failure of TLS in an error, if it is one.
pub(crate) fn failure_of(error: &io::Error) -> Option<&TlsFailure> {
    error.get_ref()?.downcast_ref()
}

/// A failure with what a client can do about it.
pub(crate) fn explain(failure: &TlsFailure) -> String {
    let advice = if failure.cause == TlsFailure::WRONG_HOST {
        "Connect by a name that the certificate has, or fix advertised.listeners or the certificate"
    } else {
        "Check security.protocol and the ssl.* keys of --command-config"
    };
    format!("{failure}. {advice}")
}
