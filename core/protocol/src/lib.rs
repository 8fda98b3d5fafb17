//! Kafka's wire protocol: frames with limits, headers, Produce, Fetch and the newest versions of offsets by hand,
//! everything else through a facade over generated structs.
//!
//! The way of a request: [`frame::FrameReader`] cuts it out of the socket's bytes,
//! [`header::RequestHeader`] says which API it is for, and then one of [`produce::ProduceRequest`],
//! [`fetch::FetchRequest`] and [`messages::decode_request`] reads the body. The answer is a whole
//! frame, length prefix included.
//!
//! **Invariant**: an element count is trusted only if the remaining bytes could hold it, and a
//! length prefix alone allocates nothing.

#![warn(clippy::indexing_slicing)]

pub mod api;
pub mod api_key;
pub mod calls;
pub mod delete_groups;
pub mod fetch;
pub mod frame;
pub mod header;
pub mod markers;
pub mod messages;
pub mod offsets;
pub mod own;
pub mod produce;
mod schema;
pub mod share;
pub mod staging;
pub mod stream;
pub mod streams;
pub mod throttle;
pub mod topic;
pub mod unsupported;
pub mod wire;

#[cfg(test)]
mod bytes_tests;

pub use api_key::{ApiKey, ApiVersionRange};
pub use frame::{FrameError, FrameLimits, FrameReader};
pub use header::{RequestHeader, RequestHeaderError};
pub use topic::{CurrentLeader, NodeEndpoint, TopicRef};
pub use wire::{Reader, WireError, Writer};
