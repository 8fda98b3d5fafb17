//! Runs `async` functions inside a state machine, so that work with many steps reads from top to bottom and can still be replayed.
//!
//! The machine stores an input where its tasks look for it, and calls [`Executor::run`]. That polls every task, so nothing needs a
//! waker.
//!
//! **Invariant**: there is no thread and no clock. Tasks are polled in the order in which they were spawned.

mod executor;
mod join_set;

pub use executor::{Executor, Task, block_on};
pub use join_set::{JoinSet, join_all};
