//! Logins by SASL: the mechanisms PLAIN, SCRAM and OAUTHBEARER, for servers and for clients.
//!
//! Both sides take the other's messages as bytes and return their own. How the messages travel is not known here.

mod client;
mod entropy;
mod jaas;
mod jwks;
mod jwt;
mod mechanism;
mod oauth;
mod plain;
mod refusal;
mod scram;
mod sealed;
mod secret;
mod server;
#[cfg(test)]
mod tests;
mod tokens;

pub use client::{ClientLogin, ClientLoginError, Credentials};
pub use entropy::Entropy;
pub use jaas::{JaasError, LoginModule, jaas_sections};
pub use jwks::{KeySet, KeySetError};
pub use jwt::{JwtError, JwtRules};
pub use mechanism::{Mechanism, ScramHash};
pub use plain::PlainUsers;
pub use refusal::Refusal;
pub use scram::{DEFAULT_ITERATIONS, ITERATIONS, ScramCredential};
pub use sealed::Sealer;
pub use secret::Secret;
pub use server::{Accounts, Admitted, Checks, ServerLogin, Step, TokenAccount};
pub use tokens::{Fingerprint, TokenKey};
