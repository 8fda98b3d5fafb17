//! Chronik's Kafka client, without IO. Mirrors, commands, backups and the HTTP services all reach brokers through it.
//!
//! - [`calls`] turns plain values into Kafka's requests, and their responses into plain values.
//! - [`KafkaClient`] sends a call to the broker that must answer it, and repeats it if asked to.
//! - [`ErrorClass`] says of each error code whether a repetition can help, and whether it can harm.
//! - [`ReadAhead`] plans the Fetches of a reader of many partitions, and holds their batches within a limit.
//! - A [`Transport`] brings connections and a clock. That of `client/shell` blocks on sockets. That of `features/mirror/core` is a state
//!   machine whose host carries the bytes.
//!
//! **Invariant**: a request that changes something is sent once, unless its caller says when to repeat it.

mod address;
mod ahead;
mod call;
pub mod calls;
mod client;
mod error;
mod exchange;
mod retry;
mod session;
mod transport;
mod versions;

pub use address::BrokerAddress;
pub use ahead::{AheadLimits, ReadAhead, Upcoming};
pub use call::{Call, TypedCall};
pub use client::{KafkaClient, Target};
pub use error::{
    Answer, BrokerError, ErrorClass, RouteError, check, is_transient, is_unknown_topic,
};
pub use exchange::{ApiFacts, Exchange, PendingCall, ReadBody};
pub use retry::Backoff;
pub use session::FetchSession;
pub use transport::{Brokers, LocalMetadata, Transport};
pub use versions::BrokerVersions;
