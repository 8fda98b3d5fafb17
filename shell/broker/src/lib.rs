//! The broker's IO: event loops, journal and links, and how they start and stop. It names no service: the [`Program`]
//! brings them.
//!
//! **Invariant**: no thread polls. A standalone server without connections does not wake, and one
//! with idle connections wakes only to close them.

mod allocator;
mod audit;
mod clients;
mod connection_limits;
mod event_loop;
mod hub;
mod inbox;
mod journal;
mod links;
mod load;
mod logging;
mod logins;
mod quotas;
mod remote;
mod report;
mod server;
mod services;
mod staging;

pub use server::recover::run as recover;
pub use server::{Program, Ready, run};
