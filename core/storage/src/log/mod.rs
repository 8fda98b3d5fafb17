//! One partition's log: its end, its segments, its hot tail. See [`partition_log::PartitionLog`].

mod age;
pub mod bulk;
mod compacted;
pub mod cut;
pub mod epochs;
pub mod index;
mod invariants;
pub mod partition_log;
mod place;
pub mod producers;
mod replica;
pub mod segment;
mod segment_checkpoint;

pub use age::Newest;
pub use compacted::{CompactionConfig, CompactionState};
pub use epochs::EpochHistory;
pub use partition_log::{LogConfig, Mode, PartitionLog, RecoveryPoint};
pub use place::{FileKey, LogSlot};
pub use segment::{Segment, SegmentId};
pub use segment_checkpoint::SegmentCheckpoint;
