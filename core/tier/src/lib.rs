//! Tiered storage as pure decisions: what goes to an object store (the *bucket*), what may leave a disk, and how it is read back.
//!
//! No record leaves a disk before the bucket alone can give it back. The machines here emit [`ObjectOp`]s and are stepped with
//! [`ObjectDone`]s. The heads that the controller holds are in [`chronik_model::tier`], and `docs/internals/formats/bucket.md`
//! draws the objects.
//!
//! **Invariant**: an object is deleted only below the floor of a published head that does not reach
//! it. So a deposed leader can leave garbage, but do no other harm.

#![warn(clippy::indexing_slicing)]

pub mod ask;
pub mod catalog;
pub mod format;
pub mod groups;
pub mod holes;
pub mod inspect;
mod job;
pub mod manifest;
pub mod memory_bucket;
pub mod name;
mod object;
pub mod outcomes;
pub mod ownership;
pub mod publisher;
pub mod reads;
pub mod replica;
mod requests;
pub mod round;
#[cfg(test)]
mod tests;
mod tree;

pub use job::{Failure, Input, Job, Outbox};
pub use object::{
    Listed, ObjectData, ObjectDone, ObjectError, ObjectOp, ObjectRequest, RetryPolicy, Token,
};
