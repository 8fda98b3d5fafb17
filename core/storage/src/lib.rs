//! One data directory as pure decisions: a shared journal that makes appends durable, partition
//! logs that serve reads, checkpoints that bound recovery. Nothing here touches a file: running
//! machines emit [`request::DiskOp`]s and learn their outcome, recovery is handed a [`disk::Disk`].
//!
//! **Invariant**: a batch is acknowledged only when a durable journal frame holds it, or says that
//! it is in a synced segment. With `flush.messages` above 1, the segment write is enough. After a
//! failed write or sync, nothing is acknowledged until the next start.

#![warn(clippy::indexing_slicing)]

pub mod checkpoint;
pub mod codec;
pub mod compaction;
pub mod disk;
pub mod journal;
pub mod log;
pub mod meta_properties;
pub mod pacer;
pub mod recovery;
pub mod request;
pub mod select;
pub mod store;

pub use disk::{Disk, DiskError};
pub use log::LogSlot;
pub use store::LogStore;
