//! The schema registry: Confluent's REST API over a compacted topic in Confluent's record format.
//!
//! An [`Image`] changes only by replaying records. [`decide`] makes an answer and records of a [`Request`] and an image.
//! A [`Replica`] keeps an image up to date with a [`Log`], and a [`Write`] brings records into that log exactly once.
//! With an outside registry, a [`Relay`] answers in their place.
//!
//! **Invariant**: any compaction of the topic gives the same image. An id in an answer is
//! committed, and never names another schema.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

mod api;
mod contract;
mod definition;
mod image;
mod log;
mod outside;
mod record;
mod refusal;
mod request;
mod rights;
mod settings;
mod subject;
#[cfg(test)]
mod tests;
pub mod validation;

pub use api::{Decision, Occasion, decide};
pub use contract::{Metadata, RuleSet};
pub use definition::{Definition, Reference};
pub use image::{Image, Version};
pub use log::{Appended, Log, Read, Replica, Write};
pub use outside::{Cache, Relay, Upstream};
pub use record::Record;
pub use refusal::Refusal;
pub use request::{MAX_BODY_BYTES, Need, Request};
pub use rights::{Right, Rights};
