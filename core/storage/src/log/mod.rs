//! One partition's log: its end, its segments, its hot tail. See [`partition_log::PartitionLog`].

mod age;
pub mod bulk;
mod compacted;
mod config;
mod cut;
pub mod cuts;
pub mod epochs;
pub mod index;
mod invariants;
mod mode;
mod naming;
pub mod partition_log;
mod place;
pub mod placement;
pub mod producers;
mod progress;
mod replica;
mod retention;
pub mod segment;
mod segment_checkpoint;
mod stored;
mod tail;
pub mod transactions;

pub use age::Newest;
pub use compacted::{CompactionConfig, CompactionState};
pub use config::LogConfig;
pub use epochs::EpochHistory;
pub use mode::{Mode, ModeSwitch, RecoveryPoint};
pub use partition_log::PartitionLog;
pub use place::{FileKey, IndexKind, LogSlot};
pub(crate) use progress::Progress;
pub use retention::{Expired, Retention};
pub use segment::{Segment, SegmentId};
pub use segment_checkpoint::SegmentCheckpoint;
pub use stored::{Bookmark, Stored};
