//! The two encodings of primitive values: Kafka's, and the little-endian one of our own formats.
//!
//! Reading never panics, and believes no count that the remaining bytes can not hold.

#![warn(clippy::indexing_slicing)]

pub mod field;
pub mod flexible;
pub mod little_endian;
pub mod wire;
