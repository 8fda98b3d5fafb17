//! Administrative calls. They take and return plain structs, whose fields are the keys of the JSON that commands and console show.

pub mod acls;
mod batches;
mod brokers;
pub mod clients;
pub mod configs;
pub mod features;
pub mod findings;
pub mod groups;
pub mod guard;
pub mod layout;
pub mod own_topics;
pub mod partitions;
pub mod queues;
pub mod quotas;
pub mod records;
mod space;
pub mod tables;
pub mod teams;
pub mod tokens;
pub mod topics;
pub mod traffic;
pub mod transactions;
pub mod users;
pub mod words;

use chronik_client::{Client, ClientError, ClientResult, OrRefused, Retry, check};
use chronik_client_core::{Answer, Call, Target};
use chronik_model::ErrorCode;
use chronik_protocol::messages::StrBytes;

pub use batches::{AT_ONCE, Results};

/// The name of each topic or group of a request, and what became of it.
pub type Outcomes = Vec<(String, ClientResult<()>)>;

/// Asks any broker, and again while the controller is moving. An error that `read` finds in the answer is a
/// refusal to do `what`.
fn settle<C: Call, T>(
    client: &mut Client,
    what: &str,
    call: &C,
    read: impl Fn(C::Answer) -> Answer<T>,
) -> ClientResult<T> {
    Retry::within(client.timeout()).run(ClientError::is_transient, |_| {
        read(client.call(Target::Any, call)?).or_refused(what)
    })
}

fn outcome(verb: &str, name: &str, code: i16, message: Option<&str>) -> (String, ClientResult<()>) {
    let result = check(code, message, format_args!("{verb} {name}"));
    (name.to_owned(), result)
}

/// The refusal to do `what` to something that is not there.
fn not_found(what: &str, why: &str, next: &'static str) -> ClientError {
    ClientError::refused(what, ErrorCode::ResourceNotFound.code(), Some(why)).advising(next)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
