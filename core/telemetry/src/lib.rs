//! Client metrics (KIP-714): what a client is asked to push, what its pushes say, and the last push of each client.
//!
//! [`Subscriptions`] gives a client its [`Terms`]. A [`Session`] holds the client to them, and reads its pushes into [`Series`].
//! The [`Store`] of a node keeps them for scrapes and for the console. It also has the [`Users`], with their connections and bytes.
//!
//! **Invariant**: a push is bounded before and after decompression, and the store has a bounded
//! number of clients and series. Nothing reaches a disk or another node.

#![warn(clippy::indexing_slicing)]

mod otlp;
mod series;
mod session;
mod store;
mod terms;
#[cfg(test)]
mod tests;
mod users;

pub use series::{Reading, Series};
pub use session::{Push, Session};
pub use store::{Counts, Instance, Store};
pub use terms::{InstanceId, MAX_WORD_BYTES, Subscriptions, Terms, Who};
pub use users::{Totals, Traffic, UserConnection, UserSample, Users};
