//! TLS as Kafka's `ssl.*` keys describe it: stores in Java's formats, Java's rules for certificates, and sessions.
//! [`Http`] is the one client for HTTP and HTTPS.
//!
//! [`TlsSettings`] are the keys, [`TlsFiles`] the bytes that they name, and a [`TlsContext`] is made of both. The caller
//! moves the bytes of a [`Session`].

mod certificate;
mod context;
mod der;
mod encryption;
mod failure;
mod http;
mod jks;
mod mapping;
mod name;
mod pem;
mod pkcs12;
mod refusal;
mod session;
mod settings;
mod store;
mod subject_names;
mod verifier;

pub use certificate::Summary;
pub use context::{
    Acceptor, TlsContext, TlsFiles, check_renewal, client_config, system_roots, try_handshake,
};
pub use failure::{TlsError, TlsFailure};
pub use http::{Http, HttpRequest, KeptHttp, first_cause, variable, without_password};
pub use mapping::MappingRules;
pub use name::rfc_2253;
pub use session::{RECORD_BYTES, Session, encrypted_bytes};
pub use settings::{ClientAuth, TlsSettings};
pub use store::{Identity, read_key_store, read_trust_store};
pub use verifier::{Demands, Verifier};
