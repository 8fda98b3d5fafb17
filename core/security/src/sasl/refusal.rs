//! Why a login fails.

use super::{JwtError, Mechanism};

/// Why a server refuses a login. The text is for its log, and has nothing in it that the client has sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The bytes are no message of the mechanism.
    #[error("the message is malformed: {0}")]
    Malformed(&'static str),
    /// Nobody has this name.
    #[error("there is no such user for this mechanism")]
    UnknownUser,
    /// The password or its proof is wrong.
    #[error("the password is wrong")]
    WrongPassword,
    /// The client wants to act as somebody else.
    #[error("the authorization id is not the name that authenticates")]
    OtherIdentity,
    /// The last message of SCRAM belongs to another login.
    #[error("the nonce is not the one of this authentication")]
    WrongNonce,
    /// No delegation token has this id.
    #[error("there is no such delegation token, or delegation.token.secret.key is another one")]
    UnknownToken,
    /// The delegation token was not renewed in time.
    #[error("the delegation token has expired")]
    ExpiredToken,
    /// The bearer token is not accepted.
    #[error("{0}")]
    Jwt(JwtError),
}

impl Refusal {
    /// What the client is told. It does not learn whether a user exists. Kafka's words are kept where tools look for them.
    #[must_use]
    pub fn for_client(self, mechanism: Mechanism) -> String {
        match (self, mechanism) {
            (Self::Jwt(_), _) => super::oauth::INVALID_TOKEN.to_owned(),
            (Self::Malformed(_) | Self::OtherIdentity, _) => {
                format!("Authentication failed: {self}")
            }
            (_, Mechanism::Plain) => {
                "Authentication failed: Invalid username or password".to_owned()
            }
            (_, Mechanism::Scram(_) | Mechanism::OAuthBearer) => format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
            ),
        }
    }
}
