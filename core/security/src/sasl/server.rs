//! The server's side of one login.

use chronik_model::Principal;

use super::scram::server::{Challenged, First};
use super::{
    Entropy, Fingerprint, JwtRules, KeySet, Mechanism, PlainUsers, Refusal, ScramCredential,
    ScramHash, TokenKey, oauth, plain,
};
use crate::groups::Groups;

/// Most characters of a claimed name that are kept for the log.
const MAX_CLAIMED_CHARS: usize = 128;

/// Everything that a login is checked against.
#[derive(Debug, Clone, Copy)]
pub struct Checks<'a> {
    /// The users of PLAIN.
    pub plain: &'a PlainUsers,
    /// The users of SCRAM, and the delegation tokens.
    pub accounts: &'a dyn Accounts,
    /// `None` where delegation tokens are off.
    pub token_key: Option<&'a TokenKey>,
    /// What bearer tokens must say.
    pub jwt: &'a JwtRules,
    /// Who must have signed them.
    pub keys: &'a KeySet,
    /// Milliseconds since the epoch.
    pub now_ms: i64,
}

/// The stored credentials of SCRAM.
pub trait Accounts: std::fmt::Debug {
    /// The credential of a user.
    fn user(&self, hash: ScramHash, name: &str) -> Option<&ScramCredential>;

    /// A delegation token by its id.
    fn token(&self, hash: ScramHash, id: &str) -> Option<TokenAccount<'_>>;

    /// Makes the salts of names that do not exist. It is secret, and the same on every node and after every start.
    fn decoy_key(&self) -> &[u8];

    /// The iterations of some user: names that do not exist get them too.
    fn usual_iterations(&self, hash: ScramHash) -> Option<u32>;
}

/// What a login needs of a delegation token.
#[derive(Debug, Clone, Copy)]
pub struct TokenAccount<'a> {
    /// Whom it stands for.
    pub owner: &'a Principal,
    /// Of its HMAC.
    pub fingerprint: Fingerprint,
    /// For the mechanism that was asked for.
    pub credential: &'a ScramCredential,
    /// Milliseconds since the epoch.
    pub expiry_ms: i64,
}

/// Who has logged in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admitted {
    /// The user, or the owner of the delegation token.
    pub principal: Principal,
    /// Its groups.
    pub groups: Groups,
    /// Whether it was a delegation token.
    pub is_token: bool,
    /// When its token ends, in milliseconds since the epoch. Passwords do not end.
    pub until_ms: Option<i64>,
}

/// What follows from a message of the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Send this, and wait for the next message.
    Challenge(Vec<u8>),
    /// The same, but the login has failed already: the next message only fetches the error.
    Doomed(Vec<u8>, Refusal),
    /// Send this; the client is logged in.
    Done(Vec<u8>, Admitted),
}

/// One SASL login, at the server.
#[derive(Debug)]
pub struct ServerLogin {
    mechanism: Mechanism,
    state: State,
    claimed: Option<String>,
}

#[derive(Debug)]
enum State {
    Start,
    Challenged(Box<Challenged>),
    /// Every further message gets this refusal.
    Over(Refusal),
}

impl ServerLogin {
    /// Before the client's first message.
    #[must_use]
    pub const fn new(mechanism: Mechanism) -> Self {
        Self {
            mechanism,
            state: State::Start,
            claimed: None,
        }
    }

    /// The mechanism that the client has chosen.
    #[must_use]
    pub const fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// The beginning of the name that the client has given, for the log. Nothing has proved it.
    #[must_use]
    pub fn claimed(&self) -> Option<&str> {
        self.claimed.as_deref()
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// Why the login has failed. No later message makes it succeed.
    pub fn step(
        &mut self,
        message: &[u8],
        checks: &Checks<'_>,
        entropy: &mut Entropy,
    ) -> Result<Step, Refusal> {
        let over = State::Over(Refusal::Malformed("authentication is over"));
        let message = str::from_utf8(message).or(Err(Refusal::Malformed("it is not UTF-8")));
        match (std::mem::replace(&mut self.state, over), self.mechanism) {
            (State::Over(refusal), _) => Err(refusal),
            (State::Challenged(scram), _) => {
                let (last, admitted) = scram.finish(message?, checks)?;
                Ok(Step::Done(last, admitted))
            }
            (State::Start, Mechanism::Plain) => {
                let message = plain::Message::parse(message?)?;
                self.claim(message.user);
                checks.plain.check(&message)?;
                Ok(done(message.user, Groups::None, None))
            }
            (State::Start, Mechanism::Scram(hash)) => {
                let first = First::parse(message?)?;
                self.claim(&first.name);
                let scram = first.challenge(hash, checks, &entropy.draw());
                let challenge = scram.challenge.clone().into();
                self.state = State::Challenged(Box::new(scram));
                Ok(Step::Challenge(challenge))
            }
            (State::Start, Mechanism::OAuthBearer) => self.bearer(message?, checks),
        }
    }

    fn bearer(&mut self, message: &str, checks: &Checks<'_>) -> Result<Step, Refusal> {
        let (identity, token) = oauth::parse(message)?;
        match checks.jwt.check(token, checks.keys, checks.now_ms) {
            Ok((name, groups, until_ms)) => {
                self.claim(&name);
                if identity.is_some_and(|identity| identity != name) {
                    return Err(Refusal::OtherIdentity);
                }
                Ok(done(&name, groups, Some(until_ms)))
            }
            Err(error) => {
                let refusal = Refusal::Jwt(error);
                self.state = State::Over(refusal);
                Ok(Step::Doomed(oauth::INVALID_TOKEN.into(), refusal))
            }
        }
    }

    fn claim(&mut self, name: &str) {
        self.claimed = Some(name.chars().take(MAX_CLAIMED_CHARS).collect());
    }
}

fn done(name: &str, groups: Groups, until_ms: Option<i64>) -> Step {
    let admitted = Admitted {
        principal: Principal::user(name),
        groups,
        is_token: false,
        until_ms,
    };
    Step::Done(Vec::new(), admitted)
}
