//! The requests of one login by SASL, without a socket. The same requests renew a session (KIP-368).

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use chronik_model::ErrorCode;
use chronik_protocol::messages::{
    SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse, StrBytes,
};
use chronik_security::sasl::{ClientLogin, Credentials};

use super::{Login, protocol_name};
use crate::connection::{decode_answer, encode_request};
use crate::output::plain;

/// Of both requests: the first in which SaslAuthenticate tells how long the session lasts.
const VERSION: i16 = 1;
/// Java's client also keeps its highest numbers for a login.
const CORRELATION_ID: i32 = i32::MAX;

/// One SASL login as Kafka's requests. An error is a sentence that says why the login has failed, and what to do.
#[derive(Debug)]
pub struct SaslExchange {
    login: Login,
    credentials: Credentials,
    /// Set once the broker has agreed to the mechanism.
    mechanism: Option<ClientLogin>,
    /// When the newest request was made.
    asked: Instant,
}

/// What follows an answer.
#[derive(Debug)]
pub enum SaslStep {
    /// This frame is to be sent, and its answer to be handed in.
    Send(BytesMut),
    /// The client is logged in. If its session ends, it logs in again at this time, before its next request.
    Done(Option<Instant>),
}

impl SaslExchange {
    /// The exchange and its first frame; `None` without SASL.
    ///
    /// # Errors
    /// There is no token to be had.
    pub fn begin(login: &Login) -> Result<Option<(Self, BytesMut)>, String> {
        let Some(credentials) = login.credentials()? else {
            return Ok(None);
        };
        let name = StrBytes::from_static_str(credentials.mechanism().name());
        let request = SaslHandshakeRequest::default().with_mechanism(name);
        let frame = encode_request(&request, VERSION, CORRELATION_ID, login.client_id());
        let exchange = Self {
            login: login.clone(),
            credentials,
            mechanism: None,
            asked: Instant::now(),
        };
        Ok(Some((exchange, frame.map_err(|error| error.to_string())?)))
    }

    /// Whether a frame without its length prefix answers a request of a login.
    #[must_use]
    pub fn is_answer(frame: &[u8]) -> bool {
        frame.starts_with(&CORRELATION_ID.to_be_bytes())
    }

    /// Takes an answer without its length prefix.
    ///
    /// # Errors
    /// The broker refuses, or makes no sense.
    pub fn step(&mut self, answer: Bytes) -> Result<SaslStep, String> {
        let malformed = |why| format!("its authentication response is malformed: {why}");
        let Some(mechanism) = &mut self.mechanism else {
            let answer = decode_answer::<SaslHandshakeRequest>(answer, VERSION);
            self.check_handshake(&answer.map_err(malformed)?)?;
            let mut random = [0; 32];
            getrandom::fill(&mut random).map_err(|error| format!("no random bytes: {error}"))?;
            let (mechanism, message) = ClientLogin::begin(&self.credentials, random);
            self.mechanism = Some(mechanism);
            return self.send(message);
        };
        let answer =
            decode_answer::<SaslAuthenticateRequest>(answer, VERSION).map_err(malformed)?;
        if answer.error_code != ErrorCode::None.code() {
            let words = answer.error_message.as_deref().unwrap_or("it refuses");
            return Err(self.refusal(&plain(words)));
        }
        match mechanism.step(&answer.auth_bytes) {
            Ok(Some(message)) => self.send(message),
            Ok(None) => {
                let lifetime = u64::try_from(answer.session_lifetime_ms).unwrap_or(0);
                let usable = Duration::from_millis(lifetime / 4 * 3);
                let renewal = self.asked.checked_add(usable).filter(|_| lifetime > 0);
                Ok(SaslStep::Done(renewal))
            }
            Err(error) => Err(self.refusal(&error.to_string())),
        }
    }

    fn send(&mut self, message: Vec<u8>) -> Result<SaslStep, String> {
        self.asked = Instant::now();
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let frame = encode_request(&request, VERSION, CORRELATION_ID, self.login.client_id());
        frame.map(SaslStep::Send).map_err(|error| error.to_string())
    }

    fn check_handshake(&self, answer: &SaslHandshakeResponse) -> Result<(), String> {
        if answer.error_code == ErrorCode::None.code() {
            Ok(())
        } else if let Some(offered) = Self::offered(answer) {
            Err(format!(
                "it does not offer {}: set sasl.mechanism to one of {offered}",
                self.credentials.mechanism()
            ))
        } else {
            let protocol = protocol_name(self.login.tls().is_some(), false);
            Err(format!(
                "this port has no SASL: set security.protocol={protocol}, or use the broker's SASL port"
            ))
        }
    }

    /// The mechanisms of a listener that has refused one.
    pub(crate) fn offered(answer: &SaslHandshakeResponse) -> Option<String> {
        let names: Vec<&str> = answer.mechanisms.iter().map(StrBytes::as_str).collect();
        let has_sasl = answer.error_code == ErrorCode::UnsupportedSaslMechanism.code();
        has_sasl.then(|| plain(&names.join(", ")).to_string())
    }

    fn refusal(&self, words: &str) -> String {
        let (words, mechanism) = (words.trim_end_matches('.'), self.credentials.mechanism());
        match self.credentials.user() {
            Some(user) => format!(
                "{words}. Check the password of {user} in --command-config, and that the user exists for {mechanism}"
            ),
            None => format!(
                "{words}. Check the token's issuer, audience and expiry; the broker's log has the cause"
            ),
        }
    }
}
