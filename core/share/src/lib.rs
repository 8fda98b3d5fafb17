//! Share groups (KIP-932), which read a topic as a queue. The leader of a partition lends records to members and decides in
//! memory. The [`state`] coordinator makes the result durable. Members and assignments belong to the group coordinator.
//!
//! **Invariant**: a confirmed acknowledgement is committed at the state coordinator, and every later leader reads it.

pub mod letters;
pub mod partition;
pub mod session;
pub mod state;
pub mod window;
