//! Kafka's ISR protocol for one partition, as its leader runs it. `docs/internals/replication.md` has the rules by number.
//!
//! Positions of followers go in. The high watermark and proposals for the ISR come out.
//!
//! **Invariant**: within a leader epoch the high watermark never moves back, and covers nothing
//! that an electable replica lacks on its disk.

mod follower;
mod replica;
#[cfg(test)]
mod tests;

pub use follower::{Backlog, Member, Position};
pub use replica::{IsrProposal, LONGEST_STANDSTILL, Membership, Patience, Replica};
