//! Clients: they speak the wire format, behave as real ones do, and note all that they do and see.
//!
//! Each is a *script*: an `async` function with a [`script::Client`]. Scripts are made of these parts:
//!
//! | Part | What it has |
//! | --- | --- |
//! | `script` | time, chance, routing and retries |
//! | `connection`, `catalog`, `versions` | a client's connections, metadata and API versions |
//! | `api`, `requests` | each request with its response, and the requests that several scripts send |
//! | `producer` | ids and sequences of every producer, and the producer without transactions |
//! | `consumer`, `offsets` | fetching, seeking and committing |
//! | `group` | membership in a group of either protocol |

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod api;
pub(crate) mod catalog;
pub(crate) mod chores;
pub(crate) mod connection;
mod consumer;
pub(crate) mod dice;
pub(crate) mod group;
pub(crate) mod observer;
pub(crate) mod odd;
mod offsets;
pub(crate) mod overload;
pub(crate) mod producer;
pub(crate) mod requests;
pub(crate) mod restore;
pub(crate) mod scanner;
pub(crate) mod script;
pub(crate) mod shares;
pub(crate) mod standalone;
pub(crate) mod steady;
pub(crate) mod streams;
pub(crate) mod topics;
pub(crate) mod transactions;
mod values;
mod versions;
