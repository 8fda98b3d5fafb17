//! The decisions of a move from another cluster, the *source*, to this one, the *target*.
//!
//! - [`check`] says what will not work, from what a client has seen of both.
//! - [`dump`] finds the users of SCRAM in a dump of Kafka's metadata.

pub mod check;
pub mod dump;
