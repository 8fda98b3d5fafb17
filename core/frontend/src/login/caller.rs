//! The login of a node on a connection that it has opened, and its repetition before the session ends (KIP-368).

use bytes::Bytes;
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::{Reader, WireError};
use chronik_security::sasl::{ClientLogin, Credentials, Entropy};

use super::frames::{self, AUTHENTICATE, HANDSHAKE};

/// The SASL client of a connection that this node has opened. While a login is under way, nothing else may be sent.
#[derive(Debug)]
pub struct Caller {
    credentials: Credentials,
    entropy: Entropy,
    /// Random: a tunnel carries the ids that a client has chosen.
    correlation_id: i32,
    state: State,
    /// Until then the other node has not shown who it is, as it does with SCRAM.
    has_logged_in: bool,
}

/// What follows from a frame of the other node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallerStep {
    /// It answers something else.
    Other,
    /// Send this frame.
    Send(Bytes),
    /// Other frames may be sent again.
    LoggedIn,
}

#[derive(Debug)]
enum State {
    /// No login is under way, and the next one is due at this time.
    Until(Mono),
    ShakingHands,
    Proving(ClientLogin),
}

impl Caller {
    /// Its first login is due. `seed` comes from the operating system.
    #[must_use]
    pub fn new(credentials: Credentials, seed: [u8; 32]) -> Self {
        let mut entropy = Entropy::new(seed);
        let [a, b, c, d, ..] = entropy.draw();
        Self {
            credentials,
            entropy,
            correlation_id: i32::from_be_bytes([a | 0x80, b, c, d]),
            state: State::Until(Mono(0)),
            has_logged_in: false,
        }
    }

    /// Begins a login if one is due, and returns its first frame.
    pub fn begin(&mut self, now: Mono) -> Option<Bytes> {
        if !matches!(self.state, State::Until(due) if due <= now) {
            return None;
        }
        self.state = State::ShakingHands;
        let name = self.credentials.mechanism().name();
        let header = (HANDSHAKE, self.correlation_id);
        Some(frames::request(header, |body| body.string(name)))
    }

    /// Whether a login is under way.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        !matches!(self.state, State::Until(_))
    }

    /// Takes a frame without its length prefix.
    ///
    /// # Errors
    /// Why the login has failed, for the log.
    pub fn take(&mut self, now: Mono, frame: &Bytes) -> Result<CallerStep, String> {
        if !self.is_busy() || !frame.starts_with(&self.correlation_id.to_be_bytes()) {
            let early = || "it has sent something else before the end of authentication".to_owned();
            return self
                .has_logged_in
                .then_some(CallerStep::Other)
                .ok_or_else(early);
        }
        let malformed =
            |error: WireError| format!("an authentication response is malformed: {error}");
        let mut reader = Reader::new(frame, false);
        let code = reader.i32().and_then(|_| reader.i16()).map_err(malformed)?;
        if code != 0 {
            return Err(self.refusal(code));
        }
        let message = if let State::Proving(login) = &mut self.state {
            let (bytes, lifetime_ms) = read_answer(&mut reader).map_err(malformed)?;
            let Some(message) = login.step(&bytes).map_err(|error| error.to_string())? else {
                let renewal = (lifetime_ms > 0).then(|| now.plus_ms(lifetime_ms / 4 * 3));
                self.state = State::Until(renewal.unwrap_or(Mono::MAX));
                self.has_logged_in = true;
                return Ok(CallerStep::LoggedIn);
            };
            message
        } else {
            let (login, message) = ClientLogin::begin(&self.credentials, self.entropy.draw());
            self.state = State::Proving(login);
            message
        };
        let header = (AUTHENTICATE, self.correlation_id);
        let frame = frames::request(header, |body| body.bytes(&message));
        Ok(CallerStep::Send(frame))
    }

    fn refusal(&self, code: i16) -> String {
        let code = ErrorCode::from_code(code).map_or("an unknown error", ErrorCode::name);
        let (mechanism, user) = (self.credentials.mechanism(), self.credentials.user());
        format!(
            "it refuses to authenticate {} by {mechanism} with {code}: compare the SASL settings of both nodes",
            user.unwrap_or("this node")
        )
    }
}

fn read_answer(reader: &mut Reader<'_>) -> Result<(Bytes, i64), WireError> {
    reader.nullable_string()?;
    Ok((reader.bytes()?, reader.i64()?))
}

#[cfg(test)]
mod tests {
    use chronik_security::sasl::Mechanism;

    use super::*;

    #[test]
    fn other_answers_pass_only_after_the_first_login() {
        let credentials = Credentials::password(Mechanism::Plain, "node", "password").unwrap();
        let (mut caller, other) = (
            Caller::new(credentials, [1; 32]),
            Bytes::from_static(&[0; 8]),
        );
        let id = caller.correlation_id;
        let answer = frames::SaslAnswer {
            lifetime_ms: 4,
            ..frames::SaslAnswer::default()
        };
        caller.take(Mono(0), &other).unwrap_err();
        caller.begin(Mono(0)).unwrap();
        for reply in [
            frames::handshake_reply(id, ErrorCode::None, &[]),
            frames::authenticate_reply((id, 1), answer),
        ] {
            caller.take(Mono(0), &other).unwrap_err();
            caller.take(Mono(0), &reply.slice(4..)).unwrap();
        }
        let later = Mono(0).plus_ms(4);
        caller.begin(later).unwrap();
        assert_eq!(caller.take(later, &other), Ok(CallerStep::Other));
    }
}
