//! The client's side of one login.

use std::collections::BTreeMap;

use super::scram::client::{Greeted, Password, verify};
use super::{LoginModule, Mechanism, ScramHash, Secret, oauth, plain};

/// Most characters of a server's words in an error.
const MAX_QUOTED_CHARS: usize = 200;

/// A mechanism, and what a client logs in with. One value serves any number of logins.
#[derive(Debug, Clone)]
pub struct Credentials(Kind);

#[derive(Debug, Clone)]
enum Kind {
    Plain(String, Secret),
    Scram {
        hash: ScramHash,
        name: String,
        password: Password,
        is_token: bool,
    },
    Bearer(Secret, BTreeMap<String, String>),
}

/// Why a client can not log in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientLoginError {
    /// The login module lacks this option.
    #[error("the login module needs the option {0}")]
    MissingOption(&'static str),
    /// OAUTHBEARER was given a password.
    #[error("OAUTHBEARER authenticates with a token, not with a password")]
    NeedsToken,
    /// The server's message can not be read.
    #[error("the server's answer is no message of this mechanism")]
    Malformed,
    /// The server's nonce or signature is wrong.
    #[error("the server has not proved that it knows the password")]
    Impostor,
    /// The server wants the password salted too weakly, or for too long.
    #[error("the server asks for {0} iterations, which is too few or too many")]
    Iterations(u32),
    /// The server has refused in a message of the mechanism.
    #[error("the server refuses authentication: {0}")]
    Refused(String),
}

impl ClientLoginError {
    pub(super) fn refused(words: &str) -> Self {
        let words = words.chars().filter(|c| !c.is_control());
        Self::Refused(words.take(MAX_QUOTED_CHARS).collect())
    }
}

impl Credentials {
    /// The user, if these are the name and password of SCRAM.
    #[must_use]
    pub fn scram_user(&self) -> Option<&str> {
        match &self.0 {
            Kind::Scram { name, is_token, .. } => (!is_token).then_some(name),
            Kind::Plain(..) | Kind::Bearer(..) => None,
        }
    }

    /// For PLAIN or SCRAM.
    ///
    /// # Errors
    /// The mechanism is OAUTHBEARER.
    pub fn password(
        mechanism: Mechanism,
        user: &str,
        password: &str,
    ) -> Result<Self, ClientLoginError> {
        Self::of(mechanism, user, password, false)
    }

    /// For PLAIN or SCRAM, from the options `username`, `password` and `tokenauth`.
    ///
    /// # Errors
    /// An option is missing, or the mechanism is OAUTHBEARER.
    pub fn of_module(mechanism: Mechanism, module: &LoginModule) -> Result<Self, ClientLoginError> {
        let option = |name| {
            module
                .option(name)
                .ok_or(ClientLoginError::MissingOption(name))
        };
        let is_token = option("tokenauth").is_ok_and(|it| it.eq_ignore_ascii_case("true"));
        Self::of(
            mechanism,
            option("username")?,
            option("password")?,
            is_token,
        )
    }

    /// For OAUTHBEARER, with extensions (KIP-342).
    #[must_use]
    pub fn bearer(token: &str, extensions: BTreeMap<String, String>) -> Self {
        Self(Kind::Bearer(Secret::new(token), extensions))
    }

    /// What SaslHandshake names.
    #[must_use]
    pub const fn mechanism(&self) -> Mechanism {
        match &self.0 {
            Kind::Plain(..) => Mechanism::Plain,
            Kind::Scram { hash, .. } => Mechanism::Scram(*hash),
            Kind::Bearer(..) => Mechanism::OAuthBearer,
        }
    }

    /// The name that logs in, unless it is in a bearer token.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        match &self.0 {
            Kind::Plain(name, _) | Kind::Scram { name, .. } => Some(name),
            Kind::Bearer(..) => None,
        }
    }

    fn of(
        mechanism: Mechanism,
        user: &str,
        password: &str,
        is_token: bool,
    ) -> Result<Self, ClientLoginError> {
        let (name, password) = (user.to_owned(), Secret::new(password));
        match mechanism {
            Mechanism::Plain => Ok(Self(Kind::Plain(name, password))),
            Mechanism::Scram(hash) => Ok(Self(Kind::Scram {
                hash,
                name,
                password: Password::new(password),
                is_token,
            })),
            Mechanism::OAuthBearer => Err(ClientLoginError::NeedsToken),
        }
    }
}

/// One SASL login, at the client.
#[derive(Debug)]
pub struct ClientLogin(State);

#[derive(Debug)]
enum State {
    /// An empty answer means yes.
    Told,
    Greeted(Greeted),
    /// With the signature that the server must show.
    Proved(Secret),
    Over,
}

impl ClientLogin {
    /// A login, and its first message. `random` comes from the operating system.
    #[must_use]
    pub fn begin(credentials: &Credentials, random: [u8; 32]) -> (Self, Vec<u8>) {
        match &credentials.0 {
            Kind::Plain(user, password) => (Self(State::Told), plain::message(user, password)),
            Kind::Bearer(token, extensions) => {
                (Self(State::Told), oauth::message(token, extensions))
            }
            Kind::Scram {
                hash,
                name,
                password,
                is_token,
            } => {
                let scram = Greeted::new(*hash, (name, password.clone()), *is_token, &random);
                let message = scram.message();
                (Self(State::Greeted(scram)), message)
            }
        }
    }

    /// Takes the bytes of an answer without an error code. Returns the next message, or `None` when logged in.
    ///
    /// # Errors
    /// Why the login has failed. The connection is of no use then.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, ClientLoginError> {
        let state = std::mem::replace(&mut self.0, State::Over);
        let answer = str::from_utf8(answer).or(Err(ClientLoginError::Malformed))?;
        match state {
            State::Told if answer.is_empty() => Ok(None),
            State::Told => Err(ClientLoginError::refused(answer)),
            State::Greeted(scram) => {
                let (message, expected) = scram.prove(answer)?;
                self.0 = State::Proved(expected);
                Ok(Some(message))
            }
            State::Proved(expected) => verify(&expected, answer).map(|()| None),
            State::Over => Err(ClientLoginError::Malformed),
        }
    }
}
