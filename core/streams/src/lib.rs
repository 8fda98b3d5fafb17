//! The arithmetic of streams groups (KIP-1071). It knows no requests, records or time: the group coordinator has those.
//!
//! A topology and the cluster's topics give a [`Layout`], which says what tasks there are. [`assign`] divides them among the
//! members. Each member then moves its [`Current`] assignment towards that target.
//!
//! **Invariant**: a task is active in one member of the group, and is in one member of a process whatever its role.

mod assignor;
mod layout;
mod reconcile;
mod task;
mod topology;

pub use assignor::{Candidate, assign};
pub use layout::{Layout, MAX_TASKS, Part};
pub use reconcile::{Current, Held, Progress};
pub use task::{Role, Task, Tasks, numbered, roles};
pub use topology::{check_topology, read_topics, used_topics};

#[cfg(test)]
mod tests;
