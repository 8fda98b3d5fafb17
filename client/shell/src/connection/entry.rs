//! The way into a broker: TLS, versions, login; and what it means when a broker hangs up on the way.

use std::io::{self, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use chronik_client_core::ApiFacts;
use chronik_client_core::BrokerAddress;
use chronik_protocol::api::Api;
use chronik_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest, StrBytes};

use super::{Connection, describe, is_timeout, read_frame};
use crate::error::{ClientError, ClientResult};
use crate::login::{Login, SaslExchange, SaslStep, Tls, explain, failure_of, protocol_name};
use crate::stream::Stream;
use crate::system;

/// To find out whether a port wants a login may take this long.
const PROBE_TIME: Duration = Duration::from_secs(2);

/// A connection that is logged in, for a client with an event loop of its own.
#[derive(Debug)]
pub struct Opened {
    /// The socket. It blocks.
    pub socket: TcpStream,
    /// Its session of TLS.
    pub tls: Option<Tls>,
    /// When it has to log in again.
    pub renewal: Option<Instant>,
}

impl Connection {
    /// Connects, asks for the broker's versions and logs in, each within `timeout`.
    ///
    /// # Errors
    /// [`ClientError::Connect`] when there is no connection; [`ClientError::Login`]; as [`Self::call`] afterwards.
    pub fn open(address: &BrokerAddress, login: &Login, timeout: Duration) -> ClientResult<Self> {
        let unconnected = |reason| ClientError::Connect {
            address: address.clone(),
            reason,
        };
        let stream =
            Stream::open(address, login, timeout).map_err(|it| unconnected(describe(&it)))?;
        let mut connection = Self::over(address, login, stream);
        if let Err(error) = connection.stream.encrypt(login, &address.host) {
            let protocol = protocol_name(false, login.has_sasl());
            return Err(match failure_of(&error) {
                Some(failure) => connection.refused(explain(failure)),
                None if is_timeout(&error) => unconnected("timed out in the TLS handshake".into()),
                None => unconnected(format!(
                    "{} in the TLS handshake (a port without TLS needs security.protocol={protocol})",
                    describe(&error)
                )),
            });
        }
        let hint = match (login.tls(), login.has_sasl()) {
            (Some(_), _) => "",
            (None, false) => {
                " (a port with TLS needs security.protocol=SSL or SASL_SSL in --command-config)"
            }
            (None, true) => " (a port with TLS needs security.protocol=SASL_SSL)",
        };
        // A connection that is lost by now is as good as none: nothing was asked yet.
        let as_none = |error, hint| {
            let ClientError::Lost { reason, .. } = error else {
                return error;
            };
            unconnected(format!("{reason}{hint}"))
        };
        (connection.learn_versions(timeout)).map_err(|error| as_none(error, hint))?;
        (connection.log_in(timeout)).map_err(|error| as_none(error, " during authentication"))?;
        Ok(connection)
    }

    /// Hands the socket over.
    #[must_use]
    pub fn into_opened(self) -> Opened {
        let (socket, tls) = self.stream.into_parts();
        Opened {
            socket,
            tls,
            renewal: self.renewal,
        }
    }

    /// Waits for as long as a quota asks for, and logs in again if the session is about to end.
    pub(super) fn get_ready(&mut self, timeout: Duration) -> ClientResult<()> {
        if let Some(until) = self.throttled.take() {
            system::sleep(until.saturating_duration_since(system::now()));
        }
        if self.renewal.is_some_and(|at| at <= system::now()) {
            self.log_in(timeout)?;
        }
        Ok(())
    }

    /// A broker with SASL tells its versions to everybody, and hangs up at the next request. Another connection asks it why.
    pub(super) fn lacks_login(&self) -> Option<ClientError> {
        self.version_of::<SaslHandshakeRequest>().ok()?;
        let mut probe = Self::open(&self.address, &self.login, PROBE_TIME).ok()?;
        probe.is_served = true;
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::default());
        let offered = SaslExchange::offered(&probe.call(&request, PROBE_TIME).ok()?)?;
        let protocol = protocol_name(self.login.tls().is_some(), true);
        Some(self.refused(format!(
            "it requires authentication: give --command-config a file with security.protocol={protocol}, a sasl.mechanism of {offered}, and sasl.jaas.config"
        )))
    }

    /// The error, if TLS is what has failed.
    pub(super) fn failure_of_tls(&self, error: &io::Error) -> Option<ClientError> {
        if error.get_ref().is_some_and(|inner| inner.is::<SpeaksTls>()) {
            let protocol = if self.login.has_sasl() {
                "SASL_SSL"
            } else {
                "SSL or SASL_SSL"
            };
            return Some(self.refused(format!(
                "{error}: give --command-config a file with security.protocol={protocol}"
            )));
        }
        failure_of(error).map(|failure| self.refused(explain(failure)))
    }

    fn log_in(&mut self, timeout: Duration) -> ClientResult<()> {
        let begun = SaslExchange::begin(&self.login).map_err(|why| self.refused(why))?;
        let Some((mut exchange, mut frame)) = begun else {
            return Ok(());
        };
        self.is_served = true;
        let api = ApiFacts::of::<SaslAuthenticateRequest>(SaslAuthenticateRequest::VERSIONS);
        let deadline = system::now() + timeout;
        loop {
            let stream = self.stream.until(deadline);
            let answer = stream.write_all(&frame).and_then(|()| read_frame(stream));
            let answer = answer.map_err(|it| self.broken(api, &it, timeout))?;
            match exchange.step(answer).map_err(|why| self.refused(why))? {
                SaslStep::Send(next) => frame = next,
                SaslStep::Done(renewal) => {
                    self.renewal = renewal;
                    return Ok(());
                }
            }
        }
    }

    fn refused(&self, why: String) -> ClientError {
        let address = self.address.clone();
        ClientError::Login { address, why }
    }
}

/// The answer to plain text is an alert of TLS.
#[derive(Debug, thiserror::Error)]
#[error("this port speaks TLS")]
pub(super) struct SpeaksTls;
