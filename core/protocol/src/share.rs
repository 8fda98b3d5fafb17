//! The requests of share groups (KIP-932) that have a version which the generated structs lack.
//!
//! ShareFetch and ShareAcknowledge v2 bring renewal (KIP-1222) and the mode of acquiring (KIP-1206). Version 1 of
//! DescribeShareGroupOffsets brings the lag (KIP-1226).

mod consuming;
mod offsets;

pub use consuming::*;
pub use offsets::*;

pub use crate::schema::Tags;

#[cfg(test)]
mod tests;
