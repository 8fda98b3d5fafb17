//! The console: its files, its JSON API, and the last hour that its charts show.
//!
//! The API is a Kafka client of its own node, and makes the calls that the commands make. So it has their answers, and the
//! node checks logins, rights and quotas as it does for any client. Dispatch, the checks of input, `/openapi.json` and
//! `/docs` all follow from one table of routes.
//!
//! **Invariant**: what the console takes from the node directly, it shows only for a topic or group
//! that the caller may describe.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

#[macro_use]
mod shape;

mod activity;
mod api;
mod call;
mod dispatch;
mod docs;
mod message;
mod openapi;
mod routes;
mod service;

pub use service::Console;
